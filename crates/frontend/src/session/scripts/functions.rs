//! The FUNCTION command. All function libraries share one version: a node builds the next version and proposes it. If a
//! concurrent change wins, the node builds the version again.

use commands::ScriptCommand;
use raft::Clock;
use resp::{ArgumentRanges, Arguments, ErrorLine, Reply, parse_stored};
use shard::{Functions, Libraries, Library, Replica, RestorePolicy};

use super::check_flush;
use crate::functions::current_functions;
use crate::service::Service;
use crate::session::{Deferred, Next};

/// A FUNCTION command that changes the libraries, as the client has sent it.
pub(crate) struct FunctionRequest {
    command: ScriptCommand,
    raw: Vec<u8>,
}

impl FunctionRequest {
    /// Parses the command. The code of a library may run for a while, so it gets a thread of its own.
    pub(crate) async fn load(self, node: &Service, replica: &Replica) -> Result<FunctionChange, ErrorLine> {
        let runs_code = matches!(self.command, ScriptCommand::FunctionLoad | ScriptCommand::FunctionRestore);
        let parse = move |free_bytes| {
            let mut ranges = ArgumentRanges::default();
            let arguments = parse_stored(&self.raw, &mut ranges).expect("it was a command that decoded");
            FunctionChange::parse(self.command, arguments, free_bytes)
        };
        if !runs_code {
            return parse(0);
        }
        let _permit = node.scripts.compiling.acquire().await.expect("the semaphore is never closed");
        let free_bytes = replica.shard.limits.headroom.free_bytes();
        let no_thread = |why| ErrorLine::err(format!("no thread could be started for the library: {why}"));
        let parsed = node.queries.run_on_thread(move || (parse(free_bytes), ())).await.map_err(no_thread)?;
        parsed.ok_or("ERR the node is stopping")?
    }
}

/// A change of the libraries.
pub(crate) enum FunctionChange {
    Load { library: Box<Library>, replaces: bool },
    Delete(Vec<u8>),
    Flush,
    Restore { libraries: Vec<Library>, policy: RestorePolicy },
}

impl FunctionChange {
    fn parse(command: ScriptCommand, arguments: Arguments<'_>, free_bytes: u64) -> Result<Self, ErrorLine> {
        let last = arguments.get(arguments.len() - 1).unwrap_or_default();
        match command {
            ScriptCommand::FunctionLoad => {
                let replaces = match (arguments.len(), arguments.get(2)) {
                    (3, _) => false,
                    (4, Some(word)) if word.eq_ignore_ascii_case(b"replace") => true,
                    (_, word) => {
                        let word = String::from_utf8_lossy(word.unwrap_or_default());
                        return Err(ErrorLine::err(format!("Unknown option given: {word}")));
                    }
                };
                Ok(Self::Load { library: Box::new(shard::load_library(last, free_bytes)?), replaces })
            }
            ScriptCommand::FunctionDelete => Ok(Self::Delete(last.to_vec())),
            ScriptCommand::FunctionFlush => check_flush(command, arguments).map(|()| Self::Flush),
            _ => {
                let policy = restore_policy(arguments)?;
                let libraries = shard::restore_libraries(arguments.get(2).unwrap_or_default(), free_bytes)?;
                Ok(Self::Restore { libraries, policy })
            }
        }
    }

    /// Applies the change to `libraries`, and returns the resulting libraries.
    pub(crate) fn apply(&self, libraries: &Libraries) -> Result<Libraries, ErrorLine> {
        match self {
            Self::Load { library, replaces } => libraries.with(Library::clone(library), *replaces),
            Self::Delete(name) => libraries.without(&String::from_utf8_lossy(name)),
            Self::Flush => Ok(Libraries::default()),
            Self::Restore { libraries: restored, policy } => libraries.restored(restored.clone(), *policy),
        }
    }

    /// Whether `current` already has the effect of this change.
    pub(crate) fn is_made(&self, current: &Libraries) -> bool {
        let is_loaded = |library: &Library| current.get(&library.name).is_some_and(|known| known.code == library.code);
        match self {
            Self::Load { library, .. } => is_loaded(library),
            Self::Delete(name) => current.get(&String::from_utf8_lossy(name)).is_none(),
            Self::Flush => current.iter().len() == 0,
            Self::Restore { libraries, .. } => libraries.iter().all(is_loaded),
        }
    }

    /// The names of the libraries that the change is about.
    pub(crate) fn names<'a>(&'a self, functions: &'a Functions) -> Vec<&'a str> {
        match self {
            Self::Load { library, .. } => vec![&library.name],
            Self::Delete(name) => vec![std::str::from_utf8(name).unwrap_or_default()],
            Self::Flush | Self::Restore { policy: RestorePolicy::Flush, .. } => {
                functions.changed_in.keys().map(String::as_str).collect()
            }
            Self::Restore { libraries, .. } => libraries.iter().map(|library| &library.name[..]).collect(),
        }
    }

