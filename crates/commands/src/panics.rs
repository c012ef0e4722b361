//! Turns a panic into the error of one command, where the command has changed nothing that others see: in a read, or on
//! private copies of keys. Clients and the proxy resend a command whose node has died, so one bug would end one master
//! after the other.
//!
//! Apply must not catch the panic of a logged command, because the replicas could then differ. And a panic is caught only
//! if the panic hook calls [`tolerate_panic`], so unit tests, fuzz targets and the simulator still fail at it.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The error for a command that has panicked.
pub const PANICKED: &str =
    "ERR the command has met a bug of the server, and has changed nothing: please report it with the server's log";

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Outside,
    Catching,
    Panicked,
}

thread_local! {
    static STATE: Cell<State> = const { Cell::new(State::Outside) };
}

/// Calls `work`. Returns `None` if it has panicked, even if an inner call or a script's `pcall` has caught the panic.
#[inline]
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    let outer = STATE.replace(State::Catching);
    let result = catch_unwind(AssertUnwindSafe(work));
    if STATE.replace(outer) != State::Panicked {
        return Some(result.unwrap_or_else(|panic| resume_unwind(panic)));
    }
    tolerate_panic();
    None
}

/// For the panic hook: returns whether [`catch_panic`] takes the panic of this thread. If not, the process must end.
pub fn tolerate_panic() -> bool {
    let is_caught = STATE.get() != State::Outside;
    if is_caught {
        STATE.set(State::Panicked);
    }
    is_caught
}

#[cfg(test)]
mod tests {
    use super::*;

    fn panic_with_hook() {
        assert!(tolerate_panic());
        resume_unwind(Box::new(()));
    }

    #[test]
    fn a_panic_fails_all_enclosing_calls_and_no_later_one() {
        assert_eq!(catch_panic(|| (catch_panic(panic_with_hook), catch_panic(|| 1))), None);
        assert_eq!(catch_panic(|| catch_unwind(panic_with_hook).is_err()), None);
        assert_eq!(catch_panic(|| 1), Some(1));
        assert!(!tolerate_panic());
    }

    #[test]
    fn without_the_hook_a_panic_goes_on() {
        assert!(catch_unwind(|| catch_panic::<()>(|| resume_unwind(Box::new(())))).is_err());
    }
}
