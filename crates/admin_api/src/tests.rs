//! Tests with a shard of three nodes that fail one by one.

use crate::*;

/// Three nodes, of which the first `dead` are down. The first live node leads, if it has a majority.
fn cluster(dead: usize) -> Cluster {
    let node = |at: usize| Node {
        id: at.to_string().repeat(40),
        address: format!("host:{at}"),
        answers: at >= dead,
        ..Node::default()
    };
    let nodes: Vec<Node> = (0..3).map(node).collect();
    let replica = |node: &Node| Replica {
        node: node.id.clone(),
        address: node.address.clone(),
        votes: true,
        is_in_touch: node.answers && dead < 2,
        ..Replica::default()
    };
    let leader = if dead < 2 { nodes[dead].address.clone() } else { String::new() };
    let shard = Shard { id: "a".into(), leader, replicas: nodes.iter().map(replica).collect(), ..Shard::default() };
    let cluster = Cluster { nodes, shards: vec![shard], wanted_voters: 3, ..Cluster::default() };
    Cluster { problems: problems(&cluster), ..cluster }
}

fn texts(before: Option<&Cluster>, now: &Cluster) -> Vec<String> {
    events(before, now).into_iter().map(|event| event.text).collect()
}

#[test]
fn one_loss_is_a_warning_and_two_are_an_outage() {
    assert_eq!(cluster(0).problems, []);
    assert!(cluster(1).problems.iter().all(|problem| !problem.is_outage));
    let worst = &cluster(2).problems[0];
    assert!(worst.is_outage && worst.advice.starts_with("start host:0 or host:1"), "{worst:?}");
}

#[test]
fn a_master_may_stop_only_if_a_promotable_replica_is_up_to_date() {
    let mut cluster = cluster(0);
    let voter =
        |at: usize| Replica { node: at.to_string(), is_unpromotable: true, ..cluster.shards[0].replicas[2].clone() };
    let more = [voter(2), voter(3), voter(4)];
    cluster.shards[0].replicas.splice(2.., more);
    assert_eq!(needed_for_majority(&cluster, &cluster.nodes[0]), [""; 0]);
    for change in [|only: &mut Replica| only.is_in_touch = false, |only: &mut Replica| only.differs = true] {
        let mut cluster = cluster.clone();
        change(&mut cluster.shards[0].replicas[1]);
        assert!(needed_for_majority(&cluster, &cluster.nodes[0])[0].contains("no replica that may be promoted"));
    }
}

#[test]
fn a_shard_that_only_a_sentinel_leads_is_an_outage() {
    let mut cluster = cluster(1);
    cluster.nodes[1].role = "voter".to_owned();
    let worst = &problems(&cluster)[0];
    assert!(worst.is_outage && worst.text.contains("has no master"), "{worst:?}");
}

#[test]
fn a_loading_node_is_an_outage_only_if_it_leads() {
    let mut cluster = cluster(0);
    cluster.nodes.iter_mut().for_each(|node| node.process = Some(Process { is_loading: true, ..Process::default() }));
    assert_eq!(problems(&cluster).iter().map(|problem| problem.is_outage).collect::<Vec<_>>(), [true, false, false]);
}

#[test]
fn a_node_that_takes_a_running_master_for_failed_is_an_outage() {
    let with_failed_slots = |dead| {
        let mut cluster = cluster(dead);
        cluster.nodes[2].process = Some(Process { failed_slots: 1, ..Process::default() });
        problems(&cluster).into_iter().find(|problem| problem.text.starts_with("host:2 answers CLUSTERDOWN"))
    };
    assert!(with_failed_slots(0).is_some_and(|problem| problem.is_outage));
    assert_eq!(with_failed_slots(2), None, "the lost majority explains it");
}

