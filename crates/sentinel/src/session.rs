//! The commands of one client of a Sentinel, and their replies. This module does no I/O.

use std::collections::BTreeSet;

use adapters::sentinel::{Event, Process, SentinelRequest, SentinelState, run, write_info};
use config::{Settings, Users};
use keyspace::matches_glob;
use resp::{Arguments, Protocol, Reply};

use crate::audit::AuditEvent;

/// The maximum number of a client's channel and pattern subscriptions, and the maximum length of a channel or pattern.
const SUBSCRIPTIONS_MAX: usize = 256;
const CHANNEL_BYTES_MAX: usize = 1024;
/// The channel on which Sentinels announce themselves to each other.
pub(crate) const HELLO: &str = "__sentinel__:hello";

/// A user who may call one of these on a server may also fail over and configure a Sentinel.
const OPERATOR_COMMANDS: &[&str] = &["FAILOVER", "REPLICAOF", "SLAVEOF"];

const NOAUTH: &str = "NOAUTH Authentication required.";
/// After this code every client library asks its next Sentinel. After CLUSTERDOWN, redis-py would not.
pub(crate) const CUT_OFF: &str =
    "LOADING this node is cut off from the majority, and acl-strict is set: it does not know the newest users";
const WRONGPASS: &str = "WRONGPASS invalid username-password pair or user is disabled.";

/// What the connection does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Read the next command. The reply is already written.
    Command,
    /// The connection has to execute this request, and write its reply.
    SentinelRequest(SentinelRequest),
    /// Another Sentinel has published this hello message. The connection has to write the reply.
    Hello(String),
    /// A login has failed, and its reply must be delayed.
    FailedLogin,
    /// SHUTDOWN: stop the process.
    Stop,
    Close,
}

/// The server's state that a session needs to run a command.
pub(crate) struct Facts<'a> {
    pub(crate) watched: &'a SentinelState,
    pub(crate) process: &'a Process,
    pub(crate) users: &'a Users,
    pub(crate) settings: &'a Settings,
    /// `acl-strict` stops the node from serving.
    pub(crate) is_cut_off: bool,
}

/// The state of one client of a Sentinel: its login, its name and its subscriptions.
pub(crate) struct Session {
    id: u64,
    pub(crate) address: String,
    name: String,
    /// Whether the client has logged in, or needs no login.
    pub(crate) is_authenticated: bool,
    /// The name of the client's user.
    user: Vec<u8>,
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
    /// Set if the last command belongs in the audit log.
    pub(crate) audited: Option<AuditEvent>,
}

impl Session {
    pub(crate) fn new(id: u64, address: String, users: &Users) -> Self {
        let is_authenticated = users.needs_no_login();
        Self {
            id,
            address,
            name: String::new(),
            is_authenticated,
            user: b"default".to_vec(),
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            audited: None,
        }
    }

    /// Logs the client in by the names in its certificate. Returns whether that has succeeded.
    pub(crate) fn log_in_certified(&mut self, names: &[String], users: &Users) -> bool {
        let Some(last) = names.last() else { return false };
        let found = users.log_in_certified(names);
        self.become_user(users, found.map_or(last.as_bytes(), |user| user.name()), found.is_some())
    }

    /// Ends an attempt to log in under this name, and has it audited. Returns `is_accepted`.
    fn become_user(&mut self, users: &Users, name: &[u8], is_accepted: bool) -> bool {
        let known = users.find(name).map(|_| String::from_utf8_lossy(name).into_owned());
        self.audited = Some(AuditEvent { name: "login", user: known.unwrap_or_default(), command: String::new() });
        if is_accepted {
            self.is_authenticated = true;
            self.user = name.to_vec();
        }
        is_accepted
    }

    /// Whether the client's user was deleted, so that the connection must close.
    pub(crate) fn has_lost_user(&self, users: &Users) -> bool {
        users.find(&self.user).is_none()
    }

