//! Chooses the links of a new node, and repairs the links around a removed one. Both keep a layer connected.

use super::{Graph, Link, Slot};

/// How many other nodes one decision compares a node with.
const COMPARED_MAX: usize = 64;
/// How many candidates for the links of a node are considered.
const CANDIDATES_MAX: usize = 1000;
/// How many of its longest links a full node considers giving up.
const DROPPABLE_MAX: usize = 8;

impl Graph {
    /// Links a new node with some of the `candidates`, which are ordered by their distance from it.
    ///
    /// A candidate is *covered* if a nearer neighbour is closer to it than the new node is. Links to the other
    /// candidates lead in different directions, so they come first.
    pub(super) fn connect(&mut self, slot: Slot, layer: usize, candidates: &[Link]) {
        let (wanted, mut covered, mut attempts) = (self.new_links(), Vec::new(), 0);
        let is_done = |graph: &Self, attempts| graph.nodes[slot].links(layer).len() == wanted || attempts == 2 * wanted;
        for &candidate in candidates.iter().take(CANDIDATES_MAX) {
            let (links, vector) = (self.nodes[slot].links(layer), &self.nodes[candidate.slot].vector);
            let covers = |link: &Link| self.measure(vector, link.slot).distance() <= candidate.distance();
            if is_done(self, attempts) {
                break;
            } else if links.iter().take(COMPARED_MAX).any(covers) {
                covered.push(candidate);
            } else {
                self.try_link(slot, layer, candidate);
                attempts += 1;
            }
        }
        for candidate in covered {
            if !is_done(self, attempts) {
                self.try_link(slot, layer, candidate);
                attempts += 1;
            }
        }
        if self.nodes[slot].links(layer).is_empty() {
            // The candidates are full, so the node goes into the middle of a short link.
            let nearest = candidates[0];
            let other = self.nodes[nearest.slot].links(layer)[0].slot;
            self.unlink(nearest.slot, layer, other);
            self.link(slot, layer, nearest);
            self.link(slot, layer, self.measure(&self.nodes[slot].vector, other));
        }
    }

    /// Removes all links of a node on one layer, and links each former neighbour with one that was nearer.
    pub(super) fn bypass(&mut self, slot: Slot, layer: usize) {
        let neighbours: Vec<Slot> = self.nodes[slot].links(layer).iter().map(|link| link.slot).collect();
        neighbours.iter().for_each(|neighbour| self.remove_link(*neighbour, layer, slot));
        self.set_links(slot, layer, [].into());
        for (at, &neighbour) in neighbours.iter().enumerate() {
            let (node, earlier) = (&self.nodes[neighbour], &neighbours[at.saturating_sub(COMPARED_MAX)..at]);
            let is_connected = earlier.iter().any(|other| node.is_linked(layer, *other));
            if is_connected && node.links(layer).len() >= self.new_links() {
                continue;
            }
            let unlinked = earlier.iter().filter(|other| !node.is_linked(layer, **other));
            let rank = |other: &Slot| (self.is_full(*other, layer), self.measure(&node.vector, *other));
            if let Some((_, link)) = unlinked.map(rank).min().filter(|(is_full, _)| !is_full || !is_connected) {
                self.link(neighbour, layer, link);
            }
        }
    }

    fn is_full(&self, slot: Slot, layer: usize) -> bool {
        self.nodes[slot].links(layer).len() >= self.new_links() * if layer == 0 { 3 } else { 2 }
    }

    /// Links a new node with a neighbour. A neighbour that is full must give up a link that is at least as long, and
    /// whose ends stay connected through a third node.
    fn try_link(&mut self, slot: Slot, layer: usize, neighbour: Link) {
        if self.is_full(neighbour.slot, layer) {
            let (new, full) = (&self.nodes[slot], &self.nodes[neighbour.slot]);
            let longer = full.links(layer).iter().rev().take_while(|link| link.distance() >= neighbour.distance());
            let mut linked: Vec<Slot> = full.links(layer).iter().map(|link| link.slot).collect();
            linked.sort_unstable();
            let has_detour = |link: &&Link| {
                let mut onward = self.nodes[link.slot].links(layer).iter().take(COMPARED_MAX);
                new.is_linked(layer, link.slot) || onward.any(|third| linked.binary_search(&third.slot).is_ok())
            };
            let Some(dropped) = longer.take(DROPPABLE_MAX).find(has_detour) else { return };
            self.unlink(neighbour.slot, layer, dropped.slot);
        }
        self.link(slot, layer, neighbour);
    }

    fn link(&mut self, slot: Slot, layer: usize, link: Link) {
        self.add_link(slot, layer, link);
        self.add_link(link.slot, layer, Link { slot, ..link });
    }

    fn unlink(&mut self, one: Slot, layer: usize, other: Slot) {
        self.remove_link(one, layer, other);
        self.remove_link(other, layer, one);
    }
}
