//! The ACL command, and the changes of users that it makes on all nodes.

use std::time::Duration;

use acl::Users;
use commands::AclCommand;
use raft::Clock;
use resp::{Arguments, ErrorLine, Reply};
use shard::Replica;

use super::login::Login;
use crate::not_done::error_line;
use crate::service::Service;
use crate::session::context::CommandContext;
use crate::session::proxy::ProxyState;
use crate::session::{Deferred, Next, Session};

/// How often a change of the users is attempted if concurrent changes keep winning.
const TRIES_MAX: usize = 20;

const NO_FILE: &str = "ERR This instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command \
    and then issue a CONFIG REWRITE (assuming you have a configuration file set) in order to store users in the configuration.";

const REVOKED: &str = "NOPERM This user has lost the permission to change users";
const CHANGED: &str = "TRYAGAIN the users have changed";

/// A change of the users.
pub(crate) enum UserChange {
    /// ACL SETUSER: the name, and the rules.
    Set(Vec<u8>, Vec<Vec<u8>>),
    /// ACL DELUSER: the names of the users.
    Delete(Vec<Vec<u8>>),
    /// ACL LOAD: the users from the ACL file.
    Load(Users),
}

impl UserChange {
    pub(crate) fn apply(&self, users: &Users, settings: &config::Settings) -> Result<(Users, Done), ErrorLine> {
        let mut users = users.clone();
        let done = match self {
            Self::Set(name, rules) => {
                let changed = users.changed(name, rules.iter().map(Vec::as_slice), settings.acl_pubsub_default);
                users.insert(changed.map_err(|error| ErrorLine::new(error.to_string()))?);
                Done::Ok
            }
            Self::Delete(names) => Done::Count(
                users.remove(names.iter().map(Vec::as_slice)).map_err(|error| ErrorLine::new(error.to_string()))?,
            ),
            Self::Load(loaded) => {
                users =
                    loaded.clone().reconcile_requirepass(&settings.requirepass).with_requirepass(&settings.requirepass);
                Done::Ok
            }
        };
        Ok((users, done))
    }
}

/// The reply to a change, once the change is made.
pub(crate) enum Done {
    Ok,
    Count(usize),
}

fn defer_change(change: UserChange) -> Next {
    Next::Deferred(Deferred::Users(Box::new(change)))
}

