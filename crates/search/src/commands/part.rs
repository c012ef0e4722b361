//! The encoding of a shard's part of a result: a sequence of [`Value`]s.

use std::sync::Arc;

use aggregation::Value;
use module_api::{Budget, Outcome, Record, Records};

use crate::error::invalid_part;

#[derive(Default)]
pub(super) struct PartWriter(Vec<u8>);

impl PartWriter {
    pub(super) fn value(&mut self, value: &Value) {
        value.encode(&mut self.0);
    }

    pub(super) fn number(&mut self, number: f64) {
        self.value(&Value::Number(number));
    }

    pub(super) fn count(&mut self, count: usize) {
        self.number(count as f64);
    }

    pub(super) fn text(&mut self, text: impl AsRef<[u8]>) {
        self.value(&Value::text(text));
    }

    pub(super) fn optional(&mut self, value: Option<&Value>) {
        self.0.push(u8::from(value.is_some()));
        value.into_iter().for_each(|value| self.value(value));
    }

    pub(super) fn fields(&mut self, fields: &[(Vec<u8>, Value)]) {
        self.count(fields.len());
        for (name, value) in fields {
            self.text(name);
            self.value(value);
        }
    }

    pub(super) fn size(&self) -> usize {
        self.0.len()
    }

    pub(super) fn check_size(&self, budget: &Budget<'_>) -> Outcome {
        Records::check_size(self.0.len())?;
        budget.check_memory(self.0.len())
    }

    pub(super) fn into_record(self) -> Record {
        Record { key: Vec::new(), bytes: self.0 }
    }
}

/// Reads what [`PartWriter`] has written.
pub(super) struct PartReader<'a>(&'a [u8]);

impl<'a> PartReader<'a> {
    pub(super) fn new(record: &'a Record) -> Self {
        Self(&record.bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn value(&mut self) -> Outcome<Value> {
        Value::decode(&mut self.0).ok_or_else(invalid_part)
    }

    pub(super) fn number(&mut self) -> Outcome<f64> {
        if let Value::Number(number) = self.value()? { Ok(number) } else { Err(invalid_part()) }
    }

    pub(super) fn count(&mut self) -> Outcome<usize> {
        self.number().map(|number| number as usize)
    }

    pub(super) fn text(&mut self) -> Outcome<Arc<[u8]>> {
        if let Value::Text(text) = self.value()? { Ok(text) } else { Err(invalid_part()) }
    }

    pub(super) fn name(&mut self) -> Outcome<String> {
        self.text().map(|text| String::from_utf8_lossy(&text).into_owned())
    }

    pub(super) fn optional(&mut self) -> Outcome<Option<Value>> {
        let is_some = *self.0.split_off_first().ok_or_else(invalid_part)? == 1;
        is_some.then(|| self.value()).transpose()
    }

    pub(super) fn optional_number(&mut self) -> Outcome<Option<f64>> {
        Ok(if let Some(Value::Number(number)) = self.optional()? { Some(number) } else { None })
    }

    /// Reads a count, and that many items.
    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Outcome<T>) -> Outcome<Vec<T>> {
        (0..self.count()?).map(|_| item(self)).collect()
    }

    pub(super) fn fields(&mut self) -> Outcome<Vec<(Vec<u8>, Value)>> {
        self.list(|part| Ok((part.text()?.to_vec(), part.value()?)))
    }
}
