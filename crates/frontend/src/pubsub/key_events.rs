//! Keyspace notifications: what subscribers of this node get when something happens to a key.
//!
//! | `notify-keyspace-events` has | a client subscribes to | the client gets |
//! | --- | --- | --- |
//! | the letter K | a key: `__keyspace@0__:key` | the names of that key's events, such as `set` |
//! | the letter E | an event: `__keyevent@0__:set` | the names of the affected keys, such as `key` |
//! | the letter S | a hash: `__subkeyspace@0__:key` | an event and its fields: `hset\|1:a,1:b` |
//! | the letter T | an event: `__subkeyevent@0__:hset` | a hash and its fields: `3:key\|1:a,1:b` |
//! | the letter I | a field: `__subkeyspaceitem@0__:key`, a newline, `a` | the names of that field's events |
//! | the letter V | both: `__subkeyspaceevent@0__:hset\|key` | the fields: `1:a,1:b` |

use bytes::Bytes;
use commands::Subscribed;
use keyspace::{Event, EventClasses};
use shard::Notification;

use crate::client::registry::ChangeSource;

/// The prefixes of the channels of keyspace notifications.
const OF_KEY: &str = "__keyspace@";
const OF_EVENT: &str = "__keyevent@";
const SUBKEYS_OF_KEY: &str = "__subkeyspace@";
const SUBKEYS_OF_EVENT: &str = "__subkeyevent@";
const OF_SUBKEY: &str = "__subkeyspaceitem@";
const SUBKEYS_OF_BOTH: &str = "__subkeyspaceevent@";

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
            Self::OfReplica(events, _) => events.iter().map(Event::bytes).sum(),
            Self::OfMaster(packed) => packed.len(),
        }
    }

    /// Calls `send` with the channel and the message of each notification.
    pub(super) fn each(&self, mut send: impl FnMut(&[u8], &[u8])) {
        let mut channel = Vec::new();
        let publish = |event: Notification<'_>| {
            each_message(&event, &mut |start, about, message| {
                channel.clear();
                channel.extend_from_slice(format!("{start}{}__:", event.database).as_bytes());
                about.iter().for_each(|piece| channel.extend_from_slice(piece));
                send(&channel, message);
            });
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

/// Gets the prefix of a channel, the pieces of the rest of its name, and a message.
type SendMessage<'a> = dyn FnMut(&str, &[&[u8]], &[u8]) + 'a;

fn each_message(event: &Notification<'_>, send: &mut SendMessage<'_>) {
    let Notification { name, key, ref subkeys, .. } = *event;
    if event.has_channel(b'K') {
        send(OF_KEY, &[key], name);
    }
    if event.has_channel(b'E') {
        send(OF_EVENT, &[name], key);
    }
    if subkeys.is_empty() {
        return;
    }
    let with_length = |text: &[u8]| [format!("{}:", text.len()).as_bytes(), text].concat();
    let list = subkeys.iter().map(|subkey| with_length(subkey)).collect::<Vec<_>>().join(&b',');
    if event.has_channel(b'S') {
        send(SUBKEYS_OF_KEY, &[key], &[name, b"|", &list].concat());
    }
    if event.has_channel(b'T') {
        send(SUBKEYS_OF_EVENT, &[name], &[&with_length(key)[..], b"|", &list].concat());
    }
    // A newline in the key would make the channel ambiguous.
    if event.has_channel(b'I') && !key.contains(&b'\n') {
        subkeys.iter().for_each(|subkey| send(OF_SUBKEY, &[key, b"\n", subkey], name));
    }
    if event.has_channel(b'V') {
        send(SUBKEYS_OF_BOTH, &[name, b"|", key], &list);
    }
}

/// Whether a subscriber of this channel or pattern may get notifications.
pub(crate) fn may_get_events(to: Subscribed, name: &[u8]) -> bool {
    let starts = [OF_KEY, OF_EVENT, SUBKEYS_OF_KEY, SUBKEYS_OF_EVENT, OF_SUBKEY, SUBKEYS_OF_BOTH].map(str::as_bytes);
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
