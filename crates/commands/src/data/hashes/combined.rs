//! HGETEX and HSETEX get or set fields and change their expiry times in one step. HGETDEL gets and removes fields.

use keyspace::{Context, Edit, ExpiryChange, HashValue, Keyspace, Settings};
use resp::Reply;

use super::expiry::{field_expiry, take_fields};
use super::value_or_null;
use crate::args::Args;
use crate::data::keys::expiry_time::Unit;
use crate::error::{CommandError, CommandResult};
use crate::reply_limit::ReplyBudget;

/// The options before FIELDS.
#[derive(Default)]
struct Options<'a> {
    key_is: Option<Presence>,
    fields_are: Option<Presence>,
    expiration: Option<Expiration<'a>>,
}

/// Whether the key or the fields must exist, or must not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Absent,
    Present,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expiration<'a> {
    /// EX, PX, EXAT or PXAT: the option's name, and its unparsed time argument.
    Time(&'static str, &'a [u8]),
    /// PERSIST
    Persist,
    /// KEEPTTL
    Keep,
}

const TIMES: [&str; 4] = ["EX", "PX", "EXAT", "PXAT"];

impl<'a> Options<'a> {
    /// Takes the options before FIELDS, and the keyword FIELDS itself.
    fn before_fields(key: &[u8], args: &mut Args<'a>, sets: bool) -> Result<Self, CommandError> {
        match args.until("FIELDS") {
            Some(mut front) => Self::parse(&mut front, sets),
            // Valkey searches for FIELDS starting at the key argument.
            None if key.eq_ignore_ascii_case(b"FIELDS") => Ok(Self::default()),
            None => Err(CommandError::FieldCount),
        }
    }

