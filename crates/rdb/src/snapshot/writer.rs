//! Writes a snapshot from a frozen state.

use keyspace::{Deleted, Digest, Frozen, FrozenKey, PackedLimits, Settings};

use super::{DELETED_DATABASE, DELETED_KEY, END, HAS_EXPIRY, IS_OF_INTEGERS, IS_PACKED, IS_RAW, KEY, MAGIC};
use crate::number::write_length;
use crate::string::write_string;
use crate::write::{Shape, ValueOutput, write_value};

/// Writes a frozen state as a snapshot, in chunks. Buffers one chunk, or one element of a value if that is longer.
pub struct SnapshotWriter {
    frozen: Frozen,
    next: ResumePoint,
    key_count: u64,
    /// The output buffer. The bytes before the offset `given` were already returned.
    out: Vec<u8>,
    given: usize,
    digest: Digest,
    is_ended: bool,
}

/// Where the next chunk continues: the indexes of a slot span, of a partition in it, and of a key in that partition.
#[derive(Clone, Copy, Default)]
struct ResumePoint {
    span: usize,
    part: usize,
    key: usize,
    /// The index of the next element in the key's value; 0 if nothing of the key was written yet.
    element: usize,
}

impl SnapshotWriter {
    /// Begins a snapshot. `format` must be in the range from [`super::FIRST_FORMAT`] to [`super::FORMAT`]. `owner` is
    /// the caller's section of the snapshot: opaque bytes that come back as [`super::Restored::owner`].
    pub fn new(frozen: Frozen, owner: &[u8], format: u32) -> Self {
        let mut out = Vec::new();
        write_head(&mut out, &frozen, owner, format);
        let mut digest = Digest::new();
        digest.stream(&out);
        Self { frozen, next: ResumePoint::default(), key_count: 0, out, given: 0, digest, is_ended: false }
    }

    /// Returns the next chunk, of 1 to `bytes_max` bytes; `None` at the end. The reader accepts chunks of any size.
    pub fn next_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        if !self.is_ended && self.out.len() - self.given < bytes_max {
            // The remaining bytes are the end of the last element. Move them to the front, so that the buffer does not
            // retain everything that was returned.
            self.out.drain(..std::mem::take(&mut self.given));
            self.out.shrink_to(2 * bytes_max);
            let written = self.out.len();
            self.fill(bytes_max);
            self.digest.stream(&self.out[written..]);
            if self.next.span == self.frozen.span_count() {
                self.end();
            }
        }
        let chunk = &self.out[self.given..self.out.len().min(self.given + bytes_max)];
        self.given += chunk.len();
        if chunk.is_empty() { None } else { Some(chunk.to_vec()) }
    }

    /// Writes keys until the output has this length or no keys are left.
    fn fill(&mut self, bytes_max: usize) {
        let mut output =
            ValueOutput { out: &mut self.out, bytes_max, string: write_string, field_ttls: crate::FieldTtls::Valkey };
        while self.next.span < self.frozen.span_count() {
            let part_count = self.frozen.part_count(self.next.span);
            while self.next.part < part_count {
                if self.next.key == 0 && self.next.element == 0 {
                    self.frozen.read_ahead(self.next.span, self.next.part);
                }
                for key in self.frozen.keys_of_part(self.next.span, self.next.part).skip(self.next.key) {
                    if output.out.len() >= bytes_max {
                        return;
                    }
                    if self.next.element == 0 {
                        write_key(output.out, &key);
                        self.key_count += 1;
                    }
                    match write_value(&key, self.next.element, &mut output) {
                        Some(element) => {
                            self.next.element = element;
                            return;
                        }
                        None => self.next = ResumePoint { key: self.next.key + 1, element: 0, ..self.next },
                    }
                }
                self.next = ResumePoint { span: self.next.span, part: self.next.part + 1, ..ResumePoint::default() };
            }
            self.frozen.release_span(self.next.span);
            self.next = ResumePoint { span: self.next.span + 1, ..ResumePoint::default() };
        }
    }

    fn end(&mut self) {
        let start = self.out.len();
        self.out.push(END);
        write_length(&mut self.out, self.key_count);
        self.digest.stream(&self.out[start..]);
        self.out.extend_from_slice(&self.digest.finish().to_le_bytes());
        self.is_ended = true;
    }
}