    /// Writes the reply to a change that was made.
    pub(crate) fn write(&self, reply: &mut Reply) {
        match self {
            Self::Load { library, .. } => reply.bulk(&library.name),
            _ => reply.ok(),
        }
    }
}

fn restore_policy(arguments: Arguments<'_>) -> Result<RestorePolicy, ErrorLine> {
    let Some(word) = arguments.get(3) else { return Ok(RestorePolicy::Append) };
    if arguments.len() > 4 {
        return Err("ERR unknown subcommand or wrong number of arguments for 'RESTORE'. Try FUNCTION HELP.".into());
    }
    let policies =
        [("append", RestorePolicy::Append), ("replace", RestorePolicy::Replace), ("flush", RestorePolicy::Flush)];
    let found = policies.iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    let wrong = "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
    found.map(|(_, policy)| *policy).ok_or_else(|| wrong.into())
}

/// Runs FUNCTION LIST.
fn list(libraries: &Libraries, arguments: Arguments<'_>, reply: &mut Reply) {
    let (mut pattern, mut with_code) = (None, false);
    let mut words = arguments.iter().skip(2);
    while let Some(word) = words.next() {
        if !with_code && word.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if pattern.is_none() && word.eq_ignore_ascii_case(b"libraryname") {
            pattern = words.next();
            if pattern.is_none() {
                return reply.error("ERR library name argument was not given");
            }
        } else {
            return reply.error(format!("ERR Unknown argument {}", String::from_utf8_lossy(word)));
        }
    }
    let matches_pattern = |library: &&Library| {
        pattern.is_none_or(|pattern| keyspace::matches_glob(pattern, library.name.as_bytes(), true))
    };
    let listed: Vec<&Library> = libraries.iter().filter(matches_pattern).collect();
    reply.array(listed.len());
    listed.into_iter().for_each(|library| write_library(library, with_code, reply));
}

fn write_library(library: &Library, with_code: bool, reply: &mut Reply) {
    reply.map(3 + usize::from(with_code));
    reply.bulk("library_name");
    reply.bulk(&library.name);
    reply.bulk("engine");
    reply.bulk("LUA");
    reply.bulk("functions");
    reply.array(library.functions.len());
    for function in &library.functions {
        reply.map(3);
        reply.bulk("name");
        reply.bulk(&function.name);
        reply.bulk("description");
        match &function.description {
            Some(description) => reply.bulk(description),
            None => reply.null(),
        }
        reply.bulk("flags");
        reply.set(function.flags.names().count());
        function.flags.names().for_each(|name| reply.simple(name));
    }
    if with_code {
        reply.bulk("library_code");
        reply.bulk(&library.code);
    }
}

/// Runs a subcommand of FUNCTION other than KILL and HELP.
pub(super) fn about_functions(
    node: &Service,
    replica: &Replica,
    command: ScriptCommand,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    match (command, current_functions(node, replica)) {
        (ScriptCommand::FunctionList, Ok(functions)) => list(&functions.libraries, arguments, reply),
        (ScriptCommand::FunctionDump, Ok(functions)) => reply.bulk(functions.dump_libraries()),
        (ScriptCommand::FunctionStats, functions) => function_stats(node, &functions.unwrap_or_default(), reply),
        (ScriptCommand::FunctionList | ScriptCommand::FunctionDump, Err(why)) => reply.error(why),
        _ => return Next::Deferred(Deferred::Functions(FunctionRequest { command, raw: arguments.raw().to_vec() })),
    }
    Next::Command
}

fn function_stats(node: &Service, functions: &Functions, reply: &mut Reply) {
    reply.map(2);
    reply.bulk("running_script");
    match super::slow_scripts(node).into_iter().min_by_key(|script| script.since_ns) {
        None => reply.null(),
        Some(running) => {
            let for_ns = node.clock.monotonic_ns().saturating_sub(running.since_ns);
            reply.map(3);
            reply.bulk("name");
            reply.bulk(&running.name);
            reply.bulk("command");
            reply.array(running.words.len());
            running.words.iter().for_each(|word| reply.bulk(word));
            reply.bulk("duration_ms");
            reply.integer(i64::try_from(for_ns / 1_000_000).unwrap_or(i64::MAX));
        }
    }
    reply.bulk("engines");
    reply.map(1);
    reply.bulk("LUA");
    reply.map(2);
    reply.bulk("libraries_count");
    reply.count(functions.libraries.iter().len());
    reply.bulk("functions_count");
    reply.count(functions.libraries.functions_count());
}
