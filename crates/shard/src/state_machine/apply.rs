//! The state of apply, and how it runs its jobs: entries, evaluations and snapshots.
//!
//! # Cursors
//!
//! The node that proposed an entry still has its batch, which says who gets the replies. Two cursors then advance
//! together: `reader` over the items of the entry, and `ops` over the batch:
//!
//! ```text
//! reader    | SET a   | BLPOP q    |         | SET b   |      the items of the entry
//! ops       | Item    | Blocked(7) | Read    | Item    |      Read takes its command from batch.reads
//! replies   | run 1   | client     | run 1   | run 2   |
//! ```
//! All other replicas have only `reader`, and write no replies. A third cursor, `Prefetcher`, loads the keys of the
//! next items into the CPU cache before they run.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{Clock, CommittedEntry, DynClock};
use resp::ArgumentRanges;

use super::effects::PendingParts;
use super::feed::{self, FeedCopy};
use super::inline::QuickEntry;
use super::item_hooks::ItemHooks;
use super::reclaim::Reclaim;
use super::rules::{self, acknowledge};
use super::turn::{EntryPosition, Turn};
use super::{Job, OnSettings, check, eviction, import, items, load_ahead, slot_migration, users};
use crate::batch::Batch;
use crate::check::digest::{DigestSender, Digester};
use crate::entry::{EntryKind, IMPORT_FORMAT, Reader, SCRIPTS_FORMAT, SLOT_MIGRATION_FORMAT, USERS_FORMAT};
use crate::evaluation::evaluate;
use crate::inbox::Delivery;
use crate::limits::evictor::Evictor;
use crate::scripts::FUNCTIONS_CHANGED;
use crate::shard::{BatchOwner, Queried, Shard};
use crate::snapshot::{Encoder, ShardMetadata};
use crate::state::data::Data;
use crate::state::settings::ShardSettings;
use crate::state::users::USERS_CHANGED;
use crate::state::{LastAccepted, ShardState};

/// How much memory the indexes of a snapshot may take while it is installed.
const FIRST_INDEX_BYTES: usize = 4 << 20;

pub(super) struct Apply {
    pub(super) shard: Arc<Shard>,
    pub(super) clock: DynClock,
    last_accepted: LastAccepted,
    parts: PendingParts,
    pub(super) hooks: Arc<ItemHooks>,
    /// An evaluated entry was applied since the last evaluation.
    was_evaluation_applied: bool,
    pub(super) quick_entry: QuickEntry,
    applied_index: u64,
    settings: ShardSettings,
    on_settings: OnSettings,
    pub(super) reclaim: Reclaim,
    evictor: Evictor,
    encoder: Encoder,
    digester: Digester,
    pub(super) ranges: ArgumentRanges,
    read_ranges: ArgumentRanges,
    deliveries: Vec<Delivery>,
}

impl Apply {
    pub(super) fn new(
        shard: Arc<Shard>,
        clock: DynClock,
        on_settings: OnSettings,
        reclaim: Reclaim,
        encoder: Encoder,
        digester: Digester,
    ) -> Self {
        let deliveries = (0..shard.batches.io_threads()).map(|_| Delivery::default()).collect();
        let (ranges, read_ranges) = (ArgumentRanges::default(), ArgumentRanges::default());
        let (last_accepted, settings) = (LastAccepted::default(), ShardSettings::default());
        Self {
            shard,
            clock,
            last_accepted,
            parts: PendingParts::default(),
            hooks: Arc::default(),
            was_evaluation_applied: false,
            quick_entry: QuickEntry::default(),
            applied_index: 0,
            settings,
            on_settings,
            reclaim,
            evictor: Evictor::new(),
            encoder,
            digester,
            ranges,
            read_ranges,
            deliveries,
        }
    }

    fn digest(&self, done: DigestSender) {
        self.digester
            .digest(check::freeze(&self.shard.data.blocking().read(), &self.settings, self.applied_index), done);
    }

