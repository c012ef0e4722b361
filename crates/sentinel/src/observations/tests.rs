use adapters::sentinel::Votes;

use super::master::PEER_SENTINEL_DOWN_MS;
use super::server::DEPOSED_MS;
use super::*;

const NAME: &str = "mymaster";

fn at(port: u16) -> Address {
    ("10.0.0.1".to_owned(), port)
}

fn observations() -> Observations {
    let master = Member { host: "10.0.0.1".to_owned(), port: 1 };
    Observations::new("f".repeat(40), vec![WatchedMaster::new(NAME.to_owned(), master, 2)], 1000)
}

/// The INFO of a Cairn server.
fn info(is_master: bool, data: &str, term: u64, replica: u16) -> String {
    let role = match is_master {
        true => format!("role:master\r\nconnected_slaves:1\r\nslave0:ip=10.0.0.1,port={replica},state=online\r\n"),
        false => format!("role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:{replica}\r\nmaster_link_status:up\r\n"),
    };
    format!("server_name:cairn\r\n{role}master_replid:{data}\r\nraft_term:{term}\r\n")
}

fn master(observations: &Observations) -> u16 {
    observations.master(NAME).unwrap().1
}

#[test]
fn the_replica_that_was_elected_is_the_master() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    assert_eq!(observations.servers().len(), 2, "the master has named its replica");
    observations.receive(NAME, &at(2), false, Some(&info(false, "data", 3, 1)), 1200);
    let watched = observations.watched(1200);
    assert_eq!((master(&observations), watched.masters[0].replicas.len(), watched.epoch), (1, 1, 3));
    observations.record_broken_link(NAME, &at(1), 1300);
    assert_eq!(master(&observations), 1, "nobody else says that it is the master");
    observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 1900);
    assert_eq!((master(&observations), observations.watched(1900).epoch), (2, 4));
    // The old master comes back, and does not know yet that it is a replica.
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 2000);
    assert_eq!(master(&observations), 2);
}

#[test]
fn no_failover_is_possible_if_the_replica_does_not_reach_the_third_voter() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&(info(true, "data", 3, 2) + "raft_voters:3\r\n")), 1100);
    for unreached in [0, 1] {
        let links = format!("raft_role:follower\r\nraft_unreached_followers:{unreached}\r\n");
        observations.receive(NAME, &at(2), false, Some(&(info(false, "data", 3, 1) + &links)), 1100);
        assert_eq!(observations.watched(1100).masters[0].failover_obstacle().is_some(), unreached == 1);
    }
}

#[test]
fn a_reset_forgets_only_the_replicas_that_are_gone() {
    let mut observations = observations();
    for replica in [2, 3] {
        observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, replica)), 1100);
        observations.receive(NAME, &at(replica), false, Some(&info(false, "data", 3, 1)), 1100);
    }
    observations.record_broken_link(NAME, &at(3), 1200);
    observations.reset(NAME, 1200);
    assert_eq!(observations.servers().len(), 2);
    observations.record_broken_link(NAME, &at(1), 1300);
    observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 1900);
    assert_eq!(master(&observations), 2);
}

#[test]
fn a_server_without_its_data_is_not_the_master() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    observations.record_broken_link(NAME, &at(1), 1200);
    observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 1300);
    observations.receive(NAME, &at(1), true, Some(&info(true, "other", 1, 9)), 1400);
    assert_eq!((master(&observations), observations.servers().len()), (2, 2), "and its replicas are not ours");
    assert_eq!(observations.second_master(NAME, &at(1), 1500), None);
    let later = 1400 + EMPTY_MASTER_GRACE_MS;
    observations.receive(NAME, &at(2), true, None, later);
    observations.receive(NAME, &at(1), true, None, later);
    assert_eq!(
        [1, 2].map(|server| observations.second_master(NAME, &at(server), later)),
        [Some(SecondMaster::Empty), None]
    );
    observations.receive(
        NAME,
        &at(1),
        true,
        Some(&(info(true, "other", 1, 9) + "\r\ndb3:keys=1,expires=0\r\n")),
        later,
    );
    assert_eq!(observations.second_master(NAME, &at(1), later), Some(SecondMaster::HasKeys));
    assert_eq!([(); 2].map(|()| observations.record_disconnection(NAME, &at(1))), [true, false]);
}

