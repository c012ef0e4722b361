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

/// Checks that a script compiles within `memory_bytes_max`.
///
/// # Errors
/// Valkey's error text if the script does not compile.
pub fn check_script(body: &[u8], memory_bytes_max: usize) -> Result<(), ErrorLine> {
    let hash = super::show_hash(&commands::script_hash(body));
    with_engine(|engine| engine.check(&hash, body, memory_bytes_max))
}

/// The engine in which a client's libraries are tried.
struct Trial {
    engine: Engine,
    bytes_max: usize,
}

impl Trial {
    /// Several threads of each node will compile and run a library's code. So the trial gets only a share of
    /// `free_bytes`, the memory of the tightest voter.
    fn new(free_bytes: u64) -> Self {
        const SHARE: u64 = 8;
        const BYTES_MIN: usize = 16 << 20;
        let bytes_max = usize::try_from(free_bytes / SHARE).unwrap_or(usize::MAX).max(BYTES_MIN);
        Self { engine: Engine::new(bytes_max.min(MEMORY_BYTES_MAX)), bytes_max }
    }

    fn load(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        self.engine.load_library(code, self.bytes_max)
    }
}

/// Runs the code of a client's library once, and returns what it registers. `free_bytes` is the shard's headroom.
///
/// # Errors
/// Valkey's error text if the library does not load.
pub fn load_library(code: &[u8], free_bytes: u64) -> Result<Library, ErrorLine> {
    Trial::new(free_bytes).load(code)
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
    let mut trial = Trial::new(free_bytes);
    codes.iter().map(|code| trial.load(code)).collect()
}
