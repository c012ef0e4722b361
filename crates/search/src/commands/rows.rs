//! Presents the documents of a result as rows with named properties.
//!
//! [`ShardRows`] reads them from an index. A pipeline that must first choose among the rows of all shards, as after
//! KNN, runs on the asked node instead: the shards send the columns that it uses, which become [`MergedRows`].

use aggregation::{Column, Documents, EXACT_INTEGER_MAX, Value};
use keyspace::Context;
use module_api::Outcome;

use super::part::{PartReader, PartWriter};
use crate::definition::{Field, KeyType, Location};
use crate::execution::{Hit, Searcher};
use crate::index::{DocumentId, ValueIndex};
use crate::query::VectorQuery;
use crate::source::{Source, typed};

/// The steps of the budget for loading a value from a document.
pub(super) const LOAD_STEPS: usize = 10;

/// Where the value of a name comes from.
#[derive(Clone)]
pub(super) enum Property<'a> {
    Key,
    Score,
    Distance(&'a VectorQuery),
    /// A field of the schema.
    Field(&'a Field),
    /// The field at this position of the schema, in the form by which it sorts.
    SortValue(usize, &'a Field),
    /// Another field of a hash, or a JSONPath.
    Other(Location),
    /// A name that no JSON document can have.
    Absent,
}

/// Reads the properties of documents.
#[derive(Clone, Copy)]
pub(super) struct Loader<'a> {
    pub(super) searcher: Searcher<'a>,
    pub(super) context: &'a Context,
    pub(super) vectors: &'a [&'a VectorQuery],
}

impl<'a> Loader<'a> {
    /// A distance, or the sort value of a field of the schema.
    pub(super) fn sortable(self, name: &str) -> Option<Property<'a>> {
        let distance = self.vectors.iter().find(|vectors| vectors.alias.as_deref() == Some(name));
        let field =
            || self.searcher.index.definition.field(name.as_bytes()).map(|(at, field)| Property::SortValue(at, field));
        distance.map(|vectors| Property::Distance(vectors)).or_else(field)
    }

    /// A name of RETURN or LOAD.
    pub(super) fn loaded(self, name: &str) -> Property<'a> {
        let key_type = self.searcher.index.definition.key_type;
        match self.sortable(name) {
            Some(Property::SortValue(_, field)) => Property::Field(field),
            Some(distance) => distance,
            None if name == "__key" => Property::Key,
            None if key_type == KeyType::Json && !name.starts_with('$') => Property::Absent,
            None => Location::parse(name, key_type).map_or(Property::Absent, Property::Other),
        }
    }

    pub(super) fn source(self, id: DocumentId) -> Source<'a> {
        self.searcher.index.document(id).source(&self.searcher.index.definition, self.context)
    }

    pub(super) fn value(self, hit: Hit, property: &Property<'_>) -> Outcome<Option<Value>> {
        let index = self.searcher.index;
        Ok(match property {
            Property::Key => Some(Value::Text(index.document(hit.id).key.clone())),
            Property::Score => Some(Value::Number(hit.score)),
            Property::Distance(vectors) => self.searcher.distance(hit.id, vectors).map(Value::Number),
            Property::SortValue(at, _)
                if let ValueIndex::Numeric(numbers) = &index.fields[*at].values
                    && let Some(number) = numbers.value(hit.id)
                    && number.abs() < EXACT_INTEGER_MAX as f64 =>
            {
                Some(Value::Number(number))
            }
            Property::SortValue(_, field) => self.source(hit.id).sort_value(field),
            Property::Field(field) => self.source(hit.id).load(&field.location)?.map(|value| typed(value, field)),
            Property::Other(location) => self.source(hit.id).load(location)?,
            Property::Absent => None,
        })
    }

    /// The order of documents that are otherwise equal: by their last write, then by key.
    pub(super) fn rank(self, id: DocumentId) -> Vec<u8> {
        let document = self.searcher.index.document(id);
        [&document.revision.to_be_bytes(), &document.key[..]].concat()
    }

    pub(super) fn distance_names(self) -> impl Iterator<Item = &'a str> {
        self.vectors.iter().filter_map(|vectors| vectors.alias.as_deref())
    }
}

/// A column that a pipeline has asked for.
struct Heading {
    name: String,
    is_loaded: bool,
    is_sortable: bool,
}

/// The rows of one shard.
pub(super) struct ShardRows<'a> {
    loader: Loader<'a>,
    pub(super) hits: Vec<Hit>,
    /// The properties that every row has without LOAD, besides the distances.
    given: Vec<(&'a str, Property<'a>)>,
    /// Further properties that a step may name.
    pub(super) hidden: Vec<(&'a str, Property<'a>)>,
    columns: Vec<(Heading, Property<'a>)>,
}

impl<'a> ShardRows<'a> {
    /// No rows yet.
    pub(super) fn new(loader: Loader<'a>, given: Vec<(&'a str, Property<'a>)>) -> Self {
        Self { loader, hits: Vec::new(), given, hidden: Vec::new(), columns: Vec::new() }
    }

