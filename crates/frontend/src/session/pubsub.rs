//! The Pub/Sub commands, and the restrictions of the subscriber mode.

use commands::{Handler, PubSubCommand, SessionCommand, Spec, Subscribed};
use resp::{Arguments, Protocol, Reply};
use shard::PubSubMessage;

use super::rejection::Rejection;
use super::{Deferred, Next, Session};
use crate::client::registry::ChangeSource;
use crate::peers;
use crate::pubsub::{CountTable, Subscriptions, may_get_events};

const NO_MEMORY: &str = "OOM the node has no memory for more subscriptions";
/// About what a subscription takes in all tables and in its confirmation, besides its name.
const SUBSCRIPTION_BYTES: usize = 512;
/// How often a name is copied when it is stored, or sent to another member.
const NAME_COPIES: usize = 5;
/// The counts are rarely sent in full to more members at once.
const PUSHES_MAX: usize = 4;
/// A full node still takes subscriptions that need less than this.
const UNCHECKED_BYTES: usize = 8 << 20;

impl Session {
    /// Runs a Pub/Sub command, either directly or from EXEC.
    pub(super) fn pubsub_command(&self, command: PubSubCommand, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        let (subscriptions, subscriber_index) = (&self.subscriptions, &self.node.notifier.subscriber_index);
        match command {
            PubSubCommand::Subscribe(Subscribed::ShardedChannel) if self.multi.is_running() => {
                reply.error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
            }
            PubSubCommand::Subscribe(_) if !self.has_memory_to_subscribe(arguments) => reply.error(NO_MEMORY),
            PubSubCommand::Subscribe(to) => {
                subscriptions.add(to, arguments.iter().skip(1), reply);
                if self.proxy.is_proxy_client() || !self.node.control.broadcast().interest.receives_all() {
                    return Next::Deferred(Deferred::Subscribe);
                }
            }
            PubSubCommand::Unsubscribe(from) => {
                subscriptions.remove(from, arguments.iter().skip(1), reply);
                if self.proxy.is_proxy_client() {
                    return Next::Deferred(Deferred::Subscribe);
                }
            }
            PubSubCommand::Publish { is_sharded } => {
                let (channel, message) = (arguments.get(1).unwrap_or_default(), arguments.get(2).unwrap_or_default());
                // Count BEFORE the message leaves: a subscriber may unsubscribe as soon as it has the message.
                let everywhere = self.count_everywhere(|counts| counts.receivers(channel, is_sharded));
                let published = subscriptions.publish(channel, message, is_sharded);
                reply.count(published.receiver_count.max(everywhere));
                if let Some(truth) = self.node.correct_sentinel(channel, message) {
                    subscriptions.publish(channel, truth.as_bytes(), false);
                }
                if published.must_wait || subscriptions.is_any() {
                    return Next::Deferred(Deferred::Publish);
                }
            }
            PubSubCommand::Channels(_) if arguments.len() > 3 => {
                let name = String::from_utf8_lossy(arguments.get(1).unwrap_or_default());
                reply.error(format!(
                    "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
                ));
            }
            PubSubCommand::Channels(of) => {
                let mut channels = subscriber_index.channels(of, arguments.get(2));
                let everywhere = self.count_everywhere(|counts| counts.names(of, arguments.get(2)));
                if !everywhere.is_empty() {
                    channels.extend(everywhere);
                    channels.sort_unstable();
                    channels.dedup();
                }
                reply.array(channels.len());
                channels.iter().for_each(|channel| reply.bulk(channel));
            }
            PubSubCommand::SubscriberCounts(of) => {
                reply.array(2 * (arguments.len() - 2));
                for channel in arguments.iter().skip(2) {
                    let everywhere = self.count_everywhere(|counts| counts.count(of, channel) as usize);
                    reply.bulk(channel);
                    reply.count(subscriber_index.subscriber_count(of, channel).max(everywhere));
                }
            }
            PubSubCommand::PatternCount => {
                let everywhere = self.count_everywhere(CountTable::pattern_count);
                reply.count(subscriber_index.name_count(Subscribed::Pattern).max(everywhere));
            }
            PubSubCommand::Help => commands::write_help("PUBSUB", reply),
        }
        Next::Command
    }

    /// Whether the node could store these names, and send all of its counts to the other members.
    fn has_memory_to_subscribe(&self, arguments: Arguments<'_>) -> bool {
        let table_bytes = self.node.notifier.subscriber_index.cluster_counts.own.lock().bytes();
        let new_bytes = arguments.raw().len();
        let bytes = |pushes| {
            NAME_COPIES * (new_bytes + pushes * (table_bytes + new_bytes)) + SUBSCRIPTION_BYTES * arguments.len()
        };
        let fits = |bytes| bytes < UNCHECKED_BYTES || self.node.stats.memory.has_room_for_buffer(bytes);
        fits(bytes(PUSHES_MAX)) || fits(bytes(control::other_members(&self.node.control).len()))
    }

