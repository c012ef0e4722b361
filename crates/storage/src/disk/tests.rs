//! Crashes at every step between the journal and sled, and directories with older layouts.

use std::assert_matches;
use std::fs;

use super::recovery::read_format;
use super::*;
use crate::sled_thread;
use crate::tests::TestDir;

const FILE_BYTES: u64 = 4096;
const GROUP: GroupId = GroupId(7);

fn options(dir: &TestDir) -> Options {
    Options { journal_bytes: FILE_BYTES, ..Options::new(dir.data()) }
}

fn open(dir: &TestDir) -> Disk {
    open_with(&options(dir))
}

fn open_with(options: &Options) -> Disk {
    Disk::start(Recovered::open(options, !options.dir.exists(), false).unwrap(), options, Pins::default()).unwrap()
}

fn write(disk: &mut Disk, key: u64, length: usize) {
    let mut record = Record::new();
    record.insert(&[&b"K"[..], &key.to_be_bytes()].concat(), &vec![key.to_le_bytes()[0]; length]);
    record.insert(b"newest", &key.to_be_bytes());
    disk.write(record).unwrap();
}

/// Counts the keys, and checks that they begin at 0 without a gap and that each has the second key of its record.
fn count(disk: &Disk) -> u64 {
    let keys: Vec<_> = disk.tree().scan_prefix(b"K").keys().map(Result::unwrap).collect();
    let count = keys.len() as u64;
    assert!(keys.iter().zip(0_u64..).all(|(key, expected)| key[1..] == expected.to_be_bytes()));
    let newest = disk.tree().get(b"newest").unwrap().map(|value| value.to_vec());
    assert_eq!(newest, count.checked_sub(1).map(|last| last.to_be_bytes().to_vec()));
    count
}

#[test]
fn records_that_only_the_journal_has_are_applied_at_the_next_start() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    for key in 0..3 {
        write(&mut disk, key, 10);
        disk.sync().unwrap();
    }
    assert_eq!(count(&disk), 0, "sled follows later");
    let killed = dir.copy();
    drop(disk);
    for dir in [dir, killed] {
        let mut disk = open(&dir);
        assert_eq!(count(&disk), 3);
        write(&mut disk, 3, 10);
        disk.sync().unwrap();
        drop(disk);
        // The disk was not closed cleanly: this start applies what the previous one wrote after its own replay.
        assert_eq!(count(&open(&dir)), 4);
    }
}

#[test]
fn a_crash_at_any_step_of_the_end_of_a_turn_loses_nothing() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    let mut crashes = Vec::new();
    for key in 0..40 {
        write(&mut disk, key, 300);
        disk.sync().unwrap();
        let mut crash = |step| crashes.push((step, key + 1, dir.copy()));
        match key % 8 {
            0 => crash("synced"),
            2 => {
                disk.make_readable().unwrap();
                crash("applied");
            }
            4 => {
                // The steps of a turn and its checkpoint, with a crash after each.
                disk.await_checkpoint().unwrap();
                disk.journal.turn().unwrap();
                crash("turned");
                disk.make_readable().unwrap();
                crash("turned, applied");
                disk.maybe_begin_checkpoint().unwrap();
                crash("asked for the sync");
                disk.await_checkpoint().unwrap();
                crash("sled is synced");
            }
            5 => crash("the other file has its first record"),
            _ => {}
        }
    }
    for (step, expected, copy) in crashes {
        assert_eq!(count(&open(&copy)), expected, "{step}");
    }
}

#[test]
fn a_journal_that_was_cut_at_any_byte_gives_what_was_complete() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    for key in 0..3 {
        write(&mut disk, key, 10);
        disk.sync().unwrap();
    }
    let end = usize::try_from(disk.journal.at()).unwrap();
    let killed = dir.copy();
    drop(disk);
    let whole = fs::read(killed.data().join("journal/0")).unwrap();
    for cut in (0..=end).step_by(5) {
        let torn = killed.copy();
        let mut bytes = whole.clone();
        bytes[cut..].fill(0xFF);
        fs::write(torn.data().join("journal/0"), &bytes).unwrap();
        let disk = open(&torn);
        assert_eq!(count(&disk), (cut * 3 / end) as u64, "cut at {cut}");
    }
}

#[test]
fn closing_leaves_nothing_to_apply() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    (0..50).for_each(|key| write(&mut disk, key, 300));
    disk.close().unwrap();
    drop(disk);
    Journal::create(&dir.data().join("journal"), FILE_BYTES).unwrap();
    assert_eq!(count(&open(&dir)), 50);
}

