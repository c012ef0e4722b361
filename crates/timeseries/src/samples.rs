//! The samples of a series, in chunks.
//!
//! A clone shares all chunks. An append copies only the open chunk, because the list of the sealed ones has its own
//! `Arc`. Any other change decodes one chunk and encodes it again.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::Sample;
use crate::chunk::Chunk;

/// The size of a sample in an uncompressed chunk of Redis.
pub(crate) const PLAIN_SAMPLE_BYTES: usize = 16;

#[derive(Clone, Default)]
pub(crate) struct Samples {
    sealed: Arc<VecDeque<Arc<Chunk>>>,
    /// The last chunk. `None` only if there are no samples.
    open: Option<Arc<Chunk>>,
    sealed_bytes: usize,
}

/// When a chunk is full.
#[derive(Clone, Copy)]
pub(crate) struct ChunkSize {
    pub(crate) bytes: usize,
    /// `false` for `ENCODING UNCOMPRESSED`. Such chunks are compressed too, but are as long as Redis makes them.
    pub(crate) is_compressed: bool,
}

impl ChunkSize {
    /// The size that a chunk has in RDB.
    pub(crate) fn of(self, chunk: &Chunk) -> usize {
        if self.is_compressed { chunk.words().len().max(1) * 8 } else { chunk.len() * PLAIN_SAMPLE_BYTES }
    }
}

impl Samples {
    /// `None` if the chunks overlap.
    pub(crate) fn of(chunks: Vec<Chunk>) -> Option<Self> {
        chunks.array_windows().all(|[earlier, later]| earlier.last().time < later.first().time).then_some(())?;
        let mut samples = Self::default();
        samples.splice(0..0, chunks);
        Some(samples)
    }

    pub(crate) fn last(&self) -> Option<Sample> {
        self.open.as_deref().map(Chunk::last)
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        (0..self.chunk_count()).map(|at| self.chunk(at))
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.sealed.len() + usize::from(self.open.is_some())
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        size_of::<([usize; 2], VecDeque<()>)>()
            + self.sealed_bytes
            + self.open.as_deref().map_or(0, Chunk::allocated_bytes)
    }

    /// The samples in a range of times, the earliest first.
    pub(crate) fn ascending(&self, times: RangeInclusive<u64>) -> impl Iterator<Item = Sample> {
        self.overlapping(&times).flat_map(move |at| within(self.chunk(at), times.clone()))
    }

    /// The samples in a range of times, the latest first.
    pub(crate) fn descending(&self, times: RangeInclusive<u64>) -> impl Iterator<Item = Sample> {
        let chunks = self.overlapping(&times).rev();
        chunks.flat_map(move |at| within(self.chunk(at), times.clone()).collect::<Vec<_>>().into_iter().rev())
    }

    /// How many samples a range of times has. Decodes at most two chunks.
    pub(crate) fn count(&self, times: &RangeInclusive<u64>) -> usize {
        let count_in = |chunk: &Chunk| match times.contains(&chunk.first().time) && times.contains(&chunk.last().time) {
            true => chunk.len(),
            false => within(chunk, times.clone()).count(),
        };
        self.overlapping(times).map(|at| count_in(self.chunk(at))).sum()
    }

    /// The length of the chunk that has this time, or would get it.
    pub(crate) fn chunk_len_at(&self, time: u64) -> usize {
        self.open.as_ref().map_or(0, |_| self.chunk(self.chunk_for(time)).len())
    }

    fn chunk_for(&self, time: u64) -> usize {
        self.overlapping(&(0..=time)).end.saturating_sub(1)
    }

    pub(crate) fn value_at(&self, time: u64) -> Option<f64> {
        let last = self.last().filter(|last| time <= last.time)?;
        if time == last.time { Some(last.value) } else { self.ascending(time..=time).next().map(|found| found.value) }
    }

