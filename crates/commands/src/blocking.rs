//! Blocking commands: what they wait for, and for how long.
//!
//! A blocking command has a handler like any other command. The handler replies at once, with a null if it found
//! nothing. Transactions and log entries use this reply as it is. In all other cases the node blocks the client instead
//! of sending the null, and runs the command again when one of its keys can serve it.

use std::time::Duration;

use keyspace::{Context, Extended, Keyspace, ListValue, Parsed, SortedSetValue, ValueType};
use resp::{Arguments, Reply};

use crate::args::Args;
use crate::data::streams;
use crate::error::{CommandError, TimeoutError};
use crate::run::run_read;
use crate::spec::{KeySpecFlags, Spec};

/// How a command blocks. This is a field of the command's row in the command table.
#[derive(Clone, Copy, Debug)]
pub struct Waits {
    /// The type of value that the command waits for.
    pub wants: ValueType,
    /// The position of the timeout argument.
    pub timeout: TimeoutPosition,
    /// A function that checks whether a call would get a reply now. It is set only if the type of the value alone does
    /// not decide that.
    pub has_reply: Option<HasReply>,
}

/// A function that checks whether a blocked call would get a reply now: see [`Waits::has_reply`].
pub type HasReply = fn(&Keyspace, Arguments<'_>, &Context) -> bool;

/// The position and the unit of a blocking command's timeout.
#[derive(Clone, Copy, Debug)]
pub enum TimeoutPosition {
    /// In seconds, at this position. A negative position counts from the end: -1 is the last argument.
    Seconds(isize),
    /// In milliseconds, after the option BLOCK. Without BLOCK the command does not block.
    Block,
}

/// How one call blocks if it finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The type of value that the call waits for.
    pub wants: ValueType,
    /// The timeout; `None`: the call waits for ever.
    pub timeout: Option<Duration>,
}

/// Determines what a call waits for if it finds nothing, and for how long. `None`: the call does not block, or its
/// arguments are invalid and it will fail.
pub fn wait_of(spec: &Spec, arguments: Arguments<'_>) -> Option<Wait> {
    let Waits { wants, timeout, .. } = spec.waits?;
    let timeout_ms = match timeout {
        TimeoutPosition::Seconds(position) => {
            let position =
                if position < 0 { arguments.len().checked_add_signed(position)? } else { position.unsigned_abs() };
            seconds_to_ms(arguments.get(position)?, 0).ok()?
        }
        TimeoutPosition::Block => block_ms(streams::find_block(arguments)?, 0).ok()?,
    };
    let timeout = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms));
    Some(Wait { wants, timeout })
}

/// The keys that a blocking call waits for. A command such as BLMOVE does not wait for its destination list.
pub fn waited_keys<'a>(spec: &'a Spec, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> {
    let wants_list = spec.waits.is_some_and(|waits| waits.wants == ValueType::List);
    let is_target = move |number| wants_list && spec.key_use(number, arguments).contains(KeySpecFlags::INSERT);
    let positions = spec.keys(arguments).into_iter().flatten().enumerate();
    positions.filter(move |(number, _)| !is_target(*number)).filter_map(move |(_, position)| arguments.get(position))
}

/// Re-encodes a blocking command with its timeout reduced by `passed`. The timeout stays positive. `None` if the
/// command does not block, or waits for ever.
pub fn shorten_wait(spec: &Spec, arguments: Arguments<'_>, passed: Duration) -> Option<Vec<u8>> {
    let left_ms = wait_of(spec, arguments)?.timeout?.saturating_sub(passed).as_millis().max(1);
    let (position, text) = match spec.waits?.timeout {
        TimeoutPosition::Seconds(position) if position < 0 => (arguments.len().checked_add_signed(position)?, None),
        TimeoutPosition::Seconds(position) => (position.unsigned_abs(), None),
        TimeoutPosition::Block => {
            let block = streams::find_block(arguments)?.as_ptr();
            (arguments.iter().position(|word| word.as_ptr() == block)?, Some(left_ms.to_string()))
        }
    };
    let text = text.unwrap_or_else(|| format!("{}.{:03}", left_ms / 1000, left_ms % 1000));
    let words = arguments.iter().enumerate().map(|(at, word)| if at == position { text.as_bytes() } else { word });
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    Some(raw)
}

