//! The format of an entry: the payload of one proposal in the log of a shard.
//!
//! An entry holds the commands of many connections, with one shared time and seed. The leader encodes it once at
//! sealing, and every replica decodes it at apply. The commands are RESP arrays as the clients sent them, so the log of
//! a shard reads like an append-only file.
//!
//! ```text
//! header, 32 bytes, integers little-endian
//!   0  u8   format version: the oldest one that can express everything in the entry
//!   1  u8   kind: 0 commands, 1 settings, 2 fence; version >= 2: 3 functions; version >= 3: 4 users,
//!           5 slot migration, 13 import, 20 feed; version >= 7: 6 evaluated commands, 7 a part of their effects,
//!           8 check
//!   2  u8   0, or in version 2: how many databases scripts may use, if clients may not use all 16
//!   3  u8   0, or in version 4: 1 if the entry ends with a trailer
//!   4  u64  now_ms, the leader's clock, never less than in an earlier entry
//!  12  u64  seed of the entry's randomness
//!  20  u64  sequence number, from 0 in each leadership
//!  28  u32  number of items
//! items
//!   u8 0  a command:      u8 head, RESP array
//!   u8 1  a transaction:  u16 preconditions, u32 commands,
//!                         then each precondition: u8 database, u8 1 if present, u64 revision, u32 length, key,
//!                         then each command: u8 head, RESP array
//!   u8 5  version >= 5, closes a request of a proxy (exactly_once.rs): its id
//!   u8 6  version >= 6, a step of a transaction across shards (transaction/step.rs): u32 length, the step
//!   u8 7  kind 6, an evaluated command or transaction: u64 number of its effects, u32 length, and with a tag the reply
//!         to store, unless that is too long
//!   tag: in version >= 5, a command or a transaction of a request follows one of these
//!         u8 2 | request id | u8 1 for RESP3 | u32 index in the request
//!         u8 3: the command that follows the last one with tag 2 or 3 in its request
//!         u8 4 | request id | u8 1 for RESP3: a blocking command
//!   head: the database. Version 2 adds 128 to it if the command is an EVAL that has the hash of its script in place of the
//!         script, and 64 or 32 if a script's commands that add data are refused: the disk or the memory is full. Version 3
//!         adds 16 if the ACL rules of a restricted user follow the arguments (scripts/callers.rs)
//! settings (kind 1): each item is an RESP array of a name and a value
//! fence (kind 2): each item is an RESP array, a change of the slots that the shard serves (fence.rs)
//! functions (kind 3): one RESP array with a version and all libraries of functions (scripts.rs); in version >= 7 also
//!         with their manifests (evaluation/libraries.rs)
//! users (kind 4): one RESP array with a version and all ACL users (state/users.rs)
//! slot migration (kind 5): one step of a slot migration (slot_migration.rs)
//! import (kind 13): an RESP array with the state of the import (import.rs), then commands as in kind 0, which are the items
//! feed (kind 20): one RESP array (feed.rs)
//! check (kind 8): one RESP array (check/record.rs)
//! trailer, after the items of an entry with scripts: their inputs (scripts/inputs.rs), then u32 length of the inputs
//! trailer of kinds 6 and 7: effects (entry/effects.rs), then u32 length
//! ```
//!
//! Version 4 adds the trailer, and changes the semantics of some commands (`semantics.rs` in the `commands` crate). The
//! leader writes version 4 only if all members of the group can read it. It does so for entries with such commands,
//! scripts, functions, imported data or migrated keys.
//!
//! Version 5 adds the requests of proxies. Its transactions also need the slots of their watched keys to be served.
//!
//! Version 6 adds transactions across shards. In a cluster, its scripts with a tag may use all slots of the shard and all
//! databases, and are undone if they need another shard.
//!
//! Version 7 has no scripts, but their effects (`evaluation.rs`). Evaluated items come before the other items.
//! Its change feed corrects values (`state_machine/corrections.rs`), so it also takes the commands of version 4.
//! Its commands of modules have corrected results (`semantics.rs` in the `commands` crate).
//! Imports are written in version 7 too. Their SWAPDB then keeps expired keys.
//!
//! The deletions of evicted keys form an entry of their own. Deletions need no randomness, so the seed
//! [`EVICTION_SEED`] marks such an entry. Each item is a transaction of one DEL, with the key's revision as the
//! precondition. So Cairn 0.1.0 can read these entries too.
//!
//! An entry without items and with [`FORK_SEED`] begins a server's new history, after a recovery or a restore. Only
//! backups read it.
//!
//! A replica that cannot read an entry stops ([`EntryError`]); it never guesses.

