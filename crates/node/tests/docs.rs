//! Checks that `docs/configuration.md` matches the table of directives, and `docs/metrics.md` the table of metrics.
//!
//! With `BLESS` set, as `cargo xtask fix` does, the tests write the pages' tables instead.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use frontend::{METRICS, MetricKind};
use node::config::{DirectiveScope, Form, Mutable, Param, ParamKind, UNSUPPORTED, params};

const END: &str = "<!-- End of what is written. -->\n";

/// The sections of `docs/configuration.md` for the directives that have an effect, grouped by which nodes must agree on
/// a value.
const HEADINGS: [(DirectiveScope, &str, &str); 3] = [
    (DirectiveScope::Node, "Directives of a node", "Each node has its own value."),
    (
        DirectiveScope::Shard,
        "Directives of a shard",
        "All replicas of a shard have the same value. `CONFIG SET` on any of them changes it for all. A single server returns to its configuration at a restart.",
    ),
    (
        DirectiveScope::Cluster,
        "Directives of a cluster",
        "The whole cluster has one value, at first that of the node that bootstrapped it. Give all nodes the same one before you form the cluster. \
         `CONFIG SET` changes none of them, but `cairn-admin set` changes those that say so.",
    ),
];

#[test]
fn the_page_lists_every_directive() {
    check_page("configuration.md", "directives", &directive_tables());
}

#[test]
fn the_page_lists_every_metric() {
    check_page("metrics.md", "metrics", &metric_tables());
}

/// Compares the generated part of a docs page with `wanted`, or with `BLESS` rewrites it. `source` names the table that
/// the text comes from.
fn check_page(name: &str, source: &str, wanted: &str) {
    let begin = format!("<!-- From the table of {source}: `cargo xtask fix` writes what follows. -->\n");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    let page = fs::read_to_string(&path).expect("the page is there");
    let (before, rest) = page.split_once(&begin).expect("the page has the mark where the tables begin");
    let (tables, after) = rest.split_once(END).expect("the page has the mark where the tables end");
    if tables == wanted {
        return;
    }
    assert!(std::env::var_os("BLESS").is_some(), "the tables of docs/{name} are old: run `cargo xtask fix`");
    fs::write(&path, [before, &begin, wanted, END, after].concat()).expect("the page is writable");
}

fn metric_tables() -> String {
    let mut out = String::new();
    for (heading, metrics) in METRICS {
        let _ = write!(out, "\n## {heading}\n\n");
        out.push_str("| metric | type | label | meaning | also exported as |\n| --- | --- | --- | --- | --- |\n");
        for metric in *metrics {
            let kind = match metric.kind {
                MetricKind::Gauge => "gauge",
                MetricKind::Counter => "counter",
                MetricKind::Histogram => "histogram",
            };
            let label = code(metric.label().unwrap_or_default());
            let alias = code(metric.exporter_name.unwrap_or_default());
            let _ = writeln!(out, "| `{}` | {kind} | {label} | {} | {alias} |", metric.name, cell(metric.help));
        }
    }
    out.push('\n');
    out
}

fn directive_tables() -> String {
    let mut out = String::new();
    for (scope, heading, about) in HEADINGS {
        let _ = write!(out, "\n## {heading}\n\n{about}\n\n");
        out.push_str(
            "| directive | values | default | at run time | what it does |\n| --- | --- | --- | --- | --- |\n",
        );
        for param in params().filter(|param| param.scope == scope && has_effect(param)) {
            let (name, values, default) = (names(param), values(param), code(param.default));
            let at_run_time = match param.mutable {
                Mutable::Yes => "yes",
                Mutable::No => "no",
                Mutable::Protected => "protected",
            };
            let _ = writeln!(out, "| {name} | {values} | {default} | {at_run_time} | {} |", cell(param.doc));
        }
    }
    out.push_str("\n## Only the default is accepted\n\n| directive | value | why |\n| --- | --- | --- |\n");
    for param in params() {
        if let ParamKind::Ignored(Form::Only(why)) = param.kind {
            let _ = writeln!(out, "| {} | {} | {} |", names(param), code(param.default), cell(why));
        }
    }
    out.push_str(
        "\n## Accepted with a warning\n\nThe log and `cairn-admin status` warn about these values, also after `CONFIG SET`.\n\n\
         | directive | what happens instead | what to do |\n| --- | --- | --- |\n",
    );
    for row in UNSUPPORTED {
        let _ = writeln!(out, "| `{}` {} | {} | {} |", row.name, row.values, cell(row.consequence), cell(row.advice));
    }
    out.push_str("\n## Accepted without effect\n\n| why | directives |\n| --- | --- |\n");
    let mut reasons: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for param in params().filter(|param| !param.no_effect.is_empty()) {
        let why = param.no_effect.strip_prefix("has no effect: ").unwrap_or(param.no_effect);
        reasons.entry(why).or_default().push(names(param));
    }
    for (why, names) in reasons {
        let _ = writeln!(out, "| {} | {} |", cell(why), names.join(", "));
    }
    out.push('\n');
    out
}

fn has_effect(param: &Param) -> bool {
    param.no_effect.is_empty() && !matches!(param.kind, ParamKind::Ignored(_))
}

fn names(param: &Param) -> String {
    if param.alias.is_empty() { code(param.name) } else { format!("`{}` (or `{}`)", param.name, param.alias) }
}

fn values(param: &Param) -> String {
    match &param.kind {
        ParamKind::Flag { .. } => "`yes`, `no`".to_owned(),
        ParamKind::Integer { min, max, .. } if *max >= i64::from(i32::MAX) => format!("from {min}"),
        ParamKind::Integer { min, max, .. } => format!("{min} to {max}"),
        ParamKind::Memory { .. } => "bytes".to_owned(),
        ParamKind::Choice { words, .. } => words.iter().map(|word| code(word)).collect::<Vec<_>>().join(", "),
        ParamKind::Text { .. } | ParamKind::Bytes { .. } => "text".to_owned(),
        ParamKind::Words { usage, .. } => code(usage),
        ParamKind::Ignored(_) => String::new(),
    }
}

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{}`", cell(text)) }
}

/// Escapes `|` for a Markdown table, where it ends a cell even inside a code span.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}
