//! The functions on times. A time is a number of seconds since 1970, and the time zone is UTC.

use chrono::format::{Item, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Utc};
use module_api::{Error, Outcome};

use super::strings::text_argument;
use crate::Value;

const DAY_S: i64 = 86_400;
const FORMAT_BYTES_MAX: usize = 256;

/// Applies a function to a time. The result is null for a negative time and for a value that is no time.
pub(super) fn calendar(value: &Value, compute: fn(DateTime<Utc>) -> i64) -> Value {
    let time = value.to_number().filter(|seconds| *seconds >= 0.0).and_then(time_of);
    time.map_or(Value::Null, |time| Value::Number(compute(time) as f64))
}

fn time_of(seconds: f64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(seconds as i64, 0).filter(|_| !seconds.is_nan())
}

pub(super) fn start_of_day(time: DateTime<Utc>) -> i64 {
    time.timestamp() / DAY_S * DAY_S
}

pub(super) fn start_of_month(time: DateTime<Utc>) -> i64 {
    start_of_day(time) - i64::from(time.day0()) * DAY_S
}

/// `timefmt`: formats like `strftime`. An empty result is null.
pub(super) fn format(arguments: &[Value]) -> Outcome<Value> {
    let format = if arguments.len() > 1 { text_argument("timefmt", arguments, 1)? } else { b"%FT%TZ" };
    let items = items("timefmt", format)?;
    let Some(time) = arguments[0].to_number().and_then(time_of) else { return Ok(Value::Null) };
    let mut text = String::new();
    time.format_with_items(items.iter()).write_to(&mut text).map_err(|_| unsupported("timefmt", format))?;
    Ok(if text.is_empty() { Value::Null } else { Value::text(text) })
}

/// `parsetime`: parses like `strptime`, so text may follow the time. As in Redis, a time zone has no effect.
pub(super) fn parse(arguments: &[Value]) -> Outcome<Value> {
    let text = String::from_utf8_lossy(text_argument("parsetime", arguments, 0)?);
    let items = items("parsetime", text_argument("parsetime", arguments, 1)?)?;
    let mut parsed = Parsed::new();
    let seconds = parse_and_remainder(&mut parsed, &text, items.iter()).ok().and_then(|_| seconds_of(&parsed));
    Ok(seconds.map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
}

/// Fields that the text lacks are zero as in C's `struct tm`: the year 1900, January, and the day before the first.
fn seconds_of(parsed: &Parsed) -> Option<i64> {
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    let midnight = |date: NaiveDate| date.and_time(NaiveTime::MIN).and_utc().timestamp();
    let date_s = if let Ok(date) = parsed.to_naive_date() {
        midnight(date)
    } else {
        let short_year = parsed.year_mod_100().map(|year| year + if year < 69 { 2000 } else { 1900 });
        let first =
            NaiveDate::from_ymd_opt(parsed.year().or(short_year).unwrap_or(1900), parsed.month().unwrap_or(1), 1)?;
        midnight(first) + (i64::from(parsed.day().unwrap_or(0)) - 1) * DAY_S
    };
    let [half, hour, minute, second] = [parsed.hour_div_12(), parsed.hour_mod_12(), parsed.minute(), parsed.second()]
        .map(|field| i64::from(field.unwrap_or(0)));
    Some(date_s + ((half * 12 + hour) * 60 + minute) * 60 + second)
}

fn items<'a>(function: &str, format: &'a [u8]) -> Outcome<Vec<Item<'a>>> {
    if format.len() > FORMAT_BYTES_MAX {
        return Err(Error::new(format!("{function}: the format is longer than {FORMAT_BYTES_MAX} bytes")));
    }
    let items = str::from_utf8(format).ok().and_then(|format| StrftimeItems::new(format).parse().ok());
    items.ok_or_else(|| unsupported(function, format))
}

fn unsupported(function: &str, format: &[u8]) -> Error {
    Error::new(format!("{function}: the format '{}' is not supported", String::from_utf8_lossy(format)))
}
