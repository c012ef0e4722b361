//! Copies a running server, or all masters of a running cluster, while applications continue to write to it.
//!
//! 1. Check that the source shows all its data, and that the target can take the data (`copy/checks.rs`).
//! 2. Copy the keys, and use the replication stream to learn which keys change (`copy/streamed.rs`). If the source does
//!    not allow PSYNC, repeat passes of SCAN and DUMP instead, and send what differs (`copy/keys.rs`).
//! 3. When nothing changes any more, compare the slots, the databases, and every key with its value (`copy/checks.rs`).
//!
//! The SCAN passes need none of the commands that managed services deny to their users: no PSYNC, no CONFIG, no
//! MIGRATE.

mod checks;
mod failover;
mod gaps;
mod keys;
mod origin;
mod replica_lag;
mod source_memory;
mod streamed;

use std::time::Duration;

use commands::StoredModule;

use crate::definitions::Definitions;
use crate::environment::Environment;
use crate::error::CopyError;
use crate::remote::layout::Endpoint;
use crate::remote::leftovers;
use crate::remote::target::Target;
use crate::remote::writer::{ExistingKeyPolicy, Writer, unchanged};
use crate::summary::Summary;
use crate::users::UserCopy;
use crate::{index_transfer, module_transfer};
use checks::{Comparison, Counts};
use keys::{KeyCopier, Pass};
use origin::Origin;
use streamed::Streams;

const ONLY_KEYS_DELETED: &str = "--mirror deletes only keys. Functions and search indexes that the source lacks stay \
                                 in the target: see FUNCTION LIST and FT._LIST there";

/// The pause before the replication streams are read again, if they showed no change.
const READ_STREAMS_EVERY: Duration = Duration::from_millis(100);
/// After this many consecutive rounds without changes, the source is considered idle.
const QUIET_ROUNDS: u32 = 20;
/// The pause before the next SCAN pass, if the last one found no change.
const PASS_EVERY: Duration = Duration::from_secs(5);
/// How often the copy checks that the source has had no failover and no resharding, and that the target answers.
const CHECK_SOURCE_EVERY_MS: u64 = 2000;
/// How many times an idle source may report a key count that differs from the keys that SCAN lists. A single comparison
/// may have overlapped with a write.
const MISMATCHES_MAX: u32 = 3;
/// How many copy rounds after Ctrl-C may still find changes: one for the last writes, and one for the writes that
/// overlapped with that round.
const LATE_ROUNDS_MAX: u32 = 2;

/// How a running server is copied.
#[derive(Clone, Copy, Debug)]
pub struct CopyOptions {
    /// Whether keys that the target has are replaced.
    pub replaces: bool,
    /// Whether keys that only the target has are deleted.
    pub deletes_others: bool,
    /// Whether to skip the warning about a target that is no Cairn server.
    pub is_forced: bool,
    /// Whether the copy continues until Ctrl-C, even when nothing changes.
    pub follows: bool,
    /// Whether keys that Cairn cannot load are left out and listed.
    pub skips_unsupported: bool,
    /// Whether the ACL users are copied.
    pub users: UserCopy,
    /// Whether to stop before the first write.
    pub is_dry_run: bool,
}

/// Copies a running source to the target, until the source stops changing.
///
/// # Errors
/// The text says what went wrong, what was written, and how to continue.
pub fn copy(
    source: &Endpoint,
    target: &Endpoint,
    options: CopyOptions,
    environment: &dyn Environment,
) -> Result<Summary, CopyError> {
    let origin = Origin::open(source).map_err(|why| unchanged(&why))?;
    let existing = if options.replaces { ExistingKeyPolicy::Replace } else { ExistingKeyPolicy::Refuse };
    let writer = Writer::new(Target::open(target, false, environment).map_err(|why| unchanged(&why))?, existing);
    let keys = KeyCopier::new(writer, options.skips_unsupported, environment);
    let mut copy = LiveCopy {
        origin,
        keys,
        streams: None,
        checked_ms: 0,
        definitions: Definitions::default(),
        surplus_users: None,
        source_warnings: Vec::new(),
        options,
        environment,
    };
    copy.run().map_err(|why| copy.keys.failure(&why))
}

/// A copy of a running server.
struct LiveCopy<'a> {
    origin: Origin<'a>,
    keys: KeyCopier<'a>,
    /// The replication streams; `None` if SCAN passes find the changes.
    streams: Option<Streams>,
    /// The functions, scripts and search indexes that were sent to the target, and the users that will be sent.
    definitions: Definitions,
    /// The warning about users that only the target has.
    surplus_users: Option<String>,
    /// Why the source may have lacked writes at the last comparison.
    source_warnings: Vec<String>,
    /// When the masters of the source were checked last.
    checked_ms: u64,
    options: CopyOptions,
    environment: &'a dyn Environment,
}