    pub(super) async fn run(&mut self, job: Job) {
        match job {
            Job::Apply(entries, done) => {
                self.apply_entries(entries);
                let _ = done.send(());
            }
            Job::Evaluate(sealed, done) => {
                let was_applied = std::mem::take(&mut self.was_evaluation_applied);
                let start_ns = self.clock.monotonic_ns();
                let result = evaluate(&self.shard, &self.clock, self.last_accepted, was_applied, &sealed);
                self.quick_entry = QuickEntry::of(result.as_ref(), self.clock.monotonic_ns() - start_ns);
                drop(done.send((sealed, result)));
            }
            Job::Freeze(done) => {
                let (keyspace, fence, scripts, migrations, import, feed) = {
                    let data = self.shard.data.blocking().read();
                    let Data { fence, scripts, migrations, import, feed, .. } = &*data;
                    (
                        data.freeze_all(),
                        fence.clone(),
                        scripts.clone(),
                        migrations.clone(),
                        import.clone(),
                        feed.clone(),
                    )
                };
                let saving = self.shard.snapshots.begin();
                let reply_table = self.shard.reply_table.lock().encode();
                let transactions = self.shard.data.blocking().read().transactions.encode();
                let check = self.shard.checks.record();
                let rest = ShardMetadata {
                    check: check.as_ref(),
                    origin: self.shard.checks.origin_id(),
                    settings: &self.settings,
                    last_accepted: self.last_accepted,
                    fence: &fence,
                    scripts: &scripts,
                    import: import.as_ref(),
                    feed: feed.as_ref(),
                    migrations: &migrations,
                    reply_table: &reply_table,
                    transactions: &transactions,
                    entry_format: self.shard.formats.written(),
                };
                let begun = self.encoder.begin(keyspace, &rest, saving).await;
                let _ = done.send(begun);
            }
            Job::Install(last, decoding, done) => {
                self.shard.health.record_install();
                self.shard.checks.begin(0);
                self.shard.data.discard_keys();
                let installed = decoding.await.map(|state| self.replace(last, state));
                let _ = done.send(installed);
            }
            Job::Digest(done) => self.digest(done),
            Job::Sleep(time, done) => {
                tokio::time::sleep(time).await;
                let _ = done.send(());
            }
            Job::WriteLocally(write, done) => {
                write.run(&self.shard);
                self.publish();
                let _ = done.send(());
            }
            Job::Read(read) => self.read_or_block(*read),
            Job::Copy(done) => drop(done.send(FeedCopy::take(&self.shard))),
        }
    }

    fn replace(&mut self, last: u64, mut state: ShardState) {
        self.applied_index = last;
        self.parts = PendingParts::default();
        self.last_accepted = state.last_accepted;
        self.settings = state.settings;
        (self.on_settings)(&self.settings, state.keyspace.clock_ms());
        state.keyspace.set_accesses(self.settings.accesses());
        for (has_any, format) in [
            (!state.scripts.is_new(), SCRIPTS_FORMAT),
            (!state.migrations.is_new(), SLOT_MIGRATION_FORMAT),
            (state.import.is_some() || state.feed.is_some(), IMPORT_FORMAT),
            (self.settings.users.version > 0 || !state.scripts.callers.is_empty(), USERS_FORMAT),
            (true, state.entry_format),
        ] {
            if has_any {
                self.shard.formats.record(format).expect("the format of a decoded snapshot is supported");
            }
        }
        self.shard.checks.install(state.check.take(), state.origin);
        self.shard.held_slots.follow(&state.migrations);
        let ShardState { keyspace, fence, scripts, migrations, import, feed, reply_table, transactions, .. } = state;
        self.shard.transactions.lock_queue.replace_locks(transactions.locks());
        *self.shard.reply_table.lock() = reply_table;
        // The snapshot may or may not contain the entries of this replica's sealed batches.
        self.shard.abandon();
        self.shard.changes.backlog.restart(feed.as_ref());
        let mut data = Data { keyspace, fence, scripts, migrations, import, feed, transactions };
        data.publish_fence();
        // The headroom does not count the new keys yet. The apply thread's next step measures it.
        data.set_index_room(self.shard.limits.headroom.index_room_bytes().min(FIRST_INDEX_BYTES));
        data.publish_definitions();
        self.shard.applied.publish_modules(&data.scripts.functions);
        // The snapshot may contain one.
        for changed in [Queried::Indexes, Queried::LabelledValues] {
            self.shard.transactions.record_change(changed, self.clock.monotonic_ns());
        }
        self.shard.data.replace(data);
        self.shard.renew_interest();
        self.shard.changes.report_all_changed();
        self.publish();
        if self.shard.blocked.is_any() {
            let (shard, clock, reclaim) = (Arc::clone(&self.shard), self.clock.clone(), self.reclaim.clone());
            let mut turn = Turn::new(&shard, &clock, &reclaim, &self.hooks);
            turn.touch_all();
            shard.redirect_fenced_out(&turn.data);
            std::mem::take(&mut turn.answers).put_into(&mut self.deliveries);
            shard.batches.deliver(self.deliveries.iter_mut().map(std::mem::take));
        }
    }