    /// Whether the client has any subscription.
    pub(crate) fn is_subscribed(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    /// Writes an event once for each of the client's subscriptions that matches it.
    pub(crate) fn receive(&self, event: &Event, reply: &mut Reply) {
        let Event { channel, message } = event;
        if self.channels.contains(channel.as_bytes()) {
            reply.push(3);
            ["message", channel, message].iter().for_each(|word| reply.bulk(word));
        }
        for pattern in self.patterns.iter().filter(|pattern| matches_glob(pattern, channel.as_bytes(), false)) {
            reply.push(4);
            reply.bulk("pmessage");
            reply.bulk(pattern);
            reply.bulk(channel);
            reply.bulk(message);
        }
    }

    /// Runs a command.
    pub(crate) fn run(&mut self, arguments: Arguments<'_>, facts: &Facts<'_>, reply: &mut Reply) -> Next {
        // A name that `rename-command` has removed is unknown.
        let original = facts.settings.renames.original_name(arguments.name()).unwrap_or_default();
        let name = String::from_utf8_lossy(original).to_ascii_lowercase();
        if self.has_lost_user(facts.users) {
            return Next::Close;
        }
        if facts.is_cut_off && name != "quit" {
            reply.error(CUT_OFF);
            return Next::Command;
        }
        if !self.is_authenticated && !matches!(name.as_str(), "auth" | "hello" | "quit") {
            reply.error(NOAUTH);
            return Next::Command;
        }
        let is_subscriber = self.is_subscribed() && reply.protocol() == Protocol::Resp2;
        if is_subscriber
            && !matches!(name.as_str(), "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" | "ping" | "quit")
        {
            reply.error(format!(
                "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            ));
            return Next::Command;
        }
        match (name.as_str(), arguments.len()) {
            ("ping", 1 | 2) if is_subscriber => {
                reply.array(2);
                reply.bulk("pong");
                reply.bulk(arguments.get(1).unwrap_or_default());
            }
            ("ping", 1) => reply.simple("PONG"),
            ("ping", 2) => reply.bulk(arguments.get(1).unwrap_or_default()),
            ("sentinel", _) => {
                if let Some(request) = run(facts.watched, arguments, reply) {
                    return self.permit(&name, Next::SentinelRequest(request), arguments, facts.users, reply);
                }
            }
            ("info", _) => write_info(facts.watched, facts.process, arguments, reply),
            ("role", 1) => facts.watched.write_role(reply),
            ("subscribe" | "psubscribe", 2..) => self.subscribe(&name, arguments, reply),
            ("unsubscribe" | "punsubscribe", _) => self.unsubscribe(&name, arguments, reply),
            ("publish", 3) if arguments.get(1) == Some(HELLO.as_bytes()) => {
                return self.permit(&name, Next::Hello(text(arguments, 2)), arguments, facts.users, reply);
            }
            ("publish", 3) => reply.error("ERR Only HELLO messages are accepted by Sentinel instances."),
            ("auth", 2 | 3) => return self.auth(arguments, facts.users, reply),
            ("hello", _) => return self.hello(arguments, facts, reply),
            ("client", 2..) => self.client(arguments, reply),
            // Client libraries send COMMAND, but accept an empty reply.
            ("command", _) => match arguments.get(1) {
                Some(word) if word.eq_ignore_ascii_case(b"count") => reply.integer(0),
                _ => reply.array(0),
            },
            ("acl", 2) if arguments.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"whoami")) => {
                reply.bulk(&self.user)
            }
            ("acl", 2..) => reply.error("ERR a Sentinel port knows only ACL WHOAMI"),
            ("shutdown", _) => return self.permit(&name, Next::Stop, arguments, facts.users, reply),
            ("quit", _) => {
                reply.ok();
                return Next::Close;
            }
            ("ping" | "role" | "subscribe" | "psubscribe" | "publish" | "auth" | "client" | "acl", _) => {
                reply.error(format!("ERR wrong number of arguments for '{name}' command"));
            }
            _ => reply.error(format!("ERR unknown command '{}': this port answers as a Sentinel", text(arguments, 0))),
        }
        Next::Command
    }

    /// Checks the permission for a change, and has it audited. Every login may find the master.
    fn permit(&mut self, name: &str, change: Next, arguments: Arguments<'_>, users: &Users, reply: &mut Reply) -> Next {
        let (permissions, event, command): (&[&str], _, _) = match change {
            // Sentinels send these all the time.
            Next::Hello(_) => (&["PUBLISH"], None, name.to_owned()),
            Next::Stop => (&["SHUTDOWN"], Some("shutdown"), name.to_owned()),
            _ => (OPERATOR_COMMANDS, Some("cluster"), format!("{name}|{}", text(arguments, 1).to_ascii_lowercase())),
        };
        let user = String::from_utf8_lossy(&self.user).into_owned();
        if users.find(&self.user).is_some_and(|user| user.may_call_any(permissions, arguments)) {
            self.audited = event.map(|name| AuditEvent { name, user, command });
            return change;
        }
        let needed = permissions[0].to_ascii_lowercase();
        reply.error(format!("NOPERM User {user} has no permissions to run this '{name}' command: it needs +{needed}"));
        self.audited = Some(AuditEvent { name: "refused", user, command });
        Next::Command
    }

    fn subscribe(&mut self, name: &str, arguments: Arguments<'_>, reply: &mut Reply) {
        for channel in arguments.iter().skip(1) {
            let is_new = !self.channels.contains(channel) && !self.patterns.contains(channel);
            let count = self.channels.len() + self.patterns.len();
            if channel.len() > CHANNEL_BYTES_MAX || is_new && count >= SUBSCRIPTIONS_MAX {
                reply.error("ERR too many or too long names of channels for a Sentinel");
                return;
            }
            if name == "subscribe" { &mut self.channels } else { &mut self.patterns }.insert(channel.to_vec());
            self.confirm(name, Some(channel), reply);
        }
    }

    fn unsubscribe(&mut self, name: &str, arguments: Arguments<'_>, reply: &mut Reply) {
        let all = if name == "unsubscribe" { &mut self.channels } else { &mut self.patterns };
        let gone: Vec<Vec<u8>> = match arguments.len() {
            1 => all.iter().cloned().collect(),
            _ => arguments.iter().skip(1).map(<[u8]>::to_vec).collect(),
        };
        for channel in &gone {
            if name == "unsubscribe" { &mut self.channels } else { &mut self.patterns }.remove(channel);
            self.confirm(name, Some(channel), reply);
        }
        if gone.is_empty() {
            self.confirm(name, None, reply);
        }
    }

    fn confirm(&self, name: &str, channel: Option<&[u8]>, reply: &mut Reply) {
        reply.push(3);
        reply.bulk(name);
        match channel {
            Some(channel) => reply.bulk(channel),
            None => reply.null(),
        }
        reply.count(self.channels.len() + self.patterns.len());
    }

    fn auth(&mut self, arguments: Arguments<'_>, users: &Users, reply: &mut Reply) -> Next {
        let (user, password) = match arguments.len() {
            2 if users.default_user().needs_no_password() => {
                reply.error(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                     configuration is correct?",
                );
                return Next::Command;
            }
            2 => (&b"default"[..], arguments.get(1)),
            _ => (arguments.get(1).unwrap_or_default(), arguments.get(2)),
        };
        if !self.log_in(users, user, password.unwrap_or_default()) {
            reply.error(WRONGPASS);
            return Next::FailedLogin;
        }
        reply.ok();
        Next::Command
    }

    fn log_in(&mut self, users: &Users, user: &[u8], password: &[u8]) -> bool {
        self.become_user(users, user, users.log_in(user, password).is_some())
    }

    fn hello(&mut self, arguments: Arguments<'_>, facts: &Facts<'_>, reply: &mut Reply) -> Next {
        let Facts { users, settings, .. } = facts;
        let protocol = match arguments.get(1) {
            None => reply.protocol(),
            Some(b"2") => Protocol::Resp2,
            Some(b"3") => Protocol::Resp3,
            Some(_) => {
                reply.error("NOPROTO unsupported protocol version");
                return Next::Command;
            }
        };
        let mut at = 2;
        while let Some(option) = arguments.get(at) {
            if option.eq_ignore_ascii_case(b"auth") && arguments.len() > at + 2 {
                let (user, password) = (arguments.get(at + 1), arguments.get(at + 2));
                if !self.log_in(users, user.unwrap_or_default(), password.unwrap_or_default()) {
                    reply.error(WRONGPASS);
                    return Next::FailedLogin;
                }
                at += 3;
            } else if option.eq_ignore_ascii_case(b"setname") && arguments.len() > at + 1 {
                self.name = text(arguments, at + 1);
                at += 2;
            } else {
                reply.error(format!("ERR Syntax error in HELLO option '{}'", text(arguments, at)));
                return Next::Command;
            }
        }
        if !self.is_authenticated {
            reply.error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> \
                 option can be used to authenticate the client and select the RESP protocol version at the same time",
            );
            return Next::Command;
        }
        reply.set_protocol(protocol);
        reply.map(6);
        for (name, value) in [("server", "redis"), ("version", &settings.redis_version)] {
            reply.bulk(name);
            reply.bulk(value);
        }
        reply.bulk("proto");
        reply.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
        reply.bulk("id");
        reply.integer(i64::try_from(self.id).unwrap_or(i64::MAX));
        reply.bulk("mode");
        reply.bulk("sentinel");
        reply.bulk("modules");
        reply.array(0);
        Next::Command
    }

