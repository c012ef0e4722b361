//! The commands that describe values: their types, lengths, keys and memory.

use keyspace::{Context, Keyspace};
use module_api::{Args, Error, Outcome};
use resp::{Protocol, Reply};

use super::target::{NO_KEY, NO_PATH, Target, no_path_or, wrong_type};
use crate::limits::Budget;
use crate::value::Value;

/// The errors of a command that describes values of one type. Redis has other ones for each command. `None`: the reply
/// is nil.
struct Errors {
    /// For a JSONPath. With a legacy path, the reply is always nil.
    no_key: Option<Error>,
    /// For a legacy path.
    no_match: Option<Error>,
    /// For a legacy path. With a JSONPath, the match gets nil.
    other_type: Error,
}

/// Replies for each match. `describe` writes one reply and returns `true`, unless the value has another type.
fn describe_each(
    (keyspace, context): (&Keyspace, &Context),
    target: Target<'_>,
    errors: fn() -> Errors,
    reply: &mut Reply,
    describe: impl Fn(Value<'_>, &mut Budget, &mut Reply) -> Outcome<bool>,
) -> Outcome {
    target.read(keyspace, context, |values, budget| {
        let missing = match values {
            None => errors().no_key.filter(|_| !target.path.is_legacy()),
            Some([]) if target.path.is_legacy() => errors().no_match,
            Some([value]) if target.path.is_legacy() => {
                return if describe(*value, budget, reply)? { Ok(()) } else { Err(errors().other_type) };
            }
            Some(values) => {
                reply.array(values.len());
                for value in values {
                    if !describe(*value, budget, reply)? {
                        reply.null();
                    }
                }
                return Ok(());
            }
        };
        reply.null();
        missing.map_or(Ok(()), Err)
    })
}

pub(super) fn value_type(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if reply.protocol() == Protocol::Resp3 {
        reply.array(1);
    }
    let errors = || Errors { no_key: None, no_match: None, other_type: NO_PATH.into() };
    describe_each((keyspace, context), Target::parse(args)?, errors, reply, |value, _, reply| {
        reply.bulk(value.type_name());
        Ok(true)
    })
}

pub(super) fn string_length(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let errors =
        || Errors { no_key: Some(NO_KEY.into()), no_match: Some(NO_PATH.into()), other_type: wrong_type("string") };
    describe_each((keyspace, context), Target::parse(args)?, errors, reply, |value, _, reply| {
        let Value::String(text) = value else { return Ok(false) };
        reply.count(text.len());
        Ok(true)
    })
}

pub(super) fn array_length(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let errors = || Errors {
        no_key: Some(NO_KEY.into()),
        no_match: Some(NO_PATH.into()),
        other_type: no_path_or("not an array"),
    };
    describe_each((keyspace, context), Target::parse(args)?, errors, reply, |value, _, reply| {
        let Value::Array(items) = value else { return Ok(false) };
        reply.count(items.len());
        Ok(true)
    })
}

pub(super) fn object_length(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let errors =
        || Errors { no_key: Some(no_path_or("not an object")), no_match: None, other_type: wrong_type("object") };
    describe_each((keyspace, context), Target::parse(args)?, errors, reply, |value, _, reply| {
        let Value::Object(items) = value else { return Ok(false) };
        reply.count(items.len());
        Ok(true)
    })
}

pub(super) fn object_keys(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let errors = || Errors { no_key: Some(NO_KEY.into()), no_match: None, other_type: no_path_or("not an object") };
    describe_each((keyspace, context), Target::parse(args)?, errors, reply, |value, budget, reply| {
        let Value::Object(items) = value else { return Ok(false) };
        reply.array(items.len());
        for (key, _) in items.iter() {
            budget.spend_on_result(4 + key.len())?;
            reply.bulk(key);
        }
        Ok(true)
    })
}

pub(super) fn memory(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let target = Target::parse(args)?;
    target.read(keyspace, context, |values, _| {
        match values {
            None if target.path.is_legacy() => reply.count(0),
            Some([]) if target.path.is_legacy() => return Err(NO_PATH.into()),
            _ if target.path.is_legacy() => (),
            _ => reply.array(values.map_or(0, <[_]>::len)),
        }
        values.unwrap_or_default().iter().for_each(|value| reply.count(value.allocated_bytes()));
        Ok(())
    })
}

pub(super) fn help(_: &Keyspace, _: &mut Args<'_>, _: &Context, reply: &mut Reply) -> Outcome {
    reply.array(2);
    reply.bulk("MEMORY <key> [path] - reports memory usage");
    reply.bulk("HELP                - this message");
    Ok(())
}
