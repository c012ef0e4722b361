//! Parses the clauses that name a field, and the attributes of a clause.

use keyspace::{Position, parse_double, parse_integer};
use module_api::{Error, Outcome};

use super::parser::{Binding, NEEDS_INDEXEMPTY, Parser};
use super::scanner::{TextKind, Token};
use super::{Bound, Circle, Clause, Node, NumericRange, Pattern, PatternKind};
use crate::analysis::unescape;
use crate::arguments::keyword;
use crate::definition::{Field, FieldKind};
use crate::error::{bad_query, shown, syntax};
use crate::index::normalized;
use crate::shape::{Relation, Shape};

const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];

/// A field that a query names, and where.
#[derive(Clone, Copy)]
pub(super) struct NamedField<'a> {
    pub(super) position: usize,
    pub(super) field: &'a Field,
    offset: usize,
}

impl NamedField<'_> {
    fn error(self, message: &str) -> Error {
        syntax(format!("{message} at offset {} near {}", self.offset, shown(self.field.name.as_bytes())))
    }

    /// The position of the field, if it has this type.
    pub(super) fn of_type(self, name: &str) -> Outcome<usize> {
        (self.field.kind.name() == name)
            .then_some(self.position)
            .ok_or_else(|| self.error(&format!("Expected a {name} field")))
    }
}

impl<'a> Parser<'a> {
    /// Takes `@name`.
    pub(super) fn field(&mut self) -> Outcome<NamedField<'a>> {
        let Token::Field(name) = self.scanner.token else { return Err(self.unexpected()) };
        self.field_named(name)
    }

    /// Takes the next token, which has this name.
    fn field_named(&mut self, name: &[u8]) -> Outcome<NamedField<'a>> {
        let offset = self.scanner.offset;
        let unknown = || syntax(format!("Unknown field at offset {offset} near {}", shown(name)));
        let (position, field) = self.grammar.definition.field(&unescape(name)).ok_or_else(unknown)?;
        self.scanner.advance();
        Ok(NamedField { position, field, offset })
    }

    pub(super) fn field_clause(&mut self) -> Outcome<Option<Node>> {
        let named = self.field()?;
        if let Some(operator) = self.scanner.comparison() {
            return self.comparison(named, operator).map(Some);
        }
        let mut others = Vec::new();
        while self.scanner.take(b'|') {
            let Token::Text(name) = self.scanner.token else { return Err(self.unexpected()) };
            self.count_terms(1)?;
            others.push(self.field_named(name.bytes)?);
        }
        self.expect(b':')?;
        if others.is_empty() && self.scanner.take(b'{') {
            return Ok(Some(self.tags(named)?.into()));
        }
        if others.is_empty() && self.scanner.take(b'[') {
            let clause = self.bracketed(named)?;
            return self.expect(b']').map(|()| Some(clause.into()));
        }
        let mut fields = 0;
        for named in others.into_iter().chain([named]) {
            named.of_type("TEXT")?;
            fields |= named.field.mask();
        }
        let outer = self.fields;
        self.fields &= fields;
        let operand = self.operand(Binding::Field);
        self.fields = outer;
        operand
    }

    fn tags(&mut self, named: NamedField<'_>) -> Outcome<Clause> {
        let (position, mut patterns) = (named.of_type("TAG")?, Vec::new());
        loop {
            self.count_terms(1)?;
            let Pattern { kind, mut text } = self.pattern()?;
            while kind == PatternKind::Exact && matches!(self.scanner.token, Token::Text(_)) {
                text.push(b' ');
                text.extend(&*unescape(self.value()?));
            }
            if text.is_empty() && kind == PatternKind::Exact && !named.field.indexes_empty {
                return Err(NEEDS_INDEXEMPTY.into());
            }
            patterns.push(Pattern { kind, text: normalized(named.field, text).into_owned() });
            if !self.scanner.take(b'|') {
                return self.expect(b'}').map(|()| Clause::Tags(position, patterns));
            }
        }
    }

    /// Parses what is between `[` and `]`.
    fn bracketed(&mut self, named: NamedField<'a>) -> Outcome<Clause> {
        if let Token::Text(text) = self.scanner.token
            && text.kind == TextKind::Word
        {
            let word = keyword(text.bytes);
            if word == "VECTOR_RANGE" {
                return self.vector_range(named);
            }
            if let Some(relation) = Relation::ALL.into_iter().find(|relation| relation.name() == word) {
                return self.shape(named, relation);
            }
        }
        let min = self.bound()?;
        let is_single = self.scanner.token == Token::Symbol(b']') && !min.is_excluded && !self.is_dialect_1();
        let max = if is_single { min } else { self.bound()? };
        if self.scanner.token == Token::Symbol(b']') {
            return Ok(Clause::Numeric(named.of_type("NUMERIC")?, NumericRange { min, max }));
        }
        let (radius, unit) = (self.number()?, self.value()?);
        Ok(Clause::Geo(named.of_type("GEO")?, circle([min.number, max.number, radius], unit)?))
    }

    /// Parses a relation and a parameter, such as `WITHIN $shape`.
    fn shape(&mut self, named: NamedField<'_>, relation: Relation) -> Outcome<Clause> {
        self.needs_dialect_2()?;
        let FieldKind::Shape(coordinates) = named.field.kind else {
            return Err(named.error("Expected a GEOSHAPE field"));
        };
        self.scanner.advance();
        let invalid = |why| bad_query(format!("Error querying geoshape index: {why}"));
        Ok(Clause::Shape(named.position, relation, Shape::parse(self.value()?, coordinates).map_err(invalid)?.into()))
    }

    fn comparison(&mut self, named: NamedField<'_>, operator: &str) -> Outcome<Node> {
        self.needs_dialect_2()?;
        let bound = Bound { is_excluded: operator.len() == 1, ..self.included_bound()? };
        let range = match &operator[..1] {
            ">" => NumericRange { min: bound, max: Bound::of(f64::INFINITY) },
            "<" => NumericRange { min: Bound::of(f64::NEG_INFINITY), max: bound },
            _ => NumericRange { min: bound, max: bound },
        };
        let node = Node::from(Clause::Numeric(named.of_type("NUMERIC")?, range));
        Ok(if operator == "!=" { Clause::Not(node.into()).into() } else { node })
    }

    fn bound(&mut self) -> Outcome<Bound> {
        let is_excluded = self.scanner.take(b'(');
        Ok(Bound { is_excluded, ..self.included_bound()? })
    }

    pub(super) fn number(&mut self) -> Outcome<f64> {
        self.included_bound().map(|bound| bound.number)
    }

    fn included_bound(&mut self) -> Outcome<Bound> {
        let is_negated = self.scanner.take(b'-');
        let before = self.scanner;
        let value = self.value()?;
        match (Bound::parse(value), before.token) {
            (Some(bound), _) if is_negated => {
                Ok(Bound { integer: bound.integer.map(|integer| -integer), ..Bound::of(-bound.number) })
            }
            (Some(bound), _) => Ok(bound),
            (None, Token::Text(text)) if text.kind == TextKind::Parameter => {
                let (value, name) = (shown(value), shown(text.bytes));
                Err(Error::new(format!(
                    "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value ({value}) for parameter `{name}`"
                )))
            }
            (None, _) => {
                self.scanner = before;
                Err(self.unexpected())
            }
        }
    }

    /// Parses `ismissing(@name)`.
    pub(super) fn missing(&mut self) -> Outcome<Clause> {
        self.needs_dialect_2()?;
        self.scanner.advance();
        self.expect(b'(')?;
        let named = self.field()?;
        if !named.field.indexes_missing {
            return Err(named.error("'ismissing' requires defining the field with 'INDEXMISSING'"));
        }
        self.expect(b')').map(|()| Clause::Missing(named.position))
    }

    /// Parses `=>{$name: value; ...}`, and gives the names in upper case.
    pub(super) fn attribute_list(&mut self) -> Outcome<Vec<(String, &'a [u8])>> {
        self.scanner.advance();
        self.expect(b'{')?;
        let mut attributes = Vec::new();
        while let Token::Text(name) = self.scanner.token
            && name.kind == TextKind::Parameter
        {
            self.count_terms(1)?;
            self.scanner.advance();
            self.expect(b':')?;
            attributes.push((keyword(name.bytes), self.value()?));
            self.scanner.take(b';');
        }
        self.expect(b'}').map(|()| attributes)
    }

    pub(super) fn attributes(&mut self, node: &mut Node) -> Outcome {
        let mut phonetic = None;
        for (name, value) in self.attribute_list()? {
            let invalid = || syntax(format!("Invalid value ({}) for `{}`", shown(value), name.to_ascii_lowercase()));
            let flag = || match keyword(value).as_str() {
                "TRUE" | "1" => Ok(true),
                "FALSE" | "0" => Ok(false),
                _ => Err(invalid()),
            };
            match (name.as_str(), &mut node.clause) {
                ("WEIGHT", _) => {
                    node.weight =
                        parse_double(value).filter(|weight| (0.0..=f64::MAX).contains(weight)).ok_or_else(invalid)?;
                }
                ("SLOP", _) => {
                    let slop = parse_integer(value).filter(|slop| *slop >= -1).ok_or_else(invalid)?;
                    node.proximity.slop = Some(u32::try_from(slop).unwrap_or(u32::MAX));
                }
                ("INORDER", _) => node.proximity.is_in_order = Some(flag()?),
                ("PHONETIC", _) => phonetic = Some(flag()?),
                (_, Clause::VectorRange(_, query)) => query.set_option(&name, value, self.grammar.definition)?,
                _ => {
                    return Err(Error::new(format!(
                        "SEARCH_OPTION_INVALID Invalid attribute {}",
                        name.to_ascii_lowercase()
                    )));
                }
            }
        }
        phonetic.map_or(Ok(()), |is_phonetic| node.set_phonetic(is_phonetic, self.grammar.definition))
    }
}

