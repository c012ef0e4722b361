//! `cairn-admin module`.

use std::os::unix::ffi::OsStrExt as _;

use admin::cli::ModuleCommand;
use anyhow::anyhow;
use import::Endpoint;

use crate::configured_modules::compile;
use crate::tools::module_build;

/// Runs a subcommand. Returns the lines of its result.
pub(super) fn run(
    command: ModuleCommand,
    cairn: impl FnOnce() -> anyhow::Result<Endpoint>,
    is_dry_run: bool,
) -> anyhow::Result<Vec<String>> {
    let (file, arguments) = match command {
        ModuleCommand::Header => return Ok(vec![wasm_modules::header()]),
        ModuleCommand::Build(arguments) => return module_build::build(&arguments, is_dry_run),
        ModuleCommand::Load { file, arguments, .. } => (file, arguments.into_iter().map(Vec::from).collect()),
    };
    let module = compile(file.as_os_str().as_bytes(), arguments).map_err(|why| anyhow!("{}: {why}", file.display()))?;
    let (endpoint, manifest) = (cairn()?, module.manifest());
    let mut link = endpoint.open(&endpoint.address).map_err(|why| anyhow!("{why}"))?;
    let loaded =
        if is_dry_run { link.check_module_command() } else { link.call(&module.stored().upload_command()).map(drop) };
    loaded.map_err(|why| anyhow!("{}: {why}", endpoint.address))?;
    let commands: Vec<&str> = manifest.commands.iter().map(|command| &command.name[..]).collect();
    let verb = if is_dry_run { "would load" } else { "loaded" };
    Ok(vec![format!(
        "{verb} version {} of {}, with the commands: {}",
        manifest.version,
        manifest.name,
        commands.join(" ")
    )])
}
