//! The index of one field of the schema.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::DocumentId;
use super::numeric::{GeoIndex, NumericIndex};
use super::shapes::ShapeIndex;
use super::tag::TagIndex;
use crate::definition::{Field, FieldKind};
use crate::source::FieldValues;
use crate::vector::VectorIndex;

#[derive(Clone)]
pub(crate) enum ValueIndex {
    /// A TEXT field. All of them share one index.
    Text,
    Tag(TagIndex),
    Numeric(NumericIndex),
    Geo(GeoIndex),
    Shape(ShapeIndex),
    Vector(Box<VectorIndex>),
}

#[derive(Clone)]
pub(crate) struct FieldIndex {
    pub(crate) values: ValueIndex,
    /// With INDEXMISSING: the documents that lack the field.
    pub(crate) missing: Arc<RoaringBitmap>,
}

impl FieldIndex {
    pub(super) fn new(field: &Field) -> Self {
        let values = match field.kind {
            FieldKind::Text { .. } => ValueIndex::Text,
            FieldKind::Tag { .. } => ValueIndex::Tag(TagIndex::default()),
            FieldKind::Numeric => ValueIndex::Numeric(NumericIndex::default()),
            FieldKind::Geo => ValueIndex::Geo(GeoIndex::default()),
            FieldKind::Shape(_) => ValueIndex::Shape(ShapeIndex::default()),
            FieldKind::Vector { space, graph } => ValueIndex::Vector(VectorIndex::new(space, graph).into()),
        };
        Self { values, missing: Arc::default() }
    }

    /// Replaces the values of a document. `None`: the document is not in the index.
    pub(super) fn change(
        &mut self,
        id: DocumentId,
        field: &Field,
        before: Option<&FieldValues<'_>>,
        after: Option<&FieldValues<'_>>,
    ) {
        if before == after || !field.is_indexed {
            return;
        }
        match (&mut self.values, before) {
            (_, Some(FieldValues::Missing)) if field.indexes_missing => {
                Arc::make_mut(&mut self.missing).remove(id);
            }
            (ValueIndex::Tag(index), Some(FieldValues::Texts(texts))) => index.remove(id, field, texts),
            (ValueIndex::Numeric(index), Some(FieldValues::Numbers(numbers))) => index.remove(id, numbers),
            (ValueIndex::Geo(index), Some(FieldValues::Positions(positions))) => index.remove(id, positions),
            (ValueIndex::Shape(index), Some(FieldValues::Shape(shape))) => index.remove(id, shape),
            (ValueIndex::Vector(index), Some(FieldValues::Vectors(_))) => index.set(id, Vec::new()),
            _ => (),
        }
        match (&mut self.values, after) {
            (_, Some(FieldValues::Missing)) if field.indexes_missing => {
                Arc::make_mut(&mut self.missing).insert(id);
            }
            (ValueIndex::Tag(index), Some(FieldValues::Texts(texts))) => index.insert(id, field, texts),
            (ValueIndex::Numeric(index), Some(FieldValues::Numbers(numbers))) => index.insert(id, numbers),
            (ValueIndex::Geo(index), Some(FieldValues::Positions(positions))) => index.insert(id, positions),
            (ValueIndex::Shape(index), Some(FieldValues::Shape(shape))) => index.insert(id, shape),
            (ValueIndex::Vector(index), Some(FieldValues::Vectors(vectors))) => index.set(id, vectors.clone()),
            _ => (),
        }
    }

    pub(crate) fn vectors(&self) -> Option<&VectorIndex> {
        if let ValueIndex::Vector(index) = &self.values { Some(index) } else { None }
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        match &self.values {
            ValueIndex::Text => 0,
            ValueIndex::Tag(index) => index.allocated_bytes(),
            ValueIndex::Numeric(index) => index.allocated_bytes(),
            ValueIndex::Geo(index) => index.allocated_bytes(),
            ValueIndex::Shape(index) => index.allocated_bytes(),
            ValueIndex::Vector(index) => index.allocated_bytes(),
        }
    }

    /// The part of [`Self::allocated_bytes`] that waits for new documents, or is about to be freed.
    pub(super) fn spare_bytes(&self, free_id_count: usize) -> usize {
        let bytes = match &self.values {
            ValueIndex::Numeric(_) => free_id_count * size_of::<f64>(),
            ValueIndex::Vector(index) => index.spare_bytes(),
            _ => 0,
        };
        bytes.min(self.allocated_bytes())
    }
}
