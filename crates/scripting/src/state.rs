//! The state of the running script, for the Rust functions that live as long as the VM.

use crate::cost::Work;
use crate::errors::halted;
use crate::meter::Meter;
use crate::random::Random;
use crate::run::{Dialect, Halt, LogLevel, Run};
use resp::Protocol;
use std::cell::{Cell, RefCell};

/// The state of the running script. Between two scripts it holds the state for the next one.
pub(crate) struct RunState {
    /// The dialect of the VM.
    pub(crate) dialect: Dialect,
    /// The dialect in which the VM compiles. It is V1 in the VM that runs Luau's own syntax for V3.
    pub(crate) syntax: Dialect,
    pub(crate) meter: Meter,
    /// How much memory compiling one source may take. Work that replicas repeat has no limit, because they must agree.
    pub(crate) compiler_bytes_max: Cell<Option<usize>>,
    /// Whether the run heeds [`Run::memory_bytes_max`].
    pub(crate) is_limited: Cell<bool>,
    /// [`Run::seed`].
    pub(crate) seed: Cell<u64>,
    /// The generator of `math.random`.
    pub(crate) random: Cell<Random>,
    /// Whether the script has called `math.random`.
    pub(crate) has_used_random: Cell<bool>,
    /// The protocol in which the script gets replies (`redis.setresp`).
    pub(crate) protocol: Cell<Protocol>,
    pub(crate) now_ms: Cell<u64>,
    /// The purpose of the script's next call to the host.
    pub(crate) request: Cell<Request>,
    /// The function that calls the host, while a script runs whose host pauses it.
    pub(crate) pausing_host: RefCell<Option<mlua::Function>>,
}

/// What a call to the host is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Request {
    /// `redis.call` and `redis.pcall`.
    #[default]
    Command,
    /// `redis.acl_check_cmd`.
    AclCheck,
    /// `redis.log`.
    Log(LogLevel),
    /// [`crate::Host::pause`]. The script itself never asks for this.
    Pause,
}

impl RunState {
    pub(crate) fn new(dialect: Dialect, syntax: Dialect) -> Self {
        let state = Self {
            dialect,
            syntax,
            seed: Cell::new(0),
            meter: Meter::new(dialect),
            compiler_bytes_max: Cell::new(None),
            is_limited: Cell::new(dialect == Dialect::V3),
            random: Cell::new(Random::new(0)),
            has_used_random: Cell::new(false),
            protocol: Cell::new(Protocol::Resp2),
            now_ms: Cell::new(0),
            request: Cell::new(Request::Command),
            pausing_host: RefCell::new(None),
        };
        state.meter.begin_with(u64::MAX);
        state
    }

    /// Prepares the state for a new script execution.
    pub(crate) fn begin(&self, run: &Run<'_>) {
        self.reset(run.now_ms, run.seed);
        // Check the requested dialect, not the VM's: a library that is pinned to V1 gets the seed too.
        if run.dialect != Dialect::V1 {
            self.random.set(Random::of_run(run.seed));
        }
        self.meter.begin(run);
    }

    /// Resets the state to the values that a script starts with.
    pub(crate) fn reset(&self, now_ms: u64, seed: u64) {
        self.seed.set(seed);
        self.random.set(Random::new(0));
        self.has_used_random.set(false);
        self.protocol.set(Protocol::Resp2);
        self.now_ms.set(now_ms);
        self.request.set(Request::Command);
    }

    /// Lets the host pause the script, if it is such a host.
    #[cold]
    pub(crate) fn pause(&self) {
        let Some(host) = self.pausing_host.borrow().clone() else { return };
        let request = self.request.replace(Request::Pause);
        // The call fails at the greatest depth of calls, which the script must not notice. The meter has any halt.
        let _ = host.call::<()>(());
        self.request.set(request);
    }

    /// Halts the script if a buffer outside of the VM would exceed its memory limit. A script can pass one string
    /// many times, so the buffer may be far larger than the VM.
    pub(crate) fn check_buffer(&self, bytes: usize) -> mlua::Result<()> {
        if self.exceeds_memory(bytes) { Err(halted(self.meter.halt(Halt::OutOfMemory))) } else { Ok(()) }
    }

    /// Whether so many bytes exceed the memory limit. Never in a run that replicas repeat, whose outcome is fixed.
    pub(crate) fn exceeds_memory(&self, bytes: usize) -> bool {
        bytes > self.meter.memory_bytes_max() && (self.is_limited.get() || self.dialect == Dialect::V3)
    }

    /// Charges the running script. Fails if the script must halt.
    #[inline]
    pub(crate) fn charge<const N: usize>(&self, work: [Work; N]) -> mlua::Result<()> {
        match self.dialect {
            Dialect::V1 => Ok(()),
            Dialect::V2 | Dialect::V3 => self.meter.charge(work.into_iter().map(Work::steps).sum()).map_err(halted),
        }
    }

    /// The time that `os.clock` returns, in seconds. Each VM step counts as 100 ns, so all replicas see the same time.
    pub(crate) fn clock(&self) -> f64 {
        self.now_ms.get() as f64 / 1e3 + self.meter.steps() as f64 / 1e7
    }
}
