//! The index of a GEOSHAPE field: the shapes by their size, and then by where they begin on the first axis. So among the
//! shapes of one size, those that may overlap a query are neighbours.

use std::sync::Arc;

use keyspace::OrderedMap;

use super::DocumentId;
use super::numeric::Ordered;
use crate::shape::{Bounds, Shape};

/// The extents in one size class differ by up to this power of two.
const CLASS_BITS: i32 = 2;

/// The size class, the start, and the document.
type Key = (i32, Ordered, DocumentId);

#[derive(Clone, Default)]
pub(crate) struct ShapeIndex {
    shapes: OrderedMap<Key, Arc<Shape>>,
    shape_bytes: usize,
}

impl ShapeIndex {
    pub(super) fn insert(&mut self, id: DocumentId, shape: &Arc<Shape>) {
        self.shape_bytes += shape.allocated_bytes();
        self.shapes.insert(key_of(id, &shape.bounds), Arc::clone(shape));
    }

    pub(super) fn remove(&mut self, id: DocumentId, shape: &Shape) {
        self.shape_bytes -= self.shapes.remove(&key_of(id, &shape.bounds)).map_or(0, |old| old.allocated_bytes());
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (DocumentId, &Shape)> {
        self.shapes.iter().map(|((.., id), shape)| (*id, &**shape))
    }

    /// The shapes that overlap these bounds on the first axis, and some more.
    pub(crate) fn band(&self, bounds: &Bounds) -> impl Iterator<Item = (DocumentId, &Shape)> {
        let (start, end) = bounds.0[0];
        let class_from = |least| self.shapes.at(self.shapes.rank(&(least, Ordered(0), 0)).0).map(|(key, _)| key.0);
        let classes = std::iter::successors(class_from(i32::MIN), move |class| class_from(class + 1));
        let ranks = classes.map(move |class| {
            let first = (class, Ordered::of((start - extent_max(class)).next_down()), 0);
            self.shapes.rank(&first).0..self.shapes.rank(&(class, Ordered::of(end), DocumentId::MAX)).0
        });
        ranks.flat_map(|ranks| self.shapes.range(ranks)).map(|((.., id), shape)| (*id, &**shape))
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.shapes.allocated_bytes() + self.shape_bytes
    }
}

fn key_of(id: DocumentId, bounds: &Bounds) -> Key {
    let (start, end) = bounds.0[0];
    (libm::ilogb((end - start).max(f64::MIN_POSITIVE)).div_euclid(CLASS_BITS), Ordered::of(start), id)
}

/// More than the extent of any shape in a size class.
fn extent_max(class: i32) -> f64 {
    libm::scalbn(1.0, (class + 1) * CLASS_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::Coordinates;

    #[test]
    fn a_band_has_every_shape_that_overlaps() {
        let mut random = keyspace::Random::new(1);
        let mut shape = || {
            let (y, height) = (random.below(2000) as f64 - 1000.0, (1 << random.below(12)) as f64 / 4.0 - 0.25);
            let text = match height {
                0.0 => format!("POINT(0 {y})"),
                _ => format!("POLYGON((0 {y}, 1 {y}, 0 {}))", y + height),
            };
            Arc::new(Shape::parse(text.as_bytes(), Coordinates::Flat).unwrap())
        };
        let (mut index, all) = (ShapeIndex::default(), Vec::from_iter((0..300).map(|id| (id, shape()))));
        all.iter().for_each(|(id, shape)| index.insert(*id, shape));
        for (_, query) in &all {
            let overlapping = |(_, shape): &(DocumentId, &Shape)| shape.bounds.overlaps(&query.bounds);
            assert_eq!(index.band(&query.bounds).filter(overlapping).count(), index.all().filter(overlapping).count());
        }
        all.iter().for_each(|(id, shape)| index.remove(*id, shape));
        assert_eq!((index.all().count(), index.shape_bytes), (0, 0));
    }
}
