//! Adjusts `maxclients` to the limit of open files, because each connection is one file.

use anyhow::bail;
use node::config::Settings;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// How many file descriptors are reserved for other purposes: the store, snapshots, peer connections, listeners and the
/// log.
const RESERVED: u64 = 96;
/// How many further file descriptors the process asks for, for the connections of proxy-only nodes. `maxclients` does
/// not depend on getting them.
const FOR_PROXIES: u64 = 4096;

/// Raises the process's limit of open files so that `maxclients` connections fit, or lowers `maxclients` to the number
/// that fits. Returns a message for the operator.
pub(crate) fn fit_clients(settings: &mut Settings) -> anyhow::Result<Option<String>> {
    let wanted = u64::from(settings.maxclients) + RESERVED;
    let before = getrlimit(Resource::Nofile);
    let limit = if below(before.current, wanted) { raise(before, wanted) } else { before.current };
    make_room_for_proxies(wanted + FOR_PROXIES);
    let Some(clients) = clients_of(limit, settings.maxclients) else {
        bail!(
            "the limit of open files is {}, too low to serve anyone: raise it; maxclients needs {wanted} (ulimit -n)",
            limit.unwrap_or(0)
        );
    };
    if clients == settings.maxclients {
        return Ok(None);
    }
    let note = format!(
        "maxclients is {clients} instead of {}: the limit of open files is {}, raise it to {wanted} (ulimit -n)",
        settings.maxclients,
        limit.unwrap_or(0)
    );
    settings.maxclients = clients;
    Ok(Some(note))
}

/// Raises the limit of open files towards `wanted`, as far as the system allows. Returns the new limit.
fn raise(before: Rlimit, wanted: u64) -> Option<u64> {
    // Any user may raise the soft limit to the hard limit; only root may go higher.
    let hard = if below(before.maximum, wanted) { Some(wanted) } else { before.maximum };
    let tries = [Rlimit { current: Some(wanted), maximum: hard }, Rlimit { current: before.maximum, ..before }];
    for limit in tries {
        if setrlimit(Resource::Nofile, limit).is_ok() {
            break;
        }
    }
    getrlimit(Resource::Nofile).current
}

/// Raises the soft limit of open files towards `wanted`, but not above the hard limit.
fn make_room_for_proxies(wanted: u64) {
    let limit = getrlimit(Resource::Nofile);
    if below(limit.current, wanted) {
        let current = Some(limit.maximum.map_or(wanted, |maximum| maximum.min(wanted)));
        // With the old limit, proxies and clients share the same descriptors.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    }
}

/// Whether a limit is below a number. `None` means unlimited.
fn below(limit: Option<u64>, number: u64) -> bool {
    limit.is_some_and(|limit| limit < number)
}

/// How many clients fit into this limit of open files, at most `wanted`; `None` if none fits.
fn clients_of(limit: Option<u64>, wanted: u32) -> Option<u32> {
    let capacity = limit.map_or(u64::MAX, |limit| limit.saturating_sub(RESERVED));
    Some(u32::try_from(capacity).map_or(wanted, |capacity| capacity.min(wanted))).filter(|clients| *clients > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_fit_the_files() {
        assert_eq!(clients_of(None, 10_000), Some(10_000));
        assert_eq!(clients_of(Some(1024), 10_000), Some(928));
        assert_eq!(clients_of(Some(1 << 40), 10_000), Some(10_000));
        assert_eq!(clients_of(Some(RESERVED), 10_000), None);
        assert_eq!(clients_of(Some(0), 10_000), None);
    }
}
