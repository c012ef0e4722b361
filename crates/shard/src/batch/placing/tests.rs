use std::assert_matches;

use super::*;
use crate::entry::Item;
use crate::route::Route;
use crate::staged::Staged;
use resp::Protocol;

const ROUTE: Route = Route { io: 0, place: 0, generation: 0, client: 99, is_backend: false };

fn raw(line: &str) -> Vec<u8> {
    let mut raw = Vec::new();
    resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
    raw
}

fn waiting(lines: &[&str]) -> BlockedCommands {
    let mut blocked = BlockedCommands::default();
    blocked.lead(true);
    for (client, line) in (1..).zip(lines) {
        let (raw, mut ranges) = (raw(line), ArgumentRanges::default());
        let spec = commands::resolve(resp::parse_stored(&raw, &mut ranges).unwrap()).unwrap();
        let route = Route { client, ..ROUTE };
        assert!(blocked.block(BlockedCommand::new(route, Protocol::Resp2, 0, &raw, spec, false)).is_ok());
    }
    blocked
}

fn batch(lines: &[&str]) -> Batch {
    let (mut batch, mut staged) = (Batch::default(), Staged::default());
    lines.iter().for_each(|line| staged.write(0, &raw(line)));
    if !lines.is_empty() {
        batch.add(&mut staged, ROUTE, Protocol::Resp2);
    }
    batch
}

/// Lists the commands of a batch's entry, each with its `BlockedId`; 0 for ordinary commands.
fn commands_of(batch: &mut Batch) -> Vec<(BlockedId, String)> {
    let ops = batch.ops.clone();
    let (entry, mut ranges) = (batch.seal(1, 2, 3, None), ArgumentRanges::default());
    let (header, mut reader) = Reader::open(&entry, &mut ranges).unwrap();
    assert_eq!(header.items as usize, ops.len());
    let whose = |op: &Op| if let Op::Blocked(id) = op { *id } else { 0 };
    ops.iter()
        .map(|op| {
            assert_eq!(reader.item().unwrap(), Item::Command);
            let (_, arguments) = reader.command().unwrap();
            let words: Vec<_> = arguments.iter().map(String::from_utf8_lossy).collect();
            (whose(op), words.join(" "))
        })
        .collect()
}

fn owned(expected: &[(BlockedId, &str)]) -> Vec<(BlockedId, String)> {
    expected.iter().map(|(id, line)| (*id, (*line).to_owned())).collect()
}

#[test]
fn blocked_commands_stand_behind_what_may_serve_them() {
    let mut blocked = waiting(&["BLPOP a b 0", "BZPOPMIN a 0", "BLMOVE b c LEFT LEFT 0", "BRPOP c 0", "BLPOP a 0"]);
    let mut batch = batch(&["RPUSH a 1", "RPUSH b 1 2", "DEL a", "SET b x"]);
    assert!(batch.place(&mut blocked, Vec::new(), u64::MAX).due.is_empty());
    // Blocked command 1 is already in flight when the push to `b` runs. Blocked command 4 follows the BLMOVE whose
    // element it takes.
    let expected = [
        (0, "RPUSH a 1"),
        (1, "BLPOP a b 0"),
        (0, "RPUSH b 1 2"),
        (3, "BLMOVE b c LEFT LEFT 0"),
        (4, "BRPOP c 0"),
        (0, "DEL a"),
        (0, "SET b x"),
    ];
    assert_eq!(commands_of(&mut batch), owned(&expected));
    assert_eq!(batch.blocked().collect::<Vec<_>>(), [1, 3, 4]);
    // Only the ordinary commands get errors here, not those of blocked clients.
    assert_eq!(batch.failed(1, |_, _, reply| reply.error("DOWN"))[0].bytes, b"-DOWN\r\n".repeat(4));
}