/// Parses a timeout in seconds, and converts it to milliseconds, rounded up.
///
/// # Errors
/// If the text is not a valid timeout, or the end of the wait would overflow an `i64` of milliseconds.
pub(crate) fn seconds_to_ms(text: &[u8], now_ms: u64) -> Result<u64, TimeoutError> {
    let ms = match Extended::parse(text).ok_or(TimeoutError::NotFloat)? {
        // redis: timeout.c getTimeoutFromObjectOrReply multiplies in `long double`, so that -0.001 s is -0 ms.
        Parsed::Finite(seconds) => match seconds.times(1000).and_then(Extended::ceil) {
            Some(ms) => ms,
            None if seconds < Extended::ZERO => return Err(TimeoutError::Negative),
            None => return Err(TimeoutError::OutOfRange),
        },
        Parsed::Infinite { negative: true } => return Err(TimeoutError::Negative),
        Parsed::Infinite { negative: false } => return Err(TimeoutError::OutOfRange),
    };
    if ms < 0 {
        return Err(TimeoutError::Negative);
    }
    check_wait_end(u64::try_from(ms).map_err(|_| TimeoutError::OutOfRange)?, now_ms)
}

/// Parses the argument of BLOCK, a timeout in milliseconds; 0: for ever.
///
/// # Errors
/// If the text is not an integer or is negative, or if `now_ms` plus the timeout would overflow an `i64`.
pub fn block_ms(text: &[u8], now_ms: u64) -> Result<u64, TimeoutError> {
    let ms = keyspace::parse_integer(text).ok_or(TimeoutError::NotInteger)?;
    check_wait_end(u64::try_from(ms).map_err(|_| TimeoutError::Negative)?, now_ms)
}

fn check_wait_end(ms: u64, now_ms: u64) -> Result<u64, TimeoutError> {
    let ends_ms = ms.checked_add(now_ms).filter(|&ends_ms| i64::try_from(ends_ms).is_ok());
    ends_ms.map(|_| ms).ok_or(TimeoutError::OutOfRange)
}

/// Validates a timeout in seconds.
pub(crate) fn check_seconds(text: &[u8], context: &Context) -> Result<(), CommandError> {
    Ok(seconds_to_ms(text, context.now_ms).map(drop)?)
}

/// Takes all remaining arguments: the keys, and then the timeout.
pub(crate) fn take_keys_and_seconds<'a>(args: &mut Args<'a>, context: &Context) -> Result<Vec<&'a [u8]>, CommandError> {
    let keys = (1..args.remaining()).map(|_| args.bytes()).collect::<Result<_, _>>()?;
    check_seconds(args.bytes()?, context)?;
    args.end()?;
    Ok(keys)
}

/// How many blocked calls the key may serve now, among those that wait for the type `wants`. A list may serve as many
/// calls as it has elements; a stream serves any number.
pub fn servable(keyspace: &Keyspace, context: &Context, key: &[u8], wants: ValueType) -> usize {
    match wants {
        ValueType::List => keyspace.read::<ListValue>(context, key).ok().flatten().map_or(0, ListValue::len),
        ValueType::SortedSet => {
            keyspace.read::<SortedSetValue>(context, key).ok().flatten().map_or(0, SortedSetValue::len)
        }
        ValueType::Stream => usize::MAX,
        _ => 0,
    }
}

