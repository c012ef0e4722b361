//! Consecutive samples, compressed as in Gorilla (Pelkonen et al., 2015) with the codes that Redis stores in RDB.
//!
//! The first sample is stored whole. Each further one is a time and a value, in bits from the lowest of each word:
//!
//! ```text
//! time     0                           the same distance as before
//!          10, 110 ... 111110, 111111  the change of the distance, in 5, 8, 11, 15, 32 or 64 bits
//! value    0                           the same value as before
//!          10 | bits                   the XOR with the previous value, in the previous window of bits
//!          11 | leading zeros (5) | width - 1 (6) | bits        the XOR, in a new window
//! ```

use crate::{Sample, TIME_MAX, canonical};

const TIME_WIDTHS: [u32; 6] = [5, 8, 11, 15, 32, 64];
/// The bits that describe a new window.
const WINDOW_BITS: u32 = 11;

/// At least one sample, in ascending order of time.
#[derive(Clone)]
pub(crate) struct Chunk {
    words: Vec<u64>,
    first: Sample,
    count: usize,
    end: Position,
    /// The position before the last sample, so that replacing that sample needs no decoding.
    before_last: Position,
}

/// A position between two samples, with what the code of the next sample refers to.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) bit: usize,
    pub(crate) previous: Sample,
    pub(crate) distance: u64,
    /// The zeros on either side of the window.
    pub(crate) leading: u32,
    pub(crate) trailing: u32,
}

impl Position {
    fn after(first: Sample) -> Self {
        Self { bit: 0, previous: first, distance: 0, leading: 32, trailing: 32 }
    }
}

impl Chunk {
    pub(crate) fn new(first: Sample) -> Self {
        let first = Sample { value: canonical(first.value), ..first };
        Self { words: Vec::new(), first, count: 1, end: Position::after(first), before_last: Position::after(first) }
    }

    /// `None` if there are no samples, or if their times do not ascend.
    pub(crate) fn of(samples: impl IntoIterator<Item = Sample>) -> Option<Self> {
        let mut samples = samples.into_iter();
        let mut chunk = Self::new(samples.next()?);
        for sample in samples {
            (sample.time > chunk.last().time).then(|| chunk.push(sample))?;
        }
        chunk.shrink();
        (chunk.last().time <= TIME_MAX).then_some(chunk)
    }

