//! Copies files into a running server or cluster.
//!
//! 1. Read all files to their end, so that a damaged file changes nothing in the target.
//! 2. Check that the target accepts writes, has the databases, and can take the users with their permissions. Unless
//!    existing keys are replaced or kept, the target must have none of the keys, and no other definition of an index.
//! 3. Write the modules, the functions, the scripts, the search indexes and the keys.
//! 4. Check that the target has every key with its value, and then create the users.

use std::collections::BTreeMap;

use search::Catalog;
use slot::{Slot, SlotSet};

use crate::batch::Batch;
use crate::contents::Contents;
use crate::definitions::Definitions;
use crate::environment::Environment;
use crate::error::CopyError;
use crate::files::discovery::FileSet;
use crate::files::source::SourceOptions;
use crate::key_command::{Effect, KEYS_AT_ONCE, KeyName, created, effect, expiry_ms, may_have_expired, show_key};
use crate::remote::layout::Endpoint;
use crate::remote::leftovers;
use crate::remote::target::Target;
use crate::remote::writer::{Conflicts, ExistingKeyPolicy, Writer, unchanged};
use crate::summary::{DatabaseCounts, Summary};
use crate::users::UserCopy;
use crate::values::{ValueCheck, ValueDigest};
use crate::{index_transfer, module_transfer};

/// How files are copied.
#[derive(Clone, Debug)]
pub struct SendOptions {
    /// What happens to keys that the target already has. Existing users are replaced unless this is `Keep`.
    pub existing: ExistingKeyPolicy,
    /// `Required`, or `Mirrored`.
    pub users: UserCopy,
    /// Only the keys in these slots are sent. There is at least one slot.
    pub slots: SlotSet,
    /// Whether all keys go to the endpoint's own address, without cluster routing.
    pub is_direct: bool,
    /// `aof-load-truncated`: whether an append-only file may end in the middle of a command.
    pub may_be_truncated: bool,
    /// Whether keys that Cairn cannot load are left out and listed.
    pub skips_unsupported: bool,
    /// Whether to warn about a wide range of empty slots, which suggests that a master's file is missing.
    pub warns_of_empty_slots: bool,
    /// Whether the values are read back. That fails if applications change them meanwhile.
    pub compares_values: bool,
    /// The options that a second run needs to read the same data, for the advice after a failure.
    pub repeat_with: Option<String>,
    /// Whether to stop before the first write.
    pub is_dry_run: bool,
}

impl SendOptions {
    /// Completes the advice "run the command again".
    fn how_to_repeat(&self) -> String {
        let replace = (self.existing == ExistingKeyPolicy::Refuse).then_some("--replace");
        let added: Vec<&str> = replace.into_iter().chain(self.repeat_with.as_deref()).collect();
        if added.is_empty() { "as it is".to_owned() } else { format!("with {}", added.join(" ")) }
    }
}

