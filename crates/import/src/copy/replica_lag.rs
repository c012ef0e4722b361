//! Waits until a source that is a replica has all writes of its master. A link that has stalled counts as up until
//! `repl-timeout`, and the replica then looks idle.

use std::time::Duration;

use super::failover::upstream;
use super::origin::Origin;
use crate::environment::Environment;
use crate::error::CopyError;
use crate::remote::info::InfoFields;

const OFFSET: &str = "master_repl_offset";
/// How long the replica may receive nothing. Redis's default `repl-timeout` is a minute.
const TIMEOUT_MS: u64 = 70_000;
const POLL_EVERY: Duration = Duration::from_millis(100);

/// Calls `tend` while it waits. Returns a warning if the master cannot confirm the result.
pub(super) fn catch_up(
    origin: &mut Origin<'_>,
    environment: &dyn Environment,
    tend: &mut dyn FnMut(&mut Origin<'_>),
) -> Result<Option<String>, CopyError> {
    let info = InfoFields::ask(origin.revive(0)?, "default")?;
    let Some((master, mut offset)) = info.master_address().zip(info.number(OFFSET)) else { return Ok(None) };
    let top = upstream(origin.endpoint, &info).find(|server| server.master_address().is_none());
    let confirmed = top.and_then(|top| top.number(OFFSET));
    let wanted = match confirmed {
        Some(wanted) => wanted,
        // Cairn's heartbeats move no offset, but its link is down as soon as they are missing.
        None if info.field("raft_role").is_some_and(|role| role != "leader") => offset,
        // The master's next PING shows that the link has not stalled. It may still be slow.
        None => offset.saturating_add(1),
    };
    let source = &origin.endpoint.address;
    if offset < wanted {
        environment.print_status(&format!("waiting until {source} has caught up with its master {master}"));
    }
    let mut progress_ms = environment.now_ms();
    while offset < wanted {
        if environment.now_ms().saturating_sub(progress_ms) > TIMEOUT_MS {
            return Err(
                format!("{source} receives nothing from {master}, so its data may be old: name the master").into()
            );
        }
        environment.pause(POLL_EVERY);
        tend(origin);
        origin.check_whole()?;
        let next = InfoFields::ask(origin.revive(0)?, "default")?.number(OFFSET).unwrap_or(0);
        if std::mem::replace(&mut offset, next) != next {
            progress_ms = environment.now_ms();
        }
    }
    Ok(confirmed.is_none().then(|| {
        format!(
            "{source} is a replica, and its master {master} does not confirm its offset, or refuses this login. If the replica lags, the \
             copy LACKS the last writes: compare {OFFSET} on both, or import from the master"
        )
    }))
}
