//! The indexes of NUMERIC and GEO fields: the documents in the order of their values.

use std::ops::{Range, RangeInclusive};

use hnsw::Table;
use keyspace::{OrderedMap, Position};

use super::DocumentId;

/// A little less than the length of one degree of latitude, so that a band of latitudes has a margin.
const METRES_PER_DEGREE: f64 = 111_000.0;

#[derive(Clone, Default)]
pub(crate) struct NumericIndex {
    sorted: OrderedMap<(Ordered, DocumentId), ()>,
    /// The value of each document. NaN if it has none, or several.
    column: Table<f64>,
    /// How many documents have several values.
    multi_valued_count: usize,
}

impl NumericIndex {
    pub(super) fn insert(&mut self, id: DocumentId, numbers: &[f64]) {
        for number in numbers {
            self.sorted.insert((Ordered::of(*number), id), ());
        }
        self.multi_valued_count += usize::from(numbers.len() > 1);
        if let [number] = numbers {
            (self.column.len()..=id).for_each(|_| self.column.push(f64::NAN));
            self.column[id] = *number;
        }
    }

    pub(super) fn remove(&mut self, id: DocumentId, numbers: &[f64]) {
        for number in numbers {
            self.sorted.remove(&(Ordered::of(*number), id));
        }
        self.multi_valued_count -= usize::from(numbers.len() > 1);
        if numbers.len() == 1 {
            self.column[id] = f64::NAN;
        }
    }

    /// The value of a document that has exactly one.
    #[inline]
    pub(crate) fn value(&self, id: DocumentId) -> Option<f64> {
        self.column.get(id).copied().filter(|number| !number.is_nan())
    }

    /// Whether [`Self::value`] has every value.
    pub(crate) fn is_single_valued(&self) -> bool {
        self.multi_valued_count == 0
    }

    /// The document of each value in a range.
    pub(crate) fn within(&self, range: &RangeInclusive<f64>) -> impl ExactSizeIterator<Item = DocumentId> {
        self.sorted.range(ranks(&self.sorted, range, 0, DocumentId::MAX)).map(|((_, id), ())| *id)
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.sorted.allocated_bytes() + self.column.len() as usize * size_of::<f64>()
    }
}

/// Sorted by latitude. The rest of each key is the document and the bits of the longitude.
#[derive(Clone, Default)]
pub(crate) struct GeoIndex(OrderedMap<(Ordered, (DocumentId, u64)), ()>);

impl GeoIndex {
    pub(super) fn insert(&mut self, id: DocumentId, positions: &[Position]) {
        for position in positions {
            self.0.insert((Ordered::of(position.latitude), (id, position.longitude.to_bits())), ());
        }
    }

    pub(super) fn remove(&mut self, id: DocumentId, positions: &[Position]) {
        for position in positions {
            self.0.remove(&(Ordered::of(position.latitude), (id, position.longitude.to_bits())));
        }
    }

    /// The positions whose latitude is near enough to the centre, with their documents.
    pub(crate) fn band(
        &self,
        centre: Position,
        radius_m: f64,
    ) -> impl ExactSizeIterator<Item = (DocumentId, Position)> {
        let degrees = radius_m / METRES_PER_DEGREE;
        let band = centre.latitude - degrees..=centre.latitude + degrees;
        self.0.range(ranks(&self.0, &band, (0, 0), (DocumentId::MAX, 0))).map(|((latitude, (id, longitude)), ())| {
            (*id, Position { longitude: f64::from_bits(*longitude), latitude: latitude.number() })
        })
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.0.allocated_bytes()
    }
}

/// The ranks of the keys whose number is in a range. `first` and `last` bound the rest of a key.
fn ranks<T: Ord + Clone>(
    map: &OrderedMap<(Ordered, T), ()>,
    range: &RangeInclusive<f64>,
    first: T,
    last: T,
) -> Range<usize> {
    let start = map.rank(&(Ordered::of(*range.start()), first)).0;
    start..map.rank(&(Ordered::of(*range.end()), last)).0.max(start)
}

/// The bits of a number, changed so that they sort as the numbers do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ordered(pub(crate) u64);

impl Ordered {
    const SIGN: u64 = 1 << 63;

    pub(crate) fn of(number: f64) -> Self {
        // Adding zero turns -0 into 0. Every NaN sorts last.
        let bits = if number.is_nan() { f64::NAN.abs() } else { number + 0.0 }.to_bits();
        Self(if bits & Self::SIGN == 0 { bits | Self::SIGN } else { !bits })
    }

    fn number(self) -> f64 {
        f64::from_bits(if self.0 & Self::SIGN == 0 { !self.0 } else { self.0 & !Self::SIGN })
    }
}
