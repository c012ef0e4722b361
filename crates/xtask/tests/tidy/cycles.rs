//! Finds dependency cycles between the modules of a crate, at every level of its folders.
//!
//! A **module** here is a file with code, together with its folder if it has one. A file that only declares submodules
//! groups them by topic, and each of those submodules counts separately. The modules of a crate must have no cycle, and
//! neither must the submodules of one module. A module and its own submodules may use each other.
//!
//! An edge is a path that begins with `crate::` or `super::`. Test code has no edges.

use std::collections::{BTreeMap, BTreeSet};

use crate::assert_none;
use crate::tree::{self, File};

/// The cycles that still exist: the crate and the modules. A cycle may only shrink.
const KNOWN: &[(&str, &str)] = &[
    // A user consists of selectors, and checking a command is a method of both.
    ("acl", "check selector user"),
    // An error is displayed with the quoting of rules, and parsing a rule returns the error.
    ("acl", "error text"),
    // A row of the command table holds its handler, and some handlers look up rows.
    (
        "commands",
        "blocking data/bitmaps data/geo data/hashes data/hyperloglog data/keys data/lists data/pops data/sets \
         data/sorted_sets data/streams data/strings \
         node/acl node/admin node/cluster node/connection node/debug node/lolwut node/memory \
         node/observe node/pubsub node/scripting node/server node/session node/shard_copy node/transactions \
         run spec table",
    ),
    (
        "config",
        "command_line/backups command_line/import command_line/sentinel_file directives/allowed \
         directives/audit directives/ciphers directives/data_files directives/encodings directives/eviction \
         directives/feed directives/ignored directives/listeners directives/location directives/module_defaults directives/notifications \
         directives/observability directives/ports directives/replication directives/search directives/sentinel \
         directives/tls load params settings table users warnings words",
    ),
    // The keyspace knows every type of value, and values are edited through the keyspace.
    (
        "keyspace",
        "changes/edit changes/effects indexing keyspace layout/database layout/fetch layout/part layout/record \
         layout/records layout/span layout/stored snapshot/frozen structures/big values/big_string values/collection \
         values/set values/sorted_set values/strings",
    ),
    ("raft", "bindings/entry bindings/responder bindings/types log_store member protocol/codec state_machine"),
    ("raft", "bindings/state group protocol/serve"),
    ("rpc", "dial links"),
    ("scripting", "libraries run"),
    ("server", "admin_service/ports sentinel_mode/port serve"),
    ("sim", "disk host net"),
    ("sim", "shard/run shard/stale_restore"),
    ("storage", "attempt copies disk files_thread notes opening removal scan sled_thread snapshot store writer"),
    // A benchmark starts the same cluster as `cargo xtask cluster`, which uses its servers.
    ("xtask", "bench cluster"),
    ("xtask", "mutants sim"),
];

/// The path of a module below the root of its crate.
type Path<'a> = Vec<&'a str>;

/// The modules that each module uses.
type Graph = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_have_no_dependency_cycle() {
    let files = tree::rust_files();
    let crates: BTreeSet<&str> = files.iter().filter_map(File::crate_name).collect();
    let mut wrong = Vec::new();
    for name in crates {
        let known = KNOWN.iter().filter(|(of, _)| *of == name).map(|(_, modules)| (*modules).to_owned());
        let (known, found): (BTreeSet<String>, _) = (known.collect(), cycles(&files, name));
        wrong.extend(found.difference(&known).map(|cycle| format!("{name}: {cycle}")));
        wrong.extend(known.difference(&found).map(|cycle| format!("{name}: the table is out of date: {cycle}")));
    }
    assert_none("Modules that use each other (move what they share into a module below them):", &wrong);
}

/// The cycles of a crate, each as the sorted names of its modules.
fn cycles(files: &[File], name: &str) -> BTreeSet<String> {
    let graph = graph(files, name);
    let reached: BTreeMap<&str, _> = graph.keys().map(|module| (module.as_str(), reachable(&graph, module))).collect();
    let cycle_of = |(module, others): (&&str, &BTreeSet<&str>)| {
        let is_mutual = |other: &&str| reached.get(other).is_some_and(|back| back.contains(module));
        others.iter().copied().filter(is_mutual).collect::<Vec<_>>().join(" ")
    };
    reached.iter().map(cycle_of).filter(|cycle| !cycle.is_empty()).collect()
}