#[test]
fn due_commands_come_first() {
    let mut blocked = waiting(&["BLPOP a 0", "BLMOVE b a LEFT LEFT 0", "BLPOP z 0"]);
    assert!(blocked.make_due(2) && blocked.make_due(3));
    let mut batch = batch(&["GETDEL x"]);
    assert!(batch.place(&mut blocked, vec![2, 3, 7], u64::MAX).due.is_empty());
    let expected = [(2, "BLMOVE b a LEFT LEFT 0"), (3, "BLPOP z 0"), (1, "BLPOP a 0"), (0, "GETDEL x")];
    assert_eq!(commands_of(&mut batch), owned(&expected));
}

/// The clients wait in database 0.
#[test]
fn what_comes_from_another_database_serves_as_well() {
    for line in ["MOVE a 0", "COPY b a DB 0", "SWAPDB 5 0", "SWAPDB 0 5"] {
        let mut blocked = waiting(&["BLPOP a 0"]);
        let (mut batch, mut staged) = (Batch::default(), Staged::default());
        staged.write(5, &raw(line));
        batch.add(&mut staged, ROUTE, Protocol::Resp2);
        batch.place(&mut blocked, Vec::new(), u64::MAX);
        assert_eq!(commands_of(&mut batch), owned(&[(0, line), (1, "BLPOP a 0")]));
    }
    let mut blocked = waiting(&["BLPOP a 0"]);
    let mut elsewhere = batch(&["MOVE a 5", "SWAPDB 4 5", "COPY b a DB 5", "SWAPDB 0 x"]);
    elsewhere.place(&mut blocked, Vec::new(), u64::MAX);
    assert_eq!(elsewhere.blocked().count(), 0);
}

#[test]
fn what_is_large_serves_as_well() {
    let mut blocked = waiting(&["BLPOP a 0", "BLPOP z 0"]);
    assert!(blocked.make_due(2));
    let line = format!("RPUSH a {}", "x".repeat(REWRITTEN_BYTES_MAX));
    let (mut large, mut staged) = (Batch::default(), Staged::default());
    staged.write(0, &raw(&line));
    staged.read(0, &raw("LLEN a"));
    large.add(&mut staged, ROUTE, Protocol::Resp2);
    assert_eq!(large.place(&mut blocked, vec![2], u64::MAX).due, [2], "nothing is put in front of it");
    assert_matches!(large.ops[..], [Op::Item, Op::Blocked(1), Op::Read { .. }]);
    large.ops.pop();
    assert_eq!(commands_of(&mut large), owned(&[(0, &line), (1, "BLPOP a 0")]));
    let mut many = batch(&[&format!("RPUSH a{}", " xxxx".repeat(SCANNED_ARGUMENTS_MAX))]);
    many.place(&mut waiting(&["BLPOP a 0"]), Vec::new(), u64::MAX);
    assert_eq!(many.blocked().count(), 0, "it has too many arguments");
}

#[test]
fn a_push_of_one_element_serves_one() {
    let mut blocked = waiting(&["BLPOP a 0"; 100]);
    let mut one = batch(&["LPUSH a 1"]);
    one.place(&mut blocked, Vec::new(), u64::MAX);
    assert_eq!(one.blocked().collect::<Vec<_>>(), [1]);
    let mut many = batch(&["RENAME other a"]);
    many.place(&mut blocked, Vec::new(), u64::MAX);
    assert_eq!(many.blocked().count(), ESTIMATED_MAX);
}

#[test]
fn a_push_of_many_elements_serves_many() {
    let mut blocked = waiting(&["BLPOP a 0"; 300]);
    let mut push = batch(&[&format!("RPUSH a{}", " x".repeat(250)), "LPOP a"]);
    push.place(&mut blocked, Vec::new(), u64::MAX);
    assert_eq!(push.blocked().count(), 250);
    assert_matches!(push.ops[..], [Op::Item, .., Op::Blocked(250), Op::Item]);
}