    fn client(&mut self, arguments: Arguments<'_>, reply: &mut Reply) {
        let word = text(arguments, 1).to_ascii_lowercase();
        match (word.as_str(), arguments.len()) {
            ("setname", 3) => {
                self.name = text(arguments, 2);
                reply.ok();
            }
            ("getname", 2) if self.name.is_empty() => reply.null(),
            ("getname", 2) => reply.bulk(&self.name),
            ("id", 2) => reply.integer(i64::try_from(self.id).unwrap_or(i64::MAX)),
            ("setinfo", 4) | ("capa", 3..) | ("no-evict" | "no-touch" | "reply", 3) => reply.ok(),
            // A Sentinel has no keys, so there is nothing to track.
            ("tracking", 3..) | ("caching", 3) => {
                match (word.as_str(), text(arguments, 2).to_ascii_lowercase().as_str()) {
                    ("tracking", "on" | "off") | ("caching", "yes" | "no") => reply.ok(),
                    _ => reply.error("ERR syntax error"),
                }
            }
            ("info" | "list", _) => {
                let subscriptions = (self.channels.len(), self.patterns.len());
                reply.bulk(format!(
                    "id={} addr={} name={} db=0 sub={} psub={}\n",
                    self.id, self.address, self.name, subscriptions.0, subscriptions.1
                ));
            }
            _ => reply.error(format!("ERR unknown subcommand '{}'. Try CLIENT HELP.", text(arguments, 1))),
        }
    }
}

fn text(arguments: Arguments<'_>, at: usize) -> String {
    String::from_utf8_lossy(arguments.get(at).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests;