pub(crate) mod effects;
pub(crate) mod item_id;
pub(crate) mod keys;

use keyspace::{DATABASE_COUNT, Semantics, WatchMark};
use resp::{ArgumentRanges, Arguments, Protocol};

use crate::exactly_once::{RequestId, RequestTag};
pub use crate::precondition::Precondition;
use crate::refusals::{MISCONF, OOM};

/// The length of the header.
pub(crate) const HEADER_BYTES: usize = 32;

/// The first entry format, which Cairn 0.1.0 reads.
pub const FIRST_ENTRY_FORMAT: u8 = 1;
/// The newest entry format that this version reads.
pub const NEWEST_ENTRY_FORMAT: u8 = 7;
/// The first entry format with commands that run scripts.
pub const SCRIPTS_FORMAT: u8 = 2;
/// The first entry format that can hold imported data.
pub const IMPORT_FORMAT: u8 = 3;
/// The first entry format with slot migrations.
pub const SLOT_MIGRATION_FORMAT: u8 = 3;
/// The first entry format with a change feed.
pub const FEED_FORMAT: u8 = 3;
/// The first entry format with users, and with scripts of restricted users.
pub const USERS_FORMAT: u8 = 3;
/// The first entry format whose commands run with [`Semantics::V2`].
pub const SEMANTICS_FORMAT: u8 = 4;
/// The first entry format with the request ids of proxies.
pub const REQUESTS_FORMAT: u8 = 5;
/// The first entry format with transactions across shards.
pub const TRANSACTIONS_FORMAT: u8 = 6;
/// The first entry format with the effects of scripts in place of the scripts.
pub const EFFECTS_FORMAT: u8 = 7;
/// The first entry format in which a change feed can continue under another id.
pub const FEED_FORK_FORMAT: u8 = 7;
/// The first entry format with checks.
pub const CHECK_FORMAT: u8 = 7;
/// The first format whose `maxmemory-policy` may be `volatile-lrm` or `allkeys-lrm`.
pub const LRM_FORMAT: u8 = 7;
/// The first format with the settings `maxmemory-counts-indexes`, `bf-*`, `cf-*` and `ts-*`.
pub const NEW_SETTINGS_FORMAT: u8 = 7;
/// The first entry format whose commands run with [`Semantics::V3`], and whose change feed corrects the values that
/// Redis computes differently.
pub const CORRECTIONS_FORMAT: u8 = 7;

/// The most expired keys that are removed before the commands of one entry. Later entries remove the rest.
pub(crate) const EXPIRED_KEYS_PER_ENTRY: usize = 64;

/// The number of databases of a keyspace.
pub(crate) const ALL_DATABASES: u8 = DATABASE_COUNT as u8;

/// The random seed that marks an entry of evictions. Any other entry draws this seed with a chance of one in 2^64.
pub(crate) const EVICTION_SEED: u64 = 0xe71c_7104_5eed_0001;
/// The random seed that marks the first entry of a new history.
const FORK_SEED: u64 = 0xf02c_7104_5eed_0002;

/// The offset of the header byte that says whether there is a trailer.
const HAS_TRAILER_AT: usize = 3;

const ITEM_COMMAND: u8 = 0;
const ITEM_TRANSACTION: u8 = 1;
const TAG_REQUEST: u8 = 2;
const TAG_NEXT: u8 = 3;
const TAG_BLOCKING: u8 = 4;
const ITEM_CLOSE: u8 = 5;
const ITEM_STEP: u8 = 6;
const ITEM_EVALUATED: u8 = 7;

/// The byte that precedes a command: its database and flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandHead {
    pub(crate) database: u8,
    /// The command is an EVAL that carries the hash of its script instead of the body.
    pub(crate) by_hash: bool,
    /// The ACL rules of the calling user follow the command's arguments.
    pub(crate) has_rules: bool,
    /// Whether the disk or the memory is too full for a script to add data.
    pub(crate) shortage: Shortage,
}

