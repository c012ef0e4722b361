use super::compat::VERSION;
use super::*;
use crate::upgrade::formats::Formats;

fn member(replica: u64) -> Member {
    let client_address = format!("127.0.0.1:{replica}");
    Member {
        replica: ReplicaId(replica),
        node: NodeId([7; 20]),
        peer_address: "127.0.0.1:1".into(),
        client_address,
        is_vote_only: false,
    }
}

fn identity() -> Identity {
    Identity { group: GroupId(9), replica: ReplicaId(3), hash_key: [1, 2], initial_voters: vec![member(3), member(4)] }
}

#[test]
fn requests_come_back_as_they_were_and_cuts_are_noticed() {
    let join = Request::Join { member: member(5) };
    let leads = Request::Leads { group: GroupId(8), term: 7, node: NodeId([6; 20]) };
    let transfer_leader = Request::TransferLeader { group: GroupId(1), to: ReplicaId(2) };
    let failed = vec![topology::NodeId([1; 20]), topology::NodeId([2; 20])];
    let silent = Request::Failed(FailedNodes { cluster: GroupId(4), term: 3, failed });
    let come = Request::InviteToJoin("127.0.0.1:17001".to_owned());
    let here = Request::NodeAddress(GroupId(4), NodeId([8; 20]), "127.0.0.1:17002".to_owned());
    for request in [
        Request::Probe,
        Request::Bootstrap(identity()),
        join,
        Request::ReadIndex(GroupId(9)),
        Request::Offsets(GroupId(9)),
        Request::ReplicaLog { group: GroupId(9), replica: ReplicaId(4) },
        Request::Truncated { group: GroupId(9), replica: ReplicaId(4) },
        Request::Hello,
        leads,
        come,
        here,
        transfer_leader,
        silent,
        Request::Stopping(NodeId([9; 20])),
        Request::Running(NodeId([9; 20])),
        Request::Store { group: GroupId(4), index: 9 },
        Request::Knows(GroupId(4), NodeId([8; 20])),
        Request::IsMember(GroupId(4), ReplicaId(7)),
        Request::Formats,
        Request::Process,
        Request::AddressOf(GroupId(4), NodeId([8; 20])),
        Request::Acknowledged { group: GroupId(4), voters: vec![(ReplicaId(7), LogId { term: 2, index: 9 })] },
        Request::LastAcknowledged { group: GroupId(4), replica: ReplicaId(7) },
        Request::FunctionsVersion(GroupId(4)),
        Request::SlotBytes(GroupId(4), "0-5 7".to_owned()),
        Request::CheckCapacity(GroupId(4), 1 << 40),
        Request::UsersVersion,
        Request::ModulesVersion,
        Request::Health(GroupId(4)),
        Request::FreeMemory,
        Request::Candidacy,
        Request::ReadableShards,
        Request::ReadPoint { group: GroupId(1), replica: ReplicaId(2), advances_clock: true },
        Request::MissedChanges { group: GroupId(3), users_version: 4 },
        Request::SecondMaster { group: GroupId(4), sender: "10.0.0.1:6379".to_owned(), leads: true },
        Request::SeekMember(Survivor {
            cluster: Some(GroupId(4)),
            client_address: "10.0.0.1:6379".to_owned(),
            peer_address: "10.0.0.1:16379".to_owned(),
            is_cut_off: true,
            member_hostname: "two.example".to_owned(),
        }),
        Request::MayBootstrap,
        Request::HasEntry { group: GroupId(4), entry: LogId { term: 2, index: 3 } },
        Request::ProbeNodes(vec![NodeId([1; 20]), NodeId([2; 20])]),
        Request::Check { group: GroupId(4), id: 5, version: 1, query: shard::CheckQuery::Keys(vec![6, 7]) },
        Request::Membership { group: GroupId(4), index: 9 },
        Request::Profile,
        Request::Recoveries(GroupId(1), NodeId([2; 20])),
        Request::Promote(GroupId(4)),
    ] {
        let bytes = request.encode();
        assert_eq!(Request::decode(&bytes), Some(request));
        assert!((0..bytes.len()).all(|cut| Request::decode(&bytes[..cut]).is_none()));
    }
}

