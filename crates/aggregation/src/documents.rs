//! The input of a pipeline.

use module_api::Outcome;

use crate::Value;

/// The matching documents of one shard. A row is a position in their default order.
pub trait Documents {
    /// The number of documents.
    fn len(&self) -> usize;

    /// Whether no document matches.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Looks up a name or a JSONPath, without `@`: a schema field, `__key`, `__score` or a vector distance. If
    /// `is_loaded`, LOAD asks for it, and it can also be any hash field or JSON path. `None` for an unknown property.
    fn column(&mut self, name: &str, is_loaded: bool) -> Option<Column>;

    /// The names that are in every output row without LOAD: vector distances, and `__score` with ADDSCORES.
    fn yielded(&self) -> Vec<String>;

    /// The value of a property, or `None` if the document lacks it.
    fn value(&self, row: usize, column: Column) -> Outcome<Option<Value>>;

    /// The properties that `LOAD *` adds.
    fn all_fields(&self, row: usize) -> Vec<(Vec<u8>, Value)>;

    /// Bytes that order the rows of all shards, for the default order and for ties. They must ascend with `row`.
    fn rank(&self, row: usize) -> Vec<u8>;
}

/// A property of the documents.
#[derive(Clone, Copy)]
pub struct Column {
    /// Identifies the property to [`Documents::value`].
    pub id: usize,
    /// Whether APPLY and FILTER can read the property without LOAD.
    pub is_sortable: bool,
}
