//! Rules for Rust files.

use crate::assert_none;
use crate::tree::{self, File};

/// The maximum number of lines in a file.
const LINES_MAX: usize = 800;
/// Files with more lines than this are listed, because they should be divided soon.
const LINES_LONG: usize = 500;

/// Parts of the standard library that a pure crate must not use. (`time::Duration` is only a number.)
const IMPURE: [&str; 8] = ["fs", "net", "env", "process", "thread", "io", "time::Instant", "time::SystemTime"];

/// The pure crates. The table of dependencies must say the same.
const PURE: [&str; 5] = ["slot", "resp", "keyspace", "commands", "acl"];

/// The crates of a node. Their errors reach clients, operators and the log, and the error type says which of these.
const TYPED_ERRORS: [&str; 6] = ["node", "frontend", "proxy", "control", "shard", "scripting"];

/// Endings of type names that carry no meaning.
const EMPTY_WORDS: [&str; 6] = ["Manager", "Helper", "Util", "Utils", "Impl", "Info"];

/// Places where another project requires a forbidden word: (path, word, reason).
const FOREIGN_WORDS: &[(&str, &str, &str)] = &[
    ("crates/raft/src/", "fn get_", "methods of openraft's traits"),
    ("crates/rpc/src/", "Info", "the associated type of tonic's Connected"),
];

#[test]
fn files_are_short() {
    let mut wrong = Vec::new();
    let mut long = Vec::new();
    for file in tree::rust_files().iter().filter(|file| !file.is_test()) {
        let lines = file.text.lines().count();
        if lines > LINES_MAX {
            wrong.push(format!("{}: {lines} lines", file.path));
        } else if lines > LINES_LONG {
            long.push(format!("{}: {lines} lines", file.path));
        }
    }
    if !long.is_empty() {
        println!("Long already (over {LINES_LONG}):\n  {}", long.join("\n  "));
    }
    assert_none("Files of more than 800 lines:", &wrong);
}

#[test]
fn modules_begin_with_a_head() {
    let lacks_head = |file: &File| {
        let is_source = file.crate_name().is_some() && file.path.contains("/src/") && !file.is_test();
        is_source && !file.text.starts_with("//! ")
    };
    let wrong: Vec<String> =
        tree::rust_files().into_iter().filter(|file| lacks_head(file)).map(|file| file.path).collect();
    assert_none("Modules without a `//!` head (what it is, what it is not, what always holds):", &wrong);
}

#[test]
fn pure_crates_name_no_impure_part_of_std() {
    let mut wrong = Vec::new();
    let files = tree::rust_files();
    for file in files.iter().filter(|file| file.crate_name().is_some_and(|name| PURE.contains(&name))) {
        if file.is_test() || !file.path.contains("/src/") {
            continue;
        }
        for (number, line) in code_lines(&file.text) {
            for part in IMPURE {
                if contains_word(line, &format!("std::{part}")) {
                    wrong.push(format!("{}:{number}: std::{part}", file.path));
                }
            }
        }
    }
    assert_none("Pure crates take such things as arguments:", &wrong);
}

#[test]
fn names_say_something() {
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        for (number, line) in code_lines(&file.text) {
            if let Some(word) = empty_word(line)
                && !FOREIGN_WORDS.iter().any(|(path, foreign, _)| file.path.starts_with(path) && word == *foreign)
            {
                wrong.push(format!("{}:{number}: {word}", file.path));
            }
        }
    }
    assert_none("Names that the glossary does not want:", &wrong);
}

#[test]
fn a_node_does_not_decide_by_the_name_of_a_row() {
    // The rules for the scripts in older log entries are frozen, so they must not follow the table.
    const FROZEN: &str = "crates/shard/src/compat/local_reads.rs";
    const COMPARISONS: [&str; 7] = [
        "spec.name ==",
        "spec.name !=",
        "spec.name {",
        "spec.name, \"",
        "spec.name.starts_with",
        "(&spec.name)",
        "container_name() ==",
    ];
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        if matches!(file.crate_name(), Some("frontend" | "proxy" | "shard")) && !file.is_test() && file.path != FROZEN {
            let decides = |(_, line): &(usize, &str)| COMPARISONS.iter().any(|text| line.contains(text));
            wrong.extend(code_lines(&file.text).filter(decides).map(|(number, _)| format!("{}:{number}", file.path)));
        }
    }
    assert_none("State this on the command's row, and ask the row:", &wrong);
}