#[test]
fn a_single_sentinel_port_is_a_problem() {
    let with_ports = |count: usize| {
        let mut cluster = cluster(0);
        for (at, node) in cluster.nodes.iter_mut().enumerate() {
            let name = if at < count { "sentinel-master-name" } else { "databases" };
            let client_settings = vec![Setting { name: name.to_owned(), ..Setting::default() }];
            node.process = Some(Process { client_settings, ..Process::default() });
        }
        problems(&cluster).len()
    };
    assert_eq!([0, 1, 2, 3].map(with_ports), [0, 1, 0, 0]);
}

#[test]
fn a_recovery_is_an_event() {
    let mut recovered = cluster(0);
    recovered.shards[0].recoveries = 1;
    assert_eq!(
        texts(Some(&cluster(0)), &recovered),
        ["an operator has recovered shard a: acknowledged changes may be missing"]
    );
}

#[test]
fn disks_and_damage_are_named() {
    let mut cluster = cluster(0);
    cluster.nodes[1].process = Some(Process { is_disk_full: true, ..Process::default() });
    cluster.nodes[2].process = Some(Process { damaged_replicas: 1, ..Process::default() });
    assert_eq!(problems(&cluster).into_iter().map(|problem| problem.topic).collect::<Vec<_>>(), ["disk", "damage"]);
}

#[test]
fn a_voter_with_a_full_disk_makes_no_majority() {
    let with_full_sentinel = |dead| {
        let mut cluster = cluster(dead);
        cluster.nodes[2].process = Some(Process { is_disk_full: true, ..Process::default() });
        cluster.nodes[2].role = "voter".to_owned();
        cluster
    };
    let advises_stop = |cluster: &Cluster| problems(cluster).iter().any(|it| it.advice.contains("stop that Sentinel"));
    let (whole, mut hurt) = (with_full_sentinel(0), with_full_sentinel(1));
    assert_eq!([0, 1, 2].map(|at| needed_for_majority(&whole, &whole.nodes[at]).len()), [1, 1, 0]);
    assert_eq!(voter_with_full_disk(&whole), Some(&*whole.nodes[2].address));
    assert_eq!(voter_with_full_disk(&cluster(0)), None);
    assert!(advises_stop(&whole) && !advises_stop(&hurt));
    assert!(!problems(&hurt)[0].is_outage);
    hurt.shards[0].replicas[2].is_in_touch = false;
    assert!(problems(&hurt)[0].is_outage);
}

#[test]
fn a_warning_names_its_nodes_unless_all_have_it() {
    let mut cluster = cluster(0);
    let warning = |text: &str| Warning { text: text.to_owned(), ..Warning::default() };
    for (node, texts) in cluster.nodes.iter_mut().zip([&["all", "some"][..], &["all"], &["some", "all"]]) {
        node.process = Some(Process { warnings: texts.iter().copied().map(warning).collect(), ..Process::default() });
    }
    let some = Warning { nodes: vec!["host:0".into(), "host:2".into()], ..warning("some") };
    assert_eq!((warnings(&cluster), problems(&cluster)), (vec![warning("all"), some], Vec::new()));
}

#[test]
fn events_report_what_begins_and_ends_once() {
    let (well, hurt) = (cluster(0), cluster(1));
    let expected = ["host:0 does not answer", "shard a has 2 of 3 voters up to date", "host:1 leads shard a"];
    assert_eq!(texts(Some(&well), &hurt), expected);
    assert_eq!(texts(None, &hurt), expected[..2]);
    assert_eq!(texts(Some(&hurt), &hurt), [""; 0]);
    assert!(texts(Some(&hurt), &well).contains(&"over: host:0 does not answer".to_owned()));
}

#[test]
fn a_node_is_named_unambiguously() {
    let mut cluster = cluster(0);
    assert_eq!(cluster.node("11111111"), cluster.node("host:1"));
    for name in ["", "1", "host"] {
        assert!(cluster.node(name).unwrap_err().starts_with("Unknown node"), "{name}");
    }
    cluster.nodes[2].address = "host:1".into();
    assert!(cluster.node("host:1").unwrap_err().starts_with("Several"));
}

