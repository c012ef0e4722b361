//! A process with `--sentinel`: answers Sentinel clients, watches the masters in its configuration file, and runs a
//! voter process for each master (supervisor.rs).
//!
//! The main thread handles signals. The Sentinel thread serves clients and polls the watched servers. It touches no
//! file: housekeeping.rs does.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Context as _;
use node::config::{Config, Loaded, Sentinel, SentinelCommand};
use node::tasks::spawn;
use node::{NodeThread, OsThreads, Random as _, Threads as _};
use sentinel::{SentinelServer, Watch};
use tokio::sync::{Notify, oneshot};

use crate::audit::AuditLog;
use crate::net::acceptor::Ports;
use crate::net::{listen, source_address, stream};
use crate::platform::SystemRandom;
use crate::process::clock::SystemClock;
use crate::process::logging::{BANNER, Log};
use crate::process::signals::Signals;
use crate::process::{files, systemd};
use crate::sentinel_mode::housekeeping::Housekeeping;
use crate::sentinel_mode::port::{process, serve};
use crate::tls::Tls;

/// Runs the Sentinel process until a signal or SHUTDOWN ends it.
pub(crate) fn run(call: SentinelCommand) -> anyhow::Result<()> {
    let SentinelCommand { loaded: Loaded { mut settings, file, notes, .. }, mut sentinel } = call;
    files::make_absolute(&mut settings)?;
    let file = file.map(std::path::absolute).transpose().context("resolving the path of the configuration file")?;
    let home = PathBuf::from(&settings.dir).join(format!("cairn-sentinel-{}", settings.client_port()));
    fs::create_dir_all(&home).with_context(|| format!("creating {}", home.display()))?;
    sentinel.id = own_id(&home, &sentinel.id)?;
    let config = Config::new(settings, file.clone(), false);
    let log = Log::start(&config)?;
    crate::process::panics::abort_on_panic();
    source_address::follow(&config);
    let (tls, audit) = (Tls::start(&config)?, AuditLog::start(&config).context("starting the audit log")?);
    let settings = config.current();
    let mut listeners = Ports::of(listen::on(&settings, "port", settings.port)?, false);
    listeners.add(listen::on(&settings, "tls-port", settings.tls_port)?, true);
    let _pid_file = files::PidFile::write(&settings.pidfile);
    tracing::info!(
        target: BANNER,
        "Cairn {} sentinel, clients on port {}, dir {}, pid {}",
        env!("CARGO_PKG_VERSION"),
        settings.client_port(),
        home.display(),
        std::process::id()
    );
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    if settings.bind.iter().all(|address| address.host == "127.0.0.1") {
        tracing::info!(
            "bind: only programs on this machine reach this Sentinel, and only servers here can count on its vote"
        );
    }
    sentinel.notes.iter().for_each(|note| tracing::info!("{note}"));
    sentinel.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let (stop, stopped) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (ended, has_ended) = oneshot::channel();
    let housekeeping = Housekeeping::start(&config, &home, file).context("starting a thread")?;
    let work = {
        let (config, stop, stopped) = (config.clone(), Arc::clone(&stop), Arc::clone(&stopped));
        let audit = audit.clone();
        move || -> Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move {
                watch(listeners, &config, sentinel, housekeeping, audit, (stop, stopped)).await;
                // The receiver may already be gone.
                let _ = ended.send(());
            })
        }
    };
    OsThreads::new(1, |_| ()).start(NodeThread::Sentinel, Box::new(work))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")?;
    runtime.block_on(async {
        let mut signals = Signals::new(log, tls.clone(), audit.clone())?;
        tracing::info!("Ready to accept connections");
        systemd::tell(settings.supervised, "READY=1");
        let reason = tokio::select! {
            signal = signals.stop() => signal,
            () = stopped.notified() => "SHUTDOWN",
            () = tls.maintain() => std::future::pending().await,
        };
        tracing::info!("{reason}: stopping");
        stop.notify_one();
        // Wait until the thread has stopped the voter processes.
        let _ = has_ended.await;
        audit.stop(reason);
        tracing::info!("stopped");
        Ok(())
    })
}

/// Looks up a host name. Prefers IPv4, on which servers listen by default.
fn resolve(host: String) -> Pin<Box<dyn Future<Output = Option<IpAddr>>>> {
    Box::pin(async move {
        let found = tokio::net::lookup_host((host, 0)).await.ok()?;
        found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6)
    })
}

/// Returns this Sentinel's id: the value of `myid`, or else a random id that is generated and stored at the first
/// start.
fn own_id(home: &Path, given: &str) -> anyhow::Result<String> {
    let path = home.join("id");
    let known = fs::read_to_string(&path).unwrap_or_default().trim().to_owned();
    let id = match (given.is_empty(), known.len()) {
        (false, _) => given.to_owned(),
        (true, 40) => return Ok(known),
        _ => {
            let mut id: String = (0..3).map(|_| format!("{:016x}", SystemRandom.next_u64())).collect();
            id.truncate(40);
            id
        }
    };
    fs::write(&path, format!("{id}\n")).with_context(|| format!("writing {}", path.display()))?;
    Ok(id)
}

/// The main function of the Sentinel thread. `stop` tells the thread to end; the thread notifies `asks_to_stop` to
/// request a shutdown.
async fn watch(
    listeners: Ports,
    config: &Config,
    lines: Sentinel,
    housekeeping: Housekeeping,
    audit: AuditLog,
    (stop, asks_to_stop): (Arc<Notify>, Arc<Notify>),
) {
    let settings = config.current();
    let (port, id) = (settings.client_port(), lines.id.clone());
    // As in Redis, Sentinels connect to each other in the same way as to the servers.
    let announced = if settings.encrypts_outgoing() && settings.tls_port != 0 { settings.tls_port } else { port };
    let watch = Watch::new(
        lines,
        announced,
        SystemClock,
        stream::connect,
        stream::connect_plain,
        resolve,
        Box::new(move || asks_to_stop.notify_one()),
    );
    let server =
        SentinelServer::new(Rc::clone(&watch), config.clone(), SystemClock, process(port, id), audit.into_recorder());
    drop(spawn(serve(listeners, server, config.clone())));
    drop(spawn(Rc::clone(&watch).run()));
    tokio::select! {
        biased;
        () = stop.notified() => (),
        () = housekeeping.follow(&watch) => (),
    }
    housekeeping.stop().await;
}