fn graph(files: &[File], name: &str) -> Graph {
    let source = format!("crates/{name}/src/");
    let code: BTreeMap<Path<'_>, &str> = files
        .iter()
        .filter(|file| !file.is_test())
        .filter_map(|file| {
            let path = file.path.strip_prefix(&source)?.strip_suffix(".rs")?;
            Some((path.split('/').collect(), file.text.split("\n#[cfg(test)]\nmod tests").next()?))
        })
        .filter(|(path, code): &(Path<'_>, _)| !["lib", "main"].contains(&path[0]) && !only_groups(code))
        .collect();
    // The modules that contain a path, from the outermost to the innermost.
    let enclosing = |path: &[&str]| -> Vec<String> {
        let prefixes = (1..=path.len()).map(|length| &path[..length]);
        prefixes.filter(|prefix| code.keys().any(|file| file == prefix)).map(|prefix| prefix.join("/")).collect()
    };
    let mut graph = Graph::new();
    for (file, text) in &code {
        for used in paths_in(text, file) {
            let mut levels = enclosing(file).into_iter().zip(enclosing(&used));
            if let Some((from, to)) = levels.find(|(from, to)| from != to) {
                graph.entry(from).or_default().insert(to);
            }
        }
    }
    graph
}

/// Whether a file has nothing but comments and declarations of submodules.
fn only_groups(code: &str) -> bool {
    let declares = |line: &str| line.ends_with(';') && line.split(' ').rev().nth(1) == Some("mod");
    code.lines().all(|line| line.is_empty() || line.starts_with("//") || line.starts_with("#[") || declares(line))
}

/// The paths that the code of `module` names, from the root of the crate.
fn paths_in<'a>(code: &'a str, module: &[&'a str]) -> Vec<Path<'a>> {
    let is_comment = |at: usize| code[..at].lines().next_back().is_some_and(|line| line.trim_start().starts_with("//"));
    let begins_path = |at: usize| !code[..at].ends_with(|c: char| is_word(c) || c == ':') && !is_comment(at);
    let mut paths = Vec::new();
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        if begins_path(at) {
            read_paths(&code[at..], module.to_vec(), &mut paths);
        }
    }
    paths
}

/// Reads one path or one `use` tree, relative to `path`. Returns the text after it.
fn read_paths<'a>(mut text: &'a str, mut path: Path<'a>, paths: &mut Vec<Path<'a>>) -> &'a str {
    loop {
        if let Some(mut members) = text.strip_prefix('{') {
            loop {
                let rest = read_paths(members.trim_start(), path.clone(), paths);
                let (end, after) = rest[rest.find([',', '}']).expect("braces are balanced")..].split_at(1);
                if end == "}" {
                    return after;
                }
                members = after;
            }
        }
        let (word, rest) = text.split_at(text.find(|c| !is_word(c)).unwrap_or(text.len()));
        match word {
            "crate" => path.clear(),
            "super" => path.truncate(path.len().saturating_sub(1)),
            _ => path.push(word),
        }
        let Some(rest) = rest.strip_prefix("::") else {
            paths.push(path);
            return rest;
        };
        text = rest;
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn reachable<'a>(graph: &'a Graph, from: &'a str) -> BTreeSet<&'a str> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        next.extend(graph.get(module).into_iter().flatten().map(String::as_str).filter(|other| reached.insert(*other)));
    }
    reached
}

#[test]
fn cycles_are_found_at_every_level() {
    let found = |files: &[(&str, &str)]| {
        let file = |(path, text): &(&str, &str)| File { path: format!("crates/some/src/{path}"), text: (*text).into() };
        cycles(&files.iter().map(file).collect::<Vec<_>>(), "some").into_iter().collect::<Vec<_>>().join("; ")
    };
    assert_eq!(found(&[("a.rs", "use crate::b;"), ("b.rs", "use super::a;")]), "a b");
    assert_eq!(found(&[("a.rs", "use crate::b;"), ("b.rs", "fn f() {}\n// crate::a\n")]), "");
    assert_eq!(
        found(&[("a.rs", "use crate::b;"), ("b.rs", "struct B;\n#[cfg(test)]\nmod tests { use crate::a; }")]),
        ""
    );

    let (user, part) =
        (("a.rs", "use crate::{c, b::{x::X as Y, y::Y}};"), ("b/y.rs", "fn f() { super::super::a::g() }"));
    assert_eq!(found(&[user, part, ("b.rs", "mod y;\nstruct B;")]), "a b");
    assert_eq!(found(&[user, part, ("b.rs", "//! A topic.\n\npub(crate) mod y;\n")]), "a b/y");

    let parent = ("b.rs", "mod x;\nmod y;\nuse crate::b::x::X;");
    assert_eq!(found(&[parent, ("b/x.rs", "use super::{B, y};"), ("b/y.rs", "use super::B;")]), "");
    assert_eq!(found(&[parent, ("b/x.rs", "use super::{B, y};"), ("b/y.rs", "use crate::b::x;")]), "b/x b/y");
}
