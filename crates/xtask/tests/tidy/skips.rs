//! Rules for tests that do not always run.
//!
//! ```text
//! reason in #[ignore]               name        who runs the test
//! (no attribute)                                `cargo test`, `cargo xtask test` and CI
//! needs ...                                     `cargo xtask test` and CI
//! slow                                          `cargo xtask test` and CI
//! long                              long_...    the nightly workflow
//! a child process of another test   child_...   that test
//! ```
//!
//! A test that returns early counts as passed. So it must record a skip, which CI can see (`tests/harness/skip.rs`).

use crate::{assert_none, tree};

/// nextest cannot select tests by their reason. So these reasons belong to a prefix of the test's name.
const PREFIXES: [(&str, &str); 2] = [("long_", "long"), ("child_", "a child process of another test")];

/// The programs that any test may start.
const BASE_PROGRAMS: [&str; 4] = ["cc", "cp", "date", "sh"];

#[test]
fn the_reason_of_an_ignored_test_says_who_runs_it() {
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        wrong.extend(wrongly_marked(&file.text).into_iter().map(|name| format!("{}: {name}", file.path)));
    }
    assert_none(concat!("Tests whose reason or name does not fit the table in ", file!(), ":"), &wrong);
}

#[test]
fn tests_reach_outside_programs_through_the_harness() {
    let mut wrong = Vec::new();
    for file in tree::rust_files().iter().filter(|file| file.is_test()) {
        for call in file.text.split("Command::new(\"").skip(1) {
            let (program, rest) = call.split_once('"').expect("a string ends");
            if rest.starts_with(')') && !BASE_PROGRAMS.contains(&program) {
                wrong.push(format!("{}: {program}", file.path));
            }
        }
    }
    assert_none("Programs that are not started by `outside_program` (tests/harness/outside.rs):", &wrong);
}

#[test]
fn tests_that_return_early_record_a_skip() {
    let mut wrong = Vec::new();
    for file in tree::rust_files() {
        wrong.extend(silent_returns(&file.text).into_iter().map(|number| format!("{}:{number}", file.path)));
    }
    assert_none("Tests that return early without a call of `skip` or of a function named `..._or_skip`:", &wrong);
}

/// The names of the tests that do not fit the table above.
fn wrongly_marked(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_test = false;
    let mut reason = None;
    for line in text.lines().map(str::trim_start) {
        is_test |= is_test_attribute(line);
        if line.starts_with("#[ignore") {
            reason = Some(line.split('"').nth(1).unwrap_or_default());
        }
        let function = line.trim_start_matches("async ").strip_prefix("fn ");
        if let Some((name, _)) = function.and_then(|function| function.split_once('(')) {
            if is_test && !is_allowed(name, reason) {
                names.push(name);
            }
            is_test = false;
            reason = None;
        }
    }
    names
}

fn is_allowed(name: &str, reason: Option<&str>) -> bool {
    match PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)) {
        Some(&(_, required)) => reason == Some(required),
        None => reason.is_none_or(|reason| reason == "slow" || reason.starts_with("needs ")),
    }
}

/// The line numbers at which a test returns, although neither that line nor the one before records a skip.
fn silent_returns(text: &str) -> Vec<usize> {
    let lines: Vec<&str> = text.lines().collect();
    let mut numbers = Vec::new();
    for (start, attribute) in lines.iter().enumerate() {
        let Some((indent, _)) = attribute.split_once("#[").filter(|_| is_test_attribute(attribute)) else { continue };
        let closing = format!("{indent}}}");
        let length = lines[start..].iter().position(|line| *line == closing).unwrap_or(0);
        let body = &lines[start..start + length];
        // The child process of another test returns unless it was started as a child. A test of a generated file
        // returns if the file is current.
        if body.iter().any(|line| line.contains("fn child_") || line.contains("\"BLESS\").is_some(), ")) {
            continue;
        }
        for (offset, pair) in body.windows(2).enumerate() {
            let returns =
                pair[1].trim() == "return;" || pair[1].contains("{ return }") || pair[1].ends_with("=> return,");
            if returns && !pair.iter().any(|line| line.contains("skip(")) {
                numbers.push(start + offset + 2);
            }
        }
    }
    numbers
}

fn is_test_attribute(line: &str) -> bool {
    ["#[test]", "#[tokio::test"].iter().any(|attribute| line.trim_start().starts_with(attribute))
}

#[test]
fn a_wrong_reason_or_name_is_found() {
    for (attribute, name, is_right) in [
        ("", "a", true),
        (r#"#[ignore = "needs Valkey"]"#, "a", true),
        (r#"#[ignore = "long"]"#, "long_a", true),
        ("#[ignore]", "a", false),
        (r#"#[ignore = "flaky"]"#, "a", false),
        (r#"#[ignore = "long"]"#, "a", false),
        (r#"#[ignore = "slow"]"#, "long_a", false),
        ("", "child_a", false),
    ] {
        let text = format!("#[test]\n{attribute}\nfn {name}() {{}}\nfn long_helper() {{}}\n");
        assert_eq!(wrongly_marked(&text).is_empty(), is_right, "{text}");
    }
}

#[test]
fn a_silent_return_is_found() {
    let test = |line: &str| format!("#[test]\nfn a() {{\n    {line}\n    return;\n}}\nfn b() {{\n    return;\n}}\n");
    assert_eq!(silent_returns(&test("eprintln!(\"no server\");")), [4]);
    assert_eq!(silent_returns(&test("skip(\"docker\", \"no engine\");")), [0; 0]);
}
