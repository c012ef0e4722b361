//! SCRIPT LOAD and SCRIPT FLUSH in a MULTI across shards. The script cache is in no workspace, so the shards get these
//! commands once the transaction has committed. Until then only its own scripts see their effect.

use std::collections::BTreeMap;

use bytes::Bytes;
use commands::ScriptCommand;
use resp::Arguments;
use shard::ScriptHash;

use super::Stop;
use super::attempt::Attempt;
use crate::encoded::each;
use crate::queue::error;

const NOT_EVERYWHERE: &str =
    "CLUSTERDOWN The transaction has run, but some shard may not have changed its script cache";

/// The changes of the script cache in one attempt.
#[derive(Default)]
pub(super) struct CacheChanges {
    /// Each command, after the position of its reply.
    commands: Vec<(usize, Bytes)>,
    loaded: BTreeMap<ScriptHash, Bytes>,
    is_flushed: bool,
}

impl CacheChanges {
    /// Records a command. `memory_bytes_max` limits the compiler.
    pub(super) fn add(&mut self, at: usize, command: ScriptCommand, arguments: Arguments<'_>, memory_bytes_max: usize) {
        self.commands.push((at, Bytes::copy_from_slice(arguments.raw())));
        let argument = arguments.get(2);
        let is_mode = |word: &[u8]| word.eq_ignore_ascii_case(b"sync") || word.eq_ignore_ascii_case(b"async");
        match (command, argument) {
            (ScriptCommand::Load, Some(body)) if shard::check_script(body, memory_bytes_max).is_ok() => {
                self.loaded.insert(commands::script_hash(body), Bytes::copy_from_slice(body));
            }
            (ScriptCommand::Flush, _) if arguments.len() <= 3 && argument.is_none_or(is_mode) => {
                self.loaded.clear();
                self.is_flushed = true;
            }
            _ => (),
        }
    }

    /// The body of a script that the attempt has loaded.
    pub(super) fn loaded(&self, hash: &ScriptHash) -> Option<&Bytes> {
        self.loaded.get(hash)
    }

    /// Whether the scripts in the shards' caches count as gone.
    pub(super) fn is_flushed(&self) -> bool {
        self.is_flushed
    }

    /// Runs the commands on all shards, and puts their replies into the reply to EXEC.
    pub(super) async fn apply(self, attempt: &mut Attempt<'_, '_>, reply: Bytes) -> Bytes {
        if self.commands.is_empty() {
            return reply;
        }
        let (head, elements) = reply.split_at(reply.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1));
        let mut replies: Vec<Bytes> = each(elements).map(|element| reply.slice_ref(element)).collect();
        for (at, command) in self.commands {
            replies[at] = run_everywhere(attempt, &command).await.unwrap_or_else(|_| error(NOT_EVERYWHERE));
        }
        [head, &replies.concat()].concat().into()
    }
}

/// Runs SCRIPT LOAD or SCRIPT FLUSH on all shards.
pub(super) async fn run_everywhere(attempt: &mut Attempt<'_, '_>, command: &Bytes) -> Result<Bytes, Stop> {
    let commands = attempt.shard_map.shards().into_iter().map(|shard| (shard, command.clone())).collect();
    let mut reply = Bytes::new();
    for (_, answer) in attempt.sender.send_commands(commands).await {
        reply = match answer {
            Err(Stop::Refused(error)) => return Ok(error),
            answer => answer?,
        };
    }
    Ok(reply)
}
