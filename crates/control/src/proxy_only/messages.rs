//! The polls of a proxy-only node, and their answers. Unless noted, they were added in message format 4.
//!
//! ```text
//! Class::Control, in Request::Watch and Answer::Report:
//!   watch     optional cluster | optional stamp | u64 users version | u64 modules version
//!   answer    u8 0 | text reason                                                      declined
//!             u8 1 | node | cluster | u8 in touch | stamp | optional table | optional modules | optional access
//!   modules   u64 version | u64 length | `ModuleTable`
//!   stamp     u64 routes | u64 access
//!   access    u64 users version | u16 databases | u16 count, texts name and value | shared values | users
//!
//! Class::Publish:
//!   fetch     u8 2 | cluster | optional u64 position            answer: u64 position | packed messages
//!   relay     u8 3 | cluster | packed messages                  answer: u8 1
//!   frontend  u8 4 | cluster | request of the frontend          answer: the frontend's (message format 5)
//!   leave     u8 5 | cluster                                    answer: empty; 0.3.0 ignores this request
//!   flush     u8 6 | cluster                                    answer: empty; 0.3.0 ignores this request
//! ```
//! An optional field is a flag, and then the field if the flag is 1. A member refuses a fetch or a relay with an empty
//! answer, as earlier releases do.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use config::{SharedValue, Users};
use raft::{GroupId, NodeId};
use shard::ModuleTable;

use crate::peer::messages::{Reader, Writer};
use crate::propagation::shared_settings::messages::{read_values, write_values};
use crate::proxy_only::table::RouteTable;
use crate::pubsub::broadcast::FOR_FRONTEND;
use crate::pubsub::packed::PackedMessages;

/// A member answers a poll after this time at the latest.
pub(crate) const POLL_WAIT: Duration = Duration::from_secs(2);
/// With `acl-strict`, a report lets a proxy serve for this long after its poll. That outlasts this poll and the next.
pub(crate) const PROXY_LEASE: Duration = Duration::from_secs(5);
/// The answer to an accepted relay.
pub(crate) const RELAYED: &[u8] = &[1];

const VERSION: u8 = 1;
const FETCH: u8 = 2;
const RELAY: u8 = 3;
const LEAVE: u8 = 5;
const FLUSH: u8 = 6;

/// Identifies the state of one member's process. Each number changes when its part of the [`Report`] may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) routes: u64,
    pub(crate) access: u64,
}

/// A long poll for routes and users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Watch {
    /// The proxy's cluster. `None` until the proxy has its first report, which a majority must confirm.
    pub(crate) cluster: Option<GroupId>,
    /// The stamp of this member's last report. The member answers when its stamp differs.
    pub(crate) seen: Option<Stamp>,
    /// The version of the ACL users that apply on the proxy.
    pub(crate) users_version: u64,
    /// The version of the functions whose modules the proxy knows.
    pub(crate) modules_version: u64,
}

/// A member's answer to a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    /// The member cannot serve the proxy, for this reason.
    Declined(String),
    Report(Report),
}

/// What a member knows. A part is `None` if the proxy has seen it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) node: NodeId,
    pub(crate) cluster: GroupId,
    /// False if the member has lost contact with the majority, so that its report may be stale.
    pub(crate) is_in_touch: bool,
    pub(crate) stamp: Stamp,
    pub(crate) table: Option<Arc<RouteTable>>,
    pub(crate) modules: Option<(u64, ModuleTable)>,
    pub(crate) access: Option<Arc<Access>>,
}

/// The users and settings that apply to a member's clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    /// The version of the shared users; 0 while they come from the member's files.
    pub(crate) users_version: u64,
    /// The users, with the member's `requirepass` as a password hash of `default`.
    pub(crate) users: Users,
    pub(crate) database_count: u16,
    /// The member's values of the directives that do not apply to a proxy, such as the settings of its shard.
    pub(crate) member_settings: Vec<(String, String)>,
    /// The values that proxy clients have set for all nodes.
    pub(crate) shared_values: Vec<SharedValue>,
}

