//! What is wrong with a cluster, and what to do about it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Cluster, Node, Problem, Replica, Shard, short_id};

/// A replica that lags by more entries is reported as catching up. A smaller lag may come from writes made while the
/// nodes were queried.
const LAG_ENTRIES_MAX: u64 = 5000;

const STOP_NO_NODE: &str = "stop no further node until it has all";

/// Lists the problems of a cluster, the worst first. The text of a problem does not change while the problem lasts.
pub fn problems(cluster: &Cluster) -> Vec<Problem> {
    let mut found = Vec::new();
    if cluster.unassigned_slots > 0 {
        let advice = match &cluster.missing_members[..] {
            [] if cluster.shards.is_empty() && cluster.has_initial_members => {
                "wait: the cluster is being formed".to_owned()
            }
            [] if cluster.nodes.len() == 1 && cluster.shards.is_empty() => {
                "if this node has lost its directory, run `cairn-admin replace` on a member of its cluster; \
                 for a new cluster, run `redis-cli --cluster create`"
                    .to_owned()
            }
            [] => {
                "assign them with `redis-cli --cluster create` or `fix`; after a restore, send CLUSTER MEET".to_owned()
            }
            missing => format!("start {}: the cluster forms when all initial-members answer", missing.join(" and ")),
        };
        found.push(outage("move", format!("{} slots have no master", cluster.unassigned_slots), &advice));
    }
    found.extend(of_metadata(cluster));
    found.extend(cluster.nodes.iter().filter_map(|node| of_node(cluster, node)));
    found.extend(cluster.nodes.iter().flat_map(reported_by));
    found.extend(cluster.nodes.iter().filter_map(|node| of_links(cluster, node)));
    let of_shard = |shard: &Shard| Some(Problem { shard: shard.id.clone(), ..of_shard(cluster, shard)? });
    found.extend(cluster.shards.iter().filter_map(of_shard));
    found.extend(cluster.shards.iter().filter_map(of_stall));
    found.extend(of_voter_count(cluster));
    found.extend(of_client_settings(cluster));
    found.extend(of_only_sentinel_port(cluster));
    found.extend(of_shared_address(cluster));
    if found.iter().all(|problem| !problem.is_outage) {
        found.extend(of_failed_slots(cluster));
    }
    // A node that is down explains this already. But a new cluster may have its shards' voters before these.
    if found.is_empty() {
        found.extend(of_metadata_voters(cluster));
    }
    found.sort_by_key(|problem| !problem.is_outage);
    found
}

/// The first reason why no further node may stop. A node that is down is no reason once others have taken over its
/// votes.
pub fn missing_redundancy(cluster: &Cluster) -> Option<Problem> {
    let of_shards = || cluster.shards.iter().find_map(|shard| of_shard(cluster, shard));
    let of_cuts = || {
        let cut = cluster.nodes.iter().find_map(|node| of_links(cluster, node))?;
        cluster.nodes.iter().any(|node| !needed_for_majority(cluster, node).is_empty()).then_some(cut)
    };
    of_metadata(cluster).or_else(of_shards).or_else(|| of_metadata_voters(cluster)).or_else(of_cuts)
}

/// The address of a voter whose disk is full, in a shard that would need it after the loss of another voter.
pub fn voter_with_full_disk(cluster: &Cluster) -> Option<&str> {
    cluster.shards.iter().find_map(|shard| {
        let voters = || shard.replicas.iter().filter(|replica| replica.votes);
        let full = voters().find(|voter| has_full_disk(cluster, &voter.node))?;
        (voters().count() > 1).then_some(&*full.address)
    })
}

/// Whether waiting would add redundancy: a replica on a node that answers is behind, in a group that has a leader.
pub fn is_catching_up(cluster: &Cluster) -> bool {
    let led = cluster.groups().filter(|group| !group.leader.is_empty());
    let mut replicas = led.filter(|group| !cluster.has_lost_majority(group)).flat_map(|group| &group.replicas);
    replicas.any(|replica| cluster.answers(&replica.node) && !replica.is_up_to_date())
}