/// Whether a blocked call would get a reply now, given that one of its keys may serve it ([`servable`]). An error
/// counts as a reply: XREADGROUP gets one if its stream or its consumer group was deleted.
pub fn has_reply(spec: &Spec, keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> bool {
    let has_reply = spec.waits.and_then(|waits| waits.has_reply);
    has_reply.is_none_or(|has_reply| has_reply(keyspace, arguments, context))
}

/// For a blocked write that reads streams: about how many bytes it would read now. `None` for any other call.
pub fn unread_bytes(spec: &Spec, keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<usize> {
    (spec.is_write() && spec.waits?.wants == ValueType::Stream)
        .then(|| streams::unread_bytes(keyspace, arguments, context))?
}

/// Runs a call of XREAD. If the call found nothing, returns the arguments for a retry, with each `$` replaced by the
/// stream's current last id.
pub fn read_or_wait(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Option<Vec<u8>> {
    let mark = reply.mark();
    run_read(spec, keyspace, arguments, context, reply);
    if !is_null(reply.since(mark)) {
        return None;
    }
    reply.rollback(mark);
    Some(streams::resolve_dollar_ids(keyspace, arguments, context))
}

/// For a blocking read that has found nothing: the call with each `$` replaced by its stream's last id. `None` if the
/// call has no `$`.
pub fn with_fixed_ids(keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context) -> Option<Vec<u8>> {
    let fixed = streams::resolve_dollar_ids(keyspace, arguments, context);
    let mut ranges = resp::ArgumentRanges::default();
    let words = resp::parse_stored(&fixed, &mut ranges).expect("just written");
    words.iter().ne(arguments.iter()).then_some(fixed)
}

/// For a blocking write that has found nothing: the form in which it runs again, if that differs. Nothing evaluates
/// it then, so this form adds little.
pub fn with_bounded_growth(spec: &Spec, arguments: Arguments<'_>) -> Option<Vec<u8>> {
    (spec.name == "XREADGROUP").then(|| streams::with_bounded_count(arguments))?
}

/// Whether a reply is a null. A blocking call blocks instead of sending that reply.
pub fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

#[cfg(test)]
mod tests {
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;

    fn wait(line: &str) -> Option<Wait> {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        let arguments = parse_stored(&raw, &mut ranges).unwrap();
        wait_of(crate::resolve(arguments).unwrap(), arguments)
    }

    #[test]
    fn a_call_says_for_how_long_it_waits() {
        let timeout = |line| wait(line).map(|wait| wait.timeout.map(|time| time.as_millis()));
        assert_eq!(timeout("BLPOP a b 0"), Some(None));
        assert_eq!(timeout("BRPOP a 1.5"), Some(Some(1500)));
        assert_eq!(timeout("BLMOVE a b LEFT RIGHT 0.0001"), Some(Some(1)));
        assert_eq!(timeout("BLPOP a -0.001"), Some(None));
        assert_eq!(timeout("BLMOVEM a b LEFT RIGHT 2 COUNT 3 BULK"), Some(Some(2000)));
        assert_eq!(timeout("BLMPOP 3 1 a LEFT"), Some(Some(3000)));
        assert_eq!(timeout("XREAD COUNT 1 BLOCK 7 STREAMS a $"), Some(Some(7)));
        assert_eq!(timeout("XREADGROUP GROUP block 1 BLOCK 0 STREAMS a >"), Some(None));
        for line in ["BLPOP a x", "BLPOP a -1", "BLPOP a nan", "BLPOP a inf", "XREAD STREAMS block 1", "LPOP a"] {
            assert_eq!(wait(line), None, "{line}");
        }
    }

    #[test]
    fn a_wait_that_goes_on_elsewhere_is_shorter() {
        let shortened = |line: &str| {
            let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
            write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
            let arguments = parse_stored(&raw, &mut ranges).unwrap();
            let raw = shorten_wait(crate::resolve(arguments).unwrap(), arguments, Duration::from_millis(1500))?;
            let mut ranges = ArgumentRanges::default();
            let words = parse_stored(&raw, &mut ranges).unwrap();
            Some(words.iter().map(String::from_utf8_lossy).collect::<Vec<_>>().join(" "))
        };
        for (line, shorter) in [
            ("BLPOP a b 2", Some("BLPOP a b 0.500")),
            ("BLPOP a 1", Some("BLPOP a 0.001")),
            ("BLMPOP 3 1 a LEFT", Some("BLMPOP 1.500 1 a LEFT")),
            ("XREAD COUNT 1 BLOCK 2000 STREAMS a $", Some("XREAD COUNT 1 BLOCK 500 STREAMS a $")),
            ("BLPOP a 0", None),
            ("LPOP a", None),
        ] {
            assert_eq!(shortened(line).as_deref(), shorter, "{line}");
        }
    }

    #[test]
    fn a_wait_beyond_the_latest_time_is_refused() {
        let end = i64::MAX.unsigned_abs();
        assert_eq!(block_ms(end.to_string().as_bytes(), 0), Ok(end));
        assert_eq!(block_ms(end.to_string().as_bytes(), 1), Err(TimeoutError::OutOfRange));
        assert_eq!(seconds_to_ms(b"9223372036854775.9", 0), Err(TimeoutError::OutOfRange));
        assert_eq!(seconds_to_ms(b"1e300", 0), Err(TimeoutError::OutOfRange));
        assert_eq!(seconds_to_ms(b"0x7FFFFFFFFFFFFF", 0), Err(TimeoutError::OutOfRange));
        assert_eq!(seconds_to_ms(b"0x1p-3", 0), Ok(125));
        for text in ["-0.5", "-1e30", "-inf"] {
            assert_eq!(seconds_to_ms(text.as_bytes(), 0), Err(TimeoutError::Negative), "{text}");
        }
        for text in ["", "nan", "1e5000", "1 ", "0x"] {
            assert_eq!(seconds_to_ms(text.as_bytes(), 0), Err(TimeoutError::NotFloat), "{text}");
        }
    }
}
