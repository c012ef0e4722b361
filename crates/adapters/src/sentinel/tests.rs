//! The expected fields and their order come from redis-server 7.0 with `--sentinel`.

use resp::{ArgumentRanges, Protocol, parse_stored, write_command};

use super::*;

fn instance(port: u16) -> Instance {
    Instance {
        host: "127.0.0.1".to_owned(),
        port,
        run_id: port.to_string().repeat(10)[..40].to_owned(),
        ..Instance::default()
    }
}

fn watched(master: u16, replica: u16) -> SentinelState {
    let replica = Replica {
        at: instance(replica),
        follows: true,
        master: ("127.0.0.1".to_owned(), master),
        offset: 850,
        priority: 100,
        is_announced: true,
    };
    let rules = MasterSettings { down_after_ms: 1000, failover_timeout_ms: 10_000, ..MasterSettings::default() };
    let mymaster = Master {
        name: "mymaster".to_owned(),
        at: instance(master),
        replicas: vec![replica],
        sentinels: vec![PeerSentinel { at: instance(2112) }],
        rules,
        votes: Some(Votes { total: 3, remaining: 2, has_candidate: true, lacks_replicas: false }),
        ..Master::default()
    };
    SentinelState { id: "1".repeat(40), epoch: 0, masters: vec![mymaster] }
}

/// Runs a command line. Returns the reply as redis-cli prints it without a terminal, and the request if there is one.
fn ask(watched: &SentinelState, line: &str) -> (String, Option<SentinelRequest>) {
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::default());
    write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
    let mut reply = Reply::new(Protocol::Resp2);
    let request = run(watched, parse_stored(&bytes, &mut ranges).unwrap(), &mut reply);
    let text = String::from_utf8(reply.into_bytes()).unwrap();
    let is_shown = |line: &&str| !line.starts_with(['$', '*']);
    (text.split("\r\n").filter(is_shown).collect::<Vec<_>>().join(" ").trim_end().to_owned(), request)
}

#[test]
fn masters_and_their_servers_have_the_fields_of_redis() {
    let watched = watched(2171, 2172);
    let id = |port: u16| port.to_string().repeat(10);
    let shared = "link-pending-commands 0 link-refcount 1 last-ping-sent 0 last-ok-ping-reply 0 last-ping-reply 0 \
                  down-after-milliseconds 1000";
    let master = format!(
        "name mymaster ip 127.0.0.1 port 2171 runid {} flags master {shared} info-refresh 0 role-reported master \
         role-reported-time 0 config-epoch 0 num-slaves 1 num-other-sentinels 1 quorum 2 failover-timeout 10000 parallel-syncs 1",
        id(2171)
    );
    let replica = format!(
        "name 127.0.0.1:2172 ip 127.0.0.1 port 2172 runid {} flags slave {shared} info-refresh 0 role-reported slave \
         role-reported-time 0 master-link-down-time 0 master-link-status ok master-host 127.0.0.1 master-port 2171 \
         slave-priority 100 slave-repl-offset 850 replica-announced 1",
        id(2172)
    );
    let sentinel = format!(
        "name {0} ip 127.0.0.1 port 2112 runid {0} flags sentinel {shared} last-hello-message 0 voted-leader ? \
         voted-leader-epoch 0",
        id(2112)
    );
    for (line, expected) in [
        ("sentinel masters", master.as_str()),
        ("SENTINEL MASTER mymaster", &master),
        ("sentinel primary mymaster", &master),
        ("sentinel replicas mymaster", &replica),
        ("sentinel slaves mymaster", &replica),
        ("sentinel sentinels mymaster", &sentinel),
        ("sentinel get-master-addr-by-name mymaster", "127.0.0.1 2171"),
        ("sentinel get-master-addr-by-name nope", ""),
        ("sentinel master nope", "-ERR No such master with that name"),
        ("sentinel failover nope", "-ERR No such master with that name"),
        ("sentinel ckquorum mymaster", "+OK 2 usable Sentinels. Quorum and failover authorization can be reached"),
        ("sentinel foo", "-ERR unknown subcommand 'foo'. Try SENTINEL HELP."),
        ("sentinel master", "-ERR wrong number of arguments for 'sentinel|master' command"),
        ("sentinel", "-ERR wrong number of arguments for 'sentinel' command"),
        ("sentinel set mymaster quorum", "-ERR wrong number of arguments for 'sentinel|set' command"),
        ("sentinel is-master-down-by-addr 127.0.0.1 2171 0 *", ":0 :0"),
        ("sentinel monitor mymaster 127.0.0.1 1 2", "-ERR Duplicate master name."),
        ("sentinel monitor other 127.0.0.1 1 0", "-ERR Quorum must be 1 or greater."),
    ] {
        assert_eq!(ask(&watched, line), (expected.to_owned(), None), "{line}");
    }
}