/// Why this node should keep running. Adds to [`needed_for_majority`] each disputed copy on a failing disk: the status
/// advises emptying such a directory, but the copy may be the only right one.
pub fn reasons_not_to_stop(cluster: &Cluster, node: &Node) -> Vec<String> {
    let has_disk_problem = node.process.iter().flat_map(|process| &process.problems).any(|own| own.topic == "disk");
    let is_endangered = |copy: &Replica| {
        copy.node == node.id && copy.differs && copy.is_disputed && (has_disk_problem || !copy.log_error.is_empty())
    };
    let endangered = cluster.shards.iter().filter(|shard| shard.replicas.iter().any(is_endangered)).map(|shard| {
        format!(
            "its copy of {} differs, and may be the only right one. If no other reason is listed, stop it with SIGTERM, and move its dir aside: DO NOT empty it. If files were damaged or lost, its log names the RDB file with its keys",
            shard.name()
        )
    });
    needed_for_majority(cluster, node).into_iter().chain(endangered).collect()
}

/// Names each group that has a majority now, and would lose it without this node. Also names each group whose
/// majority may be running out of sight with this node: a network partition looks the same as stopped nodes. And
/// each shard whose settings need this node for writes, or whose other copies all differ or are lost.
pub fn needed_for_majority(cluster: &Cluster, node: &Node) -> Vec<String> {
    let reason = |group: &Shard| {
        let voters = || group.replicas.iter().filter(|replica| replica.votes);
        let (own, others): (Vec<_>, Vec<_>) = voters().partition(|voter| voter.node == node.id);
        if !node.answers && !own.is_empty() && 2 * cluster.silent_voters(group).len() > voters().count() {
            let (asked, name) = (&cluster.answered_by, group.name());
            return Some(format!("{asked} reaches neither this node nor a majority of {name}: ask another node"));
        }
        let is_reference = node.answers && own.iter().any(|copy| !copy.differs);
        if is_reference && !others.is_empty() && others.iter().all(|other| other.differs) {
            return Some(format!("all other copies of {} differ from its own: see `cairn-admin status`", group.name()));
        }
        let is_sound = |other: &&Replica| cluster.answers(&other.node) && other.log_error.is_empty();
        if let Some(lost) = own.iter().find(|copy| !copy.log_error.is_empty()).filter(|_| !others.iter().any(is_sound))
        {
            return Some(format!("it may have the last copy of {}, only in memory: {}", group.name(), lost.log_error));
        }
        // A full disk takes writes only until its reserve is used up. A node that is full itself may stop for its repair.
        let is_fuller = |other: &Replica| has_full_disk(cluster, &other.node) && !has_full_disk(cluster, &node.id);
        let missing: Vec<&str> = others
            .iter()
            .filter(|other| !other.is_up_to_date() || is_fuller(other))
            .map(|other| &*other.address)
            .collect();
        let is_needed = node.answers && !own.is_empty() && 2 * (others.len() - missing.len()) <= voters().count();
        if !is_needed && node.answers && !own.is_empty() && !can_elect(cluster, &others, voters().count()) {
            return Some(format!("the other voters of {} do not reach each other", group.name()));
        }
        let is_successor = |other: &&Replica| other.is_up_to_date() && !other.differs && !other.is_unpromotable;
        let leads = own.iter().any(|copy| copy.address == group.leader && !copy.needed_nodes.contains(&node.id));
        if !is_needed && leads && !others.iter().any(is_successor) {
            return Some(format!(
                "{} would take no writes, because no replica that may be promoted is up to date",
                group.name()
            ));
        }
        (is_needed && !cluster.has_lost_majority(group)).then(|| match &missing[..] {
            [] => format!("{} has too few other voters", group.name()),
            _ => format!("{} would lose its majority, because it lacks {}", group.name(), missing.join(" and ")),
        })
    };
    let needs_it = |shard: &&Shard| shard.replicas.iter().any(|replica| replica.needed_nodes.contains(&node.id));
    let by_setting = cluster.shards.iter().filter(needs_it);
    let by_setting = by_setting.map(|shard| format!("{} would take no writes: see `cairn-admin status`", shard.name()));
    cluster.groups().filter_map(reason).chain(by_setting).collect()
}

