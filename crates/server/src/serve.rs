//! Runs a server process, from the checked settings to its exit.

use std::future::pending;
use std::io::Write as _;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use node::config::{Config, Loaded, Settings};
use node::{Failure, Node, Restart};
use storage::Store;

use crate::admin_service::ports::OperatorPorts;
use crate::audit::AuditLog;
use crate::configured_modules::ConfiguredModules;
use crate::data_files::{self, GivenDirectives};
use crate::discarded_data;
use crate::initial_members;
use crate::local_members;
use crate::misplaced_data;
use crate::net::acceptor::{Acceptor, Ports};
use crate::net::stream::Socket;
use crate::net::{listen, unix_socket};
use crate::outdated_directory;
use crate::platform;
use crate::platform::StoreOptions;
use crate::process::logging::{BANNER, Log};
use crate::process::signals::Signals;
use crate::process::{file_limit, files, restart, systemd};
use crate::saved_users;
use crate::sentinel_mode::port;
use crate::sole_voter;
use crate::superseded_copies::SupersededCopies;
use crate::tls::Tls;

/// The reply to a remote client in protected mode, in Valkey's words.
const PROTECTED: &str = "DENIED Running in protected mode because protected mode is enabled and no password is set for the default user. In this \
     mode connections are only accepted from the loopback interface. If you want to connect from external computers, you may \
     adopt one of the following solutions: 1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from \
     the loopback interface by connecting from the same host the server is running, however MAKE SURE it's not publicly accessible \
     from internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) Alternatively you can just disable the \
     protected mode by editing the configuration file, and setting the protected mode option to 'no', and then restarting the \
     server. 3) If you started the server manually just for testing, restart it with the '--protected-mode no' option. 4) Set up an \
     authentication password for the default user. NOTE: You only need to do one of the above things in order for the server to \
     start accepting connections from the outside.";

/// The messages about the configuration that are logged at startup.
struct StartupMessages {
    warnings: Vec<String>,
    notice: Option<&'static str>,
}

/// Runs the server until it is asked to stop. An error is one line for the operator.
pub(crate) fn serve(loaded: Loaded, store_options: StoreOptions) -> anyhow::Result<()> {
    let Loaded { mut settings, file, sets_durability, sets_appendonly, sets_dir, mut notes, durability_notice } =
        loaded;
    let given = GivenDirectives { appendonly: sets_appendonly, dir: sets_dir };
    // Remember the binary's path BEFORE an upgrade can replace the file.
    restart::installed();
    let file = file.map(std::path::absolute).transpose().context("resolving the path of the configuration file")?;
    misplaced_data::refuse(&settings, file.as_deref())?;
    files::make_absolute(&mut settings)?;
    let config = Config::new(settings.clone(), file, sets_durability);
    if let Some(note) = file_limit::fit_clients(&mut settings)? {
        // This is no edit of the configuration, so it must not reach other nodes.
        config.adopt_changes(&[("maxclients", settings.maxclients.to_string().into_bytes())])?;
        notes.push(note);
    }
    let changes = restart::inherited_changes();
    if !changes.is_empty() {
        config.adopt_changes(&changes).context("the configuration does not fit what CONFIG SET had changed")?;
    }
    let log = Log::start(&config)?;
    let notes = StartupMessages { warnings: notes, notice: durability_notice };
    let done = match run(&config, log, &notes, given, store_options) {
        Ok(Next::Exit) => Ok(()),
        Ok(Next::Restart) => Err(restart::start(&[])),
        Ok(Next::RestartWithChanges) => Err(restart::start(&config.run_time_changes())),
        Err(why) => Err(why),
    };
    if let Err(error) = &done
        && !config.current().logfile.is_empty()
    {
        // Write the reason to the log file too.
        tracing::error!("{error:#}");
    }
    done
}

