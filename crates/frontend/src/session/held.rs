//! Lets a pipeline continue past MULTI, EXEC and PUBLISH, so that the writes around them share a log entry.
//!
//! These commands are *held* behind the staged or forwarded ones, and never reach the shard. When the outstanding replies
//! have arrived, the held commands finish in their order, and their replies go in between.
//!
//! ```text
//! pipeline      SET a   PUBLISH   MULTI   INCR b    EXEC
//! staged        SET a                               INCR b
//! held                  PUBLISH   +OK     +QUEUED
//! ```
//!
//! Apply sends keyspace events and the messages of scripts, so those would overtake a held message. Therefore a script
//! waits for the held messages, and no message is held while a subscriber may get events.

use commands::{Flags, Handler, PubSubCommand, SessionCommand, Spec};
use proxy::forward::NOT_SENT;
use resp::{ArgumentRanges, Arguments, Protocol, Reply, ReplyEnds};

use super::command_kind::is_exec;
use super::transaction::Transaction;
use super::transaction::queue::{QueuedCommand, stored};
use super::{Exchange, Next, Session};

/// Once this many bytes are held, the connection waits for its replies.
const BYTES_MAX: usize = 256 * 1024;

/// The held commands of a connection. There are some only while replies are outstanding.
#[derive(Default)]
pub(crate) struct HeldCommands {
    /// Each command, with the number of outstanding replies before its own.
    commands: Vec<(usize, Held)>,
    bytes: usize,
    has_messages: bool,
}

enum Held {
    /// The reply to a command that has run.
    Reply(Vec<u8>),
    /// PUBLISH or SPUBLISH, with its RESP array.
    Publish(PubSubCommand, Vec<u8>),
    /// A transaction that publishes. The next outstanding reply is that of its commands on data.
    Transaction(Box<Transaction>),
}

impl HeldCommands {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    fn push(&mut self, position: usize, command: Held) {
        self.bytes += size_of::<Held>()
            + match &command {
                Held::Reply(bytes) | Held::Publish(_, bytes) => bytes.len(),
                Held::Transaction(transaction) => transaction.held_bytes(),
            };
        self.has_messages |= !matches!(command, Held::Reply(_));
        self.commands.push((position, command));
    }
}

impl Exchange {
    /// Writes a status or an error, behind the outstanding replies if there are any.
    pub(super) fn write_in_order(&mut self, write: impl FnOnce(&mut Reply)) {
        if !self.must_wait() {
            return write(&mut self.reply);
        }
        let mut reply = Reply::new(Protocol::Resp2);
        write(&mut reply);
        self.held.push(self.outstanding(), Held::Reply(reply.into_bytes()));
    }

    /// Holds the messages of the transaction that was just staged or queued for forwarding.
    pub(super) fn hold_transaction(&mut self, transaction: Transaction) {
        if transaction.data_count() < transaction.len() {
            self.held.push(self.outstanding() - 1, Held::Transaction(Box::new(transaction)));
        }
    }
}

impl Session {
    /// Whether the held commands must finish before this one begins.
    pub(super) fn waits_for_held(&self, spec: &Spec, held: &HeldCommands) -> bool {
        let is_script = |spec: &Spec| matches!(spec.handler, Handler::Script(_));
        let runs_script = || match self.multi.queued() {
            Some(transaction) => is_exec(spec) && transaction.any(|queued| is_script(queued.spec)),
            None => is_script(spec),
        };
        held.bytes >= BYTES_MAX || held.has_messages && runs_script()
    }

    /// Handles a command about the session while replies are outstanding.
    pub(super) fn hold_or_wait(
        &mut self,
        command: SessionCommand,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        match command {
            SessionCommand::Multi => exchange.write_in_order(|reply| self.multi.begin(reply)),
            SessionCommand::Exec => return self.exec_behind_writes(exchange),
            SessionCommand::PubSub(publish @ PubSubCommand::Publish { .. })
                if arguments.raw().len() < BYTES_MAX && self.may_hold_messages() =>
            {
                exchange.held.push(exchange.outstanding(), Held::Publish(publish, arguments.raw().to_vec()));
            }
            _ => return Next::Replies,
        }
        Next::Command
    }

    /// Whether the commands after EXEC may begin before EXEC has its reply. Monitors must first see the queued commands.
    pub(super) fn may_pipeline(&self, transaction: &Transaction) -> bool {
        let is_allowed = |queued: &QueuedCommand| match queued.spec.handler {
            Handler::Session(SessionCommand::PubSub(PubSubCommand::Publish { .. })) => self.may_hold_messages(),
            // The size of a command that depends on the session is not known yet.
            _ => queued.is_about_data() && !queued.spec.flags.contains(Flags::OF_SESSION),
        };
        !transaction.has_failed()
            && (self.client.is_backend() || !self.node.notifier.monitors.is_any())
            && transaction.commands.iter().all(is_allowed)
    }

    fn may_hold_messages(&self) -> bool {
        !self.client.is_backend()
            && !self.node.notifier.may_send_events(self.node.control.broadcast().outboxes.is_wanted())
    }

    /// Writes the replies that have arrived, and finishes the held commands in between. Drops the held commands that
    /// follow a missing reply.
    pub(crate) async fn finish_held(&mut self, arrived: &[u8], exchange: &mut Exchange) {
        // A held command is longer than its reply.
        exchange.reply.reserve(arrived.len() + exchange.held.bytes);
        let mut held = std::mem::take(&mut exchange.held).commands.into_iter().peekable();
        let mut ranges = ArgumentRanges::default();
        let mut ends = ReplyEnds::default();
        let mut start = 0;
        for position in 0.. {
            let mut transaction = None;
            while let Some((_, command)) = held.next_if(|(at, _)| *at == position) {
                match command {
                    Held::Reply(reply) => exchange.reply.raw(&reply),
                    Held::Publish(publish, raw) => {
                        let next = self.pubsub_command(publish, stored(&raw, &mut ranges), &mut exchange.reply);
                        if !matches!(next, Next::Command) {
                            self.until_published().await;
                        }
                    }
                    Held::Transaction(queued) => transaction = Some(queued),
                }
            }
            let Some(end) = ends.next(arrived) else { return };
            // No message may announce a write that the proxy has given up.
            if exchange.is_over_limit() && arrived[start + 1..end].starts_with(NOT_SENT.as_bytes()) {
                return;
            }
            match transaction {
                Some(transaction) => self.merge_replies(&transaction, &arrived[start..end], exchange).await,
                None => exchange.reply.raw(&arrived[start..end]),
            }
            start = end;
        }
    }
}
