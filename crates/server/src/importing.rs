//! `--import`: sends the keys of a file, or of a running server, to a running server or cluster.

use std::env;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt as _;

use anyhow::anyhow;
use import::{CopyProgress, Origin, Pass, Progress, Report, SourceOptions, Target};
use node::config::{Import, ImportFrom};
use raft::Clock;

use crate::clock::SystemClock;
use crate::connector::{Connector, login};

/// The variables with the login for a source whose URL has none.
pub(crate) const SOURCE_USER: &str = "IMPORT_USER";
pub(crate) const SOURCE_PASSWORD: &str = "IMPORT_PASSWORD";

/// How often it says how far it is.
const SAY_EVERY_NS: u64 = 2_000_000_000;

/// Does what the command line asks for. Returns what to print.
pub(crate) fn import(import: Import) -> anyhow::Result<String> {
    let Import { from, to, replaces, follows, settings } = import;
    let (may_be_cut_off, skips_unsupported) = (settings.files.log_may_be_cut_off, settings.files.skips_unsupported);
    let (user, password) = login(&settings);
    let connector = Connector::start(settings, None)?;
    let connect = |address: &str| connector.connect(address);
    let target = Target { address: to.clone(), user, password, replaces, slots: None, connect: &connect };
    let file = match from {
        ImportFrom::File(file) => file,
        ImportFrom::Server { address, user, password } => {
            let (user, password) = match env::var_os(SOURCE_PASSWORD) {
                Some(given) if password.is_empty() => (env::var(SOURCE_USER).unwrap_or(user), given.into_vec()),
                _ => (user, password),
            };
            let origin =
                Origin { address, user, password, connect: &connect, pause: &|time| connector.pause(time), follows };
            return copy(&origin, &target);
        }
    };
    let found = import::of_path(&file)?;
    let options = SourceOptions { now_ms: SystemClock.wall_ms(), replaces, may_be_cut_off, skips_unsupported };
    let mut said_ns = SystemClock.monotonic_ns();
    let mut say = |progress| {
        let now_ns = SystemClock.monotonic_ns();
        if now_ns - said_ns >= SAY_EVERY_NS {
            said_ns = now_ns;
            let (word, done, total) = match progress {
                Progress::Checked(done, total) => ("checked", done, total),
                Progress::Sent(done, total) => ("sent", done, total),
            };
            // Nobody may be listening.
            let _ = writeln!(io::stderr(), "{word} {} %", done * 100 / total.max(1));
        }
    };
    let report = import::send(&found, &target, options, &mut say).map_err(|why| anyhow!("{why}"))?;
    let mut text =
        format!("{} was sent to {to}: keys: {}\n", found.name.display(), Report::show_keys(report.keys.clone()));
    report.left_out().iter().for_each(|line| text.push_str(&format!("not sent: {line}\n")));
    Ok(text)
}

/// Copies from a running server, until nothing changes there any more.
fn copy(origin: &Origin<'_>, target: &Target<'_>) -> anyhow::Result<String> {
    let mut said_ns = SystemClock.monotonic_ns();
    let from = &origin.address;
    let mut say = |step: CopyProgress| {
        let now_ns = SystemClock.monotonic_ns();
        let line = match step {
            CopyProgress::Pass(Pass { is_over: false, .. }) if now_ns - said_ns < SAY_EVERY_NS => return,
            CopyProgress::Pass(Pass { is_over: true, changed: 0, .. }) => return,
            CopyProgress::Pass(Pass { number, keys, changed, is_over: false }) => {
                format!("pass {number}: {keys} keys so far, {changed} sent")
            }
            CopyProgress::Pass(Pass { number, keys, changed, .. }) => format!(
                "pass {number}: {keys} keys, {changed} sent. The copy is complete when a pass finds no change: stop the \
                 programs that write to {from}"
            ),
            CopyProgress::NoStream(why) => format!("{why}. The keys are read with SCAN and DUMP"),
            CopyProgress::Following => {
                format!("all keys are sent, and changes follow: now stop the programs that write to {from}")
            }
            CopyProgress::Level => {
                format!("{}: nothing changes, and everything is copied", backup::show_moment(SystemClock.wall_ms()))
            }
        };
        said_ns = now_ns;
        // Nobody may be listening.
        let _ = writeln!(io::stderr(), "{line}");
    };
    let report = import::copy(origin, target, &|| SystemClock.wall_ms(), &mut say).map_err(|why| anyhow!("{why}"))?;
    let left_out: String = report.left_out().iter().map(|line| format!("not copied: {line}\n")).collect();
    let keys = Report::show_keys(report.keys);
    Ok(format!("{} was copied to {}: keys: {keys}\n{left_out}", origin.address, target.address))
}
