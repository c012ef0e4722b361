//! Keyspace notifications: what subscribers of this node get when something happens to a key.
//!
//! | `notify-keyspace-events` has | a client subscribes to | the client gets |
//! | --- | --- | --- |
//! | the letter K | a key: `__keyspace@0__:key` | the names of that key's events, such as `set` |
//! | the letter E | an event: `__keyevent@0__:set` | the names of the affected keys, such as `key` |

use bytes::Bytes;
use commands::Subscribed;
use keyspace::{Event, EventClasses};
use shard::Notification;

use crate::client::registry::ChangeSource;

/// The prefixes of the channels of keyspace notifications.
const OF_KEY: &str = "__keyspace@";
const OF_EVENT: &str = "__keyevent@";

/// An ordered batch of keyspace events, shared by all I/O threads.
pub(crate) enum KeyEvents {
    /// Events of a replica on this node, and the value of `notify-keyspace-events` when they happened.
    OfReplica(Vec<Event>, EventClasses),
    /// Encoded events from the change stream of a master.
    OfMaster(Bytes),
}

impl KeyEvents {
    /// The subscribers with this source get the events.
    pub(super) const fn source(&self) -> ChangeSource {
        match self {
            Self::OfReplica(..) => ChangeSource::Replicas,
            Self::OfMaster(_) => ChangeSource::Masters,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::OfReplica(events, _) => events.iter().map(|event| size_of::<Event>() + event.key.len()).sum(),
            Self::OfMaster(packed) => packed.len(),
        }
    }

    /// Calls `send` with the channel and the message of each notification.
    pub(super) fn each(&self, mut send: impl FnMut(&[u8], &[u8])) {
        let mut channel = Vec::new();
        let publish = |Notification { by_key, by_name, database, name, key }: Notification<'_>| {
            let parts = [(by_key, OF_KEY, key, name), (by_name, OF_EVENT, name, key)];
            for (_, start, about, message) in parts.into_iter().filter(|(is_wanted, ..)| *is_wanted) {
                channel.clear();
                channel.extend_from_slice(format!("{start}{database}__:").as_bytes());
                channel.extend_from_slice(about);
                send(&channel, message);
            }
        };
        match self {
            Self::OfReplica(events, classes) => {
                events.iter().map(|event| Notification::new(event, *classes)).for_each(publish);
            }
            Self::OfMaster(packed) => {
                let mut rest = &packed[..];
                std::iter::from_fn(|| Notification::unpack(&mut rest)).for_each(publish);
            }
        }
    }
}

/// Whether a subscriber of this channel or pattern may get notifications.
pub(crate) fn may_get_events(to: Subscribed, name: &[u8]) -> bool {
    let starts = [OF_KEY, OF_EVENT].map(str::as_bytes);
    match to {
        Subscribed::ShardedChannel => false,
        Subscribed::Channel => starts.iter().any(|start| name.starts_with(start)),
        Subscribed::Pattern => {
            let end = name.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(name.len());
            starts.iter().any(|start| start.starts_with(&name[..end]) || name[..end].starts_with(start))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_to_other_channels_cost_nothing() {
        use Subscribed::{Channel, Pattern, ShardedChannel};
        let may = [
            (Channel, "__keyspace@0__:key"),
            (Channel, "__keyevent@9__:set"),
            (Pattern, "__key*"),
            (Pattern, "*"),
            (Pattern, "_?key*"),
            (Pattern, "__keyspace@0__:user:*"),
        ];
        let not = [(Channel, "__key"), (Channel, "news"), (Pattern, "news*"), (ShardedChannel, "__keyspace@0__:key")];
        assert!(may.iter().all(|(to, name)| may_get_events(*to, name.as_bytes())));
        assert!(!not.iter().any(|(to, name)| may_get_events(*to, name.as_bytes())));
    }
}
