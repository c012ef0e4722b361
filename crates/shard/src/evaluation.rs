//! Evaluation: the leader runs a batch's scripts before it proposes the batch, and the log gets their writes.
//!
//! ```text
//! sealer        seals the batch, when all earlier entries are applied
//! apply thread  evaluates its items in order, on private copies of their keys (overlay.rs)
//! sealer        proposes the effects (entry/effects.rs)
//! all replicas  apply the effects (state_machine/effects.rs); the leader then releases replies and messages
//! ```
//! So no follower and no restart runs a user's program. A script that is killed or outgrows its memory leaves nothing
//! behind, and its result may depend on anything that the leader knows. Writes whose growth depends on stored values take
//! the same way, so that they are admitted before they are logged.
//!
//! - **The effects meet the state on which they were computed.** Their entry takes effect only as the next in sequence.
//!   It removes expired keys after its items. A batch that is sealed again is evaluated again, from its commands.
//! - **Evaluation decides, and apply follows.** A plain command before a script is evaluated too, and so are fences,
//!   locks, watched keys and the requests of proxies. The runs behind the last one that needs evaluation stay as they are.
//! - **Every result waits for the commit**, because it may depend on the batch's earlier writes.
//! - **Readers go on.** Only the apply thread changes the data, so its read lock keeps nobody waiting.
//!
//! While the group cannot write effects, the evaluation is a *dry run*. The entry then holds the commands themselves,
//! and apply computes their replies. A placeholder takes the place of each item that must not run
//! (compat/placeholder.rs). The dry run gives each script the dialect and the inputs that apply will give it
//! (evaluation/compat.rs).

mod budget;
mod compat;
mod effect_log;
mod index_budget;
mod items;
mod leader_engine;
mod libraries;
mod overlay;
mod scripts;
mod watch;

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use keyspace::Semantics;
use raft::{Clock, DynClock};
use resp::{ArgumentRanges, ErrorLine, Protocol, Reply};

use crate::batch::Run;
use crate::batch::outcome::{Deferral, Notices, Outcome};
use crate::compat::placeholder;
use crate::entry::{self, Header, Reader};
use crate::exactly_once::RequestTag;
use crate::exactly_once::marker::Marker;
use crate::exactly_once::table::{REQUEST_BYTES_MAX, ReplyTable};
use crate::limits::load_timeout::LoadTimer;
use crate::op::Op;
use crate::route::Route;
use crate::scripts::ScriptTable;
use crate::shard::reply_limit::SHORT_REPLY_BYTES;
use crate::shard::{Evaluated, EvaluationKind, Sealed, Shard};
use crate::state::LastAccepted;
use crate::state::data::Data;
use budget::Budget;
use compat::{DryRun, ItemMark};
use effect_log::PART_BYTES_MAX;
use items::Stop;
use leader_engine::LeaderEngine;
use overlay::Overlay;

use watch::ScriptWatch;

/// If a rollback makes more writes than this run again, the remaining items wait for the next batch.
const REPEATED_WRITES_MAX: u64 = 256;
/// After this time the remaining items wait for the next batch. So other clients get their turn between the slow commands
/// of a pipeline, and the rest of that pipeline is not logged if its client is killed.
const SLICE_NS: u64 = 1_000_000_000;
/// Why reading a batch cannot fail.
const STAGED: &str = "this node has staged it";

/// `Ok` holds the error if the item was refused as a whole.
type ItemResult = Result<Option<ErrorLine>, Deferral>;

/// Evaluates a sealed batch. Returns `None` if the batch cannot take effect any more. `was_applied` says whether the last
/// evaluated batch has taken effect.
pub(crate) fn evaluate(
    shard: &Arc<Shard>,
    clock: &DynClock,
    last_accepted: LastAccepted,
    was_applied: bool,
    sealed: &Sealed,
) -> Option<Evaluated> {
    LeaderEngine::with(shard, sealed.term, was_applied, |engine| {
        if sealed.evaluation == Some(EvaluationKind::Manifests) {
            let entry = libraries::with_manifests(&sealed.payload, &shard.data.blocking().read().scripts.functions);
            return Some(Evaluated { entry: entry.unwrap_or_else(|| sealed.payload.clone()), ..Evaluated::default() });
        }
        evaluate_in(shard, clock, engine, last_accepted, sealed)
    })
}

