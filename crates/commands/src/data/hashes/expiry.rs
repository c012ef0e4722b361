//! Expiry of hash fields. Every reply is an array with one element for each field.

use keyspace::{Context, HashValue, Keyspace, Timed};
use resp::Reply;

use crate::args::Args;
use crate::data::keys::expiry::Conditions;
use crate::data::keys::expiry_time::{Unit, expiry_of, time_left};
use crate::error::{CommandError, CommandResult};

/// The reply for a field that does not exist.
const NO_FIELD: i64 = -2;
/// The reply for a field that has no TTL.
const NO_TTL: i64 = -1;
/// The reply for a field whose NX, XX, GT or LT condition does not hold.
const NOT_CHANGED: i64 = 0;
/// The reply for a field whose expiry time was set or removed.
const CHANGED: i64 = 1;
/// The reply for a field that was removed, because its new expiry time is in the past.
const REMOVED: i64 = 2;

/// Takes the count after FIELDS, and then that many fields of `width` arguments each. No arguments may follow.
pub(super) fn take_fields<'a>(
    args: &mut Args<'a>,
    width: usize,
) -> Result<impl Iterator<Item = &'a [u8]> + Clone + use<'a>, CommandError> {
    let count =
        args.integer().map_err(|error| if error == CommandError::Syntax { CommandError::FieldCount } else { error })?;
    let given = args.remaining();
    if given == 0 || usize::try_from(count).ok().and_then(|count| count.checked_mul(width)) != Some(given) {
        return Err(CommandError::FieldCount);
    }
    Ok(args.take_rest())
}

/// Converts a time, which must not be negative, to an expiry time in ms since 1970. Zero is an expiry time in the past.
pub(super) fn field_expiry(time: i64, unit: Unit, base_ms: u64, command: &'static str) -> Result<u64, CommandError> {
    let expires_at_ms = if time < 0 { None } else { expiry_of(time, unit, base_ms) };
    expires_at_ms.and_then(|ms| u64::try_from(ms).ok()).ok_or(CommandError::InvalidExpireTime(command))
}

pub(super) fn hexpire(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Seconds, context.ttl_base_ms(), "hexpire", context, reply)
}

pub(super) fn hpexpire(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Ms, context.ttl_base_ms(), "hpexpire", context, reply)
}

pub(super) fn hexpireat(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Seconds, 0, "hexpireat", context, reply)
}

pub(super) fn hpexpireat(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Ms, 0, "hpexpireat", context, reply)
}

fn change(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    unit: Unit,
    base_ms: u64,
    command: &'static str,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let (key, mut time) = (args.bytes()?, args.clone());
    args.bytes()?;
    let conditions = Conditions::parse(&mut args.until("FIELDS").ok_or(CommandError::FieldCount)?)?;
    let fields = take_fields(args, 1)?;
    let expires_at_ms = field_expiry(time.integer()?, unit, base_ms, command)?;
    let settings = *keyspace.settings();
    let mut hash = keyspace.edit::<HashValue>(context, key)?;
    reply.array(fields.clone().count());
    for field in fields {
        let found = hash.as_mut().and_then(|hash| {
            hash.remove_if_expired(context, field);
            hash.live(context).find(field).map(|found| found.expires_at_ms)
        });
        reply.integer(match (&mut hash, found) {
            (Some(_), Some(current_ms)) if !conditions.allow(current_ms, expires_at_ms) => NOT_CHANGED,
            (Some(hash), Some(_)) if expires_at_ms <= context.now_ms => {
                hash.remove(field);
                hash.report_subkey(field);
                hash.report(&["hexpired"]);
                REMOVED
            }
            (Some(hash), Some(_)) => {
                hash.set_expiry(field, Some(expires_at_ms), &settings);
                hash.report_subkey(field);
                hash.report(&["hexpire"]);
                CHANGED
            }
            _ => NO_FIELD,
        });
    }
    Ok(())
}

pub(super) fn hpersist(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    if !args.keyword("FIELDS") {
        return Err(CommandError::Syntax);
    }
    let fields = take_fields(args, 1)?;
    let settings = *keyspace.settings();
    let mut hash = keyspace.edit::<HashValue>(context, key)?;
    reply.array(fields.clone().count());
    for field in fields {
        let found = hash.as_ref().and_then(|hash| hash.live(context).find(field).map(|found| found.expires_at_ms));
        reply.integer(match (&mut hash, found) {
            (Some(hash), Some(Some(_))) => {
                hash.set_expiry(field, None, &settings);
                hash.report_subkey(field);
                hash.report(&["hpersist"]);
                CHANGED
            }
            (_, Some(None)) => NO_TTL,
            _ => NO_FIELD,
        });
    }
    Ok(())
}

pub(super) fn httl(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Seconds, context.wall_ms, context, reply)
}

pub(super) fn hpttl(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Ms, context.wall_ms, context, reply)
}

pub(super) fn hexpiretime(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Seconds, 0, context, reply)
}

pub(super) fn hpexpiretime(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Ms, 0, context, reply)
}

fn show(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    unit: Unit,
    base_ms: u64,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    if !args.keyword("FIELDS") {
        return Err(CommandError::Syntax);
    }
    // For the commands that only read, a wrong number of fields is a syntax error.
    let fields = take_fields(args, 1).map_err(|error| match error {
        CommandError::FieldCount => CommandError::Syntax,
        other => other,
    })?;
    let hash = keyspace.read_hash(context, key)?;
    reply.array(fields.clone().count());
    for field in fields {
        reply.integer(match hash.and_then(|hash| hash.find(field)) {
            None => NO_FIELD,
            Some(Timed { expires_at_ms: None, .. }) => NO_TTL,
            Some(Timed { expires_at_ms: Some(expires_at_ms), .. }) => time_left(expires_at_ms, unit, base_ms),
        });
    }
    Ok(())
}
