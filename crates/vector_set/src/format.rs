//! The form of a vector set in RDB.
//!
//! ```text
//! dimensions | elements | M << 8 + quantization | flags | input dimensions and matrix, if flagged | each element
//!
//! element   name | attributes, if flagged | vector | count of the integers that follow | id | version << 24 + level |
//!           each layer | range << 32 + norm
//! layer     links | capacity | the ids of the neighbours | since version 1: distance << 32 + position of the farthest
//! ```

use std::collections::BTreeMap;

use hnsw::{Graph, LEVEL_MAX, Node, Slot};
use keyspace::{Field, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use crate::projection::Projection;
use crate::set::VectorSet;
use crate::vector::{DIMENSIONS_MAX, Quantization, Space, Vector};

pub(crate) static TYPE: ModuleType = ModuleType::new("vectorset", 0, &[0], load);

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
const NODE_VERSION: u64 = 1;
pub(crate) const DEFAULT_DEGREE: usize = 16;

impl ModuleData for VectorSet {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.allocated_bytes()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let (Graph { space, degree, nodes, .. }, has_attributes) = (&self.graph, self.attributed_count > 0);
        let flags = HAS_PROJECTION * u64::from(self.projection.is_some()) + HAS_ATTRIBUTES * u64::from(has_attributes);
        let head =
            [space.dimensions as u64, self.len() as u64, (*degree as u64) << 8 | space.quantization as u64, flags];
        head.into_iter().for_each(|number| write(Field::Integer(number)));
        if let Some(Projection { input_dimensions, matrix }) = &self.projection {
            write(Field::Integer(*input_dimensions as u64));
            write(Field::Bytes(matrix.iter().flat_map(|cell| cell.to_le_bytes()).collect()));
        }
        for slot in 0..nodes.len() {
            let (element, integers) = (&self.elements[slot], integers_of(slot, &nodes[slot], *degree));
            write(Field::Bytes(element.name[..].into()));
            if has_attributes {
                write(Field::Bytes(element.attributes.as_deref().unwrap_or_default().into()));
            }
            write(Field::Bytes(nodes[slot].vector.bytes[..].into()));
            [integers.len() as u64].into_iter().chain(integers).for_each(|number| write(Field::Integer(number)));
        }
    }
}

fn integers_of(slot: Slot, node: &Node<Vector>, degree: usize) -> Vec<u64> {
    let id = |slot: Slot| u64::from(slot) + 1;
    let pair = |high: f32, low: u32| u64::from(high.to_bits()) << 32 | u64::from(low);
    let mut integers = vec![id(slot), NODE_VERSION << 24 | node.level() as u64];
    for layer in 0..=node.level() {
        let (links, capacity) = (node.links(layer), if layer == 0 { 2 * degree } else { degree });
        integers.extend([links.len() as u64, capacity.max(links.len()) as u64]);
        integers.extend(links.iter().map(|link| id(link.slot)));
        integers.push(links.last().map_or(0, |farthest| pair(farthest.distance(), links.len() as u32 - 1)));
    }
    integers.push(pair(node.vector.range, node.vector.norm.to_bits()));
    integers
}

fn load(_version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "an invalid vector set", |fields| {
        let [dimensions, count, options, flags] = fields.integers()?;
        let quantization = *Quantization::ALL.get(usize::from(options as u8))?;
        let space = Space { dimensions: checked_dimensions(dimensions)?, quantization };
        let degree = Some(usize::from((options >> 8) as u16)).filter(|degree| *degree > 0).unwrap_or(DEFAULT_DEGREE);
        let projection = if flags & HAS_PROJECTION == 0 { None } else { Some(load_projection(space, fields)?) };
        let (mut elements, mut nodes, mut slots) = (Vec::new(), Vec::new(), BTreeMap::new());
        for slot in 0..Slot::try_from(count).ok()? {
            elements.push((fields.bytes()?, if flags & HAS_ATTRIBUTES == 0 { &[][..] } else { fields.bytes()? }));
            let (id, vector, layers) = load_node(space, fields)?;
            slots.insert(id, slot).is_none().then_some(())?;
            nodes.push((vector, layers));
        }
        let slots_of = |ids: Vec<u64>| ids.iter().map(|id| slots.get(id).copied()).collect::<Option<Vec<_>>>();
        let resolve =
            |(vector, layers): (_, Vec<_>)| Some((vector, layers.into_iter().map(slots_of).collect::<Option<_>>()?));
        let graph = Graph::restore(space, degree, &nodes.into_iter().map(resolve).collect::<Option<Vec<_>>>()?)?;
        let mut set = VectorSet::new(graph, projection);
        elements.iter().for_each(|(name, attributes)| set.push(name, attributes));
        (count > 0 && set.len() == elements.len()).then_some(set)
    })
}

fn checked_dimensions(number: u64) -> Option<usize> {
    usize::try_from(number).ok().filter(|dimensions| (1..=DIMENSIONS_MAX).contains(dimensions))
}

fn load_projection(space: Space, fields: &mut Fields<'_>) -> Option<Projection> {
    let (input_dimensions, bytes) = (checked_dimensions(fields.integer()?)?, fields.bytes()?);
    let matrix = bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    (bytes.len() == 4 * input_dimensions * space.dimensions).then_some(Projection { input_dimensions, matrix })
}

/// Returns the id of a node, its vector, and the ids of its neighbours on each layer.
fn load_node(space: Space, fields: &mut Fields<'_>) -> Option<(u64, Vector, Vec<Vec<u64>>)> {
    let bytes = fields.bytes().filter(|bytes| bytes.len() == space.vector_bytes())?;
    let [_count, id, shape] = fields.integers()?;
    let (version, level) = (shape >> 24, usize::from(shape as u8));
    (version <= NODE_VERSION && level <= LEVEL_MAX).then_some(())?;
    let load_layer = |_| {
        let [count, _capacity] = fields.integers()?;
        let ids = (0..count).map(|_| fields.integer()).collect();
        let _farthest = if version > 0 { fields.integer()? } else { 0 };
        ids
    };
    let layers = (0..=level).map(load_layer).collect::<Option<_>>()?;
    let scales = fields.integer()?;
    // Redis leaves the range of the other quantizations uninitialized.
    let range = if space.quantization == Quantization::Int8 { f32::from_bits((scales >> 32) as u32) } else { 0.0 };
    Some((id, Vector { bytes: bytes.into(), norm: f32::from_bits(scales as u32), range }, layers))
}
