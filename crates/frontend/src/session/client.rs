//! Commands about the session itself: PING, QUIT, RESET, HELLO, AUTH, SELECT and most of CLIENT.

pub(crate) mod filter;
pub(crate) mod list;
pub(crate) mod profile;

use commands::{PubSubCommand, SessionCommand};
use raft::Clock;
use resp::{Arguments, Protocol, Reply};

use super::auth::permissions::WRONGPASS;
use super::exchange::Mute;
use super::proxy::ProxyState;
use super::pubsub::is_subscriber;
use super::{Deferred, Exchange, Next, ReadAccess, Session};
use crate::client::registry::{Client, Summary};
use crate::service::Service;
use profile::ClientName;

const NOAUTH_HELLO: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
    <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

impl Session {
    /// Runs a command about the session, outside of EXEC.
    pub(super) fn session_command(
        &mut self,
        command: SessionCommand,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        exchange.needs_limit |= matches!(
            command,
            SessionCommand::ClientNoEvict
                | SessionCommand::Reset
                | SessionCommand::PubSub(PubSubCommand::Subscribe(_) | PubSubCommand::Unsubscribe(_))
        );
        match command {
            SessionCommand::Exec => self.exec(reading, exchange),
            SessionCommand::Watch => self.watch(arguments, reading, exchange),
            SessionCommand::ClientReply => {
                client_reply(arguments, exchange);
                Next::Command
            }
            SessionCommand::PubSub(PubSubCommand::Subscribe(_) | PubSubCommand::Unsubscribe(_)) => exchange
                .write_unmuted(|reply| {
                    // Write pending messages before the confirmation: clients expect no message after the confirmation
                    // of UNSUBSCRIBE.
                    self.subscriptions.take_messages(reply);
                    self.session_command_queued(command, arguments, reply)
                }),
            SessionCommand::Hello => {
                exchange.write_unmuted(|reply| self.subscriptions.take_messages(reply));
                self.session_command_queued(command, arguments, &mut exchange.reply)
            }
            SessionCommand::Reset => {
                exchange.drop_muted();
                exchange.mute = Mute::No;
                self.subscriptions.take_messages(&mut exchange.reply);
                // As after UNSUBSCRIBE, the counts of all nodes have changed when the reply comes.
                let unsubscribes = self.proxy.is_proxy_client() && self.subscriptions.is_any();
                self.reset(&mut exchange.reply);
                if unsubscribes { Next::Deferred(Deferred::Subscribe) } else { Next::Command }
            }
            SessionCommand::Monitor => {
                self.record.monitor.begin(&self.node, &self.client, &mut exchange.reply);
                Next::Command
            }
            SessionCommand::Multi => {
                self.multi.begin(&mut exchange.reply);
                Next::Command
            }
            SessionCommand::Discard => {
                self.multi.discard(&mut exchange.reply);
                Next::Command
            }
            _ => self.session_command_queued(command, arguments, &mut exchange.reply),
        }
    }

