use std::sync::atomic::{AtomicBool, Ordering};

use raft::{LogId, ProposalOwner, Rejection};

use super::open::LARGE_BATCH_COMMANDS;
use super::outcomes::TIMEOUT_PER_MIB_NS;
use super::sealing::Sealed;
use super::*;
use crate::refusals::{NOREPLICAS, STALLED, UNCERTAIN};

const ROUTE: Route = Route { io: 0, place: 0, generation: 0, client: 0, is_backend: false };

fn leading_shard() -> Arc<Shard> {
    let keyspace = Keyspace::new(keyspace::Settings::new([1, 2]));
    let shard = Arc::new(Shard::new(keyspace, Fence::All, Arc::from([Inbox::default()]), Arc::default()));
    shard.set_serving_state(ServingState::Leading);
    shard
}

/// Creates a leading shard of a cluster. Once the returned flag is set, the shard can redirect clients to the node that
/// serves its slots.
fn leading_shard_of_a_cluster() -> (Arc<Shard>, Arc<AtomicBool>) {
    let keyspace = Keyspace::new(keyspace::Settings::new([1, 2]));
    let shard = Arc::new(Shard::new(keyspace, Fence::closed(), Arc::from([Inbox::default()]), Arc::default()));
    let is_known = Arc::new(AtomicBool::new(false));
    let known = Arc::clone(&is_known);
    shard
        .role
        .redirect_by(Box::new(move |slot, _| known.load(Ordering::Relaxed).then(|| format!("MOVED {slot} there"))));
    shard.set_serving_state(ServingState::Leading);
    (shard, is_known)
}

fn add_write(shard: &Shard) {
    let mut staged = Staged::default();
    staged.write(0, b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
    assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Accepted);
}

fn context() -> SealContext {
    SealContext { term: 1, now_ns: 1, wall_ms: 1, wall_us: 1000, seed: 1, tick: false, is_expiry_behind: false }
}

#[test]
fn a_rejected_batch_is_not_sealed_again_before_a_tick() {
    let shard = leading_shard();
    add_write(&shard);
    let sealed = shard.seal(context()).unwrap();
    sealed.owner.rejected(Rejection::NoLease);
    assert!(shard.seal(context()).is_none(), "asking without a pause would never end");
    shard.batches.retry();
    assert!(shard.seal(context()).is_some());
}

#[test]
fn a_group_that_has_stopped_is_not_asked_again_and_again_to_remove_keys() {
    let (shard, hurried) = (leading_shard(), SealContext { is_expiry_behind: true, ..context() });
    shard.seal(hurried).unwrap().owner.rejected(Rejection::Stopping);
    assert!(shard.seal(hurried).is_none(), "the sealer would never give its thread up");
}

#[test]
fn a_rejected_batch_is_sealed_again_when_the_standing_changes() {
    let shard = leading_shard();
    add_write(&shard);
    shard.seal(context()).unwrap().owner.rejected(Rejection::NotLeader);
    shard.set_serving_state(ServingState::Leaderless);
    shard.set_serving_state(ServingState::Leading);
    assert!(shard.seal(SealContext { term: 2, ..context() }).is_some());
}

#[test]
fn what_waits_while_a_hidden_replica_leads_is_redirected_after_the_leader_transfer() {
    let (shard, is_known) = leading_shard_of_a_cluster();
    shard.batches.pause(true);
    add_write(&shard);
    shard.set_serving_state(ServingState::Leaderless);
    // This command came just after the leadership had ended.
    add_write(&shard);
    shard.set_serving_state(ServingState::Awaiting);
    add_write(&shard);
    shard.give_up_overdue(1, false);
    shard.give_up_overdue(1 + HOLD_MAX_NS + 1, false);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    is_known.store(true, Ordering::Relaxed);
    shard.set_serving_state(ServingState::Following);
    assert_eq!(shard.batches.inboxes[0].take(), "-MOVED 3432 there\r\n".repeat(3));
    let mut staged = Staged::default();
    staged.write(0, b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
    assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Refused(WriteRefusal::ReadOnly));
}

#[test]
fn what_waits_for_a_hidden_replica_in_vain_is_told_that_nobody_serves_it() {
    let (shard, _) = leading_shard_of_a_cluster();
    shard.batches.pause(true);
    add_write(&shard);
    shard.set_serving_state(ServingState::Awaiting);
    shard.give_up_overdue(1, false);
    shard.give_up_overdue(1 + AWAIT_MAX_NS + 1, false);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{}\r\n", commands::CLUSTER_DOWN));
}