fn evaluate_in(
    shard: &Arc<Shard>,
    clock: &DynClock,
    engine: &mut LeaderEngine,
    mut last_accepted: LastAccepted,
    sealed: &Sealed,
) -> Option<Evaluated> {
    let (runs, ops) = sealed.owner.with_batch(|batch| (batch.runs_to_evaluate().to_vec(), batch.ops.clone()))?;
    let mut ranges = ArgumentRanges::default();
    let (header, mut reader) = Reader::open(&sealed.payload, &mut ranges).expect(STAGED);
    let items_end = entry::HEADER_BYTES + reader.rest().len();
    last_accepted.accept(sealed.term, header.sequence).then_some(())?;
    let interest = shard.interest();
    let data = shard.data.blocking().read();
    engine.follow(&data.scripts.functions);
    let now_ms = header.now_ms.max(data.clock_ms());
    let is_dry_run = sealed.evaluation == Some(EvaluationKind::DryRun);
    let semantics = if is_dry_run { header.semantics() } else { Semantics::V3 };
    let mut overlay = Overlay::new(&data, now_ms, interest.events);
    if is_dry_run {
        overlay.begin_dry_run(semantics);
    }
    let mut evaluation = Evaluation {
        shard,
        dry_run: is_dry_run
            .then(|| DryRun::new(Header { now_ms, ..header }, data.scripts.inputs.clone(), reader.trailer)),
        semantics,
        clock,
        began_ns: clock.monotonic_ns(),
        data: &data,
        staged: &sealed.payload,
        header: Header { now_ms, ..header },
        overlay,
        budget: Budget::new(shard),
        load_timer: LoadTimer::default(),
        scripts: data.scripts.table.clone(),
        callers: data.scripts.callers.clone(),
        requests: ReplyTable::default(),
        time_us: data.scripts.inputs.time_us.max(clock.wall_us().clamp(now_ms * 1000, now_ms * 1000 + 999) - 1),
        seed: header.seed,
        engine: Some(engine),
        watch: Rc::new(ScriptWatch::new(Arc::clone(shard), clock.clone())),
        has_monitors: interest.script_calls && !is_dry_run,
        client: Client::of_blocked(Route::NOBODY, Protocol::Resp2),
        notices: Notices::default(),
        reply_bytes: 0,
        entry: vec![0; entry::HEADER_BYTES],
        outcomes: Vec::new(),
    };
    evaluation.evaluate_runs(&mut reader, &runs, &ops)?;
    let Evaluation { mut entry, outcomes, overlay, .. } = evaluation;
    // Ask the batch for the remaining items, because steps may have been withdrawn from it during a slow script.
    sealed.owner.with_batch(|batch| entry.extend_from_slice(batch.items_from(items_end - reader.rest().len())))?;
    let removed_bytes = overlay.removed_bytes;
    if is_dry_run {
        entry::seal(&mut entry, header);
        reader.trailer.into_iter().for_each(|trailer| entry::put_trailer(&mut entry, &[trailer]));
        return Some(Evaluated { parts: Vec::new(), entry: entry.into(), outcomes, removed_bytes });
    }
    let (parts, entry) = overlay.into_log().seal(header, entry);
    Some(Evaluated { parts, entry, outcomes, removed_bytes })
}

/// The shard as the items of a batch have left it so far, and the results of these items.
struct Evaluation<'a> {
    shard: &'a Arc<Shard>,
    /// Set if apply runs the items again. This run then counts and logs nothing, and keeps no variables.
    dry_run: Option<DryRun>,
    semantics: Semantics,
    clock: &'a DynClock,
    began_ns: u64,
    data: &'a Data,
    /// The batch as it was sealed.
    staged: &'a Bytes,
    header: Header,
    overlay: Overlay<'a>,
    budget: Budget<'a>,
    /// The time that the current item has taken to load cold values.
    load_timer: LoadTimer,
    /// Private copies of the script cache, of the cached ACL rules, and of the sessions that the batch uses.
    scripts: ScriptTable,
    callers: ScriptTable,
    requests: ReplyTable,
    /// The time of the last script, in µs since 1970.
    time_us: u64,
    /// The seed of the last command.
    seed: u64,
    /// `None` while a script runs in it.
    engine: Option<&'a mut LeaderEngine>,
    watch: Rc<ScriptWatch>,
    has_monitors: bool,
    /// The client and the notices of the current item.
    client: Client,
    notices: Notices,
    /// The evaluated items, after space for the header.
    entry: Vec<u8>,
    outcomes: Vec<Outcome>,
    reply_bytes: usize,
}

/// Who gets the reply to an item.
#[derive(Clone, Copy)]
struct Client {
    route: Route,
    protocol: Protocol,
    no_touch: bool,
    is_tracked: bool,
    reply_bytes_max: usize,
    /// The item blocks its client if it finds nothing.
    may_block: bool,
    /// The client is blocked already, and the item is its next attempt.
    is_blocked: bool,
    /// The item belongs to a request of a proxy.
    has_request: bool,
}

