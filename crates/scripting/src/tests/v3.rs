//! Dialect V3: what it runs that V2 refuses, and how its runs end.

use super::dialects::outcome;
use super::{MEMORY_BYTES_MAX, run_of};
use crate::{Dialect, Engine, Halt, Run};
use std::cell::Cell;
use std::rc::Rc;

pub(super) fn v3(script: &str) -> Run<'_> {
    Run { dialect: Dialect::V3, steps_max: u64::MAX, ..run_of(script, script.as_bytes()) }
}

#[test]
fn what_v2_refuses_runs() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let objects = "local n, t = 0, {[{}] = 1, [type] = 1, a = 1}";
    for script in [
        "local n: number = 0 for i = 1, 4 do if i == 2 then continue end n += 3 // 2 end return n".to_owned(),
        "local n = 0 for _, v in {1, 2} do n = n + v end return n".to_owned(),
        "return loadstring('return 7 // 2')()".to_owned(),
        "return bit32.band(7, 3)".to_owned(),
        format!("return {}3{}", "(".repeat(210), ")".repeat(210)),
        format!("{objects} for _, v in pairs(t) do n = n + v end return n"),
        format!("{objects} for _, v in pairs(t) do n += v end return n"),
        format!("{objects} for _, v in next, t do n = n + v end return n"),
        format!("{objects} table.foreach(t, function() n = n + 1 end) return n"),
        format!("{objects} return cmsgpack.pack(t):byte() - 128"),
        "local t = {a = 1, b = 3} t[t] = 1 t[t] = nil return cjson.decode(cjson.encode(t)).b".to_owned(),
    ] {
        assert_eq!(outcome(&mut engine, &v3(&script)).as_deref(), Ok(r":3\r\n"), "{script}");
        assert_eq!(engine.check(&script, script.as_bytes(), usize::MAX), Ok(()));
        let refused = outcome(&mut engine, &Run { dialect: Dialect::V2, ..v3(&script) }).unwrap();
        assert!(refused.starts_with("-ERR"), "{script}: {refused}");
    }
    let error = "ERR Error compiling script (new function): user_script:1: unexpected symbol near '='";
    assert_eq!(engine.check("", b"x = = 2", usize::MAX), Err(error.into()));
    assert_eq!(outcome(&mut engine, &v3("x = = 2")), Ok(format!(r"-{error}\r\n")));
    let luau = r"local text: string = '\x41' return text:match('%g')";
    assert_eq!(outcome(&mut engine, &v3(luau)).as_deref(), Ok(r"$1\r\nA\r\n"), "Luau keeps its escapes and patterns");
}

