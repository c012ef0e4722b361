//! Trimming: removing stream entries from the front.

use super::chunk::RawEntry;
use super::id::StreamId;
use super::{ChunkRef, StreamValue};

/// How far a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimTo {
    /// MAXLEN: keep at most this many stream entries.
    Length(usize),
    /// MINID: remove entries with a smaller id.
    Id(StreamId),
}

/// What happens to the consumer groups' references to a stream entry that is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// KEEPREF: the groups keep the entry in their pending entries lists.
    #[default]
    Keep,
    /// DELREF: the references are removed.
    Remove,
    /// ACKED: the entry is removed only if all groups have read and acknowledged it.
    Acknowledged,
}

/// How to trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The threshold: MAXLEN or MINID.
    pub to: TrimTo,
    /// Whether only whole chunks are removed (the option `~`).
    pub is_approximate: bool,
    /// The most stream entries to remove; 0: no limit. Trimming stops before a chunk that would exceed the limit.
    pub count_max: usize,
    /// What happens to the consumer groups' references to the removed entries.
    pub references: References,
}

/// What trimming would remove: see [`StreamValue::plan_trim`].
#[derive(Default)]
pub struct TrimPlan {
    /// The number of chunks to remove from the front. The next two fields count their stream entries and their bytes.
    chunks: usize,
    chunk_entries: usize,
    chunk_bytes: usize,
    /// Single stream entries to remove: from the first remaining chunk or, with ACKED, from any chunk.
    entries: Vec<StreamId>,
    references: References,
}

impl TrimPlan {
    /// How many stream entries it removes.
    pub fn count(&self) -> usize {
        self.chunk_entries + self.entries.len()
    }

    /// Whether it changes nothing.
    pub fn is_nothing(&self) -> bool {
        self.chunks == 0 && self.entries.is_empty()
    }
}

impl StreamValue {
    /// Computes what trimming would remove, without changing the stream.
    pub fn plan_trim(&self, trim: &Trim) -> TrimPlan {
        if trim.references == References::Acknowledged && self.group_count() > 0 {
            return self.plan_acknowledged(trim);
        }
        let mut plan = TrimPlan { references: trim.references, ..TrimPlan::default() };
        let mut chunks = self.chunks.iter().peekable();
        while let Some((first, link)) = chunks.next() {
            let is_done = matches!(trim.to, TrimTo::Length(most) if self.length - plan.chunk_entries <= most);
            if is_done || (trim.count_max > 0 && plan.chunk_entries + link.live > trim.count_max) {
                break;
            }
            let next = chunks.peek().map(|(next, _)| **next);
            if self.takes_chunk(trim, plan.chunk_entries, (*first, next), link) {
                plan.chunks += 1;
                plan.chunk_entries += link.live;
                plan.chunk_bytes += link.bytes;
                continue;
            }
            if !trim.is_approximate {
                self.plan_entries(trim, *first, link, &mut plan);
            }
            break;
        }
        plan
    }

    /// Whether trimming removes this chunk as a whole. `first` is the chunk's first id, and `next` that of the
    /// following chunk.
    fn takes_chunk(
        &self,
        trim: &Trim,
        removed: usize,
        (first, next): (StreamId, Option<StreamId>),
        link: &ChunkRef,
    ) -> bool {
        match trim.to {
            TrimTo::Length(most) => self.length - removed - link.live >= most,
            // If the next chunk starts at or below MINID, this whole chunk is below it and need not be read.
            TrimTo::Id(least) if next.is_some_and(|next| next <= least) => true,
            TrimTo::Id(least) => first < least && link.chunk.last_id(first) < least,
        }
    }

    /// Plans to remove entries of the first chunk that is not removed as a whole.
    fn plan_entries(&self, trim: &Trim, first: StreamId, link: &ChunkRef, plan: &mut TrimPlan) {
        let live =
            link.chunk.entries(first).filter(|raw_entry| !raw_entry.is_deleted).map(|raw_entry| raw_entry.entry.id);
        plan.entries = match trim.to {
            TrimTo::Length(most) => live.take(self.length - plan.chunk_entries - most).collect(),
            TrimTo::Id(least) => live.take_while(|id| *id < least).collect(),
        };
    }