    /// For a proxy client: reads the subscriber counts of all nodes. They lack this node's own subscribers while a
    /// proxy-only node reaches no member, so callers take the local count as a minimum.
    fn count_everywhere<T: Default>(&self, read: impl FnOnce(&CountTable) -> T) -> T {
        let counts = &self.node.notifier.subscriber_index.cluster_counts;
        if self.proxy.is_proxy_client() { read(&counts.totals.read()) } else { T::default() }
    }

    /// Waits until the client may publish again. A subscriber first gets its own messages, because its next command may
    /// unsubscribe.
    pub(super) async fn until_published(&self) {
        self.node.notifier.subscriber_index.wait_for_capacity().await;
        if self.subscriptions.is_any() {
            self.subscriptions.pubsub().until_delivered().await;
        }
    }

    /// Waits until the other nodes act on the client's current subscriptions.
    pub(super) async fn until_subscribed(&self) {
        if self.subscriptions.is_any() {
            self.node.control.broadcast().interest.until_all_nodes_send().await;
        }
        if self.proxy.is_proxy_client() {
            Box::pin(peers::until_counted(&self.node.control, &self.node.notifier.subscriber_index.cluster_counts))
                .await;
        }
    }

    /// Prepares Pub/Sub and client-side caching for a command of a proxy client. Returns false while an exchange with
    /// other nodes that the command needs is starting.
    pub(super) fn prepare_notifications(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        use PubSubCommand::{Channels, PatternCount, Publish, Subscribe, SubscriberCounts};
        let (subscriber_index, tracking) = (&self.node.notifier.subscriber_index, &self.node.notifier.tracking);
        let has_totals =
            || self.node.control.upstream().is_none() || subscriber_index.cluster_counts.member_totals.request();
        match spec.handler {
            Handler::Session(SessionCommand::PubSub(Subscribe(to)))
                if self.subscriptions.source() == ChangeSource::Masters =>
            {
                !arguments.iter().skip(1).any(|name| may_get_events(to, name))
                    || subscriber_index.master_events.request()
            }
            Handler::Session(SessionCommand::PubSub(
                Publish { .. } | Channels(_) | SubscriberCounts(_) | PatternCount,
            )) => has_totals(),
            Handler::Script(_) if !has_totals() => false,
            Handler::Session(SessionCommand::ClientTracking) => {
                !arguments.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"on")) || tracking.master_keys.request()
            }
            _ if self.tracking.is_on() && (spec.is_write() || spec.may_write_by_script()) => {
                let positions = spec.keys(arguments).into_iter().flatten();
                tracking
                    .invalidate_before_write(self.client.id, positions.filter_map(|position| arguments.get(position)));
                true
            }
            _ => true,
        }
    }
}

/// Publishes the Pub/Sub messages that a script has produced.
pub(super) fn publish_all(subscriptions: &Subscriptions, messages: &[PubSubMessage]) -> Next {
    let mut must_wait = false;
    for pubsub_message in messages {
        let (channel, message) = (pubsub_message.channel(), pubsub_message.message());
        must_wait |= subscriptions.publish(channel, message, pubsub_message.is_sharded).must_wait;
    }
    let may_get_own = subscriptions.is_any() && !messages.is_empty();
    if must_wait || may_get_own { Next::Deferred(Deferred::Publish) } else { Next::Command }
}

/// Whether the client is in the subscriber mode of RESP2, in which it gets messages in place of replies.
pub(super) fn is_subscriber(subscriptions: &Subscriptions, protocol: Protocol) -> bool {
    protocol == Protocol::Resp2 && subscriptions.is_any()
}

/// Whether a command may end subscriptions, so that the client must first get the messages that have counted it.
pub(super) fn may_unsubscribe(spec: &Spec) -> bool {
    use SessionCommand::{Exec, PubSub, Quit, Reset};
    matches!(spec.handler, Handler::Session(Exec | Quit | Reset | PubSub(PubSubCommand::Unsubscribe(_))))
}

/// Why a command is refused in the subscriber mode; `None` if it is not.
pub(super) fn subscriber_refusal(
    subscriptions: &Subscriptions,
    spec: &'static Spec,
    protocol: Protocol,
) -> Option<Rejection> {
    use PubSubCommand::{Subscribe, Unsubscribe};
    use SessionCommand::{Ping, PubSub, Quit, Reset};
    let is_allowed =
        matches!(spec.handler, Handler::Session(Ping | Quit | Reset | PubSub(Subscribe(_) | Unsubscribe(_))));
    (is_subscriber(subscriptions, protocol) && !is_allowed).then_some(Rejection::SubscriberMode(spec))
}