#[test]
fn what_changes_something_is_a_request() {
    let mut watched = watched(2171, 2172);
    let name = || "mymaster".to_owned();
    for (line, expected) in [
        ("sentinel failover mymaster", SentinelRequest::Failover(name())),
        ("sentinel remove mymaster", SentinelRequest::Remove(name())),
        ("sentinel reset my*", SentinelRequest::Reset(b"my*".to_vec())),
        ("sentinel flushconfig", SentinelRequest::Flush),
        ("sentinel set mymaster quorum 3", SentinelRequest::Set(name(), vec![("quorum".to_owned(), "3".to_owned())])),
        ("sentinel config get announce-ip", SentinelRequest::ShowSettings(vec!["announce-ip".to_owned()])),
        (
            "sentinel monitor other 127.0.0.1 7 2",
            SentinelRequest::Monitor { name: "other".to_owned(), host: "127.0.0.1".to_owned(), port: 7, quorum: 2 },
        ),
    ] {
        assert_eq!(ask(&watched, line), (String::new(), Some(expected)), "{line}");
    }
    watched.masters[0].replicas[0].at.is_down = true;
    let refused = ask(&watched, "sentinel failover mymaster");
    assert_eq!(refused, ("-NOGOODSLAVE No suitable replica to promote".to_owned(), None));
}

#[test]
fn ckquorum_is_ok_only_if_the_master_can_be_replaced() {
    let votes =
        |total, remaining, has_candidate| Some(Votes { total, remaining, has_candidate, lacks_replicas: false });
    for (votes, expected) in [
        (votes(5, 3, true), "+OK 2 usable"),
        (votes(5, 2, true), "2 of its 5 voters"),
        (votes(3, 1, true), "1 of its 3 voters"),
        (votes(1, 0, false), "only voter"),
        (votes(3, 2, false), "replica-priority"),
        (None, "not a server of Cairn"),
    ] {
        let mut watched = watched(2171, 2172);
        watched.masters[0].votes = votes;
        let (reply, _) = ask(&watched, "sentinel ckquorum mymaster");
        assert!(reply.contains(expected), "{reply}");
        assert_eq!(reply.starts_with("-NOQUORUM 2 usable Sentinels. "), !expected.starts_with('+'), "{reply}");
    }
}

#[test]
fn ckquorum_counts_no_sentinel_that_does_not_answer() {
    let mut watched = watched(2171, 2172);
    watched.masters[0].sentinels[0].at.is_disconnected = true;
    assert!(ask(&watched, "sentinel ckquorum mymaster").0.contains(" 1 usable Sentinels"));
}

#[test]
fn a_replica_can_be_unlisted_and_never_promoted() {
    let mut watched = watched(2171, 2172);
    watched.masters[0].replicas[0].priority = 0;
    assert!(ask(&watched, "sentinel replicas mymaster").0.contains(" slave-priority 0 "));
    assert!(ask(&watched, "sentinel failover mymaster").0.starts_with("-NOGOODSLAVE"));
    watched.masters[0].replicas[0].is_announced = false;
    assert_eq!(ask(&watched, "sentinel replicas mymaster").0, "");
}

#[test]
fn a_new_master_is_announced_as_redis_does() {
    let (before, mut after) = (watched(2171, 2172), watched(2172, 2171));
    after.epoch = 1;
    let told = |before: &SentinelState, after: &SentinelState| {
        events(before, after).into_iter().map(|event| (event.channel, event.message)).collect::<Vec<_>>()
    };
    let of = |text: &str| text.to_owned();
    assert_eq!(
        told(&before, &after),
        [
            ("+new-epoch", of("1")),
            ("+selected-slave", of("slave 127.0.0.1:2172 127.0.0.1 2172 @ mymaster 127.0.0.1 2171")),
            ("+promoted-slave", of("slave 127.0.0.1:2172 127.0.0.1 2172 @ mymaster 127.0.0.1 2171")),
            ("+failover-end", of("master mymaster 127.0.0.1 2171")),
            ("+switch-master", of("mymaster 127.0.0.1 2171 127.0.0.1 2172")),
            ("+slave", of("slave 127.0.0.1:2171 127.0.0.1 2171 @ mymaster 127.0.0.1 2172")),
        ]
    );
    assert_eq!(told(&after, &after), []);
    let mut down = after.clone();
    down.masters[0].at.is_down = true;
    assert_eq!(told(&after, &down), [("+sdown", of("master mymaster 127.0.0.1 2172"))]);
    assert_eq!(told(&down, &after), [("-sdown", of("master mymaster 127.0.0.1 2172"))]);
    assert_eq!(told(&SentinelState::default(), &before)[0].0, "+monitor");
}
