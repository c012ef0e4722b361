//! The workspace of a transaction on a shard's leader: private copies of the keys that the transaction has used, with
//! its changes. A copy shares its value with the keyspace, so the cost follows what the commands change.

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::{Flags, KeySpecFlags, Spec, TooMuchWork};
use keyspace::{Context, Keyspace, Semantics};
use resp::{ArgumentRanges, Arguments, Reply};
use search::IndexGrowth;
use slot::{Slot, SlotSet};

use crate::limits::cold_loads::{FollowerLoads, load_bytes_max};
use crate::precondition::Precondition;
use crate::state::data::Data;
use crate::transaction::part::{Operation, Part, ReadSet};

/// Why a transaction cannot use a key now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRefusal {
    /// The shard does not serve the key's slot.
    NotServed,
    /// Another transaction has locked the key.
    Conflict,
    /// The key is cold, and the memory has no room for it beside the others.
    NoMemory,
    /// The key is cold, and loading it with the others would take too long.
    LoadsTooLong,
}

/// The state of one transaction on one shard, before the transaction is prepared.
pub struct Workspace {
    keyspace: Keyspace,
    part: Part,
    /// The keys that were copied, by database and name.
    copied: BTreeSet<(u8, Bytes)>,
    /// For a workspace with all keys: the slots that the shard served.
    slots: Option<SlotSet>,
    seed: u64,
    write_bytes: usize,
    grown_bytes: u64,
    /// The size of the copied values that were cold.
    loaded_bytes: usize,
    /// With tiering: what the writes have added to the resident data, also by loading cold values or chunks.
    warmed_bytes: u64,
    has_seen_expiry: bool,
    /// See [`Context::working_bytes_max`].
    pub working_bytes_max: usize,
    /// See [`crate::Headroom::follower_load_bytes_max`].
    pub follower_load_bytes_max: u64,
    /// See [`crate::Tiering::transaction_load_bytes_max`].
    pub timely_load_bytes_max: Option<u64>,
}

impl Workspace {
    /// Creates a workspace without keys, whose commands run at `time_ms`. That time is not before the log clock.
    pub fn new(data: &Data, time_ms: u64, seed: u64, semantics: Semantics) -> Self {
        let (time_ms, settings) = (time_ms.max(data.clock_ms()), *data.settings());
        let part = Part { time_ms, reads: ReadSet::Keys(Vec::new()), settings, semantics, writes: Vec::new() };
        let (keyspace, copied) = (data.empty_copy(), BTreeSet::new());
        Self {
            keyspace,
            part,
            copied,
            slots: None,
            seed,
            write_bytes: 0,
            grown_bytes: 0,
            loaded_bytes: 0,
            warmed_bytes: 0,
            has_seen_expiry: false,
            working_bytes_max: usize::MAX,
            follower_load_bytes_max: u64::MAX,
            timely_load_bytes_max: None,
        }
    }

    /// Creates a workspace with all keys of the shard.
    ///
    /// # Errors
    /// If a key is locked or migrating, or has expired by `time_ms` but not by the log clock.
    pub fn with_all_keys(data: &Data, time_ms: u64, seed: u64, semantics: Semantics) -> Result<Self, KeyRefusal> {
        if !data.migrations.closed.is_empty() {
            return Err(KeyRefusal::NotServed);
        }
        let is_expiry_due = time_ms > data.clock_ms() && data.next_expiry_ms().is_some_and(|at_ms| at_ms <= time_ms);
        if is_expiry_due || data.transactions.has_locks() {
            return Err(KeyRefusal::Conflict);
        }
        let mut workspace = Self::new(data, time_ms, seed, semantics);
        (workspace.keyspace, workspace.slots) = (data.copy_to_read(), Some(data.open_slots()));
        workspace.keyspace.report_events(keyspace::EventClasses::NONE);
        workspace.part.reads = ReadSet::All(data.revision());
        Ok(workspace)
    }