#[test]
fn the_copy_with_the_latest_last_entry_continues() {
    assert_eq!(cluster(1).continuation(&cluster(1).shards[0]), None);
    let mut cluster = cluster(2);
    assert_eq!(cluster.continuation(&cluster.shards[0]).unwrap().copy, None);
    let copy = |address: &str, last_term, last_index| Replica {
        address: address.into(),
        has_copy: true,
        last_term,
        last_index,
        ..Replica::default()
    };
    cluster.shards[0].replicas.extend([copy("longer", 2, 90), copy("later", 3, 70), copy("shorter", 3, 60)]);
    let text = cluster.continuation(&cluster.shards[0]).unwrap().describe(0);
    assert!(text.contains("the copy on later: its log ends at index 70 of term 3"), "{text}");
}

#[test]
fn a_quarantined_voter_is_no_part_of_a_majority() {
    let mut cluster = cluster(1);
    cluster.shards[0].replicas[1].is_quarantined = true;
    assert!(cluster.has_lost_majority(&cluster.shards[0]));
}

#[test]
fn a_dead_node_without_votes_does_not_hold_up_a_rollout() {
    let mut cluster = cluster(0);
    cluster.nodes.push(Node { address: "dead".into(), ..Node::default() });
    assert_eq!((problems(&cluster).len(), missing_redundancy(&cluster)), (1, None));
    assert!(missing_redundancy(&self::cluster(1)).is_some_and(|problem| problem.text.contains("2 of 3 voters")));
}

#[test]
fn an_unreadable_log_is_not_taken_for_a_missing_copy() {
    let mut cluster = cluster(2);
    assert_eq!(cluster.continuation(&cluster.shards[0]).unwrap().check_logs(), Ok(()));
    cluster.shards[0].replicas[2].log_error = "bad checksum".into();
    let why = cluster.continuation(&cluster.shards[0]).unwrap().check_logs().unwrap_err();
    assert!(why.starts_with("host:2 may have the best copy") && why.contains("bad checksum"), "{why}");
}

#[test]
fn a_node_must_keep_running_only_while_a_majority_depends_on_it() {
    let reasons = |cluster: &Cluster, at: usize| needed_for_majority(cluster, &cluster.nodes[at]).concat();
    assert_eq!([reasons(&cluster(0), 2), reasons(&cluster(1), 0), reasons(&cluster(2), 2)], ["", "", ""]);
    assert_eq!(reasons(&cluster(1), 2), "shard a would lose its majority, because it lacks host:0");
    let mut lagging = cluster(0);
    lagging.shards[0].replicas[1].lag_entries = 1_000_000;
    assert_eq!([0, 1].map(|at| reasons(&lagging, at).is_empty()), [false, true]);
}

#[test]
fn a_node_in_the_minority_does_not_let_a_node_of_the_majority_stop() {
    let cut_off = Cluster { answered_by: "host:2".into(), ..cluster(2) };
    assert_eq!(
        needed_for_majority(&cut_off, &cut_off.nodes[0]),
        ["host:2 reaches neither this node nor a majority of shard a: ask another node"]
    );
}

#[test]
fn a_node_must_keep_running_while_the_others_do_not_reach_each_other() {
    let mut cluster = cluster(0);
    // One direction is enough.
    let unreached_nodes = vec![cluster.nodes[2].id.clone()];
    cluster.nodes[1].process = Some(Process { unreached_nodes, ..Process::default() });
    let reasons = [0, 1].map(|at| needed_for_majority(&cluster, &cluster.nodes[at]).concat());
    assert_eq!(reasons, ["the other voters of shard a do not reach each other", ""]);
    assert!(missing_redundancy(&cluster).is_some_and(|problem| problem.text.contains("does not reach")));
}

#[test]
fn a_metadata_group_with_too_few_voters_is_a_problem() {
    let mut cluster = cluster(0);
    cluster.metadata = cluster.shards.first().cloned();
    assert_eq!(problems(&cluster), []);
    cluster.metadata.as_mut().unwrap().replicas[2].votes = false;
    assert_eq!(problems(&cluster)[0].text, "the metadata group has 2 of 3 voters up to date");
}