#[test]
fn another_master_of_redis_is_believed_when_the_old_one_is_gone() {
    let redis = |role: &str, data: &str| format!("role:{role}\r\nmaster_replid:{data}\r\n");
    let mut observations = observations();
    observations.receive(
        NAME,
        &at(1),
        true,
        Some(&(redis("master", "one") + "slave0:ip=10.0.0.1,port=2,state=online\r\n")),
        1100,
    );
    observations.receive(NAME, &at(2), true, Some(&redis("master", "two")), 1200);
    assert_eq!(master(&observations), 1);
    observations.record_broken_link(NAME, &at(1), 1300);
    observations.receive(NAME, &at(2), true, None, 1400);
    assert_eq!(master(&observations), 2);
}

#[test]
fn sentinels_introduce_themselves() {
    let mut observations = observations();
    let id = "a".repeat(40);
    observations.hello(&format!("10.0.0.7,26379,{id},3,{NAME},10.0.0.1,1,3"), 1100);
    observations.hello(&format!("10.0.0.7,26379,{},3,{NAME},10.0.0.1,1,3", "f".repeat(40)), 1100);
    observations.hello("nonsense", 1100);
    let others = |observations: &Observations, now_ms| observations.watched(now_ms).masters[0].sentinels.clone();
    assert_eq!((others(&observations, 1100).len(), &others(&observations, 1100)[0].at.run_id), (1, &id));
    assert!(others(&observations, 1100 + PEER_SENTINEL_DOWN_MS)[0].at.is_down);
    observations.reset(NAME, 1100);
    assert!(others(&observations, 1100).is_empty());
}

#[test]
fn a_server_with_two_addresses_is_told_by_one() {
    let named = ("first.example".to_owned(), 1);
    for (host_names, expected) in [
        (HostNames::Unchanged, "first.example"),
        (HostNames::Announced, "first.example"),
        (HostNames::Resolved, "10.0.0.1"),
    ] {
        let monitored = WatchedMaster::new(NAME.to_owned(), Member { host: named.0.clone(), port: 1 }, 2);
        let mut observations = Observations::new("f".repeat(40), vec![monitored], 1000);
        observations.host_names = host_names;
        observations.resolved(NAME, &named, IpAddr::from([10, 0, 0, 1]));
        // The first server leads in odd terms. Its replica knows it by its IP address.
        for term in [1, 2, 3] {
            let (leads, now_ms) = (term != 2, 1000 + 100 * term);
            let first = format!("run_id:one\r\n{}", info(leads, "data", term, 2));
            let second = format!("run_id:two\r\n{}", info(!leads, "data", term, 1));
            observations.receive(NAME, &at(1), leads, Some(&first), now_ms);
            observations.receive(NAME, &named, leads, Some(&first), now_ms);
            observations.receive(NAME, &at(2), !leads, Some(&second), now_ms);
            observations.receive(NAME, &at(1), leads, Some(&first), now_ms);
            let Master { at, replicas, .. } = &observations.watched(now_ms).masters[0];
            assert_eq!(replicas.len(), 1, "{host_names:?} in term {term}");
            let shown = if leads { at } else { &replicas[0].at };
            assert_eq!((shown.host.as_str(), shown.port), (expected, 1), "{host_names:?} in term {term}");
        }
    }
}

#[test]
fn priorities_and_votes_decide_on_a_failover() {
    let mut observations = observations();
    let votes = "raft_voters:5\r\nraft_silent_voters:voter 10.0.0.9:36379\r\n";
    for (port, priority, role) in [(2, 0, "follower"), (3, 50, "follower"), (4, 10, "learner")] {
        observations.receive(NAME, &at(1), true, Some(&(info(true, "data", 3, port) + votes)), 1100);
        let fields = format!("{}slave_priority:{priority}\r\nraft_role:{role}\r\n", info(false, "data", 3, 1));
        observations.receive(NAME, &at(port), false, Some(&fields), 1100);
        assert_eq!(observations.successor(NAME, 1100), (priority > 0).then(|| at(port)));
    }
    let votes = |observations: &Observations| observations.watched(1200).masters[0].votes;
    assert_eq!(
        votes(&observations),
        Some(Votes { total: 5, remaining: 3, has_candidate: true, lacks_replicas: false })
    );
    observations.record_broken_link(NAME, &at(3), 1200);
    assert_eq!(
        votes(&observations),
        Some(Votes { total: 5, remaining: 3, has_candidate: false, lacks_replicas: false })
    );
}