#[test]
fn elsewhere_than_in_a_cluster_nothing_is_kept_for_the_next_leader() {
    let shard = leading_shard();
    shard.set_serving_state(ServingState::Leaderless);
    let mut staged = Staged::default();
    staged.write(0, b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
    assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Refused(WriteRefusal::NoReplicas));
}

/// Does what Raft and apply do: commits an entry, runs it if its sequence number follows `last`, and finishes its
/// `BatchOwner`.
fn apply(shard: &Shard, sealed: Sealed, last: &mut u64) -> Option<u64> {
    let Sealed { payload, mut owner, term, .. } = sealed;
    owner.committed(LogId { term, index: 1 });
    let mut ranges = resp::ArgumentRanges::default();
    let (header, _) = crate::entry::Reader::open(&payload, &mut ranges).unwrap();
    let follows = header.sequence == *last + 1;
    let taken = if follows { owner.take().and_then(|batch| batch.ordinal) } else { None };
    if follows {
        *last = header.sequence;
    }
    shard.record_applied(1, term, Some(*last));
    owner.finish();
    taken
}

/// A shard that has applied its first entry, so the next sequence number is known.
fn shard_with_history() -> (Arc<Shard>, u64) {
    let shard = leading_shard();
    let Sealed { mut owner, .. } = shard.seal(SealContext { tick: true, ..context() }).unwrap();
    owner.take();
    shard.record_applied(1, 1, Some(0));
    owner.finish();
    (shard, 0)
}

/// Seals a batch that is large enough to be sealed while others are in flight.
fn seal_large(shard: &Arc<Shard>) -> Sealed {
    (0..LARGE_BATCH_COMMANDS).for_each(|_| add_write(shard));
    shard.seal(context()).unwrap()
}

#[test]
fn a_small_batch_waits_for_the_answers_to_the_one_before_it() {
    let (shard, mut last) = shard_with_history();
    add_write(&shard);
    let mut first = shard.seal(context()).unwrap();
    add_write(&shard);
    first.owner.committed(LogId { term: 1, index: 2 });
    assert!(shard.seal(context()).is_none(), "it is committed, but not answered");
    apply(&shard, first, &mut last);
    assert!(shard.seal(context()).is_some());
}

#[test]
fn an_only_voter_overlaps_only_batches_that_are_half_full() {
    let (shard, _) = shard_with_history();
    shard.batches.set_alone(true);
    let _first = seal_large(&shard);
    while shard.batches.open.lock().batch.bytes() < crate::op::BATCH_BYTES_MAX / 2 {
        assert!(shard.seal(context()).is_none());
        add_write(&shard);
    }
    assert!(shard.seal(context()).is_some());
}

#[test]
fn rejected_batches_keep_the_order_of_their_first_sealing() {
    let (shard, mut last) = shard_with_history();
    let [one, two, three] = std::array::from_fn(|_| seal_large(&shard));
    // Raft rejects the first and the third batch. It accepts the second, which apply then finds out of sequence.
    one.owner.rejected(Rejection::NoLease);
    three.owner.rejected(Rejection::NoLease);
    add_write(&shard);
    shard.batches.retry();
    assert!(shard.seal(context()).is_none(), "while one is on its way nothing can be sealed behind it");
    assert_eq!(apply(&shard, two, &mut last), None);
    let again: Vec<_> = (0..4)
        .map(|_| {
            let sealed = shard.seal(context()).unwrap();
            apply(&shard, sealed, &mut last)
        })
        .collect();
    assert_eq!(again, [Some(2), Some(3), Some(4), Some(5)]);
}

#[test]
fn what_was_answered_as_uncertain_still_counts_in_the_sequence() {
    let (shard, mut last) = shard_with_history();
    let late = seal_large(&shard);
    // Raft has accepted the entry, but its outcome stays unknown for so long that its clients get an error.
    shard.give_up_overdue(UNCERTAIN_AFTER_NS + 2, false);
    let [two, three] = std::array::from_fn(|_| seal_large(&shard));
    // If the late entry's sequence number were reused, the second batch would be out of sequence and come after the
    // third.
    assert_eq!(apply(&shard, late, &mut last), None, "it is applied, for nobody");
    assert_eq!(apply(&shard, two, &mut last), Some(3));
    assert_eq!(apply(&shard, three, &mut last), Some(4));
}

