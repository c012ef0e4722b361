//! Code shared by the fuzz targets for files.

use import::{Batch, ReadStatus, Reader, ReaderOptions, Replay, Report};

/// The time, in ms since 1970.
const NOW_MS: u64 = 1_700_000_000_000;

/// Reads a file that arrives in pieces of this length. Returns its commands, or the error.
fn read(file: &[u8], is_log: bool, step: usize) -> (Batch, Report, Result<Option<u64>, (u64, String)>) {
    let mut reader = Reader::new(ReaderOptions {
        now_ms: NOW_MS,
        replaces: true,
        is_log,
        keeps_expired: is_log,
        skips_unsupported: true,
    });
    let (mut batch, mut report, mut pieces) = (Batch::default(), Report::default(), file.chunks(step.max(1)));
    loop {
        match reader.read(&mut batch, usize::MAX, &mut report) {
            Ok(ReadStatus::Bytes) => match pieces.next() {
                Some(piece) => reader.push(piece),
                None => reader.close(),
            },
            Ok(ReadStatus::Nothing) => return (batch, report, Ok(reader.unfinished())),
            Ok(ReadStatus::BatchFull) => unreachable!("the batch has no limit"),
            Err(error) => return (batch, report, Err(error)),
        }
    }
}

/// However the file is split, it gives the same commands and the same error; and the commands can be run.
pub(crate) fn check(file: &[u8], is_log: bool, step: u8) {
    let (whole, report, end) = read(file, is_log, usize::MAX);
    let (split, split_report, split_end) = read(file, is_log, usize::from(step));
    assert_eq!(whole.iter().collect::<Vec<_>>(), split.iter().collect::<Vec<_>>());
    assert_eq!((report, end), (split_report, split_end));
    let mut replay = Replay::default();
    for command in whole.iter() {
        // A command may fail, as RESTORE does with a damaged value.
        let _ = replay.run(command, NOW_MS);
    }
    let (frozen, _) = replay.finish();
    frozen.keys().for_each(|key| assert!(!rdb::dump(&key.to_value()).is_empty()));
}
