//! What the planner knows about the properties of documents.
//!
//! The coordinator has no schema, but needs the same plan as the shards. So a shard records the answers that its
//! planner got and sends them at the head of its part. The coordinator plans with those answers.
//!
//! ```text
//! count, then each yielded name as bytes | one byte for each lookup, as bytes
//! ```

use crate::wire::{put_bytes, put_count, take_bytes, take_list};
use crate::{Column, Documents};

const UNKNOWN: u8 = 0;
const PLAIN: u8 = 1;
const SORTABLE: u8 = 2;

pub(crate) struct Schema<'a> {
    pub(crate) yielded: Vec<String>,
    source: Source<'a>,
}

enum Source<'a> {
    Recording { documents: &'a mut dyn Documents, answers: Vec<u8> },
    Replaying { answers: &'a [u8] },
}

impl<'a> Schema<'a> {
    /// The schema on a shard.
    pub(crate) fn of(documents: &'a mut dyn Documents) -> Self {
        Self { yielded: documents.yielded(), source: Source::Recording { documents, answers: Vec::new() } }
    }

    /// The schema on the coordinator.
    pub(crate) fn decode(mut input: &'a [u8]) -> Option<Self> {
        let yielded = take_list(&mut input, |input| String::from_utf8(take_bytes(input)?.to_vec()).ok())?;
        Some(Self { yielded, source: Source::Replaying { answers: take_bytes(&mut input)? } })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_count(&mut out, self.yielded.len());
        self.yielded.iter().for_each(|name| put_bytes(&mut out, name.as_bytes()));
        match &self.source {
            Source::Recording { answers, .. } => put_bytes(&mut out, answers),
            Source::Replaying { answers } => put_bytes(&mut out, answers),
        }
        out
    }

    /// Like [`Documents::column`]. On the coordinator the id has no meaning.
    pub(crate) fn column(&mut self, name: &str, is_loaded: bool) -> Option<Column> {
        match &mut self.source {
            Source::Recording { documents, answers } => {
                let column = documents.column(name, is_loaded);
                answers.push(column.map_or(UNKNOWN, |column| if column.is_sortable { SORTABLE } else { PLAIN }));
                column
            }
            Source::Replaying { answers } => {
                let answer = *answers.split_off_first()?;
                (answer != UNKNOWN).then_some(Column { id: 0, is_sortable: answer == SORTABLE })
            }
        }
    }
}