impl Watch {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::versioned(VERSION);
        out.optional(self.cluster, Writer::group);
        out.optional(self.seen, write_stamp);
        out.u64(self.users_version);
        out.u64(self.modules_version);
        out.into_bytes().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut read = Reader::versioned(bytes, VERSION)?;
        let (cluster, seen) = (read.optional(Reader::group)?, read.optional(read_stamp)?);
        let message = Self { cluster, seen, users_version: read.u64()?, modules_version: read.u64()? };
        read.is_at_end().then_some(message)
    }
}

impl Watched {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::versioned(VERSION);
        match self {
            Self::Declined(why) => {
                out.u8(0);
                out.text(why);
            }
            Self::Report(report) => {
                out.u8(1);
                out.bytes(&report.node.0);
                out.group(report.cluster);
                out.u8(u8::from(report.is_in_touch));
                write_stamp(&mut out, report.stamp);
                out.optional(report.table.as_ref(), |out, table| table.write(out));
                out.optional(report.modules.as_ref(), write_modules);
                out.optional(report.access.as_ref(), |out, access| access.write(out));
            }
        }
        out.into_bytes().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut read = Reader::versioned(bytes, VERSION)?;
        let watched = match read.flag()? {
            false => Self::Declined(read.text()?),
            true => Self::Report(Report {
                node: NodeId(read.array()?),
                cluster: read.group()?,
                is_in_touch: read.flag()?,
                stamp: read_stamp(&mut read)?,
                table: read.optional(RouteTable::read)?.map(Arc::new),
                modules: read.optional(read_modules)?,
                access: read.optional(Access::read)?.map(Arc::new),
            }),
        };
        read.is_at_end().then_some(watched)
    }
}

impl Access {
    fn write(&self, out: &mut Writer) {
        out.u64(self.users_version);
        out.u16(self.database_count);
        out.u16(u16::try_from(self.member_settings.len()).expect("there are few directives"));
        for (name, value) in &self.member_settings {
            out.text(name);
            out.text(value);
        }
        write_values(out, &self.shared_values);
        out.bytes(&self.users.file());
    }

    fn read(read: &mut Reader<'_>) -> Option<Self> {
        let (users_version, database_count) = (read.u64()?, read.u16()?);
        let member_settings = read.list(|read| Some((read.text()?, read.text()?)))?;
        let shared_values = read_values(read)?;
        // A member always lists `default`. Without that line, `Users` would assume a `default` without a password.
        let users = Some(read.rest()).filter(|users| !users.is_empty())?;
        Some(Self { users_version, users: Users::stored(&users).ok()?, database_count, member_settings, shared_values })
    }
}

fn write_modules(out: &mut Writer, (version, modules): &(u64, ModuleTable)) {
    let encoded = modules.encode();
    out.u64(*version);
    out.u64(encoded.len() as u64);
    out.bytes(&encoded);
}

fn read_modules(read: &mut Reader<'_>) -> Option<(u64, ModuleTable)> {
    Some((read.u64()?, ModuleTable::decode(read.sized_bytes()?)?))
}

fn write_stamp(out: &mut Writer, stamp: Stamp) {
    out.u64(stamp.routes);
    out.u64(stamp.access);
}

fn read_stamp(read: &mut Reader<'_>) -> Option<Stamp> {
    Some(Stamp { routes: read.u64()?, access: read.u64()? })
}

/// A Pub/Sub request of a proxy.
#[derive(Clone, Debug)]
pub(crate) enum PubSubRequest {
    /// A long poll for the messages from this position of the member's feed on. `None` asks only for the position of
    /// the next message.
    Fetch(Option<u64>),
    /// Publish these messages as if your own clients had sent them.
    Relay(PackedMessages),
    /// A request for the member's frontend.
    ForFrontend(Bytes),
    /// The proxy fetches no more messages.
    Leave,
    /// Answer when the other nodes have the messages that were relayed so far.
    Flush,
}

