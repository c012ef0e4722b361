//! The output of a pipeline, and the reply of FT.AGGREGATE.

use std::sync::Arc;

use resp::{Protocol, Reply};

use crate::Value;

/// The visible properties of a row, in Redis's order.
pub type Row = Vec<(Arc<[u8]>, Value)>;

/// The result of a pipeline.
#[derive(Debug, Default, PartialEq)]
pub struct Rows {
    /// The count at the head of the reply: the documents, or the groups of the last GROUPBY, less those that FILTER
    /// dropped. LIMIT and MAX do not lower it.
    pub total: usize,
    /// The rows.
    pub rows: Vec<Row>,
}

/// Writes the reply of FT.AGGREGATE, or one page of a cursor without the cursor's id.
pub fn write_rows(total: usize, rows: &[Row], reply: &mut Reply) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(1 + rows.len());
        reply.count(total);
        rows.iter().for_each(|row| write_row(row, reply));
        return;
    }
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(rows.len());
    for row in rows {
        reply.map(2);
        reply.simple("extra_attributes");
        write_row(row, reply);
        reply.simple("values");
        reply.array(0);
    }
    reply.simple("total_results");
    reply.count(total);
    reply.simple("warning");
    reply.array(0);
}

fn write_row(row: &Row, reply: &mut Reply) {
    reply.map(row.len());
    for (name, value) in row {
        reply.bulk(name);
        value.write(reply);
    }
}
