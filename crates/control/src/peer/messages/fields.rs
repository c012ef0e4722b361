//! Writes and reads the fields of messages. The node's manifest and the file `notes` use the same fields.
//!
//! ```text
//! u8 0xfe | u8 version | fields: integers big-endian, texts u16 length + bytes
//! ```

use bytes::Bytes;
use raft::{GroupId, LogId, Member, NodeId, ReplicaId};

use super::Identity;

/// The first byte of every control plane message. No Raft message begins with this byte.
pub(crate) const MARK: u8 = 0xfe;
/// The most initial voters in a message. A group has few; a higher count means that the message is damaged.
const MEMBERS_MAX: usize = 64;

/// Writes fields one after the other.
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    pub(crate) fn versioned(version: u8) -> Self {
        Self(vec![MARK, version])
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Writes raw bytes, without a length prefix.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn group(&mut self, group: GroupId) {
        self.0.extend_from_slice(&group.0.to_be_bytes());
    }

    pub(crate) fn text(&mut self, text: &str) {
        let prefix = &text.as_bytes()[..text.len().min(usize::from(u16::MAX))];
        let length = u16::try_from(prefix.len()).expect("it was cut");
        self.0.extend_from_slice(&length.to_be_bytes());
        self.0.extend_from_slice(prefix);
    }

    /// Writes a flag, and then the value if there is one.
    pub(crate) fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.u8(u8::from(value.is_some()));
        if let Some(value) = value {
            write(self, value);
        }
    }

    pub(crate) fn member(&mut self, member: &Member) {
        self.u64(member.replica.0);
        self.0.extend_from_slice(&member.node.0);
        self.text(&member.peer_address);
        self.text(&member.stored_client_address());
    }

    pub(crate) fn log_id(&mut self, id: LogId) {
        self.u64(id.term);
        self.u64(id.index);
    }

    pub(crate) fn identity(&mut self, identity: &Identity) {
        self.group(identity.group);
        self.u64(identity.replica.0);
        identity.hash_key.iter().for_each(|&word| self.u64(word));
        self.u8(u8::try_from(identity.initial_voters.len()).expect("a group has few founders"));
        identity.initial_voters.iter().for_each(|member| self.member(member));
    }
}

/// Reads fields one after the other. Returns `None` for bytes that no [`Writer`] has written.
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn versioned(bytes: &'a [u8], version: u8) -> Option<Self> {
        bytes.strip_prefix(&[MARK, version]).map(Self)
    }

    /// Reads a boolean: a byte that must be 0 or 1.
    pub(crate) fn flag(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*head)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    pub(crate) fn group(&mut self) -> Option<GroupId> {
        self.array().map(|bytes| GroupId(u128::from_be_bytes(bytes)))
    }

    pub(crate) fn text(&mut self) -> Option<String> {
        let length = usize::from(u16::from_be_bytes(self.array()?));
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }

    /// Reads bytes that follow their length as a u64.
    pub(crate) fn sized_bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.u64()?).ok()?;
        self.0.split_off(..length)
    }

    /// Reads what [`Writer::optional`] has written.
    #[expect(clippy::option_option, reason = "the outer one is the failure of every method here")]
    pub(crate) fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { read(self).map(Some) } else { Some(None) }
    }

    /// Reads a u16 count, and then that many items.
    pub(crate) fn list<T, C: FromIterator<T>>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<C> {
        (0..self.u16()?).map(|_| read(self)).collect()
    }

    pub(crate) fn member(&mut self) -> Option<Member> {
        let replica = ReplicaId(self.u64()?);
        let node = NodeId(self.array()?);
        Some(Member::from_stored(replica, node, self.text()?, &self.text()?))
    }

    pub(crate) fn identity(&mut self) -> Option<Identity> {
        let group = self.group()?;
        let replica = ReplicaId(self.u64()?);
        let hash_key = [self.u64()?, self.u64()?];
        let count = usize::from(self.u8()?);
        if count > MEMBERS_MAX {
            return None;
        }
        let initial_voters = (0..count).map(|_| self.member()).collect::<Option<_>>()?;
        Some(Identity { group, replica, hash_key, initial_voters })
    }

    pub(crate) fn log_id(&mut self) -> Option<LogId> {
        Some(LogId { term: self.u64()?, index: self.u64()? })
    }

    /// Reads all remaining bytes.
    pub(crate) fn rest(&mut self) -> Bytes {
        Bytes::copy_from_slice(std::mem::take(&mut self.0))
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.0.is_empty()
    }
}