    /// Runs a command about the session that may also be queued in MULTI. EXEC calls this too.
    pub(super) fn session_command_queued(
        &mut self,
        command: SessionCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> Next {
        match command {
            SessionCommand::Ping => ping(arguments, is_subscriber(&self.subscriptions, reply.protocol()), reply),
            SessionCommand::PubSub(command) => {
                return self.pubsub_command(command, arguments, reply);
            }
            SessionCommand::Echo => reply.bulk(arguments.get(1).unwrap_or_default()),
            SessionCommand::Quit => {
                reply.ok();
                return Next::Close;
            }
            SessionCommand::Reset => self.reset(reply),
            SessionCommand::Select => self.context.select(&self.node, self.proxy.is_proxy_client(), arguments, reply),
            SessionCommand::Hello => self.hello(arguments, reply),
            SessionCommand::Auth => self.auth(arguments, reply),
            SessionCommand::ClientId => reply.integer(i64::try_from(self.client.id).expect("ids count up from 1")),
            SessionCommand::ClientSetName => {
                let now_ns = self.node.clock.monotonic_ns();
                self.node.replication.sentinel_hellos.record_client_name(arguments.get(2).unwrap_or_default(), now_ns);
                let changed = self.profile.set_name(arguments.get(2).unwrap_or_default());
                self.publish_change(changed, reply);
            }
            SessionCommand::ClientGetName => self.profile.write_name(reply),
            SessionCommand::ClientSetInfo => {
                let changed = self.profile.set_library(arguments);
                self.publish_change(changed, reply);
            }
            SessionCommand::ClientInfo => self.client_info(reply),
            SessionCommand::ClientNoEvict => {
                client_switch(&self.client, arguments, reply, |summary, on| summary.no_evict = on);
                self.node.evict_clients();
            }
            SessionCommand::ClientNoTouch => {
                client_switch(&self.client, arguments, reply, |summary, on| summary.no_touch = on);
                self.context.set_no_touch(self.client.summary.lock().no_touch);
            }
            SessionCommand::ClientCapa => self.client_capa(arguments, reply),
            SessionCommand::ClientImportSource => match arguments.get(2) {
                Some(word) if word.eq_ignore_ascii_case(b"off") => reply.ok(),
                _ => reply.error("ERR Server is not in import mode"),
            },
            SessionCommand::Monitor => reply.error("ERR MONITOR isn't allowed for DENY BLOCKING client"),
            SessionCommand::ClientTracking
            | SessionCommand::ClientCaching
            | SessionCommand::ClientGetRedir
            | SessionCommand::ClientTrackingInfo => {
                self.tracking.command(&self.node, &self.client, self.proxy.is_proxy_client(), command, arguments, reply)
            }
            SessionCommand::ClientHelp => commands::write_help("CLIENT", reply),
            // Without a cluster, READONLY only matters to blocked reads (`defer_read`).
            SessionCommand::ReadOnly | SessionCommand::ReadWrite => {
                self.routing.set_read_only(command == SessionCommand::ReadOnly);
                reply.ok();
            }
            SessionCommand::Fieldsets(command) => self.context.fieldsets.run(command, arguments, reply),
            SessionCommand::Unwatch => {
                self.multi.unwatch();
                reply.ok();
            }
            SessionCommand::Multi
            | SessionCommand::Exec
            | SessionCommand::Discard
            | SessionCommand::Watch
            | SessionCommand::ClientReply => {
                // These commands have the flag NO_MULTI, so they are never queued.
                reply.error("ERR Command not allowed inside a transaction");
            }
        }
        Next::Command
    }

    fn client_capa(&mut self, arguments: Arguments<'_>, reply: &mut Reply) {
        let has = |capability: &[u8]| arguments.iter().skip(2).any(|word| word.eq_ignore_ascii_case(capability));
        if has(b"redirect") {
            self.routing.enable_redirects(&self.client);
        }
        // An import or a restore must reach the databases of proxy clients on the normal port.
        if has(b"proxy-databases") {
            self.context.set_open_databases(self.context.open_databases().max(self.node.config.current().databases));
        }
        reply.ok();
    }

    fn reset(&mut self, reply: &mut Reply) {
        self.multi.end();
        self.subscriptions.clear();
        self.context.reset();
        self.routing.set_read_only(false);
        self.profile.clear_name();
        self.login.log_out(&self.node, &self.client);
        reply.set_protocol(Protocol::Resp2);
        self.subscriptions.set_protocol(Protocol::Resp2);
        {
            let mut summary = self.client.summary.lock();
            (summary.protocol, summary.no_evict, summary.no_touch) = (2, false, false);
        }
        self.record.monitor.end(&self.client);
        self.tracking.end(&self.node, &self.client);
        self.publish_summary();
        reply.simple("RESET");
    }

    fn hello(&mut self, arguments: Arguments<'_>, reply: &mut Reply) {
        let protocol = match arguments.get(1).map(keyspace::parse_integer) {
            None => reply.protocol(),
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return reply.error("NOPROTO unsupported protocol version"),
            Some(None) => return reply.error("ERR Protocol version is not an integer or out of range"),
        };
        let (mut name, mut at) = (None, 2);
        while let Some(option) = arguments.get(at) {
            if option.eq_ignore_ascii_case(b"auth")
                && let (Some(user), Some(password)) = (arguments.get(at + 1), arguments.get(at + 2))
            {
                if !self.log_in(user, password, arguments.name()) {
                    return reply.error(WRONGPASS);
                }
                at += 3;
            } else if option.eq_ignore_ascii_case(b"setname")
                && let Some(given) = arguments.get(at + 1)
            {
                match ClientName::parse(given) {
                    Ok(given) => name = Some(given),
                    Err(why) => return reply.error(why),
                }
                at += 2;
            } else {
                let option = String::from_utf8_lossy(option);
                return reply.error(format!("ERR Syntax error in HELLO option '{option}'"));
            }
        }
        if !self.login.is_authenticated() {
            return reply.error(NOAUTH_HELLO);
        }
        if let Some(name) = name {
            self.profile.rename(name);
        }
        reply.set_protocol(protocol);
        self.subscriptions.set_protocol(protocol);
        self.client.summary.lock().protocol = if protocol == Protocol::Resp3 { 3 } else { 2 };
        self.publish_summary();
        introduce(&self.node, &self.client, &self.proxy, protocol, reply);
    }

    /// Runs CLIENT INFO.
    fn client_info(&self, reply: &mut Reply) {
        self.publish_summary();
        let mut line = String::new();
        self.client.line(self.node.clock.wall_ms(), &mut line);
        reply.verbatim(b"txt", line);
    }
}

/// Runs PING. In the subscriber mode of RESP2 the reply has the form of a Pub/Sub message.
fn ping(arguments: Arguments<'_>, is_subscriber: bool, reply: &mut Reply) {
    match (arguments.get(1), arguments.len()) {
        (message, ..=2) if is_subscriber => {
            reply.array(2);
            reply.bulk("pong");
            reply.bulk(message.unwrap_or_default());
        }
        (None, _) => reply.simple("PONG"),
        (Some(message), 2) => reply.bulk(message),
        _ => reply.error("ERR wrong number of arguments for 'ping' command"),
    }
}

fn introduce(node: &Service, client: &Client, proxy: &ProxyState, protocol: Protocol, reply: &mut Reply) {
    let settings = node.config.current();
    let zone = &settings.availability_zone;
    reply.map(7 + usize::from(!zone.is_empty()));
    for (name, value) in [("server", "redis"), ("version", &settings.redis_version)] {
        reply.bulk(name);
        reply.bulk(value);
    }
    reply.bulk("proto");
    reply.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.bulk("id");
    reply.integer(i64::try_from(client.id).expect("ids count up from 1"));
    reply.bulk("mode");
    reply.bulk(if node.control.cluster().is_some() && !proxy.is_proxy_client() { "cluster" } else { "standalone" });
    reply.bulk("role");
    reply.bulk(if proxy.is_proxy_client() || crate::replication::roles::is_master(node) {
        "master"
    } else {
        "replica"
    });
    reply.bulk("modules");
    control::loaded_modules(&node.control).write_list(reply);
    if !zone.is_empty() {
        reply.bulk("availability_zone");
        reply.bulk(zone);
    }
}

/// Runs CLIENT REPLY. OFF and SKIP get no reply themselves.
fn client_reply(arguments: Arguments<'_>, exchange: &mut Exchange) {
    let word = arguments.get(2).unwrap_or_default().to_ascii_lowercase();
    match (word.as_slice(), exchange.mute) {
        (b"on", _) => {
            exchange.drop_muted();
            exchange.mute = Mute::No;
            exchange.reply.ok();
        }
        (b"off", Mute::All(_)) | (b"skip", Mute::All(_)) => (),
        (b"off", _) => exchange.mute = Mute::All(exchange.reply.mark()),
        (b"skip", _) => exchange.mute = Mute::Next,
        _ => exchange.reply.error("ERR syntax error"),
    }
}

/// Runs a command that turns a property of the session ON or OFF.
fn client_switch(client: &Client, arguments: Arguments<'_>, reply: &mut Reply, set: impl FnOnce(&mut Summary, bool)) {
    let word = arguments.get(2).unwrap_or_default();
    let is_on = word.eq_ignore_ascii_case(b"on");
    if !is_on && !word.eq_ignore_ascii_case(b"off") {
        return reply.error("ERR syntax error");
    }
    set(&mut client.summary.lock(), is_on);
    reply.ok();
}
