//! Reads and verifies the sled tree: all of it at the start, and ranges of entries later.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use raft::{GroupId, LogId, StoredEntry};

use crate::Error;
use crate::disk::{self, Recovered};
use crate::group::GroupState;
use crate::journal::{PayloadReader, Pins};
use crate::keys::{self, FirstPart, KeyKind, Pointer};
use crate::marks::Marks;

/// A group's state, or the reason why it cannot be used. A damaged group does not affect the others.
pub(crate) type ScannedGroup = Result<GroupState, String>;

/// Reads and verifies the whole sled tree: first the per-group values, then all entries in order. Checks that each log
/// holds what the `marks` file records as durable. Also returns the segments of the journal that the entries need.
pub(crate) fn scan(disk: &Recovered, marks: &Marks) -> Result<(BTreeMap<GroupId, ScannedGroup>, Pins), Error> {
    let mut groups = BTreeMap::new();
    for kind in KeyKind::PER_GROUP {
        scan_group_values(disk, kind, &mut groups)?;
    }
    let pins = scan_entries(disk, &mut groups)?;
    for (group, mark) in &marks.groups {
        let scanned = groups.entry(*group).or_insert_with(|| Ok(GroupState::default()));
        let Ok(state) = scanned else { continue };
        state.may_be_truncated = mark.may_be_truncated;
        if let Err(why) = state.check(mark) {
            *scanned = Err(format!("by {}, {why}", marks.path().display()));
        }
    }
    Ok((groups, pins))
}

fn scan_group_values(
    disk: &Recovered,
    kind: KeyKind,
    groups: &mut BTreeMap<GroupId, ScannedGroup>,
) -> Result<(), Error> {
    for item in disk.db.scan_prefix([kind.byte()]) {
        let (key, value) = item.map_err(|error| disk::classify_error(&disk.path, error))?;
        let Some(group) = keys::group_of(&key) else {
            return Err(Error::damaged(&disk.path, format!("it holds an unknown key: {}", key.escape_ascii())));
        };
        let scanned = groups.entry(group).or_insert_with(|| Ok(GroupState::default()));
        if let Ok(state) = scanned {
            let body = keys::open(&key, &value);
            if body.and_then(|body| state.restore_value(kind, body)).is_none() {
                *scanned = Err(format!("the checksum of its {kind:?} value does not match"));
            }
        }
    }
    Ok(())
}

fn scan_entries(disk: &Recovered, groups: &mut BTreeMap<GroupId, ScannedGroup>) -> Result<Pins, Error> {
    let (mut pins, mut payloads) = (Pins::default(), PayloadReader::new(&disk.journal_dir));
    let mut open: Option<(GroupId, PartialEntry)> = None;
    for item in disk.db.scan_prefix([KeyKind::Entry.byte()]) {
        let (key, value) = item.map_err(|error| disk::classify_error(&disk.path, error))?;
        let (Some(group), Some((index, part))) = (keys::group_of(&key), keys::index_and_part(&key)) else {
            return Err(Error::damaged(&disk.path, format!("it holds an unknown key: {}", key.escape_ascii())));
        };
        if let Some((unfinished, parts)) = open.take_if(|(at, parts)| *at != group || parts.index != index) {
            let why = format!("entry {} ends after part {}", parts.index, parts.next);
            fail(groups, unfinished, why);
        }
        let scanned = groups.entry(group).or_insert_with(|| Ok(GroupState::default()));
        // The payload of a purged entry may be overwritten. Those of a damaged group are kept.
        let is_purged = scanned.as_ref().is_ok_and(|state| index < state.range().start);
        if let Some(pointer) = pointer_in(&key, part, &value).filter(|_| !is_purged) {
            pins.add(pointer.segment, group, index, pointer.length as u64);
            match scanned.is_ok().then(|| payloads.read(pointer, |_| ())) {
                Some(Err(why)) if why.kind() == io::ErrorKind::InvalidData => {
                    *scanned = Err(format!("entry {index}: {why}"))
                }
                Some(Err(error)) => return Err(Error::from_io(&disk.journal_dir, error)),
                Some(Ok(())) => pins.record_read(pointer),
                None => (),
            }
        }
        let Ok(state) = scanned else { continue };
        let parts = &mut open.get_or_insert_with(|| (group, PartialEntry::new(index))).1;
        let finished = parts.push(&key, part, &value, false).and_then(|done| {
            let parts = if done { open.take().map(|(_, parts)| parts) } else { None };
            parts.map_or(Ok(()), |parts| state.restore_entry(parts.id(), parts.next))
        });
        if let Err(why) = finished {
            open = None;
            fail(groups, group, why);
        }
    }
    if let Some((group, parts)) = open {
        fail(groups, group, format!("entry {} ends after part {}", parts.index, parts.next));
    }
    Ok(pins)
}

