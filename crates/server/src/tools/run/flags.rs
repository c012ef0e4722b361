//! The flags `--import`, `--backup`, `--verify`, `--restore` and `--recover` of `cairn-server`. They run the same jobs
//! as `cairn-admin`, but take the login and TLS from directives. A node uses these flags to run the jobs of the admin
//! API.

use std::env;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use admin::cli::{BackupArguments, ExistingKeys, ImportArguments, RestoreArguments, VerifyArguments};
use anyhow::anyhow;
use import::{Endpoint, UserCopy};
use node::config::{BackupCommand, BackupTask, Import, ImportFrom, RestoreAs, ServerUrl, Settings};

use crate::net::connector::{BACKUP_TIMEOUT, COPY_TIMEOUT, endpoint_by_directives, login};
use crate::tools::backups::{self, Destination};
use crate::tools::import_job;
use crate::tools::terminal::Terminal;

/// The environment variable with the user for an import source whose URL has no password.
pub(crate) const SOURCE_USER: &str = "IMPORT_USER";
/// The environment variable with the password of [`SOURCE_USER`].
pub(crate) const SOURCE_PASSWORD: &str = "IMPORT_PASSWORD";

/// Runs `--import`. Returns the lines of the result.
pub(crate) fn run_import_flags(import: Import) -> anyhow::Result<Vec<String>> {
    let Import { from, to, replaces, follows, settings } = import;
    let source = match from {
        ImportFrom::File(path) => import_job::Source::Files {
            files: vec![import_job::open_files(&path)?],
            may_be_truncated: settings.files.log_may_be_truncated,
        },
        ImportFrom::Server(mut url) => {
            if let Some(password) = env::var_os(SOURCE_PASSWORD).filter(|_| url.password.is_empty()) {
                (url.user, url.password) = (env::var(SOURCE_USER).unwrap_or(url.user), password.into_vec());
            }
            import_job::Source::Server(endpoint_by_directives(url, &settings, COPY_TIMEOUT)?)
        }
    };
    let arguments = ImportArguments {
        existing: ExistingKeys { replace: replaces, keep_existing: false },
        follow: follows,
        skip_unsupported: settings.files.skips_unsupported,
        ..ImportArguments::default()
    };
    let target = cairn(to, &settings, COPY_TIMEOUT)?;
    // `cairn-server` has no `--skip-users`, so the import must still work if the login may not read the users.
    import_job::import(&arguments, source, &target, UserCopy::IfPossible, false, &Terminal::start(false)?)
}

/// Runs `--backup`, `--verify`, `--restore` or `--recover`. Returns the lines of the result.
pub(crate) fn run_backup_flags(call: BackupCommand) -> anyhow::Result<Vec<String>> {
    let (BackupCommand { task, store, settings }, terminal) = (call, Terminal::start(false)?);
    match task {
        BackupTask::Take { directory, from, follows, keep } => {
            let arguments = BackupArguments {
                directory: Some(directory),
                follow: follows,
                keep,
                store,
                ..BackupArguments::default()
            };
            backups::take(&arguments, cairn(from, &settings, BACKUP_TIMEOUT)?, &terminal)
        }
        BackupTask::Verify(directory) => {
            backups::verify(&VerifyArguments { directory: Some(directory), store, replay: false }, &terminal)
        }
        BackupTask::Restore { directory, to, result } => {
            let destination = match result {
                RestoreAs::Server => Destination::Node(Box::new(settings), None),
                RestoreAs::Master(slots) => Destination::Node(Box::new(settings), Some(slots)),
                RestoreAs::Running(address) => Destination::Running(cairn(address, &settings, COPY_TIMEOUT)?),
                RestoreAs::Files(folder) => Destination::Files(folder),
            };
            let arguments =
                RestoreArguments { directories: vec![directory], store, at: to, ..RestoreArguments::default() };
            backups::restore(&arguments, destination, &terminal)
                .map_err(|why| anyhow!("{why:#}\nFor more options, use cairn-admin restore."))
        }
        BackupTask::Recover { is_confirmed, into } => {
            backups::recover(&settings, into.as_deref(), is_confirmed, &terminal)
        }
    }
}

fn cairn(address: String, settings: &Settings, timeout: Duration) -> anyhow::Result<Endpoint> {
    let (user, password) = login(settings);
    endpoint_by_directives(ServerUrl { address, user, password, uses_tls: false }, settings, timeout)
}
