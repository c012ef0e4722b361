//! Formats results as text for people.

use std::time::Duration;

use admin_api::{Cluster, Event, Incident, Keys, Node, Operation, RecentActivity, Setting, Shard, Warning, short_id};
use indicatif::{HumanBytes, HumanDuration};

/// The status shows at most this many problems, with two lines each. So it has at most ten lines, not counting
/// warnings.
const PROBLEMS_MAX: usize = 3;

pub(super) fn status(cluster: &Cluster) -> String {
    let headline = match cluster.problems.first() {
        None if cluster.warnings.is_empty() => "OK: all is well",
        None => "OK: clients are served, but the configuration has warnings",
        Some(worst) if worst.is_outage => "OUTAGE: some clients get errors",
        Some(_) => "AT RISK: clients are served, but something needs you",
    };
    // A replica that has restarted may count no keys until it has a master.
    let is_uncounted = |shard: &Shard| shard.slot_count > 0 && shard.leader.is_empty() && shard.keys == 0;
    let uncounted = if cluster.shards.iter().any(is_uncounted) { ", and any in shards without a master" } else { "" };
    let summary = format!(
        "{}: {} of {} nodes answer; shards: {}; keys: {}{uncounted}",
        cluster.mode,
        cluster.nodes.iter().filter(|node| node.answers).count(),
        cluster.nodes.len(),
        cluster.shards.len(),
        cluster.shards.iter().map(|shard| shard.keys).sum::<u64>()
    );
    let mut lines = vec![headline.to_owned(), summary];
    lines.extend(
        cluster
            .problems
            .iter()
            .take(PROBLEMS_MAX)
            .map(|problem| format!("- {}\n  to do: {}", problem.text, problem.advice)),
    );
    if cluster.problems.len() > PROBLEMS_MAX {
        lines.push(format!("- and {} more: `cairn-admin events` lists all", cluster.problems.len() - PROBLEMS_MAX));
    }
    if cluster.problems.is_empty() && cluster.mode == "cluster" && cluster.wanted_voters == 1 {
        lines.push(
            "- note: each shard has only one voter, so one failed node can cause an outage and lose data".to_owned(),
        );
    }
    if cluster.problems.is_empty() && cluster.mode == "standalone" {
        lines.push(
            "- note: this server has no replicas, so its failure is an outage, and its disk has the only copy"
                .to_owned(),
        );
    }
    lines.extend(cluster.warnings.iter().map(warning));
    let running: Vec<String> =
        cluster.operations.iter().filter(|known| known.is_running()).map(Operation::title).collect();
    lines.extend((!running.is_empty()).then(|| format!("running: {}", running.join(", "))));
    lines.join("\n")
}

/// A line for each problem that a node reports. It may be unable to start again, for example.
pub(super) fn notes_on(node: &Node) -> String {
    let problems = node.process.iter().flat_map(|process| &process.problems);
    problems.map(|problem| format!("\n- note: it {}", problem.text)).collect()
}

fn warning(Warning { text, advice, nodes, .. }: &Warning) -> String {
    let place = if nodes.is_empty() { String::new() } else { format!(" on {}", nodes.join(", ")) };
    format!("- warning{place}: {text}\n  to do: {advice}")
}

pub(super) fn nodes(nodes: &[Node]) -> String {
    let row = |node: &Node| {
        let state = match &node.process {
            _ if !node.answers => "no answer",
            Some(process) if process.is_loading => "loading",
            _ if node.is_draining => "drained",
            Some(process) if process.needs_restart => "needs restart",
            _ => "up",
        };
        let mut cells = [short_id(&node.id), &node.address, &node.role, short_id(&node.shard), &node.zone, state]
            .map(str::to_owned)
            .to_vec();
        if let Some(process) = &node.process {
            let [memory, disk] = [process.memory_bytes.saturating_sub(process.cold_bytes), process.disk_free_bytes]
                .map(|bytes| HumanBytes(bytes).to_string());
            cells.extend([process.version.clone(), process.clients.to_string(), memory, disk]);
        }
        cells
    };
    table("ID ADDRESS ROLE SHARD ZONE STATE VERSION CLIENTS MEMORY FREE-DISK", nodes.iter().map(row))
}

pub(super) fn shards(shards: &[Shard]) -> String {
    let row = |shard: &Shard| {
        let others = shard.replicas.iter().filter(|replica| replica.address != shard.leader).map(|replica| {
            let lag = match replica {
                _ if replica.is_in_touch => format!("lag {}", replica.lag_entries),
                _ if replica.has_copy => format!("no leader, log ends at {}", replica.last_index),
                _ => "away".to_owned(),
            };
            format!("{} ({lag})", replica.address)
        });
        let others = others.collect::<Vec<_>>().join(", ");
        vec![short_id(&shard.id).to_owned(), shard.leader.clone(), shard.keys.to_string(), others, shard.slots.clone()]
    };
    table("ID LEADER KEYS COPIES SLOTS", shards.iter().map(row))
}

