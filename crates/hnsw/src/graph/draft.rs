//! The links as they will be after a change, laid over a graph that is only read.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Graph, Link, Slot, Space};

/// The replaced lists of links, by slot and layer.
pub(super) type NewLinks = BTreeMap<(Slot, usize), Arc<[Link]>>;

/// A change that is being planned. A new node has the slot after the last one.
pub(super) struct Draft<'a, S: Space> {
    pub(super) graph: &'a Graph<S>,
    changed: NewLinks,
}

impl<'a, S: Space> Draft<'a, S> {
    pub(super) fn new(graph: &'a Graph<S>) -> Self {
        Self { graph, changed: NewLinks::new() }
    }

    pub(super) fn finish(self) -> NewLinks {
        self.changed
    }

    pub(super) fn links(&self, slot: Slot, layer: usize) -> &[Link] {
        match self.changed.get(&(slot, layer)) {
            Some(links) => links,
            None => self.graph.nodes.get(slot).map_or(&[], |node| node.links(layer)),
        }
    }

    pub(super) fn set_links(&mut self, slot: Slot, layer: usize, links: Arc<[Link]>) {
        self.changed.insert((slot, layer), links);
    }

    /// Adds both directions of a link.
    pub(super) fn link(&mut self, slot: Slot, layer: usize, link: Link) {
        self.set_links(slot, layer, with_link(self.links(slot, layer), link));
        self.set_links(link.slot, layer, with_link(self.links(link.slot, layer), link.with_slot(slot)));
    }

    /// Removes both directions of a link.
    pub(super) fn unlink(&mut self, one: Slot, layer: usize, other: Slot) {
        self.remove_link(one, layer, other);
        self.remove_link(other, layer, one);
    }

    /// Removes one direction of a link.
    pub(super) fn remove_link(&mut self, slot: Slot, layer: usize, to: Slot) {
        self.set_links(slot, layer, without_link(self.links(slot, layer), to).into());
    }
}

/// A copy of sorted links with one more.
pub(super) fn with_link(links: &[Link], link: Link) -> Arc<[Link]> {
    let (nearer, farther) = links.split_at(links.partition_point(|other| *other < link));
    nearer.iter().chain([&link]).chain(farther).copied().collect()
}

/// A copy of links without the one to a node.
pub(super) fn without_link(links: &[Link], to: Slot) -> Vec<Link> {
    let mut kept = links.to_vec();
    kept.retain(|link| link.slot != to);
    kept
}
