use super::*;

fn command(client: u64, line: &str) -> BlockedCommand {
    let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
    resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
    let spec = commands::resolve(resp::parse_stored(&raw, &mut ranges).unwrap()).unwrap();
    BlockedCommand::new(
        Route { io: 0, place: 0, generation: 0, client, is_backend: false },
        Protocol::Resp2,
        0,
        &raw,
        spec,
        false,
    )
}

fn waiting(lines: &[&str]) -> BlockedCommands {
    let mut blocked = BlockedCommands::default();
    blocked.lead(true);
    for (client, line) in (1..).zip(lines) {
        assert!(blocked.block(command(client, line)).is_ok());
    }
    blocked
}

#[test]
fn blocked_commands_keep_their_arrival_order() {
    let mut blocked = waiting(&["BLPOP a b 0", "BRPOP b 0", "BLMOVE b a LEFT LEFT 0"]);
    assert_eq!(blocked.launchable(0, b"b", 9, |_| true), [1, 2, 3]);
    assert_eq!(blocked.launchable(0, b"b", 2, |wants| wants == ValueType::List), [1, 2]);
    assert!(blocked.launchable(0, b"b", 9, |wants| wants == ValueType::Stream).is_empty());
    // BLMOVE does not wait for its destination list.
    assert_eq!(blocked.launchable(0, b"a", 9, |_| true), [1]);
    assert!(blocked.launch(1).is_some() && blocked.launch(1).is_none());
    assert_eq!(blocked.launchable(0, b"b", 9, |_| true), [2, 3]);
    assert!(blocked.put_back(1).is_none());
    assert_eq!(blocked.launchable(0, b"b", 9, |_| true), [1, 2, 3]);
    assert_eq!(blocked.key_counts(), (2, 0));
}

#[test]
fn a_denied_command_is_not_launched_and_the_next_one_takes_its_turn() {
    let mut blocked = waiting(&["BLPOP a 0", "BLPOP a 0", "BLPOP b 0", "BLPOP b 0"]);
    let revoked = || Revoked { error: "NOPERM".to_owned(), log: Box::new(|_| ()) };
    blocked.check = Some(Arc::new(move |client, _, _, _| (client % 2 == 1).then(revoked)));
    assert_eq!(blocked.launchable(0, b"a", 1, |_| true), [2]);
    assert!(blocked.make_due(3) && !blocked.admit(3));
    let denied: Vec<_> = blocked.take_denied().into_iter().map(|it| (it.command.route.client, it.successors)).collect();
    assert_eq!(denied, [(1, vec![]), (3, vec![4])]);
    assert!(blocked.launch(2).is_some() && blocked.launch(4).is_some() && blocked.len() == 2);
}

#[test]
fn who_is_in_flight_leaves_with_the_outcome() {
    let mut blocked = waiting(&["BLPOP a 0", "BLPOP a 0"]);
    blocked.launch(1);
    assert!(matches!(blocked.withdraw(1, UnblockReason::Timeout, true), Withdrawn::InFlight));
    assert!(blocked.dismiss(|_| true).iter().all(|command| command.route.client == 2));
    let (left, reason) = blocked.put_back(1).unwrap();
    assert_eq!(left.reply_when_unblocked(reason).unwrap(), b"*-1\r\n");
    assert!(matches!(blocked.withdraw(1, UnblockReason::ClientGone, true), Withdrawn::NotThere));
    assert_eq!((blocked.len(), blocked.key_counts()), (0, (0, 0)));
}

#[test]
fn nobody_waits_for_a_pop_where_another_replica_leads() {
    let mut blocked = waiting(&[]);
    blocked.lead(false);
    assert!(blocked.block(command(1, "BLPOP a 0")).is_err());
    let stale = BlockedCommand { stale: true, ..command(2, "XREAD BLOCK 0 STREAMS a 0") };
    assert!(blocked.block(stale).is_ok());
    blocked.close();
    assert!(blocked.block(BlockedCommand { stale: true, ..command(3, "XREAD BLOCK 0 STREAMS a 0") }).is_err());
}

#[test]
fn consumers_of_groups_hear_of_deletions() {
    let blocked =
        waiting(&["XREADGROUP GROUP g c BLOCK 0 STREAMS a b > >", "BZPOPMIN a 0", "XREAD BLOCK 0 STREAMS a 0"]);
    assert_eq!(blocked.key_counts(), (2, 2));
    assert!(blocked.is_waited_for(0, b"a", false) && !blocked.is_waited_for(0, b"b", false));
    assert!(!blocked.is_waited_for(1, b"a", true));
}

#[test]
fn a_command_that_awaits_a_redirect_is_not_launched_without_a_leader() {
    let mut blocked = waiting(&["BLPOP a 0", "BLPOP b 0", "BLPOP a 0"]);
    assert!(blocked.make_due(1) && blocked.launch(3).is_some());
    assert!(blocked.lead(false) && !blocked.lead(false));
    assert!(blocked.has_awaiting_redirect() && !blocked.make_due(1));
    assert!(blocked.block_or_await_redirect(command(4, "BLPOP b 0")).is_ok());
    let [a, b] = [b"a", b"b"].map(|key| Slot::of_key(key));
    assert_eq!(blocked.slots_awaiting_redirect(), BTreeSet::from([a, b]));
    assert_eq!(blocked.dismiss_awaiting_redirect(|slot| slot == b).len(), 2);
    assert!(blocked.dismiss_overdue(5, 10).is_empty() && blocked.dismiss_overdue(15, 10).is_empty());
    assert!(blocked.lead(true) && blocked.make_due(1));
    assert!(blocked.dismiss_overdue(16, 10).is_empty() && blocked.dismiss_awaiting_redirect(|_| true).is_empty());
    assert!(blocked.lead(false) && blocked.dismiss_overdue(20, 10).is_empty());
    let left: Vec<u64> = blocked.dismiss_overdue(31, 10).iter().map(|command| command.route.client).collect();
    assert_eq!(left, [1], "one is in flight");
}

#[test]
fn a_launch_checks_its_client_once() {
    let mut blocked = waiting(&["BLPOP a 0"]);
    let checks = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let checked = Arc::clone(&checks);
    blocked.check = Some(Arc::new(move |client, _, _, _| {
        checked.lock().push(client);
        None
    }));
    assert_eq!(blocked.launchable(0, b"a", 1, |_| true), [1]);
    assert!(blocked.launch(1).is_some());
    assert_eq!(*checks.lock(), [1]);
}
