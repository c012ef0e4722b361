//! The table of functions, and the few functions that concern neither strings nor times.

use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike, Utc};
use keyspace::{Position, parse_double};
use module_api::{Error, Outcome};

use super::{strings, time};
use crate::Value;

pub(super) struct Function {
    name: &'static str,
    arity: RangeInclusive<usize>,
    pub(super) body: Body,
}

#[derive(Clone, Copy)]
pub(super) enum Body {
    /// Accepts a missing property.
    Exists,
    /// Evaluates only one of its branches.
    Case,
    /// A function of a number. Any other argument gives NaN.
    Math(fn(f64) -> f64),
    /// A function of a Unix time. Any other argument gives null.
    Calendar(fn(DateTime<Utc>) -> i64),
    /// Gets as many values as the arity allows.
    General(fn(&[Value]) -> Outcome<Value>),
}

const fn row(name: &'static str, arity: RangeInclusive<usize>, body: Body) -> Function {
    Function { name, arity, body }
}

const FUNCTIONS: &[Function] = &[
    row("exists", 1..=1, Body::Exists),
    row("case", 3..=3, Body::Case),
    row("abs", 1..=1, Body::Math(f64::abs)),
    row("ceil", 1..=1, Body::Math(f64::ceil)),
    row("floor", 1..=1, Body::Math(f64::floor)),
    row("sqrt", 1..=1, Body::Math(f64::sqrt)),
    row("exp", 1..=1, Body::Math(libm::exp)),
    row("log", 1..=1, Body::Math(libm::log)),
    row("log2", 1..=1, Body::Math(libm::log2)),
    row("upper", 1..=1, Body::General(strings::upper)),
    row("lower", 1..=1, Body::General(strings::lower)),
    row("strlen", 1..=1, Body::General(strings::length)),
    row("startswith", 2..=2, Body::General(strings::starts_with)),
    row("contains", 2..=2, Body::General(strings::contains)),
    row("substr", 3..=3, Body::General(strings::substring)),
    row("format", 1..=65_535, Body::General(strings::format)),
    row("split", 1..=3, Body::General(strings::split)),
    row("to_str", 1..=1, Body::General(strings::to_text)),
    row("to_number", 1..=1, Body::General(to_number)),
    row("timefmt", 1..=2, Body::General(time::format)),
    row("parsetime", 2..=2, Body::General(time::parse)),
    row("minute", 1..=1, Body::Calendar(|time| time.timestamp() / 60 * 60)),
    row("hour", 1..=1, Body::Calendar(|time| time.timestamp() / 3600 * 3600)),
    row("day", 1..=1, Body::Calendar(time::start_of_day)),
    row("month", 1..=1, Body::Calendar(time::start_of_month)),
    row("dayofweek", 1..=1, Body::Calendar(|time| time.weekday().num_days_from_sunday().into())),
    row("dayofmonth", 1..=1, Body::Calendar(|time| time.day().into())),
    row("dayofyear", 1..=1, Body::Calendar(|time| time.ordinal0().into())),
    row("monthofyear", 1..=1, Body::Calendar(|time| time.month0().into())),
    row("year", 1..=1, Body::Calendar(|time| time.year().into())),
    row("geodistance", 2..=4, Body::General(geodistance)),
];

impl Function {
    /// Finds a function, ignoring case.
    pub(super) fn named(name: &str) -> Outcome<&'static Self> {
        if name.eq_ignore_ascii_case("matched_terms") {
            return Err("The function 'matched_terms' is not supported".into());
        }
        let function = FUNCTIONS.iter().find(|function| function.name.eq_ignore_ascii_case(name));
        function.ok_or_else(|| Error::new(format!("Unknown function name '{name}'")))
    }

    pub(super) fn check_arity(&self, count: usize) -> Outcome {
        if self.arity.contains(&count) {
            return Ok(());
        }
        let (least, most) = (self.arity.start(), self.arity.end());
        let expected = if least == most { least.to_string() } else { format!("between {least} and {most}") };
        Err(Error::new(format!("Function '{}' expects {expected} arguments, but got {count}", self.name)))
    }
}

fn to_number(arguments: &[Value]) -> Outcome<Value> {
    let error = || Error::new(format!("to_number: cannot convert string '{}'", strings::excerpt(&arguments[0])));
    arguments[0].to_number().map(Value::Number).ok_or_else(error)
}

/// The distance in metres, to two decimals. A location is one value, or a longitude and a latitude.
fn geodistance(arguments: &[Value]) -> Outcome<Value> {
    let pair = |longitude: &Value, latitude: &Value| Position::new(longitude.to_number()?, latitude.to_number()?);
    let ends = match arguments {
        [from, to] => location(from).zip(location(to)),
        [a, b, c] => pair(a, b).zip(location(c)).or_else(|| location(a).zip(pair(b, c))),
        [a, b, c, d] => pair(a, b).zip(pair(c, d)),
        _ => None,
    };
    Ok(Value::Number(ends.map_or(f64::NAN, |(from, to)| (from.distance_m(to) * 100.0).round() / 100.0)))
}

/// Reads `longitude,latitude` or a geohash.
fn location(value: &Value) -> Option<Position> {
    match value {
        Value::Number(geohash) => geohash.is_finite().then(|| Position::of_score(*geohash)),
        Value::Text(text) => {
            let (longitude, latitude) = str::from_utf8(text).ok()?.trim().split_once([',', ' '])?;
            Position::new(parse_double(longitude.as_bytes())?, parse_double(latitude.trim().as_bytes())?)
        }
        Value::Null | Value::BigInteger(_) | Value::List(_) => None,
    }
}
