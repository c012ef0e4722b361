//! Applies the entries that replace the ACL users, and runs scripts of restricted users with their ACL rules.

use std::sync::Arc;

use keyspace::Context;
use resp::{ArgumentRanges, Arguments, Reply, parse_stored, write_command};

use super::Turn;
use super::items::run_command;
use crate::entry::{CommandHead, EntryError, Reader};
use crate::scripts::{Caller, DeniedCallback, NO_RULES, take_caller};
use crate::state::settings::ShardSettings;
use crate::state::users::SharedUsers;

/// Applies an entry that replaces all ACL users. Returns false if the entry's version is not newer than the shard's.
pub(super) fn replace_users(settings: &mut ShardSettings, reader: &mut Reader<'_>) -> Result<bool, EntryError> {
    let users = SharedUsers::parse(reader.array()?).ok_or(EntryError::Malformed("users without a version"))?;
    let is_news = users.version > settings.users.version;
    if is_news {
        settings.users = users;
    }
    Ok(is_news)
}

/// Runs a command whose arguments are followed by its caller's ACL rules.
pub(super) fn run_with_rules(
    turn: &mut Turn<'_>,
    head: CommandHead,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) {
    let Some((user, own)) = take_caller(&mut turn.data.scripts.callers, arguments) else {
        return reply.error(NO_RULES);
    };
    let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
    write_command(&mut raw, arguments.between(0..own));
    let command = parse_stored(&raw, &mut ranges).expect("just written");
    let stats = Arc::clone(&turn.shard.stats.node);
    let denied = turn.client.map(|client| -> DeniedCallback {
        Arc::new(move |user, reason, object| stats.denied(client, user, reason, object))
    });
    turn.caller = Some(Caller { user, denied });
    run_command(turn, CommandHead { has_rules: false, ..head }, command, context, reply);
    turn.caller = None;
}
