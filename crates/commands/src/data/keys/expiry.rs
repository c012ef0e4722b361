//! Expiry of keys. Expiry times are absolute; a TTL counts from the time of the log entry.

use keyspace::{Context, Keyspace};
use resp::Reply;

use crate::args::Args;
use crate::data::keys::expiry_time::{Unit, expiry_of, time_left};
use crate::error::{CommandError, CommandResult};

/// The conditions of EXPIRE: NX, XX, GT and LT. Each is optional.
#[derive(Default)]
pub(crate) struct Conditions {
    only_without: bool,
    only_with: bool,
    only_later: bool,
    only_earlier: bool,
}

impl Conditions {
    /// Takes all remaining arguments.
    pub(crate) fn parse(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut this = Self::default();
        while let Some(option) = args.peek() {
            if args.keyword("NX") {
                this.only_without = true;
            } else if args.keyword("XX") {
                this.only_with = true;
            } else if args.keyword("GT") {
                this.only_later = true;
            } else if args.keyword("LT") {
                this.only_earlier = true;
            } else {
                return Err(CommandError::UnsupportedOption(String::from_utf8_lossy(option).into_owned()));
            }
        }
        if this.only_without && (this.only_with || this.only_later || this.only_earlier) {
            return Err(CommandError::ExpireNxWithOthers);
        }
        if this.only_later && this.only_earlier {
            return Err(CommandError::ExpireGtAndLt);
        }
        Ok(this)
    }

    /// Whether a key with the expiry time `current_ms` may get `new_ms`. A key without a TTL counts as expiring later
    /// than any time.
    pub(crate) fn allow(&self, current_ms: Option<u64>, new_ms: u64) -> bool {
        let is_later = current_ms.is_some_and(|current_ms| new_ms > current_ms);
        let is_earlier = current_ms.is_none_or(|current_ms| new_ms < current_ms);
        !(self.only_without && current_ms.is_some()
            || self.only_with && current_ms.is_none()
            || self.only_later && !is_later
            || self.only_earlier && !is_earlier)
    }
}

pub(super) fn expire(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Seconds, context.ttl_base_ms(), "expire", context, reply)
}

pub(super) fn pexpire(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Ms, context.ttl_base_ms(), "pexpire", context, reply)
}

pub(super) fn expireat(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Seconds, 0, "expireat", context, reply)
}

pub(super) fn pexpireat(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    change(k, args, Unit::Ms, 0, "pexpireat", context, reply)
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
    // Redis reports a wrong option before a wrong time.
    let conditions = Conditions::parse(args)?;
    let expires_at_ms = expiry_of(time.integer()?, unit, base_ms).ok_or(CommandError::InvalidExpireTime(command))?;
    // A time before 1970 is in the past too, so it becomes 0.
    let expires_at_ms = u64::try_from(expires_at_ms).unwrap_or(0);
    let current = keyspace.expiry_for_write(context, key);
    let changes = current.is_some_and(|current_ms| conditions.allow(current_ms, expires_at_ms));
    if changes {
        keyspace.set_expiry(context, key, Some(expires_at_ms));
    }
    reply.integer(i64::from(changes));
    Ok(())
}

pub(super) fn persist(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    let expires = keyspace.expiry_for_write(context, key).flatten().is_some();
    if expires {
        keyspace.set_expiry(context, key, None);
    }
    reply.integer(i64::from(expires));
    Ok(())
}

pub(super) fn ttl(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Seconds, context.wall_ms, context, reply)
}

pub(super) fn pttl(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Ms, context.wall_ms, context, reply)
}

pub(super) fn expiretime(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Seconds, 0, context, reply)
}

pub(super) fn pexpiretime(k: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    show(k, args, Unit::Ms, 0, context, reply)
}

/// Replies with the time from `base_ms` to the expiry time; -1: the key has no TTL; -2: there is no such key.
fn show(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    unit: Unit,
    base_ms: u64,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.integer(match keyspace.expires_at_ms(context, key) {
        None => -2,
        Some(None) => -1,
        Some(Some(expires_at_ms)) => time_left(expires_at_ms, unit, base_ms),
    });
    Ok(())
}
