//! Takes the PREPARE and COMMIT steps of transactions across shards out of a batch that is not proposed yet.

use resp::ArgumentRanges;

use super::Batch;
use crate::entry::{self, Item, Reader};
use crate::op::Op;
use crate::route::Route;
use crate::staged::Staged;
use crate::transaction::codec::Field as _;
use crate::transaction::step::LogStep;

const STAGED: &str = "this node has staged it";

impl Staged {
    /// Whether this is a step that [`Batch::withdraw_steps`] would take out.
    pub(crate) fn is_withdrawable(&self) -> bool {
        self.has_steps
            && next_is_withdrawable(&mut Reader::of_items(
                &self.items[entry::HEADER_BYTES..],
                &mut ArgumentRanges::default(),
            ))
    }
}

impl Batch {
    /// Replaces these steps by steps without any effect, so that all other items keep their numbers. Returns the
    /// connections of the steps, which the caller must answer.
    pub(crate) fn withdraw_steps(&mut self) -> Vec<Route> {
        let mut routes = Vec::new();
        if !self.has_steps {
            return routes;
        }
        let old = self.sealed.as_deref().unwrap_or(&self.payload);
        let mut new = Vec::new();
        let mut copied_bytes = 0;
        let mut ranges = ArgumentRanges::default();
        let mut reader = Reader::of_items(&old[entry::HEADER_BYTES..], &mut ranges);
        let mut ops = self.ops.iter();
        for run in &mut self.runs {
            let mut left = run.ops;
            while left > 0
                && let Some(op) = ops.next()
            {
                left -= u32::from(!matches!(op, Op::Blocked(_)));
                let start = old.len() - reader.rest().len();
                if !matches!(op, Op::Read { .. }) && next_is_withdrawable(&mut reader) {
                    debug_assert_eq!(run.ops, 1, "a step is a run of its own");
                    new.extend_from_slice(&old[copied_bytes..start]);
                    entry::put_step(&mut new, &LogStep::Forget(Vec::new()).encode());
                    copied_bytes = old.len() - reader.rest().len();
                    routes.push(std::mem::replace(&mut run.route, Route::NOBODY));
                }
            }
        }
        if routes.is_empty() {
            return routes;
        }
        new.extend_from_slice(&old[copied_bytes..]);
        self.unevaluable.iter_mut().for_each(|end| end.payload -= old.len() - new.len());
        match &mut self.sealed {
            Some(sealed) => *sealed = new.into(),
            None => self.payload = new,
        }
        routes
    }

    /// The items of the sealed batch from this offset of the entry on, without the steps that were withdrawn.
    pub(crate) fn items_from(&self, offset: usize) -> &[u8] {
        &entry::split_trailer(self.sealed.as_ref().expect("the batch is sealed")).expect(STAGED).0[offset..]
    }
}

/// Skips the next item. Returns whether it is a PREPARE or a COMMIT.
fn next_is_withdrawable(reader: &mut Reader<'_>) -> bool {
    let item = reader.item().expect(STAGED);
    for _ in 0..item.commands() {
        reader.command().expect(STAGED);
    }
    matches!(item, Item::Step(step) if LogStep::has_part(step))
}
