//! INFO: sections of `name:value` lines in the format of Redis 7.2, and a section `# Raft` on every node
//! that has a replica.
//!
//! A field is shown only if Cairn has a real value for it. Redis's fields about things that Cairn does not have (forks,
//! defragmentation) are left out, except those that tools are known to read.

mod clients;
mod memory;
mod persistence;
mod replication;
mod server;
mod stats;

use std::fmt::{Arguments as Format, Write as _};
use std::sync::Arc;

use adapters::Transport;
use resp::{Arguments, Reply};
use shard::Replica;

use crate::service::Service;

type Section = (&'static str, fn(&Service, &mut Lines));

/// The sections, in the order in which they are shown.
const SECTIONS: [Section; 17] = [
    ("Server", server::server),
    ("TLS", server::tls),
    ("Clients", clients::clients),
    ("Memory", memory::memory),
    ("Persistence", persistence::persistence),
    ("Stats", stats::stats),
    ("Replication", replication::replication),
    ("CPU", server::cpu),
    ("Modules", server::modules),
    ("Search", stats::search),
    ("Commandstats", stats::command_stats),
    ("Errorstats", stats::error_stats),
    ("Latencystats", stats::latency_stats),
    ("Cluster", server::cluster),
    ("Proxy", clients::proxy),
    ("Keyspace", stats::keyspace),
    ("Raft", replication::raft),
];

/// The sections that INFO shows only if they are named, or with `all` or `everything`.
const ON_REQUEST: [&str; 4] = ["TLS", "Search", "Commandstats", "Latencystats"];

/// Lets scripts run INFO. They get the view of the node on which they run.
pub(crate) fn offer_to_scripts(node: &Arc<Service>) {
    let weak = Arc::downgrade(node);
    node.stats.set_info(Box::new(move |arguments, reply| match weak.upgrade() {
        Some(node) => {
            info(&node, Asker { transport: Transport::Plain, is_proxy_client: false, only: None }, arguments, reply)
        }
        None => reply.error("ERR the node is stopping"),
    }));
}

/// Runs `INFO [section ...]`. Without arguments, or with `default`, it shows the default sections. `all` and
/// `everything` select every section.
pub(crate) fn info(node: &Service, asker: Asker, arguments: Arguments<'_>, reply: &mut Reply) {
    let requested: Vec<&[u8]> = arguments.iter().skip(1).collect();
    let is_requested = |name: &str| {
        let is_usual = !ON_REQUEST.contains(&name);
        let is_meant_by = |word: &&[u8]| match word.to_ascii_lowercase().as_slice() {
            b"all" | b"everything" => true,
            b"default" => is_usual,
            _ => word.eq_ignore_ascii_case(name.as_bytes()),
        };
        if requested.is_empty() { is_usual } else { requested.iter().any(is_meant_by) }
    };
    let mut lines = Lines { text: String::new(), asker };
    for (name, section) in SECTIONS {
        let is_absent = name == "Raft" && node.control.upstream().is_some();
        if is_requested(name) && !is_absent {
            if !lines.text.is_empty() {
                lines.text.push_str("\r\n");
            }
            lines.text.push_str(&format!("# {name}\r\n"));
            section(node, &mut lines);
        }
    }
    reply.verbatim(b"txt", lines.text);
}

/// The properties of the client that affect its INFO reply.
pub(crate) struct Asker {
    pub(crate) transport: Transport,
    /// The client is a proxy client, which sees the cluster as one server. The key counts are added later.
    pub(crate) is_proxy_client: bool,
    /// If set, INFO counts only this replica's keys. Otherwise it counts those of all local replicas that clients see.
    pub(crate) only: Option<Arc<Replica>>,
}

/// The INFO reply under construction, and the client that gets it.
struct Lines {
    text: String,
    asker: Asker,
}

impl Lines {
    /// Adds a field. Replaces line breaks in the value, which a client may have chosen. Some clients also split lines
    /// at Unicode's separators.
    fn add(&mut self, name: &str, value: impl std::fmt::Display) {
        let value = value.to_string().replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ");
        self.write(format_args!("{name}:{value}\r\n"));
    }

    fn write(&mut self, line: Format<'_>) {
        self.text.write_fmt(line).expect("writing to a string does not fail");
    }
}
