//! Lines of Redis's configuration files that are refused, and why.

/// The refused directives, each with its error message.
const REASONS: &[(&str, &str)] = &[
    ("user", "a user has a name: user NAME rule ..."),
    ("loadmodule", "a module has a file: loadmodule FILE [argument ...]"),
    ("loadmodule-ex", "write it as: loadmodule FILE [argument ...]"),
    ("sentinel", "this server is no Sentinel: start it with --sentinel, or leave the line out"),
    ("backupdirname", "cairn-admin backup takes backups: leave the line out"),
    ("backup-sealed-ttl", "cairn-admin backup takes backups: leave the line out"),
    (
        "search-default-dialect",
        "the dialect belongs to the cluster: leave the line out, and use FT.CONFIG SET DEFAULT_DIALECT",
    ),
    ("ts-compaction-policy", "it would create keys in other slots: leave the line out, and use TS.CREATERULE"),
    ("preload-file", "files are not loaded at start: leave the line out"),
];

/// The name prefixes of the directives that set the defaults of a built-in module.
const OF_BUILT_IN: &[&str] = &["bf-", "cf-", "json-", "search-", "ts-"];

/// Whether `path` names the library of a module that is built in.
pub(crate) fn is_built_in(path: &[u8]) -> bool {
    let file = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    commands::is_module_library(file)
}

/// Refuses a `loadmodule` line for a shared library, whether or not its file exists.
pub(crate) fn check_module(path: &[u8]) -> Result<(), String> {
    if is_built_in(path) {
        Err("this module is built in, and takes no arguments: leave them out".to_owned())
    } else if path.ends_with(b".so") {
        Err(format!("this module is not built in, and Cairn runs only WebAssembly: {}", shard::HOW_TO_BUILD))
    } else {
        Ok(())
    }
}

/// Builds the error for a refused or unknown directive. `name` is in lower case.
pub(crate) fn reason(name: &str) -> String {
    if let Some((_, why)) = REASONS.iter().find(|(refused, _)| *refused == name) {
        return (*why).to_owned();
    }
    if OF_BUILT_IN.iter().any(|start| name.starts_with(start)) {
        return format!("{name} is fixed at Redis's default: leave the line out, and give the option to the command");
    }
    // A module's directive begins with the module's name and a dot.
    if name.contains('.') {
        return format!("{name} is a directive of a module that is not built in: leave the line out");
    }
    "Bad directive or wrong number of arguments".to_owned()
}