#[test]
fn while_the_log_moves_clients_wait_however_slow_it_is() {
    let (shard, mut last) = shard_with_history();
    let second_ns = 1_000_000_000;
    // Each entry takes almost a minute.
    for round in 0..5 {
        let sealed = seal_large(&shard);
        add_write(&shard);
        for second in 0..50 {
            shard.give_up_overdue((round * 50 + second) * second_ns, true);
        }
        assert!(shard.batches.may_free_capacity((round + 1) * 50 * second_ns));
        assert_eq!(apply(&shard, sealed, &mut last), Some(2 + 2 * round));
        let sealed = shard.seal(SealContext { now_ns: (round + 1) * 50 * second_ns, ..context() }).unwrap();
        assert_eq!(apply(&shard, sealed, &mut last), Some(3 + 2 * round));
    }
    assert_eq!(shard.batches.inboxes[0].take(), "", "nobody was told of an error");
}

#[test]
fn a_log_that_stands_still_is_an_error_after_a_minute() {
    let (shard, _) = shard_with_history();
    let sealed = seal_large(&shard);
    add_write(&shard);
    let check = |ms: u64| {
        shard.give_up_overdue(ms * 1_000_000, true);
        shard.batches.inboxes[0].take()
    };
    assert_eq!((0..=620).map(|tenth| check(100 * tenth)).collect::<String>(), "");
    assert_eq!(check(62_200), format!("-{STALLED}\r\n"), "it was never proposed");
    assert!(!shard.batches.may_free_capacity(62_200 * 1_000_000));
    assert_eq!(check(65_200), format!("-{UNCERTAIN}\r\n").repeat(LARGE_BATCH_COMMANDS));
    drop(sealed);
}

#[test]
fn only_the_time_without_a_majority_counts() {
    let (shard, _) = shard_with_history();
    let _sealed = seal_large(&shard);
    add_write(&shard);
    (0..30).for_each(|second| shard.give_up_overdue(second * 1_000_000_000, true));
    shard.give_up_overdue(29_000_000_000 + HOLD_MAX_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    shard.give_up_overdue(29_000_000_001 + HOLD_MAX_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{NOREPLICAS}\r\n"));
}

#[test]
fn what_is_large_and_what_is_behind_it_is_given_more_time_and_keeps_its_bytes() {
    let (shard, mut last) = shard_with_history();
    let mut staged = Staged::default();
    let value = vec![b'x'; LARGE_BYTES];
    let mut raw = Vec::new();
    resp::write_command(&mut raw, [&b"SET"[..], b"n", &value]);
    staged.write(0, &raw);
    assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Accepted);
    assert!(staged.is_empty(), "the run is the batch's now");
    let large = shard.seal(context()).unwrap();
    let behind = seal_large(&shard);
    assert!(large.payload.ends_with(&raw));
    shard.give_up_overdue(UNCERTAIN_AFTER_NS + (LARGE_BYTES >> 20) as u64 * TIMEOUT_PER_MIB_NS, false);
    assert!(shard.batches.has_large_in_flight(), "another large command waits");
    assert_eq!(apply(&shard, large, &mut last), Some(2));
    assert!(!shard.batches.has_large_in_flight());
    assert_eq!(apply(&shard, behind, &mut last), Some(3));
}

/// Seals a write in term 1. Then another replica leads, and Raft drops the owner. Returns the entry.
fn deposed_with_orphan(shard: &Arc<Shard>) -> bytes::Bytes {
    add_write(shard);
    let Sealed { payload, owner, .. } = shard.seal(context()).unwrap();
    shard.set_serving_state(ServingState::Following);
    drop(owner);
    payload
}

#[test]
fn a_deposed_leader_finds_its_batch_in_the_next_leaders_log() {
    let shard = leading_shard();
    let payload = deposed_with_orphan(&shard);
    let entry = |term, payload: &[u8]| raft::CommittedEntry {
        id: LogId { term, index: 1 },
        payload: Some(bytes::Bytes::copy_from_slice(payload)),
        owner: None,
    };
    let mut entries = [entry(1, b"another entry"), entry(1, &payload), entry(2, &payload)];
    shard.adopt_orphans(&mut entries);
    assert_eq!(entries.each_ref().map(|entry| entry.owner.is_some()), [false, true, false]);
    let mut owner = entries[1].owner.take().unwrap();
    assert!(owner.take().is_some(), "apply replies to the batch's clients");
    owner.finish();
    shard.settle_earlier_terms(2);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    assert!(shard.is_idle());
}

#[test]
fn a_deposed_leader_redirects_once_a_later_term_has_replaced_its_entry() {
    let (shard, is_known) = leading_shard_of_a_cluster();
    is_known.store(true, Ordering::Relaxed);
    deposed_with_orphan(&shard);
    shard.settle_earlier_terms(1);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    shard.settle_earlier_terms(2);
    assert_eq!(shard.batches.inboxes[0].take(), "-MOVED 3432 there\r\n");
    assert!(shard.is_idle());
}

#[test]
fn an_entry_that_a_working_leader_has_lost_does_not_stop_the_shard() {
    let (shard, _) = shard_with_history();
    add_write(&shard);
    drop(shard.seal(context()).unwrap());
    shard.give_up_overdue(2 + UNCERTAIN_AFTER_NS, true);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{UNCERTAIN}\r\n"));
    add_write(&shard);
    assert!(shard.seal(context()).is_some());
}

/// Blocks a client that waits for `k`.
fn block(shard: &Shard) {
    let (raw, mut ranges) = (b"*3\r\n$5\r\nBLPOP\r\n$1\r\nk\r\n$1\r\n0\r\n", resp::ArgumentRanges::default());
    let spec = commands::resolve(resp::parse_stored(raw, &mut ranges).unwrap()).unwrap();
    let command = crate::blocked::BlockedCommand::new(ROUTE, Protocol::Resp2, 0, raw, spec, false);
    assert!(shard.block(command).is_ok());
}

fn add_push(shard: &Shard) {
    let mut staged = Staged::default();
    staged.write(0, b"*3\r\n$5\r\nRPUSH\r\n$1\r\nk\r\n$1\r\nx\r\n");
    assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Accepted);
}

