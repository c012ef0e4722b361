//! The one way to skip a test. Tests of other crates include this file by its path, beside `outside.rs`.
//!
//! A skipped test returns early, so the test runner reports it as passed. Therefore [`skip`] also appends a line to the
//! file that `CAIRN_TEST_SKIPS` names. `cargo xtask test` prints and counts these lines, and fails on a skip that
//! `.config/skips.txt` does not allow.

use std::fs::File;
use std::io::Write;

/// Records that the current test does not run, because the machine lacks `prerequisite`, a name from
/// `.config/skips.txt`. The caller then returns. Only an ignored test may skip.
pub(crate) fn skip(prerequisite: &str, reason: &str) {
    super::outside::assert_ignored(prerequisite);
    let thread = std::thread::current();
    let test = std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread.name().unwrap_or("a test").to_owned());
    let reason = reason.trim().replace(['\n', '\t'], " ");
    // `cargo test` would capture and hide the output of `eprintln!`.
    writeln!(std::io::stderr(), "SKIPPED {test}: {reason}").expect("an open standard error");
    if let Some(path) = std::env::var_os("CAIRN_TEST_SKIPS") {
        let mut file = File::options().append(true).open(path).expect("`cargo xtask test` has created the file");
        // One write keeps the lines of concurrent tests apart.
        file.write_all(format!("{prerequisite}\t{test}\t{reason}\n").as_bytes()).expect("the file is writable");
    }
}