    fn apply_entries(&mut self, mut entries: Vec<CommittedEntry<BatchOwner>>) {
        self.shard.adopt_orphans(&mut entries);
        if self.shard.limits.headroom.cold_bytes() > 0 {
            load_ahead::load_for_entries(&self.shard, entries.iter().filter_map(|entry| entry.payload.as_deref()));
        }
        let (shard, clock, reclaim) = (Arc::clone(&self.shard), self.clock.clone(), self.reclaim.clone());
        let hooks = Arc::clone(&self.hooks);
        self.apply_in(Turn::new(&shard, &clock, &reclaim, &hooks), entries);
    }

    /// Applies entries whose orphans were adopted, releases the data lock, and delivers the replies.
    pub(super) fn apply_in(&mut self, mut turn: Turn<'_>, entries: Vec<CommittedEntry<BatchOwner>>) {
        let (shard, last_term) = (turn.shard, entries.last().map_or(0, |entry| entry.id.term));
        let mut owners = Vec::with_capacity(entries.len());
        let index_room_bytes = turn.data.index_room_bytes();
        for entry in entries {
            owners.extend(self.apply_entry(entry, &mut turn));
        }
        let answers = std::mem::take(&mut turn.answers);
        let due = if turn.ready.is_empty() { Vec::new() } else { shard.ready(&turn.ready, &turn.data) };
        let report = turn.reporting.finish();
        turn.finish_feed(self.applied_index);
        turn.free_discarded();
        let index_growth_bytes = index_room_bytes.saturating_sub(turn.data.index_room_bytes());
        drop(turn);
        shard.limits.headroom.record_index_growth(index_growth_bytes as u64);
        // Report the changes to the observer BEFORE anybody learns that the entries are applied.
        let gate = shard.report(report);
        // Call this AFTER the data is unlocked, because it locks the open batch.
        shard.batches.make_due(due);
        self.publish();
        answers.put_into(&mut self.deliveries);
        let index = self.applied_index;
        let deliveries = self.deliveries.iter_mut().map(|delivery| Delivery {
            index,
            gate: gate.clone(),
            ..std::mem::take(delivery)
        });
        shard.batches.deliver(deliveries);
        owners.into_iter().for_each(BatchOwner::finish);
        shard.settle_earlier_terms(last_term);
        self.evictor.choose(&self.shard, &self.settings, &self.clock);
    }

