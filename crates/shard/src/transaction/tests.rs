//! Tests of workspaces, validation, the transaction table and the lock queue. The simulator tests the protocol.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keyspace::{Context, Keyspace, Settings};
use resp::{ArgumentRanges, Protocol, Reply};
use slot::{Slot, SlotSet};

use super::codec::Field;
use super::part::{Operation, Part};
use super::queue::{ClaimState, LockQueue};
use super::step::LogStep;
use super::table::{Commit, TransactionTable};
use super::{KeySet, TransactionId};
use crate::exactly_once::RequestId;
use crate::fence::Fence;
use crate::state::data::Data;
use crate::workspace::{KeyRefusal, Workspace};

const NOW_MS: u64 = 1000;
const LEASE: Duration = Duration::from_secs(1);

fn id(number: u8) -> TransactionId {
    TransactionId { deciding_shard: 7, request: RequestId::from_bytes([number; RequestId::BYTES]) }
}

fn operation(line: &str) -> Operation {
    let mut raw = Vec::new();
    resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
    let (protocol, raw) = (Protocol::Resp2, raw.into());
    Operation { database: 0, protocol, is_in_script: false, is_trial: false, event: None, raw }
}

fn text(reply: Reply) -> String {
    String::from_utf8(reply.into_bytes()).unwrap().trim_end().replace("\r\n", " ")
}

/// Runs a command outside of any transaction.
fn apply(data: &mut Data, line: &str) -> String {
    let (operation, mut ranges, mut reply) = (operation(line), ArgumentRanges::default(), Reply::new(Protocol::Resp2));
    let (spec, arguments) = operation.parse(&mut ranges).unwrap();
    commands::run_write(spec, &mut data.keyspace, arguments, &Context::of_entry(0, NOW_MS, 0), &mut reply);
    data.keyspace.take_effects();
    text(reply)
}

fn data(lines: &[&str]) -> Data {
    let mut data = Data::new(Keyspace::new(Settings::new([1, 2])), Fence::All);
    lines.iter().for_each(|line| drop(apply(&mut data, line)));
    data
}

fn run(workspace: &mut Workspace, data: &Data, operation: &Operation) -> Result<String, KeyRefusal> {
    let (mut ranges, mut reply) = (ArgumentRanges::default(), Reply::new(Protocol::Resp2));
    let command = operation.parse(&mut ranges).unwrap();
    workspace.open_keys_of(data, 0, command, true)?;
    workspace.run(operation, command, &mut reply).unwrap();
    Ok(text(reply))
}

fn part(data: &Data, lines: &[&str]) -> Part {
    let mut workspace = Workspace::new(data, NOW_MS, 3, keyspace::Semantics::V2);
    lines.iter().for_each(|line| drop(run(&mut workspace, data, &operation(line)).unwrap()));
    workspace.into_part()
}

fn prepare(data: &mut Data, number: u8, lines: &[&str]) {
    let part = part(data, lines);
    data.transactions.prepare(id(number), 1500, part, &mut data.keyspace);
}

