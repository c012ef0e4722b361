//! A chunk of a stream: consecutive stream entries in one listpack, laid out like a Redis stream node.
//!
//! ```text
//! chunk:   live | deleted | n | field 1 ... field n | 0 | entry entry ...
//! entry:   flags | ms | seq | value 1 ... value n | count                            with the fields of the header
//!          flags | ms | seq | m | field 1 | value 1 ... field m | value m | count    with fields of its own
//! flags:   1: the entry is deleted     2: the entry has the fields of the header
//! ```
//!
//! All of these are elements of the listpack. `ms` and `seq` are deltas from the id of the chunk's original first
//! entry. The stream stores the chunk under that id, and the fields in the header are that entry's. `count` is the
//! number of the entry's elements before it, so that a chunk can be read backwards. A deleted stream entry stays until
//! its chunk is removed, and still counts towards the chunk's limits, as in Redis.

use std::ops::Deref;

use triomphe::Arc;

use super::id::StreamId;
use crate::listpack::{self, Element, HEAD_BYTES, Text};

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;
/// The number of elements that an entry has in addition to its fields and values: flags, ms and seq.
const FIXED_ELEMENTS: i64 = 3;

/// Consecutive stream entries in one listpack: the counterpart of a Redis stream node.
#[derive(Clone)]
pub(super) struct Chunk {
    bytes: Vec<u8>,
}

/// A chunk that is being read. The entries of a cold one keep it in memory for as long as they live.
#[derive(Clone)]
pub(super) enum ReadChunk<'a> {
    Resident(&'a Chunk),
    Loaded(Arc<Chunk>),
}

impl Deref for ReadChunk<'_> {
    type Target = Chunk;

    #[inline]
    fn deref(&self) -> &Chunk {
        match self {
            Self::Resident(chunk) => chunk,
            Self::Loaded(chunk) => chunk,
        }
    }
}

/// The chunk's header elements, which precede the entries (Redis's master entry).
#[derive(Clone, Copy)]
struct Head {
    live: i64,
    deleted: i64,
    field_count: i64,
    fields_at: usize,
    entries_at: usize,
}

/// An entry with its offsets in the chunk, whether it is deleted or not.
#[derive(Clone)]
pub(super) struct RawEntry<'a> {
    pub(super) entry: StreamEntry<'a>,
    pub(super) is_deleted: bool,
    start: usize,
    end: usize,
}

/// A stream entry.
#[derive(Clone)]
pub struct StreamEntry<'a> {
    /// Its id.
    pub id: StreamId,
    chunk: ReadChunk<'a>,
    fields: FieldOffsets,
}

impl StreamEntry<'_> {
    /// How many fields it has.
    pub fn field_count(&self) -> usize {
        self.fields.left
    }

    /// The fields with their values, in the order in which they were given.
    pub fn fields(&self) -> impl Iterator<Item = (Text<'_>, Text<'_>)> + Clone {
        Fields { bytes: &self.chunk.bytes, offsets: self.fields }
    }
}

#[derive(Clone)]
struct Fields<'a> {
    bytes: &'a [u8],
    offsets: FieldOffsets,
}

#[derive(Clone, Copy)]
struct FieldOffsets {
    left: usize,
    /// The offset of the next field name if the entry uses the header's fields; `None` if each name precedes its value.
    names_at: Option<usize>,
    at: usize,
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Text<'a>, Text<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let FieldOffsets { left, names_at, at } = &mut self.offsets;
        *left = left.checked_sub(1)?;
        let name_at = names_at.as_mut().unwrap_or(at);
        let (field, next) = listpack::read(self.bytes, *name_at)?;
        *name_at = next;
        let (value, next) = listpack::read(self.bytes, *at)?;
        *at = next;
        Some((field.text(), value.text()))
    }
}

