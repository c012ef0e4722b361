//! Replays files that were cut, damaged or reused. The result must be records without a gap, or an error.

use std::assert_matches;
use std::fs;
use std::ops::Range;

use super::*;
use crate::tests::TestDir;

const FILE_BYTES: u64 = 4096;

/// Builds a record with one change. The record's size depends only on `length`.
fn record(number: u64, length: usize) -> Record {
    let mut record = Record::new();
    record.insert(&number.to_be_bytes(), &vec![number.to_le_bytes()[0]; length]);
    record
}

/// Creates a journal in a new directory, with the records `1..=last`.
fn filled(last: u64, length: usize, start: u64) -> (TestDir, Journal) {
    let dir = TestDir::new();
    Journal::create(&dir.data(), FILE_BYTES).unwrap();
    let mut journal = Journal::begin(&dir.data(), FILE_BYTES, (0, start), Pins::default()).unwrap();
    append(&mut journal, 1..last + 1, length);
    (dir, journal)
}

fn append(journal: &mut Journal, numbers: Range<u64>, length: usize) {
    for number in numbers {
        let mut record = record(number, length);
        if !journal.fits(&record) {
            journal.segments.checkpointed(journal.last());
            journal.turn().unwrap();
        }
        assert_eq!(journal.append(&mut record).unwrap(), number);
        journal.sync().unwrap();
    }
}

fn current(journal: &Journal) -> u32 {
    journal.current.as_ref().unwrap().0
}

/// The length of a record with one value of this length.
fn record_bytes(length: usize) -> usize {
    usize::try_from(record(1, length).bytes()).unwrap()
}

/// Replays the journal, checks the changes of each record, and returns the record numbers.
fn replayed(dir: &TestDir, held: u64, start: u64) -> Result<Vec<u64>, Error> {
    let mut numbers = Vec::new();
    let last = replay(&dir.data(), Path::new("raft"), held, start, |number, body, _| {
        let found: Vec<_> = changes(body).map(Option::unwrap).collect();
        assert_matches!(found[..], [(key, Some(value))] if key == number.to_be_bytes()
            && value.iter().all(|byte| *byte == number.to_le_bytes()[0]));
        numbers.push(number);
        Ok(())
    })?;
    assert_eq!(last, numbers.last().copied().unwrap_or(held));
    Ok(numbers)
}

#[test]
fn changes_come_back_as_they_were_recorded_and_cut_ones_do_not() {
    let mut record = Record::new();
    assert!(record.is_empty());
    record.insert(b"key", b"value");
    record.remove(b"gone");
    record.insert(b"empty", b"");
    let found: Vec<_> = changes(record.body()).map(Option::unwrap).collect();
    assert_eq!(found, [(&b"key"[..], Some(&b"value"[..])), (b"gone", None), (b"empty", Some(b""))]);
    let cut = &record.body()[..record.body().len() - 1];
    assert_eq!(changes(cut).last(), Some(None));
}

#[test]
fn a_tail_that_was_cut_at_any_byte_ends_the_journal_there() {
    let (dir, journal) = filled(5, 30, 1);
    let path = dir.data().join("0");
    let whole = fs::read(&path).unwrap();
    let (end, length) = (usize::try_from(journal.at()).unwrap(), record_bytes(30));
    for cut in 0..=end {
        for rest in [0, 0xFF] {
            let mut torn = whole.clone();
            torn[cut..].fill(rest);
            fs::write(&path, &torn).unwrap();
            let expected: Vec<u64> = (1..=(cut / length) as u64).collect();
            assert_eq!(replayed(&dir, 0, 1).unwrap(), expected, "cut at {cut}");
        }
    }
}

#[test]
fn a_flipped_byte_ends_the_journal_too() {
    let (dir, journal) = filled(3, 10, 1);
    let path = dir.data().join("0");
    let whole = fs::read(&path).unwrap();
    let (end, length) = (usize::try_from(journal.at()).unwrap(), record_bytes(10));
    for at in 0..end {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        fs::write(&path, &flipped).unwrap();
        assert_eq!(replayed(&dir, 0, 1).unwrap(), (1..=(at / length) as u64).collect::<Vec<_>>(), "byte {at}");
    }
}

