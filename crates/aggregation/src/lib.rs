//! The expression language and the result pipeline of FT.AGGREGATE.
//!
//! A [`Pipeline`] is the list of steps that a command names. Every node that takes part parses the same arguments:
//!
//! ```text
//! each shard     Documents -> LOAD, APPLY, FILTER -> top rows of the first SORTBY or LIMIT    -> part
//!                                                    or partial groups of the first GROUPBY
//! coordinator    parts -> merged rows or groups -> the remaining steps -> Rows
//! ```
//!
//! The crate knows no index, no schema and no keys. It reads documents only through [`Documents`].
//!
//! Invariant: the result does not depend on how the documents are spread over the shards. The exceptions are the
//! rounding of SUM, AVG and STDDEV, and errors in rows that a LIMIT would have dropped.

mod arguments;
mod arrange;
mod documents;
mod expression;
mod group;
mod limits;
mod merge;
mod pipeline;
mod plan;
mod record;
mod reducer;
mod reduction;
mod rows;
mod schema;
mod shard;
mod step;
#[cfg(test)]
mod tests;
mod value;
mod wire;

pub use documents::{Column, Documents};
pub use expression::Expression;
pub use pipeline::Pipeline;
pub use rows::{Row, Rows, write_rows};
pub use value::{EXACT_INTEGER_MAX, Value, format_number};