/// Why a script's commands that add data are refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shortage {
    /// There is no shortage: the commands are accepted.
    #[default]
    None,
    /// The disk is nearly full.
    Disk,
    /// The shard is at its memory limit.
    Memory,
}

impl Shortage {
    /// The error for a command that adds data during this shortage.
    pub(crate) const fn refusal(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Disk => Some(MISCONF),
            Self::Memory => Some(OOM),
        }
    }
}

const BY_HASH: u8 = 128;
const LACKS_DISK: u8 = 64;
const LACKS_MEMORY: u8 = 32;
const HAS_RULES: u8 = 16;

impl CommandHead {
    /// Creates the head of an ordinary command: only the database, and no script flags.
    pub(crate) const fn of(database: u8) -> Self {
        Self { database, by_hash: false, has_rules: false, shortage: Shortage::None }
    }

    pub(crate) const fn to_byte(self) -> u8 {
        let shortage = match self.shortage {
            Shortage::None => 0,
            Shortage::Disk => LACKS_DISK,
            Shortage::Memory => LACKS_MEMORY,
        };
        let (by_hash, has_rules) = (if self.by_hash { BY_HASH } else { 0 }, if self.has_rules { HAS_RULES } else { 0 });
        self.database | shortage | by_hash | has_rules
    }

    const fn of_byte(byte: u8) -> Self {
        Self {
            database: byte & !(BY_HASH | LACKS_DISK | LACKS_MEMORY | HAS_RULES),
            by_hash: byte & BY_HASH != 0,
            has_rules: byte & HAS_RULES != 0,
            shortage: match (byte & LACKS_DISK, byte & LACKS_MEMORY) {
                (0, 0) => Shortage::None,
                (0, _) => Shortage::Memory,
                _ => Shortage::Disk,
            },
        }
    }
}

/// What an entry contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum EntryKind {
    #[default]
    /// Commands of clients. An entry with no commands is a *tick*: it only advances the shard's clock.
    Commands,
    /// Commands of clients, of which the leader has evaluated the first ones.
    Evaluated,
    /// A part of the effects of the next [`Self::Evaluated`] entry.
    EffectsPart,
    /// Settings of the shard: names and values of directives.
    Settings,
    /// Changes of the slots that the shard serves.
    Fence,
    /// A replacement of all function libraries.
    Functions,
    /// Data imported from Redis files or from a running server.
    Import,
    /// A step of a slot migration.
    SlotMigrations,
    /// A replacement of all ACL users.
    Users,
    /// A record that the change feed has a consumer.
    Feed,
    /// The beginning or the result of a comparison of the replicas.
    Check,
}

/// The header, with the context that all commands of an entry share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) version: u8,
    pub(crate) kind: EntryKind,
    pub(crate) now_ms: u64,
    pub(crate) seed: u64,
    pub(crate) sequence: u64,
    pub(crate) items: u32,
    /// How many databases the entry's scripts may use.
    pub(crate) databases: u8,
}

impl Header {
    /// The semantics of the entry's commands.
    pub(crate) const fn semantics(&self) -> Semantics {
        match self.version {
            CORRECTIONS_FORMAT.. => Semantics::V3,
            SEMANTICS_FORMAT.. => Semantics::V2,
            _ => Semantics::V1,
        }
    }

    /// Whether the entry deletes keys that the leader has evicted.
    pub(crate) fn is_eviction(&self) -> bool {
        self.kind == EntryKind::Commands && self.seed == EVICTION_SEED
    }
}

/// Why an entry cannot be applied. The process prints this error and stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryError {
    /// A newer version of Cairn wrote the entry. Holds the entry's format and the newest format that this version
    /// reads.
    Newer(u8, u8),
    /// The entry is corrupt: no version of Cairn writes such bytes.
    Malformed(&'static str),
}

impl std::fmt::Display for EntryError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Newer(version, known) => write!(
                f,
                "the log holds an entry of format {version}, this version reads up to {known}: start a newer cairn-server"
            ),
            Self::Malformed(what) => write!(f, "the log holds an entry that cannot be read: {what}"),
        }
    }
}

