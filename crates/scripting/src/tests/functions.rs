//! Libraries and their functions.

use super::host::TestHost;
use super::{MEMORY_BYTES_MAX, escaped};
use crate::{Code, Engine, Libraries, Library, Run, ScriptFlags};
use resp::{ErrorLine, Protocol, Reply};

fn load(code: &str) -> Result<Library, ErrorLine> {
    Engine::new(MEMORY_BYTES_MAX).restore_library(code.as_bytes())
}

fn call(engine: &mut Engine, libraries: &Libraries, name: &str) -> String {
    let code = Code::Function { libraries, name: name.as_bytes() };
    let run = Run {
        code,
        keys: &[b"k"],
        arguments: &[b"a", b"b"],
        now_ms: 0,
        dialect: crate::Dialect::V2,
        seed: 0,
        steps_max: 100_000,
        memory_bytes_max: usize::MAX,
        keeps_variables: false,
        is_dry_run: false,
        watch: None,
    };
    let mut reply = Reply::new(Protocol::Resp2);
    engine.run(&run, &mut TestHost::new(), &mut reply).unwrap();
    escaped(reply.as_bytes())
}

#[test]
fn a_library_registers_functions() {
    let library = load(
        "#!lua name=mylib\nlocal n = 5\nredis.register_function('plain', function() return n end)\n\
         server.register_function{function_name='Named', callback=function() end, description='what', \
         flags={'no-writes', 'ALLOW-oom'}}",
    )
    .unwrap();
    assert_eq!(library.name, "mylib");
    let names: Vec<&str> = library.functions.iter().map(|function| function.name.as_str()).collect();
    assert_eq!(names, ["Named", "plain"]);
    assert_eq!(library.functions[0].description.as_deref(), Some("what"));
    let flags = ScriptFlags { no_writes: true, allow_oom: true, ..ScriptFlags::default() };
    assert_eq!((library.functions[0].flags, library.functions[1].flags), (flags, ScriptFlags::default()));
}

#[test]
fn errors_of_loading_are_those_of_valkey() {
    let missing =
        "Error registering functions: ERR user_function:2: Script attempted to access nonexistent global variable";
    for (code, error) in [
        ("return 1", "No functions registered".to_owned()),
        ("return x", format!("{missing} 'x'")),
        ("redis.call('get','a')", format!("{missing} 'call'")),
        ("math.random()", format!("{missing} 'math'")),
        ("return KEYS", format!("{missing} 'KEYS'")),
        ("x=1", "Error registering functions: ERR user_function:2: Attempt to modify a readonly table".to_owned()),
        (
            "redis.register_function('a-b',function() end)",
            "Function names can only contain letters, numbers, or underscores(_) and must be at least one character long"
                .to_owned(),
        ),
        (
            "redis.register_function(7,function() end) redis.register_function('7',function() end)",
            "Function already exists in the library".to_owned(),
        ),
    ] {
        assert_eq!(load(&format!("#!lua name=ab\n{code}")), Err(ErrorLine::err(error)), "{code}");
    }
    for (arguments, error) in [
        ("()", "wrong number of arguments to server.register_function"),
        ("(1,2,3)", "wrong number of arguments to server.register_function"),
        (
            "(1)",
            "calling server.register_function with a single argument is only applicable to Lua table (representing named \
             arguments).",
        ),
        ("('a',2)", "second argument to server.register_function must be a function"),
        ("({},2)", "first argument to server.register_function must be a string"),
        ("{[function() end]=1}", "named argument key given to server.register_function is not a string"),
        ("{function_name={}}", "function_name argument given to server.register_function must be a string"),
        ("{description={}}", "description argument given to server.register_function must be a string"),
        ("{callback={}}", "callback argument given to server.register_function must be a function"),
        ("{flags={}}", "server.register_function must get a function name argument"),
        ("{flags=1}", "flags argument to server.register_function must be a table representing function flags"),
        ("{flags={'a'}}", "unknown flag given"),
        ("{flags={{}}}", "unknown flag given"),
        ("{foo=1}", "unknown argument given to server.register_function"),
        ("{function_name='a'}", "server.register_function must get a callback argument"),
    ] {
        let code = format!("#!lua name=ab\nredis.register_function{arguments}");
        assert_eq!(load(&code), Err(ErrorLine::err(format!("Error registering functions: ERR {error}"))), "{code}");
    }
    let syntax = load("#!lua name=ab\nreturn {").unwrap_err().to_string();
    assert!(syntax.starts_with("ERR Error compiling function: user_function:2: "), "{syntax}");
    let endless = load("#!lua name=ab\nwhile true do end");
    assert_eq!(endless, Err("ERR Error registering functions: ERR FUNCTION LOAD timeout".into()));
}