/// Builds a circle from a longitude, a latitude, a radius and its unit.
pub(crate) fn circle([longitude, latitude, radius]: [f64; 3], unit: &[u8]) -> Outcome<Circle> {
    let unit = UNITS.into_iter().find(|(name, _)| unit.eq_ignore_ascii_case(name.as_bytes()));
    Ok(Circle {
        unit: unit.ok_or_else(|| syntax("Invalid GeoFilter unit"))?,
        centre: Position::new(longitude, latitude).ok_or_else(|| syntax("Invalid GeoFilter lat/lon"))?,
        radius: (radius > 0.0).then_some(radius).ok_or_else(|| syntax("Invalid GeoFilter radius"))?,
    })
}

/// Parses the bounds of the option FILTER.
pub(crate) fn numeric_range(min: &[u8], max: &[u8]) -> Outcome<NumericRange> {
    let bound = |text: &[u8], side| {
        let bound = Bound::parse(text.strip_prefix(b"(").unwrap_or(text));
        let invalid = || crate::error::bad_arguments(format!("Bad {side} range: {}", shown(text)));
        bound.map(|bound| Bound { is_excluded: text.starts_with(b"("), ..bound }).ok_or_else(invalid)
    };
    Ok(NumericRange { min: bound(min, "lower")?, max: bound(max, "upper")? })
}