#[test]
fn a_record_gets_its_checkpoint_after_a_while() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    write(&mut disk, 0, 10);
    #[expect(clippy::disallowed_methods, reason = "any time will do")]
    let now = Instant::now();
    disk.tidy(now).unwrap();
    assert_eq!(disk.tidy_due(), Some(now + CHECKPOINT_AFTER));
    disk.tidy(now + CHECKPOINT_AFTER).unwrap();
    disk.sled.wait_for_sync().unwrap();
    disk.tidy(now + CHECKPOINT_AFTER).unwrap();
    assert_eq!((count(&disk), disk.tidy_due()), (1, None));
}

/// sled needs about a second for the large batch.
#[test]
fn small_writes_do_not_wait_for_a_large_batch() {
    let dir = TestDir::new();
    let mut disk = open_with(&Options::new(dir.data()));
    let mut large = Record::new();
    (0_u64..8000).for_each(|key| large.insert(&[&b"L"[..], &key.to_be_bytes()].concat(), &[1; keys::PART_BYTES]));
    disk.write(large).unwrap();
    #[expect(clippy::disallowed_methods, reason = "any time will do")]
    let now = Instant::now();
    disk.tidy(now).unwrap();
    let mut written = 0;
    while disk.is_behind() && written < 10_000 {
        write(&mut disk, written, 10);
        disk.tidy(now).unwrap();
        written += 1;
    }
    assert!(written > 100, "only {written} records were written beside it");
    disk.make_readable().unwrap();
    assert_eq!(count(&disk), written);
}

#[test]
fn a_directory_without_a_journal_gets_one() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    (0..3).for_each(|key| write(&mut disk, key, 10));
    disk.close().unwrap();
    // Recreate a directory of format version 1.
    disk.tree().insert(keys::FORMAT_KEY, keys::encode_format(1)).unwrap();
    disk.tree().remove(keys::HELD_KEY).unwrap();
    disk.tree().flush().unwrap();
    drop(disk);
    fs::remove_dir_all(dir.data().join("journal")).unwrap();
    let mut disk = open(&dir);
    assert_eq!(count(&disk), 3);
    write(&mut disk, 3, 10);
    disk.sync().unwrap();
    let killed = dir.copy();
    assert_eq!(count(&open(&killed)), 4);
    assert_eq!(
        read_format(&disk.tree(), &disk.path).unwrap(),
        Some(keys::FORMAT_WITHOUT_POINTERS),
        "the version before refuses it now"
    );
}

#[test]
fn a_directory_of_longer_parts_in_longer_segments_is_read_and_written() {
    let dir = TestDir::new();
    // Recreate a directory of format version 2: with that version's segment size, and with an entry split into parts of
    // 16 KiB.
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(40_000).collect();
    {
        let path = dir.data().join("raft");
        let db = sled::Config::new().path(&path).segment_size(2 << 20).mode(sled::Mode::HighThroughput).open().unwrap();
        for (part, piece) in bytes.chunks(16 << 10).enumerate() {
            let key = keys::entry_key(GROUP, 7, u32::try_from(part).unwrap());
            let mut value = vec![0; 4];
            if part == 0 {
                value.extend_from_slice(&1u64.to_le_bytes());
                value.extend_from_slice(&40_000u64.to_le_bytes());
            }
            value.extend_from_slice(piece);
            keys::seal(&key, &mut value);
            db.insert(key, value).unwrap();
        }
        db.insert(keys::FORMAT_KEY, keys::encode_format(2)).unwrap();
        db.insert(keys::HELD_KEY, keys::encode_held(0, 1)).unwrap();
        db.flush().unwrap();
    }
    Journal::create(&dir.data().join("journal"), options(&dir).journal_bytes).unwrap();
    for written in 0..3 {
        let mut disk = open(&dir);
        let read = crate::scan::read((&disk.tree(), disk.journal_dir()), GROUP, 7, 8, usize::MAX).unwrap();
        assert_eq!(read[0].bytes, bytes);
        assert_eq!(count(&disk), written);
        write(&mut disk, written, 10_000);
        disk.close().unwrap();
    }
}