impl Chunk {
    /// Creates a chunk whose first entry has these fields and values.
    pub(super) fn new<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone) -> Self {
        let field_count = i64::try_from(pairs.clone().count()).expect("a command has fewer words than that");
        let mut bytes = listpack::empty();
        listpack::open(&mut bytes);
        [1, 0, field_count].into_iter().for_each(|number| listpack::push_number(&mut bytes, number));
        pairs.clone().for_each(|(field, _)| listpack::push_text(&mut bytes, field));
        listpack::push_number(&mut bytes, 0);
        let mut count = 4 + pairs.clone().count();
        count += push_entry(&mut bytes, (0, 0), pairs, true);
        listpack::seal(&mut bytes, count);
        Self { bytes }
    }

    /// Validates a listpack, and wraps it as a chunk. `None`: it is not a valid chunk.
    pub(super) fn restore(first: StreamId, bytes: Vec<u8>) -> Option<Self> {
        let chunk = Self { bytes };
        if listpack::is_sound(&chunk.bytes) && chunk.is_sound(first)? { Some(chunk) } else { None }
    }

    /// Reverses [`Self::bytes`], without a check. The chunk takes at least `allocated_bytes`.
    pub(super) fn from_bytes(bytes: Vec<u8>, allocated_bytes: usize) -> Self {
        let mut chunk = Self { bytes };
        chunk.close();
        chunk.bytes.reserve_exact(allocated_bytes.saturating_sub(chunk.allocated_bytes()));
        chunk
    }

    /// The listpack.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The memory that the chunk uses, in bytes.
    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + size_of::<usize>() + self.bytes.capacity()
    }

    /// How many entries there are, without the deleted ones.
    pub(super) fn live(&self) -> usize {
        usize::try_from(self.number(HEAD_BYTES).0).expect("checked when it came")
    }

    /// Whether an entry of this many bytes still fits in.
    pub(super) fn has_capacity(&self, entry_bytes: usize, bytes_max: usize, entries_max: usize) -> bool {
        let head = self.head();
        let count = usize::try_from(head.live + head.deleted).unwrap_or(usize::MAX);
        self.bytes.len() + entry_bytes < bytes_max && (entries_max == 0 || count < entries_max)
    }

    /// Frees the spare capacity of a chunk that gets no more entries.
    pub(super) fn close(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Adds an entry. Its id must be greater than all others.
    pub(super) fn push<'a>(
        &mut self,
        first: StreamId,
        id: StreamId,
        pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
    ) {
        let head = self.head();
        let is_same = self.has_fields(&head, pairs.clone().map(|(field, _)| field));
        self.write_counts(head.live + 1, head.deleted);
        let mut count = listpack::open(&mut self.bytes);
        let is_counted = count < usize::from(u16::MAX);
        count += push_entry(&mut self.bytes, id.distance_from(first), pairs, is_same);
        listpack::seal(&mut self.bytes, if is_counted { count } else { usize::MAX });
    }

    fn has_fields<'a>(&self, head: &Head, mut fields: impl Iterator<Item = &'a [u8]>) -> bool {
        let mut at = head.fields_at;
        for _ in 0..head.field_count {
            let (element, next) = self.element(at);
            if fields.next() != Some(&element.text()[..]) {
                return false;
            }
            at = next;
        }
        fields.next().is_none()
    }

    /// Marks entries as deleted. They must exist and not be deleted yet.
    pub(super) fn delete(&mut self, positions: &[EntryOffset]) {
        for position in positions {
            // The flags are a small number, which takes a single byte in a listpack.
            debug_assert_eq!(self.bytes[position.0] & DELETED.to_le_bytes()[0], 0);
            self.bytes[position.0] |= DELETED.to_le_bytes()[0];
        }
        let (head, count) = (self.head(), i64::try_from(positions.len()).expect("there are so many"));
        // This must come last: the counts may change their encoded length, which shifts the entries.
        self.write_counts(head.live - count, head.deleted + count);
    }

    /// Removes the last entry, which is marked as deleted.
    pub(super) fn pop_deleted(&mut self, first: StreamId) {
        let last = Entries::of(ReadChunk::Resident(self), first).next_back().filter(|last| last.is_deleted);
        let (start, end) = last.map(|last| (last.start, last.end)).expect("the caller has checked it");
        let head = self.head();
        let removed =
            std::iter::successors(Some(start), |at| Some(self.element(*at).1).filter(|next| *next < end)).count();
        let count = listpack::open(&mut self.bytes);
        self.bytes.truncate(start);
        listpack::seal(&mut self.bytes, if count < usize::from(u16::MAX) { count - removed } else { usize::MAX });
        self.write_counts(head.live, head.deleted - 1);
    }

    fn write_counts(&mut self, live: i64, deleted: i64) {
        let end = self.element(self.element(HEAD_BYTES).1).1;
        let mut counts = Vec::with_capacity(8);
        listpack::push_number(&mut counts, live);
        listpack::push_number(&mut counts, deleted);
        self.bytes.splice(HEAD_BYTES..end, counts);
        listpack::write_length(&mut self.bytes);
    }

    fn element(&self, at: usize) -> (Element<'_>, usize) {
        listpack::read(&self.bytes, at).expect("checked when it came")
    }

    fn number(&self, at: usize) -> (i64, usize) {
        let (element, next) = self.element(at);
        (element.number().expect("checked when it came"), next)
    }

    fn head(&self) -> Head {
        let (live, at) = self.number(HEAD_BYTES);
        let (deleted, at) = self.number(at);
        let (field_count, fields_at) = self.number(at);
        let mut at = fields_at;
        for _ in 0..field_count {
            at = self.element(at).1;
        }
        let entries_at = self.element(at).1;
        Head { live, deleted, field_count, fields_at, entries_at }
    }

    /// Whether the elements form a valid chunk. `None` also means invalid.
    fn is_sound(&self, first: StreamId) -> Option<bool> {
        let bytes = &self.bytes[..];
        let number = |at: usize| listpack::read(bytes, at).and_then(|(element, next)| Some((element.number()?, next)));
        let skip = |mut at: usize, count: i64| {
            for _ in 0..count {
                at = listpack::read(bytes, at)?.1;
            }
            Some(at)
        };
        let (live, at) = number(HEAD_BYTES)?;
        let (deleted, at) = number(at)?;
        let (field_count, at) = number(at)?;
        let (zero, mut at) = number(skip(at, field_count)?)?;
        let (mut found, mut last) = ([0; 2], None);
        while at < bytes.len() - 1 {
            let (flags, next_of_flags) = number(at)?;
            let (ms, next) = number(next_of_flags)?;
            let (seq, next) = number(next)?;
            let (count, elements, next) = if flags & SAME_FIELDS != 0 {
                (field_count, field_count, next)
            } else {
                let (count, next) = number(next)?;
                (count, 1 + count.checked_mul(2)?, next)
            };
            let id = first.at_distance(ms, seq);
            let is_behind = last.is_none_or(|last| last < id) && id >= first;
            let (counted, next) = number(skip(next, elements - i64::from(flags & SAME_FIELDS == 0))?)?;
            let is_short = next_of_flags == at + 2;
            if !(0..=3).contains(&flags) || !is_short || count < 0 || !is_behind || counted != elements + FIXED_ELEMENTS
            {
                return Some(false);
            }
            found[usize::from(flags & DELETED != 0)] += 1;
            (at, last) = (next, Some(id));
        }
        Some(field_count >= 0 && zero == 0 && found == [live, deleted] && last.is_some())
    }
}