    /// Takes all remaining options: those of HSETEX if `sets`, else those of HGETEX.
    fn parse(args: &mut Args<'a>, sets: bool) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_empty() {
            let expiration = options.expiration;
            if let Some(time) = TIMES.into_iter().find(|time| args.keyword(time)) {
                // The same option may be repeated, and the last one wins.
                if expiration.is_some_and(|before| !matches!(before, Expiration::Time(name, _) if name == time)) {
                    return Err(CommandError::Syntax);
                }
                options.expiration = Some(Expiration::Time(time, args.bytes()?));
                continue;
            }
            let plain = if sets { ("KEEPTTL", Expiration::Keep) } else { ("PERSIST", Expiration::Persist) };
            if args.keyword(plain.0) {
                options.expiration = Some(plain.1);
                if expiration.is_some_and(|before| before != plain.1) {
                    return Err(CommandError::Syntax);
                }
            } else if !sets || !options.take_condition(args)? {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Takes NX, XX, FNX or FXX, if one comes next. Fails if it contradicts an earlier condition.
    fn take_condition(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        let (condition, requested) = if args.keyword("NX") {
            (&mut self.key_is, Presence::Absent)
        } else if args.keyword("XX") {
            (&mut self.key_is, Presence::Present)
        } else if args.keyword("FNX") {
            (&mut self.fields_are, Presence::Absent)
        } else if args.keyword("FXX") {
            (&mut self.fields_are, Presence::Present)
        } else {
            return Ok(false);
        };
        match condition.replace(requested) {
            Some(before) if before != requested => Err(CommandError::Syntax),
            _ => Ok(true),
        }
    }

    /// How the options change the expiry of the fields. `None`: no expiry option was given.
    fn expiry(&self, context: &Context, command: &'static str) -> Result<Option<ExpiryChange>, CommandError> {
        let (name, time) = match self.expiration {
            None => return Ok(None),
            Some(Expiration::Persist) => return Ok(Some(ExpiryChange::Clear)),
            Some(Expiration::Keep) => return Ok(Some(ExpiryChange::Keep)),
            Some(Expiration::Time(name, time)) => (name, time),
        };
        let time = keyspace::parse_integer(time).ok_or(CommandError::NotInteger)?;
        let unit = if name.starts_with('P') { Unit::Ms } else { Unit::Seconds };
        let base_ms = if name.ends_with("AT") { 0 } else { context.ttl_base_ms() };
        field_expiry(time, unit, base_ms, command).map(|expires_at_ms| Some(ExpiryChange::At(expires_at_ms)))
    }
}

pub(super) fn hgetex(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    let options = Options::before_fields(key, args, false)?;
    let fields = take_fields(args, 1)?;
    let settings = *keyspace.settings();
    let mut hash = keyspace.edit_or_miss::<HashValue>(context, key)?;
    // Redis parses the expiry time only if the key holds a hash or is absent.
    let expiry = options.expiry(context, "hgetex")?;
    let mut budget = ReplyBudget::new(context);
    for value in fields.clone().filter_map(|field| hash.as_ref()?.live(context).get(field)) {
        budget.spend(value.len())?;
    }
    reply.array(fields.clone().count());
    for field in fields {
        value_or_null(hash.as_ref().map(|hash| hash.live(context)), field, reply);
        if let (Some(hash), Some(expiry)) = (&mut hash, expiry) {
            hash.remove_if_expired(context, field);
            change_expiry(hash, field, expiry, context, &settings);
        }
    }
    Ok(())
}

/// Changes when a field expires, if the field exists. An expiry time in the past removes it.
fn change_expiry(
    hash: &mut Edit<'_, HashValue>,
    field: &[u8],
    expiry: ExpiryChange,
    context: &Context,
    settings: &Settings,
) {
    let Some(current_ms) = hash.live(context).find(field).map(|found| found.expires_at_ms) else { return };
    let expires_at_ms = match expiry {
        ExpiryChange::At(expires_at_ms) if expires_at_ms <= context.now_ms => {
            hash.remove(field);
            hash.report_subkey(field);
            hash.report(&["hexpired"]);
            return;
        }
        ExpiryChange::At(expires_at_ms) => Some(expires_at_ms),
        ExpiryChange::Clear => None,
        ExpiryChange::Keep => current_ms,
    };
    // Check first, because a mutable borrow of the hash marks the key as changed.
    if expires_at_ms != current_ms {
        hash.set_expiry(field, expires_at_ms, settings);
        hash.report_subkey(field);
        hash.report(if expires_at_ms.is_some() { &["hexpire"] } else { &["hpersist"] });
    }
}

pub(super) fn hsetex(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let key = args.bytes()?;
    let options = Options::before_fields(key, args, true)?;
    let mut pairs = take_fields(args, 2)?;
    let settings = *keyspace.settings();
    let mut hash = keyspace.edit_or_new::<HashValue>(context, key)?;
    let holds = |is_there, requested: Option<Presence>| {
        requested.is_none_or(|requested| is_there == (requested == Presence::Present))
    };
    if !holds(!hash.is_new(), options.key_is) {
        reply.integer(0);
        return Ok(());
    }
    // Redis parses the expiry time only if the NX or XX condition on the key holds.
    let expiry = options.expiry(context, "hsetex")?.unwrap_or(ExpiryChange::Clear);
    let is_met = pairs.clone().step_by(2).all(|field| holds(hash.live(context).contains(field), options.fields_are));
    if is_met {
        let is_over = matches!(expiry, ExpiryChange::At(expires_at_ms) if expires_at_ms <= context.now_ms);
        // Reserve no capacity if the expiry time is in the past. The command can then only remove existing fields, and
        // a mutable borrow would mark the key as changed.
        if !is_over {
            hash.expect_fields(pairs.clone().count() / 2, &settings);
        }
        while let (Some(field), Some(value)) = (pairs.next(), pairs.next()) {
            hash.remove_if_expired(context, field);
            if !is_over {
                hash.insert(field, value, expiry, &settings);
            } else if hash.live(context).contains(field) {
                hash.remove(field);
            }
            hash.report_subkey(field);
        }
        hash.report(match expiry {
            ExpiryChange::At(_) if is_over => &["hset", "hexpire", "hexpired"],
            ExpiryChange::At(_) => &["hset", "hexpire"],
            ExpiryChange::Clear | ExpiryChange::Keep => &["hset"],
        });
    }
    reply.integer(i64::from(is_met));
    Ok(())
}

pub(super) fn hgetdel(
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
    let mut hash = keyspace.edit::<HashValue>(context, key)?;
    reply.array(fields.clone().count());
    for field in fields {
        value_or_null(hash.as_ref().map(|hash| hash.live(context)), field, reply);
        if let Some(hash) = &mut hash
            && hash.live(context).contains(field)
        {
            hash.remove(field);
            hash.report_subkey(field);
            hash.report(&["hdel"]);
        }
    }
    Ok(())
}