/// Copies the keys, functions and indexes in `files`, and the scripts and users in `definitions`, to the target at `endpoint`.
///
/// # Errors
/// The text says what went wrong, what was written, and how to continue.
pub fn send(
    files: &[FileSet],
    mut definitions: Definitions,
    endpoint: &Endpoint,
    options: &SendOptions,
    environment: &dyn Environment,
) -> Result<Summary, CopyError> {
    let SendOptions { existing, may_be_truncated, skips_unsupported, .. } = *options;
    let (now_ms, replaces) = (environment.now_ms(), existing == ExistingKeyPolicy::Replace);
    let slots = options.slots.clone();
    let first_slot = slots.iter().next().expect("there is at least one slot");
    let reading = SourceOptions { now_ms, replaces, may_be_truncated, skips_unsupported };
    let link = endpoint.open(&endpoint.address).map_err(CopyError::from);
    let modules = link
        .and_then(|mut link| module_transfer::combine(&mut link, &definitions.modules))
        .map_err(|why| unchanged(&why))?;
    let contents =
        Contents::read(files, reading, slots, modules, &mut definitions, environment).map_err(|why| unchanged(&why))?;
    // Connect again AFTER reading the files, because the server might close a connection that is idle during the long read.
    let mut writer =
        Writer::new(Target::open(endpoint, options.is_direct, environment).map_err(|why| unchanged(&why))?, existing);
    let adds_to_target = existing == ExistingKeyPolicy::Keep;
    let surplus_users =
        (!adds_to_target).then(|| definitions.warn_of_surplus_users(&mut writer.target, options.users)).flatten();
    let mut uncompared = None;
    let mut expired = None;
    let sent = check(&contents, &mut definitions, &mut writer, first_slot, options).and_then(|mut databases| {
        definitions.indexes.leave_out_temporary();
        let catalogs = (definitions.indexes.catalog(), &Catalog::default());
        let indexes = index_transfer::plan(&mut writer.target, catalogs, existing, &mut definitions.left_out)?;
        let modules = module_transfer::plan(
            &mut writer.target,
            &definitions.modules,
            existing == ExistingKeyPolicy::Keep,
            &mut definitions.left_out,
        )?;
        leftovers::remove(&mut writer, options.is_dry_run)?;
        expired = delete_expired(&contents, &mut writer, options.is_dry_run)?;
        if !options.is_dry_run {
            writer.has_begun |= !modules.is_empty();
            module_transfer::write(&mut writer.target, &modules)?;
            write(&contents, &definitions, &indexes, &mut writer)?;
            compare(&contents, &mut writer, &mut databases, environment)?;
            if options.compares_values {
                uncompared = compare_values(&contents, &mut writer)?;
            }
            definitions.write_users(&mut writer.target)?;
        }
        Ok(databases)
    });
    Ok(Summary {
        databases: sent.map_err(|why| writer.failure(&why, &options.how_to_repeat()))?,
        source_masters: None,
        definitions: definitions.counts(),
        warnings: contents
            .empty_slots()
            .filter(|_| options.warns_of_empty_slots)
            .into_iter()
            .chain(definitions.default_user_warning())
            .chain(surplus_users)
            .chain(uncompared)
            .chain(expired)
            .collect(),
        report: contents.report,
        left_out: definitions.not_copied(),
        is_dry_run: options.is_dry_run,
    })
}

/// Refuses the copy if it cannot succeed. Changes nothing. Returns the key counts before the copy.
fn check(
    contents: &Contents<'_>,
    definitions: &mut Definitions,
    Writer { target, existing, .. }: &mut Writer<'_>,
    first_slot: Slot,
    &SendOptions { users, is_dry_run, .. }: &SendOptions,
) -> Result<BTreeMap<u8, DatabaseCounts>, CopyError> {
    let has_all_keys = target.check_writable(first_slot)?;
    definitions.plan_users(target, *existing != ExistingKeyPolicy::Keep, users)?;
    let mut databases = BTreeMap::new();
    for (&database, &source) in &contents.counts {
        databases.insert(
            database,
            DatabaseCounts { source, target: target.key_count(database)?, ..DatabaseCounts::default() },
        );
    }
    // The conflict check uses EXISTS, which also detects keys that the user has no permission for.
    if !has_all_keys
        || (*existing == ExistingKeyPolicy::Refuse || is_dry_run)
            && databases.values().any(|compared| compared.target > 0)
    {
        let mut conflicts = Conflicts::default();
        contents.pass("checking the target", &mut |batch| conflicts.find(target, &created(batch)))?;
        if *existing == ExistingKeyPolicy::Refuse {
            conflicts.refuse(&target.endpoint.address, "--replace replaces such keys, --keep-existing keeps them")?;
        }
        for (database, compared) in &mut databases {
            compared.existing = conflicts.counts.get(database).copied().unwrap_or(0);
        }
    }
    Ok(databases)
}

/// Deletes the keys of the target that an expired key replaces, as `RESTORE REPLACE` does. Returns a warning if there
/// are any.
fn delete_expired(
    contents: &Contents<'_>,
    writer: &mut Writer<'_>,
    is_dry_run: bool,
) -> Result<Option<String>, CopyError> {
    let mut count = 0;
    for names in contents.expired_keys().chunks(KEYS_AT_ONCE) {
        let mut deletions = Batch::default();
        for ((database, key), exists) in names.iter().zip(writer.target.has_keys(names.iter().copied())?) {
            if exists {
                count += 1;
                deletions.push(*database, 0, [b"DEL", &key[..]]);
            }
        }
        if !is_dry_run {
            writer.write(&deletions)?;
        }
    }
    Ok((count > 0).then(|| format!("--replace deletes {count} of the target's keys, whose copies have expired")))
}

