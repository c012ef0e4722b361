//! The commands on the values of loaded modules. Only modules and other nodes can call them, and COMMAND omits them.

use keyspace::{Context, Keyspace, LoadedValue, ModuleData as _};
use resp::Reply;

use crate::args::Args;
use crate::error::{CommandResult, KeyError};
use crate::spec::{Arity::*, Flags, Keys, Spec};

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::read("MODULE-GETVALUE",  Exactly(2), Keys::One(1), read_value, "Returns the bytes of a value.").flags(Flags::INTERNAL),
    Spec::write("MODULE-SETVALUE", AtLeast(3), Keys::One(1), write_value, "Stores the bytes of a value.").flags(Flags::INTERNAL).denyoom(),
    Spec::read("MODULE-COUNTKEYS", Exactly(2), Keys::None,   count_keys, "Counts the keys of a type.").flags(Flags::INTERNAL).flags(Flags::ALL_KEYS),
];

/// Whether a compiled-in module has a data type with this name.
pub fn is_built_in_type(name: &str) -> bool {
    modules::module_type(name).is_some()
}

/// `MODULE-GETVALUE key`
fn read_value(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    match keyspace.read_module::<LoadedValue>(context, args.bytes()?)? {
        Some(value) => reply.bulk(value.as_bytes()),
        None => reply.null(),
    }
    Ok(())
}

/// `MODULE-SETVALUE key bytes [KEEPTTL]`
fn write_value(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, bytes, keeps_ttl) = (args.bytes()?, args.bytes()?, args.keyword("KEEPTTL"));
    args.end()?;
    // A snapshot would give these bytes to the built-in type of the same name.
    let value = LoadedValue::parse(bytes).filter(|value| !is_built_in_type(value.name_and_version().0));
    let value = value.ok_or(KeyError::PayloadValue)?;
    match keeps_ttl {
        true => keyspace.replace_module(context, key, value),
        false => keyspace.put_module(context, key, value),
    }
    reply.ok();
    Ok(())
}

/// `MODULE-COUNTKEYS type`, in all databases.
fn count_keys(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, reply: &mut Reply) -> CommandResult {
    reply.count(keyspace.count_of_module_type(args.bytes()?));
    Ok(())
}
