//! The sections Replication and Raft of INFO: the node's role in the words of Redis, and in those of Raft.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use raft::Clock;

use super::Lines;
use crate::replication::feed_consumers::with_consumers;
use crate::replication::roles::Replication;
use crate::routing::node_facts::Facts;
use crate::service::Service;

pub(super) fn replication(node: &Service, lines: &mut Lines) {
    let (home, consumers) = (node.control.home(), node.replication.consumers.shown(node.clock.wall_ms()));
    match &node.routing_table.routing_snapshot().adapter {
        _ if lines.asker.is_proxy_client => lines.text.push_str(&Replication::for_proxy_client(node).lines()),
        Some(adapter) => {
            let replication = adapter.replication_lines(lines.asker.transport, &Facts::of(&node.control));
            lines.text.push_str(&with_consumers(replication, &consumers));
        }
        None => lines.text.push_str(&with_consumers(Replication::of(node, lines.asker.transport).lines(), &consumers)),
    }
    if !lines.asker.is_proxy_client && node.config.current().replication.min_replicas().is_some() {
        lines.add("min_slaves_good_slaves", node.good_replica_count(&home));
    }
    let group = home.group().map_or(0, |group| group.id().0);
    lines.add("master_failover_state", node.replication.failover.stage());
    // The replication id is the group's id. Like the history of the data, it stays the same when the leader changes.
    lines.write(format_args!("master_replid:{group:032x}00000000\r\n"));
    lines.write(format_args!("master_replid2:{:040x}\r\n", 0));
    let followed = node.replication.following.source().map(|source| source.progress().offset);
    lines.add("master_repl_offset", followed.unwrap_or_else(|| home.status().applied.map_or(0, |id| id.index)));
    lines.add("second_repl_offset", -1);
    if let Some(moment) = &*node.replication.following.left_at.lock() {
        lines.add("cairn_master_data_until", moment);
    }
    let halt = node.halt_reason();
    lines.add("cairn_replication_halted", u8::from(halt.is_some()));
    // The reason quotes the source's commands. Replace `=`, because clients parse a value with `=` as a list of fields.
    lines.add("cairn_replication_error", halt.unwrap_or_default().replace('=', "_"));
    lines.add("cairn_inexact_keys", node.stats.inexact_keys.count());
    let backlog = home.shard.changes.backlog.state();
    lines.add("repl_backlog_active", u8::from(backlog.id.is_some()));
    lines.add("repl_backlog_size", backlog.retained_bytes);
    lines.add("repl_backlog_first_byte_offset", backlog.id.as_ref().map_or(0, |_| backlog.start + 1));
    lines.add("repl_backlog_histlen", backlog.end - backlog.start);
    lines.add("cairn_feed_id", backlog.id.as_deref().unwrap_or(""));
    lines.add("cairn_feed_offset", backlog.end);
    lines.add("cairn_stream_state_losses", node.persistence.saving.stream_state_losses.load(Ordering::Relaxed));
}

pub(super) fn raft(node: &Service, lines: &mut Lines) {
    let (home, status) = (node.control.home(), node.control.home().status());
    if let Some((_, unavailable)) = crate::admin::readiness::assigned_and_unavailable_slots(node) {
        lines.add("cairn_slots_unavailable", unavailable);
    }
    if let Some(count) = node.control.cluster().and_then(|cluster| cluster.underreplicated_shards()) {
        lines.add("cairn_underreplicated_shards", count);
    }
    if let Some(count) = node.control.cluster().and_then(|cluster| cluster.shards_in_one_failure_domain()) {
        lines.add("cairn_shards_in_one_place", count);
    }
    if let Some(meta) = node.control.cluster().and_then(|cluster| cluster.meta()) {
        lines.add("cairn_meta_role", format!("{:?}", meta.status().role).to_lowercase());
    }
    if node.control.cluster().is_some() {
        // While a request to join a cluster is undecided, show the node that received the request.
        let joining = node.control.joining();
        lines.add("cairn_joining", joining.unwrap_or_default());
    }
    lines.add("cairn_min_replicas_to_write", node.config.current().replication.min_replicas().unwrap_or(0));
    lines.add("cairn_would_hand_over", u8::from(home.would_hand_over()));
    lines.add("cairn_formats", node.control.formats());
    // List the nodes that have not yet confirmed this node's latest change of the ACL users.
    lines.add("cairn_acl_behind", control::nodes_with_outdated_users(&node.control).join(" "));
    if let Some(ahead_ms) = node.control.clock_ahead_ms() {
        lines.add("cairn_clock_ahead_ms", ahead_ms);
    }
    // Nodes with a version that is too old for their groups.
    let too_old: Vec<String> = node.control.outdated_nodes().iter().map(ToString::to_string).collect();
    lines.add("cairn_outdated_nodes", too_old.join(" "));
    // Quarantined replicas may have lost acknowledged writes. Show their number and the nodes that they wait for. If no
    // node is listed, they wait for a leader.
    let quarantined = node.control.quarantined();
    lines.add("raft_doubtful_replicas", quarantined.len());
    let waits_for: BTreeSet<String> = quarantined.into_iter().flatten().collect();
    lines.add("raft_waits_for", waits_for.into_iter().collect::<Vec<_>>().join(" "));
    let index = |id: Option<raft::LogId>| id.map_or(0, |id| id.index);
    lines.add("raft_role", format!("{:?}", status.role).to_lowercase());
    lines.add("raft_term", status.term);
    // A replica that is out of touch with the others does not know who leads now.
    let leader = status.leader.as_ref().filter(|_| home.is_in_touch());
    lines.add("raft_leader", leader.map_or_else(String::new, |leader| node.control.client_address(leader)));
    lines.add("raft_voters", status.voters.len());
    lines.add("raft_learners", status.learners.len());
    lines.add("raft_membership_index", status.membership_index);
    lines.add("raft_initial_members", node.config.current().initial_members.len());
    // The voters that run in Sentinels and serve no clients.
    let hidden = status.voters.values().filter(|voter| voter.is_vote_only);
    lines.add("raft_hidden_voters", hidden.map(|voter| voter.peer_address.as_str()).collect::<Vec<_>>().join(" "));
    lines.add("raft_unreached_followers", node.control.unreached_follower_count(&home));
    if home.leads() {
        let silent = status.voters.iter().filter(|(_, voter)| !control::can_acknowledge(&home, voter));
        let name = |voter: &raft::Member| match voter.is_vote_only {
            true => format!("voter {}", voter.peer_address),
            false => node.control.client_address(voter),
        };
        let silent: Vec<String> = silent.map(|(_, voter)| name(voter)).collect();
        lines.add("raft_silent_voters", silent.join(" "));
    }
    // The Raft group's status may be half a second old, so prefer the shard's own applied index.
    let applied = home.shard.applied.index().max(index(status.applied));
    lines.add("raft_commit_index", index(status.committed).max(applied));
    lines.add("raft_applied_index", applied);
    lines.add("raft_snapshot_index", index(status.snapshot));
    lines.add("raft_entries", node.control.home().shard.stats.entries.load(Ordering::Relaxed));
    lines.add("raft_commands", node.control.home().shard.stats.commands.load(Ordering::Relaxed));
    lines.add("raft_log_bytes", status.log_bytes);
    lines.add("raft_lease_ms", node.control.home().lease_left_ms(node.clock.monotonic_ns()));
}