#[test]
fn blocked_clients_get_an_error_when_leadership_ends() {
    let shard = leading_shard();
    block(&shard);
    shard.set_serving_state(ServingState::Leaderless);
    assert!(shard.batches.inboxes[0].take().starts_with("-UNBLOCKED force unblock"));
    assert!(!shard.blocked.is_any());
}

#[test]
fn in_a_cluster_who_waits_is_sent_on_as_soon_as_it_is_known_where() {
    let (shard, is_known) = leading_shard_of_a_cluster();
    block(&shard);
    shard.set_serving_state(ServingState::Leaderless);
    shard.give_up_overdue(1, false);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    assert!(!shard.is_idle(), "somebody has to look again");
    is_known.store(true, Ordering::Relaxed);
    shard.give_up_overdue(2, false);
    assert_eq!(shard.batches.inboxes[0].take(), "-MOVED 7629 there\r\n");
    assert!(shard.is_idle() && !shard.blocked.is_any());
    // This command finds nothing just after the earlier client was redirected.
    block(&shard);
    shard.set_serving_state(ServingState::Following);
    assert_eq!(shard.batches.inboxes[0].take(), "-MOVED 7629 there\r\n");
}

#[test]
fn in_a_cluster_a_blocked_client_keeps_its_position_or_gets_clusterdown() {
    let (shard, _) = leading_shard_of_a_cluster();
    block(&shard);
    shard.set_serving_state(ServingState::Leaderless);
    let (raw, mut ranges) = (b"*3\r\n$5\r\nRPUSH\r\n$1\r\nk\r\n$1\r\nx\r\n", resp::ArgumentRanges::default());
    let arguments = resp::parse_stored(raw, &mut ranges).unwrap();
    let (context, mut reply) = (keyspace::Context::of_entry(0, 1, 0), resp::Reply::new(Protocol::Resp2));
    // Another leader has applied this push.
    let spec = commands::resolve(arguments).unwrap();
    commands::run_write(spec, &mut shard.data.blocking().write(), arguments, &context, &mut reply);
    shard.set_serving_state(ServingState::Leading);
    let _sealed = shard.seal(SealContext { term: 2, ..self::context() }).expect("there is something for it");
    assert_eq!(shard.unblock(ROUTE.client, crate::blocked::UnblockReason::Error), UnblockOutcome::NotYet);

    let (shard, _) = leading_shard_of_a_cluster();
    block(&shard);
    shard.set_serving_state(ServingState::Leaderless);
    shard.give_up_overdue(1, false);
    shard.give_up_overdue(1 + HOLD_MAX_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), "");
    shard.give_up_overdue(2 + HOLD_MAX_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{}\r\n", commands::CLUSTER_DOWN));
}