#[test]
fn replies_are_those_of_v2_unless_only_v1_runs_the_script() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let of_valkey = include_str!("valkey.txt").split("\n\n").filter_map(|case| Some(case.split_once("\n=> ")?.0));
    let of_v1 = include_str!("v1.txt").lines().filter_map(|line| line.splitn(3, '\t').last());
    let mut wrong = Vec::new();
    // The clock shows the count of steps.
    for script in of_valkey.chain(of_v1).filter(|script| !script.contains("os.clock")) {
        let script = script.trim_start_matches("RESP3\n");
        let [first, second, third] = [Dialect::V1, Dialect::V2, Dialect::V3]
            .map(|dialect| outcome(&mut engine, &Run { dialect, ..v3(script) }).unwrap());
        let is_refused =
            ["-", "-ERR Error compiling"].map(|start| second.starts_with(start) && !first.starts_with(start));
        let expected = if is_refused.contains(&true) { first } else { second };
        if third != expected && !expected.contains("has no order") {
            wrong.push(format!("{script}\n  expected: {expected}\n  found:    {third}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_error_of_the_script_is_no_lack_of_memory() {
    let mut engine = Engine::new(8 << 20);
    for start in ["local text = 'not enough memory'", "local text = `not enough memory`"] {
        for call in [
            "pcall(error, text)",
            "pcall(error, text, 0)",
            "pcall(error, text, 99)",
            "pcall(assert, false, text)",
            "pcall(function() error(text) end)",
            "pcall(error, 'host 7 has ' .. text)",
            "xpcall(error, function() return text end)",
            "xpcall(function() error(text, 0) end, function(caught) return caught end)",
            "coroutine.resume(coroutine.create(function() error(text, 0) end))",
            "pcall(coroutine.wrap(function() error(text, 0) end))",
        ] {
            let script = format!("{start} local ok, caught = {call} return not ok and caught:sub(-#text) == text");
            assert_eq!(outcome(&mut engine, &v3(&script)).as_deref(), Ok(r":1\r\n"), "{script}");
        }
        for (call, line) in [("text", "ERR user_script:1: "), ("text, 0", "ERR "), ("{err = text}", "")] {
            let reply = outcome(&mut engine, &v3(&format!("{start} error({call})")));
            assert_eq!(reply, Ok(format!(r"-{line}not enough memory script: on @user_script:1.\r\n")));
        }
        for greedy in ["('x'):rep(1e8)", "local t while true do t = {t} end"] {
            for call in ["f()", "pcall(f)", "xpcall(f, type)", "pcall(function() coroutine.wrap(f)() end)"] {
                let script = format!("{start} pcall(error, text) local function f() {greedy} end {call}");
                assert_eq!(outcome(&mut engine, &v3(&script)), Err(Halt::OutOfMemory), "{script}");
            }
        }
    }
}

#[test]
fn only_live_memory_is_limited() {
    let mut engine = Engine::new(4 << 20);
    let garbage = v3("local s = ('x'):rep(1e5) for i = 1, 3000 do local t = s .. i end return 1");
    assert_eq!(outcome(&mut engine, &garbage).as_deref(), Ok(r":1\r\n"));
    assert_eq!(outcome(&mut engine, &Run { dialect: Dialect::V2, ..garbage }), Err(Halt::OutOfMemory));
    let large = v3("return #('x'):rep(25e5)");
    for memory_bytes_max in [0, 2 << 20] {
        assert_eq!(outcome(&mut engine, &Run { memory_bytes_max, ..large.clone() }), Err(Halt::OutOfMemory));
        for _ in 0..2 {
            assert_eq!(outcome(&mut engine, &large).as_deref(), Ok(r":2500000\r\n"));
        }
    }
    let encoded = v3("local t = ('x'):rep(1e4) for i = 1, 30 do t = {t, t} end pcall(cjson.encode, t)");
    assert_eq!(outcome(&mut engine, &encoded), Err(Halt::OutOfMemory));
}

#[test]
fn the_watch_is_polled_during_one_long_call() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let shared = "local t = {} for i = 1, 15 do t = {t, t} end";
    let sparse: Vec<_> = (0..27).map(|power| format!("[{}] = 1", 1 << power)).collect();
    let search = "s:find(s:sub(1e4) .. 'b', 1, true)";
    for script in [
        "table.insert({1}, 2^31, 1)".to_owned(),
        format!("table.remove({{{}}}, 1)", sparse.join(",")),
        format!("local s = ('a'):rep(1e5) {search}"),
        format!("local s: string = ('a'):rep(1e5) {search}"),
        format!("{shared} cjson.encode(t)"),
        format!("{shared} cmsgpack.pack(t)"),
        format!("{shared} return t"),
    ] {
        let polls = Cell::new(0);
        let watch = move || (polls.replace(polls.get() + 1) == 3).then_some(Halt::Killed);
        let run = Run { watch: Some(Rc::new(watch)), ..v3(&script) };
        assert_eq!(outcome(&mut engine, &run).err(), Some(Halt::Killed), "{script}");
    }
}

#[test]
fn work_in_pieces_has_the_same_result() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let moves = "local t = {} for i = 1, 14e4 do t[i] = i end table.insert(t, 2, 1) table.remove(t, 1) \
                 for i = 1, 14e4 do assert(t[i] == i) end return #t";
    assert_eq!(outcome(&mut engine, &v3(moves)).as_deref(), Ok(r":140000\r\n"));
    let search = "local s = ('a'):rep(2e4) .. 'ba' local needle = s:sub(-300) \
                  assert(not s:find(needle, -299) and not s:find(needle .. 'a')) return {s:find(needle)}";
    assert_eq!(outcome(&mut engine, &v3(search)).as_deref(), Ok(r"*2\r\n:19703\r\n:20002\r\n"));
}

#[test]
fn a_sort_of_long_strings_can_be_halted() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let sort = "local s, t = ('a'):rep(1e5), {} local both = {s .. 'c', s .. 'b'} \
                for i = 1, 300 do t[i] = both[i % 2 + 1] end table.sort(t) return t[150]:sub(-1) .. t[151]:sub(-1)";
    for sort in [sort, &format!("local luau = 0 luau += 1 {sort}")] {
        assert_eq!(outcome(&mut engine, &v3(sort)).as_deref(), Ok(r"$2\r\nbc\r\n"));
        assert!(outcome(&mut engine, &Run { steps_max: 1_000_000, ..v3(sort) }).is_err());
    }
}

