//! Changes the loaded modules: proposes the next version of the functions, and retries if another change wins. It needs
//! no client, because `loadmodule` has none.

use std::sync::Arc;
use std::time::Duration;

use raft::Clock;
use resp::ErrorLine;
use shard::{FUNCTIONS_CHANGED, Functions, Module, Modules};
use topology::{FUNCTIONS_BYTES_MAX, Refusal};

use crate::functions::current_functions;
use crate::service::Service;

/// How often a change is attempted if concurrent changes keep winning.
const TRIES_MAX: usize = 20;
/// How long the only shard may take to apply a proposal.
const APPLIED_WITHIN: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(2);

const NEEDS_UPGRADE: &str = "ERR modules need a newer version on some node, or hold-formats is set";
const UNCERTAIN: &str = "UNCERTAIN the modules may or may not have been changed";
const TOO_LARGE: &str = "ERR modules, functions and the definitions of indexes may have 64mb together";

/// Builds the reply for a module that does not load. `why` is a clause.
pub(crate) fn load_error(why: impl std::fmt::Display) -> ErrorLine {
    ErrorLine::err(format!("Error loading the extension: {why}"))
}

/// The data types that only `earlier` has.
pub(crate) fn removed_types(earlier: &Modules, next: &Modules) -> Vec<String> {
    let kept = next.table().types();
    earlier.table().types().into_iter().filter(|name| !kept.contains(name)).collect()
}

/// Logs that a module was loaded, after the lines of its `RedisModule_OnLoad`.
pub(crate) fn log_loaded(module: &Module) {
    module.load_log().iter().for_each(|(level, line)| shard::log_module_line(module.name(), *level, line));
    tracing::info!("Module '{}' loaded from {}", module.name(), module.manifest().path.escape_ascii());
}

/// Commits a change. Returns the modules that it was made to, and the new functions.
pub(crate) async fn commit(
    node: &Service,
    change: impl Fn(&Modules) -> Result<Modules, ErrorLine>,
) -> Result<(Modules, Functions), ErrorLine> {
    for _ in 0..TRIES_MAX {
        let current = current_functions(node, &node.control.home())?;
        let next = current.with_modules(change(&current.modules)?);
        if next.payload.len() > FUNCTIONS_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        if next.format() > current.format() && !control::all_read_entries_of(&node.control, next.format()).await {
            return Err(NEEDS_UPGRADE.into());
        }
        if propose(node, &next).await? {
            return Ok((current.modules, next));
        }
    }
    Err(FUNCTIONS_CHANGED.into())
}

/// Returns false if another change has won.
async fn propose(node: &Service, next: &Functions) -> Result<bool, ErrorLine> {
    if node.control.cluster().is_some() {
        return match control::change_functions(&node.control, next.version, &next.payload)
            .await
            .map_err(|_| UNCERTAIN)?
        {
            Ok(_) => Ok(true),
            Err(Refusal::FunctionsChanged(_)) => Ok(false),
            Err(refusal) => Err(ErrorLine::err(refusal)),
        };
    }
    let home = node.control.home();
    if !home.leads() {
        return Err(shard::READONLY.into());
    }
    control::agree_on_formats(&node.control, &home).await;
    if !home.shard.formats.allows(Functions::format_of(&next.payload)) {
        return Err(NEEDS_UPGRADE.into());
    }
    home.shard.batches.propose_functions(next.version, &next.payload, node.clock.monotonic_ns());
    let applied = async {
        loop {
            match current_functions(node, &home) {
                Ok(current) if current.version >= next.version => return current.modules == next.modules,
                _ => tokio::time::sleep(POLL_EVERY).await,
            }
        }
    };
    tokio::time::timeout(APPLIED_WITHIN, applied).await.map_err(|_| UNCERTAIN.into())
}

/// See [`crate::Frontend::load_configured_module`].
pub(crate) async fn load_configured(node: &Service, module: &Arc<Module>) -> Result<bool, ErrorLine> {
    let Ok(current) = current_functions(node, &node.control.home()) else { return Ok(false) };
    if let Some(loaded) = current.modules.get(module.name()) {
        let (name, version) = (module.name(), loaded.manifest().version);
        if version > module.manifest().version {
            tracing::warn!("loadmodule has no effect: version {version} of '{name}' is loaded, which is newer");
        }
        if version > module.manifest().version || loaded.stored().is_same_program(module.stored()) {
            return Ok(true);
        }
    }
    let next = current.modules.with(module).map_err(load_error)?;
    if let Some(name) = removed_types(&current.modules, &next).first() {
        return Err(load_error(format!(
            "it lacks the data type {name} of the loaded version: use MODULE LOAD, which checks the keys"
        )));
    }
    let unless_changed =
        |modules: &Modules| if *modules == current.modules { Ok(next.clone()) } else { Err(FUNCTIONS_CHANGED.into()) };
    match commit(node, unless_changed).await {
        Ok((_, functions)) => {
            log_loaded(module);
            control::functions_are_everywhere(&node.control, functions.version).await;
            Ok(true)
        }
        Err(why) if why == TOO_LARGE.into() => Err(why),
        Err(_) => Ok(false),
    }
}