fn has_full_disk(cluster: &Cluster, id: &str) -> bool {
    cluster.node(id).is_ok_and(|node| node.process.as_ref().is_some_and(|process| process.is_disk_full))
}

fn has_stalled_disk(cluster: &Cluster, id: &str) -> bool {
    cluster.node(id).is_ok_and(|node| node.process.as_ref().is_some_and(|process| process.is_disk_stalled))
}

/// Whether one of these voters reaches enough of them to be elected by a group of `voter_count`. Both directions
/// count, because either side may have the longer log.
fn can_elect(cluster: &Cluster, voters: &[&Replica], voter_count: usize) -> bool {
    let reaches = |one: &Replica, other: &Replica| {
        let process = cluster.node(&one.node).ok().and_then(|node| node.process.as_ref());
        process.is_none_or(|process| !process.unreached_nodes.contains(&other.node))
    };
    let ready = || voters.iter().filter(|voter| voter.is_up_to_date());
    ready().any(|candidate| {
        2 * ready().filter(|other| reaches(candidate, other) && reaches(other, candidate)).count() > voter_count
    })
}

impl Replica {
    /// Whether the replica could take over now.
    pub const fn is_up_to_date(&self) -> bool {
        self.is_in_touch && !self.is_impaired && self.lag_entries <= LAG_ENTRIES_MAX
    }
}

fn reported_by(node: &Node) -> impl Iterator<Item = Problem> {
    const RESYNC_SENTINEL: &str = "stop the Sentinel that runs this voter, and empty its dir";
    const FAIL_OVER: &str = "fail over to a replica with the right copy";
    let reported = node.process.iter().flat_map(|process| &process.problems);
    let named = |text: &str| text.replace("NODE", &node.address);
    let for_sentinel = |text: &str| {
        text.replace("`cairn-admin resync NODE`", RESYNC_SENTINEL)
            .replace("`cairn-admin failover --to NODE`", FAIL_OVER)
    };
    reported.map(move |problem| Problem {
        text: format!("{} {}", node.address, problem.text),
        advice: match node.role == "voter" {
            true => named(&for_sentinel(&problem.advice)),
            false => named(&problem.advice),
        },
        ..problem.clone()
    })
}

/// Names the running nodes that a node does not reach. They could not elect a leader together.
fn of_links(cluster: &Cluster, node: &Node) -> Option<Problem> {
    let is_unreached = |other: &&Node| node.process.iter().any(|process| process.unreached_nodes.contains(&other.id));
    let others: Vec<&str> =
        cluster.nodes.iter().filter(|other| other.answers).filter(is_unreached).map(|other| &*other.address).collect();
    let text = format!("{} does not reach {}", node.address, others.join(" and "));
    (!others.is_empty()).then(|| {
        warning(
            "member",
            text,
            "check the network between their peer ports; its log names a wrong certificate, secret or MTU",
        )
    })
}

/// A node may refuse commands although every shard has a leader, because it goes by its own view.
fn of_failed_slots(cluster: &Cluster) -> Option<Problem> {
    let node = cluster.nodes.iter().find(|node| node.process.iter().any(|process| process.failed_slots > 0))?;
    let text = format!("{} answers CLUSTERDOWN, because it takes a running master for failed", node.address);
    Some(outage(
        "leader",
        text,
        "`CLUSTER NODES` there names that master: check the network to its peer port, or fail it over",
    ))
}

/// Replicated servers need three voters to outlive one of them.
fn of_voter_count(cluster: &Cluster) -> Option<Problem> {
    (cluster.mode == "replicated" && cluster.wanted_voters < 3).then(|| {
        let text = "the shard has fewer than three voters, so it cannot fail over by itself".to_owned();
        Problem { allows_restart: true, ..warning("member", text, "add a third server, or a Sentinel that votes") }
    })
}