impl PubSubRequest {
    pub(crate) fn encode(&self, cluster: GroupId) -> Bytes {
        let cluster = cluster.0.to_be_bytes();
        let parts: &[&[u8]] = match self {
            Self::Fetch(None) => &[&[FETCH], &cluster, &[0]],
            Self::Fetch(Some(position)) => &[&[FETCH], &cluster, &[1], &position.to_be_bytes()],
            Self::Relay(messages) => &[&[RELAY], &cluster, &messages.0],
            Self::ForFrontend(request) => &[&[FOR_FRONTEND], &cluster, request],
            Self::Leave => &[&[LEAVE], &cluster],
            Self::Flush => &[&[FLUSH], &cluster],
        };
        parts.concat().into()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<(GroupId, Self)> {
        let (kind, cluster) = (bytes.try_get_u8().ok()?, GroupId(bytes.try_get_u128().ok()?));
        let request = match (kind, &bytes[..]) {
            (FETCH, [0]) => Self::Fetch(None),
            (FETCH, [1, position @ ..]) => Self::Fetch(Some(u64::from_be_bytes(position.try_into().ok()?))),
            (RELAY, _) => Self::Relay(PackedMessages(bytes)),
            (FOR_FRONTEND, _) => Self::ForFrontend(bytes),
            (LEAVE, []) => Self::Leave,
            (FLUSH, []) => Self::Flush,
            _ => return None,
        };
        Some((cluster, request))
    }
}

/// The answer to a fetch.
pub(crate) struct Fetched {
    /// The position to ask for next.
    pub(crate) position: u64,
    pub(crate) messages: PackedMessages,
}

impl Fetched {
    pub(crate) fn encode(&self) -> Bytes {
        [&self.position.to_be_bytes()[..], &self.messages.0].concat().into()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        Some(Self { position: bytes.try_get_u64().ok()?, messages: PackedMessages(bytes) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy_only::table::tests::table;

    const STAMP: Stamp = Stamp { routes: 4, access: 5 };

    fn report(access: Option<Access>) -> Watched {
        let (table, access) = (Some(Arc::new(table(3, 100, 2, 1))), access.map(Arc::new));
        let (node, cluster) = (NodeId([1; 20]), GroupId(2));
        Watched::Report(Report {
            node,
            cluster,
            is_in_touch: true,
            stamp: STAMP,
            table,
            modules: Some((8, ModuleTable::default())),
            access,
        })
    }

    #[test]
    fn polls_and_answers_survive_encoding_and_truncation_is_detected() {
        for (cluster, seen) in [(None, None), (Some(GroupId(2)), Some(STAMP))] {
            let watch = Watch { cluster, seen, users_version: 6, modules_version: 7 };
            let bytes = watch.encode();
            assert_eq!(Watch::decode(&bytes), Some(watch));
            assert!((0..bytes.len()).all(|cut| Watch::decode(&bytes[..cut]).is_none()));
        }
        for watched in [Watched::Declined("no".to_owned()), report(None)] {
            let bytes = watched.encode();
            assert_eq!(Watched::decode(&bytes), Some(watched));
            assert!((0..bytes.len()).all(|cut| Watched::decode(&bytes[..cut]).is_none()));
        }
    }

    #[test]
    fn requirepass_travels_as_a_hash() {
        let users = Users::default().with_requirepass(b"sesame");
        let member_settings = vec![("maxmemory".to_owned(), "7".to_owned())];
        let bytes = report(Some(Access {
            users_version: 0,
            users,
            database_count: 16,
            member_settings,
            shared_values: Vec::new(),
        }))
        .encode();
        assert!(!bytes.windows(6).any(|window| window == b"sesame"));
        let Some(Watched::Report(Report { access: Some(access), .. })) = Watched::decode(&bytes) else { panic!() };
        // The proxy's own `requirepass` is empty, and must not remove the password.
        let users = access.users.with_requirepass(b"");
        assert!(!users.needs_no_login() && users.log_in(b"default", b"sesame").is_some());
    }
}