#[test]
fn errors_of_a_node_are_not_strings() {
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        if file.crate_name().is_some_and(|name| TYPED_ERRORS.contains(&name)) {
            let lines = code_lines(&file.text).filter(|(_, line)| fails_with_string(line));
            wrong.extend(lines.map(|(number, _)| format!("{}:{number}", file.path)));
        }
    }
    assert_none("A String as an error (use `resp::ErrorLine`, `control::NotDone` or `io::Error`):", &wrong);
}

#[test]
fn open_ends_carry_an_issue_number() {
    let marks = [["TO", "DO"].concat(), ["FIX", "ME"].concat(), ["X", "XX"].concat()];
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        for (number, line) in file.text.lines().enumerate() {
            let open = marks.iter().any(|mark| contains_word(line, mark) && !line.contains(&format!("{mark}(#")));
            if open {
                wrong.push(format!("{}:{}: {}", file.path, number + 1, line.trim()));
            }
        }
    }
    assert_none("Open ends without an issue number:", &wrong);
}

#[test]
fn no_test_is_meant_to_panic() {
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        for (number, line) in file.text.lines().enumerate() {
            if line.trim_start().starts_with("#[should_panic") {
                wrong.push(format!("{}:{}: {}", file.path, number + 1, line.trim()));
            }
        }
    }
    assert_none("A test says what it expects:", &wrong);
}

#[test]
fn exceptions_give_a_reason() {
    let starts = [["#[al", "low("].concat(), ["#![al", "low("].concat(), ["#[exp", "ect("].concat()];
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        for start in &starts {
            for (at, _) in file.text.match_indices(start.as_str()) {
                let end = file.text[at..].find(']').map_or(file.text.len(), |length| at + length);
                if !file.text[at..end].contains("reason = ") {
                    wrong.push(format!("{}: {}", file.path, &file.text[at..end]));
                }
            }
        }
    }
    assert_none("Exceptions from lints without a reason:", &wrong);
}

#[test]
#[ignore = "needs rustfmt"]
fn the_code_is_formatted() {
    crate::outside::assert_ignored("rustfmt");
    tree::cargo(&["fmt", "--all", "--check"]);
}

/// The lines that are not comments, numbered from 1.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(at, line)| (at + 1, line)).filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// The forbidden word in the name that this line declares, if there is one.
fn empty_word(line: &str) -> Option<&'static str> {
    let line = line.trim_start();
    let line = line.strip_prefix("pub ").or_else(|| line.strip_prefix("pub(crate) ")).unwrap_or(line);
    if line.starts_with("fn get_") || line.starts_with("async fn get_") {
        return Some("fn get_");
    }
    let name = ["struct ", "enum ", "trait ", "type "].iter().find_map(|keyword| line.strip_prefix(keyword))?;
    let name = name.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
    EMPTY_WORDS.into_iter().find(|word| name.ends_with(word))
}

/// Whether this line has a `Result` whose error is a `String`.
fn fails_with_string(line: &str) -> bool {
    line.match_indices("Result<").any(|(at, start)| {
        let (rest, mut depth) = (&line[at + start.len()..], 0);
        let end = rest.find(|letter| {
            depth += i32::from(letter == '<') - i32::from(letter == '>');
            depth < 0
        });
        end.is_some_and(|end| rest[..end].ends_with(", String"))
    })
}

/// Whether `word` occurs in `line`, not as a part of a longer name.
fn contains_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let part = |c: char| c.is_alphanumeric() || c == '_';
        !line[..at].ends_with(part) && !line[at + word.len()..].starts_with(part)
    })
}

#[test]
fn the_readers_of_lines_read_well() {
    assert_eq!(empty_word("    pub(crate) fn get_value(&self) {"), Some("fn get_"));
    assert_eq!(empty_word("pub struct LogManager {"), Some("Manager"));
    assert_eq!(empty_word("pub struct Implied;"), None);
    assert_eq!(empty_word("fn getrange() {"), None);
    assert!(fails_with_string("fn parse() -> Option<Result<Vec<u8>, String>> {"));
    assert!(!fails_with_string("fn all() -> Result<BTreeMap<u8, String>, NotDone> {"));
    assert!(!fails_with_string("fn line() -> io::Result<String> {"));
    assert!(contains_word("use std::fs;", "std::fs"));
    assert!(!contains_word("use std::fsync;", "std::fs"));
    assert!(!contains_word("my_std::fs", "std::fs"));
}
