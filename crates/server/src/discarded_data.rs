//! The file `discarded-at` holds the time at which this server has discarded its own data to join another server. Its
//! log then reaches back to times at which its clients saw other data, so a backup must know that time.

use std::path::Path;

use anyhow::Context as _;
use backup::{format_timestamp, parse_timestamp};
use node::{Node, Restart};
use raft::Clock as _;

use crate::process::clock::SystemClock;

const FILE: &str = "discarded-at";

/// Writes the file if the node stops to join another server, and has ever had data of its own.
pub(crate) async fn at_stop(dir: &str, node: &Node) -> anyhow::Result<()> {
    if node.pending_restart() != Some(Restart::Joined) || !node.has_written().await {
        return Ok(());
    }
    let line = format_timestamp(SystemClock.wall_ms()) + "\n";
    Ok(storage::replace_file(&Path::new(dir).join(FILE), line.as_bytes())?)
}

/// Reads the time in ms since 1970; `None` if the server has never discarded data.
pub(crate) fn read(dir: &str) -> anyhow::Result<Option<u64>> {
    let path = Path::new(dir).join(FILE);
    let Some(bytes) = storage::read_if_present(&path)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    parse_timestamp(text.trim()).map(Some).with_context(|| format!("{} holds no time: delete it", path.display()))
}
