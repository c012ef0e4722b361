//! The table of the `V*` commands, and the arguments and replies that they share.

mod read;
mod similar;
mod write;

use keyspace::{format_double, parse_double, parse_integer};
use module_api::Handler::{Grow, Read, Write};
use module_api::{Args, Command, Error, Outcome};
use resp::Reply;

use crate::projection::Projection;
use crate::vector::{DIMENSIONS_MAX, Space, Vector};

const ADD: &str = "key [REDUCE dimensions:integer] vector=(FP32 blob|VALUES values=(count:integer value:double...)) \
                   element [CAS] [quantization=(NOQUANT|Q8|BIN)] [EF effort:integer] [SETATTR attributes] [M links:integer]";
const SIMILAR: &str = "key query=(ELE element|FP32 blob|VALUES values=(count:integer value:double...)) [WITHSCORES] \
                       [WITHATTRIBS] [COUNT limit:integer] [EPSILON distance:double] [EF effort:integer] \
                       [FILTER expression] [FILTER-EF visits:integer] [TRUTH] [NOTHREAD]";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("VADD",        -5, Grow(write::add),            "8.0.0", ADD,                             "Adds an element to a vector set, or replaces its vector.").grows(write::ADD_GROWTH),
    Command::new("VREM",         3, Write(write::remove),        "8.0.0", "key element",                   "Removes an element."),
    Command::new("VSETATTR",     4, Grow(write::set_attributes), "8.0.0", "key element attributes",        "Sets or removes the attributes of an element.").fast(),
    Command::new("VSIM",        -4, Read(similar::similar),      "8.0.0", SIMILAR,                         "Returns the elements that are most similar to a vector."),
    Command::new("VCARD",        2, Read(read::count),           "8.0.0", "key",                           "Returns the number of elements.").fast(),
    Command::new("VDIM",         2, Read(read::dimensions),      "8.0.0", "key",                           "Returns the number of dimensions.").fast(),
    Command::new("VEMB",        -3, Read(read::embedding),       "8.0.0", "key element [RAW]",             "Returns the vector of an element.").fast(),
    Command::new("VGETATTR",     3, Read(read::attributes),      "8.0.0", "key element",                   "Returns the attributes of an element.").fast(),
    Command::new("VINFO",        2, Read(read::info),            "8.0.0", "key",                           "Describes a vector set.").fast(),
    Command::new("VISMEMBER",    3, Read(read::is_member),       "8.2.0", "key element",                   "Returns whether an element exists."),
    Command::new("VLINKS",      -3, Read(read::links),           "8.0.0", "key element [WITHSCORES]",      "Returns the neighbours of an element in the graph.").fast(),
    Command::new("VRANDMEMBER", -2, Read(read::random),          "8.0.0", "key [count:integer]",           "Returns random elements."),
    Command::new("VRANGE",      -4, Read(read::range),           "8.4.0", "key start end [count:integer]", "Returns the elements in a range of names."),
];

const BAD_VECTOR: &str = "ERR invalid vector specification";
const EFFORT_MAX: i64 = 1_000_000;

/// Takes `FP32 blob` or `VALUES count value...`.
fn take_components(args: &mut Args<'_>) -> Outcome<Vec<f32>> {
    let components: Option<Vec<f32>> = if args.keyword("FP32") {
        let blob = args.bytes().ok().filter(|blob| blob.len().is_multiple_of(4) && blob.len() <= 4 * DIMENSIONS_MAX);
        blob.map(|blob| blob.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect())
    } else if args.keyword("VALUES") {
        let count = args.bytes().ok().and_then(parse_integer).filter(|count| *count <= DIMENSIONS_MAX as i64);
        count.and_then(|count| (0..count).map(|_| Some(parse_double(args.bytes().ok()?)? as f32)).collect())
    } else {
        None
    };
    Ok(components.filter(|components| !components.is_empty()).ok_or(BAD_VECTOR)?)
}

/// Brings components into the form in which a set stores them.
fn to_vector(space: Space, projection: Option<&Projection>, components: &[f32]) -> Outcome<Vector> {
    let given = components.len();
    let vector = match projection {
        Some(projection) if given == projection.input_dimensions => space.quantize(&projection.apply(components)),
        Some(Projection { input_dimensions, .. }) => {
            let why = format!("got {given} but projection expects {input_dimensions}");
            return Err(Error::err(format!("Input dimension mismatch for projection - {why}")));
        }
        None if given == space.dimensions => space.quantize(components),
        None => return Err(dimension_mismatch(given, space)),
    };
    Ok(vector
        .ok_or("ERR invalid vector specification: the vector has NaN, or its length is not a finite 32-bit float")?)
}

fn dimension_mismatch(given: usize, space: Space) -> Error {
    Error::err(format!("Vector dimension mismatch - got {given} but set has {}", space.dimensions))
}

fn write_float(number: impl Into<f64>, reply: &mut Reply) {
    reply.double(format_double(number.into()));
}

fn write_optional(text: Option<&[u8]>, reply: &mut Reply) {
    match text {
        Some(text) => reply.bulk(text),
        None => reply.null(),
    }
}
