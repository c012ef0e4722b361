//! DUMP and RESTORE, which serialize values so that they can move between servers.

use keyspace::{Context, EventClass, Keyspace, Semantics, Value};
use module_api::GrowthRule;
use rdb::PayloadError;
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandError, CommandResult, KeyError};

pub(super) fn dump(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    let value = keyspace.value(context, key);
    if let Some((Value::Collection(collection), _)) = &value {
        // A flat copy, its compressed form, and the payload.
        context.allocate(3 * collection.allocated_bytes())?;
    }
    match value {
        Some((value, _)) if context.semantics == Semantics::V1 => reply.bulk(rdb::dump(&value)),
        Some((value, _)) => reply.bulk(rdb::dump_with_producers(&rdb::without_empty_chunks(value), context.wall_ms)),
        None => reply.null(),
    }
    Ok(())
}

/// The options of RESTORE.
#[derive(Default)]
struct RestoreOptions {
    replace: bool,
    is_absolute: bool,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
}

impl RestoreOptions {
    fn parse(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut this = Self::default();
        while !args.is_empty() {
            let has_value = args.remaining() > 1;
            if args.keyword("REPLACE") {
                this.replace = true;
            } else if args.keyword("ABSTTL") {
                this.is_absolute = true;
            } else if has_value && this.frequency.is_none() && args.keyword("IDLETIME") {
                let seconds = u64::try_from(args.integer()?).map_err(|_| KeyError::NegativeIdleTime)?;
                this.idle_seconds = Some(seconds);
            } else if has_value && this.idle_seconds.is_none() && args.keyword("FREQ") {
                let frequency = u8::try_from(args.integer()?).map_err(|_| KeyError::InvalidFrequency)?;
                this.frequency = Some(frequency);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(this)
    }
}

pub(super) const GROWTH: GrowthRule = GrowthRule::Adds(|arguments| arguments.get(3).map(rdb::restored_bytes_estimate));

pub(super) fn restore(k: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, mut time) = (args.bytes()?, args.clone());
    args.bytes()?;
    let payload = args.bytes()?;
    let options = RestoreOptions::parse(args)?;
    if !options.replace && k.finds(context, key) {
        return Err(KeyError::Busy.into());
    }
    let time = time.integer()?;
    if time < 0 {
        return Err(KeyError::NegativeTtl.into());
    }
    let value = rdb::restore(payload, k.settings(), context.now_ms).map_err(|error| match error {
        PayloadError::Footer => KeyError::PayloadFooter,
        PayloadError::Value(_) => KeyError::PayloadValue,
    })?;
    let is_too_new = match context.semantics {
        Semantics::V1 => rdb::is_redis_8_stream(payload) || rdb::is_module_value(payload),
        Semantics::V2 => rdb::is_suggestions(payload),
        Semantics::V3 => false,
    };
    if is_too_new || rdb::unsupported_type(payload, k.loaded_types()).is_some() {
        return Err(KeyError::PayloadValue.into());
    }
    let base_ms = if options.is_absolute { 0 } else { context.ttl_base_ms() };
    // An expiry time that overflows counts as expired, as in Redis.
    let expires_at_ms =
        (time > 0).then(|| base_ms.checked_add_signed(time).filter(|&at| i64::try_from(at).is_ok()).unwrap_or(0));
    // A hash whose fields have all expired counts as expired, too.
    let value = value.filter(|_| expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > context.now_ms));
    match value {
        None => {
            k.delete(context, key);
        }
        Some(value) => {
            k.check_links(key, &value)?;
            k.overwrite(context, key, |k| {
                k.put_as_new(context, key, value, expires_at_ms);
                k.notify(context, EventClass::Generic, "restore", key);
            });
        }
    }
    if let Some(seconds) = options.idle_seconds {
        k.set_idle_seconds(context, key, seconds);
    }
    if let Some(frequency) = options.frequency {
        k.set_frequency(context, key, frequency);
    }
    reply.ok();
    Ok(())
}
