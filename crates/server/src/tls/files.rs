//! Detects certificates that change on disk or are about to expire.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use node::config;
use raft::Clock as _;

use super::Tls;
use crate::process::clock::SystemClock;

/// How often the files are checked. Files that are unchanged in two consecutive checks count as completely written.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How often the warning about a certificate that expires soon is repeated.
const WARN_EVERY_NS: u64 = 86_400_000_000_000;

/// Identifies a version of a file: its device and inode, size, and modification time. Symbolic links are followed.
type Stamp = Option<(u64, u64, u64, i64, i64)>;

/// The certificate and key files, each with its current version.
pub(super) type Files = Vec<(PathBuf, Stamp)>;

impl Tls {
    /// Reloads changed certificates, warns of expiring ones, and expires old secrets. Runs forever.
    pub(crate) async fn maintain(&self) {
        let scan = || files(&self.shared.config.current().tls);
        let mut seen = scan();
        // The file versions that were last loaded. Invalid files are reported once.
        let mut tried = seen.clone();
        let mut warned_ns = None;
        let mut had_expired = false;
        loop {
            let now_ns = SystemClock.monotonic_ns();
            if warned_ns.is_none_or(|at| now_ns.saturating_sub(at) >= WARN_EVERY_NS) {
                warned_ns = Some(now_ns);
                self.warn_of_expiry();
            }
            tokio::time::sleep(POLL_EVERY).await;
            self.forget_secrets();
            let has_expired = self.material().is_some_and(|material| {
                material.authority.iter().chain([&material.own]).any(|it| it.not_after < super::now())
            });
            if has_expired != std::mem::replace(&mut had_expired, has_expired) {
                // The transport then finds out which peers refuse this node.
                self.renew_peers();
            }
            let found = scan();
            let is_complete = found == seen;
            seen = found;
            let is_loaded = self.material().is_some_and(|material| material.files == seen);
            if is_loaded || self.shared.config.current().needs_certificate().is_none() {
                self.shared.has_bad_files.store(false, Ordering::Relaxed);
            }
            if is_loaded {
                tried.clone_from(&seen);
            }
            // A certificate may become valid without a change of its file.
            let has_become_valid = || {
                self.shared.has_bad_files.load(Ordering::Relaxed)
                    && super::load_if_current(&self.shared.config.current()).is_ok()
            };
            if is_complete && !is_loaded && (seen != tried || has_become_valid()) {
                tried.clone_from(&seen);
                self.reload("a certificate file has changed");
                warned_ns = None;
            }
        }
    }
}

/// Lists the files that the TLS directives name, each with its current version.
pub(super) fn files(tls: &config::Tls) -> Files {
    let named =
        [&tls.cert_file, &tls.key_file, &tls.client_cert_file, &tls.client_key_file, &tls.ca_cert_file, &tls.crl_file];
    let mut paths: Vec<PathBuf> = named.into_iter().filter(|path| !path.is_empty()).map(PathBuf::from).collect();
    if !tls.ca_cert_dir.is_empty() {
        let listed = fs::read_dir(&tls.ca_cert_dir).into_iter().flatten().flatten().map(|entry| entry.path());
        let start = paths.len();
        paths.extend(listed);
        paths[start..].sort();
    }
    paths.into_iter().map(|path| (stamp(&path), path)).map(|(stamp, path)| (path, stamp)).collect()
}

fn stamp(path: &Path) -> Stamp {
    let found = fs::metadata(path).ok()?;
    Some((found.dev(), found.ino(), found.size(), found.mtime(), found.mtime_nsec()))
}