    /// Copies a key into the workspace, unless it is there.
    ///
    /// # Errors
    /// If the key is locked, on another shard, or too much to load.
    pub fn open_key(&mut self, data: &Data, database: u8, key: &[u8]) -> Result<(), KeyRefusal> {
        if !self
            .slots
            .as_ref()
            .map_or_else(|| data.serves(Slot::of_key(key)), |slots| slots.contains(Slot::of_key(key)))
        {
            return Err(KeyRefusal::NotServed);
        }
        let ReadSet::Keys(reads) = &mut self.part.reads else { return Ok(()) };
        if !self.copied.insert((database, Bytes::copy_from_slice(key))) {
            return Ok(());
        }
        let context = Context::of_entry(usize::from(database), self.part.time_ms, 0);
        reads.push(Precondition { database, key: key.to_vec(), mark: data.watch_mark(&context, key) });
        self.has_seen_expiry |= data.expires_between(context.database, key, data.clock_ms(), context.now_ms);
        if let Some(cold) = data.is_tiered().then(|| data.cold_key(context.database, key)).flatten() {
            self.loaded_bytes += cold.bytes();
            if self.loaded_bytes > load_bytes_max(self.working_bytes_max) {
                return Err(KeyRefusal::NoMemory);
            } else if self.timely_load_bytes_max.is_some_and(|bytes_max| self.loaded_bytes as u64 > bytes_max) {
                return Err(KeyRefusal::LoadsTooLong);
            }
        }
        self.keyspace.copy_key_from(data, context.database, key);
        if data.transactions.is_locked(Some(key)) { Err(KeyRefusal::Conflict) } else { Ok(()) }
    }

