//! The arguments of `cairn-admin log`. The comments here are the help and the manual page.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

pub(super) const EXAMPLES: &str = "\
Examples:
  cairn-admin log show --dir /var/lib/cairn                       the item in which the node has stopped, or the last ones
  cairn-admin log show --dir /var/lib/cairn --command FLUSHALL
  cairn-admin log skip 57.3 --dir /var/lib/cairn --dry-run
  cairn-admin log skip 57.3 60.1-60.200 --shard 212e4d31 --config /etc/cairn/cairn.conf";

/// What to do with the log of a stopped node.
#[derive(Subcommand, Clone)]
pub enum LogCommand {
    /// List the commands in the log, and name the one in which the node has stopped
    Show(LogShowArguments),
    /// Continue without commands that end or block the node at every start. A last resort
    Skip(LogSkipArguments),
}

/// A stopped node on this machine.
#[derive(Args, Clone)]
#[command(group = ArgGroup::new("stopped").required(true))]
pub struct StoppedNodeArguments {
    /// The data directory of the stopped node
    #[arg(long, value_name = "DIR", group = "stopped")]
    pub dir: Option<PathBuf>,
    /// The configuration file of the stopped node
    #[arg(long, value_name = "FILE", group = "stopped")]
    pub config: Option<PathBuf>,
    /// The first digits of a shard's id, if the node has several shards
    #[arg(long, value_name = "ID")]
    pub shard: Option<String>,
}

/// The arguments of `log show`.
#[derive(Args, Clone)]
pub struct LogShowArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would show it as the help of the command")]
    pub node: StoppedNodeArguments,
    /// Begin at this item, such as 57.3, or at this entry. Default: where the node has stopped, or else the last items
    #[arg(long, value_name = "ITEM")]
    pub from: Option<String>,
    /// List only the items that have a command with this name
    #[arg(long, value_name = "NAME")]
    pub command: Option<String>,
    /// How many items to list for each shard
    #[arg(long, default_value_t = 20)]
    pub count: usize,
}

/// The arguments of `log skip`.
#[derive(Args, Clone)]
pub struct LogSkipArguments {
    /// An item as `log show` names it, such as 57.3, or a range, such as 57.3-58.9
    #[arg(required = true, value_name = "ITEM")]
    pub items: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would show it as the help of the command")]
    pub node: StoppedNodeArguments,
}