/// After a failover, clients would meet a master with another password, or with fewer databases or commands.
fn of_client_settings(cluster: &Cluster) -> impl Iterator<Item = Problem> {
    let servers = cluster.nodes.iter().filter(|node| node.role != "voter");
    let mut values: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for setting in servers.flat_map(|node| &node.process).flat_map(|process| &process.client_settings) {
        values.entry(&setting.name).or_default().insert(&setting.value);
    }
    values.into_iter().filter(|(_, values)| values.len() > 1).map(|(name, _)| {
        let text = format!("the nodes differ in {name}, so clients may fail after a failover");
        let advice = match name {
            "requirepass" => {
                "`cairn-admin set requirepass PASSWORD --save` sets it on all; Sentinels need it as their auth-pass"
            }
            _ => "make their configuration files equal, and restart them one by one",
        };
        Problem { allows_restart: true, ..warning("member", text, advice) }
    })
}

/// Sentinel clients find no master once the only replicated server with a `sentinel-port` is down.
fn of_only_sentinel_port(cluster: &Cluster) -> Option<Problem> {
    let mut with_port = Vec::new();
    let servers = || cluster.nodes.iter().filter(|node| node.role != "voter");
    for node in servers() {
        // A server that is down, or of version 0.3.0, reports no settings.
        let settings = node.process.as_ref().map(|process| &process.client_settings).filter(|all| !all.is_empty())?;
        with_port.extend(settings.iter().any(|setting| setting.name == "sentinel-master-name").then_some(node));
    }
    let [only] = with_port[..] else { return None };
    let text = format!("only {} has a sentinel-port, so Sentinel clients find no master without it", only.address);
    let problem = warning("member", text, "set sentinel-port on all servers, and restart them one by one");
    (servers().count() > 1).then_some(Problem { allows_restart: true, ..problem })
}

/// Clients cannot tell two running nodes apart that announce the same address.
fn of_shared_address(cluster: &Cluster) -> Option<Problem> {
    let mut seen = BTreeSet::new();
    let second = cluster.nodes.iter().filter(|node| node.answers).find(|node| !seen.insert(&node.address))?;
    let text = format!("several nodes announce the address {}, so clients reach only one of them", second.address);
    let prefix = if cluster.mode == "cluster" { "cluster" } else { "replica" };
    let advice = format!("give each node its own {prefix}-announce-ip or {prefix}-announce-port");
    Some(Problem { allows_restart: true, ..warning("member", text, &advice) })
}

fn of_metadata(cluster: &Cluster) -> Option<Problem> {
    if !cluster.is_cut_off {
        return None;
    }
    let text = format!("{} does not reach most of the nodes, so the cluster cannot be changed", cluster.answered_by);
    Some(match cluster.metadata.as_ref().filter(|group| cluster.has_lost_majority(group)) {
        Some(group) => {
            let advice = format!("ask another node, or {}", start_or_recover(cluster, group));
            Problem { call: "recover".to_owned(), ..warning("member", text, &advice) }
        }
        None => warning("member", text, "start the missing nodes, or ask another one"),
    })
}

fn of_metadata_voters(cluster: &Cluster) -> Option<Problem> {
    let group = cluster.metadata.as_ref()?;
    let voters = group.replicas.iter().filter(|replica| replica.votes);
    let (ready, all) = (voters.clone().filter(|voter| voter.is_in_touch).count(), voters.count());
    let is_safe = ready == all || 2 * ready.saturating_sub(1) > all;
    let wanted = cluster.wanted_voters.min(3) as usize;
    let text = format!("the metadata group has {ready} of {} voters up to date", all.max(wanted));
    (!is_safe || all < wanted).then(|| warning("member", text, STOP_NO_NODE))
}

fn start_or_recover(cluster: &Cluster, group: &Shard) -> String {
    if group.has_withdrawn_replica() {
        return "`cairn-admin recover` continues it without the skipped items".to_owned();
    }
    let has_no_copy = cluster.mode == "cluster" && group.replicas.iter().all(|replica| !replica.has_copy);
    let loss = if has_no_copy { " and a backup, because no other node has a copy" } else { "" };
    format!(
        "start {}, or ask them if they run; if they are lost for good: `cairn-admin recover`{loss}",
        cluster.silent_voters(group).join(" or ")
    )
}