#[test]
fn a_source_that_nests_too_deeply_for_both_parsers_is_an_error() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (open, close) in [("(", ")"), ("{", "}"), ("1 + ", ""), ("f(", ")"), ("function() return ", " end")] {
        let script = format!("return {}1{}", open.repeat(5000), close.repeat(5000));
        assert!(outcome(&mut engine, &v3(&script)).unwrap().starts_with("-ERR Error compiling"), "{open}");
    }
}

#[test]
fn a_source_that_the_compiler_has_no_memory_for_is_refused() {
    const BYTES_MAX: usize = 8 << 20;
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let tables = format!("local t = {{{}}} return #t", "{1},".repeat(20_000));
    let folded = format!("local a = '{}' return {{{}}}", "x".repeat(4000), "a .. 'x', ".repeat(3000));
    let hidden = format!("local s = `'` {tables} --'");
    let loaded = "return pcall(loadstring, 'return {' .. string.rep('{1},', 20000) .. '}')".to_owned();
    for script in [&tables, &folded, &hidden, &loaded] {
        let limited = Run { memory_bytes_max: BYTES_MAX, ..v3(script) };
        assert_eq!(outcome(&mut engine, &limited), Err(Halt::OutOfMemory), "{script:.40}");
    }
    let error = "ERR Error compiling script (new function): not enough memory";
    assert_eq!(engine.check("", tables.as_bytes(), BYTES_MAX), Err(error.into()));
    let library = format!("#!lua name=large\nredis.register_function('f', function() {tables} end)");
    let error = "ERR Error registering functions: ERR not enough memory";
    assert_eq!(engine.load_library(library.as_bytes(), BYTES_MAX).err(), Some(error.into()));

    assert!(engine.restore_library(library.as_bytes()).is_ok(), "a replica loads what the log holds");
    let replayed = Run { dialect: Dialect::V2, memory_bytes_max: BYTES_MAX, ..v3(&tables) };
    assert_eq!(outcome(&mut engine, &replayed).as_deref(), Ok(r":20000\r\n"), "and replays it");
    let text = format!("return #'{}'", "{1},".repeat(20_000));
    assert_eq!(outcome(&mut engine, &Run { memory_bytes_max: BYTES_MAX, ..v3(&text) }).as_deref(), Ok(r":80000\r\n"));
}

#[test]
fn a_lack_of_memory_never_changes_the_syntax() {
    // The translation of an assignment is longer than its source. Luau would read the escape as `A`.
    let script = format!("local t, a = {{}}, 1 {} return '\\x41'", "t[a], t[a] = a, a ".repeat(200));
    let outcomes: Vec<_> = (1..40)
        .map(|step| Run { memory_bytes_max: step * 400_000, ..v3(&script) })
        .map(|run| outcome(&mut Engine::new(MEMORY_BYTES_MAX), &run))
        .collect();
    let (refused, run) = outcomes.split_at(outcomes.iter().position(Result::is_ok).unwrap());
    assert!(!refused.is_empty() && refused.iter().all(|outcome| *outcome == Err(Halt::OutOfMemory)), "{refused:?}");
    assert!(run.iter().all(|outcome| outcome.as_deref() == Ok(r"$3\r\nx41\r\n")), "{run:?}");
}

#[test]
fn a_dry_run_of_an_older_dialect_heeds_the_memory_limit() {
    let shared = "local t = {string.rep('x', 1000)} for i = 1, 15 do t = {t, t} end";
    let garbage = "for i = 1, 1000 do local s = string.rep('x', 1000000) .. i end return 1";
    for dialect in [Dialect::V1, Dialect::V2] {
        let dry_run = |script: &str| {
            let run = Run { dialect, is_dry_run: true, memory_bytes_max: 8 << 20, ..v3(script) };
            outcome(&mut Engine::new(MEMORY_BYTES_MAX), &run)
        };
        for work in ["string.rep, 'x', 9e6", "cjson.encode, t", "cmsgpack.pack, t"] {
            assert_eq!(dry_run(&format!("{shared} pcall({work}) return 1")), Err(Halt::OutOfMemory), "{work}");
        }
        assert_eq!(dry_run(garbage).as_deref(), Ok(r":1\r\n"));
    }
}
