//! A shard's part of a transaction: the keys that it has used, and the commands that have changed them.
//!
//! ```text
//! part        time u64 | read set | settings, 11 x u64 | list of (seed u64, operation)
//! read set    u8 0, list of (database u8, present u8, revision u64, key)  or  u8 1, revision of the keyspace u64
//!             Entry format 7 adds 2 to its first byte if the writes run with `Semantics::V3`,
//!             and 4 if the settings go on with the defaults of modules, 14 x u64
//! operation   database u8 | u8 1 for RESP3 | u8 1 in a script | u8 1 for a trial | optional event u8 | RESP array
//! ```

use bytes::Bytes;
use commands::{Flags, Handler, Spec};
use keyspace::{Context, EventClass, ModuleDefaults, PackedLimits, Semantics, Settings};
use resp::{ArgumentRanges, Arguments, Protocol};
use slot::Slot;

use super::KeySet;
use super::codec::{Field, take_database, take_field};
use crate::precondition::Precondition;

/// The events of the commands that move whole values between shards. An entry holds an index, so only append here.
const EVENTS: [(EventClass, &str); 15] = [
    (EventClass::Generic, "rename_from"),
    (EventClass::Generic, "rename_to"),
    (EventClass::Generic, "copy_to"),
    (EventClass::String, "set"),
    (EventClass::String, "pfadd"),
    (EventClass::List, "sortstore"),
    (EventClass::Set, "sinterstore"),
    (EventClass::Set, "sunionstore"),
    (EventClass::Set, "sdiffstore"),
    (EventClass::SortedSet, "zinterstore"),
    (EventClass::SortedSet, "zunionstore"),
    (EventClass::SortedSet, "zdiffstore"),
    (EventClass::SortedSet, "zrangestore"),
    (EventClass::SortedSet, "geosearchstore"),
    (EventClass::SortedSet, "georadiusstore"),
];

/// The keyspace event that a RESTORE or DEL reports instead of its own, because it stands for another command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventOverride(u8);

impl EventOverride {
    /// Finds the event with this name; `None` if no command that moves whole values reports it.
    pub fn named(name: &str) -> Option<Self> {
        (0..).zip(EVENTS).find(|(_, (_, known))| *known == name).map(|(index, _)| Self(index))
    }

    pub(crate) fn class_and_name(self) -> (EventClass, &'static str) {
        EVENTS[usize::from(self.0)]
    }
}

/// One command of a transaction, whose keys are all on one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The selected database.
    pub database: u8,
    /// The protocol of the reply.
    pub protocol: Protocol,
    /// Whether a script calls the command.
    pub is_in_script: bool,
    /// The command only shows what it would reply. Its changes are undone.
    pub is_trial: bool,
    /// The event to report in place of the command's own.
    pub event: Option<EventOverride>,
    /// The RESP array of the command.
    pub raw: Bytes,
}

impl Operation {
    /// Parses the command; `None` unless it is a read or write command.
    pub fn parse<'a>(&'a self, ranges: &'a mut ArgumentRanges) -> Option<(&'static Spec, Arguments<'a>)> {
        let arguments = resp::parse_stored(&self.raw, ranges).ok()?;
        let spec = commands::resolve(arguments).ok()?;
        matches!(spec.handler, Handler::Read(_) | Handler::Write(_)).then_some((spec, arguments))
    }
}

/// The state of the keys that a transaction has read or written, when it first used them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadSet {
    Keys(Vec<Precondition>),
    /// All keys, at this revision of the keyspace.
    All(u64),
}

/// What a transaction has done on one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The time at which the commands run, in ms since 1970.
    pub(crate) time_ms: u64,
    pub(crate) reads: ReadSet,
    /// The settings under which the commands run. The hash key is not encoded.
    pub(crate) settings: Settings,
    /// V2 or V3. A prepared part keeps it, whatever the format of the entry with its FINISH is.
    pub(crate) semantics: Semantics,
    /// The commands that have changed a key, each with its seed.
    pub(crate) writes: Vec<(u64, Operation)>,
}

impl Part {
    /// The context in which a command of the part runs.
    pub(crate) fn context(&self, operation: &Operation, seed: u64) -> Context {
        let mut context = Context::of_entry(usize::from(operation.database), self.time_ms, seed);
        context.is_in_script = operation.is_in_script;
        context.semantics = self.semantics;
        context
    }

    /// The keys that the part locks.
    pub fn keys(&self) -> KeySet {
        match &self.reads {
            ReadSet::Keys(keys) => KeySet::Named(keys.iter().map(|read| Bytes::copy_from_slice(&read.key)).collect()),
            ReadSet::All(_) => KeySet::All,
        }
    }