    /// Stores a sample, and replaces one with the same time.
    pub(crate) fn put(&mut self, sample: Sample, size: ChunkSize) {
        let Some(open) = self.open.as_mut().filter(|open| open.last().time <= sample.time).map(Arc::make_mut) else {
            return self.insert(sample, size);
        };
        if open.last().time == sample.time {
            return open.replace_last(sample.value);
        }
        let has_room = size.is_compressed || size.of(open) + PLAIN_SAMPLE_BYTES <= size.bytes;
        if !(has_room && open.try_push(sample, if size.is_compressed { size.bytes } else { u32::MAX as usize })) {
            open.shrink();
            self.splice(self.chunk_count()..self.chunk_count(), vec![Chunk::new(sample)]);
        }
    }

    /// Removes the samples in a range of times.
    pub(crate) fn remove(&mut self, times: &RangeInclusive<u64>) {
        let chunks = self.overlapping(times);
        let is_partial = |chunk: &&Chunk| !times.contains(&chunk.first().time) || !times.contains(&chunk.last().time);
        let partial = chunks.clone().map(|at| self.chunk(at)).filter(is_partial);
        let kept = partial.filter_map(|chunk| Chunk::of(chunk.iter().filter(|sample| !times.contains(&sample.time))));
        self.splice(chunks, kept.collect());
    }

    /// Drops the chunks that end before a time.
    pub(crate) fn trim(&mut self, time: u64) {
        while self.sealed.front().is_some_and(|chunk| chunk.last().time < time) {
            let dropped = Arc::make_mut(&mut self.sealed).pop_front();
            self.sealed_bytes -= dropped.map_or(0, |chunk| sealed_bytes(&chunk));
        }
    }

    /// Inserts a sample before the last one, or into an empty series. A chunk that becomes a fifth too large is halved.
    fn insert(&mut self, sample: Sample, size: ChunkSize) {
        if self.open.is_none() {
            return self.splice(0..0, vec![Chunk::new(sample)]);
        }
        let at = self.chunk_for(sample.time);
        let mut samples: Vec<Sample> = self.chunk(at).iter().collect();
        match samples.binary_search_by_key(&sample.time, |other| other.time) {
            Ok(position) => samples[position] = sample,
            Err(position) => samples.insert(position, sample),
        }
        let parts = if size.of(self.chunk(at)) * 5 > size.bytes * 6 { 2 } else { 1 };
        let encode = |part: &[Sample]| Chunk::of(part.iter().copied()).expect("the samples are in order");
        self.splice(at..at + 1, samples.chunks(samples.len().div_ceil(parts)).map(encode).collect());
    }

    fn chunk(&self, at: usize) -> &Chunk {
        self.sealed.get(at).or(self.open.as_ref()).expect("the series has this chunk")
    }

    /// The numbers of the chunks that may have samples in a range of times.
    fn overlapping(&self, times: &RangeInclusive<u64>) -> std::ops::Range<usize> {
        let count_where = |test: &dyn Fn(&Chunk) -> bool| {
            self.sealed.partition_point(|chunk| test(chunk)) + usize::from(self.open.as_deref().is_some_and(test))
        };
        let start = count_where(&|chunk| chunk.last().time < *times.start());
        start..count_where(&|chunk| chunk.first().time <= *times.end()).max(start)
    }

    fn splice(&mut self, replaced: std::ops::Range<usize>, chunks: Vec<Chunk>) {
        let all = Arc::make_mut(&mut self.sealed);
        self.sealed_bytes +=
            self.open.as_deref().map_or(0, sealed_bytes) + chunks.iter().map(sealed_bytes).sum::<usize>();
        all.extend(self.open.take());
        self.sealed_bytes -= all.drain(replaced.clone()).map(|chunk| sealed_bytes(&chunk)).sum::<usize>();
        (replaced.start..).zip(chunks).for_each(|(at, chunk)| all.insert(at, Arc::new(chunk)));
        self.open = all.pop_back();
        self.sealed_bytes -= self.open.as_deref().map_or(0, sealed_bytes);
    }
}

fn sealed_bytes(chunk: &Chunk) -> usize {
    size_of::<Arc<Chunk>>() + chunk.allocated_bytes()
}

fn within(chunk: &Chunk, times: RangeInclusive<u64>) -> impl Iterator<Item = Sample> {
    let (start, end) = times.into_inner();
    chunk.iter().skip_while(move |sample| sample.time < start).take_while(move |sample| sample.time <= end)
}