    /// Copies the keys of a command. With `touches`, the keys whose values it reads count as accessed.
    ///
    /// # Errors
    /// As [`Self::open_key`].
    pub fn open_keys_of(
        &mut self,
        data: &Data,
        database: u8,
        (spec, arguments): (&Spec, Arguments<'_>),
        touches: bool,
    ) -> Result<(), KeyRefusal> {
        let positions = spec.keys(arguments).filter(|_| spec.has_keys()).into_iter().flatten();
        for (number, key) in positions.filter_map(|position| arguments.get(position)).enumerate() {
            self.open_key(data, database, key)?;
            self.open_linked_keys(data, database, key)?;
            if let Some(target) = commands::target_database(spec, arguments) {
                self.open_key(data, target, key)?;
            }
            if touches && spec.key_use(number, arguments).contains(KeySpecFlags::READ)
                || spec.flags.contains(Flags::TOUCHES)
            {
                data.touch(&Context::of_entry(usize::from(database), self.part.time_ms, self.seed), key);
            }
        }
        Ok(())
    }

    /// Copies the keys that are linked with a key, directly or not. A transaction thus locks both ends of each link, and
    /// a command that names neither end cannot reach a locked key.
    fn open_linked_keys(&mut self, data: &Data, database: u8, key: &[u8]) -> Result<(), KeyRefusal> {
        let context = Context::of_entry(usize::from(database), self.part.time_ms, 0);
        let (mut pending, mut seen) = (self.keyspace.linked_keys(&context, key), BTreeSet::new());
        while let Some(linked) = pending.pop() {
            if data.serves(Slot::of_key(&linked)) && seen.insert(linked.clone()) {
                self.open_key(data, database, &linked)?;
                pending.extend(self.keyspace.linked_keys(&context, &linked));
            }
        }
        Ok(())
    }

    /// Whether a watched key is as it was at WATCH.
    pub fn is_unchanged(&self, data: &Data, watched: &Precondition) -> bool {
        let context = Context::of_read(usize::from(watched.database), data.clock_ms(), self.part.time_ms, 0);
        data.is_unchanged(&context, &watched.key, watched.mark)
    }

    /// Runs a command whose keys were copied, and keeps it as a write if it has changed anything.
    ///
    /// # Errors
    /// If a write lacks working memory. The transaction must end then, as it does on one shard.
    pub fn run(
        &mut self,
        operation: &Operation,
        (spec, arguments): (&Spec, Arguments<'_>),
        reply: &mut Reply,
    ) -> Result<(), keyspace::DataError> {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let context = self.context_of(operation);
        reply.set_protocol(operation.protocol);
        if !spec.is_write() {
            commands::run_read(spec, &self.keyspace, arguments, &context, reply);
            return Ok(());
        }
        if operation.is_trial {
            self.keyspace.begin_undo();
        }
        let bytes_before = self.keyspace.allocated_bytes();
        let resident_growth = self.keyspace.resident_growth_of(|keyspace| {
            commands::run_write(spec, keyspace, arguments, &context, reply);
            if operation.is_trial {
                keyspace.undo_changes();
            }
        });
        self.warmed_bytes = self.warmed_bytes.saturating_add_signed(resident_growth);
        // Flushing an empty database changes no key, but tracking clients and the change feed must see it.
        let has_changed = self.keyspace.take_effects().changed || commands::uses_all_keys(spec);
        if has_changed && !operation.is_trial {
            self.write_bytes += operation.raw.len();
            self.grown_bytes =
                (self.grown_bytes + self.keyspace.allocated_bytes() as u64).saturating_sub(bytes_before as u64);
            self.part.writes.push((self.seed, operation.clone()));
        }
        if self.warmed_bytes.saturating_sub(self.grown_bytes) > load_bytes_max(self.working_bytes_max) as u64 {
            return Err(keyspace::DataError::NoMemory);
        }
        context.check_memory()
    }

    /// An upper estimate of the memory that a command needs beyond its length. Its keys must have been copied.
    ///
    /// # Errors
    /// If the command must be refused because of its work.
    pub fn allocation_estimate(
        &self,
        operation: &Operation,
        (spec, arguments): (&Spec, Arguments<'_>),
    ) -> Result<u64, TooMuchWork> {
        let mut on_followers = FollowerLoads::up_to(self.follower_load_bytes_max);
        if commands::growth(spec, arguments) != commands::Growth::Length
            && !on_followers.admit(&self.keyspace, operation.database, spec, arguments)
        {
            return Ok(u64::MAX);
        }
        commands::allocation_estimate(spec, &self.keyspace, arguments, &self.context_of(operation))
    }

    fn context_of(&self, operation: &Operation) -> Context {
        let mut context = self.part.context(operation, self.seed);
        context.limit_memory(self.working_bytes_max);
        context
    }

    /// By how much the writes have grown the data.
    pub fn grown_bytes(&self) -> u64 {
        self.grown_bytes
    }

    /// Whether the search indexes of `data` need more than `bytes_max` to follow the writes.
    pub fn outgrows_indexes(&self, data: &Data, bytes_max: u64) -> bool {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let (mut keys, mut ranges) = (BTreeSet::new(), ArgumentRanges::default());
        for (_, operation) in self.part.writes.iter().filter(|(_, operation)| operation.database == 0) {
            let (spec, arguments) = operation.parse(&mut ranges).expect("it has run");
            let named = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
            keys.extend(named.map(Box::<[u8]>::from));
        }
        let mut growth = IndexGrowth::default();
        keys.iter().any(|key| {
            growth.add(data, &self.keyspace, key, bytes_max);
            growth.bytes() > bytes_max
        })
    }

    /// The memory that a copied key uses.
    pub fn key_bytes(&self, database: u8, key: &[u8]) -> usize {
        self.keyspace
            .key_bytes(&Context::of_entry(usize::from(database), self.part.time_ms, 0), key)
            .unwrap_or_default()
    }

    /// The time at which the commands run, in ms since 1970.
    pub fn time_ms(&self) -> u64 {
        self.part.time_ms
    }

    /// The total length of the writes.
    pub fn write_bytes(&self) -> usize {
        self.write_bytes
    }

    /// For a workspace with all keys: how many slots the shard serves. Otherwise 0.
    pub fn slot_count(&self) -> usize {
        self.slots.as_ref().map_or(0, SlotSet::len)
    }

    /// Whether the transaction needs an entry: it has written, or has seen a key expire ahead of the log clock.
    pub fn needs_entry(&self) -> bool {
        !self.part.writes.is_empty() || self.has_seen_expiry
    }

    /// What the transaction has done so far.
    pub fn part(&self) -> &Part {
        &self.part
    }

    /// Frees the copies, and returns what the transaction has done.
    pub fn into_part(mut self) -> Part {
        let mut ranges = ArgumentRanges::default();
        let mut may_differ = |write: &Operation| {
            write.parse(&mut ranges).is_some_and(|(spec, arguments)| commands::may_differ_with_v2(spec, arguments))
        };
        // The older format suffices.
        if !self.part.writes.iter().any(|(_, write)| may_differ(write)) {
            self.part.semantics = Semantics::V2;
            self.part.settings.modules = keyspace::ModuleDefaults::OF_REDIS;
        }
        self.part
    }
}
