//! What a script cannot do: run forever, take all memory, access anything outside the VM, or leave state behind.

use super::host::TestHost;
use super::{MEMORY_BYTES_MAX, escaped, reply, reply_in, run_of};
use crate::{Engine, Halt, LogLevel, Run};
use resp::{Protocol, Reply};
use std::cell::Cell;
use std::rc::Rc;

#[test]
fn an_endless_script_is_halted_whatever_it_catches() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for script in [
        "while true do end",
        "repeat until false",
        "while true do pcall(function() while true do end end) end",
        "local function f() pcall(f) f() end while true do pcall(f) end",
        "while true do xpcall(function() while true do end end, function() while true do end end) end",
        "local co = coroutine.wrap(function() while true do coroutine.yield() end end) while true do co() end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "while true do redis.pcall('get', 'k') end",
        "return setmetatable({}, {__index = function(t, k) return t[k + 1] end})[1] or (function() while true do end end)()",
        "return string.find(string.rep('a', 5000), string.rep('a?', 5000) .. string.rep('a', 5000))",
        "return string.find(string.rep('a', 3000), '.-.-.-.-b')",
        "table.sort({1, 2, 3}, function() while true do end end)",
        "string.gsub('a', 'a', function() while true do end end)",
        "return tostring(setmetatable({}, {__tostring = function() while true do end end}))",
        "loadstring('while true do end')()",
    ] {
        let outcome = reply(&mut engine, script);
        assert!(
            outcome == Err(Halt::OverBudget) || outcome.as_ref().is_ok_and(|reply| reply.starts_with('-')),
            "{script}: {outcome:?}"
        );
        assert_eq!(reply(&mut engine, "return 'fine'").as_deref(), Ok("$4\\r\\nfine\\r\\n"), "after {script}");
    }
}

#[test]
fn a_script_cannot_take_all_memory() {
    for script in [
        "local s = 'x' while true do s = s .. s end",
        "local t = {} for i = 1, 1e9 do t[i] = tostring(i) end",
        "local s = 'x' while true do pcall(function() s = s .. s end) end",
        "return string.rep('x', 1e9)",
        "local t = {} while true do pcall(function() for i = 1, 1e9 do t[#t + 1] = {} end end) end",
        "local t = {} for i = 1, 1e9 do t[i] = redis.call('echo', string.rep('x', 100000) .. i) end",
        "local t = {} coroutine.wrap(function() pcall(function() for i = 1, 1e9 do t[i] = {} end end) end)() return 1",
    ] {
        let mut engine = Engine::new(8 << 20);
        assert!(engine.is_fresh());
        assert_eq!(reply(&mut engine, script), Err(Halt::OutOfMemory), "{script}");
        assert!(!engine.is_fresh());
        assert_eq!(reply(&mut engine, "return 'fine'").as_deref(), Ok("$4\\r\\nfine\\r\\n"), "after {script}");
    }
}

#[test]
fn deep_nesting_is_an_error() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let nested = |open: &str, close: &str| format!("return {}1{}", open.repeat(50_000), close.repeat(50_000));
    for script in [
        "local function f() return f() + 1 end return f()".to_owned(),
        "local function f() return string.gsub('a', 'a', f) end return f()".to_owned(),
        "local function f() table.sort({1, 2, 3}, f) end f()".to_owned(),
        "local m = {} m.__index = function(t, k) return t[k .. 'x'] end return setmetatable({}, m).a".to_owned(),
        "local m = {} m.__tostring = function(t) return tostring(t) end return tostring(setmetatable({}, m))"
            .to_owned(),
        "local function f() return coroutine.wrap(f)() end return f()".to_owned(),
        "local function f() return xpcall(f, f) end f() error('x')".to_owned(),
        "local t = {} t.__index = t return setmetatable(t, t).x.y".to_owned(),
        nested("(", ")"),
        nested("{", "}"),
        nested("- ", ""),
        nested("1 + ", ""),
        nested("'' .. ", ""),
        nested("(function() return ", " end)()"),
        format!("{}{}", "if true then ".repeat(50_000), "end ".repeat(50_000)),
        format!("return {}", "a.".repeat(50_000)),
    ] {
        let outcome = reply(&mut engine, &script).unwrap();
        assert!(outcome.starts_with("-ERR "), "{script:.60}: {outcome:.100}");
        assert_eq!(reply(&mut engine, "return 'fine'").as_deref(), Ok("$4\\r\\nfine\\r\\n"));
    }
}