/// Begins an entry with space for the header, which [`seal`] fills in.
pub(crate) fn begin(bytes: &mut Vec<u8>) {
    bytes.clear();
    bytes.resize(HEADER_BYTES, 0);
}

/// Writes the header into the space that [`begin`] left.
pub(crate) fn seal(bytes: &mut [u8], header: Header) {
    assert!(bytes.len() >= HEADER_BYTES, "an entry begins with its header");
    bytes[0] = header.version;
    bytes[1] = match header.kind {
        EntryKind::Commands => 0,
        EntryKind::Settings => 1,
        EntryKind::Fence => 2,
        EntryKind::Functions => 3,
        EntryKind::Import => 13,
        EntryKind::SlotMigrations => 5,
        EntryKind::Users => 4,
        EntryKind::Evaluated => 6,
        EntryKind::EffectsPart => 7,
        EntryKind::Check => 8,
        EntryKind::Feed => 20,
    };
    bytes[2..4].copy_from_slice(&[if header.databases < ALL_DATABASES { header.databases } else { 0 }, 0]);
    bytes[4..12].copy_from_slice(&header.now_ms.to_le_bytes());
    bytes[12..20].copy_from_slice(&header.seed.to_le_bytes());
    bytes[20..28].copy_from_slice(&header.sequence.to_le_bytes());
    bytes[28..32].copy_from_slice(&header.items.to_le_bytes());
}

/// Appends the pieces of a trailer to a sealed entry.
pub(crate) fn put_trailer(bytes: &mut Vec<u8>, pieces: &[&[u8]]) {
    let length = pieces.iter().map(|piece| piece.len()).sum::<usize>();
    bytes[HAS_TRAILER_AT] = 1;
    bytes.reserve_exact(length + size_of::<u32>());
    pieces.iter().for_each(|piece| bytes.extend_from_slice(piece));
    bytes.extend_from_slice(&u32::try_from(length).expect("a trailer is bounded").to_le_bytes());
}

/// Splits an entry into its main part (header and commands) and its optional trailer.
pub(crate) fn split_trailer(bytes: &[u8]) -> Result<(&[u8], Option<&[u8]>), EntryError> {
    if bytes.get(HAS_TRAILER_AT) != Some(&1) {
        return Ok((bytes, None));
    }
    let parts = bytes.split_last_chunk().and_then(|(rest, length)| {
        let start = rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?;
        (start >= HEADER_BYTES).then(|| (&rest[..start], Some(&rest[start..])))
    });
    parts.ok_or(EntryError::Malformed("its trailer is cut off"))
}

/// Appends one command; `raw` is its complete RESP array.
pub(crate) fn put_command(bytes: &mut Vec<u8>, head: CommandHead, raw: &[u8]) {
    bytes.extend_from_slice(&[ITEM_COMMAND, head.to_byte()]);
    bytes.extend_from_slice(raw);
}

/// Appends the tag that makes the next command or transaction a part of a request.
pub(crate) fn put_tag(bytes: &mut Vec<u8>, tag: RequestTag) {
    bytes.push(if tag.may_block { TAG_BLOCKING } else { TAG_REQUEST });
    bytes.extend_from_slice(&tag.id.to_bytes());
    bytes.push(u8::from(tag.protocol == Protocol::Resp3));
    if !tag.may_block {
        bytes.extend_from_slice(&tag.index.to_le_bytes());
    }
}

/// Appends the short tag for the command that follows the last tagged one in its request.
pub(crate) fn put_next_tag(bytes: &mut Vec<u8>) {
    bytes.push(TAG_NEXT);
}

/// Appends an item that closes a request.
pub(crate) fn put_close(bytes: &mut Vec<u8>, id: RequestId) {
    bytes.push(ITEM_CLOSE);
    bytes.extend_from_slice(&id.to_bytes());
}

/// Appends an encoded step of a transaction across shards.
pub(crate) fn put_step(bytes: &mut Vec<u8>, step: &[u8]) {
    bytes.push(ITEM_STEP);
    put_counted(bytes, step);
}

/// Appends an evaluated command or transaction.
pub(crate) fn put_evaluated(bytes: &mut Vec<u8>, effects: u64, stored_reply: &[u8]) {
    bytes.push(ITEM_EVALUATED);
    bytes.extend_from_slice(&effects.to_le_bytes());
    put_counted(bytes, stored_reply);
}