/// What the process does after the server has stopped.
enum Next {
    Exit,
    /// An operator has asked for a restart, which reads the configuration anew.
    Restart,
    /// The server changes its role. Redis does not restart for that, so nobody expects it to undo a CONFIG SET.
    RestartWithChanges,
}

/// Runs the server.
fn run(
    config: &Config,
    log: Log,
    notes: &StartupMessages,
    given: GivenDirectives,
    store_options: StoreOptions,
) -> anyhow::Result<Next> {
    let settings = config.current();
    crate::process::panics::abort_on_panic();
    let tls = Tls::start(config)?;
    let modules = ConfiguredModules::read(&settings)?;
    let audit = AuditLog::start(config).context("starting the audit log")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")?;
    runtime.block_on(async {
        let mut signals = Signals::new(log, tls.clone(), audit.clone())?;
        // Check this BEFORE anything is opened: a node that is not in `initial-members` must not bootstrap a Raft group
        // or a cluster.
        let member_index = if settings.initial_members.is_empty() {
            None
        } else {
            tokio::select! {
                biased;
                _ = signals.stop() => return Ok(Next::Exit),
                index = initial_members::await_local_index(&settings) => Some(index?),
            }
        };
        let clients = listen_to_clients(&settings)?;
        let operators = OperatorPorts::open(&settings)?;
        let asked_as_sentinel =
            Ports::of(listen::on(&settings, "sentinel-port", settings.sentinel_port)?, settings.tls.sentinel);
        let (unix, _unix_file) = unix_socket::open(&settings)?.unzip();
        log_banner(&settings, &clients, notes);
        let Started { node, store, left_at } = start_node(config, member_index, store_options, &tls, &audit).await?;
        // Write it AFTER `dir` is locked, so that a refused second start leaves the file of the running server.
        let _pid_file = files::PidFile::write(&settings.pidfile);
        port::start(asked_as_sentinel, config, &node, audit.clone()).context("starting the thread for Sentinel clients")?;
        operators.serve(config, &node).context("starting the thread for operators")?;
        let unix = unix.map(|listener| Ok::<_, anyhow::Error>((listener, files::absolute(&settings.unixsocket)?)));
        let mut acceptor = Acceptor::new(clients, unix.transpose()?)?;
        let admission = Admission { config, node: &node, audit: &audit };
        let (reason, failure) = tokio::select! {
            biased;
            signal = signals.stop() => (signal, None),
            () = node.asked_to_stop() => ("SHUTDOWN", None),
            // Poll the store's failure BEFORE the node's, because the node's failure may only be a consequence.
            Some(why) = async { Some(store.as_ref()?.failure().await) } => bail!(why),
            why = node.failure() => return after_failure(why, &settings),
            () = accept(&mut acceptor, &tls, &admission) => pending().await,
            () = tls.maintain() => pending().await,
            () = local_members::announce(&node) => pending().await,
            () = systemd::report_status(settings.supervised, || node.check_ready().err().map(|why| why.message().to_owned())) => pending().await,
            why = load_and_announce_ready(&node, config, modules, given, left_at) => ("files cannot be loaded", Some(why)),
        };
        drop(acceptor);
        sole_voter::at_stop(&settings, node.pending_restart())?;
        discarded_data::at_stop(&settings.dir, &node).await?;
        tracing::info!("{reason}: stopping");
        systemd::tell(settings.supervised, if node.pending_restart().is_some() { "RELOADING=1" } else { "STOPPING=1" });
        tokio::select! {
            biased;
            stopped = stop_node(&node, store.as_ref(), config, reason) => stopped?,
            signal = signals.stop() => bail!("{signal} again: stopping at once"),
        }
        store.iter().for_each(Store::close);
        audit.stop(reason);
        tracing::info!("stopped");
        let next = match node.pending_restart() {
            None => Next::Exit,
            Some(Restart::Upgraded) => Next::Restart,
            Some(Restart::Joined | Restart::Alone | Restart::Recovered) => Next::RestartWithChanges,
        };
        failure.map_or(Ok(next), Err)
    })
}