#[test]
fn garbage_does_not_count_as_memory() {
    let mut engine = Engine::new(8 << 20);
    for _ in 0..20 {
        let script = "local n = 0 for i = 1, 200 do n = n + #string.rep('x', 100000 + i) end return n";
        assert_eq!(reply(&mut engine, script).as_deref(), Ok(":20020100\\r\\n"));
    }
}

#[test]
fn a_script_leaves_nothing_behind() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let before = "local t = {} for k in pairs(_G) do t[#t+1] = k end table.sort(t) return table.concat(t, ' ')";
    let globals = reply(&mut engine, before).unwrap();
    for script in [
        "getmetatable('').__index = function() return 'bad' end",
        "getmetatable('').__add = function() return 'bad' end",
        "rawset(getmetatable(''), '__index', nil)",
        "rawset(string, 'len', nil)",
        "rawset(_G, 'x', 1)",
        "setmetatable(_G, nil)",
        "setmetatable(redis, {__index = _G})",
        "getmetatable(_G).__index = function() return 'bad' end",
        "table.remove(KEYS) KEYS[5] = 1 ARGV.x = 2",
        "for k in pairs(_G) do _G[k] = nil end",
        "math.randomseed(5)",
        "redis.setresp(3)",
        "table.sort(_G)",
        "math.pi = 3",
        "table.clear(string)",
        "string.x = 1",
        "local f = loadstring('x = 1') f()",
    ] {
        let _ = reply(&mut engine, script).unwrap();
        assert_eq!(reply(&mut engine, before).as_ref(), Ok(&globals), "after {script}");
        let check = "return {('x'):len(), #KEYS, #ARGV, KEYS[1], tostring(KEYS[5]), tostring(ARGV.x), \
                     tostring(math.random()), type(redis.call('get', 'nokey')), tostring(rawget(_G, 'x'))}";
        let expected = "*9\\r\\n:1\\r\\n:1\\r\\n:1\\r\\n$1\\r\\nk\\r\\n$3\\r\\nnil\\r\\n$3\\r\\nnil\\r\\n\
                        $16\\r\\n0.63025771436759\\r\\n$7\\r\\nboolean\\r\\n$3\\r\\nnil\\r\\n";
        assert_eq!(reply(&mut engine, check).as_deref(), Ok(expected), "after {script}");
    }
}

#[test]
fn nothing_outside_can_be_reached() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for name in
        ["getfenv", "setfenv", "debug", "io", "require", "package", "dofile", "loadfile", "print", "newproxy", "buffer"]
    {
        let script = format!("return {name}");
        let error = format!(
            "-ERR user_script:1: Script attempted to access nonexistent global variable '{name}' script: on \
             @user_script:1.\\r\\n"
        );
        assert_eq!(reply(&mut engine, &script), Ok(error));
    }
    assert_eq!(reply(&mut engine, "return loadstring('\\27Lua') or 'no'").as_deref(), Ok("$2\\r\\nno\\r\\n"));
    assert_eq!(reply(&mut engine, "return loadstring('\\6\\3\\0\\0') or 'no'").as_deref(), Ok("$2\\r\\nno\\r\\n"));
}

#[test]
fn no_address_is_seen() {
    for _ in 0..2 {
        let mut engine = Engine::new(MEMORY_BYTES_MAX);
        let script = "local a, b = {}, {} return {tostring(b), tostring(a), tostring(b), tostring(print == nil)}";
        let script = script.replace("print == nil", "function() end");
        let expected = "*4\\r\\n$21\\r\\ntable: 0x5c9b2e2ee3a0\\r\\n$21\\r\\ntable: 0x5c9b2e2ee3e0\\r\\n\
                        $21\\r\\ntable: 0x5c9b2e2ee3a0\\r\\n$24\\r\\nfunction: 0x5c9b2e2ee420\\r\\n";
        assert_eq!(reply(&mut engine, &script).as_deref(), Ok(expected));
        assert_eq!(reply(&mut engine, &script).as_deref(), Ok(expected));
    }
}

#[test]
fn objects_as_keys_have_no_order() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let two = reply(&mut engine, "for k in pairs({[{}] = 1, [{}] = 2}) do end").unwrap();
    assert!(two.starts_with("-ERR user_script:1: a table with several tables or functions as keys"), "{two}");
    let one = "local t = {} for k, v in pairs({[{}] = 'o', b = 'b', a = 'a', [2] = 2, [true] = 't'}) do t[#t+1] = v end \
               return table.concat(t)";
    assert_eq!(reply(&mut engine, one).as_deref(), Ok("$5\\r\\n2abto\\r\\n"));
    let mixed = "for i = 1, 99 do if pcall(next, {a = 1, b = 1, c = 1, [{}] = 1}) then return i end end return 0";
    assert_eq!(reply(&mut engine, mixed).as_deref(), Ok(":0\\r\\n"));
    let empty = "local seen = {} seen[seen] = true return {next(seen) == nil, next({}) == nil}";
    assert_eq!(reply(&mut engine, empty).as_deref(), Ok("*2\\r\\n$-1\\r\\n:1\\r\\n"));
}