#[test]
fn what_a_blocked_client_popped_in_a_lost_entry_is_uncertain() {
    let shard = leading_shard();
    block(&shard);
    add_push(&shard);
    let sealed = shard.seal(context()).unwrap();
    assert_eq!(shard.unblock(ROUTE.client, crate::blocked::UnblockReason::Error), UnblockOutcome::NotYet);
    drop(sealed.owner);
    assert_eq!(shard.batches.inboxes[0].take(), "", "the next leader's log may still have the entry");
    shard.give_up_overdue(2 + UNCERTAIN_AFTER_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{UNCERTAIN}\r\n").repeat(2));
    assert!(!shard.blocked.is_any());
}

#[test]
fn a_blocked_command_whose_entry_is_rejected_keeps_its_position() {
    let shard = leading_shard();
    block(&shard);
    add_push(&shard);
    shard.seal(context()).unwrap().owner.rejected(Rejection::NoLease);
    shard.give_up_overdue(2 + HOLD_MAX_NS, false);
    assert_eq!(shard.batches.inboxes[0].take(), format!("-{NOREPLICAS}\r\n"));
    // The blocked command is retried, because there may already be an element for it.
    shard.batches.retry();
    let again = shard.seal(context()).unwrap();
    assert_eq!(shard.unblock(ROUTE.client, crate::blocked::UnblockReason::Error), UnblockOutcome::NotYet);
    drop(again);
    shard.close();
    assert!(shard.batches.inboxes[0].take().starts_with("-UNCERTAIN"));
}

#[test]
fn subscribers_are_sent_whole_unless_the_previous_entry_counts() {
    let (shard, subscribers) = (shard_with_history().0, Arc::new(crate::NodeSubscribers::default()));
    shard.changes.show_to_scripts(&subscribers, &Arc::default());
    shard.formats.allow(crate::SEMANTICS_FORMAT);
    subscribers.add(commands::Subscribed::Channel, b"news");
    let add_scripts = || {
        let mut staged = Staged::default();
        for _ in 0..LARGE_BATCH_COMMANDS {
            staged.write_script(0, b"*3\r\n$4\r\nEVAL\r\n$0\r\n\r\n$1\r\n0\r\n", false, false, crate::Shortage::None);
        }
        assert_eq!(shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Accepted);
    };
    // The number of receivers that a replica knows after applying only this entry.
    let receivers = |sealed: &Sealed| {
        let mut inputs = crate::scripts::ScriptInputs::default();
        inputs.apply(crate::entry::split_trailer(&sealed.payload).unwrap().1.unwrap()).unwrap();
        crate::CountSubscribers::receivers(&*inputs.subscribers, b"news", false)
    };
    let seal_after_dry_run = || {
        add_scripts();
        let sealed = shard.seal(context()).unwrap();
        shard.batches.open.lock().is_evaluating = false;
        sealed
    };
    let first = seal_after_dry_run();
    assert_eq!(receivers(&first), 1);
    let bytes = first.payload.len();
    apply(&shard, first, &mut 0);
    let second = seal_after_dry_run();
    assert_eq!(receivers(&second), 0);
    second.owner.rejected(Rejection::NoLease);
    shard.batches.retry();
    let again = shard.seal(context()).unwrap();
    assert_eq!((receivers(&again), again.payload.len()), (1, bytes));
}

#[test]
fn a_key_that_has_changed_many_times_is_checked_once() {
    let shard = leading_shard();
    shard.resume_blocked();
    let run = |line: &str, action: &mut dyn FnMut(&'static commands::Spec, resp::Arguments<'_>)| {
        let (mut raw, mut ranges) = (Vec::new(), resp::ArgumentRanges::default());
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        let arguments = resp::parse_stored(&raw, &mut ranges).unwrap();
        action(commands::resolve(arguments).unwrap(), arguments);
    };
    for client in 1..=3 {
        run("BLPOP list 0", &mut |spec, arguments| {
            let route = Route { client, ..ROUTE };
            let command = crate::blocked::BlockedCommand::new(route, Protocol::Resp2, 0, arguments.raw(), spec, false);
            shard.block(command).unwrap();
        });
    }
    let mut keyspace = Keyspace::new(keyspace::Settings::new([1, 2]));
    run("RPUSH list element", &mut |spec, arguments| {
        let context = keyspace::Context::of_entry(0, 0, 0);
        commands::run_write(spec, &mut keyspace, arguments, &context, &mut resp::Reply::new(Protocol::Resp2));
    });
    assert_eq!(shard.ready(&vec![(0, Box::from(*b"list")); 3], &keyspace).len(), 1);
}
