//! Lets a running server continue without the other servers of its shard. The server restarts, and then does what
//! `--recover` does. A file in `dir` carries the state across restarts:
//!
//! - If the file is missing, the server never left a shard, or has joined another shard since.
//! - If the file is empty, the server must leave its shard at the next start.
//! - If the file holds the word `recover`, it must do that too, and the other servers are given up for good.
//! - If the file holds a timestamp, the server has left. It has the writes of its old shard up to that time.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use anyhow::Context as _;
use node::Restart;
use node::config::Settings;
use storage::Opened;

use crate::tools::backups::continue_alone;

const FILE: &str = "left-shard";
const RECOVER: &str = "recover";

/// Updates the `left-shard` file at shutdown. Creates it empty if the next start has to leave the shard, and removes it
/// if the server has joined another shard.
pub(crate) fn at_stop(settings: &Settings, restart: Option<Restart>) -> anyhow::Result<()> {
    let path = Path::new(&settings.dir).join(FILE);
    let done = match restart {
        Some(Restart::Alone) => write(&path, ""),
        Some(Restart::Recovered) => write(&path, RECOVER),
        Some(Restart::Joined) if path.exists() => fs::remove_file(&path),
        _ => Ok(()),
    };
    done.with_context(|| path.display().to_string())
}

/// Leaves the shard at startup, if the `left-shard` file requests that. Returns the timestamp in that file.
pub(crate) async fn at_start(settings: &Settings, opened: &Opened) -> anyhow::Result<Option<String>> {
    let path = Path::new(&settings.dir).join(FILE);
    let recorded = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| path.display().to_string())?,
    };
    let is_final = recorded == RECOVER;
    if !recorded.is_empty() && !is_final {
        return Ok(Some(recorded.trim().to_owned()));
    }
    let moment = continue_alone(settings, opened, is_final).await.context("leaving the shard")?;
    write(&path, &moment).with_context(|| path.display().to_string())?;
    tracing::warn!(
        "MASTER MODE enabled: this server has left its shard. It has that shard's writes up to {moment}; later ones may be MISSING"
    );
    Ok(Some(moment))
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
