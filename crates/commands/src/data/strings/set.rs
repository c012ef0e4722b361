//! SET, and other commands that set a string or its expiry time under conditions.

use keyspace::{Context, EventClass, ExpiryChange, Keyspace};
use resp::{Arguments, Reply};

use super::comparison::Comparison;
use super::write_string;
use crate::args::Args;
use crate::cost::Cost;
use crate::data::keys::expiry_time::{Unit, expiry_of};
use crate::error::{CommandError, CommandResult};
use crate::spec::KeySpecFlags;

/// The condition of a SET.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    /// No condition.
    None,
    /// NX: the key is absent.
    Absent,
    /// XX: the key exists.
    Present,
    /// IFEQ, IFNE, IFDEQ or IFDNE: a condition on the value of the key.
    Value(Comparison<'a>),
}

/// Returns the key-spec flags of a SET call. The call reads the key only if it has the GET option.
pub(super) fn key_use(arguments: Arguments<'_>) -> KeySpecFlags {
    let is_read = arguments.iter().skip(3).any(|word| word.eq_ignore_ascii_case(b"GET"));
    if is_read { KeySpecFlags::READ_AND_CHANGE } else { KeySpecFlags::OVERWRITE }
}

/// The expiry options: the keyword, the unit of the time that follows, and whether the time is relative.
const EXPIRE_OPTIONS: [(&str, Unit, bool); 4] =
    [("EX", Unit::Seconds, true), ("PX", Unit::Ms, true), ("EXAT", Unit::Seconds, false), ("PXAT", Unit::Ms, false)];

/// The options of SET and MSETEX. MSETEX accepts neither GET nor the comparisons such as IFEQ.
pub(super) struct SetOptions<'a> {
    condition: Condition<'a>,
    /// What happens to the expiry times of the keys.
    pub(super) expiry: ExpiryChange,
    reply_old: bool,
}

impl<'a> SetOptions<'a> {
    pub(super) fn parse(args: &mut Args<'a>, context: &Context, command: &'static str) -> Result<Self, CommandError> {
        let of_one_key = command == "set";
        let mut options = Self { condition: Condition::None, expiry: ExpiryChange::Clear, reply_old: false };
        // An invalid time is reported only if there is no syntax error, as in Redis.
        let (mut wrong_time, mut word) = (None, None);
        while !args.is_empty() {
            let free = options.condition == Condition::None;
            // Redis allows a repeated option.
            if (free || options.condition == Condition::Absent) && args.keyword("NX") {
                options.condition = Condition::Absent;
            } else if (free || options.condition == Condition::Present) && args.keyword("XX") {
                options.condition = Condition::Present;
            } else if let Some(comparison) = if free && of_one_key { Comparison::take(args)? } else { None } {
                options.condition = Condition::Value(comparison);
            } else if of_one_key && args.keyword("GET") {
                options.reply_old = true;
            } else if matches!(options.expiry, ExpiryChange::Clear | ExpiryChange::Keep)
                && wrong_time.is_none()
                && args.keyword("KEEPTTL")
            {
                options.expiry = ExpiryChange::Keep;
            } else {
                let next = Some(next_expire_word(args).ok_or(CommandError::Syntax)?);
                // Two different expiry options exclude each other. If one option is repeated, its last value wins.
                if options.expiry != ExpiryChange::Clear && next != word {
                    return Err(CommandError::Syntax);
                }
                (wrong_time, word) = (None, next);
                match expire_option(args, context, command) {
                    Ok(expiry) => options.expiry = expiry.ok_or(CommandError::Syntax)?,
                    Err(CommandError::Syntax) => return Err(CommandError::Syntax),
                    Err(why) => {
                        wrong_time = Some(why);
                        options.expiry = ExpiryChange::Keep;
                    }
                }
            }
        }
        wrong_time.map_or(Ok(options), Err)
    }

    /// Whether the condition holds for a key.
    pub(super) fn is_met(&self, keyspace: &Keyspace, context: &Context, key: &[u8]) -> Result<bool, CommandError> {
        match self.condition {
            Condition::None => Ok(true),
            Condition::Absent => Ok(!keyspace.finds(context, key)),
            Condition::Present => Ok(keyspace.finds(context, key)),
            Condition::Value(comparison) => comparison.holds(keyspace.string(context, key)?),
        }
    }
}

/// Takes EX, PX, EXAT or PXAT. The same option may be repeated; its last value wins, as in Redis.
fn expire_options(
    args: &mut Args<'_>,
    context: &Context,
    command: &'static str,
) -> Result<Option<ExpiryChange>, CommandError> {
    let (first, mut change) = (next_expire_word(args), Ok(None));
    while first.is_some() && next_expire_word(args) == first && change != Err(CommandError::Syntax) {
        change = expire_option(args, context, command);
    }
    change
}

