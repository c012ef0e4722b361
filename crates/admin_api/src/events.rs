//! Events: the differences between two snapshots of the cluster status.

use crate::{Cluster, Event, Node, Operation, short_id};

/// Compares two snapshots of the cluster status, and returns the events between them. If `before` is `None`, the events
/// are the current problems and the running operations.
pub fn events(before: Option<&Cluster>, now: &Cluster) -> Vec<Event> {
    let mut found = Vec::new();
    let mut emit = |topic: &str, text| found.push(Event { time_ms: now.time_ms, topic: topic.to_owned(), text });
    let (problems, operations) = before.map_or((&[][..], &[][..]), |before| (&before.problems, &before.operations));
    for problem in now.problems.iter().filter(|problem| problems.iter().all(|known| known.text != problem.text)) {
        emit(&problem.topic, problem.text.clone());
    }
    if let Some(before) = before {
        of_nodes(before, now, &mut emit);
        of_recoveries(before, now, &mut emit);
        of_shards(before, now, &mut emit);
    }
    for problem in problems.iter().filter(|problem| now.problems.iter().all(|known| known.text != problem.text)) {
        emit(&problem.topic, format!("over: {}", problem.text));
    }
    for operation in now.operations.iter().filter(|operation| before.is_some() || operation.is_running()) {
        if !operations.iter().any(|known: &Operation| known.id == operation.id && known.state == operation.state) {
            let topic = if operation.kind == "move" { "move" } else { "operation" };
            emit(topic, format!("{} ({}): {}", operation.title(), short_id(&operation.id), operation.state));
        }
    }
    found
}

fn of_nodes(before: &Cluster, now: &Cluster, emit: &mut impl FnMut(&str, String)) {
    let run_id = |node: &Node| node.process.as_ref().map(|process| process.run_id.clone());
    for node in &now.nodes {
        match before.node(&node.id) {
            Err(_) => emit("member", format!("{} has joined", node.address)),
            Ok(known) if run_id(known).zip(run_id(node)).is_some_and(|(old, new)| old != new) => {
                emit("member", format!("{} has restarted", node.address));
            }
            Ok(_) => (),
        }
    }
    for node in before.nodes.iter().filter(|node| now.node(&node.id).is_err()) {
        emit("member", format!("{} has left", node.address));
    }
}

fn of_recoveries(before: &Cluster, now: &Cluster, emit: &mut impl FnMut(&str, String)) {
    for group in now.metadata.iter().chain(&now.shards) {
        let mut known = before.metadata.iter().chain(&before.shards);
        if known.any(|known| known.id == group.id && known.recoveries < group.recoveries) {
            emit("leader", format!("an operator has recovered {}: acknowledged changes may be missing", group.name()));
        }
    }
}

fn of_shards(before: &Cluster, now: &Cluster, emit: &mut impl FnMut(&str, String)) {
    for shard in &now.shards {
        let (known, id) = (before.shards.iter().find(|known| known.id == shard.id), short_id(&shard.id));
        if !shard.leader.is_empty() && known.is_none_or(|known| known.leader != shard.leader) {
            emit("leader", format!("{} leads shard {id}", shard.leader));
        }
        if known.map_or("", |known| &known.slots) != shard.slots {
            emit("move", format!("shard {id} has {} slots", shard.slot_count));
        }
    }
}