/// The pointer in a value of an entry, if the value is one and its checksum matches.
fn pointer_in(key: &[u8], part: u32, value: &[u8]) -> Option<Pointer> {
    (part == 0 && value.len() == keys::POINTER_BYTES).then_some(())?;
    match keys::decode_first(keys::open(key, value)?)? {
        (_, FirstPart::Pointer(pointer)) => Some(pointer),
        (_, FirstPart::Inline(..)) => None,
    }
}

fn fail(groups: &mut BTreeMap<GroupId, ScannedGroup>, group: GroupId, why: String) {
    groups.insert(group, Err(why));
}

/// Reads the entries `from..to`, as many as fit in `max_bytes`, but at least one.
pub(crate) fn read(
    (tree, journal): (&sled::Tree, &Path),
    group: GroupId,
    from: u64,
    to: u64,
    max_bytes: usize,
) -> io::Result<Vec<StoredEntry>> {
    let damaged = |why: String| io::Error::new(io::ErrorKind::InvalidData, format!("the log of group {group}: {why}"));
    let (mut entries, mut payloads) = (Vec::new(), PayloadReader::new(journal));
    let mut open: Option<PartialEntry> = None;
    let (mut next, mut taken) = (from, 0);
    for item in tree.range(keys::entry_key(group, from, 0)..keys::entry_key(group, to, 0)) {
        let (key, value) = item?;
        let Some((index, part)) = keys::index_and_part(&key) else {
            return Err(damaged(format!("it holds an unknown key: {}", key.escape_ascii())));
        };
        if index != next {
            return Err(damaged(format!("entry {next} is not there")));
        }
        let parts = open.get_or_insert_with(|| PartialEntry::new(index));
        if part == 0 && !entries.is_empty() && taken + keys::announced_length(&value) > max_bytes {
            return Ok(entries);
        }
        if parts.push(&key, part, &value, true).map_err(damaged)?
            && let Some(mut parts) = open.take()
        {
            if let Some(pointer) = pointer_in(&key, part, &value) {
                parts.bytes.reserve(pointer.length);
                let read = payloads.read(pointer, |piece| parts.bytes.extend_from_slice(piece));
                read.map_err(|why| io::Error::new(why.kind(), format!("entry {index} of group {group}: {why}")))?;
            }
            taken += parts.bytes.len();
            next += 1;
            entries.push(StoredEntry { id: parts.id(), bytes: parts.into_bytes() });
        }
    }
    match open {
        Some(parts) => Err(damaged(format!("entry {} ends after part {}", parts.index, parts.next))),
        None => Ok(entries),
    }
}

/// A log entry that is being reassembled from its fragments (parts) in sled.
struct PartialEntry {
    index: u64,
    term: u64,
    /// How many bytes of the entry are in sled.
    length: usize,
    seen: usize,
    next: u32,
    bytes: BytesMut,
}

impl PartialEntry {
    fn new(index: u64) -> Self {
        Self { index, term: 0, length: 0, seen: 0, next: 0, bytes: BytesMut::new() }
    }

    fn id(&self) -> LogId {
        LogId { term: self.term, index: self.index }
    }

    fn into_bytes(self) -> Bytes {
        self.bytes.freeze()
    }

    /// Verifies and adds the next fragment. Returns whether the entry is now complete.
    fn push(&mut self, key: &[u8], part: u32, value: &[u8], keep: bool) -> Result<bool, String> {
        if part != self.next {
            return Err(format!("entry {} lacks part {}", self.index, self.next));
        }
        let body =
            keys::open(key, value).ok_or_else(|| format!("the checksum of entry {} does not match", self.index))?;
        let bytes = if part == 0 {
            let (term, first) = keys::decode_first(body).ok_or_else(|| format!("entry {} has no head", self.index))?;
            let (length, bytes) = match first {
                FirstPart::Inline(length, bytes) => (length, bytes),
                FirstPart::Pointer(_) => (0, &[][..]),
            };
            (self.term, self.length) = (term, length);
            bytes
        } else {
            body
        };
        self.next += 1;
        self.seen += bytes.len();
        if keep {
            self.bytes.extend_from_slice(bytes);
        }
        if self.seen > self.length {
            return Err(format!("entry {} is longer than it says", self.index));
        }
        if part > 0 && bytes.is_empty() {
            return Err(format!("part {part} of entry {} is empty", self.index));
        }
        Ok(self.seen == self.length)
    }
}
