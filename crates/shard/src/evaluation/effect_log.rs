//! The encoded effects of the batch that is being evaluated.

use bytes::Bytes;
use resp::ArgumentRanges;

use crate::entry::effects::{Effect, LoggedCommand, put_part};
use crate::entry::{self, EntryKind, Header, Reader};

/// The longest part, unless it is a single command.
pub(super) const PART_BYTES_MAX: usize = 8 << 20;

/// A sequence of effects, cut into parts.
#[derive(Default)]
pub(super) struct EffectLog {
    parts: Vec<Vec<u8>>,
    end: LogMark,
}

/// A position in an [`EffectLog`].
#[derive(Clone, Copy, Default)]
pub(super) struct LogMark {
    pub(super) effects: u64,
    pub(super) bytes: usize,
}

impl EffectLog {
    pub(super) const fn end(&self) -> LogMark {
        self.end
    }

    pub(super) fn push(&mut self, effect: &Effect<'_>) {
        if self.parts.last().is_none_or(|part| part.len() + effect.bytes_max() > PART_BYTES_MAX) {
            self.parts.last_mut().into_iter().for_each(Vec::shrink_to_fit);
            self.parts.push(Vec::new());
        }
        let part = self.parts.last_mut().expect("there is one now");
        let start = part.len();
        effect.put(part);
        self.end.bytes += part.len() - start;
        self.end.effects += 1;
    }

    pub(super) fn truncate(&mut self, mark: LogMark) {
        let mut excess = self.end.bytes - mark.bytes;
        while let Some(part) = self.parts.pop_if(|part| part.len() <= excess) {
            excess -= part.len();
        }
        self.parts.last_mut().into_iter().for_each(|part| part.truncate(part.len() - excess));
        self.end = mark;
    }

    pub(super) fn for_each_command(&self, mut visit: impl FnMut(&LoggedCommand<'_>)) {
        let mut ranges = ArgumentRanges::default();
        for part in &self.parts {
            let mut reader = Reader::of_items(part, &mut ranges);
            while !reader.rest().is_empty() {
                if let Effect::Command(command) = reader.effect().expect("it was just written") {
                    visit(&command);
                }
            }
        }
    }

    /// Seals the entries of the batch, from the sequence number of `first` on. `items` begins with space for the header.
    /// Returns the entries of the earlier parts, and the entry with the items.
    pub(super) fn seal(mut self, first: Header, items: Vec<u8>) -> (Vec<Bytes>, Bytes) {
        let last = self.parts.pop_if(|part| part.len() <= PART_BYTES_MAX).unwrap_or_default();
        let mut earlier_parts = 0;
        let mut seal = |mut bytes: Vec<u8>, kind, items, effects: &[u8]| {
            let sequence = first.sequence + u64::from(earlier_parts);
            entry::seal(&mut bytes, Header { version: entry::EFFECTS_FORMAT, kind, items, sequence, ..first });
            put_part(&mut bytes, earlier_parts, effects);
            earlier_parts += 1;
            Bytes::from(bytes)
        };
        let seal_part = |part: Vec<u8>| seal(vec![0; entry::HEADER_BYTES], EntryKind::EffectsPart, 0, &part);
        let parts = self.parts.into_iter().map(seal_part).collect();
        (parts, seal(items, EntryKind::Evaluated, first.items, &last))
    }
}
