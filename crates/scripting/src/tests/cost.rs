//! Work that takes long costs many steps, so that the budget ends an endless loop in about the same time.

use super::host::TestHost;
use super::{MEMORY_BYTES_MAX, run_of};
use crate::{Dialect, Engine, Halt, Run};
use resp::{Protocol, Reply};

const PRELUDE: &str = "local text, list = string.rep('a', 102400), {} for i = 1, 1000 do list[i] = i end \
    local json, packed = cjson.encode(list), cmsgpack.pack(list) \
    local elements = '*1000\\r\\n' .. string.rep(':1\\r\\n', 1000) redis.call('set', 'k', text)";

/// The steps of some statements, as `os.clock` shows them.
fn steps_of(engine: &mut Engine, dialect: Dialect, statements: &str) -> i64 {
    let script = format!("{PRELUDE} local start = os.clock() do {statements} end return (os.clock() - start) * 1e7");
    let mut reply = Reply::new(Protocol::Resp2);
    let run = Run { dialect, now_ms: 0, ..run_of(&script, script.as_bytes()) };
    engine.run(&run, &mut TestHost::new(), &mut reply).unwrap();
    match resp::parse_reply(reply.as_bytes()) {
        Ok(Some((resp::Value::Integer(steps), _))) => steps,
        other => panic!("{statements}: {other:?}"),
    }
}

#[test]
fn slow_work_costs_steps_in_v2_only() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (statements, steps_min) in [
        ("redis.call('incr', 'n')", 64),
        ("redis.call('set', 'k', text)", 6400),
        ("redis.call('get', 'k')", 6400),
        ("redis.pcall('del', unpack(list))", 4000),
        ("redis.call('reply', elements)", 4000),
        ("redis.log(redis.LOG_DEBUG, 'a line')", 512),
        ("redis.sha1hex(text)", 6400),
        ("pcall(error)", 512),
        ("pcall(redis.setresp)", 512),
        ("xpcall(error, type)", 1024),
        ("coroutine.resume(coroutine.create(error))", 512),
        ("pcall(error, text)", 6400),
        ("pcall(cjson.decode, '{')", 2048),
        ("pcall(error, 'stack overflow')", 2048),
        ("cjson.encode(list)", 16_000),
        ("cjson.decode(json)", 16_000),
        ("cmsgpack.pack(list)", 16_000),
        ("cmsgpack.unpack(packed)", 16_000),
        ("cjson.encode(text)", 25_000),
        ("cmsgpack.pack(text)", 6400),
        ("struct.pack('s', text)", 6400),
        ("struct.unpack('c102400', text)", 6400),
        ("loadstring('return 1')", 2048),
        ("text:sub(2)", 6000),
        ("text:upper()", 12_000),
        ("unpack(list)", 120),
    ] {
        let [old, new] = [Dialect::V1, Dialect::V2].map(|dialect| steps_of(&mut engine, dialect, statements));
        assert!(old < 40 && (steps_min..2 * steps_min).contains(&new), "{statements}: {old} and {new} steps");
    }
}

#[test]
fn work_on_a_long_string_or_list_costs_only_the_part_that_it_reads() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (statements, steps) in [
        ("text:find('a', 1, true)", 0..30),
        ("text:find('a')", 0..30),
        ("text:find('^b')", 0..30),
        ("text:find('b', -10, true)", 0..30),
        ("text:find('b', 102390)", 0..30),
        ("text:find('b', 51200, true)", 400..430),
        ("text:find('b', 1, true)", 800..830),
        ("text:find('b')", 800..830),
        ("text:sub(1, 10)", 0..30),
        ("list[1001] = 1 table.insert(list, 1000, 1)", 0..30),
    ] {
        let found = steps_of(&mut engine, Dialect::V2, statements);
        assert!(steps.contains(&found), "{statements}: {found} steps");
    }
}

#[test]
fn a_script_cannot_catch_the_halt_that_a_charge_causes() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for call in ["redis.pcall, 'echo', text", "cjson.encode, text", "redis.sha1hex, text", "error, text"] {
        let script = format!("local text = string.rep('a', 2e6) pcall({call}) return redis.call('incr', 'n')");
        let (mut host, run) = (TestHost::new(), Run { steps_max: 100_000, ..run_of(&script, script.as_bytes()) });
        assert_eq!(engine.run(&run, &mut host, &mut Reply::new(Protocol::Resp2)), Err(Halt::OverBudget), "{call}");
        assert_eq!(host.calls, 0, "{call}");
    }
}
