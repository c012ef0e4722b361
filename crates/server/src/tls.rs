//! TLS: loads this node's certificates, and supplies them to connections.
//!
//! ```text
//! directives, files ──> TlsMaterial ──> connections of clients     clients.rs
//!                          ^       └──> connections of nodes       peers.rs
//!                          └─ reloaded on CONFIG SET, SIGHUP, or a changed file (files.rs)
//! ```
//! New connections use the newest certificates and keys (`TlsMaterial`). Existing connections keep those that they
//! began with, so a change closes only the links to revoked nodes (revocable.rs). If the new files are invalid, the earlier material stays in use.

mod clients;
mod files;
mod material;
mod peers;
mod reasons;
mod revocable;

use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use anyhow::{anyhow, ensure};
use node::config::{self, Config, Settings};
use raft::Clock as _;
use rustls::pki_types::ServerName;
use tokio::sync::Notify;

pub(crate) use clients::{TlsConnection, accept, connect, encrypts_outgoing};
use material::{Refusal, TlsMaterial};
use peers::PeerRules;

use crate::net::listen;
use crate::process::clock::SystemClock;
use crate::process::logging::utc;

/// A certificate that expires within this time causes a warning every day.
const WARN_BEFORE_SECONDS: i64 = 30 * 86_400;

/// Installs the default rustls crypto provider, for libraries that open TLS connections by themselves.
pub(crate) fn set_default_ciphers() {
    // This fails only if a provider is already installed.
    let _ = Arc::unwrap_or_clone(material::provider(&Settings::defaults().tls)).install_default();
}

/// The TLS state of this process. It is a static, because the platform types that open connections cannot carry state.
static OF_PROCESS: OnceLock<Tls> = OnceLock::new();

/// The TLS state of the node: its current certificates and its rules for peers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Tls {
    shared: Arc<Shared>,
}

struct Shared {
    config: Config,
    /// The current certificates and rustls configurations; `None` if this node has no certificate.
    material: RwLock<Option<Arc<TlsMaterial>>>,
    /// Increases after each change of `material`.
    material_version: AtomicU64,
    /// The certificates that were loaded to validate a CONFIG SET, with their directives. They are kept until the
    /// change is applied.
    prepared: Mutex<Option<(config::Tls, Option<Arc<TlsMaterial>>)>>,
    /// The directives that are currently in effect.
    current: Mutex<AppliedDirectives>,
    /// The sockets of a new `tls-port`, until [`Tls::new_port`] returns them.
    opened: Mutex<Option<Vec<TcpListener>>>,
    has_opened: Notify,
    /// The files have changed, and a start could not load them.
    has_bad_files: AtomicBool,
    /// Earlier CAs of this process have accepted the certificate that it had then.
    has_trusted_itself: AtomicBool,
    /// The server has gained peers at run time, as through REPLICAOF.
    has_gained_peers: AtomicBool,
    peers: PeerRules,
}

/// The directives on which the TLS state depends.
#[derive(Clone, PartialEq, Eq)]
struct AppliedDirectives {
    tls: config::Tls,
    port: u16,
    secret: Vec<u8>,
    old_secret: Vec<u8>,
}

impl AppliedDirectives {
    fn of(settings: &Settings) -> Self {
        Self {
            tls: settings.tls.clone(),
            port: settings.tls_port,
            secret: settings.peer_secret().to_vec(),
            old_secret: settings.cluster_secret_old.clone(),
        }
    }
}

impl Tls {
    /// Loads the certificates and watches the directives. Fails if a directive needs certificates and they are invalid.
    pub(crate) fn start(config: &Config) -> anyhow::Result<Self> {
        let settings = config.current();
        let material = match load(&settings) {
            Ok(material) => material,
            Err((directive, why)) if settings.needs_certificate().is_some() => {
                return Err(anyhow!("{directive} {why}"));
            }
            Err((directive, why)) => {
                tracing::warn!("this node has no certificate for TLS: {directive} {why}");
                None
            }
        };
        if let Some(Err((directive, why))) = material.as_ref().map(|material| material.check_dates(&settings, now())) {
            // Start anyway: refusing to start would not help, and ports without TLS need no certificate.
            tracing::error!("clients and peers will refuse this node: {directive} {why}");
        }
        let shared = Shared {
            config: config.clone(),
            material: RwLock::new(material),
            material_version: AtomicU64::new(1),
            prepared: Mutex::default(),
            current: Mutex::new(AppliedDirectives::of(&settings)),
            opened: Mutex::default(),
            has_opened: Notify::new(),
            has_bad_files: AtomicBool::new(false),
            has_trusted_itself: AtomicBool::new(false),
            has_gained_peers: AtomicBool::new(false),
            peers: PeerRules::default(),
        };
        let tls = Self { shared: Arc::new(shared) };
        let (guard, follower) = (tls.clone(), tls.clone());
        config.add_guard(move |settings, next, names| guard.check(settings, next, names));
        config.watch(move |settings| follower.follow(settings));
        Ok(OF_PROCESS.get_or_init(|| tls).clone())
    }

