//! A vote-only process, which has no clients. A Sentinel starts it (supervisor.rs), and it exits with that Sentinel.

use std::io;
use std::os::fd::AsFd as _;

use anyhow::{Context as _, bail, ensure};
use node::config::{Config, VoterCommand};
use node::{Node, Peering};
use raft::Clock as _;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;

use crate::audit::AuditLog;
use crate::platform::{self, StoreOptions};
use crate::process::clock::SystemClock;
use crate::process::files;
use crate::process::logging::Log;
use crate::process::signals::Signals;
use crate::tls::Tls;

/// Runs the vote-only member until a signal ends the process, or until the shard gives its vote to another process.
pub(crate) fn run(call: VoterCommand, store_options: StoreOptions) -> anyhow::Result<()> {
    let VoterCommand { peer, parent, mut settings } = call;
    set_parent_process_death_signal(Some(Signal::KILL)).context("binding this process to its Sentinel")?;
    // Check the parent AFTER setting the death signal: the Sentinel may already have exited.
    let is_there = getppid() == i32::try_from(parent).ok().and_then(Pid::from_raw);
    ensure!(is_there, "only a Sentinel starts this: cairn-server FILE --sentinel");
    files::make_absolute(&mut settings)?;
    let host = settings.cluster_announce_ip.clone();
    let peering = Peering { host, is_vote_only: true, join_addresses: vec![peer], abandoned: None };
    // `-` stands for no peer address. This is a restart, and the replica manifest already has the addresses.
    let peering = Some(peering).filter(|peering| peering.join_addresses != ["-"]);
    let config = Config::new(settings, None, false);
    let log = Log::start(&config)?;
    crate::process::panics::abort_on_panic();
    let tls = Tls::start(&config)?;
    let audit = AuditLog::start(&config).context("starting the audit log")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")?;
    runtime.block_on(async {
        let mut signals = Signals::new(log, tls.clone(), audit.clone())?;
        let opened = platform::open(&config.current().dir, store_options)?;
        let (node, store) = platform::start(&config, None, peering, opened, None, &tls, audit.trail())?;
        let (reason, may_be_last_copy) = tokio::select! {
            biased;
            signal = signals.stop() => (signal.to_owned(), false),
            why = store.failure() => bail!(why),
            why = node.failure() => {
                // The vote went to another process or another shard, so the next voter process asks for a new replica.
                ensure!(!matches!(why, node::Failure::Fatal(_)), why);
                (why.to_string(), matches!(why, node::Failure::ShardReplaced))
            }
            () = node.serve_reports() => std::future::pending().await,
            // The pattern disables this branch if a Sentinel of an earlier version has provided no pipe.
            Ok(()) = follow_master(&node) => ("the Sentinel has ended".to_owned(), false),
            () = tls.maintain() => std::future::pending().await,
        };
        node.stop().await;
        store.close();
        audit.stop(&reason);
        if may_be_last_copy { set_aside(&config.current().dir) } else { Ok(()) }
    })
}

/// Passes the address of each new master from the Sentinel to the node.
async fn follow_master(node: &Node) -> io::Result<()> {
    let input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut lines = BufReader::new(input).lines();
    while let Some(peer) = lines.next_line().await? {
        node.record_invitation(peer);
    }
    Ok(())
}

/// Renames the data directory, so that the next voter process starts empty.
fn set_aside(dir: &str) -> anyhow::Result<()> {
    let aside = format!("{dir}.{}", SystemClock.wall_ms() / 1000);
    std::fs::rename(dir, &aside).with_context(|| format!("renaming {dir}"))?;
    tracing::error!(
        "the servers have lost or replaced their data. This Sentinel's copy of the former data is kept: save it with \
         `cairn-admin recover --dir {aside} --output BACKUP`, or delete that directory"
    );
    Ok(())
}
