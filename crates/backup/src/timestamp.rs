//! Timestamps as people write them: `2026-12-19T10:00:00Z`. The numeric form is ms since 1970, in UTC.

use chrono::{DateTime, NaiveDate, SecondsFormat, Utc};

/// Formats a timestamp, with its milliseconds.
pub fn format_timestamp(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Parses a timestamp: a date, `T` or a space, and a time with optional fractions of a second. The time is in UTC, with
/// or without a final `Z`, unless it ends with an offset: `+02:00`, `+0200` or `+02`. `None` for any other
/// text.
pub fn parse_timestamp(text: &str) -> Option<u64> {
    // The signs of the date come before the first colon.
    let Some(at) = text.rfind(['+', '-']).filter(|at| text[..*at].contains(':')) else { return parse_utc(text) };
    let (local, size) = (&text[..at], &text[at + 1..]);
    let (hours, rest) = size.split_at_checked(2)?;
    let minutes = if rest.is_empty() { "00" } else { rest.strip_prefix(':').unwrap_or(rest) };
    if minutes.len() != 2 || local.ends_with(['Z', 'z']) {
        return None;
    }
    let (local_ms, offset_ms) = (parse_utc(local)?, parse_utc(&format!("1970-01-01T{hours}:{minutes}:00"))?);
    if text[at..].starts_with('+') { local_ms.checked_sub(offset_ms) } else { Some(local_ms + offset_ms) }
}

fn parse_utc(text: &str) -> Option<u64> {
    let text = text.strip_suffix(['Z', 'z']).unwrap_or(text);
    let (date, time) = text.split_once(['T', 't', ' '])?;
    let [year, month, day] = numbers(date, '-')?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let [hour, minute, second] = numbers(time, ':')?;
    let is_number = !fraction.is_empty() && fraction.len() <= 9 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let ms = is_number.then(|| format!("{fraction:0<3}")[..3].parse().ok())??;
    let date = NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)?;
    date.and_hms_milli_opt(hour, minute, second, ms)?.and_utc().timestamp_millis().try_into().ok()
}

fn numbers(text: &str, separator: char) -> Option<[u32; 3]> {
    let mut parts = text.split(separator).map(|part| {
        let is_number = !part.is_empty() && part.len() <= 4 && part.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| part.parse::<u32>().ok())?
    });
    let numbers = [parts.next()??, parts.next()??, parts.next()??];
    parts.next().is_none().then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn moments_read_as_they_are_shown() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_766_311_200_123, "2025-12-21T10:00:00.123Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
        ] {
            assert_eq!((format_timestamp(ms).as_str(), parse_timestamp(text)), (text, Some(ms)));
        }
        for day in 0..100_000 {
            assert_eq!(parse_timestamp(&format_timestamp(day * DAY_MS + 7)), Some(day * DAY_MS + 7));
        }
    }

    #[test]
    fn people_write_them_in_several_ways() {
        let expected = parse_timestamp("2026-12-19T10:00:00Z").unwrap();
        for text in [
            "2026-12-19 10:00:00",
            "2026-12-19T10:00:00.0z",
            "2026-12-19t10:00:00",
            "2026-12-19T12:30:00+02:30",
            "2026-12-19T05:00:00-05:00",
            "2026-12-19 12:00:00+02",
            "2026-12-19T04:30:00-0530",
        ] {
            assert_eq!(parse_timestamp(text), Some(expected), "{text}");
        }
        for text in ["", "2026-12-19", "2026-02-30T10:00:00Z", "2026-13-01T10:00:00Z", "2026-12-19T24:00:00Z", "now"] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
        for zone in ["+", "+2", "+020", "+02:", "+02:0", "+02:60", "Z+02", "+0é"] {
            assert_eq!(parse_timestamp(&format!("2026-12-19T10:00:00{zone}")), None, "{zone}");
        }
    }
}