/// Stops the node in order.
async fn stop_node(node: &Node, store: Option<&Store>, config: &Config, reason: &str) -> anyhow::Result<()> {
    let settings = config.current();
    let mut rescue = data_files::Rescue::if_needed(node, store, &settings.dir);
    let rescued = if let Some(rescue) = &mut rescue { rescue.save_last_copies().await } else { Ok(()) };
    match reason {
        // That command has decided about the RDB file itself.
        "SHUTDOWN" => (),
        "SIGINT" => node.save_at_stop(&settings.files.on_sigint).await,
        "SIGTERM" => node.save_at_stop(&settings.files.on_sigterm).await,
        _ => node.save_at_stop("").await,
    }
    node.stop().await;
    if let Some(rescue) = rescue {
        rescue.save_other_copies().await;
    }
    rescued
}

/// Ends the process without an orderly stop, which would transfer the leadership of a replica that must not serve.
fn after_failure(why: Failure, settings: &Settings) -> anyhow::Result<Next> {
    if why == Failure::OutdatedDirectory {
        outdated_directory::mark(&settings.dir);
    }
    ensure!(matches!(why, Failure::Superseded(_)), why);
    // The next process does not open the replica.
    tracing::warn!("{why}: restarting");
    Ok(Next::RestartWithChanges)
}

/// A node that has just started.
struct Started {
    node: Node,
    /// `None` for a proxy-only node.
    store: Option<Store>,
    /// See [`Node::resume_following`].
    left_at: Option<String>,
}

/// Opens the data directory, unless the node is a proxy only, and starts the node.
async fn start_node(
    config: &Config,
    member_index: Option<usize>,
    store_options: StoreOptions,
    tls: &Tls,
    audit: &AuditLog,
) -> anyhow::Result<Started> {
    let settings = config.current();
    if settings.is_proxy_only() {
        return Ok(Started {
            node: platform::start_proxy_only(config, tls, audit.trail())?,
            store: None,
            left_at: None,
        });
    }
    crate::process::thread_limit::check()?;
    crate::tools::backups::refuse_unfinished_restore(&settings.dir)?;
    crate::configured_source::refuse_after_restore(&settings)?;
    outdated_directory::refuse(&settings.dir)?;
    let opened = platform::open(&settings.dir, store_options)?;
    let left_at = sole_voter::at_start(&settings, &opened).await?;
    saved_users::load(config, &opened).await;
    config.read_next_start_with(|config| crate::next_start::read(config).ok()?);
    config.find_edits(raft::Clock::wall_ms(&crate::process::clock::SystemClock));
    let discarded_ms = discarded_data::read(&settings.dir)?;
    let rescue = Box::new(SupersededCopies::new(&settings.dir, &opened.store));
    let (node, store) = platform::start(config, member_index, None, opened, Some(rescue), tls, audit.trail())?;
    // Hold back clients until it is known whether there are RDB or AOF files to load.
    node.loading().hold();
    if local_members::is_expected(settings.client_port()) {
        node.record_expected();
    }
    discarded_ms.into_iter().for_each(|time_ms| node.record_discarded_data(time_ms));
    node.await_missed_changes().await;
    Ok(Started { node, store: Some(store), left_at })
}

