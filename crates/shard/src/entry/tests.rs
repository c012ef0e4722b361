use super::*;

#[test]
fn what_is_written_is_read() {
    let mut bytes = Vec::new();
    begin(&mut bytes);
    let head = CommandHead { database: 3, by_hash: true, has_rules: true, shortage: Shortage::Memory };
    put_command(&mut bytes, head, b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
    let mark = WatchMark { present: true, revision: 77 };
    let condition = Precondition { database: 1, key: b"watched".to_vec(), mark };
    put_transaction(&mut bytes, std::slice::from_ref(&condition), 1);
    let in_transaction = CommandHead { database: 1, by_hash: false, has_rules: false, shortage: Shortage::Disk };
    put_transaction_command(&mut bytes, in_transaction, b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
    let kind = EntryKind::Commands;
    let header = Header { version: 2, kind, now_ms: 5, seed: 6, sequence: 7, items: 2, databases: 3 };
    seal(&mut bytes, header);

    let mut ranges = ArgumentRanges::default();
    let (read, mut reader) = Reader::open(&bytes, &mut ranges).unwrap();
    assert_eq!(read, header);
    assert_eq!(reader.item().unwrap(), Item::Command);
    let (read_head, arguments) = reader.command().unwrap();
    assert_eq!((read_head, arguments.get(0), arguments.get(1)), (head, Some(&b"INCR"[..]), Some(&b"n"[..])));
    let expected = PreconditionRef { database: 1, key: b"watched", mark };
    assert_eq!(reader.item().unwrap(), Item::Transaction { preconditions: vec![expected], commands: 1 });
    assert_eq!(reader.command().unwrap().0, in_transaction);
    assert!(reader.item().is_err());
}

#[test]
fn a_short_tag_continues_its_request_across_a_blocked_command() {
    let id = |sequence| RequestId { session: crate::SessionId { proxy: 9, number: 8 }, sequence, deadline_ms: 7 };
    let first = RequestTag { id: id(1), protocol: Protocol::Resp3, index: 4, may_block: false };
    let blocking = RequestTag::of_blocking(id(2), Protocol::Resp2);
    let tags = [Some(first), Some(blocking), Some(first.next()), None];
    let mut bytes = Vec::new();
    for tag in tags {
        match tag {
            Some(tag) if tag == first.next() => put_next_tag(&mut bytes),
            Some(tag) => put_tag(&mut bytes, tag),
            None => (),
        }
        put_command(&mut bytes, CommandHead::of(0), b"*1\r\n$4\r\nPING\r\n");
    }
    put_close(&mut bytes, id(3));
    for reads_tags in [true, false] {
        let mut ranges = ArgumentRanges::default();
        let mut reader = Reader::of_items(&bytes, &mut ranges);
        for tag in tags {
            assert!(reader.is_at_command());
            assert!(!reads_tags || reader.tag() == Ok(tag));
            reader.skip_item().unwrap();
        }
        assert_eq!((reader.item().unwrap(), reader.rest().len()), (Item::Close(id(3)), 0));
    }
}

#[test]
fn a_trailer_is_no_item_and_needs_format_4() {
    for version in [3, 4] {
        let (mut bytes, mut ranges, kind) = (Vec::new(), ArgumentRanges::default(), EntryKind::Commands);
        begin(&mut bytes);
        seal(&mut bytes, Header { version, kind, now_ms: 0, seed: 0, sequence: 0, items: 0, databases: 3 });
        put_trailer(&mut bytes, &[b"inputs"]);
        let read = Reader::open(&bytes, &mut ranges).map(|(_, reader)| (reader.rest().len(), reader.trailer));
        assert_eq!(read.ok(), (version == 4).then_some((0, Some(&b"inputs"[..]))));
        assert!(Reader::open(&bytes[..bytes.len() - 1], &mut ranges).is_err());
    }
}

#[test]
fn every_cut_is_an_error() {
    let mut bytes = Vec::new();
    begin(&mut bytes);
    put_command(&mut bytes, CommandHead::of(0), b"*1\r\n$4\r\nPING\r\n");
    let kind = EntryKind::Commands;
    seal(&mut bytes, Header { version: 1, kind, now_ms: 0, seed: 0, sequence: 0, items: 1, databases: ALL_DATABASES });
    for cut in 0..bytes.len() {
        let mut ranges = ArgumentRanges::default();
        let read = Reader::open(&bytes[..cut], &mut ranges)
            .and_then(|(_, mut reader)| reader.item().and_then(|_| reader.command().map(|_| ())));
        assert!(read.is_err(), "cut at {cut}");
    }
}