pub(super) fn operations(operations: &[Operation]) -> String {
    let row =
        |known: &Operation| vec![short_id(&known.id).to_owned(), time(known.began_ms), known.title(), progress(known)];
    table("ID BEGAN WHAT STATE", operations.iter().map(row))
}

/// Formats an operation's state, percentage and note.
pub(super) fn progress(operation: &Operation) -> String {
    let mut parts = vec![operation.state.clone()];
    parts.extend(
        (operation.is_running() && operation.total > 0)
            .then(|| format!("{} %", operation.done * 100 / operation.total)),
    );
    parts.extend((!operation.note.is_empty()).then(|| operation.note.clone()));
    parts.join(", ")
}

pub(super) fn event(event: &Event) -> String {
    format!("{}  {:9}  {}", time(event.time_ms), event.topic, event.text)
}

/// Adds the event's age, because its time has no date.
pub(super) fn past_event(past: &Event, now_ms: u64) -> String {
    format!("{} ({} ago)", event(past), HumanDuration(Duration::from_millis(now_ms.saturating_sub(past.time_ms))))
}

pub(super) fn activity(activity: &RecentActivity) -> String {
    let row = |entry: &Incident| {
        vec![time(entry.time_ms), entry.node.clone(), entry.who.clone(), entry.amount.to_string(), entry.what.clone()]
    };
    let slow = table("TIME NODE CLIENT MICROSECONDS SLOW-COMMAND", activity.slow_commands.iter().map(row));
    let refusals = table("TIME NODE USER COUNT REFUSED", activity.refusals.iter().map(row));
    format!("{slow}\n{refusals}{}", activity.gaps.join("\n"))
}

pub(super) fn hot_keys(found: &Keys) -> String {
    let rows = found.keys.iter().map(|key| vec![key.amount.to_string(), key.node.clone(), key.name.clone()]);
    let mut text = table("MICROSECONDS NODE KEY", rows);
    if !found.cross_shard.is_empty() {
        let rows = found.cross_shard.iter();
        let rows =
            rows.map(|keys| vec![keys.transactions.to_string(), keys.prefixes.clone(), keys.with_hash_tag.clone()]);
        text += "\nThese keys are in transactions across shards. With a hash tag they would be on one shard:\n";
        text += &table("TRANSACTIONS PREFIXES WITH-HASH-TAG", rows);
    }
    text + &found.gaps.join("\n")
}

pub(super) fn big_keys(found: &Keys) -> String {
    let rows = found.keys.iter().map(|key| {
        vec![
            HumanBytes(key.amount).to_string(),
            key.kind.clone(),
            key.node.clone(),
            key.database.to_string(),
            key.name.clone(),
        ]
    });
    table("SIZE TYPE NODE DB KEY", rows) + &found.gaps.join("\n")
}

pub(super) fn settings(settings: &[Setting]) -> String {
    let line = |setting: &Setting| match &setting.nodes[..] {
        [] => format!("{} {}\n", setting.name, setting.value),
        nodes => format!("{} {}  # on {}\n", setting.name, setting.value, nodes.join(", ")),
    };
    settings.iter().map(line).collect()
}

/// Formats a timestamp as the time of day in UTC.
fn time(ms: u64) -> String {
    let seconds = ms / 1000;
    format!("{:02}:{:02}:{:02}Z", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60)
}

fn table(head: &str, rows: impl Iterator<Item = Vec<String>>) -> String {
    let rows: Vec<Vec<String>> = std::iter::once(head.split(' ').map(str::to_owned).collect()).chain(rows).collect();
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..rows[0].len()).filter_map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().map(|cell| if cell.is_empty() { "-" } else { cell }).zip(&widths);
        let line: String =
            cells.map(|(cell, width)| cell.to_owned() + &" ".repeat(width + 2 - cell.chars().count())).collect();
        format!("{}\n", line.trim_end())
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_notes_shards_with_one_voter() {
        let shown =
            |mode: &str, wanted_voters| status(&Cluster { mode: mode.into(), wanted_voters, ..Cluster::default() });
        assert!(shown("cluster", 1).starts_with("OK: all is well") && shown("cluster", 1).contains("only one voter"));
        assert!(!shown("cluster", 3).contains("note") && shown("standalone", 1).contains("has no replicas"));
    }
}