#[test]
fn the_size_of_an_element_limits_how_often_a_batch_relays_it() {
    let count = |blocked: &mut BlockedCommands, line: &str| {
        let mut batch = batch(&[line]);
        batch.place(blocked, Vec::new(), u64::MAX);
        batch.blocked().count()
    };
    let rotating = || waiting(&["BRPOPLPUSH k k 0"; 300]);
    let large = format!("RPUSH k {}", "x".repeat(RELAYED_BYTES_MAX / 4));
    assert_eq!(["RPUSH k small", "RENAME other k"].map(|line| count(&mut rotating(), line)), [300, 16]);
    let mut blocked = rotating();
    assert_eq!([&large, "RPUSH k small"].map(|line| count(&mut blocked, line)), [4, 4], "it is still in the list");
    assert_eq!(count(&mut waiting(&["BRPOPLPUSH k taken 0"; 300]), "RENAME other k"), ESTIMATED_MAX);
    let mut readers = waiting(&["XREADGROUP GROUP g c BLOCK 0 STREAMS s >"; 300]);
    assert_eq!(count(&mut readers, &format!("XADD s * f {}", "x".repeat(RELAYED_BYTES_MAX / 2))), 2);
}

#[test]
fn a_batch_pops_only_as_many_elements_as_the_node_can_send() {
    let limited = |lines: &[&str]| {
        let mut blocked = waiting(lines);
        blocked.pop_limit = Some(crate::blocked::PopLimit { count_max: 3, element_bytes_max: 1 << 20 });
        blocked
    };
    let served = |lines: &[&str]| {
        let mut batch = batch(&["RENAME other k"]);
        batch.place(&mut limited(lines), Vec::new(), u64::MAX);
        commands_of(&mut batch).into_iter().skip(1).map(|(_, line)| line).collect::<Vec<_>>()
    };
    assert_eq!(served(&["BLPOP k 100"; 9]), ["BLPOP k 100"; 3]);
    assert_eq!(served(&["BLMPOP 0 1 k LEFT COUNT 100"; 9]), ["BLMPOP 0 1 k LEFT COUNT 3"]);
    assert_eq!(served(&["BLMPOP 0 3 k COUNT 100 LEFT"]), ["BLMPOP 0 3 k COUNT 100 LEFT"]);
    let read = "XREADGROUP GROUP g c BLOCK 0 STREAMS k >";
    assert_eq!(served(&[read; 9]), vec![read.replace("STREAMS", "COUNT 3 STREAMS"); 9]);

    let mut blocked = limited(&["BLPOP k 0"]);
    blocked.relayed_element_bytes = 2 << 20;
    batch(&[]).place(&mut blocked, vec![1], u64::MAX);
    assert_eq!(blocked.take_denied().len(), 1);
}

#[test]
fn the_entries_of_a_transaction_add_up_for_each_reader_of_a_stream() {
    let (mut batch, mut staged) = (Batch::default(), Staged::default());
    staged.transaction(&[], 16);
    (0..16).for_each(|_| staged.transaction_command(0, &raw(&format!("XADD s * f {}", "x".repeat(1 << 14)))));
    batch.add(&mut staged, ROUTE, Protocol::Resp2);
    batch.place(&mut waiting(&["XREADGROUP GROUP g c BLOCK 0 STREAMS s >"; 300]), Vec::new(), u64::MAX);
    assert_eq!(batch.blocked().count(), RELAYED_BYTES_MAX / (16 << 14));
}

#[test]
fn a_large_transaction_serves_as_well() {
    let of = |lines: &[String]| {
        let (mut batch, mut staged) = (Batch::default(), Staged::default());
        staged.transaction(&[], u32::try_from(lines.len()).unwrap());
        lines.iter().for_each(|line| staged.transaction_command(0, &raw(line)));
        batch.add(&mut staged, ROUTE, Protocol::Resp2);
        batch.place(&mut waiting(&["BLPOP a 0"]), Vec::new(), u64::MAX);
        batch.blocked().count()
    };
    let large = format!("SET b {}", "x".repeat(REWRITTEN_BYTES_MAX));
    assert_eq!(of(&[large.clone(), "RPUSH a 1".into()]), 1);
    let half = format!("DEL{}", " b".repeat(SCANNED_ARGUMENTS_MAX / 2));
    assert_eq!(of(&[large, half.clone(), half, "RPUSH a 1".into()]), 0, "it has too many arguments");
}
