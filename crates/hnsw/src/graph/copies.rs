//! Keeps equal vectors from taking the links of other nodes.
//!
//! ```text
//! ... -- original -- copy -- copy -- copy
//!          /  \
//! ```
//!
//! Equal vectors are each other's nearest neighbours, so ordinary linking would fill their links with each other, and
//! would give a new node nearby only them as candidates. Here they form a chain that hangs from one original. A search
//! skips the chain, and its caller adds the copies of each result. The links alone say what is a copy, so a graph needs
//! no other format, and a search that knows no copies still reaches them.

use super::draft::Draft;
use super::{Change, Graph, Link, Node, NodeChange, Slot};
use crate::Space;

/// Ordinary linking can leave a few copies between two other nodes, but hardly this many in a row.
const BRIDGE_COPIES_MAX: usize = 8;

impl<S: Space> Graph<S> {
    /// Whether a node is part of a chain. If all vectors are equal, their original counts too.
    #[inline]
    pub fn is_copy(&self, slot: Slot) -> bool {
        let node = &self.nodes[slot];
        matches!(node.base.len(), 1 | 2)
            && node.level() == 0
            && node.base.iter().all(|link| self.space.is_equal(&node.vector, &self.nodes[link.slot].vector))
    }

    /// The chains that hang from a node.
    pub fn copies_of(&self, original: Slot) -> impl Iterator<Item = Slot> {
        let firsts = self.nodes[original].base.iter().map(|link| link.slot).filter(|slot| self.is_copy(*slot));
        firsts.flat_map(move |first| self.walk(original, first).take_while(|slot| self.is_copy(*slot)))
    }

    /// Whether a search may skip a node: it is a copy, and no way to other nodes.
    #[inline]
    pub(super) fn is_dead_end(&self, slot: Slot) -> bool {
        let leads_on = |link: &Link| self.walk(slot, link.slot).take(BRIDGE_COPIES_MAX).any(|at| !self.is_copy(at));
        self.is_copy(slot) && (self.nodes[slot].base.len() == 1 || !self.nodes[slot].base.iter().all(leads_on))
    }

    /// The nodes from `first` on, away from its neighbour `start`. Only the part up to the end of the chain has a meaning.
    fn walk(&self, start: Slot, first: Slot) -> impl Iterator<Item = Slot> {
        let steps = std::iter::successors(Some((start, first)), move |&(previous, at)| {
            let next = self.nodes[at].base.iter().find(|link| link.slot != previous)?.slot;
            (next != start).then_some((at, next))
        });
        steps.map(|(_, at)| at)
    }

    /// As [`Self::insert`], but chains a vector that the graph has already. `equal` names a node with that vector, for
    /// the case that it is not the nearest to itself.
    pub fn insert_chained(&mut self, name: &[u8], vector: S::Vector, effort: usize, equal: Option<Slot>) {
        let is_equal = |slot: &Slot| self.space.is_equal(&vector, &self.nodes[*slot].vector);
        let top = (!self.nodes.is_empty()).then(|| self.top().1);
        let change = match equal.into_iter().chain(top).find(is_equal) {
            Some(equal) => self.plan_copy(vector, equal),
            None => {
                let level = super::level_of(name);
                let candidates = self.candidates(&vector, level, effort, |slot| self.is_copy(slot));
                let nearest = candidates.last().into_iter().flat_map(|(_, links)| links);
                match nearest.map(|link| link.slot).find(is_equal) {
                    Some(equal) => self.plan_copy(vector, equal),
                    None => self.plan_links(vector, level, candidates, |slot| self.is_copy(slot)),
                }
            }
        };
        self.apply(change);
    }

    /// As [`Self::remove`], but a copy takes the place and the links of its original. Returns the slot that was
    /// removed: that of the copy in this case.
    pub fn remove_chained(&mut self, slot: Slot) -> Slot {
        let heir = self.copies_of(slot).next().filter(|_| !self.is_copy(slot));
        if let Some(heir) = heir {
            self.nodes[slot].vector = self.nodes[heir].vector.clone();
        }
        let removed = heir.unwrap_or(slot);
        self.remove(removed);
        removed
    }

    /// Puts a new node into the chain, next to the node `equal`.
    fn plan_copy(&self, vector: S::Vector, equal: Slot) -> Change<S::Vector> {
        let (new, mut draft) = (self.nodes.len(), Draft::new(self));
        let mut neighbours = self.nodes[equal].base.iter().map(|link| link.slot);
        if let Some(next) = neighbours.find(|next| self.is_copy(equal) || self.is_copy(*next)) {
            draft.unlink(equal, 0, next);
            draft.link(new, 0, self.measure(&vector, next));
        }
        draft.link(new, 0, self.measure(&vector, equal));
        Change { node: NodeChange::Insert(Node::new(vector, 0)), links: draft.finish() }
    }
}
