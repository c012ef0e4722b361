//! What a dry run follows of apply, so that a script acts as it will in the log (`state_machine/compat.rs`): the
//! seeds, the time, the counts of subscribers and the script cache.

use commands::{ScriptCall, ScriptName, ScriptRun};
use keyspace::Semantics;
use resp::ErrorLine;

use super::Evaluation;
use crate::entry::{CommandHead, Header};
use crate::scripts::{self, ResolvedScript, ScriptInputs, ScriptTable};

/// Apply derives the seed of a command from its number with this factor.
const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The state of apply at the current command of a dry run.
pub(super) struct DryRun {
    header: Header,
    /// The number of the current command in its entry.
    command_number: u64,
    /// How many commands on data the current script has called.
    call_count: u64,
    pub(super) inputs: ScriptInputs,
}

/// The state before an item. A placeholder leaves it as it is.
pub(super) struct ItemMark {
    command_number: u64,
    time_us: u64,
    scripts: ScriptTable,
    callers: ScriptTable,
}

impl DryRun {
    pub(super) fn new(header: Header, mut inputs: ScriptInputs, trailer: Option<&[u8]>) -> Self {
        if let Some(trailer) = trailer {
            inputs.apply(trailer).expect(super::STAGED);
        }
        Self { header, command_number: 0, call_count: 0, inputs }
    }

    pub(super) const fn begin_command(&mut self) {
        self.command_number += 1;
        self.call_count = 0;
    }

    /// The seed of the current command, or of the next one that its script calls.
    pub(super) const fn next_seed(&mut self, is_in_script: bool) -> u64 {
        self.call_count += is_in_script as u64;
        self.header.seed ^ self.command_number.wrapping_mul(SEED_STEP) ^ self.call_count.wrapping_mul(SEED_STEP)
    }

    pub(super) fn begin_script(&mut self) {
        if self.header.semantics() >= Semantics::V2 {
            self.inputs.advance_time(self.header.now_ms);
        }
    }
}

impl Evaluation<'_> {
    /// `None` unless this is a dry run.
    pub(super) fn mark_item(&self) -> Option<ItemMark> {
        let DryRun { command_number, inputs, .. } = self.dry_run.as_ref()?;
        let (scripts, callers) = (self.scripts.clone(), self.callers.clone());
        Some(ItemMark { command_number: *command_number, time_us: inputs.time_us, scripts, callers })
    }

    /// Ends an item that the entry holds as it is. Apply draws a seed for so many of its commands.
    pub(super) fn end_logged_item(&mut self, mark: &ItemMark, command_count: u32) {
        let dry_run = self.dry_run.as_mut().expect("only a dry run has marks");
        dry_run.command_number = mark.command_number + u64::from(command_count);
    }

    /// Ends an item for which the entry holds a placeholder.
    pub(super) fn end_replaced_item(&mut self, mark: ItemMark) {
        let dry_run = self.dry_run.as_mut().expect("only a dry run has marks");
        dry_run.command_number = mark.command_number + 1;
        dry_run.inputs.time_us = mark.time_us;
        (self.scripts, self.callers) = (mark.scripts, mark.callers);
    }

    /// Finds the script of a call, and changes the script cache as apply does.
    pub(super) fn use_script(
        &mut self,
        run: ScriptRun,
        call: ScriptCall<'_>,
        head: CommandHead,
    ) -> Result<ResolvedScript, ErrorLine> {
        let hash = match run.by {
            ScriptName::Function | ScriptName::Module => return ResolvedScript::of_call(run, call, &self.data.scripts),
            ScriptName::Body if !head.by_hash => commands::script_hash(call.name),
            ScriptName::Body | ScriptName::Hash => scripts::parse_hash(call.name).ok_or(scripts::NO_SCRIPT)?,
        };
        let body = match run.by {
            ScriptName::Hash => self.scripts.use_known(&hash),
            _ if head.by_hash => self.scripts.recall(&hash),
            _ => Some(self.scripts.use_new(hash, call.name)),
        };
        ResolvedScript::script(hash, body.ok_or(scripts::NO_SCRIPT)?)
    }
}