impl LiveCopy<'_> {
    fn run(&mut self) -> Result<Summary, CopyError> {
        let mut definitions = self.read_definitions()?;
        let mut preflight = checks::preflight(&mut self.origin, &mut self.keys, self.options.is_dry_run)?;
        if self.options.deletes_others && self.keys.total == 0 {
            checks::refuse_to_empty(&mut self.keys.writer.target)?;
        }
        if self.options.deletes_others && !self.options.is_forced {
            checks::warn_of_foreign_target(&mut self.keys.writer.target, self.options.is_dry_run)?;
        }
        if self.options.is_dry_run {
            if self.options.deletes_others {
                checks::count_target(&mut self.keys, &mut preflight)?;
            }
            leftovers::remove(&mut self.keys.writer, true)?;
            self.plan_indexes(&definitions)?;
            self.plan_modules(&mut definitions)?;
            self.definitions = definitions;
            return Ok(self.summary(preflight));
        }
        self.write_code(definitions)?;
        leftovers::remove(&mut self.keys.writer, false)?;
        self.streams = Streams::start(&mut self.origin, &mut self.keys)?;
        if self.streams.is_some() {
            self.announce_caught_up("all keys are sent, and changes follow");
        }
        let counts = self.follow()?;
        let definitions = self.read_definitions()?;
        self.write_code(definitions)?;
        self.definitions.write_users(&mut self.keys.writer.target)?;
        Ok(self.summary(counts))
    }

    /// Copies changes until the source is idle and the target has all of its keys.
    fn follow(&mut self) -> Result<Counts, CopyError> {
        let (mut quiet_rounds, mut mismatches, mut late_rounds) = (0_u32, 0, 0);
        loop {
            let is_stopped = self.options.follows && self.environment.is_interrupted();
            if !self.round()? {
                (quiet_rounds, mismatches, late_rounds) = (0, 0, late_rounds + u32::from(is_stopped));
                if late_rounds > LATE_ROUNDS_MAX {
                    return Err(
                        format!("Ctrl-C came while programs still write to {}", self.origin.endpoint.address).into()
                    );
                }
                continue;
            }
            quiet_rounds = quiet_rounds.saturating_add(1);
            let (idle_after, pause) =
                if self.streams.is_some() { (QUIET_ROUNDS, READ_STREAMS_EVERY) } else { (1, PASS_EVERY) };
            if quiet_rounds >= idle_after && (is_stopped || !self.options.follows) {
                match self.compare()? {
                    Comparison::Equal(counts) => return Ok(counts),
                    Comparison::Miscounted(why) if mismatches == MISMATCHES_MAX => return Err(why.into()),
                    Comparison::Miscounted(_) => mismatches += 1,
                    Comparison::SourceChanged => (quiet_rounds, late_rounds) = (0, late_rounds + u32::from(is_stopped)),
                }
                continue;
            }
            if quiet_rounds == idle_after {
                let definitions = self.read_definitions()?;
                self.write_code(definitions)?;
                self.announce_caught_up("nothing changes, and everything is copied");
            }
            self.environment.pause(pause);
        }
    }

    /// Copies what has changed since the last round. Returns true if nothing had changed.
    fn round(&mut self) -> Result<bool, CopyError> {
        self.keys.check_interrupt()?;
        if self.environment.now_ms().abs_diff(self.checked_ms) >= CHECK_SOURCE_EVERY_MS {
            self.origin.check_whole()?;
            self.keys.writer.target.key_count(0)?;
            self.checked_ms = self.environment.now_ms();
        }
        if let Some(streams) = &mut self.streams {
            match streams.copy_changes(&mut self.origin, &mut self.keys)? {
                Some(is_quiet) => return Ok(is_quiet),
                None => self.streams = None,
            }
        }
        let changed = self.keys.pass(&mut self.origin, Pass::Repeated, &mut |_| ())?;
        if changed > 0 {
            self.announce_caught_up(&format!(
                "a pass over all keys has sent {changed}. The copy is complete when a pass finds no change"
            ));
        }
        Ok(changed == 0)
    }

    /// Compares the target with the idle source.
    fn compare(&mut self) -> Result<Comparison, CopyError> {
        self.source_warnings = self.origin.check_current()?;
        if self.origin.failover.is_replica() {
            let mut tend = |origin: &mut Origin<'_>| self.streams.iter_mut().for_each(|streams| streams.tend(origin));
            self.source_warnings.extend(replica_lag::catch_up(&mut self.origin, self.environment, &mut tend)?);
            if !self.round()? {
                return Ok(Comparison::SourceChanged);
            }
        }
        // Without replication streams, this scan is unnecessary: the last round was a SCAN pass that found no
        // difference.
        if let Some(streams) = &mut self.streams
            && self.keys.pass(&mut self.origin, Pass::Final, &mut |origin| streams.tend(origin))? > 0
        {
            return Ok(Comparison::SourceChanged);
        }
        let mut tend = |origin: &mut Origin<'_>| self.streams.iter_mut().for_each(|streams| streams.tend(origin));
        if self.options.deletes_others {
            self.environment.print_status(ONLY_KEYS_DELETED);
            checks::delete_others(&mut self.keys, &mut || tend(&mut self.origin))?;
        }
        let comparison = checks::compare(&mut self.origin, &mut self.keys, &mut tend)?;
        if self.streams.is_some() && !self.round()? {
            return Ok(Comparison::SourceChanged);
        }
        Ok(comparison)
    }

    fn read_definitions(&mut self) -> Result<Definitions, CopyError> {
        let mut definitions =
            Definitions::read(self.origin.revive_all()?, &self.keys.files.scripts, self.options.users)?;
        self.keys.files.modules = module_transfer::combine(self.keys.writer.target.any_link()?, &definitions.modules)?;
        if self.options.deletes_others || self.options.users == UserCopy::Mirrored {
            self.surplus_users = definitions.warn_of_surplus_users(&mut self.keys.writer.target, self.options.users);
        }
        definitions.plan_users(&mut self.keys.writer.target, false, self.options.users)?;
        match &self.streams {
            Some(streams) => streams.indexes().try_for_each(|indexes| definitions.add_indexes(indexes))?,
            None => {
                let endpoint = self.origin.endpoint;
                for master in 0..self.origin.masters.len() {
                    let indexes =
                        index_transfer::read(self.origin.revive(master)?, endpoint, &mut definitions.left_out)?;
                    definitions.add_indexes(&indexes)?;
                }
            }
        }
        definitions.indexes.check(self.options.skips_unsupported)?;
        definitions.indexes.leave_out_temporary();
        Ok(definitions)
    }

    /// Returns the commands that update the target's search indexes to those in `next`.
    fn plan_indexes(&mut self, next: &Definitions) -> Result<Vec<Vec<u8>>, CopyError> {
        let Writer { target, existing, .. } = &mut self.keys.writer;
        index_transfer::plan(
            target,
            (next.indexes.catalog(), self.definitions.indexes.catalog()),
            *existing,
            &mut Vec::new(),
        )
    }

    /// Returns the modules in `next` that the target lacks.
    fn plan_modules(&mut self, next: &mut Definitions) -> Result<Vec<StoredModule>, CopyError> {
        let Writer { target, existing, .. } = &mut self.keys.writer;
        module_transfer::plan(target, &next.modules, *existing == ExistingKeyPolicy::Keep, &mut next.left_out)
    }

    fn write_code(&mut self, mut definitions: Definitions) -> Result<(), CopyError> {
        let modules = self.plan_modules(&mut definitions)?;
        let indexes = self.plan_indexes(&definitions)?;
        let earlier = std::mem::replace(&mut self.definitions, definitions);
        self.keys.writer.has_begun |= self.definitions.has_code() || !indexes.is_empty() || !modules.is_empty();
        module_transfer::write(&mut self.keys.writer.target, &modules)?;
        self.definitions.write_code(&mut self.keys.writer.target, &earlier, true)?;
        index_transfer::write(&mut self.keys.writer.target, &indexes)
    }

    /// Tells the operator that the initial copy of all keys is complete.
    fn announce_caught_up(&mut self, state: &str) {
        // After this point, Ctrl-C no longer aborts a `--follow` copy. It makes the copy send the last changes and
        // compare.
        self.keys.ends_at_interrupt = !self.options.follows;
        let then = if self.options.follows { ", then press Ctrl-C to finish" } else { "" };
        self.environment
            .print_status(&format!("{state}: stop the programs that write to {}{then}", self.origin.endpoint.address));
    }

    fn summary(&self, databases: Counts) -> Summary {
        let layout = &self.origin.layout;
        Summary {
            source_masters: layout.is_cluster.then_some(layout.masters.len()),
            definitions: self.definitions.counts(),
            report: self.keys.report(),
            left_out: self.definitions.not_copied(),
            is_dry_run: self.options.is_dry_run,
            warnings: surplus(&databases)
                .filter(|_| !self.options.deletes_others && !self.options.is_dry_run)
                .into_iter()
                .chain(deletions(&databases).filter(|_| self.options.deletes_others && self.options.is_dry_run))
                .chain(self.keys.uncompared.clone())
                .chain(self.surplus_users.clone())
                .chain(self.source_warnings.clone())
                .chain(self.keys.unread_warning())
                .chain(self.origin.eviction_warning())
                .collect(),
            databases,
        }
    }
}

/// Returns a warning if the target has keys that the source lacks. An earlier attempt may have copied them before they
/// were deleted.
fn surplus(databases: &Counts) -> Option<String> {
    let others = databases.values().map(|compared| compared.target.saturating_sub(compared.source)).sum::<u64>();
    (others > 0).then(|| {
        format!("the target has {others} keys that the source lacks: cairn-admin import --mirror deletes such keys")
    })
}

/// Returns the warning of a dry run about the keys that `--mirror` would delete.
fn deletions(databases: &Counts) -> Option<String> {
    let others = databases.values().map(|compared| compared.target.saturating_sub(compared.existing)).sum::<u64>();
    (others > 0).then(|| format!("--mirror would DELETE {others} keys of the target"))
}
