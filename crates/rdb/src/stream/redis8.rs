//! What the stream formats of Redis 8.6 (RDB type 26) and 8.8 (type 27) add to that of Redis 7.2.
//!
//! ```text
//! stream:    ... | count | group ... | seconds | most records | count | producer ... | added | duplicates
//! producer:  name | count | record ...
//! record:    idempotent id | id of the stream entry
//! group:     ... | count | consumer ... | count | released id, 16 bytes ...   only type 27; in release order
//! ```

use std::collections::BTreeMap;

use keyspace::{ProducerLimits, ProducerRecord, Producers, StreamValue};

use super::{Form, Piece, pieces, read_id, write_behind_chunks, write_id};
use crate::input::{Input, Read, bad};
use crate::number::{read_length, write_length};
use crate::string::{read_string, write_string};

/// Whether the format of Redis 7.0 would lose some state of a stream: non-default IDMP limits, idempotent ids that have
/// not expired by `now_ms`, or entries that XNACK has released.
pub fn needs_redis_8(stream: &StreamValue, now_ms: u64) -> bool {
    let is_in_use = |producers: &Producers| {
        producers.limits() != ProducerLimits::default() || producers.live_records(now_ms).next().is_some()
    };
    stream.producers().is_some_and(is_in_use) || stream.groups().any(|(_, group)| group.released_count() > 0)
}

/// Writes what follows the chunks of a stream, in the format of Redis 8.8.
pub(crate) fn save_behind_chunks(out: &mut Vec<u8>, stream: &StreamValue, now_ms: u64) {
    // The ids that XNACK has released. They are buffered, and written at the end of the current consumer group.
    let mut released = Vec::new();
    for piece in pieces(stream, stream.chunk_count()) {
        match piece {
            Piece::Group(..) => {
                out.append(&mut released);
                write_behind_chunks(out, &piece, Form::Redis8);
            }
            Piece::ReleasedCount(count) => write_length(&mut released, count as u64),
            Piece::Released(id) => released.extend_from_slice(&id.to_bytes()),
            piece => write_behind_chunks(out, &piece, Form::Redis8),
        }
    }
    out.append(&mut released);
    let unused = Producers::new(ProducerLimits::default());
    write_producers(out, stream.producers().unwrap_or(&unused), now_ms);
}

fn write_producers(out: &mut Vec<u8>, producers: &Producers, now_ms: u64) {
    let mut by_name = BTreeMap::<&[u8], Vec<&ProducerRecord>>::new();
    for record in producers.live_records(now_ms) {
        by_name.entry(&record.producer).or_default().push(record);
    }
    write_length(out, producers.limits().duration_s);
    write_length(out, producers.limits().records_max as u64);
    write_length(out, by_name.len() as u64);
    for (name, records) in by_name {
        write_string(out, name);
        write_length(out, records.len() as u64);
        for record in records {
            write_string(out, record.plain_id());
            write_id(out, record.entry);
        }
    }
    let (added, duplicates) = producers.counts();
    write_length(out, added);
    write_length(out, duplicates);
}

/// Reads the IDMP producer state. Redis writes it for every stream; a stream that never had a producer gets no producer
/// state in Cairn.
pub(super) fn read_producers(stream: &mut StreamValue, input: &mut Input<'_>) -> Read<()> {
    let (duration_s, records_max) = (read_length(input)?, read_length(input)?);
    if !(1..=ProducerLimits::DURATION_MAX_S).contains(&duration_s)
        || !(1..=ProducerLimits::RECORDS_MAX).contains(&records_max)
    {
        return bad("a stream with IDMP limits that are out of range");
    }
    let limits = ProducerLimits { duration_s, records_max: usize::try_from(records_max).expect("it is in range") };
    let mut producers = Producers::new(limits);
    for _ in 0..read_length(input)? {
        let name = read_string(input)?;
        for _ in 0..read_length(input)? {
            let (id, entry) = (read_string(input)?, read_id(input)?);
            producers.load(&name, &id, entry);
        }
    }
    producers.set_counts(read_length(input)?, read_length(input)?);
    if limits != ProducerLimits::default() || producers.record_count() > 0 || producers.counts() != (0, 0) {
        stream.change_producers(|empty| *empty = producers);
    }
    Ok(())
}