#[test]
fn a_function_gets_keys_and_arguments_and_fresh_local_variables() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let library = engine
        .restore_library(
            b"#!lua name=lib\nlocal count, list = 0, {}\n\
              redis.register_function('Echo', function(keys, args) return {keys[1], args[1], args[2]} end)\n\
              redis.register_function('count', function() local n = count + 1 count = n list[#list+1] = 1 return n + #list end)\n\
              redis.register_function('fail', function() return redis.call('get', 'list') end)\n\
              redis.register_function('globals', function() return KEYS end)\n\
              redis.register_function('late', function() redis.register_function('x', function() end) end)",
        )
        .unwrap();
    let set = Libraries::default().with(library, false).unwrap();
    assert!(
        engine.restore_library(b"#!lua name=endless\nwhile true do end").is_err(),
        "this must not affect the calls"
    );
    assert_eq!(call(&mut engine, &set, "ECHO"), "*3\\r\\n$1\\r\\nk\\r\\n$1\\r\\na\\r\\n$1\\r\\nb\\r\\n");
    assert_eq!(call(&mut engine, &set, "count"), ":2\\r\\n");
    assert_eq!(call(&mut engine, &set, "count"), ":2\\r\\n");
    assert_eq!(
        call(&mut engine, &set, "fail"),
        "-WRONGTYPE Operation against a key holding the wrong kind of value script: on @user_function:5.\\r\\n"
    );
    assert_eq!(
        call(&mut engine, &set, "globals"),
        "-ERR user_function:6: Script attempted to access nonexistent global variable 'KEYS' script: on \
         @user_function:6.\\r\\n"
    );
    assert_eq!(
        call(&mut engine, &set, "late"),
        "-ERR server.register_function can only be called on FUNCTION LOAD command script: on @user_function:7.\\r\\n"
    );
    assert_eq!(call(&mut engine, &set, "nosuch"), "-ERR Function not found\\r\\n");
}

#[test]
fn a_function_cannot_count_in_a_variable_of_its_library() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (body, refused) in [
        ("n = n + 1", Some("n")),
        ("bump()", Some("n")),
        ("text = text .. 'x'", Some("text")),
        ("t[args[1]] = (t[args[1]] or 0) + 1", Some("t")),
        ("t.hits = t.hits + 1", Some("t")),
        ("n = 0 bump() bump()", None),
        ("t = {hits = 0} t.hits = t.hits + 1", None),
        ("cache = cache or {} t.double = t.hits * 2", None),
        ("local n = 1 n = n + 1 text = 'a text ' .. n", None),
    ] {
        let code = format!(
            "#!lua name=lib\nlocal n, text, t, cache = 0, '', {{hits = 0}} local function bump() n = n + 1 end bump() \
             redis.register_function('f', function(keys, args) {body} return 1 end)"
        );
        let set = Libraries::default().with(engine.restore_library(code.as_bytes()).unwrap(), false).unwrap();
        let expected =
            refused.map_or_else(|| ":1".to_owned(), |name| format!("-ERR user_function:2: cannot update '{name}'"));
        let reply = call(&mut engine, &set, "f");
        assert!(reply.starts_with(&expected), "{body}: {reply}");
    }
}

#[test]
fn a_replaced_library_is_compiled_again() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let mut set = Libraries::default();
    for version in 1..4 {
        let code = format!("#!lua name=lib\nredis.register_function('f', function() return {version} end)");
        set = set.with(engine.restore_library(code.as_bytes()).unwrap(), true).unwrap();
        assert_eq!(call(&mut engine, &set, "f"), format!(":{version}\\r\\n"));
    }
}

#[test]
fn a_library_that_a_fresh_vm_has_accepted_is_restored_in_a_used_one() {
    // The code needs 24 of 40 MiB, and a used VM has only half of its memory.
    let greedy = "local s = 'x' for i = 1, 23 do s = s .. s end local t = s .. s";
    let code = format!("#!lua name=lib\n{greedy}\nredis.register_function('f' .. #t + #s, function() end)");
    let mut engine = Engine::new(40 << 20);
    engine.restore_library(code.as_bytes()).unwrap();
    assert!(!engine.is_fresh());
    assert_eq!(engine.restore_library(code.as_bytes()).unwrap().only_dialect, None);
}