/// Whether several nodes are down that may not know of a recovery. Together they could elect leaders of their own.
fn may_form_lost_majority(cluster: &Cluster) -> bool {
    let is_recovered = cluster.groups().any(|group| group.recoveries > 0);
    is_recovered && cluster.nodes.iter().filter(|node| !node.answers).count() > 1
}

/// Outside of a cluster: whether a server with another id has joined at the address of this silent one.
fn has_successor(cluster: &Cluster, node: &Node) -> bool {
    let is_successor = |other: &Node| other.answers && other.address == node.address && other.role != "voter";
    cluster.mode != "cluster" && cluster.nodes.iter().any(is_successor)
}

fn of_node(cluster: &Cluster, node: &Node) -> Option<Problem> {
    let address = &node.address;
    if !node.answers {
        // Another node has found a server with other data at that address, and has better advice.
        let mut reported = cluster.nodes.iter().flat_map(|other| &other.process).flat_map(|process| &process.problems);
        if reported.any(|problem| problem.node == node.id) {
            return None;
        }
        let needs_recovery = cluster.groups().any(|group| cluster.has_lost_majority(group));
        if !needs_recovery && has_successor(cluster, node) {
            let advice = format!("run `cairn-admin remove {}`", short_id(&node.id));
            return Some(warning("member", format!("the former server at {address} is still a member"), &advice));
        }
        let advice = match &*cluster.mode {
            "cluster" if needs_recovery => "start it; if it is lost: replace it after `cairn-admin recover`".to_owned(),
            "cluster" if may_form_lost_majority(cluster) => format!(
                "start it only while the survivors of the recovery run, or it may take writes that are then lost. If it is gone for good: `cairn-admin replace {} NEW-HOST:PORT`",
                short_id(&node.id)
            ),
            "cluster" => format!("start it; if it is lost: `cairn-admin replace {} NEW-HOST:PORT`", short_id(&node.id)),
            _ if node.role == "voter" && needs_recovery => "start that Sentinel".to_owned(),
            _ if node.role == "voter" => "start that Sentinel; if another one runs, it takes over the vote".to_owned(),
            _ if cluster.shards.iter().any(|shard| cluster.is_led_by_sentinel(shard)) => {
                "start it; if its disk is lost, follow the advice for the shard".to_owned()
            }
            _ => format!(
                "start it; if its disk is lost, wait until another server is the master. Then run `cairn-admin replace {address} NEW-HOST:PORT`, or start it with an empty dir. Unless initial-members lists both, give it `replicaof` with that master in place of initial-members"
            ),
        };
        let problem = warning(
            "member",
            format!("{address} does not answer"),
            &format!("{advice}. If it runs, check its log and the network"),
        );
        let can_replace = cluster.mode == "cluster" && !needs_recovery;
        return Some(if can_replace {
            Problem { call: "replace".to_owned(), node: node.id.clone(), ..problem }
        } else {
            problem
        });
    }
    let process = node.process.as_ref()?;
    if process.is_disk_full {
        let advice = match &*node.role {
            "voter" if needed_for_majority(cluster, node).is_empty() => {
                "free space there, or stop that Sentinel, so that another one takes over the vote"
            }
            "voter" => "free space there, and keep that Sentinel running",
            _ => "free space there, or delete keys",
        };
        let problem = warning("disk", format!("the disk of {address} is full"), advice);
        let has_shard = cluster.mode != "cluster" || cluster.shards.iter().any(|shard| shard.id == node.shard);
        Some(Problem { is_outage: node.role == "master" && has_shard, ..problem })
    } else if process.has_too_few_replicas {
        let text = format!("{address} refuses writes: it has fewer good replicas than min-replicas-to-write");
        Some(outage("member", text, "start the missing replicas, or lower min-replicas-to-write"))
    } else if cluster.shards.iter().flat_map(|shard| &shard.replicas).any(|of| of.node == node.id && of.is_withdrawn) {
        let text = format!("{address} has a copy with skipped items");
        Some(warning("damage", text, "if its shard has a master, the other nodes replace it"))
    } else if process.damaged_replicas > 0 {
        let text = format!("{address} has a copy that may have lost writes");
        Some(warning("damage", text, "keep the other nodes running: they replace it"))
    } else {
        // A node that waits for initial members reports that it is loading, but has no data.
        let is_loading = process.is_loading && cluster.missing_members.is_empty();
        let is_outage = cluster.shards.iter().any(|shard| shard.leader == *address);
        is_loading.then(|| Problem { is_outage, ..warning("member", format!("{address} is loading its data"), "wait") })
    }
}

