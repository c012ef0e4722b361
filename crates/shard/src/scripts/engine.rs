//! The Lua VM of each thread that runs scripts. A VM keeps no state that a script could see, so any thread can run any
//! script.

use std::cell::RefCell;

use resp::ErrorLine;
use scripting::{Engine, Library};

/// How much memory a script may use.
pub(crate) const MEMORY_BYTES_MAX: usize = 1 << 30;
/// The reply to a script that needs more.
pub(crate) const OUT_OF_MEMORY: &str = "ERR the script was undone: it needs more memory than a script may use";

thread_local! {
    // A VM cannot leave its thread.
    static ENGINE: RefCell<Option<Engine>> = const { RefCell::new(None) };
}

/// Calls `work` with the VM of this thread. Scripts do not run scripts, so the calls never nest.
pub(crate) fn with_engine<T>(work: impl FnOnce(&mut Engine) -> T) -> T {
    ENGINE.with_borrow_mut(|engine| {
        let engine = engine.get_or_insert_with(|| Engine::new(MEMORY_BYTES_MAX));
        let result = work(engine);
        crate::stats::record_vm_bytes(engine.used_bytes());
        result
    })
}

/// Replaces the VM of this thread with a fresh one, unless it is fresh already.
pub(crate) fn renew_engine() -> bool {
    ENGINE.with_borrow_mut(|engine| {
        let is_used = engine.as_ref().is_some_and(|engine| !engine.is_fresh());
        if is_used {
            *engine = None;
        }
        is_used
    })
}

/// Checks that a script compiles.
///
/// # Errors
/// Valkey's error text if the script does not compile.
pub fn check_script(body: &[u8]) -> Result<(), ErrorLine> {
    let hash = super::show_hash(&commands::script_hash(body));
    scripting::Header::parse(body)?;
    with_engine(|engine| engine.check(&hash, body))
}

/// Creates the engine in which a client's library is tried. Every replica will run the library's code too, in two
/// dialects and on several threads. So the trial gets only a share of `free_bytes`, the memory of the tightest voter.
fn trial_engine(free_bytes: u64) -> Engine {
    const SHARE: u64 = 8;
    const BYTES_MIN: usize = 16 << 20;
    Engine::new(usize::try_from(free_bytes / SHARE).unwrap_or(usize::MAX).clamp(BYTES_MIN, MEMORY_BYTES_MAX))
}

/// Runs the code of a client's library once, and returns what it registers. `free_bytes` is the shard's headroom.
///
/// # Errors
/// Valkey's error text if the library does not load.
pub fn load_library(code: &[u8], free_bytes: u64) -> Result<Library, ErrorLine> {
    trial_engine(free_bytes).load_library(code)
}

/// Like [`load_library`], but for a library from a file or a log. An earlier release may have accepted such a library.
///
/// # Errors
/// Valkey's error text if the library does not load.
pub fn restore_library(code: &[u8]) -> Result<Library, ErrorLine> {
    with_engine(|engine| engine.restore_library(code))
}

/// Like [`load_library`], for the libraries in a payload of FUNCTION DUMP.
///
/// # Errors
/// Valkey's error text if the payload is invalid, or a library does not load.
pub fn restore_libraries(payload: &[u8], free_bytes: u64) -> Result<Vec<Library>, ErrorLine> {
    let codes = rdb::restore_libraries(payload).map_err(|why| match why {
        rdb::PayloadError::Footer => "ERR DUMP payload version or checksum are wrong".into(),
        rdb::PayloadError::Value(rdb::Error::Malformed(what)) => ErrorLine::err(what),
        rdb::PayloadError::Value(why) => ErrorLine::err(why),
    })?;
    let mut engine = trial_engine(free_bytes);
    codes.iter().map(|code| engine.restore_library(code)).collect()
}
