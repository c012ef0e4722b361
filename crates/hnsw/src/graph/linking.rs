//! Chooses the links of a new node, and repairs the links around a removed one. Both keep a layer connected.

use super::draft::Draft;
use super::{Link, Slot, Space};

/// How many other nodes one decision compares a node with.
const COMPARED_MAX: usize = 64;
/// How many candidates for the links of a node are considered.
const CANDIDATES_MAX: usize = 1000;
/// How many of its longest links a full node considers giving up.
const DROPPABLE_MAX: usize = 8;

impl<S: Space> Draft<'_, S> {
    /// Links a new node with some of the `candidates`, which are ordered by their distance from it.
    ///
    /// A candidate is *covered* if a nearer neighbour is closer to it than the new node is. Links to the other
    /// candidates lead in different directions, so they come first.
    pub(super) fn connect(
        &mut self,
        new: &S::Vector,
        layer: usize,
        candidates: &[Link],
        is_copy: impl Fn(Slot) -> bool,
    ) {
        let slot = self.graph.nodes.len();
        let (wanted, mut covered, mut attempts) = (self.graph.new_links(), Vec::new(), 0);
        let is_done = |draft: &Self, attempts| draft.links(slot, layer).len() == wanted || attempts == 2 * wanted;
        for &candidate in candidates.iter().take(CANDIDATES_MAX) {
            let (links, vector) = (self.links(slot, layer), &self.graph.nodes[candidate.slot].vector);
            let covers = |link: &Link| self.graph.measure(vector, link.slot).distance() <= candidate.distance();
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
        if self.links(slot, layer).is_empty() {
            // The candidates are full, so the node goes into the middle of a short link.
            let nearest = candidates[0];
            let links = self.links(nearest.slot, layer);
            let other = links.iter().find(|link| !is_copy(link.slot)).unwrap_or(&links[0]).slot;
            self.unlink(nearest.slot, layer, other);
            self.link(slot, layer, nearest);
            self.link(slot, layer, self.graph.measure(new, other));
        }
    }

    /// Removes all links of a node on one layer, and links each former neighbour with one that was nearer.
    pub(super) fn bypass(&mut self, slot: Slot, layer: usize) {
        let neighbours: Vec<Slot> = self.links(slot, layer).iter().map(|link| link.slot).collect();
        neighbours.iter().for_each(|neighbour| self.remove_link(*neighbour, layer, slot));
        self.set_links(slot, layer, [].into());
        for (at, &neighbour) in neighbours.iter().enumerate() {
            let (links, earlier) = (self.links(neighbour, layer), &neighbours[at.saturating_sub(COMPARED_MAX)..at]);
            let is_connected = earlier.iter().any(|other| leads_to(links, *other));
            if is_connected && links.len() >= self.graph.new_links() {
                continue;
            }
            let unlinked = earlier.iter().filter(|other| !leads_to(links, **other));
            let vector = &self.graph.nodes[neighbour].vector;
            let rank = |other: &Slot| (self.is_full(*other, layer), self.graph.measure(vector, *other));
            if let Some((_, link)) = unlinked.map(rank).min().filter(|(is_full, _)| !is_full || !is_connected) {
                self.link(neighbour, layer, link);
            }
        }
    }

    fn is_full(&self, slot: Slot, layer: usize) -> bool {
        self.links(slot, layer).len() >= self.graph.new_links() * if layer == 0 { 3 } else { 2 }
    }

    /// Links a new node with a neighbour. A neighbour that is full must give up a link that is at least as long, and
    /// whose ends stay connected through a third node.
    fn try_link(&mut self, slot: Slot, layer: usize, neighbour: Link) {
        if self.is_full(neighbour.slot, layer) {
            let (new, full) = (self.links(slot, layer), self.links(neighbour.slot, layer));
            let longer = full.iter().rev().take_while(|link| link.distance() >= neighbour.distance());
            let mut linked: Vec<Slot> = full.iter().map(|link| link.slot).collect();
            linked.sort_unstable();
            let has_detour = |link: &&Link| {
                let mut onward = self.links(link.slot, layer).iter().take(COMPARED_MAX);
                leads_to(new, link.slot) || onward.any(|third| linked.binary_search(&third.slot).is_ok())
            };
            let Some(dropped) = longer.take(DROPPABLE_MAX).find(has_detour) else { return };
            self.unlink(neighbour.slot, layer, dropped.slot);
        }
        self.link(slot, layer, neighbour);
    }
}

fn leads_to(links: &[Link], slot: Slot) -> bool {
    links.iter().any(|link| link.slot == slot)
}
