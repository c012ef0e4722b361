//! The variables of libraries in dialect V3.

use super::MEMORY_BYTES_MAX;
use super::dialects::outcome;
use super::v3::v3;
use crate::{Code, Engine, Halt, Libraries, Run};

/// One library, `lib`, with one function, `f`.
fn load(engine: &mut Engine, top: &str, body: &str) -> Libraries {
    let code = format!("#!lua name=lib\n{top}\nredis.register_function('f', function(keys, args) {body} end)");
    Libraries::default().with(engine.restore_library(code.as_bytes()).expect(&code), false).unwrap()
}

fn call(libraries: &Libraries) -> Run<'_> {
    Run { code: Code::Function { libraries, name: b"F" }, keeps_variables: true, ..v3("") }
}

#[test]
fn variables_last_until_new_code_a_halt_or_a_request() {
    for increment in ["n = n + 1", "n += 1"] {
        let engine = &mut Engine::new(8 << 20);
        let body = format!("{increment} while args[1] == 'spin' do end assert(args[1]) return n");
        let set = load(engine, "local n = 0", &body);
        let count = |engine: &mut Engine, set: &Libraries| outcome(engine, &call(set)).unwrap().replace(r"\r\n", "");
        assert_eq!(count(engine, &set), ":1");
        let same = load(engine, "local n = 0", &body);
        assert_eq!(count(engine, &same), ":2");

        let greedy = format!("local n, t = 0, {{}} while true do {increment} t[n] = {{}} end");
        assert_eq!(outcome(engine, &v3(&greedy)), Err(Halt::OutOfMemory));
        engine.forget_variables(Some("other"));
        assert!(outcome(engine, &Run { arguments: &[], ..call(&set) }).unwrap().contains("assertion failed"));
        let fresh = outcome(engine, &Run { keeps_variables: false, ..call(&set) }).unwrap();
        assert!(fresh.contains(if increment == "n += 1" { ":1" } else { "cannot update 'n'" }), "{fresh}");
        assert_eq!(count(engine, &set), ":4");

        for library in [Some("lib"), None] {
            engine.forget_variables(library);
            assert_eq!(count(engine, &set), ":1");
        }
        let endless = Run { arguments: &[b"spin"], steps_max: 1000, ..call(&set) };
        assert_eq!(outcome(engine, &endless), Err(Halt::OverBudget));
        assert_eq!(count(engine, &set), ":1");
        for top in ["local n = 10", "local n: number = 10"] {
            let changed = load(engine, top, &body);
            assert_eq!(count(engine, &changed), ":11");
            assert_eq!(count(engine, &set), ":1");
        }
    }
}

#[test]
fn a_halt_in_the_main_chunk_ends_the_registration() {
    let engine = &mut Engine::new(MEMORY_BYTES_MAX);
    let late = load(engine, "", "redis.register_function('g', type)");
    let refusal = outcome(engine, &call(&late)).unwrap();
    assert!(refusal.contains("can only be called on FUNCTION LOAD"), "{refusal}");
    let code = b"#!lua name=slow\nfor i = 1, 5000 do end redis.register_function('f', function() return 1 end)";
    let slow = Libraries::default().with(engine.restore_library(code).unwrap(), false).unwrap();
    assert_eq!(outcome(engine, &Run { steps_max: 1000, ..call(&slow) }), Err(Halt::OverBudget));
    assert_eq!(outcome(engine, &call(&late)), Ok(refusal));
    assert_eq!(outcome(engine, &call(&slow)).as_deref(), Ok(r":1\r\n"));
}

fn has_variables(engine: &mut Engine, top: &str, body: &str) -> bool {
    let common = "local n, flat, deep = 0, {'a', b = 2}, {limit = 5, inner = {1}} local function id(x) return x end";
    load(engine, &format!("{common} {top}"), body).get("lib").unwrap().has_variables
}

#[test]
fn a_library_that_only_reads_its_locals_has_no_variables() {
    let engine = &mut Engine::new(MEMORY_BYTES_MAX);
    for (top, body) in [
        ("", "return redis.call('get', id(keys[1]) .. n, flat[args[1]], deep.limit + #flat, deep.inner[1])"),
        ("", "local n, flat = n, {} local function add() n = n + 1 flat[n] = 1 end add() return flat"),
        ("", "for k, v in pairs(flat) do args[k] = v end for i = 1, #flat do id(flat[i]:upper()) end"),
        ("", "local row = deep[args[1]] or flat if not row or row == flat then return; end return row and row[1]"),
        ("", "return {unpack(flat), table.concat(flat, ','), cjson.encode(deep)}"),
        ("", "repeat local n = 1 while n do n = nil break end until n if n then elseif id'' then else end"),
        ("local M = {} M.size = 3 function M.get(...) return M.size end", "return M.get()"),
        ("local later function later() end for i = 1, 3 do flat[i] = i n = n + i end", "return later()"),
        ("local r = server local add = r.register_function add{function_name = 'g', callback = id, flags = {}}", ""),
    ] {
        assert!(!has_variables(engine, top, body), "{top} {body}");
    }
}

#[test]
fn a_library_that_may_change_its_locals_has_variables() {
    let engine = &mut Engine::new(MEMORY_BYTES_MAX);
    for (top, body) in [
        ("", "args, n = 1, 2"),
        ("", "n += 1"),
        ("", "if args then local n else n = 1 end"),
        ("", "function id() end"),
        ("", "function flat:m() end"),
        ("", "flat.b = 1"),
        ("", "(args.x or deep.inner)[1] = 1"),
        ("", "table.insert(flat, 1)"),
        ("", "id(deep[args[1]]).x = 1"),
        ("", "local alias = args and flat alias.x = 1"),
        ("", "local alias alias = flat alias.x = 1"),
        ("", "local box = {item = flat} box.item.x = 1"),
        ("", "local box = {['item'] = flat} box.item.x = 1"),
        ("", "next({[flat] = 1}).x = 1"),
        ("", "for _, row in pairs(deep) do row.x = 1 end"),
        ("", "for _ in table.remove, flat do end"),
        ("", "local _, alias = pairs(flat) alias.x = 1"),
        ("", "rawget(deep, 'inner').x = 1"),
        ("", "local type = table.remove type(flat)"),
        ("", "local f = type f = table.remove f(flat)"),
        ("", "return setmetatable({}, {__add = function(_, t) t.x = 1 end}) + flat"),
        ("", "return #flat ^ setmetatable({}, {__pow = table.insert})"),
        ("function flat:add() self.x = 1 end", "flat:add()"),
        ("local function get() return flat end", "get().x = 1"),
        ("local function add() n.x = 1 end n = {}", "add()"),
        ("flat.list = {}", "flat.list[1] = 1"),
        ("local count = (function() local c = 0 return function() c = c + 1 end end)()", "count()"),
        ("local letters = ('abc'):gmatch('.')", "return letters()"),
        ("for t in function() return {} end do n = t break end", "n.x = 1"),
    ] {
        assert!(has_variables(engine, top, body), "{top} {body}");
    }
}