/// Writes an entry and returns how many elements it has.
fn push_entry<'a>(
    bytes: &mut Vec<u8>,
    (ms, seq): (i64, i64),
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
    is_same: bool,
) -> usize {
    let pair_count = pairs.clone().count();
    [if is_same { SAME_FIELDS } else { 0 }, ms, seq]
        .into_iter()
        .for_each(|number| listpack::push_number(bytes, number));
    let mut elements = 3 + pair_count;
    if !is_same {
        listpack::push_number(bytes, i64::try_from(pair_count).expect("a command has fewer words than that"));
        elements += 1 + pair_count;
    }
    for (field, value) in pairs {
        if !is_same {
            listpack::push_text(bytes, field);
        }
        listpack::push_text(bytes, value);
    }
    listpack::push_number(bytes, i64::try_from(elements).expect("a command has fewer words than that"));
    elements + 1
}

/// The position of an entry in its chunk. Valid until the chunk changes.
#[derive(Clone, Copy)]
pub(super) struct EntryOffset(usize);

impl RawEntry<'_> {
    pub(super) fn position(&self) -> EntryOffset {
        EntryOffset(self.start)
    }
}

/// The entries of a chunk, deleted ones included.
#[derive(Clone)]
pub(super) struct Entries<'a> {
    chunk: ReadChunk<'a>,
    first: StreamId,
    head: Head,
    front: usize,
    back: usize,
}

impl<'a> Entries<'a> {
    pub(super) fn of(chunk: ReadChunk<'a>, first: StreamId) -> Self {
        let head = chunk.head();
        Self { first, head, front: head.entries_at, back: chunk.bytes.len() - 1, chunk }
    }

    fn entry_at(&self, start: usize) -> RawEntry<'a> {
        let (chunk, head) = (&*self.chunk, &self.head);
        let (flags, at) = chunk.number(start);
        let (ms, at) = chunk.number(at);
        let (seq, at) = chunk.number(at);
        let is_same = flags & SAME_FIELDS != 0;
        let (count, values_at) = if is_same { (head.field_count, at) } else { chunk.number(at) };
        let left = usize::try_from(count).expect("checked when it came");
        let mut end = values_at;
        for _ in 0..if is_same { left } else { 2 * left } {
            end = chunk.element(end).1;
        }
        let names_at = if is_same { Some(head.fields_at) } else { None };
        let fields = FieldOffsets { left, names_at, at: values_at };
        let entry = StreamEntry { id: self.first.at_distance(ms, seq), chunk: self.chunk.clone(), fields };
        RawEntry { entry, is_deleted: flags & DELETED != 0, start, end: chunk.element(end).1 }
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = RawEntry<'a>;

    fn next(&mut self) -> Option<RawEntry<'a>> {
        if self.front >= self.back {
            return None;
        }
        let raw_entry = self.entry_at(self.front);
        self.front = raw_entry.end;
        Some(raw_entry)
    }
}

impl<'a> DoubleEndedIterator for Entries<'a> {
    fn next_back(&mut self) -> Option<RawEntry<'a>> {
        if self.front >= self.back {
            return None;
        }
        let before = |end| listpack::previous(&self.chunk.bytes, end).expect("checked when it came");
        let mut start = before(self.back);
        for _ in 0..self.chunk.number(start).0 {
            start = before(start);
        }
        self.back = start;
        Some(self.entry_at(start))
    }
}
