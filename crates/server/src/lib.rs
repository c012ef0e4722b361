//! The server: the command line, the listeners, the log and the signals for one node.
//!
//! - `serve` runs a server process, from the checked settings to its exit.
//! - `platform` gives the node sled, gRPC, and the clocks, threads and sockets of the machine.
//! - `no_disk` is the storage of a proxy-only node.
//! - `process` handles signals, limits, the allocator, logging, systemd and restarts.
//! - `net` opens sockets, and `tls` loads certificates.
//! - `audit` writes the audit log.
//! - `configured_modules` loads the modules of `loadmodule` lines.
//! - `crash_marker` remembers the item of the log in which the process has died.
//! - `data_files` loads RDB and AOF files from the data directory, and writes RDB files.
//! - `initial_members` finds this node in `initial-members`.
//! - `misplaced_data` refuses to start empty beside the server's data.
//! - `next_start` checks that the configuration files would start the process again.
//! - `sole_voter` lets the server continue without the other servers of its shard.
//! - `admin_service` serves the ports of the admin API, and runs its jobs as child processes.
//! - `sentinel_mode` serves `sentinel-port`, and runs the processes that are started with `--sentinel`.
//! - `tools` implements the jobs of `cairn-admin`: import, backup, verify, restore, recover, log and module.
//!
//! This crate has only what a process needs and the simulator does not have: real clocks and sockets, limits of the
//! system, and a clean shutdown. `commands` has the commands, `node` the node.
//!
//! The crate is a library, so that its tests do not build the server twice, and so that `cairn-admin` can run the jobs
//! that are implemented here.

mod admin_service;
mod audit;
mod configured_modules;
mod configured_settings;
mod configured_source;
mod crash_marker;
mod data_files;
mod discarded_data;
mod initial_members;
mod local_members;
mod misplaced_data;
mod net;
mod next_start;
mod no_disk;
mod outdated_directory;
mod platform;
mod process;
mod saved_users;
mod sentinel_mode;
mod serve;
mod sole_voter;
mod spill;
mod superseded_copies;
mod tls;
mod tools;

use std::io::{self, Write as _};
use std::process::ExitCode;

use node::config::{self, Disk, Invocation};
use process::{allocator, environment, restart, systemd};
use sentinel_mode::{standalone, voter};
use tools::run;

pub use platform::StoreOptions;

/// Executes the command line, and returns when that is done. For a server, that is when it has stopped. `store_options`
/// gives the options for opening a data directory.
pub fn run(store_options: StoreOptions) -> ExitCode {
    // Do this BEFORE anything else is read, because it re-executes the process.
    let allocator = allocator::set_allocator();
    let mut args = environment::arguments();
    let is_flag = |word: &Vec<u8>| word == restart::CHECK_FLAG.as_bytes();
    // The flag may also follow the file.
    let at = usize::from(args.first().is_some_and(|first| !first.starts_with(b"-")));
    let is_check = args.get(at).is_some_and(is_flag);
    if is_check {
        args.remove(at);
    }
    let variables = match environment::read() {
        Ok(variables) => variables,
        Err(error) => return fail_for_good(&format!("cairn-server: {error:#}")),
    };
    match config::load_with(&args, &variables, &Disk) {
        Ok(Invocation::Run(loaded)) if is_check => end(check(&loaded.settings)),
        Ok(_) if is_check => ExitCode::SUCCESS,
        Ok(Invocation::Version) => print(&version()),
        Ok(Invocation::Help) => print(&config::help()),
        Ok(Invocation::Sample) => print(&config::sample()),
        Ok(Invocation::Import(wanted)) => print_result(run::run_import_flags(*wanted)),
        Ok(Invocation::Backups(call)) => print_result(run::run_backup_flags(*call)),
        Ok(Invocation::Sentinel(call)) => end(standalone::run(*call)),
        Ok(Invocation::Vote(call)) => end(voter::run(*call, store_options)),
        Ok(Invocation::Run(mut loaded)) => {
            let note = |why| format!("the allocator keeps its own settings, which take more memory: {why}");
            loaded.notes.extend(allocator.err().map(note));
            end(serve::serve(*loaded, store_options))
        }
        Err(error) => fail_for_good(&error.to_string()),
    }
}

/// Executes the command line of `cairn-admin`.
pub fn run_admin() -> ExitCode {
    // With the default settings, memory that a job has freed would still count against the rlimit.
    if allocator::rlimit_bytes().is_some()
        && let Err(why) = allocator::set_allocator()
    {
        eprintln!("warning: the allocator keeps its own settings, which take more memory: {why}");
    }
    admin::cli::run(run::run_job)
}

/// Checks what the settings refer to, without opening a port or the data directory.
fn check(settings: &config::Settings) -> anyhow::Result<()> {
    if !settings.initial_members.is_empty() {
        initial_members::local_index(settings)?;
    }
    configured_modules::ConfiguredModules::read(settings)?;
    tls::check_files(settings)?.iter().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(())
}

/// Prints why the configuration is refused. Under systemd the exit code tells the unit not to restart the server.
fn fail_for_good(why: &str) -> ExitCode {
    /// `EX_CONFIG` of sysexits.h.
    const BAD_CONFIGURATION: u8 = 78;
    let failure = fail(why);
    if systemd::is_parent() { ExitCode::from(BAD_CONFIGURATION) } else { failure }
}

fn print_result(done: anyhow::Result<Vec<String>>) -> ExitCode {
    match done {
        Ok(lines) => print(&(lines.join("\n") + "\n")),
        Err(error) => fail(&format!("cairn-server: {error:#}")),
    }
}

fn end(done: anyhow::Result<()>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<systemd::BadConfiguration>() => fail_for_good(&format!("cairn-server: {error:#}")),
        Err(error) => fail(&format!("cairn-server: {error:#}")),
    }
}

fn version() -> String {
    format!("Cairn server v={} bits={}\n", env!("CARGO_PKG_VERSION"), usize::BITS)
}

/// Prints a text such as `--help` to standard output. Ignores a reader that closes the pipe (`| head`).
fn print(text: &str) -> ExitCode {
    let _ = io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

/// Prints why the server cannot start.
fn fail(why: &str) -> ExitCode {
    let _ = writeln!(io::stderr(), "{why}");
    ExitCode::FAILURE
}