    /// Applies one entry. Returns the entry's `BatchOwner`, which the caller must finish when the effects are visible.
    fn apply_entry(&mut self, entry: CommittedEntry<BatchOwner>, turn: &mut Turn<'_>) -> Option<BatchOwner> {
        self.applied_index = entry.id.index;
        turn.announce_entry(entry.id.index, entry.payload.as_ref().map_or(0, |payload| payload.len()));
        self.parts.begin_term(entry.id.term);
        let payload = entry.payload?;
        let opened = Reader::open(&payload, &mut self.ranges);
        let (header, mut reader) = opened.unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        turn.shard.formats.record(header.version).unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        let mut owner = entry.owner;
        let is_accepted = self.parts.accept(&mut self.last_accepted, (entry.id, &payload), &header, &mut reader);
        let is_accepted = is_accepted.unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        // A part changes nothing, so that the last entry of its batch meets the state that was evaluated.
        if !is_accepted || header.kind == EntryKind::EffectsPart {
            return owner;
        }
        let mut batch = owner.as_mut().and_then(BatchOwner::take);
        if header.kind == EntryKind::Evaluated {
            turn.effects = self.parts.complete(batch.as_mut().map(Batch::take_outcomes).unwrap_or_default());
            self.was_evaluation_applied = true;
        } else if let Some(batch) = &mut batch {
            turn.conflicts.deferred_by_dry_run = batch.take_outcomes().into();
        }
        turn.begin_entry(entry.id.index, &header);
        turn.begin_scripts(&header, reader.trailer).unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        let mut position = EntryPosition { header, number: 0, is_import: false };
        let result = match (header.kind, &batch) {
            (EntryKind::Settings, _) => {
                let applied = rules::change_settings(&mut self.settings, &mut turn.data, &mut reader, header);
                (self.on_settings)(&self.settings, header.now_ms);
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, Ok(())));
                applied
            }
            (EntryKind::Fence, _) => {
                let applied = rules::apply_fence_entry(&mut turn.data, &mut reader, header);
                turn.shard.redirect_fenced_out(&turn.data);
                turn.renew_interest();
                // If a slot has migrated away, keys that clients have cached may now change on another shard.
                turn.reporting.all_changed();
                applied
            }
            (EntryKind::SlotMigrations, _) => {
                turn.shard.limits.longest_element.record(payload.len());
                slot_migration::step(turn, &mut reader, header)
            }
            (EntryKind::Feed, _) => feed::apply_feed_entry(turn, &mut reader),
            (EntryKind::Check, _) => check::apply_check_entry(turn, &mut reader, &self.settings, &self.digester),
            (EntryKind::Functions, _) => rules::replace_functions(turn, &mut reader).map(|is_news| {
                let result = if is_news { Ok(()) } else { Err(FUNCTIONS_CHANGED) };
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, result));
            }),
            (EntryKind::Users, _) => users::replace_users(&mut self.settings, &mut reader).map(|is_news| {
                if is_news {
                    (self.on_settings)(&self.settings, header.now_ms);
                }
                let result = if is_news { Ok(()) } else { Err(USERS_CHANGED) };
                batch.iter().for_each(|batch| acknowledge(batch, &mut self.deliveries, result));
            }),
            (EntryKind::Import, _) => import::import(turn, &mut reader, &mut position),
            (EntryKind::Commands, own) if header.is_eviction() => {
                eviction::evict(turn, &mut reader, &mut position, own.is_some())
            }
            (EntryKind::Commands | EntryKind::Evaluated, Some(batch)) if !batch.has_no_clients => {
                let Self { read_ranges, deliveries, .. } = self;
                items::run_with_replies(turn, &mut reader, &mut position, batch, read_ranges, deliveries)
            }
            (EntryKind::Commands | EntryKind::Evaluated | EntryKind::EffectsPart, _) => {
                items::run_without_replies(turn, &mut reader, &mut position)
            }
        };
        result.unwrap_or_else(|why| panic!("entry {}: {why}", entry.id));
        turn.end_entry(&header);
        owner
    }

    /// Publishes the values that other threads read without the data lock. Called when the effects are visible, before
    /// any client gets a reply.
    fn publish(&self) {
        let data = self.shard.data.blocking().read();
        self.shard.applied.publish(&data);
        let (headroom, residency) = (&self.shard.limits.headroom, &self.shard.limits.residency);
        if data.is_tiered() || headroom.cold_bytes() > 0 {
            headroom.record_cold(data.cold_bytes() as u64);
            if residency.record(data.resident_bytes() as u64) {
                residency.wake();
            }
        }
        headroom.record_indexing_factor(search::indexing_factor(&data));
        headroom.record_encodings(data.settings());
        let metadata_bytes = data.scripts.stored_bytes() + self.settings.users.payload.len();
        headroom.reserve_for_snapshots(data.largest_module_value_bytes() as u64, metadata_bytes as u64);
        drop(data);
        self.evictor.record(&self.shard, &self.settings, &self.clock);
        self.shard.applied.has_pending_parts.store(!self.parts.is_empty(), Ordering::Relaxed);
        self.shard.record_applied(self.applied_index, self.last_accepted.term, self.last_accepted.sequence);
    }
}
