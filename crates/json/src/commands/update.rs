//! What all writes share: they change a clone of the document, and store it at the end.

use std::cmp::{Ordering, Reverse};

use keyspace::{Context, EventClass, Keyspace};
use module_api::Outcome;
use resp::Reply;

use super::target::{NO_KEY, OTHER_TYPE, Target, no_path_or};
use crate::document::Document;
use crate::limits::{Budget, DOCUMENT_BYTES_MAX, TOO_LARGE};
use crate::path::{self, Dialect, Path};
use crate::value::{Node, Step, Value};

/// A clone of the root of the document at a key, for a write at `path`.
pub(super) fn load(keyspace: &mut Keyspace, context: &Context, key: &[u8], path: Path<'_>) -> Outcome<Option<Node>> {
    if context.is_replayed && path.has_name_with_leading_space() {
        return Err("ERR Redis drops the leading space of a name in a path, so this write cannot be replayed".into());
    }
    let document = keyspace.edit_module::<Document>(context, key).map_err(|_| OTHER_TYPE)?;
    Ok(document.map(|document| document.root.clone()))
}

/// Stores a document at a key that [`load`] has accepted. The key keeps its TTL.
pub(super) fn store(keyspace: &mut Keyspace, context: &Context, key: &[u8], root: Node) {
    if let Ok(Some(mut document)) = keyspace.edit_module::<Document>(context, key) {
        document.root = root;
        return;
    }
    keyspace.put_module(context, key, Document { root });
}

pub(super) fn notify(keyspace: &mut Keyspace, context: &Context, key: &[u8], event: &'static str) {
    keyspace.notify(context, EventClass::Module, event, key);
}

/// [`Node::edit`], within the limit on the size of a document.
pub(super) fn edit<T>(
    root: &mut Node,
    location: &[Step<'_>],
    change: impl FnOnce(&mut Node) -> Outcome<T>,
) -> Outcome<Option<T>> {
    let result = root.edit(location, change)?;
    if root.value().size() > DOCUMENT_BYTES_MAX { Err(TOO_LARGE.into()) } else { Ok(result) }
}

/// Orders locations so that changing one does not move a later one: a value before its container, and elements from the
/// last to the first. The order of keys is Redis's, because it decides the order of an object's members after a removal.
pub(super) fn safe_order(one: &[Step<'_>], other: &[Step<'_>]) -> Ordering {
    fn ranks<'a>(location: &[Step<'a>]) -> impl Iterator<Item = (u8, Reverse<usize>, &'a [u8])> {
        let rank = |step: &Step<'a>| match *step {
            Step::Index(index) => (1, Reverse(index), &[][..]),
            Step::Key(key) => match str::from_utf8(key).ok().and_then(|key| key.parse().ok()) {
                Some(number) => (1, Reverse(number), key),
                None => (0, Reverse(0), key),
            },
        };
        location.iter().map(rank).chain([(2, Reverse(0), &[][..])])
    }
    ranks(one).cmp(ranks(other))
}

/// A write that changes each match of one type.
pub(super) struct Update<'a> {
    pub(super) target: Target<'a>,
    pub(super) event: &'static str,
    /// Whether a match is changed.
    pub(super) accepts: fn(Value<'_>) -> bool,
    /// Whether the change shifts elements, so that matches must be changed in the [`safe_order`].
    pub(super) shifts: bool,
}

/// The surroundings of one change.
pub(super) struct Site<'a> {
    /// How many containers are above the value.
    pub(super) levels: usize,
    pub(super) budget: &'a mut Budget,
}

/// The result of an [`Update`].
pub(super) struct Updated<T> {
    /// For each match, the result of its change.
    pub(super) results: Vec<Option<T>>,
    /// The index of the match that was changed last.
    last: Option<usize>,
}

impl Update<'_> {
    /// `change` returns `None` if it has changed nothing.
    pub(super) fn run<T>(
        self,
        keyspace: &mut Keyspace,
        context: &Context,
        mut change: impl FnMut(&mut Node, Site<'_>) -> Outcome<Option<T>>,
    ) -> Outcome<Updated<T>> {
        let old = load(keyspace, context, self.target.key, self.target.path)?.ok_or(NO_KEY)?;
        let (selectors, mut budget) =
            (self.target.path.parse(Dialect::of(context))?, Budget::for_document(old.value().size()));
        let matches = path::locations(&selectors, old.value(), &mut budget)?;
        let mut order: Vec<usize> = (0..matches.len()).filter(|at| (self.accepts)(matches[*at].value)).collect();
        if self.shifts {
            order.sort_by(|one, other| safe_order(&matches[*one].location, &matches[*other].location));
        }
        let (mut root, mut results) = (old.clone(), matches.iter().map(|_| None).collect::<Vec<_>>());
        for &at in &order {
            let location = &matches[at].location;
            let site = Site { levels: location.len(), budget: &mut budget };
            results[at] = edit(&mut root, location, |node| change(node, site))?.flatten();
        }
        if results.iter().any(Option::is_some) {
            store(keyspace, context, self.target.key, root);
            notify(keyspace, context, self.target.key, self.event);
        }
        Ok(Updated { results, last: order.last().copied() })
    }
}

impl<T> Updated<T> {
    /// Replies with all results, or for a legacy path with the last one. `missing` ends the error for a legacy path that
    /// has no accepted match.
    pub(super) fn reply(
        self,
        is_legacy: bool,
        missing: &str,
        reply: &mut Reply,
        write: impl Fn(&T, &mut Reply),
    ) -> Outcome {
        let results = if is_legacy {
            std::slice::from_ref(&self.results[self.last.ok_or_else(|| no_path_or(missing))?])
        } else {
            reply.array(self.results.len());
            &self.results
        };
        for result in results {
            match result {
                Some(result) => write(result, reply),
                None => reply.null(),
            }
        }
        Ok(())
    }
}
