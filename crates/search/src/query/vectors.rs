//! Parses the vector clauses: KNN and VECTOR_RANGE.

use keyspace::{parse_double, parse_integer};
use module_api::{Error, Outcome};

use super::clauses::NamedField;
use super::parser::Parser;
use super::scanner::{TextKind, Token};
use super::{Clause, VectorQuery};
use crate::analysis::unescape;
use crate::arguments::keyword;
use crate::definition::{Definition, FieldKind};
use crate::error::{bad_query, shown, syntax};

const INVALID_OPTION: &str = "SEARCH_OPTION_INVALID Invalid option (Error parsing vector similarity parameters)";
const INVALID_VALUE: &str = "SEARCH_VALUE_BAD Invalid value was given (Error parsing vector similarity parameters)";

impl<'a> Parser<'a> {
    /// Parses `=>[KNN k @field $vector ...]`, and its attributes.
    pub(super) fn nearest(&mut self) -> Outcome<(usize, VectorQuery)> {
        self.needs_dialect_2()?;
        self.scanner.advance();
        self.expect(b'[')?;
        if keyword(self.value()?) != "KNN" {
            return Err(syntax("Syntax error: Expecting Vector Similarity command"));
        }
        let count = self.value()?;
        let invalid =
            || Error::new(format!("SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value ({}) for K", shown(count)));
        let count = parse_integer(count).and_then(|count| usize::try_from(count).ok()).ok_or_else(invalid)?;
        let named = self.field()?;
        let (mut query, mut options) = (self.vector_query(named)?, Vec::new());
        while !self.scanner.take(b']') {
            self.count_terms(1)?;
            options.push((keyword(self.value()?), self.value()?));
        }
        if self.scanner.token == Token::Arrow {
            options.extend(self.attribute_list()?);
        }
        options.iter().try_for_each(|(name, value)| query.set_option(name, value, self.grammar.definition))?;
        query.alias.get_or_insert_with(|| format!("__{}_score", named.field.name));
        Ok((count, query))
    }

    /// Parses `VECTOR_RANGE radius $vector`.
    pub(super) fn vector_range(&mut self, named: NamedField<'a>) -> Outcome<Clause> {
        self.needs_dialect_2()?;
        self.scanner.advance();
        let radius = self.number()?;
        if radius < 0.0 {
            return Err(bad_query(format!(
                "Error parsing vector similarity query: negative radius ({radius}) given in a range query"
            )));
        }
        Ok(Clause::VectorRange(radius, self.vector_query(named)?))
    }

    fn vector_query(&mut self, named: NamedField<'a>) -> Outcome<VectorQuery> {
        let position = named.of_type("VECTOR")?;
        match self.scanner.token {
            Token::Text(text) if text.kind == TextKind::Parameter && !text.has_star() => {
                VectorQuery::new(self.grammar.definition, position, text.bytes, self.take_text(text)?)
            }
            _ => Err(self.unexpected()),
        }
    }
}

impl VectorQuery {
    /// `field` is the position of a VECTOR field.
    pub(crate) fn new(definition: &Definition, field: usize, parameter: &[u8], blob: &[u8]) -> Outcome<Self> {
        let FieldKind::Vector { space, .. } = definition.fields[field].kind else { unreachable!("the caller checks") };
        let vector = space.of_blob(blob).ok_or_else(|| {
            let (size, expected) = (blob.len(), space.blob_bytes());
            bad_query(format!(
                "Error parsing vector similarity query: query vector blob size ({size}) does not match index's expected size ({expected})."
            ))
        })?;
        let parameter = shown(parameter).into_owned();
        Ok(Self { field, vector, parameter, alias: None, ef_runtime: None, epsilon: None, is_exact: false })
    }

    /// `name` is in upper case. The options that only tune the speed of Redis are checked, and have no effect.
    pub(crate) fn set_option(&mut self, name: &str, value: &[u8], definition: &Definition) -> Outcome {
        let count = || parse_integer(value).and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
        let positive = || parse_double(value).filter(|number| *number > 0.0).ok_or(INVALID_VALUE);
        match name {
            "AS" | "YIELD_DISTANCE_AS" => {
                let alias = String::from_utf8_lossy(&unescape(value)).into_owned();
                if definition.field(alias.as_bytes()).is_some() {
                    return Err(Error::new(format!("SEARCH_INDEX_EXISTS Property `{alias}` already exists in schema")));
                }
                if self.alias.replace(alias).is_some() {
                    return Err("SEARCH_FIELD_DUP Distance field was specified twice for vector query".into());
                }
            }
            "EF_RUNTIME" | "SEARCH_WINDOW_SIZE" => self.ef_runtime = Some(count().ok_or(INVALID_VALUE)?),
            "EPSILON" => self.epsilon = Some(positive()?),
            "HYBRID_POLICY" | "POLICY" => match keyword(value).as_str() {
                "ADHOC_BF" | "ADHOC" => self.is_exact = true,
                "BATCHES" => (),
                _ => return Err(INVALID_VALUE.into()),
            },
            "USE_SEARCH_HISTORY" if ["ON", "OFF", "AUTO"].contains(&keyword(value).as_str()) => (),
            "BATCH_SIZE" | "SEARCH_BUFFER_CAPACITY" => drop(count().ok_or(INVALID_VALUE)?),
            "SHARD_K_RATIO" => drop(positive()?),
            _ => return Err(INVALID_OPTION.into()),
        }
        Ok(())
    }
}