    /// Decodes untrusted words. `None` if they do not hold `count` valid samples.
    pub(crate) fn decode(first: Sample, count: usize, words: &[u64]) -> Option<Self> {
        // Every sample but the first takes at least two bits.
        (count <= words.len() * 32 + 1).then_some(())?;
        let mut decoder = Decoder { words, at: Position::after(first) };
        let samples = std::iter::once(first).chain((1..count).map(|_| decoder.next_sample())).take(count);
        Self::of(samples).filter(|_| decoder.at.bit <= words.len() * 64)
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn first(&self) -> Sample {
        self.first
    }

    pub(crate) fn last(&self) -> Sample {
        self.end.previous
    }

    pub(crate) fn end(&self) -> Position {
        self.end
    }

    pub(crate) fn words(&self) -> &[u64] {
        &self.words
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        size_of::<([usize; 3], Self)>() + self.words.capacity() * 8
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Sample> {
        let mut decoder = Decoder { words: &self.words, at: Position::after(self.first) };
        std::iter::once(self.first).chain((1..self.count).map(move |_| decoder.next_sample()))
    }

    /// Appends a sample that is later than the last one.
    pub(crate) fn push(&mut self, Sample { time, value }: Sample) {
        let (before, value) = (self.end, canonical(value));
        let distance = time - before.previous.time;
        self.write_time(distance.wrapping_sub(before.distance).cast_signed());
        self.write_value(value.to_bits() ^ before.previous.value.to_bits());
        (self.end.previous, self.end.distance) = (Sample { time, value }, distance);
        (self.before_last, self.count) = (before, self.count + 1);
    }

    /// Appends a sample, unless the code would then be longer than `bytes_max`.
    pub(crate) fn try_push(&mut self, sample: Sample, bytes_max: usize) -> bool {
        let before_last = self.before_last;
        self.push(sample);
        let fits = self.end.bit <= bytes_max * 8;
        if !fits {
            self.pop();
            self.before_last = before_last;
        }
        fits
    }

    pub(crate) fn replace_last(&mut self, value: f64) {
        let sample = Sample { value, ..self.last() };
        if self.count == 1 {
            *self = Self::new(sample);
        } else {
            self.pop();
            self.push(sample);
        }
    }

    pub(crate) fn shrink(&mut self) {
        self.words.shrink_to_fit();
    }

    /// Undoes the last push. The caller must then repair `before_last`.
    fn pop(&mut self) {
        (self.end, self.count) = (self.before_last, self.count - 1);
        self.words.truncate(self.end.bit.div_ceil(64));
        if let Some(word) = self.words.get_mut(self.end.bit / 64) {
            *word &= (1 << (self.end.bit % 64)) - 1;
        }
    }

    fn write_time(&mut self, change: i64) {
        if change == 0 {
            return self.write(0, 1);
        }
        let fits = |(_, width): &(u32, u32)| matches!(change >> (width - 1), 0 | -1);
        let (ones, width) = (1..).zip(TIME_WIDTHS).find(fits).expect("the last width holds any change");
        self.write((1 << ones) - 1, (ones + 1).min(6));
        self.write(change.cast_unsigned(), width);
    }

    fn write_value(&mut self, xor: u64) {
        if xor == 0 {
            return self.write(0, 1);
        }
        let (leading, trailing) = (xor.leading_zeros().min(31), xor.trailing_zeros());
        let (width, previous_width) = (64 - leading - trailing, 64 - self.end.leading - self.end.trailing);
        if leading >= self.end.leading && trailing >= self.end.trailing && previous_width < WINDOW_BITS + width {
            self.write(0b01, 2);
            self.write(xor >> self.end.trailing, previous_width);
        } else {
            self.write((0b11 | leading << 2 | (width - 1) << 7).into(), 2 + WINDOW_BITS);
            self.write(xor >> trailing, width);
            (self.end.leading, self.end.trailing) = (leading, trailing);
        }
    }

    /// Appends the low `width` bits, 1 to 64.
    fn write(&mut self, bits: u64, width: u32) {
        let (word, shifted) = (self.end.bit / 64, u128::from(low_bits(bits, width)) << (self.end.bit % 64));
        self.end.bit += width as usize;
        self.words.resize(self.end.bit.div_ceil(64), 0);
        self.words[word..].iter_mut().zip([shifted, shifted >> 64]).for_each(|(word, bits)| *word |= bits as u64);
    }
}

/// Reads any bits without a panic. Past the end, it reads zeros.
struct Decoder<'a> {
    words: &'a [u64],
    at: Position,
}

impl Decoder<'_> {
    #[inline]
    fn next_sample(&mut self) -> Sample {
        let ones = self.peek().trailing_ones().min(6);
        self.at.bit += (ones + 1).min(6) as usize;
        if let Some(width) = ones.checked_sub(1).map(|at| TIME_WIDTHS[at as usize]) {
            let change = (self.read(width) << (64 - width)).cast_signed() >> (64 - width);
            self.at.distance = self.at.distance.wrapping_add_signed(change);
        }
        self.at.previous.time = self.at.previous.time.wrapping_add(self.at.distance);
        if self.read(1) == 1 {
            if self.read(1) == 1 {
                self.at.leading = self.read(5) as u32;
                self.at.trailing = (63 - self.at.leading).saturating_sub(self.read(6) as u32);
            }
            let xor = self.read(64 - self.at.leading - self.at.trailing) << self.at.trailing;
            self.at.previous.value = f64::from_bits(self.at.previous.value.to_bits() ^ xor);
        }
        self.at.previous
    }

    fn peek(&self) -> u64 {
        let word = |at| u128::from(self.words.get(self.at.bit / 64 + at).copied().unwrap_or_default());
        ((word(0usize) | word(1) << 64) >> (self.at.bit % 64)) as u64
    }

    fn read(&mut self, width: u32) -> u64 {
        let bits = low_bits(self.peek(), width);
        self.at.bit += width as usize;
        bits
    }
}

fn low_bits(bits: u64, width: u32) -> u64 {
    bits & u64::MAX.unbounded_shr(64 - width)
}