fn put_counted(bytes: &mut Vec<u8>, counted: &[u8]) {
    bytes.extend_from_slice(&u32::try_from(counted.len()).expect("a command is bounded").to_le_bytes());
    bytes.extend_from_slice(counted);
}

/// Begins a transaction of `commands` commands. Append each of them with [`put_transaction_command`].
pub(crate) fn put_transaction(bytes: &mut Vec<u8>, preconditions: &[Precondition], commands: u32) {
    bytes.push(ITEM_TRANSACTION);
    let count = u16::try_from(preconditions.len()).expect("WATCH is bounded to 65535 keys a session");
    bytes.extend_from_slice(&count.to_le_bytes());
    bytes.extend_from_slice(&commands.to_le_bytes());
    for condition in preconditions {
        bytes.extend_from_slice(&[condition.database, u8::from(condition.mark.present)]);
        bytes.extend_from_slice(&condition.mark.revision.to_le_bytes());
        let length = u32::try_from(condition.key.len()).expect("a key is at most 512 MiB");
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(&condition.key);
    }
}

/// Appends the next command of the transaction.
pub(crate) fn put_transaction_command(bytes: &mut Vec<u8>, head: CommandHead, raw: &[u8]) {
    bytes.push(head.to_byte());
    bytes.extend_from_slice(raw);
}

/// Decodes a log entry, one item (a command or a transaction) at a time.
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The entry's trailer, which holds the time and the subscriber counts for its scripts.
    pub(crate) trailer: Option<&'a [u8]>,
    /// The tag of the last command that does not block. A short tag continues it.
    last_tag: Option<RequestTag>,
    ranges: &'a mut ArgumentRanges,
}

/// The start of the next command or transaction in an entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item<'a> {
    /// One command follows. Read it with [`Reader::command`].
    Command,
    /// A transaction with these preconditions follows. Read it by calling [`Reader::command`] `commands` times.
    Transaction { preconditions: Vec<PreconditionRef<'a>>, commands: u32 },
    /// Closes this request. No command follows.
    Close(RequestId),
    /// An encoded step of a transaction across shards. No command follows.
    Step(&'a [u8]),
    /// An evaluated command or transaction, with the number of its effects. No command follows.
    Evaluated { effects: u64, stored_reply: &'a [u8] },
}

impl Item<'_> {
    /// How many commands follow.
    pub(crate) const fn commands(&self) -> u32 {
        match self {
            Self::Command => 1,
            Self::Transaction { commands, .. } => *commands,
            Self::Close(_) | Self::Step(_) | Self::Evaluated { .. } => 0,
        }
    }
}

/// A precondition, borrowed from the entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PreconditionRef<'a> {
    pub(crate) database: u8,
    pub(crate) key: &'a [u8],
    pub(crate) mark: WatchMark,
}

impl<'a> Reader<'a> {
    /// Reads the header. `ranges` is scratch memory that is reused from entry to entry.
    pub(crate) fn open(bytes: &'a [u8], ranges: &'a mut ArgumentRanges) -> Result<(Header, Self), EntryError> {
        let header = read_header(bytes)?;
        let (bytes, trailer) = split_trailer(bytes)?;
        Ok((header, Self { bytes, at: HEADER_BYTES, trailer, last_tag: None, ranges }))
    }

    /// Creates a reader for the body of an entry, without a header.
    pub(crate) fn of_items(items: &'a [u8], ranges: &'a mut ArgumentRanges) -> Self {
        Self { bytes: items, at: 0, trailer: None, last_tag: None, ranges }
    }

    /// Whether a single command comes next, as opposed to a transaction.
    pub(crate) fn is_at_command(&self) -> bool {
        self.rest().get(self.tag_bytes()) == Some(&ITEM_COMMAND)
    }

    /// Whether an evaluated item comes next.
    pub(crate) fn is_at_evaluated(&self) -> bool {
        self.rest().get(self.tag_bytes()) == Some(&ITEM_EVALUATED)
    }

