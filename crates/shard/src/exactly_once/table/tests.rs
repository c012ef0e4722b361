use keyspace::Random;

use super::*;

const UNKNOWN: &[u8] = b"!1\r\nu\r\n";

fn request(number: u32, sequence: u64, deadline_ms: u64) -> RequestId {
    RequestId { session: SessionId { proxy: 7, number }, sequence, deadline_ms }
}

/// Runs a command if the table admits it.
fn run(table: &mut ReplyTable, id: RequestId, index: u32, now_ms: u64, reply: &[u8]) -> bool {
    table.remove_expired(now_ms);
    let is_admitted = table.admit(id, index, now_ms);
    if is_admitted {
        table.record(id, reply);
    }
    is_admitted
}

fn close(table: &mut ReplyTable, id: RequestId, now_ms: u64) -> RequestState {
    table.remove_expired(now_ms);
    table.close(id, now_ms);
    table.state(id, now_ms)
}

#[test]
fn a_closed_request_has_its_replies_and_runs_nothing_more() {
    let (mut table, id) = (ReplyTable::default(), request(1, 1, 100));
    assert!(run(&mut table, id, 0, 1, b":1\r\n") && run(&mut table, id, 1, 1, b":2\r\n"));
    assert!(!run(&mut table, id, 1, 1, b":3\r\n"), "a command runs once");
    assert_eq!(table.state(id, 2), RequestState::Open);
    assert_eq!(close(&mut table, id, 2), RequestState::Closed(b":1\r\n:2\r\n".to_vec()));
    assert!(!run(&mut table, id, 2, 3, b":3\r\n"));
}

#[test]
fn the_next_request_frees_the_replies_and_stops_the_earlier_request() {
    let mut table = ReplyTable::default();
    assert!(run(&mut table, request(1, 1, 100), 0, 1, b"+OK\r\n"));
    assert_eq!(close(&mut table, request(1, 2, 100), 2), RequestState::Closed(Vec::new()));
    assert_eq!(table.usage(), (1, 0));
    assert!(!run(&mut table, request(1, 1, 100), 1, 3, b"+OK\r\n"));
    table.remove_expired(2 + CLOSED_FOR_MS + EXPIRY_STEP_MS);
    assert_eq!(table, ReplyTable::default());
}

#[test]
fn a_forgotten_request_is_not_taken_for_one_that_has_not_run() {
    let (mut table, id) = (ReplyTable::default(), request(1, 1, 100));
    assert!(run(&mut table, id, 0, 1, b"+OK\r\n"));
    assert_eq!(close(&mut table, id, 100 + EXPIRY_STEP_MS), RequestState::Forgotten);
    assert_eq!(table.usage(), (0, 0));
}

#[test]
fn replies_beyond_the_limits_are_lost_but_their_commands_are_counted() {
    let (mut table, large) = (ReplyTable::default(), vec![b'x'; REQUEST_BYTES_MAX]);
    let first = request(0, 1, 100);
    for (index, reply) in (0..).zip([&b":1\r\n"[..], &large, b":3\r\n"]) {
        assert!(run(&mut table, first, index, 1, reply));
    }
    assert_eq!(close(&mut table.clone(), first, 1), RequestState::Closed([b":1\r\n", UNKNOWN, UNKNOWN].concat()));
    let later = |number: u32| request(number, 1, u64::from(number) * EXPIRY_STEP_MS);
    for number in 1..=6 {
        assert!(run(&mut table, later(number), 0, 1, &large));
        assert!(table.usage().1 <= REPLY_BYTES_MAX);
    }
    assert_eq!(close(&mut table, later(1), 1), RequestState::Closed(UNKNOWN.to_vec()));
    assert!(close(&mut table, later(6), 1) == RequestState::Closed(large), "the newest reply is kept");
}

/// Attempts and closes arrive in any order and at any time, and the table passes through snapshots.
#[test]
fn what_a_closed_request_reports_is_final_and_true() {
    for seed in 0..200 {
        let (mut random, mut table, mut now_ms) = (Random::new(seed), ReplyTable::default(), 0);
        let mut below = |bound: u64| random.bits() % bound;
        let ids: Vec<_> = (0..12).map(|at| request(at % 3, u64::from(at / 3) + 1, below(200_000))).collect();
        let (mut ran, mut is_reported) = (vec![0; ids.len()], vec![false; ids.len()]);
        for _ in 0..100 {
            now_ms += below(5_000);
            let at = below(ids.len() as u64) as usize;
            match below(4) {
                0 => table = ReplyTable::decode(&table.encode()).unwrap(),
                1 => {
                    if let RequestState::Closed(replies) = close(&mut table, ids[at], now_ms) {
                        assert_eq!(replies, b"+OK\r\n".repeat(ran[at] as usize), "seed {seed}");
                        is_reported[at] = true;
                    }
                }
                _ if run(&mut table, ids[at], below(2) as u32, now_ms, b"+OK\r\n") => {
                    ran[at] += 1;
                    assert!(!is_reported[at] && ran[at] <= 2, "seed {seed}");
                }
                _ => (),
            }
        }
    }
}