    /// Writes the columns that a pipeline has asked for, for [`MergedRows::read_headings`].
    pub(super) fn write_headings(&self, part: &mut PartWriter) {
        part.count(self.columns.len());
        for (Heading { name, is_loaded, is_sortable }, _) in &self.columns {
            part.text(name);
            part.count(usize::from(*is_loaded));
            part.count(usize::from(*is_sortable));
        }
        let yielded = self.yielded();
        part.count(yielded.len());
        yielded.iter().for_each(|name| part.text(name));
    }

    /// Writes a document for [`MergedRows::read_row`].
    pub(super) fn write_row(&self, hit: Hit, has_all_fields: bool, part: &mut PartWriter) -> Outcome {
        self.loader.searcher.budget.spend(LOAD_STEPS * (1 + self.columns.len()))?;
        part.text(self.loader.rank(hit.id));
        for (_, property) in &self.columns {
            part.optional(self.loader.value(hit, property)?.as_ref());
            part.check_size(self.loader.searcher.budget)?;
        }
        part.fields(&if has_all_fields { self.loader.source(hit.id).all_fields(false) } else { Vec::new() });
        part.check_size(self.loader.searcher.budget)
    }
}

impl Documents for ShardRows<'_> {
    fn len(&self) -> usize {
        self.hits.len()
    }

    fn column(&mut self, name: &str, is_loaded: bool) -> Option<Column> {
        let given = self
            .given
            .iter()
            .chain(&self.hidden)
            .find(|(given, _)| *given == name)
            .map(|(_, property)| property.clone());
        let property = match (given, self.loader.sortable(name)) {
            (Some(given), _) => given,
            (None, _) if is_loaded => self.loader.loaded(name),
            (None, Some(Property::SortValue(_, field))) if !field.is_sortable => Property::Field(field),
            (None, sortable) => sortable.or_else(|| (name == "__key").then_some(Property::Key))?,
        };
        let is_sortable = !is_loaded && !matches!(property, Property::Field(..));
        self.columns.push((Heading { name: name.to_owned(), is_loaded, is_sortable }, property));
        Some(Column { id: self.columns.len() - 1, is_sortable })
    }

    fn yielded(&self) -> Vec<String> {
        self.loader.distance_names().chain(self.given.iter().map(|(name, _)| *name)).map(str::to_owned).collect()
    }

    fn value(&self, row: usize, column: Column) -> Outcome<Option<Value>> {
        self.loader.value(self.hits[row], &self.columns[column.id].1)
    }

    fn all_fields(&self, row: usize) -> Vec<(Vec<u8>, Value)> {
        self.loader.source(self.hits[row].id).all_fields(false)
    }

    fn rank(&self, row: usize) -> Vec<u8> {
        self.loader.rank(self.hits[row].id)
    }
}

/// A row that a shard has sent.
pub(super) struct SentRow {
    pub(super) rank: Vec<u8>,
    values: Vec<Option<Value>>,
    all_fields: Vec<(Vec<u8>, Value)>,
}

/// Rows from all shards.
#[derive(Default)]
pub(super) struct MergedRows {
    headings: Vec<Heading>,
    yielded: Vec<String>,
    /// In their default order.
    pub(super) rows: Vec<SentRow>,
}

impl MergedRows {
    /// Reads the head of a part. It is the same in all parts.
    pub(super) fn read_headings(&mut self, part: &mut PartReader<'_>) -> Outcome {
        let headings = part.list(|part| {
            Ok(Heading { name: part.name()?, is_loaded: part.count()? == 1, is_sortable: part.count()? == 1 })
        })?;
        self.yielded = part.list(PartReader::name)?;
        self.headings = headings;
        Ok(())
    }

    pub(super) fn read_row(&self, part: &mut PartReader<'_>) -> Outcome<SentRow> {
        let rank = part.text()?.to_vec();
        let values = self.headings.iter().map(|_| part.optional()).collect::<Outcome<_>>()?;
        Ok(SentRow { rank, values, all_fields: part.fields()? })
    }

    /// Sets a property that only the merge can compute.
    pub(super) fn set(&self, row: &mut SentRow, name: &str, number: Option<f64>) {
        let columns = self.headings.iter().zip(&mut row.values);
        columns.filter(|(heading, _)| heading.name == name).for_each(|(_, value)| *value = number.map(Value::Number));
    }
}

impl Documents for MergedRows {
    fn len(&self) -> usize {
        self.rows.len()
    }

    fn column(&mut self, name: &str, is_loaded: bool) -> Option<Column> {
        let mut headings = self.headings.iter().enumerate();
        let (id, heading) = headings.find(|(_, heading)| heading.name == name && heading.is_loaded == is_loaded)?;
        Some(Column { id, is_sortable: heading.is_sortable })
    }

    fn yielded(&self) -> Vec<String> {
        self.yielded.clone()
    }

    fn value(&self, row: usize, column: Column) -> Outcome<Option<Value>> {
        Ok(self.rows[row].values[column.id].clone())
    }

    fn all_fields(&self, row: usize) -> Vec<(Vec<u8>, Value)> {
        self.rows[row].all_fields.clone()
    }

    fn rank(&self, row: usize) -> Vec<u8> {
        (row as u64).to_be_bytes().to_vec()
    }
}
