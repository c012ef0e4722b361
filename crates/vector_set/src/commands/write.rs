//! The commands that change a vector set. As in Redis, they send no keyspace events of their own.

use hnsw::Graph;
use keyspace::{Context, Keyspace};
use module_api::{Args, Growth, GrowthRule, Outcome};
use resp::Reply;

use super::{BAD_VECTOR, EFFORT_MAX, dimension_mismatch, take_components, to_vector};
use crate::format::DEFAULT_DEGREE;
use crate::projection::{CELLS_MAX, Projection};
use crate::set::VectorSet;
use crate::vector::{DIMENSIONS_MAX, Quantization, Space};

/// The arguments of VADD after its key.
struct Addition<'a> {
    reduced_dimensions: Option<usize>,
    components: Vec<f32>,
    name: &'a [u8],
    attributes: Option<&'a [u8]>,
    quantization: Quantization,
    degree: usize,
    effort: usize,
}

impl<'a> Addition<'a> {
    fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let reduced = args.keyword("REDUCE").then(|| args.integer_in(1..=DIMENSIONS_MAX as i64, BAD_VECTOR));
        let (reduced_dimensions, components) =
            (reduced.transpose()?.map(|count| count as usize), take_components(args)?);
        if reduced_dimensions > Some(components.len()) {
            return Err(BAD_VECTOR.into());
        }
        let (mut attributes, mut quantization, mut degree, mut effort) =
            (None, Quantization::Int8, DEFAULT_DEGREE, 200);
        let name = args.bytes()?;
        while !args.is_empty() {
            match (&args.bytes()?.to_ascii_uppercase()[..], args.is_empty()) {
                // It lets Redis search for the neighbours on another thread.
                (b"CAS", _) => (),
                (b"NOQUANT", _) => quantization = Quantization::None,
                (b"Q8", _) => quantization = Quantization::Int8,
                (b"BIN", _) => quantization = Quantization::Binary,
                (b"EF", false) => effort = args.integer_in(1..=EFFORT_MAX, "ERR invalid EF")? as usize,
                (b"M", false) => degree = args.integer_in(4..=4096, "ERR invalid M")? as usize,
                (b"SETATTR", false) => attributes = Some(args.bytes()?),
                _ => return Err("ERR invalid option after element".into()),
            }
        }
        Ok(Self { reduced_dimensions, components, name, attributes, quantization, degree, effort })
    }

    /// The size of the element's links, and of the matrix of a new set. `None` if that matrix is too large.
    fn added_bytes(&self, is_new_set: bool) -> Option<usize> {
        /// Two neighbours on the lowest layer and one above it, each with a link in both directions.
        const BYTES_PER_DEGREE: usize = 48;
        let cells = self.reduced_dimensions.filter(|_| is_new_set).unwrap_or(0) * self.components.len();
        (cells <= CELLS_MAX).then(|| cells * size_of::<f32>() + self.degree * BYTES_PER_DEGREE)
    }

    fn new_set(&self) -> Outcome<VectorSet> {
        let too_large = "ERR REDUCE needs a matrix of more than 2^24 cells: reduce to fewer dimensions";
        let projection =
            self.reduced_dimensions.map(|output| Projection::new(self.components.len(), output).ok_or(too_large));
        let dimensions = self.reduced_dimensions.unwrap_or(self.components.len());
        let graph = Graph::new(Space { dimensions, quantization: self.quantization }, self.degree);
        Ok(VectorSet::new(graph, projection.transpose()?))
    }

    /// Every VADD must repeat the options with which its set was created.
    fn check_options(&self, set: &VectorSet) -> Outcome {
        let (space, given) = (set.graph.space, self.components.len());
        let dimensions = if set.projection.is_some() { self.reduced_dimensions } else { Some(given) };
        Err(match () {
            () if self.quantization != space.quantization => {
                "ERR asked quantization mismatch with existing vector set".into()
            }
            () if self.degree != set.graph.degree => "ERR asked M value mismatch with existing vector set".into(),
            () if dimensions != Some(space.dimensions) => dimension_mismatch(given, space),
            () if self.reduced_dimensions.is_some() && set.projection.is_none() => {
                "ERR cannot add projection to existing set without projection".into()
            }
            () => return Ok(()),
        })
    }
}

pub(super) const ADD_GROWTH: GrowthRule = GrowthRule::Varies(
    |arguments| {
        let addition = Addition::parse(&mut Args::new(arguments, 2)).ok();
        addition.and_then(|addition| addition.added_bytes(true)).map_or(Growth::Length, Growth::at_most)
    },
    |keyspace, arguments, context| {
        Addition::parse(&mut Args::new(arguments, 2)).ok()?.added_bytes(!keyspace.exists(context, arguments.get(1)?))
    },
);

pub(super) fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, mut addition) = (args.bytes()?, Addition::parse(args)?);
    if context.is_replayed && !addition.components.iter().all(|component| component.is_finite()) {
        // Redis has stored a vector without a direction.
        addition.components.fill(0.0);
    }
    let Addition { name, attributes, effort, .. } = addition;
    let vector_for = |set: &VectorSet| to_vector(set.graph.space, set.projection.as_ref(), &addition.components);
    if let Some(mut set) = keyspace.edit_module::<VectorSet>(context, key)? {
        let vector = addition.check_options(&set).and_then(|()| vector_for(&set))?;
        reply.boolean(set.put(name, vector, attributes, effort, context.semantics));
        return Ok(());
    }
    let mut set = addition.new_set()?;
    reply.boolean(set.put(name, vector_for(&set)?, attributes, effort, context.semantics));
    keyspace.put_module(context, key, set);
    Ok(())
}

pub(super) fn remove(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, name) = (args.bytes()?, args.bytes()?);
    let left = keyspace.edit_module::<VectorSet>(context, key)?.and_then(|mut set| {
        let slot = set.slot(name)?;
        set.remove(slot, context.semantics);
        Some(set.len())
    });
    if left == Some(0) {
        keyspace.remove(context, key);
    }
    reply.boolean(left.is_some());
    Ok(())
}

pub(super) fn set_attributes(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let (key, name, attributes) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let set = keyspace.edit_module::<VectorSet>(context, key)?;
    let replaced = set.and_then(|mut set| set.slot(name).map(|slot| set.replace_attributes(slot, attributes)));
    reply.boolean(replaced.is_some());
    Ok(())
}
