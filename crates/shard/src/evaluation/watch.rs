//! Watches the script that is being evaluated: shows a slow one to other threads, and learns when it must stop.

use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use commands::Spec;
use raft::{Clock, DynClock};
use scripting::Halt;

use crate::scripts::running::RunningScript;
use crate::shard::Shard;

/// After this time a script is slow, and can be killed.
const SLOW_NS: u64 = 2_000_000;

/// The watch over the scripts of one batch.
pub(super) struct ScriptWatch {
    shard: Arc<Shard>,
    clock: DynClock,
    call: RefCell<Option<Call>>,
    is_cancelled: Cell<bool>,
}

struct Call {
    spec: &'static Spec,
    raw: Bytes,
    client: u64,
    since_ns: u64,
    slow: OnceCell<Arc<RunningScript>>,
}

impl ScriptWatch {
    pub(super) fn new(shard: Arc<Shard>, clock: DynClock) -> Self {
        Self { shard, clock, call: RefCell::default(), is_cancelled: Cell::new(false) }
    }

    pub(super) fn begin(&self, spec: &'static Spec, raw: Bytes, client: u64) {
        self.call.replace(Some(Call { spec, raw, client, since_ns: self.clock.monotonic_ns(), slow: OnceCell::new() }));
    }

    /// Returns whether the script was killed.
    pub(super) fn end(&self) -> bool {
        let Some(script) = self.call.take().and_then(|call| call.slow.into_inner()) else { return false };
        self.shard.batches.set_evaluated_script(None);
        script.end()
    }

    /// Whether the running script has to stop.
    pub(super) fn poll(&self) -> Option<Halt> {
        let call = self.call.borrow();
        let call = call.as_ref()?;
        if call.slow.get().is_none() && self.clock.monotonic_ns().saturating_sub(call.since_ns) < SLOW_NS {
            return None;
        }
        let script = call.slow.get_or_init(|| {
            let script = Arc::new(RunningScript::new(call.spec, &call.raw, call.client, call.since_ns));
            self.shard.batches.set_evaluated_script(Some(Arc::clone(&script)));
            script
        });
        self.is_cancelled.set(self.is_cancelled() || !self.shard.awaits_evaluation());
        (self.is_cancelled() || script.is_killed()).then_some(Halt::Killed)
    }

    /// Whether a script was stopped because the replica no longer leads. The whole evaluation is then void.
    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.get()
    }
}