#[test]
fn a_table_that_has_lost_an_object_key_shows_no_address() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for change in [
        "t[k] = 1 fill() t[k] = nil",
        "t = {[k] = 1} fill() t[k] = nothing",
        "t[box.k] = 1 fill() t[box.k] = nothing",
        "box.t[k or 1] = 1 fill() box.t[k or 1] = nothing",
        "t[k], t.a = 1, 1 fill() t.a, t[k] = 1, nothing",
        "rawset(t, k, 1) fill() rawset(t, k, nil)",
    ] {
        let start = format!(
            "local t, k, keys, nothing = {{}}, {{}}, {{}} local box = {{k = k, t = t}} \
             local function fill() for key in ('gfedcba'):gmatch('.') do t[key] = 1 end end {change}"
        );
        let order = format!("{start} for key in pairs(t) do keys[#keys + 1] = key end return table.concat(keys)");
        assert_eq!(reply(&mut engine, &order).as_deref(), Ok("$7\\r\\nabcdefg\\r\\n"), "{change}");
        for reader in ["next", "cjson.encode", "cmsgpack.pack"] {
            let error = reply(&mut engine, &format!("{start} return {reader}(t)")).unwrap();
            assert!(error.starts_with("-ERR") && error.contains("has no order"), "{change}, {reader}: {error}");
        }
    }
    let late =
        "local t = {a = 1, b = 2} next(t) t[{}] = 3 for i = 1, 99 do if pcall(next, t) then return i end end return 0";
    assert_eq!(reply(&mut engine, late).as_deref(), Ok(":0\\r\\n"));
    let harmless = "local t, k = {1, 2}, {} t[k] = 1 t[k] = nil pcall(rawset, redis, k, 1) \
                    return next(redis) and cjson.encode(t)";
    assert_eq!(reply(&mut engine, harmless).as_deref(), Ok("$5\\r\\n[1,2]\\r\\n"));
}

#[test]
fn a_table_does_not_become_weak() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for weaken in [
        "m.__mode = 'v'",
        "m['__' .. 'mode'] = 'v'",
        "rawset(m, '__mode', 'v')",
        "m.a, m.__mode = 1, 'v'",
        "m['_' .. '_mode'] = 'v'",
        "setmetatable({}, {__newindex = m}).__mode = 'v'",
    ] {
        let script = format!(
            "local m = {{}} local t = setmetatable({{}}, m) {weaken} for i = 1, 50 do t[i] = {{}} end \
             for i = 1, 300 do local garbage = string.rep('x', 100000 + i) end return #t"
        );
        assert_eq!(reply(&mut engine, &script).as_deref(), Ok(":50\\r\\n"), "{weaken}");
    }
}

#[test]
fn a_key_that_is_set_again_has_one_place_whatever_ran_before() {
    let script = "local t, keys = {}, {} for i = 1, 12 do t['k' .. i] = i end for i = 1, 12 do t['k' .. i] = nil end \
                  for i = 1, 300 do local garbage = {i} end for i = 12, 1, -1 do t['k' .. i] = i end \
                  for key in pairs(t) do keys[#keys + 1] = key end return table.concat(keys)";
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let first = reply(&mut engine, script).unwrap();
    for _ in 0..500 {
        assert_eq!(reply(&mut engine, script).unwrap(), first);
    }
    assert!(engine.used_bytes() < 6 << 20, "garbage is collected between scripts");
}

#[test]
fn the_host_halts_a_script_for_good() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let mut host = TestHost { is_read: true, ..TestHost::new() };
    let script = "redis.call('get', 'k') while true do pcall(redis.call, 'set', 'k', 'v') redis.pcall('get', 'k') end";
    assert_eq!(reply_in(&mut engine, &mut host, Protocol::Resp2, script), Err(Halt::Writes));
    assert_eq!(host.calls, 2, "nothing is called after the halt");
}

#[test]
fn a_watch_halts_a_read() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let asked = Rc::new(Cell::new(0));
    let count = Rc::clone(&asked);
    let mut run = run_of("", b"while true do end");
    run.watch = Some(Rc::new(move || {
        count.set(count.get() + 1);
        (count.get() == 3).then_some(Halt::Killed)
    }));
    let mut reply = Reply::new(Protocol::Resp2);
    assert_eq!(engine.run(&run, &mut TestHost::new(), &mut reply), Err(Halt::Killed));
    assert!(reply.is_empty() && asked.get() == 3);
}