    fn material(&self) -> Option<Arc<TlsMaterial>> {
        self.shared.material.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn material_version(&self) -> u64 {
        self.shared.material_version.load(Ordering::Acquire)
    }

    /// The rustls configuration for connections to other servers; `None` without a certificate or without trusted CAs.
    pub(crate) fn outgoing(&self) -> Option<Arc<rustls::ClientConfig>> {
        self.material()?.outgoing.clone()
    }

    /// Records that other servers know this one by its client port from now on.
    pub(crate) fn gain_peers(&self) {
        self.shared.has_gained_peers.store(true, Ordering::Relaxed);
    }

    fn install(&self, material: Option<Arc<TlsMaterial>>) {
        if self.material().is_some_and(|earlier| earlier.trusts_itself) {
            self.shared.has_trusted_itself.store(true, Ordering::Relaxed);
        }
        *self.shared.material.write().unwrap_or_else(PoisonError::into_inner) = material;
        self.shared.material_version.fetch_add(1, Ordering::Release);
        if self.has_lost_trust() {
            tracing::error!(
                "new links to other nodes will fail: no trusted CA vouches for the certificate of tls-cert-file"
            );
        }
    }

    /// Whether the certificate and the CAs have ceased to match. The open links to other nodes hide that until a restart.
    /// If they have never matched, the nodes may have different CAs on purpose.
    fn has_lost_trust(&self) -> bool {
        self.shared.has_trusted_itself.load(Ordering::Relaxed)
            && self.shared.config.current().encrypts_peers()
            && self.material().is_some_and(|material| !material.trusts_itself)
    }

    /// Whether a certificate in use is not valid yet. An expired one has an INFO field of its own.
    fn is_not_valid_yet(&self) -> bool {
        let material = self.material().filter(|_| self.shared.config.current().needs_certificate().is_some());
        material.is_some_and(|it| it.for_servers.iter().chain([&it.own]).any(|own| now() < own.not_before))
    }

    /// The value of [`node::TLS_FILES_STATUS`].
    fn files_status(&self) -> &'static str {
        match () {
            () if self.shared.has_bad_files.load(Ordering::Relaxed) || self.is_not_valid_yet() => "err",
            () if self.has_lost_trust() => "untrusted",
            () => "ok",
        }
    }

    /// Validates a CONFIG SET that names TLS directives: the files must load, and a new `tls-port` must be available.
    fn check(&self, settings: &Settings, next: &Settings, names: &[&str]) -> Result<(), Refusal> {
        if !names.iter().any(|name| name.starts_with("tls-")) {
            return Ok(());
        }
        if next.tls_port != settings.tls_port {
            if settings.port == 0 && (settings.has_peers() || self.shared.has_gained_peers.load(Ordering::Relaxed)) {
                let why = "it cannot change while port is 0: the other nodes know this one by it".to_owned();
                return Err(("tls-port", why));
            }
            // Open the port only to check that it is available.
            open_port(next).map_err(|why| ("tls-port", why.to_string()))?;
        }
        // Load the files even if their names are unchanged: as in Redis, setting a directive reloads them.
        let loaded = load(next).and_then(|material| {
            let is_new = names.contains(&"tls-cert-file") || settings.needs_certificate().is_none();
            material.iter().filter(|_| is_new).try_for_each(|material| material.check_dates(next, now()))?;
            Ok(material)
        });
        match loaded {
            Ok(material) => *lock(&self.shared.prepared) = Some((next.tls.clone(), material)),
            Err(refusal) if next.needs_certificate().is_some() => return Err(refusal),
            // As in Redis, invalid files are an error only once a directive needs them. `follow` logs the problem.
            Err(_) => {}
        }
        Ok(())
    }

