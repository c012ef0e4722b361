//! The replies for samples and labels. RESP3 has maps and doubles where RESP2 has pairs and texts.

use keyspace::format_double;
use resp::{Protocol, Reply};

use crate::TIME_MAX;
use crate::range::Rows;

pub(super) fn write_rows(rows: &Rows, reply: &mut Reply) {
    reply.array(rows.times.len());
    rows.iter().for_each(|(time, values)| write_row(time, values, reply));
}

pub(super) fn write_row(time: u64, values: &[f64], reply: &mut Reply) {
    reply.array(1 + values.len());
    reply.integer(time.min(TIME_MAX).cast_signed());
    for &value in values {
        match reply.protocol() {
            Protocol::Resp3 => reply.double(format_double(value)),
            Protocol::Resp2 if value.is_infinite() => reply.simple(if value > 0.0 { "Infinity" } else { "-Infinity" }),
            Protocol::Resp2 if value == 0.0 || (1.0..1e16).contains(&value.abs()) => reply.simple(value.to_string()),
            Protocol::Resp2 => reply.simple(format!("{value:E}")),
        }
    }
}

pub(super) fn write_labels<'a>(labels: impl ExactSizeIterator<Item = (&'a [u8], Option<&'a [u8]>)>, reply: &mut Reply) {
    begin_entries(labels.len(), reply);
    for (name, value) in labels {
        if reply.protocol() == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(name);
        match value {
            Some(value) => reply.bulk(value),
            None => reply.null(),
        }
    }
}

/// Begins a map in RESP3, and an array in RESP2.
pub(super) fn begin_entries(count: usize, reply: &mut Reply) {
    if reply.protocol() == Protocol::Resp3 { reply.map(count) } else { reply.array(count) }
}

/// Begins an entry with a name and `count` further elements.
pub(super) fn begin_entry(name: &[u8], count: usize, reply: &mut Reply) {
    if reply.protocol() == Protocol::Resp3 {
        reply.bulk(name);
        reply.array(count);
    } else {
        reply.array(1 + count);
        reply.bulk(name);
    }
}
