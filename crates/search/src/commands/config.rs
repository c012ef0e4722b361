//! FT.CONFIG GET, and an FT.CONFIG SET that changes nothing. The catalog handles changes.

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::{Protocol, Reply};

use super::view::catalog;
use crate::catalog::{DEFAULT_DIALECT, FIXED_SETTINGS, parse_setting};

pub(super) fn get(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, reply: &mut Reply) -> Outcome {
    let name = args.text()?;
    let dialect = catalog(keyspace).default_dialect().to_string();
    let all = [(DEFAULT_DIALECT, dialect.as_str())].into_iter().chain(FIXED_SETTINGS);
    let found: Vec<_> = all.filter(|(known, _)| name == "*" || name.eq_ignore_ascii_case(known)).collect();
    let is_resp3 = reply.protocol() == Protocol::Resp3;
    if is_resp3 {
        reply.map(found.len());
    } else {
        reply.array(found.len());
    }
    for (name, value) in found {
        if !is_resp3 {
            reply.array(2);
        }
        reply.simple(name);
        reply.bulk(value);
    }
    Ok(())
}

pub(super) fn set(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, reply: &mut Reply) -> Outcome {
    if parse_setting(args)?.is_some_and(|dialect| usize::from(dialect) != catalog(keyspace).default_dialect()) {
        return Err("ERR FT.CONFIG SET cannot change a setting inside a transaction or a script".into());
    }
    reply.ok();
    Ok(())
}