    /// Applies changed directives.
    fn follow(&self, settings: &Settings) {
        let next = AppliedDirectives::of(settings);
        let before = std::mem::replace(&mut *lock(&self.shared.current), next.clone());
        let prepared = lock(&self.shared.prepared).take().filter(|(tls, _)| *tls == next.tls);
        if before == next && prepared.is_none() {
            return;
        }
        let loaded = match prepared {
            Some((_, material)) => Ok(material),
            None if before.tls == next.tls => Ok(self.material()),
            None => load(settings),
        };
        match loaded {
            Ok(material) => self.install(material),
            Err((directive, why)) if settings.needs_certificate().is_some() => {
                tracing::error!("the earlier certificates and revocation lists stay in use: {directive} {why}");
            }
            Err((directive, why)) => {
                tracing::warn!("this node has no certificate for TLS: {directive} {why}");
                self.install(None);
            }
        }
        if before.port != next.port {
            match open_port(settings) {
                Ok(listeners) => {
                    *lock(&self.shared.opened) = Some(listeners);
                    self.shared.has_opened.notify_one();
                }
                Err(why) => tracing::error!("clients are still served on the earlier tls-port: {why:#}"),
            }
        }
        if before.secret != next.secret {
            self.shared.peers.retain_old_secret(before.secret, SystemClock.monotonic_ns());
        }
        self.renew_peers();
    }

    /// Loads the certificates again. `cause` says why, for the log.
    pub(crate) fn reload(&self, cause: &str) {
        let settings = self.shared.config.current();
        let loaded = load_if_current(&settings);
        self.shared.has_bad_files.store(loaded.is_err() && settings.needs_certificate().is_some(), Ordering::Relaxed);
        match loaded {
            Ok(None) => {}
            Ok(Some(material)) => {
                let until = date(material.own.not_after);
                tracing::info!(
                    "{cause}: new connections use the certificate {}, valid until {until}",
                    material.own.serial
                );
                self.install(Some(material));
                self.renew_peers();
            }
            Err((directive, why)) => {
                let earlier = self.material().filter(|_| !settings.tls.crl_file.is_empty());
                let renewed = earlier.and_then(|earlier| earlier.with_new_revocations(&settings).ok());
                let lists = if renewed.is_some() { "" } else { " and revocation lists" };
                tracing::error!("{cause}: the earlier certificates{lists} stay in use: {directive} {why}");
                if let Some(renewed) = renewed {
                    self.install(Some(Arc::new(renewed)));
                    self.renew_peers();
                }
            }
        }
    }

    /// Waits until `tls-port` has changed, and returns its new sockets. The result is empty if the port is 0.
    pub(crate) async fn new_port(&self) -> Vec<TcpListener> {
        loop {
            if let Some(listeners) = lock(&self.shared.opened).take() {
                return listeners;
            }
            self.shared.has_opened.notified().await;
        }
    }

    /// Warns if a certificate expires soon, and of CAs whose certificates are refused.
    fn warn_of_expiry(&self) {
        let Some(material) = self.material() else { return };
        material.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let authority = material
            .authority
            .as_ref()
            .map(|authority| (authority, "a CA certificate in tls-ca-cert-file or tls-cert-file"));
        for (certificate, what) in [(&material.own, "the certificate of tls-cert-file")].into_iter().chain(authority) {
            let left = certificate.not_after - now();
            if left < WARN_BEFORE_SECONDS {
                let (days, date) = (left.max(0) / 86_400, date(certificate.not_after));
                tracing::warn!(
                    "{what} expires in {days} days, on {date}: replace the file, which is then loaded by itself"
                );
            }
        }
    }
}