/// A master and its replica, each with a run id.
fn pair(data: &str) -> (Observations, impl Fn(&mut Observations, u16, bool, &str, u64)) {
    let report = |observations: &mut Observations, port, is_master, data: &str, now_ms| {
        let info = format!("run_id:{port}\r\n{}", info(is_master, data, 3, 3 - port));
        observations.receive(NAME, &at(port), is_master, Some(&info), now_ms);
    };
    let mut observations = observations();
    report(&mut observations, 1, true, data, 1100);
    report(&mut observations, 2, false, data, 1100);
    (observations, report)
}

#[test]
fn clients_get_no_address_at_which_an_empty_server_may_answer() {
    let is_withheld = |observations: &Observations| observations.watched(1200).masters[0].is_withheld;
    let (mut observations, report) = pair("data");
    assert!(!is_withheld(&observations));
    observations.record_broken_link(NAME, &at(1), 1200);
    assert!(is_withheld(&observations));
    report(&mut observations, 2, false, "data", 5000);
    assert!(!is_withheld(&observations), "only this Sentinel has lost the master");
    report(&mut observations, 1, true, "other", 5100);
    assert!(is_withheld(&observations));
    report(&mut observations, 2, true, "data", 5200);
    assert_eq!((is_withheld(&observations), master(&observations)), (false, 2));
}

#[test]
fn clients_get_no_address_while_all_servers_are_down() {
    let (mut running, _) = pair("data");
    let mut restarted = Observations::new("f".repeat(40), vec![running.configured(NAME).unwrap()], 1000);
    for observations in [&mut running, &mut restarted] {
        [1, 2].into_iter().for_each(|port| observations.record_broken_link(NAME, &at(port), 1200));
        assert!(observations.watched(1200).masters[0].is_withheld);
    }
}

#[test]
fn a_replica_that_has_never_answered_may_have_the_data_of_a_wiped_master() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&format!("run_id:1\r\n{}", info(true, "data", 3, 2))), 1100);
    observations.record_broken_link(NAME, &at(2), 1100);
    assert!(!observations.watched(1100).masters[0].is_withheld);
    let empty = "run_id:3\r\nserver_name:cairn\r\nrole:master\r\nmaster_replid:other\r\nraft_voters:1\r\n";
    observations.receive(NAME, &at(1), true, Some(empty), 1200);
    assert!(observations.watched(1200).masters[0].is_withheld);
}

#[test]
fn a_restarted_sentinel_doubts_an_empty_master_at_the_address_of_a_replica() {
    let configured = pair("data").0.configured(NAME).unwrap();
    let mut observations = Observations::new("f".repeat(40), vec![configured], 1000);
    observations.record_broken_link(NAME, &at(1), 1100);
    let empty = "server_name:cairn\r\nrole:master\r\nmaster_replid:other\r\nraft_voters:1\r\n";
    observations.receive(NAME, &at(2), true, Some(empty), 1100);
    assert!(observations.watched(1100).masters[0].is_withheld && observations.is_doubted(NAME, &at(2)));
}

#[test]
fn a_master_that_stays_a_replica_is_not_named() {
    let (mut observations, report) = pair("data");
    observations.record_broken_link(NAME, &at(2), 1200);
    let named = [(false, 1200), (false, 1200 + DEPOSED_MS), (true, 9000)].map(|(is_master, now_ms)| {
        report(&mut observations, 1, is_master, "data", now_ms);
        !observations.watched(now_ms).masters[0].is_withheld
    });
    assert_eq!(named, [true, false, true]);
}

