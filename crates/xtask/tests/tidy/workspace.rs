//! Rules for the root manifest, which keep the build ordinary and every crate tested.

use crate::tree;

/// The members that `cargo test` leaves out. `TOOLS` in `suite.rs` selects those of them that have tests.
const TOOLS: [&str; 4] = ["crates/sim", "crates/fuzz", "crates/xtask", "jepsen"];

const OVERRIDES_MAX: usize = 25;

/// The strings of the array `key`.
fn list<'a>(manifest: &'a str, key: &str) -> Vec<&'a str> {
    let (_, rest) = manifest.split_once(&format!("\n{key} = [")).expect("the manifest has the list");
    let (items, _) = rest.split_once(']').expect("the list ends");
    items.split('"').skip(1).step_by(2).collect()
}

#[test]
fn every_crate_is_a_listed_member_and_cargo_test_selects_all_but_the_tools() {
    let manifest = tree::read("Cargo.toml");
    let mut members = list(&manifest, "members");
    for entry in std::fs::read_dir(tree::root().join("crates")).unwrap().map(Result::unwrap) {
        let path = format!("crates/{}", entry.file_name().display());
        assert!(members.contains(&path.as_str()) || !entry.path().join("Cargo.toml").exists(), "{path} is no member");
    }
    let defaults = list(&manifest, "default-members");
    members.retain(|member| !defaults.contains(member));
    assert_eq!(members, TOOLS, "add a new crate to `default-members`, or no command runs its tests");
}

#[test]
fn profiles_have_few_overrides() {
    let manifest = tree::read("Cargo.toml");
    let tables = manifest.split("\n[").filter_map(|table| table.split_once("]\n"));
    let overrides = tables.filter(|(name, _)| name.starts_with("profile.") && name.matches('.').count() > 1);
    let count =
        overrides.flat_map(|(_, body)| body.lines()).filter(|line| !line.is_empty() && !line.starts_with('#')).count();
    assert!((1..=OVERRIDES_MAX).contains(&count), "{count} overrides: find the cause with `cargo build --timings`");
}