/// Runs ACL.
pub(crate) fn acl_command(
    node: &Service,
    context: &CommandContext,
    login: &Login,
    command: AclCommand,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    let users = node.config.users();
    let words = |from: usize| arguments.iter().skip(from).map(<[u8]>::to_vec).collect();
    let argument = arguments.get(2);
    let one_at_most =
        matches!(command, AclCommand::Categories | AclCommand::Password | AclCommand::Log) && arguments.len() > 3;
    match command {
        _ if one_at_most => {
            let name = String::from_utf8_lossy(arguments.get(1).unwrap_or_default());
            reply.error(format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try ACL HELP."));
        }
        AclCommand::Categories => acl::write_categories(argument, &control::loaded_modules(&node.control), reply),
        AclCommand::DryRun => {
            acl::write_dry_run(&users, &control::loaded_modules(&node.control), arguments, context.database(), reply)
        }
        AclCommand::Password => acl::write_password(argument, || node.control.random.next_u64(), reply),
        AclCommand::GetUser => match users.find(argument.unwrap_or_default()) {
            Some(user) => user.write(reply),
            None => reply.null(),
        },
        AclCommand::Help => commands::write_help("ACL", reply),
        AclCommand::List => users.write_lines(reply),
        AclCommand::Users => users.write_names(reply),
        AclCommand::WhoAmI => reply.bulk(login.user().name()),
        AclCommand::Log => node.auth.acl_log.answer(argument, node.clock.wall_ms(), reply),
        AclCommand::Save | AclCommand::Load if node.config.current().aclfile.is_empty() => {
            reply.error(NO_FILE);
        }
        AclCommand::Save => {
            match node.config.save_users() {
                Ok(()) => reply.ok(),
                Err(error) => {
                    tracing::warn!(%error, "the aclfile was not written");
                    reply.error("ERR There was an error trying to save the ACLs. Please check the server logs for more information");
                }
            }
        }
        AclCommand::Load => match node.config.read_users() {
            Ok(users) => return defer_change(UserChange::Load(users)),
            Err(why) => reply.error(format!("ERR {why}")),
        },
        AclCommand::SetUser => {
            return defer_change(UserChange::Set(argument.unwrap_or_default().to_vec(), words(3)));
        }
        AclCommand::DeleteUser => return defer_change(UserChange::Delete(words(2))),
    }
    Next::Command
}

impl Session {
    /// Finishes ACL SETUSER, DELUSER and LOAD.
    pub(crate) async fn finish_user_change(&self, change: &UserChange, reply: &mut Reply) {
        let command = match change {
            UserChange::Set(..) => "ACL|SETUSER",
            UserChange::Delete(_) => "ACL|DELUSER",
            UserChange::Load(_) => "ACL|LOAD",
        };
        match self.change_users(change, command).await {
            Ok(Done::Ok) => reply.ok(),
            Ok(Done::Count(count)) => reply.count(count),
            Err(why) => reply.error(why),
        }
    }

    /// Makes a change of the users, and waits until it applies on all nodes. The users that it replaces must allow the
    /// client this command, because a node that was paused or cut off may have admitted it by outdated ones.
    pub(crate) async fn change_users(&self, change: &UserChange, command: &str) -> Result<Done, ErrorLine> {
        let node = &self.node;
        let name = self.login.user().name();
        let is_allowed = |users: &Users| match users.find(name) {
            Some(user) => user.may_call_subcommand(command, self.context.database()),
            None => node.auth.job_logins.find(name, node.clock.monotonic_ns()).is_some(),
        };
        let next = |users: &Users| match made_by_other_node(node, &self.proxy, change, users) {
            Some(made) => Ok(made),
            None if is_allowed(users) => change.apply(users, &node.config.current()),
            None => Err(REVOKED.into()),
        };
        commit_users(node, &self.replica, next).await
    }
}

/// Makes the edits of the users in the node's files apply on all nodes.
pub(crate) async fn share_user_edits(node: &Service) -> Result<(), ErrorLine> {
    commit_users(node, &node.control.home(), |users| Ok((users.clone(), Done::Ok))).await.map(drop)
}

/// Replaces the shared users with what `change` makes of this node's users, which include the edits in its files.
async fn commit_users(
    node: &Service,
    replica: &Replica,
    change: impl Fn(&Users) -> Result<(Users, Done), ErrorLine>,
) -> Result<Done, ErrorLine> {
    let (config, control) = (&node.config, &node.control);
    // Between the commit and `drop_user_edits`, a concurrent change would apply the edits again, and undo this one.
    let sharing = if config.has_user_edits() { Some(node.auth.sharing_edits.lock().await) } else { None };
    for _ in 0..TRIES_MAX {
        // Read the version BEFORE the users, so that the users have at least this version.
        let version = control::users_version(control);
        let (users, has_new_edits) = config.users_with_edits(control.has_peers());
        let (next, done) = change(&users)?;
        let next = if control.has_peers() { next.with_shared_removal_of_password(&users) } else { next };
        // Until the first change, each server has the users of its own files, and the others lack its edits.
        let has_unshared_edits = version == 0 && config.has_user_edits() && control.has_peers();
        let is_news = next != users || has_new_edits || has_unshared_edits;
        let stored = next.to_stored();
        if !replica.shard.limits.headroom.admits_metadata(stored.len()) && stored.len() > users.to_stored().len() {
            return Err(shard::NODE_OOM.into());
        }
        let is_done = match is_news {
            true => control::replace_users(control, replica, version + 1, &stored).await,
            false => control::are_users_newest(control, replica, version).await,
        };
        if matches!(is_done, Err(control::NotDone::NoMajority)) && !control.is_loaded() {
            return Err(crate::error_reply::LOADING.into());
        }
        if is_done.map_err(error_line)? {
            config.drop_user_edits();
            if next.uses_requirepass() && next.default_user().needs_no_password() {
                config.forget_default_line();
            }
            // Save the users FIRST. Otherwise a start after a crash would have neither the edits nor their result.
            await_saved(config).await;
            // Without the record, such a start would apply the edits again, and undo this change.
            config.record_initial_users();
            drop(sharing);
            control::users_are_everywhere(control, version + u64::from(is_news)).await;
            await_saved(config).await;
            node.auth.user_changes.acknowledge(&next);
            return Ok(done);
        }
    }
    Err(CHANGED.into())
}

/// Waits until this node has saved its users. After a crash, that copy decides who may log in while the data is loaded.
async fn await_saved(config: &config::Config) {
    const POLL_EVERY: Duration = Duration::from_millis(1);
    const POLLS_MAX: usize = 1000;
    let version = config.users_version();
    for _ in (0..POLLS_MAX).take_while(|_| config.is_saving_users(version)) {
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Detects that a cluster client has already made `change` through another node, and returns its result. This node then
/// acknowledges the change too.
pub(super) fn made_by_other_node(
    node: &Service,
    proxy: &ProxyState,
    change: &UserChange,
    users: &Users,
) -> Option<(Users, Done)> {
    node.control.cluster().filter(|_| !proxy.is_proxy_client() && proxy.backend_session.is_none())?;
    let before = node.auth.user_changes.before_unacknowledged()?;
    change.apply(&before, &node.config.current()).ok().filter(|(after, _)| after == users)
}
