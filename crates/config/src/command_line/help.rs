//! Prints the table of directives, for `--help` and as a sample file.

use std::fmt::Write as _;

use crate::directives::ignored::IGNORED;
use crate::params::{Mutable, Param, ParamKind};
use crate::table::PARAMS;

/// The width of lines in characters.
const WIDTH: usize = 100;

/// The text of `--help`.
pub fn help() -> String {
    let mut out = String::from(
        "Usage: cairn-server [FILE | -] [--directive value ...] [-]\n\
         \x20      cairn-server FILE --sentinel [--directive value ...]\n\
         \x20      cairn-server --import FILE|redis://HOST:PORT --to HOST:PORT [--replace yes] [--follow]\n\
         \x20      cairn-server --backup DIR --from HOST:PORT [--follow] [--keep 7d,8w] [--store s3://BUCKET/PREFIX]\n\
         \x20      cairn-server --verify DIR\n\
         \x20      cairn-server --restore DIR [--to 2026-12-19T10:00:00Z] [--store URL] [--shard 1/3 | --into HOST:PORT | --files DIR] [FILE]\n\
         \x20      cairn-server --recover [--yes | --into DIR] [FILE]\n\
         \x20      cairn-server --check-config [FILE] [FLAGS]    reads the configuration, and exits\n\
         \x20      cairn-server --sample-config    prints a configuration file with every default\n\
         \x20      cairn-server -v | --version\n\
         \x20      cairn-server -h | --help\n\n\
         FILE is a configuration file as of Redis, - reads one from standard input; flags override both.\n\
         --import, --backup, --verify, --restore and --recover are earlier forms of the commands of cairn-admin with these names,\n\
         which have more options. With them, --masteruser, --masterauth and the directives of TLS say how to reach a server.\n\
         A file may also have the lines 'include FILE', where FILE may be a pattern as dir/*.conf, and 'rename-command\n\
         COMMAND NAME', after which clients call COMMAND by NAME alone, or not at all if NAME is \"\".\n\n\
         Examples:\n\
         \x20      cairn-server                                        one server on 127.0.0.1:6379, data in ./data\n\
         \x20      cairn-server --port 7000 --dir /var/lib/cairn       the same elsewhere\n\
         \x20      cairn-server /etc/cairn.conf --loglevel debug\n\
         \x20      cairn-server --port 7000 --initial-members 127.0.0.1:7000 127.0.0.1:7001 127.0.0.1:7002\n\n\
         Directives:\n",
    );
    for param in PARAMS {
        let _ = writeln!(out, "  --{} {}{}", param.name, usage(param), default(param));
        wrap(&mut out, "        ", &doc(param));
    }
    out.push_str("\nAccepted for compatibility with Redis, without effect:\n");
    wrap(&mut out, "  ", &ignored_names());
    out
}

/// Generates a sample configuration file with the default and the description of every directive.
pub fn sample() -> String {
    let mut out =
        String::from("# Cairn's directives with their defaults. Sizes: 1k is 1000, 1kb is 1024, likewise m, g.\n");
    for param in PARAMS {
        out.push('\n');
        wrap(&mut out, "# ", &doc(param));
        let set = if param.default.is_empty() { "# " } else { "" };
        let value = match (param.default, &param.kind) {
            ("", ParamKind::Words { usage, .. }) => (*usage).to_owned(),
            ("", _) => "\"\"".to_owned(),
            (default, _) => default.to_owned(),
        };
        let _ = writeln!(out, "{set}{} {value}", param.name);
    }
    out.push('\n');
    wrap(&mut out, "# ", &format!("Accepted for compatibility with Redis, without effect: {}", ignored_names()));
    out
}

fn ignored_names() -> String {
    IGNORED.iter().map(|param| param.name).collect::<Vec<_>>().join(" ")
}

fn doc(param: &Param) -> String {
    let mut doc = param.doc.to_owned();
    if !param.no_effect.is_empty() {
        let _ = write!(doc, " It {}.", param.no_effect);
    }
    if !param.alias.is_empty() {
        let _ = write!(doc, " Also called {}.", param.alias);
    }
    if param.mutable == Mutable::Yes {
        doc.push_str(" CONFIG SET may change it.");
    }
    doc
}

fn usage(param: &Param) -> String {
    match &param.kind {
        ParamKind::Flag { .. } => "yes|no".to_owned(),
        ParamKind::Integer { .. } => "number".to_owned(),
        ParamKind::Memory { .. } => "bytes".to_owned(),
        ParamKind::Choice { words, .. } => words.join("|"),
        ParamKind::Text { .. } | ParamKind::Bytes { .. } => "text".to_owned(),
        ParamKind::Words { usage, .. } => (*usage).to_owned(),
        ParamKind::Ignored(_) => "value".to_owned(),
    }
}

fn default(param: &Param) -> String {
    if param.default.is_empty() { String::new() } else { format!(" (default: {})", param.default) }
}

/// Writes a text as lines that begin with `margin`, without breaking words.
fn wrap(out: &mut String, margin: &str, text: &str) {
    let mut column = 0;
    for word in text.split(' ') {
        if column == 0 || column + 1 + word.len() > WIDTH {
            if column > 0 {
                out.push('\n');
            }
            out.push_str(margin);
            out.push_str(word);
            column = margin.len() + word.len();
        } else {
            out.push(' ');
            out.push_str(word);
            column += 1 + word.len();
        }
    }
    out.push('\n');
}
