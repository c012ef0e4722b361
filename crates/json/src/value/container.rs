//! An array or an object that can be changed.

use std::ops::Range;
use std::sync::Arc;

use super::key_index::KeyIndex;
use super::sequence::{Iter, Sequence, Tree};
use super::{Items, Kind, Node, Value, packed};

/// An object gets an index when it has more members than this, and is too large to be packed.
const UNINDEXED_MAX: usize = 32;

/// The items of an array or an object. An object keeps the order in which its members were added, except that the last
/// member takes the place of a removed one. Redis has the same order.
#[derive(Clone)]
pub(crate) struct Container {
    items: Sequence,
    index: Option<Arc<KeyIndex>>,
}

impl Container {
    /// Creates a container from its leaves. The keys of an object must be distinct.
    pub(crate) fn new(kind: Kind, leaves: Vec<Tree>) -> Self {
        let mut container = Self { items: Sequence::new(kind, leaves), index: None };
        container.maybe_build_index();
        container
    }

    pub(super) fn of_run(kind: Kind, run: &[u8]) -> Self {
        Self::new(kind, (!run.is_empty()).then(|| Tree::run(run, packed::count(kind, run))).into_iter().collect())
    }

    /// Packs the container if it is small.
    pub(crate) fn into_node(self) -> Node {
        match self.items.as_run() {
            Some(run) if self.size() <= packed::BYTES_MAX => Node::of(Value::of_items(Items::Packed(self.kind(), run))),
            _ => Node::Large(Arc::new(self)),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        self.items.kind
    }

    pub(crate) fn len(&self) -> usize {
        self.items.totals.count
    }

    pub(super) fn size(&self) -> usize {
        packed::CONTAINER_HEAD_BYTES + self.items.totals.size
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        let index_bytes = if self.index.is_some() { self.len() * size_of::<u64>() } else { 0 };
        size_of::<Self>() + self.items.totals.allocated_bytes + index_bytes
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        self.items.iter()
    }

    /// The key and the value at a position.
    pub(crate) fn at(&self, position: usize) -> Option<(&[u8], Value<'_>)> {
        self.items.at(position)
    }

    /// The position and the value of an object's member.
    pub(crate) fn find(&self, key: &[u8]) -> Option<(usize, Value<'_>)> {
        let is_it = |(position, (found, value))| (found == key).then_some((position, value));
        match &self.index {
            Some(index) => index.candidates(key).filter_map(|at| Some((at, self.at(at)?))).find_map(is_it),
            None => self.iter().enumerate().find_map(is_it),
        }
    }

    /// Replaces the value at a position. `key` is the key that the item has.
    pub(super) fn replace(&mut self, position: usize, key: &[u8], node: &Node) {
        self.items.splice(position, true, Some(Tree::item(self.kind(), key, node)));
    }

    /// Inserts an element into an array.
    pub(crate) fn insert(&mut self, index: usize, node: &Node) {
        self.items.splice(index, false, Some(Tree::item(Kind::Array, &[], node)));
    }

    /// Removes an element from an array.
    pub(crate) fn remove(&mut self, index: usize) {
        self.items.splice(index, true, None);
    }

    /// Keeps only these elements of an array. Takes time in proportion to the shorter of the two parts.
    pub(crate) fn retain(&mut self, kept: Range<usize>) {
        if kept.len() < self.len() / 2 {
            let mut rest = Self::new(Kind::Array, Vec::new());
            for (_, value) in kept.filter_map(|index| self.at(index)) {
                rest.insert(rest.len(), &Node::of(value));
            }
            *self = rest;
        } else {
            (kept.end..self.len()).rev().chain((0..kept.start).rev()).for_each(|index| self.remove(index));
        }
    }

    /// Replaces a member of an object, or adds it.
    pub(crate) fn set_member(&mut self, key: &[u8], node: &Node) {
        if let Some((position, _)) = self.find(key) {
            return self.replace(position, key, node);
        }
        let position = self.len();
        self.items.splice(position, false, Some(Tree::item(Kind::Object, key, node)));
        match &mut self.index {
            Some(index) => Arc::make_mut(index).insert(key, position),
            None => self.maybe_build_index(),
        }
    }

    /// Removes a member of an object. Returns whether it was there.
    pub(crate) fn remove_member(&mut self, key: &[u8]) -> bool {
        let Some((position, _)) = self.find(key) else { return false };
        let last = self.len() - 1;
        let moved = self.at(last).filter(|_| position < last).map(|(key, value)| (key.to_vec(), Node::of(value)));
        self.items.splice(last, true, None);
        if let Some(index) = self.index.as_mut().map(Arc::make_mut) {
            index.remove(key, position);
            if let Some((key, _)) = &moved {
                index.remove(key, last);
                index.insert(key, position);
            }
        }
        if let Some((key, node)) = moved {
            self.replace(position, &key, &node);
        }
        true
    }

    fn maybe_build_index(&mut self) {
        if self.kind() == Kind::Object && self.len() > UNINDEXED_MAX && self.size() > packed::BYTES_MAX {
            self.index = Some(Arc::new(KeyIndex::of(self.iter().map(|(key, _)| key))));
        }
    }
}