fn keys(names: &[&'static str]) -> KeySet {
    KeySet::Named(names.iter().map(|name| Bytes::from(*name)).collect())
}

#[test]
fn a_workspace_keeps_its_changes_to_itself() {
    let mut data = data(&["RPUSH list a", "SET n 1"]);
    let mut workspace = Workspace::new(&data, NOW_MS, 3, keyspace::Semantics::V2);
    let trial = Operation { is_trial: true, ..operation("INCR n") };
    let steps = [(trial, ":2"), (operation("GET n"), "$1 1"), (operation("LPOP none"), "$-1")];
    for (operation, reply) in steps {
        assert_eq!(run(&mut workspace, &data, &operation).unwrap(), reply);
    }
    assert!(!workspace.needs_entry());
    assert_eq!(run(&mut workspace, &data, &operation("RPUSH list b")).unwrap(), ":2");
    assert_eq!(apply(&mut data, "LLEN list"), ":1");
    let part = workspace.into_part();
    assert_eq!((part.writes.len(), part.keys()), (1, keys(&["list", "n", "none"])));
}

#[test]
fn a_part_is_valid_until_one_of_its_keys_changes() {
    let changes = [("SET other 1", true), ("SET read 1", false), ("DEL written", false), ("SET absent 1", false)];
    for (change, stays_valid) in changes {
        let mut data = data(&["SET read 1", "SET written 1"]);
        let part = part(&data, &["GET read", "INCR written", "GET absent"]);
        let all = Workspace::with_all_keys(&data, NOW_MS, 3, keyspace::Semantics::V2).unwrap().into_part();
        assert!(part.is_valid(&data) && all.is_valid(&data));
        apply(&mut data, change);
        assert_eq!((part.is_valid(&data), all.is_valid(&data)), (stays_valid, false), "{change}");
    }
}

#[test]
fn a_locked_key_is_not_used_expired_or_migrated() {
    let mut data = data(&["SET key 1 PX 5"]);
    let earlier = part(&data, &["GET key"]);
    prepare(&mut data, 1, &["INCR key"]);
    assert!(!earlier.is_valid(&data));
    assert_eq!(
        run(&mut Workspace::new(&data, NOW_MS, 3, keyspace::Semantics::V2), &data, &operation("GET key")),
        Err(KeyRefusal::Conflict)
    );
    assert!(Workspace::with_all_keys(&data, NOW_MS, 3, keyspace::Semantics::V2).is_err());
    let mut slots = SlotSet::new();
    slots.insert(Slot::of_key(b"other"));
    assert!(data.may_close(&slots));
    slots.insert(Slot::of_key(b"key"));
    assert!(!data.may_close(&slots));
    assert_eq!(data.keyspace.remove_expired(2 * NOW_MS, 10), 0);

    assert!(data.transactions.finish(id(2), &mut data.keyspace).is_none());
    assert!(data.transactions.finish(id(1), &mut data.keyspace).is_some());
    assert!(data.may_close(&slots));
    assert_eq!(data.keyspace.remove_expired(2 * NOW_MS, 10), 1);
}

#[test]
fn the_last_slots_stay_until_the_commits_are_forgotten() {
    let mut data = data(&[]);
    data.transactions.commit(id(1), Commit { time_ms: NOW_MS, participants: vec![9] });
    assert!(!data.may_close(&SlotSet::all()));
    data.transactions.forget(&[id(1)]);
    assert!(data.may_close(&SlotSet::all()));
}

#[test]
fn a_snapshot_keeps_locks_and_commits() {
    let (mut before, mut after) = (data(&["SET key 1 PX 5"]), data(&["SET key 1 PX 5"]));
    assert!(before.transactions.encode().is_empty());
    prepare(&mut before, 1, &["INCR key", "GET absent"]);
    before.transactions.commit(id(2), Commit { time_ms: NOW_MS, participants: vec![8, 9] });
    let encoded = before.transactions.encode();
    let table = TransactionTable::decode(&encoded, &mut after.keyspace).unwrap();
    assert_eq!((table.encode(), table.commits()), (encoded.clone(), before.transactions.commits()));
    assert!(table.is_locked(Some(b"absent")) && !table.is_locked(Some(b"other")));
    assert_eq!(after.keyspace.remove_expired(2 * NOW_MS, 10), 0);
    assert!((0..encoded.len()).all(|end| TransactionTable::decode(&encoded[..end], &mut data(&[])).is_none()));
}

#[test]
fn a_damaged_step_is_refused_or_decodes_to_its_own_bytes() {
    let part = part(&data(&["SET key 1"]), &["INCR key", "GET absent"]);
    let steps = [
        LogStep::Prepare { id: id(1), timeout_ms: 5, part: part.clone() },
        LogStep::Commit { id: id(1), participants: vec![8], finished: vec![id(2)], part },
        LogStep::Finish { id: id(1), is_committed: true },
        LogStep::Forget(vec![id(1), id(2)]),
        LogStep::CacheScript(Bytes::from("return 1")),
    ];
    for encoded in steps.iter().map(Field::encode) {
        let recode = |bytes: &[u8]| LogStep::decode(Bytes::copy_from_slice(bytes)).map(|step| step.encode());
        assert_eq!(recode(&encoded).as_ref(), Some(&encoded));
        for at in 0..encoded.len() {
            assert_eq!(recode(&encoded[..at]), None);
            for bit in 0..8 {
                let mut damaged = encoded.clone();
                damaged[at] ^= 1 << bit;
                assert!(recode(&damaged).is_none_or(|bytes| bytes == damaged), "bit {bit} of byte {at}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn claims_are_granted_in_the_order_of_arrival() {
    let queue = Arc::new(LockQueue::default());
    queue.lock(id(1), keys(&["a"]));
    let (read, first) = (queue.queue_read(keys(&["a"])), queue.queue_reservation(keys(&["a", "b"]), 9 * LEASE));
    let second = queue.queue_reservation(keys(&["b"]), 9 * LEASE);
    assert_matches!(read.wait().await, ClaimState::Waiting(age) if !age.is_zero());
    assert!(queue.try_reserve(keys(&["b"]), LEASE, None).is_none(), "a new transaction passes nobody");
    assert!(queue.try_reserve(keys(&["c"]), LEASE, None).is_some());

    queue.unlock(id(1));
    assert_ne!(first.wait().await, ClaimState::Granted);
    assert_eq!(read.wait().await, ClaimState::Granted);
    drop(read);
    assert_eq!(first.wait().await, ClaimState::Granted);
    assert_ne!(second.wait().await, ClaimState::Granted);
    drop(first);
    assert_eq!(second.wait().await, ClaimState::Granted);
    drop(second);
    assert!(!queue.is_any());
}

#[tokio::test(start_paused = true)]
async fn a_reservation_ends_with_its_lease_and_a_lock_does_not() {
    let queue = Arc::new(LockQueue::default());
    let reservation = queue.queue_reservation(KeySet::All, LEASE);
    assert_eq!(reservation.wait().await, ClaimState::Granted);
    queue.lock(id(1), keys(&["locked"]));
    let [reserved, locked] = ["reserved", "locked"].map(|key| queue.queue_write(keys(&[key])));
    assert_eq!(queue.queue_read(keys(&["reserved"])).wait().await, ClaimState::Granted);
    assert_ne!(reserved.wait().await, ClaimState::Granted);
    tokio::time::sleep(1000 * LEASE).await;
    assert_eq!(reserved.wait().await, ClaimState::Granted);
    assert_ne!(locked.wait().await, ClaimState::Granted);
}