fn of_shard(cluster: &Cluster, shard: &Shard) -> Option<Problem> {
    let name = shard.name();
    let voters = || shard.replicas.iter().filter(|replica| replica.votes);
    if cluster.has_lost_majority(shard) {
        let problem = outage("leader", format!("{name} has lost its majority"), &start_or_recover(cluster, shard));
        return Some(Problem { call: "recover".to_owned(), ..problem });
    }
    if shard.leader.is_empty() {
        return Some(outage(
            "leader",
            format!("{name} has no leader"),
            "wait a second; then check the network between its nodes",
        ));
    }
    if cluster.is_led_by_sentinel(shard) {
        let running = cluster.nodes.iter().find(|node| node.answers && node.role != "voter");
        let advice = format!(
            "start the missing servers: the running replicas differ or have priority 0. If those servers are lost, start an empty one with `replicaof` set to {}, and without initial-members: it gets the Sentinel's copy, and takes over",
            running.map_or("a replica", |replica| &replica.address)
        );
        return Some(outage(
            "leader",
            format!("{name} has no master, because only the vote of a Sentinel leads it"),
            &advice,
        ));
    }
    let is_stuck = |voter: &Replica| {
        !voter.is_up_to_date() && (has_full_disk(cluster, &voter.node) || has_stalled_disk(cluster, &voter.node))
    };
    let writing = voters().filter(|voter| cluster.answers(&voter.node) && !is_stuck(voter)).count();
    if voters().any(is_stuck) && 2 * writing <= voters().count() {
        let text =
            format!("{name} takes no writes, because most of its voters are down or have a full or hanging disk");
        return Some(outage("disk", text, "start the missing nodes, free space, or repair the disk"));
    }
    let ready = voters().filter(|voter| voter.is_up_to_date()).count();
    let desired = cluster.wanted_voters as usize;
    let advice = match cluster.nodes.iter().filter(|node| !node.is_draining).count() < desired {
        true if voters().count() < desired => "add a node, or cancel the drain that `cairn-admin operations` lists",
        _ => STOP_NO_NODE,
    };
    (ready < desired).then(|| warning("member", format!("{name} has {ready} of {desired} voters up to date"), advice))
}

/// Names a replica that makes no progress. It prefers the leader, which knows the client.
fn of_stall(shard: &Shard) -> Option<Problem> {
    let stalled = shard.replicas.iter().filter(|replica| replica.stalled_seconds > 0);
    let Replica { address, stalled_command, stalled_client, .. } =
        stalled.min_by_key(|replica| replica.address != shard.leader)?;
    let client = if stalled_client.is_empty() { String::new() } else { format!(" of client {stalled_client}") };
    let advice = match &**stalled_command {
        "" => "wait: a slow read may hold its data; `SLOWLOG GET` there names it afterwards".to_owned(),
        "EVAL" | "EVALSHA" => format!("wait for {stalled_command}{client}, or send `SCRIPT KILL` there"),
        "FCALL" => format!("wait for FCALL{client}, or send `FUNCTION KILL` there"),
        _ => format!("wait for {stalled_command}{client}"),
    };
    let problem = warning("stall", format!("{} makes no progress on {address}", shard.name()), &advice);
    Some(Problem { is_outage: *address == shard.leader, shard: shard.id.clone(), ..problem })
}

fn warning(topic: &str, text: String, advice: &str) -> Problem {
    Problem { topic: topic.to_owned(), text, advice: advice.to_owned(), ..Problem::default() }
}

fn outage(topic: &str, text: String, advice: &str) -> Problem {
    Problem { is_outage: true, ..warning(topic, text, advice) }
}