/// The INFO fields about certificates: their serial numbers and remaining validity. As in Valkey, the fields are
/// present even without TLS.
pub(crate) fn facts() -> Vec<(&'static str, String)> {
    let material = OF_PROCESS.get().and_then(Tls::material);
    let (own, authority) =
        (material.as_ref().map(|it| &it.own), material.as_ref().and_then(|it| it.authority.as_ref()));
    let for_servers = material.as_ref().and_then(|it| it.for_servers.as_ref());
    let names = [
        ("tls_server_cert_serial", "tls_server_cert_expires_in_seconds", own),
        ("tls_client_cert_serial", "tls_client_cert_expires_in_seconds", for_servers.or(own)),
        ("tls_ca_cert_serial", "tls_ca_cert_expires_in_seconds", authority),
    ];
    let lines = names.into_iter().flat_map(|(serial, expires, certificate)| {
        let left = certificate.map_or(0, |certificate| (certificate.not_after - now()).max(0));
        [
            (serial, certificate.map_or_else(|| "none".to_owned(), |certificate| certificate.serial.clone())),
            (expires, left.to_string()),
        ]
    });
    let status = OF_PROCESS.get().map_or("ok", Tls::files_status);
    lines.chain([(node::TLS_FILES_STATUS, status.to_owned())]).collect()
}

/// Loads the certificates and keys that these settings name; `None` if they name no certificate.
fn load(settings: &Settings) -> Result<Option<Arc<TlsMaterial>>, Refusal> {
    if settings.tls.cert_file.is_empty() || settings.tls.key_file.is_empty() {
        return Ok(None);
    }
    TlsMaterial::load(settings).map(|material| Some(Arc::new(material)))
}

/// Like [`load`], but refuses a certificate that has expired or is not valid yet.
fn load_if_current(settings: &Settings) -> Result<Option<Arc<TlsMaterial>>, Refusal> {
    let material = load(settings)?;
    material.iter().try_for_each(|material| material.check_dates(settings, now()))?;
    Ok(material)
}

/// Opens the listening sockets of `tls-port`; none if it is 0.
fn open_port(settings: &Settings) -> anyhow::Result<Vec<TcpListener>> {
    match settings.tls_port {
        0 => Ok(Vec::new()),
        port => listen::open(&settings.bind, "tls-port", port, settings.tcp_backlog),
    }
}

/// Builds the server name (SNI) for a TLS handshake. The name is only sent to the server, and is not verified.
fn server_name(host: &str) -> ServerName<'static> {
    let name = ServerName::try_from(host.to_owned());
    name.unwrap_or_else(|_| IpAddr::V4(Ipv4Addr::UNSPECIFIED).into())
}

/// Seconds since 1970.
fn now() -> i64 {
    i64::try_from(SystemClock.wall_ms() / 1000).unwrap_or(i64::MAX)
}

/// Formats seconds since 1970 as `21 Nov 2026`.
fn date(seconds: i64) -> String {
    let mut date = utc(u64::try_from(seconds).unwrap_or(0) * 1000);
    date.truncate("21 Nov 2026".len());
    date
}

/// Locks a mutex and ignores poisoning: a panic on another thread ends the process anyway.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Checks that the certificate files which a start needs can be loaded, and that its CA does not cut this node off from
/// its peers. Returns warnings about other CAs.
pub(crate) fn check_files(settings: &Settings) -> anyhow::Result<Vec<String>> {
    match load(settings) {
        Err((directive, why)) if settings.needs_certificate().is_some() => Err(anyhow!("{directive} {why}")),
        Ok(Some(material)) => match material.own_fault.filter(|_| settings.encrypts_peers()) {
            Some(fault) => Err(anyhow!("other nodes will refuse the certificate of tls-cert-file, because {fault}")),
            None => Ok(material.warnings.clone()),
        },
        _ => Ok(Vec::new()),
    }
}

/// Fails if peers with the certificates that this process uses now could not connect to a process with `next`.
pub(crate) fn check_trust(now: &Settings, next: &Settings) -> anyhow::Result<()> {
    let present = OF_PROCESS.get().filter(|_| now.encrypts_peers() && next.tls != now.tls).and_then(Tls::material);
    // If this node refuses its own certificate, that says nothing about its peers.
    if let Some(present) = present.filter(|present| present.accepts(present))
        && let Ok(Some(next)) = load(next)
    {
        ensure!(present.accepts(&next), "the CAs that the nodes trust now refuse the certificate of its tls-cert-file");
        ensure!(next.accepts(&present), "the CAs that it would trust refuse the certificates that the nodes use now");
    }
    Ok(())
}

/// Fails if a start needs a certificate, and clients or peers would refuse it for its dates.
pub(crate) fn check_dates(settings: &Settings) -> anyhow::Result<()> {
    match load_if_current(settings) {
        Err((directive, why)) if settings.needs_certificate().is_some() => Err(anyhow!("{directive} {why}")),
        _ => Ok(()),
    }
}