    /// Plans a trim with ACKED: removes the entries that every consumer group has acknowledged, and leaves the rest in
    /// place. An approximate trim ends at the first chunk that cannot be removed as a whole.
    fn plan_acknowledged(&self, trim: &Trim) -> TrimPlan {
        let mut plan = TrimPlan { references: trim.references, ..TrimPlan::default() };
        let mut chunks = self.chunks.iter().peekable();
        let read_up_to = self.groups().map(|(_, group)| group.last_id).min();
        // The later chunks are a backlog that a group has not read, and that may be cold.
        while let Some((first, link)) = chunks.next().filter(|(first, _)| Some(**first) <= read_up_to) {
            let (next, planned) = (chunks.peek().map(|(next, _)| **next), plan.entries.len());
            let goes_whole = self.takes_chunk(trim, planned, (*first, next), link);
            let is_over = trim.count_max > 0 && planned + link.live > trim.count_max;
            if is_over || trim.is_approximate && !goes_whole {
                break;
            }
            for raw_entry in link.chunk.entries(*first).filter(|raw_entry| !raw_entry.is_deleted) {
                let id = raw_entry.entry.id;
                let is_beyond = match trim.to {
                    TrimTo::Length(most) => self.length - plan.entries.len() <= most,
                    TrimTo::Id(least) => id >= least,
                };
                if is_beyond {
                    return plan;
                }
                if !self.is_referenced(id) {
                    plan.entries.push(id);
                } else if trim.is_approximate {
                    // This chunk stays, so none of its entries is removed.
                    plan.entries.truncate(planned);
                    return plan;
                }
            }
        }
        plan
    }

    /// Carries out a plan. The stream must not have changed since. Returns what was removed, for another thread to
    /// free.
    pub fn trim(&mut self, plan: &TrimPlan) -> Self {
        let removed = Self {
            chunks: self.chunks.split_front(plan.chunks),
            length: plan.chunk_entries,
            allocated_bytes: plan.chunk_bytes,
            ..Self::default()
        };
        self.length -= removed.length;
        self.allocated_bytes -= removed.allocated_bytes;
        if self.cold.is_any() {
            removed.chunks.iter().for_each(|(_, link)| link.forget_if_cold(&mut self.cold));
        }
        if plan.references == References::Remove {
            // The chunks behind the last pending entry are a backlog, which may be cold.
            let last_pending =
                self.groups().filter_map(|(_, group)| group.pending_bounds()).map(|(_, last)| last).max();
            let chunks = removed.chunks.iter().take_while(|(first, _)| Some(**first) <= last_pending);
            let chunks = chunks.flat_map(|(first, link)| link.chunk.entries(*first));
            chunks.filter(|raw_entry| !raw_entry.is_deleted).for_each(|raw_entry| self.dereference(raw_entry.entry.id));
            plan.entries.iter().for_each(|id| self.dereference(*id));
        }
        if plan.references == References::Acknowledged {
            plan.entries.iter().for_each(|id| {
                self.remove(*id);
            });
        } else {
            self.delete_in_first_chunk(&plan.entries);
        }
        removed
    }

    /// Marks the first entries of the first chunk as deleted. As in Redis, the chunk stays even if all of its entries
    /// are deleted.
    fn delete_in_first_chunk(&mut self, ids: &[StreamId]) {
        let (Some(last), Some((&first, link))) = (ids.last(), self.chunks.first()) else { return };
        let raw_entries = link.chunk.entries(first).take_while(|raw_entry| raw_entry.entry.id <= *last);
        let positions: Vec<_> = raw_entries
            .filter(|raw_entry| !raw_entry.is_deleted)
            .map(|raw_entry| RawEntry::position(&raw_entry))
            .collect();
        debug_assert_eq!(positions.len(), ids.len());
        self.change_chunk(first, |chunk| chunk.delete(&positions));
    }
}