fn write_head(out: &mut Vec<u8>, frozen: &Frozen, owner: &[u8], format: u32) {
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&format.to_le_bytes());
    write_settings(out, &frozen.settings);
    write_length(out, frozen.clock_ms);
    write_length(out, frozen.revision);
    out.push(u8::from(frozen.expires_actively));
    // Without room behind the owner's data, the buffer would double.
    out.reserve(owner.len() + owner.len() / 8);
    write_string(out, owner);
    let (forgotten, ring) = frozen.deletions.parts();
    write_length(out, forgotten);
    write_length(out, ring.len() as u64);
    for (revision, deleted) in ring {
        write_length(out, revision);
        match deleted {
            Deleted::Key { database, slot, hash } => {
                out.extend_from_slice(&[DELETED_KEY, database_byte(database)]);
                write_length(out, u64::from(slot));
                out.extend_from_slice(&hash.to_le_bytes());
            }
            Deleted::Database(database) => out.extend_from_slice(&[DELETED_DATABASE, database_byte(database)]),
        }
    }
}

fn write_settings(out: &mut Vec<u8>, settings: &Settings) {
    settings.hash_key.iter().for_each(|half| out.extend_from_slice(&half.to_le_bytes()));
    let mut limits = |limits: PackedLimits| {
        write_length(out, limits.entries_max as u64);
        write_length(out, limits.value_bytes_max as u64);
    };
    limits(settings.hash);
    limits(settings.set);
    limits(settings.sorted_set);
    write_length(out, settings.set_integers_max as u64);
    out.extend_from_slice(&settings.list_packed_size.to_le_bytes());
    write_length(out, settings.stream_chunk_bytes_max as u64);
    write_length(out, settings.stream_chunk_entries_max as u64);
    write_length(out, settings.hyperloglog_sparse_bytes_max as u64);
}

fn write_key(out: &mut Vec<u8>, key: &FrozenKey<'_>) {
    let shape = Shape::of(key);
    let flag = |is_set, flag| if is_set { flag } else { 0 };
    let flags = flag(key.expires_at_ms.is_some(), HAS_EXPIRY)
        | flag(shape.raw, IS_RAW)
        | flag(shape.packed, IS_PACKED)
        | flag(shape.integers, IS_OF_INTEGERS);
    out.extend_from_slice(&[KEY, database_byte(key.database), flags]);
    write_length(out, key.revision);
    if let Some(expires_at_ms) = key.expires_at_ms {
        write_length(out, expires_at_ms);
    }
    write_string(out, key.key);
}

fn database_byte(database: usize) -> u8 {
    u8::try_from(database).expect("there are sixteen databases")
}

#[cfg(test)]
mod tests {
    use keyspace::{Context, ExpiryChange, Keyspace};

    use super::*;

    /// The writer never holds much more than a chunk, however long the snapshot is.
    #[test]
    fn what_was_given_out_is_let_go() {
        let mut keyspace = Keyspace::new(Settings::new([1, 2]));
        for number in 0..2000u32 {
            keyspace.begin_command();
            let (context, key) = (Context::of_entry(0, 1, 2), number.to_le_bytes());
            keyspace.set_string(&context, &key, &[7; 50], ExpiryChange::Clear);
        }
        let mut writer = SnapshotWriter::new(keyspace.freeze(), b"", crate::FORMAT);
        let mut length = 0;
        while let Some(chunk) = writer.next_chunk(1000) {
            length += chunk.len();
            assert!(writer.out.capacity() < 4000, "{} bytes are held behind {length}", writer.out.capacity());
        }
        assert!(length > 100_000);
    }
}
