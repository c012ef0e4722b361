//! The tables of `docs/commands.md` are made from the command table.
//!
//! With `BLESS` set (as `cargo xtask fix` does), the test rewrites the tables. Otherwise it fails if they differ.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use commands::{Group, Handler, Spec};

const BEGIN: &str = "<!-- From the command table: `cargo xtask fix` writes what follows. -->\n";
const END: &str = "<!-- End of what is written. -->\n";

/// The headings, in the order of the page.
const HEADINGS: [(Group, &str); 16] = [
    (Group::String, "Strings"),
    (Group::Bitmap, "Bitmaps"),
    (Group::Hash, "Hashes"),
    (Group::List, "Lists"),
    (Group::Set, "Sets"),
    (Group::SortedSet, "Sorted sets"),
    (Group::Stream, "Streams"),
    (Group::Geo, "Geography"),
    (Group::HyperLogLog, "HyperLogLog"),
    (Group::Generic, "Keys of any type"),
    (Group::Transactions, "Transactions"),
    (Group::PubSub, "Publish and subscribe"),
    (Group::Scripting, "Scripts and functions"),
    (Group::Connection, "Connections"),
    (Group::Server, "Server"),
    (Group::Cluster, "Cluster"),
];

/// All commands of Valkey 9.1. `tests/valkey.rs` says how this file is generated.
const VALKEY: &str = include_str!("valkey.tsv");

#[test]
fn the_page_lists_every_command() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/commands.md");
    let page = fs::read_to_string(&path).expect("the page is there");
    let (before, rest) = page.split_once(BEGIN).expect("the page has the mark where the tables begin");
    let (tables, after) = rest.split_once(END).expect("the page has the mark where the tables end");
    let wanted = rendered();
    if tables == wanted {
        return;
    }
    assert!(std::env::var_os("BLESS").is_some(), "the tables of docs/commands.md are old: run `cargo xtask fix`");
    fs::write(&path, [before, BEGIN, &wanted, END, after].concat()).expect("the page is writable");
}

fn rendered() -> String {
    let mut groups: BTreeMap<&str, BTreeMap<&str, &Spec>> = BTreeMap::new();
    for family in commands::families() {
        let rows = family.rows.iter().filter(|row| !matches!(row.handler, Handler::Container));
        let module = family.rows[0].origin.map(|origin| origin.family.category);
        groups
            .entry(module.unwrap_or_else(|| family.group.name()))
            .or_default()
            .extend(rows.map(|row| (row.name, row)));
    }
    let mut out = String::new();
    let of_modules = commands::MODULES.iter().flat_map(|module| module.families).map(|of| (of.category, of.title));
    for (group, heading) in HEADINGS.map(|(group, heading)| (group.name(), heading)).into_iter().chain(of_modules) {
        let rows = groups.remove(group).expect("every group has commands");
        let _ = write!(out, "\n## {heading}\n\n| command | what it does |\n| --- | --- |\n");
        for row in rows.values() {
            let call = format!("{} {}", row.name.replace('|', " "), row.usage());
            // A bar ends a Markdown table cell, even inside code, so it is escaped.
            let _ = writeln!(out, "| `{}` | {} |", call.trim_end().replace('|', "\\|"), row.summary);
        }
    }
    assert!(groups.is_empty(), "groups without a heading: {:?}", groups.keys());
    out + &missing()
}

/// The commands that Valkey has and Cairn lacks. If a whole container is missing, only the container is listed.
fn missing() -> String {
    let ours: BTreeSet<&str> = commands::rows().map(|row| row.name).collect();
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for line in VALKEY.lines() {
        let columns: Vec<&str> = line.split('\t').collect();
        let (name, group) = (columns[0], columns[8]);
        let is_part_of_missing = name.split_once('|').is_some_and(|(container, _)| !ours.contains(container));
        if !ours.contains(name) && !is_part_of_missing {
            groups.entry(group).or_default().push(format!("`{}`", name.replace('|', " ")));
        }
    }
    let mut out = String::from("\n## Missing commands\n\nValkey 9.1 has these, and Cairn does not:\n\n");
    out.push_str("| group | commands |\n| --- | --- |\n");
    for (group, names) in groups {
        let _ = writeln!(out, "| {group} | {} |", names.join(", "));
    }
    out.push('\n');
    out
}