/// Loads the modules and any Redis data files, and announces that the node is ready. Returns only if the files cannot be loaded.
async fn load_and_announce_ready(
    node: &Node,
    config: &Config,
    mut modules: ConfiguredModules,
    given: GivenDirectives,
    left_at: Option<String>,
) -> anyhow::Error {
    if !node.becomes_ready().await {
        // The node has failed. Wait here, and let the failure branch of the `select!` in `run` end the process.
        return pending().await;
    }
    let has_data = !config.current().is_proxy_only();
    if has_data {
        if let Err(why) = Box::pin(modules.load_at_start(node)).await {
            return why;
        }
        if let Err(why) = crate::configured_source::at_start(node, config).await {
            return why;
        }
        if let Err(why) = data_files::load(node, &config.current(), given).await {
            return why;
        }
        node.resume_following(left_at).await;
        warn_of_hidden_databases(node, &config.current()).await;
        log_durability(config);
        node.record_started();
        crate::spill::after_loading(config);
    }
    tracing::info!("Ready to accept connections");
    systemd::tell(config.current().supervised, "READY=1");
    if has_data {
        tokio::join!(
            node.follow_while_leading(),
            Box::pin(modules.keep_loading(node)),
            Box::pin(saved_users::keep_saving(node, config)),
            Box::pin(saved_users::catch_up(node, config)),
            Box::pin(saved_users::share_edits(node, config)),
            Box::pin(crate::configured_settings::share_edits(node, config)),
            crate::configured_settings::keep_recording(node, config),
        );
    }
    pending().await
}

/// Names the keys that no client can select, because `databases` is too low for them.
async fn warn_of_hidden_databases(node: &Node, settings: &Settings) {
    let Ok(first) = u8::try_from(settings.databases.max(settings.database_count())) else { return };
    let hidden = node.key_counts_from(first).await;
    if !hidden.is_empty() {
        let keys = import::Report::show_keys(hidden);
        tracing::warn!("databases {} hides keys from clients: {keys}. Raise it to reach them", settings.databases);
    }
}

/// Opens the listening sockets for clients.
fn listen_to_clients(settings: &Settings) -> anyhow::Result<Ports> {
    let open = |directive: &str, port| listen::on(settings, directive, port);
    let mut ports = Ports {
        plain: open("port", settings.port)?,
        tls: open("tls-port", settings.tls_port)?,
        further_tls: Vec::new(),
    };
    ports.add(open("proxy-port", settings.proxy_port)?, settings.tls.proxy);
    for listener in &settings.listeners {
        ports.add(open("listener", listener.port)?, listener.is_tls);
    }
    if ports.all().next().is_none() && settings.unixsocket.is_empty() {
        bail!("nothing to serve: port and tls-port are 0; set port, tls-port or unixsocket");
    }
    Ok(ports)
}

/// Logs the banner and what the operator should know about the configuration.
fn log_banner(settings: &Settings, clients: &Ports, notes: &StartupMessages) {
    let mut addresses: Vec<String> =
        clients.all().filter_map(|listener| Some(listener.local_addr().ok()?.to_string())).collect();
    addresses.extend(Some(&settings.unixsocket).filter(|path| !path.is_empty()).cloned());
    let clients = if addresses.is_empty() { "none".to_owned() } else { addresses.join(" ") };
    let mode = match (settings.cluster_enabled, settings.initial_members.is_empty()) {
        _ if settings.is_proxy_only() => "proxy-only",
        (true, _) => "cluster",
        (false, true) => "standalone",
        (false, false) => "replicated",
    };
    let peers = settings.peer_port().map_or_else(String::new, |port| format!(", peers on port {port}"));
    let data = match settings.is_proxy_only() {
        true => format!("for {}", settings.proxy_for.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
        false => format!("dir {}", settings.dir),
    };
    tracing::info!(
        target: BANNER,
        "Cairn {} {mode}, clients on {clients}{peers}, {data}, pid {}",
        env!("CARGO_PKG_VERSION"),
        std::process::id()
    );
    for warning in &notes.warnings {
        tracing::warn!("{warning}");
    }
    if let Some(notice) = notes.notice {
        tracing::info!("{notice}");
    }
}

/// Logs how durable writes are, at the start and after every change.
fn log_durability(config: &Config) {
    let tell = |settings: &Settings| {
        if settings.relaxed_durability {
            tracing::warn!("{}", settings.durability());
        } else {
            tracing::info!("{}", settings.durability());
        }
    };
    let settings = config.current();
    let told = AtomicBool::new(settings.relaxed_durability);
    tell(&settings);
    config.watch(move |settings| {
        let is_relaxed = settings.relaxed_durability;
        if told.swap(is_relaxed, Ordering::Relaxed) != is_relaxed {
            tell(settings);
        }
    });
}

/// Accepts connections forever.
async fn accept(acceptor: &mut Acceptor, tls: &Tls, admission: &Admission<'_>) {
    let (mut short, mut probes) = (false, tokio::time::interval(Acceptor::PROBE_EVERY));
    probes.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let accepted = tokio::select! {
            accepted = acceptor.accept() => accepted,
            _ = probes.tick() => match Acceptor::probe() {
                Ok(()) => continue,
                Err(error) => Err(error),
            },
            listeners = tls.new_port() => {
                if let Err(why) = acceptor.replace_tls(listeners) {
                    tracing::error!("clients are still served on the earlier tls-port: {why:#}");
                }
                continue;
            }
        };
        match accepted {
            Ok(socket) => {
                short = false;
                admission.admit(socket);
            }
            Err(error) => {
                let Some(pause) = Acceptor::pause_after(&error) else { continue };
                admission.node.record_failed_accept();
                // Log a shortage of files or memory once, and not for each attempt.
                if !std::mem::replace(&mut short, true) {
                    tracing::warn!("cannot accept connections for now: {error}");
                }
                tokio::time::sleep(pause).await;
            }
        }
    }
}

