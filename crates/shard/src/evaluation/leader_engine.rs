//! The VM in which a leader evaluates scripts. It holds the variables of the function libraries.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use scripting::{Engine, Library};

use crate::scripts::{Functions, MEMORY_BYTES_MAX};
use crate::shard::Shard;

thread_local! {
    // A VM cannot leave its thread. Each replica has an apply thread of its own, except in the simulator.
    static ENGINE: RefCell<LeaderEngine> = RefCell::new(LeaderEngine::new());
}

/// A replica's VM for evaluation. The variables of a library reflect exactly the calls that have taken effect since the
/// library was last loaded. Whenever that is in doubt, the library is loaded anew.
pub(super) struct LeaderEngine {
    pub(super) engine: Engine,
    shard: Weak<Shard>,
    term: u64,
    functions_version: u64,
    /// The libraries with variables that the last batch has called.
    called: Vec<String>,
    /// Where the calls of the current item begin in `called`.
    item_start: usize,
}

impl LeaderEngine {
    fn new() -> Self {
        let engine = Engine::new(MEMORY_BYTES_MAX);
        Self { engine, shard: Weak::new(), term: 0, functions_version: 0, called: Vec::new(), item_start: 0 }
    }

    /// Calls `work` with the VM of this thread. `was_applied` says whether the last evaluated batch has taken effect.
    pub(super) fn with<T>(shard: &Arc<Shard>, term: u64, was_applied: bool, work: impl FnOnce(&mut Self) -> T) -> T {
        ENGINE.with_borrow_mut(|this| {
            if was_applied {
                this.called.clear();
            }
            this.forget_calls_from(0);
            // Another leader may have called the libraries in between.
            if (this.shard.as_ptr(), this.term) != (Arc::as_ptr(shard), term) {
                this.engine.forget_variables(None);
                this.shard = Arc::downgrade(shard);
                this.term = term;
            }
            work(this)
        })
    }

    /// Forgets the libraries that were replaced or deleted.
    pub(super) fn follow(&mut self, functions: &Functions) {
        let known = std::mem::replace(&mut self.functions_version, functions.version);
        if known != functions.version {
            let changed = functions.changed_in.iter().filter(|(_, version)| **version > known);
            changed.for_each(|(name, _)| self.engine.forget_variables(Some(name)));
        }
    }

    pub(super) const fn begin_item(&mut self) {
        self.item_start = self.called.len();
    }

    pub(super) fn record_call(&mut self, library: &Library) {
        if library.has_variables {
            self.called.push(library.name.clone());
        }
    }

    pub(super) fn undo_item(&mut self) {
        self.forget_calls_from(self.item_start);
    }

    fn forget_calls_from(&mut self, start: usize) {
        self.called.drain(start..).for_each(|name| self.engine.forget_variables(Some(&name)));
    }
}