fn write(
    contents: &Contents<'_>,
    definitions: &Definitions,
    indexes: &[Vec<u8>],
    writer: &mut Writer<'_>,
) -> Result<(), CopyError> {
    writer.has_begun |= definitions.has_code() || !indexes.is_empty();
    definitions.write_code(&mut writer.target, &Definitions::default(), writer.existing != ExistingKeyPolicy::Keep)?;
    index_transfer::write(&mut writer.target, indexes)?;
    contents.pass_staged("writing keys", &mut |batch| writer.write(batch))
}

/// Fails unless the target has every key of the files. Updates the counts.
fn compare(
    contents: &Contents<'_>,
    writer: &mut Writer<'_>,
    databases: &mut BTreeMap<u8, DatabaseCounts>,
    environment: &dyn Environment,
) -> Result<(), CopyError> {
    let mut is_proven = true;
    for (database, compared) in databases.iter_mut() {
        let was_empty = compared.target == 0;
        compared.target = writer.target.key_count(*database)?;
        compared.existing = writer.kept.iter().filter(|name| name.0 == *database).count() as u64;
        is_proven &=
            was_empty && compared.target == compared.source && writer.written.get(database) == Some(&compared.source);
    }
    if is_proven {
        return Ok(());
    }
    // A missing key may simply have expired. But the expiry time of a large value comes with its last command. So a
    // missing key stays a suspect until the next key begins.
    let (mut suspect, mut missing, mut first) = (None::<KeyName>, 0_u64, None);
    let mut convict = |name: Option<KeyName>| {
        missing += u64::from(name.is_some());
        first = first.take().or(name);
    };
    contents.pass("comparing", &mut |batch| {
        let (keys, now_ms) = (created(batch), environment.now_ms());
        let mut found = keys.iter().zip(writer.target.has_keys(keys.iter())?);
        for command in batch.iter() {
            command.with_arguments(|arguments| {
                if let Effect::Creates(_) = effect(arguments) {
                    convict(suspect.take());
                    suspect = found.next().filter(|(_, exists)| !exists).map(|(name, _)| name.clone());
                }
                let payload = arguments.get(3).filter(|_| arguments.name() == b"RESTORE");
                if suspect.take_if(|_| may_have_expired(expiry_ms(arguments), payload, now_ms)).is_some() {
                    databases.entry(command.database).or_default().expired += 1;
                }
            });
        }
        Ok(())
    })?;
    convict(suspect);
    first.map_or(Ok(()), |(database, key)| Err(lacks(&writer.target, missing, &show_key(database, &key)).into()))
}

/// Fails if a key that was written has another value or TTL than in the files. Returns a warning if some could not be read.
fn compare_values(
    contents: &Contents<'_>,
    Writer { target, kept, .. }: &mut Writer<'_>,
) -> Result<Option<String>, CopyError> {
    let mut check = ValueCheck::default();
    // A value is complete when the next key begins.
    let mut open = None::<(KeyName, ValueDigest, Option<u64>)>;
    contents.pass("comparing values", &mut |batch| {
        batch.iter().try_for_each(|command| {
            command.with_arguments(|arguments| {
                if let Effect::Creates(key) = effect(arguments) {
                    open.take().map(|(name, value, expiry)| check.add(target, name, value, expiry)).transpose()?;
                    let name = (command.database, key.to_vec());
                    open = (!kept.contains(&name)).then(|| (name, ValueDigest::default(), None));
                }
                if let Some((_, value, expiry)) = &mut open {
                    value.add_command(arguments);
                    *expiry = expiry_ms(arguments).or(*expiry);
                }
                Ok(())
            })
        })
    })?;
    open.map(|(name, value, expiry)| check.add(target, name, value, expiry)).transpose()?;
    check.finish(target)
}

/// Builds the error for keys that the target has acknowledged but no longer has.
pub(crate) fn lacks(target: &Target<'_>, count: u64, example: &str) -> String {
    format!(
        "{} lacks {count} of the keys that were sent, such as {example}: it has evicted them at maxmemory, or a client has deleted them",
        target.endpoint.address
    )
}