/// Passes accepted connections to the node, or rejects them.
struct Admission<'a> {
    config: &'a Config,
    node: &'a Node,
    audit: &'a AuditLog,
}

impl Admission<'_> {
    fn admit(&self, socket: Socket) {
        let settings = self.config.current();
        let why = match &socket {
            Socket::Tcp(stream, client) | Socket::Tls(stream, client, _) => {
                // Ignore the error. Either the connection is already closed, which its task will notice, or the socket
                // does not support TCP keepalive.
                let _ = listen::keep_alive(stream, settings.tcp_keepalive_seconds);
                protected_mode_refusal(&settings, self.node.needs_login(), client.ip())
            }
            Socket::Unix(..) | Socket::Pipe(..) => None,
        };
        let (client, own) = socket.addresses();
        if why.is_some() {
            self.node.reject();
        }
        let connect = |socket| {
            self.node.connect(socket, client.clone(), own).map_err(|(socket, why)| (socket, why, "too many clients"))
        };
        let admitted = match (why, socket) {
            // A TLS client can receive the error only after the handshake.
            (Some(why), Socket::Tls(stream, address, _)) => connect(Socket::Tls(stream, address, Some(why))),
            (Some(why), socket) => Err((socket, why, "protected mode")),
            (None, socket) => connect(socket),
        };
        if let Err((mut socket, why, reason)) = admitted {
            // Send as much of the error as is possible without blocking.
            let _ = socket.write_all(format!("-{why}\r\n").as_bytes());
            self.audit.record("connect", &[("address", &client), ("result", "denied"), ("reason", reason)]);
        }
    }
}

/// Returns the error reply if protected mode rejects this client. Without a password, protected mode serves only
/// clients on loopback.
pub(crate) fn protected_mode_refusal(settings: &Settings, needs_login: bool, client: IpAddr) -> Option<&'static str> {
    let is_open = !settings.protected_mode || needs_login || client.to_canonical().is_loopback();
    (!is_open).then_some(PROTECTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protected_mode_lets_loopback_in() {
        let mut settings = Settings::defaults();
        let out = |settings: &Settings, has_password, ip: &str| {
            protected_mode_refusal(settings, has_password, ip.parse().unwrap()).is_some()
        };
        for (ip, kept) in [("127.0.0.1", false), ("::1", false), ("::ffff:127.0.0.1", false), ("192.0.2.1", true)] {
            assert_eq!(out(&settings, false, ip), kept, "{ip}");
        }
        assert!(!out(&settings, true, "192.0.2.1"));
        settings.protected_mode = false;
        assert!(!out(&settings, false, "192.0.2.1"));
    }
}
