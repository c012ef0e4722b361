//! Writes the field lists that describe masters, replicas and other Sentinels. // redis: sentinel.c
//! addReplySentinelRedisInstance

use resp::Reply;

use super::{Instance, Master, MasterSettings, PeerSentinel, Replica};

/// Builds the reply fields that masters, replicas and Sentinels have in common, up to `down-after-milliseconds`.
fn common(
    name: String,
    flags: &str,
    at: &Instance,
    is_lost: bool,
    rules: &MasterSettings,
) -> Vec<(&'static str, String)> {
    let mut all = String::new();
    let marks = [(at.is_down, "s_down,"), (is_lost, "o_down,")];
    marks.iter().filter(|(is_set, _)| *is_set).for_each(|(_, mark)| all.push_str(mark));
    all.push_str(flags);
    if at.is_down || at.is_disconnected {
        all.push_str(",disconnected");
    }
    let mut fields = vec![
        ("name", name),
        ("ip", at.host.clone()),
        ("port", at.port.to_string()),
        ("runid", at.run_id.clone()),
        ("flags", all),
        ("link-pending-commands", "0".to_owned()),
        ("link-refcount", "1".to_owned()),
        ("last-ping-sent", if at.is_down { at.silent_ms } else { 0 }.to_string()),
        ("last-ok-ping-reply", at.silent_ms.to_string()),
        ("last-ping-reply", at.silent_ms.to_string()),
    ];
    if at.is_down {
        fields.push(("s-down-time", at.silent_ms.saturating_sub(rules.down_after_ms).to_string()));
    }
    if is_lost {
        fields.push(("o-down-time", at.silent_ms.saturating_sub(rules.down_after_ms).to_string()));
    }
    fields.push(("down-after-milliseconds", rules.down_after_ms.to_string()));
    fields
}

fn write(fields: &[(&'static str, String)], reply: &mut Reply) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name);
        reply.bulk(value);
    }
}

pub(super) fn write_master(master: &Master, reply: &mut Reply) {
    let flags = if master.is_changing { "master,failover_in_progress" } else { "master" };
    // Clients that find the master in this reply skip one that is down.
    let (at, rules) =
        (&Instance { is_down: master.at.is_down || master.is_withheld, ..master.at.clone() }, &master.rules);
    let mut fields = common(master.name.clone(), flags, at, master.is_lost, rules);
    fields.extend([
        ("info-refresh", at.last_info_ms.to_string()),
        ("role-reported", "master".to_owned()),
        ("role-reported-time", at.in_role_ms.to_string()),
        ("config-epoch", master.epoch.to_string()),
        ("num-slaves", master.replicas.len().to_string()),
        ("num-other-sentinels", master.sentinels.len().to_string()),
        ("quorum", rules.quorum.to_string()),
        ("failover-timeout", rules.failover_timeout_ms.to_string()),
        ("parallel-syncs", rules.parallel_syncs.to_string()),
    ]);
    write(&fields, reply);
}

pub(super) fn write_replica(replica: &Replica, rules: &MasterSettings, reply: &mut Reply) {
    let at = &replica.at;
    let mut fields = common(name(at), "slave", at, false, rules);
    let (host, port) = &replica.master;
    let is_known = !host.is_empty();
    fields.extend([
        ("info-refresh", at.last_info_ms.to_string()),
        ("role-reported", "slave".to_owned()),
        ("role-reported-time", at.in_role_ms.to_string()),
        ("master-link-down-time", if replica.follows { 0 } else { at.silent_ms }.to_string()),
        ("master-link-status", if replica.follows { "ok" } else { "err" }.to_owned()),
        ("master-host", if is_known { host.clone() } else { "?".to_owned() }),
        ("master-port", port.to_string()),
        ("slave-priority", replica.priority.to_string()),
        ("slave-repl-offset", replica.offset.to_string()),
        ("replica-announced", u8::from(replica.is_announced).to_string()),
    ]);
    write(&fields, reply);
}

pub(super) fn write_peer_sentinel(other: &PeerSentinel, rules: &MasterSettings, reply: &mut Reply) {
    let at = &other.at;
    let mut fields = common(at.run_id.clone(), "sentinel", at, false, rules);
    fields.extend([
        ("last-hello-message", at.last_info_ms.to_string()),
        ("voted-leader", "?".to_owned()),
        ("voted-leader-epoch", "0".to_owned()),
    ]);
    write(&fields, reply);
}

/// SENTINEL INFO-CACHE: the last INFO of a master and of its replicas, each with its age in ms; the master first.
pub(super) fn write_infos(master: &Master, reply: &mut Reply) {
    reply.bulk(&master.name);
    let all = || std::iter::once(&master.at).chain(master.replicas.iter().map(|replica| &replica.at));
    reply.array(all().count());
    for at in all() {
        reply.array(2);
        reply.integer(i64::try_from(at.last_info_ms).unwrap_or(i64::MAX));
        if at.info.is_empty() { reply.null() } else { reply.bulk(&at.info) }
    }
}

/// The name of a replica: `host:port`.
pub(super) fn name(at: &Instance) -> String {
    hostport::join(&at.host, at.port)
}