    /// Whether any write may add data.
    pub fn adds_data(&self) -> bool {
        let mut ranges = ArgumentRanges::default();
        let mut writes = self.writes.iter();
        writes.any(|(_, write)| write.parse(&mut ranges).is_some_and(|(spec, _)| spec.flags.contains(Flags::DENYOOM)))
    }

    /// Whether any key is in a slot for which `is_one` is true.
    pub fn uses_slot(&self, is_one: impl Fn(Slot) -> bool) -> bool {
        match &self.reads {
            ReadSet::Keys(keys) => keys.iter().any(|read| is_one(Slot::of_key(&read.key))),
            ReadSet::All(_) => Slot::all().any(is_one),
        }
    }
}

impl Field for Operation {
    fn put(&self, out: &mut Vec<u8>) {
        self.database.put(out);
        [self.protocol == Protocol::Resp3, self.is_in_script, self.is_trial].iter().for_each(|flag| flag.put(out));
        self.event.map(|event| event.0).put(out);
        self.raw.put(out);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        let database = take_database(rest)?;
        let protocol = if take_field(rest)? { Protocol::Resp3 } else { Protocol::Resp2 };
        let (is_in_script, is_trial) = take_field(rest)?;
        let event = Option::<u8>::take_from(rest)?.map(EventOverride);
        event.is_none_or(|event| usize::from(event.0) < EVENTS.len()).then_some(())?;
        Some(Self { database, protocol, is_in_script, is_trial, event, raw: take_field(rest)? })
    }
}

impl Field for Part {
    fn put(&self, out: &mut Vec<u8>) {
        self.time_ms.put(out);
        let has_defaults = self.settings.modules != ModuleDefaults::OF_REDIS;
        let flags =
            [matches!(self.reads, ReadSet::All(_)), self.semantics == Semantics::V3, has_defaults].map(u8::from);
        (flags[0] + 2 * flags[1] + 4 * flags[2]).put(out);
        match &self.reads {
            ReadSet::Keys(keys) => keys.put(out),
            ReadSet::All(revision) => revision.put(out),
        }
        put_settings(&self.settings, out);
        if has_defaults {
            self.settings.modules.to_numbers().iter().for_each(|number| number.put(out));
        }
        self.writes.put(out);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        let (time_ms, kind @ 0..=7_u8) = take_field(rest)? else { return None };
        let is_all = kind & 1 != 0;
        let semantics = if kind & 2 == 0 { Semantics::V2 } else { Semantics::V3 };
        let reads = if is_all { ReadSet::All(take_field(rest)?) } else { ReadSet::Keys(take_field(rest)?) };
        let mut settings = take_settings(rest)?;
        if kind & 4 != 0 {
            settings.modules = ModuleDefaults::from_numbers(|| u64::take_from(rest))?;
        }
        Some(Self { time_ms, reads, settings, semantics, writes: take_field(rest)? })
    }
}

fn put_settings(settings: &Settings, out: &mut Vec<u8>) {
    let Settings {
        hash_key: _,
        modules: _,
        hash,
        set,
        sorted_set,
        set_integers_max,
        stream_chunk_bytes_max,
        stream_chunk_entries_max,
        hyperloglog_sparse_bytes_max,
        list_packed_size,
    } = *settings;
    let packed = [hash, set, sorted_set].into_iter().flat_map(|limits| [limits.entries_max, limits.value_bytes_max]);
    let others = [set_integers_max, stream_chunk_bytes_max, stream_chunk_entries_max, hyperloglog_sparse_bytes_max];
    packed.chain(others).for_each(|limit| (limit as u64).put(out));
    list_packed_size.cast_unsigned().put(out);
}

fn take_settings(rest: &mut Bytes) -> Option<Settings> {
    let mut limit = || usize::try_from(u64::take_from(rest)?).ok();
    let mut packed = || Some(PackedLimits { entries_max: limit()?, value_bytes_max: limit()? });
    Some(Settings {
        hash_key: [0; 2],
        modules: ModuleDefaults::OF_REDIS,
        hash: packed()?,
        set: packed()?,
        sorted_set: packed()?,
        set_integers_max: limit()?,
        stream_chunk_bytes_max: limit()?,
        stream_chunk_entries_max: limit()?,
        hyperloglog_sparse_bytes_max: limit()?,
        list_packed_size: u64::take_from(rest)?.cast_signed(),
    })
}
