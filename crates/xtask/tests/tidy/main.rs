//! The house rules that a program can check, as tests.
//!
//! - `dependencies` checks in cargo's output which crates and libraries each crate uses, and that none is banned.
//! - `cycles` finds modules of a crate that use each other.
//! - `skips` checks why tests are ignored, and that none returns early without recording a skip.
//! - `sources` checks Rust files: their length, their module head, forbidden words and formatting.
//! - `texts` checks the whitespace, links and paths of all text files. It has further rules for the README, the
//!   CHANGELOG and `crates/README.md`.
//!
//! Each test collects all problems before it fails, so that one run shows everything.

mod cycles;
mod dependencies;
#[path = "../../../../tests/harness/outside.rs"]
mod outside;
mod skips;
mod sources;
mod texts;
mod tree;
mod workspace;

/// Fails if `wrong` is not empty. Prints the broken `rule` and one problem per line.
fn assert_none(rule: &str, wrong: &[String]) {
    assert!(wrong.is_empty(), "{rule}\n  {}", wrong.join("\n  "));
}