#[test]
fn a_crash_in_the_middle_of_the_upgrade_leaves_either_format_with_all_data() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    (0..3).for_each(|key| write(&mut disk, key, 10));
    disk.sync().unwrap();
    // The steps of `allow_pointers`, with a crash after each.
    let mut crashes = vec![(dir.copy(), false)];
    let mut record = Record::new();
    record.insert(keys::FORMAT_KEY, &keys::encode_format(keys::FORMAT));
    disk.write(record).and_then(|()| disk.sync()).unwrap();
    crashes.push((dir.copy(), true));
    disk.complete_checkpoint().unwrap();
    fs::write(dir.data().join("journal/new"), b"an unfinished segment").unwrap();
    crashes.push((dir.copy(), true));
    for (copy, has_pointers) in crashes {
        let mut disk = open(&copy);
        assert_eq!((count(&disk), disk.has_pointers()), (3, has_pointers));
        assert!(disk.allow_pointers(true).unwrap() && copy.data().join("journal/2").exists());
    }
}

#[test]
fn spare_segments_are_removed_when_they_were_not_needed_for_a_minute() {
    let dir = TestDir::new();
    let mut disk = open(&dir);
    (0..4).for_each(|_| disk.journal.add_segment().unwrap());
    #[expect(clippy::disallowed_methods, reason = "any time will do")]
    let now = Instant::now();
    let mut removed_in = |second: u64| {
        let steps = (0..10).map(|step| now + Duration::from_millis(second * 1000 + step * 100));
        steps.filter(|at| disk.trim(*at).is_some()).count()
    };
    assert_eq!([0, 59, 60, 200].map(&mut removed_in), [0, 0, 3, 0]);
    assert_eq!((fs::read_dir(dir.data().join("journal")).unwrap().count(), disk.tidy_due()), (UNPINNED_MIN, None));
}

#[test]
fn a_newer_layout_is_refused() {
    let dir = TestDir::new();
    let disk = open(&dir);
    disk.tree().insert(keys::FORMAT_KEY, keys::encode_format(keys::FORMAT + 1)).unwrap();
    disk.tree().flush().unwrap();
    drop(disk);
    let error = Recovered::open(&options(&dir), false, false).err().unwrap();
    assert_matches!(error, Error::Newer { .. }, "{error}");
}

#[test]
fn a_long_record_of_which_sled_has_a_part_is_completed_at_the_next_start() {
    const PARTS: u64 = 300;
    let dir = TestDir::new();
    let mut disk = open(&dir);
    let mut record = Record::new();
    for key in 0..PARTS {
        record.insert(&[&b"K"[..], &key.to_be_bytes()].concat(), &[7; keys::PART_BYTES]);
    }
    record.insert(b"newest", &(PARTS - 1).to_be_bytes());
    assert!(record.is_long());
    let body = record.body().to_vec();
    disk.write(record).unwrap();
    disk.sync().unwrap();
    let mut steps = 0;
    let crash = |_| {
        steps += 1;
        if steps < 3 { Ok(()) } else { Err(io::Error::other("the power is cut")) }
    };
    sled_thread::apply_long(&disk.tree(), (1, 1), &body, crash).unwrap_err();
    disk.tree().flush().unwrap();
    assert!((1..PARTS as usize).contains(&disk.tree().scan_prefix(b"K").count()));
    assert_eq!(count(&open(&dir.copy())), PARTS);
    disk.make_readable().unwrap();
    assert_eq!(count(&disk), PARTS);
}

#[test]
fn sled_is_not_opened_without_a_summary_that_it_needs() {
    let dir = TestDir::new();
    let raft = dir.data().join("raft");
    // A start erases the segment before the newest one, once all its pages were written again.
    let mut disk = open(&dir);
    for round in 0.. {
        assert!(round < 200, "no start has erased such a segment");
        for _ in 0..40 {
            write(&mut disk, 0, 5000);
            disk.make_readable().unwrap();
        }
        disk.close().unwrap();
        drop(disk);
        disk = open(&dir);
        if summary::recoverable(&raft, keys::SEGMENT_BYTES).unwrap() == summary::Recoverable::Nothing {
            break;
        }
    }
    drop(disk);
    let [file] = &summary::list(&raft).unwrap()[..] else { panic!("one summary") };
    let whole = fs::read(file).unwrap();
    let is_refused = || Recovered::open(&options(&dir), false, false).is_err_and(|error| error.is_damage());
    fs::write(file, &whole[1..]).unwrap();
    assert!(is_refused());
    fs::remove_file(file).unwrap();
    assert!(is_refused());
    fs::write(file, whole).unwrap();
    assert_eq!(count(&open(&dir)), 1);
}