    /// The length of the next item's tag; 0 if the item has none.
    fn tag_bytes(&self) -> usize {
        match self.rest().first() {
            Some(&TAG_REQUEST) => 1 + RequestId::BYTES + 1 + 4,
            Some(&TAG_NEXT) => 1,
            Some(&TAG_BLOCKING) => 1 + RequestId::BYTES + 1,
            _ => 0,
        }
    }

    /// Reads the tag of the next item, if the item belongs to a request.
    pub(crate) fn tag(&mut self) -> Result<Option<RequestTag>, EntryError> {
        if self.tag_bytes() == 0 {
            return Ok(None);
        }
        let [kind] = self.take()?;
        let tag = if kind == TAG_NEXT {
            self.last_tag.ok_or(EntryError::Malformed("a command that continues no request"))?.next()
        } else {
            let id = RequestId::from_bytes(self.take()?);
            let protocol = if self.take()? == [1] { Protocol::Resp3 } else { Protocol::Resp2 };
            if kind == TAG_BLOCKING {
                return Ok(Some(RequestTag::of_blocking(id, protocol)));
            }
            RequestTag { id, protocol, index: u32::from_le_bytes(self.take()?), may_block: false }
        };
        self.last_tag = Some(tag);
        Ok(Some(tag))
    }

    /// Skips the next item with its commands.
    pub(crate) fn skip_item(&mut self) -> Result<(), EntryError> {
        (0..self.item()?.commands()).try_for_each(|_| self.command().map(drop))
    }

    /// Reads the start of the next item. Skips its tag, unless [`Self::tag`] has read that.
    pub(crate) fn item(&mut self) -> Result<Item<'a>, EntryError> {
        self.at += self.tag_bytes();
        match self.take::<1>()?[0] {
            ITEM_CLOSE => Ok(Item::Close(RequestId::from_bytes(self.take()?))),
            ITEM_STEP => Ok(Item::Step(self.take_counted()?)),
            ITEM_EVALUATED => {
                Ok(Item::Evaluated { effects: u64::from_le_bytes(self.take()?), stored_reply: self.take_counted()? })
            }
            ITEM_COMMAND => Ok(Item::Command),
            ITEM_TRANSACTION => {
                let conditions = u16::from_le_bytes(self.take()?);
                let commands = u32::from_le_bytes(self.take()?);
                let preconditions = (0..conditions).map(|_| self.precondition()).collect::<Result<_, _>>()?;
                Ok(Item::Transaction { preconditions, commands })
            }
            _ => Err(EntryError::Malformed("an item of an unknown kind")),
        }
    }

    /// Whether the next command or transaction has at most `arguments` arguments in total. Stops scanning at that
    /// limit.
    pub(crate) fn has_at_most(&self, arguments: usize) -> bool {
        let mut ranges = ArgumentRanges::default();
        let mut ahead = self.fork(&mut ranges);
        let Ok(commands) = ahead.item().map(|item| item.commands()) else { return false };
        let mut left = arguments;
        (0..commands).all(|_| {
            let rest = ahead.argument_count().and_then(|count| left.checked_sub(count));
            left = rest.unwrap_or(0);
            rest.is_some() && ahead.command().is_ok()
        })
    }

    /// How many arguments the next command has, without reading them.
    fn argument_count(&self) -> Option<usize> {
        let [_, b'*', rest @ ..] = self.rest() else { return None };
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        std::str::from_utf8(&rest[..digits]).ok()?.parse().ok()
    }

    /// The bytes that were not read yet.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    /// Creates a second reader at the same position, with scratch memory of its own.
    pub(crate) fn fork<'b>(&self, ranges: &'b mut ArgumentRanges) -> Reader<'b>
    where
        'a: 'b,
    {
        Reader { bytes: self.bytes, at: self.at, trailer: self.trailer, last_tag: self.last_tag, ranges }
    }

    /// Reads the next command: its database and flags, and its arguments.
    pub(crate) fn command(&mut self) -> Result<(CommandHead, Arguments<'_>), EntryError> {
        let [head] = self.take::<1>()?;
        let arguments = self.array()?;
        Ok((CommandHead::of_byte(head), arguments))
    }

    /// Reads a bare RESP array, with no `CommandHead` byte in front. Entries of settings, for example, consist of such
    /// arrays.
    pub(crate) fn array(&mut self) -> Result<Arguments<'_>, EntryError> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let arguments = resp::parse_stored(rest, self.ranges)
            .map_err(|_| EntryError::Malformed("a command that is no RESP array"))?;
        self.at += arguments.raw().len();
        Ok(arguments)
    }

    fn precondition(&mut self) -> Result<PreconditionRef<'a>, EntryError> {
        let [database, present] = self.take::<2>()?;
        let revision = u64::from_le_bytes(self.take()?);
        Ok(PreconditionRef { database, key: self.take_counted()?, mark: WatchMark { present: present == 1, revision } })
    }

    /// Reads a length, and that many bytes.
    fn take_counted(&mut self) -> Result<&'a [u8], EntryError> {
        let length = u32::from_le_bytes(self.take()?) as usize;
        let bytes = self.bytes.get(self.at..self.at + length).ok_or(EntryError::Malformed("it is cut off"))?;
        self.at += length;
        Ok(bytes)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], EntryError> {
        let piece = self.bytes.get(self.at..self.at + N).ok_or(EntryError::Malformed("it is cut off"))?;
        self.at += N;
        Ok(piece.try_into().expect("the slice has the length that was asked for"))
    }
}

