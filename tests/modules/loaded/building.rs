//! `cairn-admin module build` and `header`.

use std::fs;

use super::{SOURCES, admin, admin_does, admin_refuses};
use crate::harness::{Directory, Server, Value, assert_ignored, outside_program};

#[test]
#[ignore = "needs clang"]
fn a_build_names_what_is_missing() {
    assert_ignored("clang");
    let directory = Directory::new();
    let source = directory.join("module.c").display().to_string();
    for (statement, why) in [
        ("RedisModule_CreateTimer(ctx, 1, 0, 0)", "Cairn does not offer RedisModule_CreateTimer"),
        ("fopen(\"/etc/hosts\", \"r\") == 0", "path_open"),
    ] {
        fs::write(&source, format!("int RedisModule_OnLoad(RedisModuleCtx *ctx) {{ return {statement}; }}")).unwrap();
        admin_refuses(&format!("module build {source}"), why);
        admin_refuses(&format!("module build {source} -- -w"), why);
    }
    admin_refuses(&format!("module build {source} --clang no-such-clang"), "apt install clang");
    admin_refuses(&format!("module build {source} -o {source}"), "both a source and the output");
    assert!(!directory.join("module.wasm").exists());
}

#[test]
#[ignore = "needs clang"]
fn the_makefile_of_the_manual_builds_a_module() {
    let (directory, page) = (Directory::new(), include_str!("../../../docs/module-api.md"));
    fs::write(directory.join("Makefile"), page.split("```").find_map(|block| block.strip_prefix("make")).unwrap())
        .unwrap();
    fs::copy(format!("{SOURCES}/api.c"), directory.join("a.c")).unwrap();
    fs::write(directory.join("b.c"), "#include \"redismodule.h\"\n").unwrap();
    let programs = std::path::Path::new(env!("CARGO_BIN_EXE_cairn-admin")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    assert!(outside_program("make").current_dir(directory.path()).env("PATH", path).status().unwrap().success());
    let server = Server::start(&super::ENABLED);
    admin_does(&format!("module load {} --into 127.0.0.1:{}", directory.join("module.wasm").display(), server.port));
    assert_eq!(server.client().run("API.ADD 3 key").elements(), [Value::bulk("1 3 1.5 3")]);
}

#[test]
fn the_manual_lists_exactly_the_functions_of_the_header() {
    let header = String::from_utf8(admin("module header").output().unwrap().stdout).unwrap();
    let offered: Vec<&str> =
        header.lines().filter_map(|line| line.strip_prefix("#define ValkeyModule_")?.split(' ').next()).collect();
    let table =
        include_str!("../../../docs/module-api.md").split("\n\n").find(|part| part.starts_with("| topic")).unwrap();
    let listed: Vec<&str> = table.split('`').skip(1).step_by(2).filter(|name| !name.contains(' ')).collect();
    let covers =
        |listed: &str, name: &str| listed.strip_suffix('*').map_or(listed == name, |start| name.starts_with(start));
    offered.iter().for_each(|name| assert!(listed.iter().any(|listed| covers(listed, name)), "{name} is not listed"));
    listed
        .iter()
        .for_each(|listed| assert!(offered.iter().any(|name| covers(listed, name)), "{listed} is not offered"));
}