impl Client {
    const fn of_blocked(route: Route, protocol: Protocol) -> Self {
        Self {
            route,
            protocol,
            no_touch: false,
            is_tracked: false,
            reply_bytes_max: usize::MAX,
            may_block: true,
            is_blocked: true,
            has_request: false,
        }
    }

    fn of_run(run: &Run, op: Op) -> Self {
        let Run { route, protocol, no_touch, is_tracked, reply_bytes_max, .. } = *run;
        Self {
            route,
            protocol,
            no_touch,
            is_tracked,
            reply_bytes_max,
            may_block: op == Op::MayBlock,
            is_blocked: false,
            has_request: false,
        }
    }
}

impl Evaluation<'_> {
    fn evaluate_runs(&mut self, reader: &mut Reader<'_>, runs: &[Run], ops: &[Op]) -> Option<()> {
        let mut ops = ops.iter().copied().peekable();
        for (number, run) in runs.iter().enumerate() {
            // The commands of a connection keep their order, so none runs behind a deferred one.
            let mut is_deferred = false;
            let mut room = run.reply_bytes_max;
            for left in (0..run.ops).rev() {
                while let Some(Op::Blocked(id)) = ops.next_if(|op| matches!(op, Op::Blocked(_))) {
                    // The command is gone only if the batch has timed out.
                    self.client = self.shard.blocked.with(|blocked| {
                        blocked.get(id).map(|command| Client {
                            // Many groups may get the same entries at once.
                            reply_bytes_max: if command.pops() {
                                usize::MAX
                            } else {
                                self.shard.reply_room_bytes(self.reply_bytes)
                            },
                            ..Client::of_blocked(command.route, command.protocol)
                        })
                    })?;
                    self.evaluate_item(reader, false, false);
                }
                let op = ops.next().expect("a run has as many ops as it says");
                if let Op::Item | Op::MayBlock = op {
                    self.client = Client { reply_bytes_max: room, ..Client::of_run(run, op) };
                    let bytes_before = self.reply_bytes;
                    is_deferred = self.evaluate_item(reader, is_deferred, left == 0 && number + 1 == runs.len());
                    room = room.saturating_sub(self.reply_bytes - bytes_before);
                }
                (!self.watch.is_cancelled()).then_some(())?;
            }
        }
        Some(())
    }

    /// Evaluates the next command or transaction, and adds it to the entry. Returns whether it was deferred.
    fn evaluate_item(&mut self, reader: &mut Reader<'_>, follows_deferred: bool, is_last: bool) -> bool {
        let tag = reader.tag().expect(STAGED);
        let start = reader.rest();
        reader.skip_item().expect(STAGED);
        let item = self.staged.slice_ref(&start[..start.len() - reader.rest().len()]);
        self.client.has_request = tag.is_some();
        self.load_timer = self.shard.limits.residency.node.load_timer();
        // A blocked client keeps its place, or a later command would take its element.
        let must_wait = follows_deferred || !self.client.is_blocked && self.is_full();
        if is_last && !must_wait && commands::catch_panic(|| self.may_stay_plain(&item)) == Some(true) {
            tag.into_iter().for_each(|tag| entry::put_tag(&mut self.entry, tag));
            self.entry.extend_from_slice(&item);
            return false;
        }
        let effects_before = self.overlay.log.end().effects;
        let mut reply = Reply::new(self.client.protocol);
        let room = self.shard.limits.reply_bytes_max().min(self.client.reply_bytes_max);
        reply.set_limit(room.max(SHORT_REPLY_BYTES));
        let (mut request, mut has_run) = (None, false);
        let mark = self.mark_item();
        let result = if must_wait {
            Err(Deferral { locked: None })
        } else if tag.is_some_and(|tag| !self.admit_request(tag)) {
            Marker::NotRun(b"").write(&mut reply);
            Ok(None)
        } else {
            has_run = true;
            self.run_atomically(&item, &mut reply).inspect(|_| request = tag)
        };
        let recorded = request.and_then(|tag| Some((tag, self.record_request(tag, &reply)?)));
        if let Some(mark) = mark {
            self.reply_bytes += reply.len();
            return self.log_after_dry_run((tag, item), mark, has_run, result);
        }
        recorded.iter().for_each(|(tag, _)| entry::put_tag(&mut self.entry, *tag));
        let stored_reply = recorded.map(|(_, reply)| reply).unwrap_or_default();
        entry::put_evaluated(&mut self.entry, self.overlay.log.end().effects - effects_before, stored_reply);
        if reply.has_overflowed() {
            reply = Reply::new(self.client.protocol);
            reply.overflow();
        }
        // Only the length counts against the batch, and an error may have replaced a long reply.
        reply.release_spare();
        self.reply_bytes += reply.len();
        let is_deferred = result.is_err();
        let notices = std::mem::take(&mut self.notices);
        self.outcomes.push(Outcome { tag, item, result: result.map(|_| reply), notices });
        is_deferred
    }

    /// Adds an item or its placeholder to the entry. Returns whether the item was deferred.
    fn log_after_dry_run(
        &mut self,
        (tag, item): (Option<RequestTag>, Bytes),
        mark: ItemMark,
        has_run: bool,
        result: ItemResult,
    ) -> bool {
        self.notices = Notices::default();
        if matches!(result, Ok(None)) {
            let count = Reader::of_items(&item, &mut ArgumentRanges::default()).item().expect(STAGED).commands();
            self.end_logged_item(&mark, if has_run { count } else { 0 });
        } else {
            self.end_replaced_item(mark);
        }
        let refusal = match result {
            Ok(refusal) => refusal,
            Err(deferral) => {
                placeholder::put_deferred(&mut self.entry);
                self.outcomes.push(Outcome { tag, item, result: Err(deferral), notices: Notices::default() });
                return true;
            }
        };
        tag.into_iter().for_each(|tag| entry::put_tag(&mut self.entry, tag));
        match refusal {
            Some(error) => placeholder::put_refused(&mut self.entry, error.as_ref()),
            None => self.entry.extend_from_slice(&item),
        }
        false
    }

    /// Whether the remaining items should wait for the next batch. Each item thus gets nearly the whole budget.
    fn is_full(&self) -> bool {
        self.overlay.writes_to_repeat() > REPEATED_WRITES_MAX
            || self.reply_bytes + self.overlay.log.end().bytes > PART_BYTES_MAX
            || self.budget.is_much_used(&self.overlay)
            || self.entry.len() > entry::HEADER_BYTES
                && self.clock.monotonic_ns().saturating_sub(self.began_ns) > SLICE_NS
    }

    /// Runs an item. If it stops, nothing of it remains.
    fn run_atomically(&mut self, item: &[u8], reply: &mut Reply) -> ItemResult {
        let mark = self.overlay.mark();
        let noted_bytes = self.budget.noted_bytes;
        self.engine().begin_item();
        let Err(stop) = self.run_item(item, reply) else { return Ok(None) };
        self.overlay.roll_back(mark);
        self.notices = Notices::default();
        self.budget.roll_back(noted_bytes);
        self.engine().undo_item();
        reply.clear();
        match stop {
            Stop::Deferred(locked) => Err(Deferral { locked }),
            Stop::OtherShard => {
                Marker::Coordinate.write(reply);
                Ok(None)
            }
            Stop::Refused(error) | Stop::Halted(error) => {
                reply.error(&error);
                Ok(Some(error))
            }
        }
    }

    /// Whether the command of a proxy's request may run, as the reply table will say at apply.
    fn admit_request(&mut self, tag: RequestTag) -> bool {
        self.requests.copy_session_from(&self.shard.reply_table.lock(), tag.id.session)
            && self.requests.admit(tag.id, tag.index, self.header.now_ms)
    }

    /// Records that the command of a request has run. Returns the reply that every replica stores, which is empty if it
    /// is too long. `None` if the reply table must not record the command.
    fn record_request<'r>(&mut self, tag: RequestTag, reply: &'r Reply) -> Option<&'r [u8]> {
        let reply = if reply.has_overflowed() { &[] } else { reply.as_bytes() };
        match reply {
            refusal if Marker::of(refusal).is_some() => self.requests.close(tag.id, self.header.now_ms),
            // The command has had no effect, and its client may continue to wait.
            nothing if tag.may_block && (commands::is_null(nothing) || nothing.starts_with(b"-")) => return None,
            _ => self.requests.record_without_reply(tag.id),
        }
        Some(if reply.len() <= REQUEST_BYTES_MAX { reply } else { &[] })
    }

    const fn is_dry_run(&self) -> bool {
        self.dry_run.is_some()
    }

    fn next_seed(&mut self, is_in_script: bool) -> u64 {
        if let Some(dry_run) = &mut self.dry_run {
            return dry_run.next_seed(is_in_script);
        }
        self.seed = self.seed.wrapping_add(0xd1b5_4a32_d192_ed03);
        self.seed
    }

    fn engine(&mut self) -> &mut LeaderEngine {
        self.engine.as_mut().expect("scripts do not run scripts")
    }
}

#[cfg(test)]
mod tests;