fn read_header(bytes: &[u8]) -> Result<Header, EntryError> {
    let version = *bytes.first().ok_or(EntryError::Malformed("it is empty"))?;
    if version == 0 || bytes.len() < HEADER_BYTES {
        return Err(EntryError::Malformed("its header is cut off"));
    }
    let word = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    let are_flags_known = bytes[HAS_TRAILER_AT] <= u8::from(version >= SEMANTICS_FORMAT);
    let databases = match (bytes[2], are_flags_known) {
        (0, true) => ALL_DATABASES,
        (databases, true) if version >= SCRIPTS_FORMAT && databases < ALL_DATABASES => databases,
        _ => return Err(EntryError::Malformed("flags that this version does not know")),
    };
    Ok(Header {
        version,
        kind: match bytes[1] {
            0 => EntryKind::Commands,
            1 => EntryKind::Settings,
            2 => EntryKind::Fence,
            3 => EntryKind::Functions,
            13 => EntryKind::Import,
            5 => EntryKind::SlotMigrations,
            4 => EntryKind::Users,
            6 => EntryKind::Evaluated,
            7 => EntryKind::EffectsPart,
            8 => EntryKind::Check,
            20 => EntryKind::Feed,
            _ => return Err(EntryError::Malformed("a kind that this version does not know")),
        },
        now_ms: word(4),
        seed: word(12),
        sequence: word(20),
        items: u32::from_le_bytes(bytes[28..32].try_into().expect("four bytes")),
        databases,
    })
}

/// Reads the timestamp of an entry, in ms since 1970. Returns `None` for Raft's internal entries, which are empty or
/// begin with a byte that is not a format version.
pub fn entry_time_ms(payload: &[u8]) -> Option<u64> {
    payload.first().filter(|version| **version < u8::MAX)?;
    Some(u64::from_le_bytes(*payload.get(4..HEADER_BYTES)?.first_chunk()?))
}

/// Whether an entry may change keys. One that cannot be read may.
pub(crate) fn may_change_keys(payload: &[u8]) -> bool {
    use EntryKind::{Check, Feed, Fence, Functions, Settings, Users};
    let has_no_keys = |header: Header| {
        header.items == 0 || matches!(header.kind, Settings | Fence | Functions | Users | Feed | Check)
    };
    entry_time_ms(payload).is_some() && !read_header(payload).is_ok_and(has_no_keys)
}

/// Builds the entry with which a new history begins. It must be the first entry of its term.
pub fn fork_entry(now_ms: u64) -> Vec<u8> {
    let mut payload = Vec::new();
    begin(&mut payload);
    let header = Header {
        version: FIRST_ENTRY_FORMAT,
        kind: EntryKind::Commands,
        now_ms,
        seed: FORK_SEED,
        sequence: 0,
        items: 0,
        databases: ALL_DATABASES,
    };
    seal(&mut payload, header);
    payload
}

/// Whether [`fork_entry`] has built this entry.
pub fn is_fork_entry(payload: &[u8]) -> bool {
    entry_time_ms(payload).is_some_and(|time_ms| payload == fork_entry(time_ms))
}

#[cfg(test)]
mod tests;