#[test]
fn the_survivor_of_a_recovery_stays_the_master() {
    let former = raft::GroupId(u128::MAX);
    let [old, new] = [former, former.successor(7)].map(|group| format!("{:032x}00000000", group.0));
    let (mut observations, report) = pair(&old);
    report(&mut observations, 2, true, &new, 1200);
    report(&mut observations, 1, true, &old, 1300);
    assert_eq!(master(&observations), 2);
}

#[test]
fn a_sentinel_that_has_just_started_does_not_choose_an_empty_master() {
    let member = |port| Member { host: "10.0.0.1".to_owned(), port };
    let watched = WatchedMaster { replicas: vec![member(2)], ..WatchedMaster::new(NAME.to_owned(), member(1), 2) };
    let mut observations = Observations::new("f".repeat(40), vec![watched], 1000);
    let named = |observations: &Observations| {
        (!observations.watched(1000).masters[0].is_withheld).then(|| master(observations))
    };
    let empty = "server_name:cairn\r\nrole:master\r\nmaster_replid:other\r\nraft_term:9\r\nraft_voters:1\r\n";
    observations.receive(NAME, &at(1), true, Some(empty), 1100);
    assert_eq!(named(&observations), None);
    observations.record_broken_link(NAME, &at(2), 1100);
    assert_eq!(named(&observations), None, "the replica may start later");
    observations.receive(NAME, &at(2), false, Some(&info(false, "data", 3, 1)), 1100);
    assert_eq!(named(&observations), None);
    observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 1200);
    assert_eq!(named(&observations), Some(2));
}

#[test]
fn a_lone_master_with_keys_is_named_at_a_start_only_if_it_has_had_other_members() {
    for (membership_index, is_withheld) in [(0, true), (7, false)] {
        let member = |port| Member { host: "10.0.0.1".to_owned(), port };
        let watched = WatchedMaster { replicas: vec![member(2)], ..WatchedMaster::new(NAME.to_owned(), member(1), 2) };
        let mut observations = Observations::new("f".repeat(40), vec![watched], 1000);
        observations.record_broken_link(NAME, &at(2), 1100);
        let alone = format!(
            "server_name:cairn\r\nrole:master\r\nmaster_replid:data\r\nraft_voters:1\r\n\
             raft_membership_index:{membership_index}\r\ndb0:keys=1\r\n"
        );
        observations.receive(NAME, &at(1), true, Some(&alone), 1100);
        assert_eq!(observations.watched(1100).masters[0].is_withheld, is_withheld);
    }
}

#[test]
fn a_master_that_has_become_the_replica_of_a_new_shard_is_not_named() {
    for is_loading in [false, true] {
        let mut observations = observations();
        observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
        observations.receive(NAME, &at(2), true, Some(&info(true, "other", 1, 1)), 1200);
        let replica = format!("{}loading:{}\r\n", info(false, "other", 1, 2), u8::from(is_loading));
        observations.receive(NAME, &at(1), false, Some(&replica), 1200);
        assert_eq!(master(&observations), if is_loading { 1 } else { 2 });
    }
}

#[test]
fn a_failover_is_followed_after_both_servers_have_restarted_empty() {
    let (mut observations, report) = pair("data");
    observations.receive(NAME, &at(1), true, Some(&(info(true, "other", 1, 2) + "raft_voters:2\r\n")), 1200);
    report(&mut observations, 2, false, "other", 1200);
    observations.record_broken_link(NAME, &at(1), 1300);
    observations.receive(NAME, &at(2), true, Some(&info(true, "other", 4, 1)), 9000);
    assert_eq!(master(&observations), 2);
}

#[test]
fn an_empty_server_that_waits_for_its_own_master_is_not_named() {
    let member = |port| Member { host: "10.0.0.1".to_owned(), port };
    let watched = WatchedMaster { replicas: vec![member(2)], ..WatchedMaster::new(NAME.to_owned(), member(1), 2) };
    let mut observations = Observations::new("f".repeat(40), vec![watched], 1000);
    observations.record_broken_link(NAME, &at(2), 1100);
    observations.receive(NAME, &at(1), false, Some(&(info(false, "new", 1, 2) + "raft_voters:1\r\n")), 1100);
    assert!(observations.watched(1200).masters[0].is_withheld);
}

