//! Which commands CLIENT PAUSE and FAILOVER hold.

use commands::{Handler, PubSubCommand, ScriptCall, ScriptCommand, SessionCommand, Spec};
use resp::{ArgumentRanges, Arguments, parse_stored};
use shard::{Replica, ResolvedScript};

use crate::session::transaction::MultiState;
use crate::session::{ReadAccess, Session};

impl Session {
    /// Whether the command has to wait for the end of a pause.
    #[inline]
    pub(crate) fn is_paused(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
    ) -> bool {
        let is_held = self.node.pause.holds(|| {
            // Release the shard's data lock first, because looking up a script takes it again.
            reading.release();
            may_write(&self.replica, &self.multi, spec, arguments)
        });
        // An operator must be able to see the pause.
        let is_paused = is_held && !self.is_admin;
        if is_paused {
            self.profile.set_last_command(Some(spec));
        }
        is_paused
    }
}

/// Whether the command may change data or publish.
fn may_write(replica: &Replica, multi: &MultiState, spec: &Spec, arguments: Arguments<'_>) -> bool {
    match spec.handler {
        Handler::Session(SessionCommand::PubSub(PubSubCommand::Publish { .. })) => true,
        Handler::Session(SessionCommand::Exec) => {
            multi.queued().into_iter().flat_map(|all| all.proposed()).any(|(spec, raw)| {
                let mut ranges = ArgumentRanges::default();
                may_write(
                    replica,
                    multi,
                    spec,
                    parse_stored(raw, &mut ranges).expect("a queued command was decoded before"),
                )
            })
        }
        Handler::Script(ScriptCommand::Run(run)) if !run.is_read_only => {
            let (call, data) = (ScriptCall::parse(spec, arguments).ok(), replica.shard.data.try_read());
            let found = call.zip(data).and_then(|(call, data)| ResolvedScript::of_call(run, call, &data.scripts).ok());
            !found.is_some_and(|found| found.only_reads(run))
        }
        _ => spec.changes_data() || spec.stores_result.is_some(),
    }
}
