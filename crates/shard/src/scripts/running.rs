//! A slow script, as SCRIPT KILL, FUNCTION STATS and the status see it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use commands::{Handler, ScriptCommand, ScriptName, Spec};
use parking_lot::Mutex;
use resp::{ArgumentRanges, ErrorLine};

use super::rules::show_hash;

/// One run of a script, a function or a module's command.
pub struct RunningScript {
    /// The hash of the script, or the name of the function or command.
    pub name: String,
    /// Whether the script is a function (FCALL).
    pub is_function: bool,
    /// The arguments of the call.
    pub words: Vec<Bytes>,
    /// When the script began, by the monotonic clock.
    pub since_ns: u64,
    /// The id of the client that has called the script.
    pub client: u64,
    /// Set by whichever comes first: a kill, or the end of the script.
    is_killed: OnceLock<bool>,
}

impl RunningScript {
    /// Describes the script of a command. `raw` is the command's RESP array.
    pub fn new(spec: &Spec, raw: &Bytes, client: u64, since_ns: u64) -> Self {
        let Handler::Script(ScriptCommand::Run(run)) = spec.handler else { unreachable!("{} is no script", spec.name) };
        let mut ranges = ArgumentRanges::default();
        let arguments = resp::parse_stored(raw, &mut ranges).expect("it was a command that decoded");
        let first = arguments.get(1).unwrap_or_default();
        let name = match run.by {
            ScriptName::Body => show_hash(&commands::script_hash(first)),
            ScriptName::Hash => String::from_utf8_lossy(first).to_ascii_lowercase(),
            ScriptName::Function => String::from_utf8_lossy(first).into_owned(),
            ScriptName::Module => spec.name.to_ascii_lowercase(),
        };
        let words = arguments.iter().map(|word| raw.slice_ref(word)).collect();
        let is_function = run.by == ScriptName::Function;
        Self { name, is_function, words, since_ns, client, is_killed: OnceLock::new() }
    }

    /// Tells the script to stop. Returns false if it has ended already.
    pub fn kill(&self) -> bool {
        *self.is_killed.get_or_init(|| true)
    }

    /// Records that the script has ended. Returns whether it was killed before, and must have no effect.
    pub fn end(&self) -> bool {
        *self.is_killed.get_or_init(|| false)
    }

    /// Whether the script has to stop.
    pub fn is_killed(&self) -> bool {
        self.is_killed.get() == Some(&true)
    }

    /// The reply to the client of a killed script.
    pub fn killed_error(is_function: bool) -> ErrorLine {
        ErrorLine::err(format!("Script killed by user with {} KILL.", if is_function { "FUNCTION" } else { "SCRIPT" }))
    }
}

/// Scripts that run outside of a shard's evaluation, by client id.
#[derive(Default)]
pub struct RunningScripts(Mutex<BTreeMap<u64, Arc<RunningScript>>>);

/// Lists a script until this is dropped.
pub struct ListedScript<'a> {
    list: &'a RunningScripts,
    /// The listed script.
    pub script: Arc<RunningScript>,
}

impl RunningScripts {
    /// Lists a client's script, unless `count_max` scripts are running.
    pub fn begin(&self, script: RunningScript, count_max: usize) -> Option<ListedScript<'_>> {
        let mut all = self.0.lock();
        (all.len() < count_max).then(|| {
            let script = Arc::new(script);
            all.insert(script.client, Arc::clone(&script));
            ListedScript { list: self, script }
        })
    }

    /// The scripts that began by this time of the monotonic clock.
    pub fn begun_by(&self, time_ns: u64) -> Vec<Arc<RunningScript>> {
        self.0.lock().values().filter(|script| script.since_ns <= time_ns).cloned().collect()
    }
}

impl Drop for ListedScript<'_> {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.script.client);
    }
}