#[test]
fn an_empty_master_is_not_named_while_the_replica_waits_for_its_voters() {
    let (mut observations, _) = pair("data");
    let waiting = "run_id:4\r\nserver_name:cairn\r\nrole:slave\r\nmaster_replid:0\r\nloading:1\r\n";
    observations.receive(NAME, &at(2), false, Some(waiting), 1200);
    let empty = "run_id:3\r\nserver_name:cairn\r\nrole:master\r\nmaster_replid:other\r\nraft_voters:1\r\n";
    observations.receive(NAME, &at(1), true, Some(empty), 1200);
    assert!(observations.watched(1200).masters[0].is_withheld && observations.is_doubted(NAME, &at(1)));
}

#[test]
fn a_replica_is_disconnected_as_soon_as_its_link_breaks() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    observations.receive(NAME, &at(2), false, Some(&info(false, "data", 3, 1)), 1200);
    assert!(!observations.watched(1300).masters[0].replicas[0].at.is_disconnected);
    observations.record_broken_link(NAME, &at(2), 1300);
    let replica = &observations.watched(1300).masters[0].replicas[0].at;
    assert!(replica.is_disconnected && !replica.is_down);
}

#[test]
fn a_replica_of_an_unrelated_master_is_down() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    for (data, master, is_down) in [("data", 1, false), ("other", 9, true), ("copy", 1, false)] {
        observations.receive(NAME, &at(2), false, Some(&info(false, data, 3, master)), 1200);
        let replicas = &observations.watched(1300).masters[0].replicas;
        assert_eq!(replicas.iter().map(|replica| replica.at.is_down).collect::<Vec<_>>(), [is_down], "{data}");
    }
}

#[test]
fn a_voter_that_was_down_during_a_reset_can_still_become_the_master() {
    for is_removed in [false, true] {
        let mut observations = observations();
        observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
        observations.receive(
            NAME,
            &at(2),
            false,
            Some(&format!("{}raft_role:follower", info(false, "data", 3, 1))),
            1100,
        );
        observations.record_broken_link(NAME, &at(2), 1200);
        observations.reset(NAME, 4000);
        let silent = if is_removed { "" } else { "10.0.0.1:2" };
        let alone = format!("server_name:cairn\r\nrole:master\r\nmaster_replid:data\r\nraft_silent_voters:{silent}");
        observations.receive(NAME, &at(1), true, Some(&alone), 60_000);
        assert!(observations.watched(60_000).masters[0].replicas.is_empty());
        assert!(observations.configured(NAME).unwrap().replicas.is_empty());
        assert_eq!(observations.is_watched(NAME, &at(2)), !is_removed);

        observations.record_broken_link(NAME, &at(1), 60_100);
        observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 61_000);
        assert_eq!(master(&observations), if is_removed { 1 } else { 2 });
    }
}

#[test]
fn a_replica_that_has_returned_empty_is_down_until_it_has_the_data() {
    let mut observations = observations();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    let waiting = info(false, "empty", 1, 1).replace("status:up", "status:down");
    observations.receive(NAME, &at(2), false, Some(&waiting), 1200);
    assert!(observations.watched(1300).masters[0].replicas[0].at.is_down);
}

#[test]
fn a_master_that_is_monitored_again_may_die_before_it_names_its_replicas() {
    let mut observations = observations();
    let configured = observations.configured(NAME).unwrap();
    observations.receive(NAME, &at(1), true, Some(&info(true, "data", 3, 2)), 1100);
    observations.receive(NAME, &at(2), false, Some(&info(false, "data", 3, 1)), 1100);
    observations.forget(NAME, 1200);
    assert!(observations.servers().is_empty());
    observations.watch(configured, 1300);
    observations.record_broken_link(NAME, &at(1), 1300);
    observations.receive(NAME, &at(2), true, Some(&info(true, "data", 4, 1)), 2200);
    assert_eq!(master(&observations), 2);
}