#[test]
fn records_of_an_earlier_turn_are_ignored() {
    // A file holds 19 records of 205 bytes, so file 0 is being reused and overwrites old records of the same length.
    let (dir, journal) = filled(43, 164, 1);
    assert_eq!((current(&journal), journal.generation & 0xFF), (0, 2));
    assert_eq!(replayed(&dir, 19, 1).unwrap(), (20..=43).collect::<Vec<_>>());
    // Repeat the check with the current file's new records cut off at every byte.
    let path = dir.data().join("0");
    let whole = fs::read(&path).unwrap();
    let (earlier, end) = (filled(19, 164, 1), usize::try_from(journal.at()).unwrap());
    let earlier = fs::read(earlier.0.data().join("0")).unwrap();
    for cut in 0..=end {
        let mut torn = whole.clone();
        torn[cut..].copy_from_slice(&earlier[cut..]);
        fs::write(&path, &torn).unwrap();
        let numbers = replayed(&dir, 19, 1).unwrap();
        let complete = u64::try_from(cut / record_bytes(164)).unwrap();
        assert!(numbers == (20..=38 + complete).collect::<Vec<_>>(), "cut at {cut}: {numbers:?}");
    }
}

#[test]
fn records_of_an_earlier_start_are_ignored() {
    // sled has lost records 4 to 6. A new start writes records with the same numbers and lengths over them.
    let (dir, journal) = filled(6, 20, 1);
    drop(journal);
    let mut journal = Journal::begin(&dir.data(), FILE_BYTES, (3, 2), Pins::default()).unwrap();
    append(&mut journal, 4..5, 3 * record_bytes(20) + 20 - record_bytes(20));
    // After the new record 4 the file still has record 5 of the earlier start, or a part of it.
    assert_eq!(replayed(&dir, 3, 2).unwrap(), [4]);
}

#[test]
fn a_gap_is_damage_unless_sled_has_the_missing_records() {
    let (dir, _journal) = filled(30, 164, 1);
    let path = dir.data().join("0");
    let mut bytes = fs::read(&path).unwrap();
    bytes[5 * 205 + 100] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = replayed(&dir, 3, 1).unwrap_err();
    assert!(error.is_damage(), "{error}");
    assert!(error.to_string().contains("ends at record 5, but") && error.to_string().contains("with 20"), "{error}");
    assert_eq!(replayed(&dir, 19, 1).unwrap(), (20..=30).collect::<Vec<_>>());
}

#[test]
fn sled_that_is_of_an_earlier_start_than_the_journal_is_damage() {
    let (dir, _journal) = filled(5, 10, 3);
    assert!(replayed(&dir, 2, 2).unwrap_err().is_damage());
    assert_eq!(replayed(&dir, 5, 4).unwrap(), [], "all is there: the store was opened again and not written");
}

#[test]
fn a_record_that_is_longer_than_a_file_has_a_turn_of_its_own() {
    let (dir, mut journal) = filled(3, 10, 1);
    append(&mut journal, 4..5, 10_000);
    append(&mut journal, 5..7, 10);
    assert_eq!(current(&journal), 0);
    assert_eq!(replayed(&dir, 3, 1).unwrap(), [4, 5, 6]);
    append(&mut journal, 7..60, 164);
    let lengths = [0, 1].map(|segment| fs::metadata(path_of(&dir.data(), segment)).unwrap().len());
    assert_eq!(lengths, [FILE_BYTES; 2], "the file is as long as the other one again");
}

#[test]
fn a_start_allocates_the_blocks_of_a_sparse_copy() {
    use std::os::unix::fs::MetadataExt as _;
    let (dir, _) = filled(0, 0, 1);
    let sparse = File::create(path_of(&dir.data(), 1)).unwrap();
    sparse.set_len(FILE_BYTES).unwrap();
    Journal::begin(&dir.data(), FILE_BYTES, (0, 2), Pins::default()).unwrap();
    assert!(sparse.metadata().unwrap().blocks() * 512 >= FILE_BYTES);
}

#[test]
fn an_older_copy_of_a_segment_hides_no_record() {
    for name in ["1", "10"] {
        let (dir, mut journal) = filled(3, 10, 1);
        let older = fs::read(path_of(&dir.data(), current(&journal))).unwrap();
        append(&mut journal, 4..7, 10);
        fs::write(dir.data().join(name), older).unwrap();
        for held in [0, 2] {
            assert_eq!(replayed(&dir, held, 1).unwrap(), Vec::from_iter(held + 1..7), "{name}");
        }
    }
}