#[test]
fn time_passes_with_the_steps() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let script = "local a = os.clock() for i = 1, 100000 do end local b = os.clock() - a \
                  return {math.floor(a), tostring(b > 0.009 and b < 0.012)}";
    let first = reply(&mut engine, script);
    assert_eq!(first.as_deref(), Ok("*2\\r\\n:1766285000\\r\\n$4\\r\\ntrue\\r\\n"));
}

#[test]
fn the_log_gets_levels_and_words() {
    let mut host = TestHost::new();
    let script = "redis.log(redis.LOG_WARNING, 'a', 5, {}, nil, 'b') redis.log(0, 1.5)";
    let _ = reply_in(&mut Engine::new(MEMORY_BYTES_MAX), &mut host, Protocol::Resp2, script).unwrap();
    assert_eq!(host.log, [(LogLevel::Warning, "a 5 b".to_owned()), (LogLevel::Debug, "1.5".to_owned())]);
}

#[test]
fn replies_of_any_type_arrive_in_the_script() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (reply_bytes, expression, expected) in [
        (":-12\\r\\n", "r", ":-12"),
        ("*3\\r\\n:1\\r\\n+OK\\r\\n-BAD x\\r\\n", "r[2].ok .. r[3].err", "$7\\r\\nOKBAD x"),
        ("*-1\\r\\n", "tostring(r)", "$5\\r\\nfalse"),
        ("*0\\r\\n", "#r", ":0"),
        ("#t\\r\\n", "r", ":1"),
        ("(123\\r\\n", "r.big_number", "$3\\r\\n123"),
        ("=7\\r\\ntxt:abc\\r\\n", "r.verbatim_string.format .. r.verbatim_string.string", "$6\\r\\ntxtabc"),
        ("|1\\r\\n+a\\r\\n+b\\r\\n:5\\r\\n", "r", ":5"),
        ("+PONG\\r\\n", "r.ok", "$4\\r\\nPONG"),
        ("$0\\r\\n\\r\\n", "#r", ":0"),
    ] {
        let script = format!("local r = redis.call('reply', \"{reply_bytes}\") return {expression}");
        assert_eq!(reply(&mut engine, &script), Ok(format!("{expected}\\r\\n")), "{reply_bytes}");
    }
}

#[test]
fn a_reply_that_grows_without_end_is_an_error() {
    let mut engine = Engine::new(8 << 20);
    let doubled = "local t = {string.rep('x', 100)} for i = 1, 40 do t = {t, t} end return t";
    assert_eq!(reply(&mut engine, doubled).as_deref(), Ok("-ERR the reply of the script is too large\\r\\n"));
    let deep = reply(&mut engine, "local t = {} t[1] = t return t").unwrap();
    assert!(deep.ends_with("-ERR reached lua stack limit\\r\\n"));
}

#[test]
fn steps_are_the_same_in_a_used_vm() {
    let script = "local t = {} for i = 1, 200 do t[i] = tostring(i) .. 'x' end local s = table.concat(t) local u = {} \
                  for k, v in pairs({a = 1, b = 2}) do u[#u + 1] = k .. v end pcall(function() return nosuch, nosuch2 end) return os.clock() * 1e7";
    let steps = |engine: &mut Engine| {
        let mut reply = Reply::new(Protocol::Resp2);
        let run = Run { now_ms: 0, ..run_of("", script.as_bytes()) };
        engine.run(&run, &mut TestHost::new(), &mut reply).unwrap();
        escaped(reply.as_bytes())
    };
    let mut used = Engine::new(MEMORY_BYTES_MAX);
    for _ in 0..200 {
        let _ = reply(&mut used, "local t = {} for i = 1, 300 do t[i] = {i} end return 1").unwrap();
    }
    let first = steps(&mut Engine::new(MEMORY_BYTES_MAX));
    assert_eq!([steps(&mut used), steps(&mut used), steps(&mut used)], [first.clone(), first.clone(), first]);
}

#[test]
fn an_address_changes_neither_the_order_nor_the_steps() {
    let script = "
        local order = {}
        for key in pairs({ one = 1, two = 2, three = 3, [4] = 4, [true] = 5, [{}] = 6 }) do order[#order + 1] = type(key) end
        return { table.concat(order, ' '), tostring(os.clock() * 1e7) }";
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let first = reply(&mut engine, script).unwrap();
    assert!(first.contains("number string string string boolean table"), "{first}");
    for _ in 0..200 {
        assert_eq!(reply(&mut engine, script).unwrap(), first);
    }
}
