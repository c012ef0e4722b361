//! Notices writes that have failed on the source of REPLICAOF after a partial change.
//!
//! Redis keeps what a JSON write has changed before it fails, and sends its replicas nothing. The only trace is
//! `failed_calls` in the source's `INFO commandstats`, which a second connection polls.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use crate::replication::following::Source;
use crate::replication::source_link::{Login, SourceLink};
use crate::service::Service;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// Fewer failed polls in a row may come from a restart of the source, which also ends the replication link.
const FAILED_POLLS_MIN: u32 = 5;

const HAS_FAILED: &str = "a JSON write has failed there, and Redis does not replicate what it had changed until then";

/// Whether a server with these modules can fail a write after a partial change.
pub(super) async fn are_possible(link: &mut SourceLink, modules: &[String]) -> bool {
    let mut affected = commands::MODULES.iter().filter(|module| module.redis_gaps.has_partial_failures);
    let is_cairn = |info: Vec<String>| info.iter().any(|line| line.starts_with("cairn_version:"));
    affected.any(|module| modules.iter().any(|name| name == module.name))
        && !link.info(&[b"INFO", b"server"]).await.is_ok_and(is_cairn)
}

/// Asks how many such writes have failed.
pub(super) async fn failure_count(link: &mut SourceLink) -> io::Result<u64> {
    let lines = link.info(&[b"INFO", b"commandstats"]).await?;
    count_in(&lines).ok_or_else(|| io::Error::other("it lacks failed_calls"))
}

fn count_in(commandstats: &[String]) -> Option<u64> {
    let is_affected = |name: &str| {
        let origin = commands::lookup(name.as_bytes()).filter(|spec| spec.is_write()).and_then(|spec| spec.origin);
        origin.is_some_and(|origin| origin.module.redis_gaps.has_partial_failures)
    };
    let rows = commandstats.iter().filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':'));
    rows.filter(|(name, _)| is_affected(name)).try_fold(0, |sum: u64, (_, fields)| {
        sum.checked_add(fields.split(',').find_map(|field| field.strip_prefix("failed_calls="))?.parse().ok()?)
    })
}

/// Polls the source, and counts all keys as inexact after a new failure, or if the source does not tell.
pub(super) async fn watch(node: &Service, source: &Source) -> Infallible {
    let mut failed_polls = 0;
    let reason = loop {
        match until_failure(node, source, &mut failed_polls).await {
            Ok(()) => break HAS_FAILED.to_owned(),
            Err(why) if failed_polls + 1 == FAILED_POLLS_MIN => {
                break format!("only its INFO commandstats shows JSON writes that fail halfway, and that fails: {why}");
            }
            Err(_) => failed_polls += 1,
        }
        tokio::time::sleep(POLL_EVERY).await;
    };
    node.stats.inexact_keys.record(0, b"*", "the master", &reason);
    std::future::pending().await
}

async fn until_failure(node: &Service, source: &Source, failed_polls: &mut u32) -> io::Result<()> {
    let login = Login::of(&node.config.current());
    let mut link = SourceLink::open(node.process.connect, source.address.to_string(), &login).await?;
    loop {
        match failure_count(&mut link).await? {
            // CONFIG RESETSTAT or a restart may have cleared the count.
            0 => source.update_progress(|progress| progress.copied_failure_count = 0),
            count if count == source.progress().copied_failure_count => (),
            _ => return Ok(()),
        }
        *failed_polls = 0;
        tokio::time::sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failed_json_writes_count() {
        let lines = ["json.numincrby", "JSON.ARRINSERT", "json.get", "incr", "unknown"]
            .map(|name| format!("cmdstat_{name}:calls=9,rejected_calls=1,failed_calls=2"));
        assert_eq!(count_in(&lines), Some(4));
        assert_eq!(count_in(&["cmdstat_json.set:calls=9".to_owned()]), None);
    }
}