#[test]
fn answers_come_back_as_they_were_and_cuts_are_noticed() {
    let node = NodeId([1; 20]);
    let held = |state| {
        let held = ReplicaLog { replica: ReplicaId(3), state, counts_on_asker: true };
        Answer::ReplicaLog { node, held: Some(held), is_empty: false }
    };
    let answers = [
        Answer::Node { node, group: None },
        Answer::Node { node, group: Some(GroupId(5)) },
        Answer::Accepted(None),
        Answer::Accepted(Some(identity())),
        Answer::AskAt("127.0.0.1:17000".into()),
        Answer::NotNow,
        Answer::Recoveries(Recoveries {
            meta_generation: 1,
            meta_replica: Some(ReplicaId(2)),
            shards: vec![(GroupId(3), 4)],
        }),
        Answer::Profile(Profile { priority: 7, is_announced: false, host: "a".into(), port: 8, serving_term: 9 }),
        Answer::Refused("no".into()),
        Answer::Removed,
        Answer::Index(7),
        Answer::ReadableShards { zone: "a".to_owned(), groups: vec![GroupId(2)] },
        Answer::ReadPoint(shard::ReadPoint { index: 1, term: 2, time_ms: 3 }),
        Answer::Candidacy(Candidacy {
            min_replicas: 1,
            unfit_groups: vec![GroupId(3)],
            preferred_groups: vec![GroupId(4)],
        }),
        Answer::MissedChanges {
            users: Some((4, b"user ann on\n".to_vec())),
            settings: vec![config::SharedValue { name: "timeout".into(), value: "5".into(), version: 6 }],
        },
        Answer::SecondMaster { address: "10.0.0.1:6379".to_owned(), serves: true },
        Answer::ReachedNodes(vec![NodeId([2; 20])]),
        Answer::Health {
            capacity_bytes: 7,
            data_bytes: 8,
            load_bytes_max: Some(9),
            quota: Some(shard::WriteQuota { bytes: Some(10), is_behind: true }),
            report: shard::VoterReport { is_fit: true, unreached_count: 2 },
        },
        Answer::Check(shard::CheckReply::Digest(7, Some("damaged".into()), Some(ReplicaId(3)))),
        Answer::Check(shard::CheckReply::Buckets([7, 8].into())),
        Answer::Check(shard::CheckReply::Keys(vec![shard::KeyDigest { database: 1, name: b"key".into(), digest: 2 }])),
        Answer::Offsets(vec![(node, 7), (NodeId([2; 20]), 8)]),
        Answer::Cluster { node, cluster: GroupId(3), nodes: 2, joining: true },
        Answer::ReplicaLog { node, held: None, is_empty: true },
        held(LogState::Complete { leads: true }),
        Answer::Formats(NodeFormats { reads: Formats::of([1, 2, 3, 4]), holds: true }),
        Answer::Process { node, run: 7 },
        Answer::Acknowledged(None),
        Answer::Acknowledged(Some(LogId { term: 2, index: 9 })),
        held(LogState::PossiblyTruncated { last: None }),
        held(LogState::PossiblyTruncated { last: Some(LogId { term: 2, index: 9 }) }),
    ];
    for answer in answers {
        let bytes = answer.encode();
        assert_eq!(Answer::decode(&bytes), Some(answer));
        assert!((0..bytes.len()).all(|cut| Answer::decode(&bytes[..cut]).is_none()));
    }
}

#[test]
fn not_now_is_an_empty_address_as_released_nodes_write_it() {
    assert_eq!(Answer::NotNow.encode(), Bytes::from_static(&[MARK, VERSION, 2, 0, 0]));
}

#[test]
fn released_nodes_read_a_removal_as_a_refusal() {
    assert_eq!(Answer::Removed.encode()[..3], Answer::Refused(String::new()).encode()[..3]);
}

#[test]
fn a_record_is_empty_whole_or_refused() {
    assert_eq!(Identity::decode(b""), Ok(None));
    assert_eq!(Identity::decode(&identity().encode()), Ok(Some(identity())));
    assert!(Identity::decode(b"\xfe\x02junk").is_err());
}
