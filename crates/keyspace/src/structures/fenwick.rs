//! An array of counts with prefix sums in O(log n), for DBSIZE, fair random samples and ranks.
//!
//! It is a Fenwick tree: `sums[i]` is the sum of the `i & -i` counts that end with position `i - 1`.

use crate::structures::block::allocated;

/// Counts by position: of keys by slot, or of elements by chunk.
#[derive(Clone, Default)]
pub(crate) struct Counts {
    sums: Vec<u32>,
    total: usize,
}

impl FromIterator<u32> for Counts {
    /// Builds the array from the counts of all positions, in linear time.
    fn from_iter<I: IntoIterator<Item = u32>>(counts: I) -> Self {
        let mut sums: Vec<u32> = std::iter::once(0).chain(counts).collect();
        let total = sums.iter().map(|&count| count as usize).sum();
        for at in 1..sums.len() {
            let next = at + at.isolate_lowest_one();
            if next < sums.len() {
                sums[next] += sums[at];
            }
        }
        Self { sums, total }
    }
}

impl Counts {
    /// Creates an array of `length` zero counts.
    pub(crate) fn zeros(length: usize) -> Self {
        Self { sums: vec![0; length + 1], total: 0 }
    }

    /// The memory that it uses, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        allocated(self.sums.len() * size_of::<u32>())
    }

    /// The sum over all positions.
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// Increases the count of a position.
    pub(crate) fn add(&mut self, position: usize, count: u32) {
        self.total += count as usize;
        self.climb(position, |sum| *sum += count);
    }

    /// Decreases the count at a position. That count must be at least `count`.
    pub(crate) fn subtract(&mut self, position: usize, count: u32) {
        self.total -= count as usize;
        self.climb(position, |sum| *sum -= count);
    }

    fn climb(&mut self, position: usize, change: impl Fn(&mut u32)) {
        let mut at = position + 1;
        while at < self.sums.len() {
            change(&mut self.sums[at]);
            at += at.isolate_lowest_one();
        }
    }

    /// The count of a position.
    pub(crate) fn at(&self, position: usize) -> usize {
        self.before(position + 1) - self.before(position)
    }

    /// The sum of all counts before this position.
    pub(crate) fn before(&self, position: usize) -> usize {
        let (mut at, mut sum) = (position, 0);
        while at > 0 {
            sum += self.sums[at] as usize;
            at -= at.isolate_lowest_one();
        }
        sum
    }

    /// Finds the element with this rank, which must be less than `total()`. Returns the position that counts it, and
    /// its rank within that position.
    pub(crate) fn locate(&self, rank: usize) -> (usize, usize) {
        debug_assert!(rank < self.total);
        let (mut at, mut left) = (0, rank);
        let mut step = self.sums.len().next_power_of_two();
        while step > 0 {
            if let Some(&sum) = self.sums.get(at + step)
                && sum as usize <= left
            {
                at += step;
                left -= sum as usize;
            }
            step /= 2;
        }
        (at, left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locates_every_rank() {
        let mut counts = Counts::zeros(16384);
        for slot in [0, 0, 7, 16383, 16383, 16383] {
            counts.add(slot, 1);
        }
        let places: Vec<_> = (0..counts.total()).map(|rank| counts.locate(rank)).collect();
        assert_eq!(places, [(0, 0), (0, 1), (7, 0), (16383, 0), (16383, 1), (16383, 2)]);
        assert_eq!((counts.before(7), counts.before(8), counts.before(16384)), (2, 3, 6));
        assert_eq!((counts.at(0), counts.at(1), counts.at(16383)), (2, 0, 3));
        counts.subtract(0, 1);
        assert_eq!(counts.locate(1), (7, 0));
    }

    #[test]
    fn counts_of_any_number_of_places_add_up() {
        for length in 1..40 {
            let all: Vec<u32> = (0..length).map(|position| (position * 7) % 5 + 1).collect();
            let counts: Counts = all.iter().copied().collect();
            for position in 0..all.len() {
                let before = all[..position].iter().sum::<u32>() as usize;
                assert_eq!(counts.before(position), before);
                assert_eq!(counts.locate(before), (position, 0));
                assert_eq!(counts.locate(before + all[position] as usize - 1), (position, all[position] as usize - 1));
            }
        }
    }
}