/// Peeks at the next argument, and returns it if it is EX, PX, EXAT or PXAT.
fn next_expire_word(args: &Args<'_>) -> Option<&'static str> {
    EXPIRE_OPTIONS.into_iter().map(|(word, ..)| word).find(|word| args.clone().keyword(word))
}

/// Takes EX, PX, EXAT or PXAT with its time.
pub(super) fn expire_option(
    args: &mut Args<'_>,
    context: &Context,
    command: &'static str,
) -> Result<Option<ExpiryChange>, CommandError> {
    for (word, unit, is_relative) in EXPIRE_OPTIONS {
        if args.keyword(word) {
            let time = args.integer()?;
            return positive_expiry(time, unit, is_relative.then_some(context), command).map(Some);
        }
    }
    Ok(None)
}

/// Converts a time, which must be positive, to an expiry time.
fn positive_expiry(
    time: i64,
    unit: Unit,
    relative_to: Option<&Context>,
    command: &'static str,
) -> Result<ExpiryChange, CommandError> {
    if time <= 0 {
        return Err(CommandError::InvalidExpireTime(command));
    }
    let base_ms = relative_to.map_or(0, Context::ttl_base_ms);
    let expires_at_ms = expiry_of(time, unit, base_ms).ok_or(CommandError::InvalidExpireTime(command))?;
    Ok(ExpiryChange::At(expires_at_ms.unsigned_abs()))
}

/// Sets a key to a string, and reports the keyspace events.
pub(super) fn set_and_report(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    value: &[u8],
    expiry: ExpiryChange,
) {
    keyspace.overwrite(context, key, |keyspace| keyspace.set_string(context, key, value, expiry));
    match expiry {
        // The expiry time is in the past, so the key was only removed. The keyspace itself reports the event for the
        // removal.
        ExpiryChange::At(expires_at_ms) if expires_at_ms <= context.now_ms => {}
        ExpiryChange::At(_) => {
            keyspace.notify(context, EventClass::String, "set", key);
            keyspace.notify(context, EventClass::Generic, "expire", key);
        }
        ExpiryChange::Clear | ExpiryChange::Keep => keyspace.notify(context, EventClass::String, "set", key),
    }
}

pub(super) fn set(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    if args.is_empty() {
        set_and_report(keyspace, context, key, value, ExpiryChange::Clear);
        reply.ok();
        return Ok(());
    }
    let options = SetOptions::parse(args, context, "set")?;
    if options.reply_old {
        write_string(context.reading(|| keyspace.string(context, key))?, reply);
    }
    let is_met = options.is_met(keyspace, context, key)?;
    if is_met {
        set_and_report(keyspace, context, key, value, options.expiry);
    }
    match (options.reply_old, is_met) {
        (true, _) => {}
        (false, true) => reply.ok(),
        (false, false) => reply.null(),
    }
    Ok(())
}

pub(super) fn setnx(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    args.end()?;
    let is_absent = !keyspace.finds(context, key);
    if is_absent {
        set_and_report(keyspace, context, key, value, ExpiryChange::Clear);
    }
    reply.integer(i64::from(is_absent));
    Ok(())
}

pub(super) fn setex(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    set_expiring(k, args, Unit::Seconds, "setex", context, reply)
}

pub(super) fn psetex(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    set_expiring(k, args, Unit::Ms, "psetex", context, reply)
}

fn set_expiring(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    unit: Unit,
    command: &'static str,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let (key, time, value) = (args.bytes()?, args.integer()?, args.bytes()?);
    args.end()?;
    let expiry = positive_expiry(time, unit, Some(context), command)?;
    set_and_report(keyspace, context, key, value, expiry);
    reply.ok();
    Ok(())
}

pub(super) fn getset(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    args.end()?;
    write_string(context.reading(|| keyspace.string(context, key))?, reply);
    set_and_report(keyspace, context, key, value, ExpiryChange::Clear);
    Ok(())
}

pub(super) fn getex(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    let change = if args.keyword("PERSIST") {
        // Redis allows a repeated option.
        while args.keyword("PERSIST") {}
        Some(ExpiryChange::Clear)
    } else if args.is_empty() {
        None
    } else {
        let change = expire_options(args, context, "getex");
        // As for SET, a syntax error is reported before an invalid time.
        args.end()?;
        Some(change?.ok_or(CommandError::Syntax)?)
    };
    args.end()?;
    write_string(context.reading(|| keyspace.string(context, key))?, reply);
    let had_expiry = keyspace.expires_at_ms(context, key).flatten().is_some();
    match change {
        Some(ExpiryChange::At(expires_at_ms)) => {
            keyspace.set_expiry(context, key, Some(expires_at_ms));
        }
        Some(ExpiryChange::Clear) if had_expiry => {
            keyspace.set_expiry(context, key, None);
        }
        _ => {}
    }
    Ok(())
}

/// Some options read the old value.
pub(super) fn cost(arguments: Arguments<'_>) -> Cost {
    const OPTIONS: [&[u8]; 7] = [b"NX", b"XX", b"EX", b"PX", b"EXAT", b"PXAT", b"KEEPTTL"];
    let is_option = |word: &[u8]| OPTIONS.iter().any(|option| option.eq_ignore_ascii_case(word));
    let ignores_old_value = arguments.iter().skip(3).all(|word| is_option(word) || word.iter().all(u8::is_ascii_digit));
    if ignores_old_value { Cost::Arguments } else { Cost::Values }
}
