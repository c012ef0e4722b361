//! SCAN, KEYS and RANDOMKEY.

use keyspace::{Context, Keyspace, ScannedKey};
use resp::Reply;
use slot::Slot;

use crate::args::Args;
use crate::error::{CommandError, CommandResult, KeyError};
use crate::growth_rules::COPY_BYTES;

/// How many keys a step of SCAN visits without COUNT.
const COUNT_DEFAULT: usize = 10;

/// The types that TYPE accepts.
const TYPES: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];

/// The options of SCAN and CLUSTERSCAN.
pub(super) struct ScanOptions<'a> {
    pub(super) count: usize,
    pattern: Option<&'a [u8]>,
    value_type: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    fn parse(keyspace: &Keyspace, args: &mut Args<'a>) -> Result<Self, CommandError> {
        Self::parse_all(keyspace, args, None)
    }

    /// Parses the options like `parse`, and also the SLOT option of CLUSTERSCAN.
    pub(super) fn parse_with_slot(
        keyspace: &Keyspace,
        args: &mut Args<'a>,
    ) -> Result<(Self, Option<Slot>), CommandError> {
        let mut only = None;
        let options = Self::parse_all(keyspace, args, Some(&mut only))?;
        Ok((options, only))
    }

    fn parse_all(
        keyspace: &Keyspace,
        args: &mut Args<'a>,
        mut slot: Option<&mut Option<Slot>>,
    ) -> Result<Self, CommandError> {
        let mut options = Self { count: COUNT_DEFAULT, pattern: None, value_type: None };
        while !args.is_empty() {
            if let Some(slot) = &mut slot
                && args.keyword("SLOT")
            {
                if slot.is_some() {
                    return Err(KeyError::SlotTwice.into());
                }
                let number = std::str::from_utf8(args.bytes()?).ok().and_then(|text| text.parse().ok());
                **slot = Some(number.and_then(Slot::new).ok_or(KeyError::NoSlot)?);
            } else if args.keyword("COUNT") {
                let count = args.integer()?;
                let count = usize::try_from(count).ok().filter(|&count| count > 0);
                options.count = count.ok_or(CommandError::Syntax)?;
            } else if args.keyword("MATCH") {
                options.pattern = Some(args.bytes()?);
            } else if args.keyword("TYPE") {
                let name = args.bytes()?;
                let of_modules = modules::data_types().map(|found| found.module_type.name);
                let of_modules = of_modules.chain(keyspace.loaded_types().iter().map(String::as_str));
                if !TYPES.into_iter().chain(of_modules).any(|known| name.eq_ignore_ascii_case(known.as_bytes())) {
                    return Err(CommandError::UnknownType(String::from_utf8_lossy(name).into_owned()));
                }
                options.value_type = Some(name);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Whether a key passes the MATCH and TYPE filters.
    pub(super) fn wants(&self, context: &Context, key: &ScannedKey<'_>) -> bool {
        self.pattern.is_none_or(|pattern| context.matches_glob(pattern, key.name, false))
            && self.value_type.is_none_or(|name| name.eq_ignore_ascii_case(key.type_name.as_bytes()))
    }
}

pub(super) fn scan(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let cursor = args.cursor()?;
    let options = ScanOptions::parse(keyspace, args)?;
    context.check_steps(options.count.min(keyspace.key_count(context.database)))?;
    let page = keyspace.scan(context, cursor, options.count, |key| {
        options.wants(context, &key) && context.allocate(COPY_BYTES).is_ok()
    });
    context.check_memory()?;
    reply.array(2);
    reply.bulk(page.cursor.to_string());
    reply.array(page.keys.len());
    page.keys.iter().for_each(|key| reply.bulk(key.name));
    Ok(())
}

pub(super) fn keys(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let pattern = args.bytes()?;
    args.end()?;
    context.check_steps(keyspace.key_count(context.database))?;
    let (array, mut count) = (reply.array_deferred(), 0);
    for key in keyspace.keys(context).filter(|key| context.matches_glob(pattern, key, false)) {
        reply.bulk(key);
        count += 1;
    }
    reply.finish(array, count);
    Ok(())
}

pub(super) fn randomkey(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    args.end()?;
    match keyspace.random_key(context) {
        Some(key) => reply.bulk(key),
        None => reply.null(),
    }
    Ok(())
}
