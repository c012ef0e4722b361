//! REPLICAOF towards a server of Redis or Valkey (towards one of Cairn see joining.rs): copies its data, and then follows its changes.
//!
//! ```text
//! connect -> PING, AUTH, REPLCONF -> PSYNC id offset
//!              +FULLRESYNC     an RDB file comes: when it is complete, it replaces what is here
//!              +CONTINUE       only the stream comes, from where this shard is
//! stream  -> commands -> entries of the shard's log, each with the place in the stream -> REPLCONF ACK
//! ```
//! The place is state of the shard, so after a broken link, a restart or a new leader exactly what is missing is asked for. The source is
//! told only what is in the log. Clients cannot write here, and keys expire when the source says so.
//!
//! One thread does this as long as there is a source. `source_link.rs` has the connection.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use config::{Member, param};
use import::{Batch, LogCommands, Reader, ReaderOptions, Report, Wants};
use parking_lot::Mutex;
use platform::Platform;
use platform::tasks::Starter;
use raft::Clock;
use resp::ErrorLine;
use shard::{DEMOTED, Import, ImportStopped, NOREPLICAS, Stage};
use tokio::sync::watch;

use crate::loader::Loader;
use crate::service::Service;
use crate::source_link::{Answer, Link, Login, SILENT, SILENT_MAX, Transfer};

/// The prefix of an import's source if that is a server. Imports of files have a path instead.
const SCHEME: &str = "redis://";
/// How many bytes of commands become one entry.
const ENTRY_BYTES: usize = 2 << 20;
/// How often the end of an import is proposed.
const TRIES_MAX: usize = 5;
/// How long to wait before connecting again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often the source is told how far this shard is. Servers send nothing after the file before they were told.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_secs(1);

/// How often a node looks whether it has become the leader of a shard that follows a source, or has ceased to be.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The source that a node follows, if there is one.
pub(crate) struct Following {
    threads: Starter,
    source: Mutex<Option<Arc<Source>>>,
    /// The last term in which this node, as the leader, has decided whom to follow.
    decided_term: AtomicU64,
    /// If this server has left a shard whose master was gone: the time of the last write that it got from that shard.
    pub(crate) left_at: Mutex<Option<String>>,
}

/// A server that is followed.
pub(crate) struct Source {
    pub(crate) address: Member,
    progress: Mutex<Progress>,
    /// Set when it is not to be followed any more.
    is_over: watch::Sender<bool>,
    /// Dropped by the thread when it has ended.
    has_ended: watch::Sender<bool>,
}

/// The state of the link to the source, for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The stream is coming.
    pub(crate) is_up: bool,
    /// A file is coming: how many bytes it has, if that is known, and how many have come.
    pub(crate) copying: Option<(Option<u64>, u64)>,
    /// When something came last, or the link broke, by the wall clock.
    pub(crate) changed_ms: u64,
    /// How far the shard is in the stream.
    pub(crate) offset: u64,
}

impl Source {
    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    fn note(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress.lock());
    }
}

impl Following {
    pub(crate) fn new(threads: Starter) -> Self {
        Self { threads, source: Mutex::default(), decided_term: AtomicU64::new(0), left_at: Mutex::default() }
    }

    /// The server that is followed.
    pub(crate) fn source(&self) -> Option<Arc<Source>> {
        self.source.lock().clone()
    }
}

/// Why following the source has stopped.
enum Broken {
    /// The link has failed, or its data was bad. The node connects again.
    Link(String),
    /// The source must not be followed any more.
    Over,
}

impl Broken {
    fn link(why: impl std::fmt::Display) -> Self {
        Self::Link(why.to_string())
    }
}

impl From<io::Error> for Broken {
    fn from(why: io::Error) -> Self {
        Self::link(why)
    }
}

impl From<ImportStopped> for Broken {
    fn from(why: ImportStopped) -> Self {
        Self::link(why)
    }
}

/// The source of an import, if that is a server.
pub(crate) fn address_of(import: &Import) -> Option<Member> {
    let (host, port) = import.source.strip_prefix(SCHEME)?.rsplit_once(':')?;
    Some(Member { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}

impl<P: Platform> Service<P> {
    /// Follows another server from now on. Returns false if it is followed already.
    ///
    /// # Errors
    /// If no thread can be started.
    pub(crate) async fn follow(self: &Arc<Self>, address: Member) -> Result<bool, ErrorLine> {
        if self.following.source().is_some_and(|source| source.address == address) {
            return Ok(false);
        }
        self.stop_following().await;
        let has_others = self.membership.is_peered() || self.config.current().has_peers();
        if has_others && self.logged_source().as_ref() != Some(&address) {
            // BEFORE the reply: the next leader has to know the source.
            let begun = Loader::begin_beside(Arc::clone(&self.membership), format!("{SCHEME}{address}")).await;
            begun.map_err(ErrorLine::err)?;
        }
        let (is_over, has_ended) = (watch::Sender::new(false), watch::Sender::new(false));
        let progress = Mutex::new(Progress { changed_ms: self.clock.wall_ms(), ..Progress::default() });
        let source = Arc::new(Source { address, progress, is_over, has_ended });
        *self.following.source.lock() = Some(Arc::clone(&source));
        // BEFORE the reply: what a client writes from now on would be replaced.
        self.membership.home().shard.follow_source(true);
        let service = Arc::clone(self);
        let work = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move {
                service.keep_following(&source).await;
                source.has_ended.send_replace(true);
            })
        };
        if let Err(why) = self.following.threads.give(Box::new(work)) {
            *self.following.source.lock() = None;
            self.membership.home().shard.follow_source(false);
            return Err(ErrorLine::err(why));
        }
        Ok(true)
    }

    /// Follows nobody from now on, but keeps the data as it is.
    async fn stop_following(&self) {
        let term = self.membership.home().leading_term.load(Ordering::Acquire);
        self.following.decided_term.store(term, Ordering::Relaxed);
        let Some(source) = self.following.source.lock().take() else { return };
        source.is_over.send_replace(true);
        // This cannot fail, because `source` owns the sender.
        let _ = source.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    /// REPLICAOF NO ONE: the shard is its own master again.
    ///
    /// # Errors
    /// If its log does not take that now.
    pub(crate) async fn be_master(&self) -> Result<(), ErrorLine> {
        self.stop_following().await;
        self.membership.home().shard.follow_source(false);
        // An import entry that is still in flight may be applied first. Then the end is proposed again.
        for _ in 0..TRIES_MAX {
            let Some(import) = self.membership.home().shard.data.read().import.clone() else { return Ok(()) };
            let Some(loader) = Loader::resume(Arc::clone(&self.membership)) else { continue };
            if loader.finish().await.is_ok() {
                tracing::info!("MASTER MODE enabled: {}", shown_place(&import));
                return Ok(());
            }
        }
        Err(NOREPLICAS.into())
    }

    /// `PSYNC id offset FAILOVER`: the source has held its writes until all of them were here, and becomes the replica.
    ///
    /// # Errors
    /// The reply if this is not the source.
    pub(crate) async fn take_over(&self, id: &str) -> Result<(), ErrorLine> {
        let source = self.following.source().ok_or("ERR PSYNC FAILOVER can't be sent to a master.")?;
        if self.place_in(&source.address).is_none_or(|(known, ..)| known != id) {
            return Err("ERR PSYNC FAILOVER replid must match my replid.".into());
        }
        self.be_master().await
    }

    /// After a start: follows the server of `replicaof`. `left_at`: see [`Following::left_at`].
    pub(crate) async fn resume_following(self: &Arc<Self>, left_at: Option<String>) {
        self.following.left_at.lock().clone_from(&left_at);
        let Some(address) = self.config.current().replicaof.clone() else { return self.look_at_leadership().await };
        if self.membership.is_peered() {
            tracing::info!(
                "replicaof has no effect any more: this server belongs to a shard, whose voters elect the master"
            );
        } else if left_at.is_some() {
            tracing::warn!("replicaof has no effect: REPLICAOF NO ONE has made this server its own master");
        } else if let Err(why) = self.follow(address).await {
            tracing::error!("the source of the data is not followed: {why}");
        }
    }

    /// Forever: follows the source that the shard's log names whenever this node leads.
    pub(crate) async fn follow_while_leading(self: &Arc<Self>) {
        while self.membership.cluster().is_none() {
            tokio::time::sleep(LOOK_EVERY).await;
            self.look_at_leadership().await;
        }
    }

    async fn look_at_leadership(self: &Arc<Self>) {
        let home = self.membership.home();
        if !home.leads() {
            self.stop_following().await;
            return home.shard.follow_source(false);
        }
        let is_new = self.following.decided_term.load(Ordering::Relaxed) != home.leading_term.load(Ordering::Acquire);
        if is_new
            && let Some(address) = self.logged_source()
            && let Err(why) = self.follow(address).await
        {
            tracing::error!("the source of the data is not followed: {why}");
        }
    }

    /// The server from which the data comes, according to the shard's log.
    fn logged_source(&self) -> Option<Member> {
        // If a slow script holds the data, clients can write here, so there is no source.
        self.membership.home().shard.glance()?.import.as_ref().and_then(address_of)
    }

    async fn keep_following(self: &Arc<Self>, source: &Source) {
        let mut is_over = source.is_over.subscribe();
        let address = &source.address;
        loop {
            let outcome = tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => return,
                outcome = self.follow_once(source) => outcome,
            };
            source.note(|progress| {
                (progress.is_up, progress.copying, progress.changed_ms) = (false, None, self.clock.wall_ms());
            });
            match outcome {
                Ok(()) | Err(Broken::Over) => return,
                Err(Broken::Link(why)) => tracing::warn!("the link to {address} is broken, and is tried again: {why}"),
            }
            tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => return,
                () = tokio::time::sleep(RETRY_AFTER) => (),
            }
        }
    }

    /// Follows until something breaks.
    async fn follow_once(self: &Arc<Self>, source: &Source) -> Result<(), Broken> {
        let (settings, address) = (self.config.current(), source.address.to_string());
        let login = Login {
            user: param("masteruser").map(|row| row.text(&settings)).unwrap_or_default(),
            password: settings.masterauth.clone(),
        };
        let mut link = Link::<P>::open(address.clone(), &login).await?;
        // A server with peers does not join the shard of another Cairn server. It reads that server's change feed.
        let is_alone = !self.membership.is_peered() && !settings.has_peers();
        if is_alone && let Some(invitation) = link.invitation().await? {
            tracing::info!("{address} is a server of Cairn: this one gives up its data, and joins its shard");
            self.join_shard(invitation).await.map_err(Broken::link)?;
            return Err(Broken::Over);
        }
        link.introduce(settings.client_port()).await?;
        let known = self.place_in(&source.address);
        let (mut loader, mut offset, database, id) = match link.synchronize(known.as_ref()).await? {
            Answer::Full { id, offset } => {
                tracing::info!("a full copy of {address} begins");
                let shard = &self.membership.home().shard;
                shard.unblock_all(DEMOTED);
                let mut loader =
                    Loader::begin_beside(Arc::clone(&self.membership), format!("{SCHEME}{address}")).await?;
                self.copy(&mut link, &mut loader, source).await?;
                loader.follow(&id, offset, 0).await?;
                loader.applied().await?;
                tracing::info!("the full copy of {address} is complete");
                (loader, offset, 0, id)
            }
            Answer::Rest { id } => {
                let (old_id, offset, database) =
                    known.ok_or_else(|| Broken::link("it sends what was not asked for"))?;
                let loader = Loader::resume(Arc::clone(&self.membership)).ok_or(Broken::Over)?;
                // An entry of the broken link may have been applied since the source was asked.
                if self.place_in(&source.address) != Some((old_id.clone(), offset, database)) {
                    return Err(Broken::link("the shard is further than it was"));
                }
                (loader, offset, database, id.unwrap_or(old_id))
            }
        };
        source.note(|progress| (progress.is_up, progress.copying, progress.offset) = (true, None, offset));
        self.stream(&mut link, &mut loader, source, &id, (&mut offset, database)).await
    }

    /// How far the shard is in the stream of this server: the stream's name, the offset and the database.
    fn place_in(&self, address: &Member) -> Option<(String, u64, u8)> {
        let import = self.membership.home().shard.data.read().import.clone()?;
        let is_same = address_of(&import).is_some_and(|source| source == *address);
        match import.stage {
            Stage::Following { replication_id, offset, database } if is_same => {
                Some((replication_id, offset, database))
            }
            _ => None,
        }
    }

    /// Receives the file, and runs its commands.
    async fn copy(&self, link: &mut Link<P>, loader: &mut Loader<P>, source: &Source) -> Result<(), Broken> {
        let transfer = link.transfer().await?;
        let options = ReaderOptions {
            now_ms: self.clock.wall_ms(),
            replaces: true,
            is_log: false,
            keeps_due: true,
            skips_unsupported: false,
        };
        let (mut reader, mut batch, mut report) = (Reader::new(options), Batch::default(), Report::default());
        let total = if let Transfer::Length(bytes) = transfer { Some(bytes) } else { None };
        let mut pushed = 0;
        loop {
            let wants = reader.read(&mut batch, ENTRY_BYTES, &mut report);
            let wants = wants
                .map_err(|(offset, why)| Broken::Link(format!("its data cannot be read, at byte {offset}: {why}")))?;
            if wants != Wants::Bytes && !batch.is_empty() {
                run(loader, &batch)?;
                loader.send().await?;
                batch.clear();
                link.keep_alive().await?;
            }
            match wants {
                Wants::Nothing => break,
                Wants::Room => continue,
                Wants::Bytes => (),
            }
            if total == Some(pushed) {
                reader.close();
                continue;
            }
            let bytes = link.take(total.map(|total| total - pushed)).await?;
            pushed += bytes.len() as u64;
            reader.push(&bytes);
            source.note(|progress| {
                (progress.copying, progress.changed_ms) = (Some((total, pushed)), self.clock.wall_ms());
            });
        }
        report.left_out().iter().for_each(|line| tracing::warn!("not copied: {line}"));
        link.end_transfer(&transfer, reader.behind()).await?;
        Ok(())
    }

    /// Runs what the source does, as long as the link lasts.
    async fn stream(
        &self,
        link: &mut Link<P>,
        loader: &mut Loader<P>,
        source: &Source,
        id: &str,
        (offset, database): (&mut u64, u8),
    ) -> Result<(), Broken> {
        let (mut commands, mut batch, mut report) = (LogCommands::new(database), Batch::default(), Report::default());
        let mut unread = Vec::new();
        link.acknowledge(*offset).await?;
        let mut heard_ns = self.clock.monotonic_ns();
        loop {
            match tokio::time::timeout(ACKNOWLEDGE_EVERY, link.take(None)).await {
                Ok(bytes) => unread.extend_from_slice(&bytes?),
                Err(_) if self.clock.monotonic_ns().saturating_sub(heard_ns) > SILENT_MAX.as_nanos() as u64 => {
                    return Err(Broken::link(SILENT));
                }
                Err(_) => {
                    loader.applied().await.or_else(go_on_after_error)?;
                    link.acknowledge(*offset).await?;
                    continue;
                }
            }
            let now_ms = self.clock.wall_ms();
            loop {
                let taken = commands.take(&unread, *offset, &mut batch, ENTRY_BYTES, now_ms, &mut report);
                let taken = taken.map_err(|(at, why)| {
                    Broken::Link(format!("its stream cannot be read, at {}: {why}", *offset + at as u64))
                })?;
                unread.drain(..taken);
                *offset += taken as u64;
                if batch.is_empty() {
                    break;
                }
                run(loader, &batch)?;
                batch.clear();
                let (place, database) = commands.place(*offset);
                loader.follow(id, place, database).await.or_else(go_on_after_error)?;
            }
            if let Some((name, _)) = report.unknown.pop_first() {
                tracing::error!("the data differs from the source's: this server does not know {name}");
            }
            loader.applied().await.or_else(go_on_after_error)?;
            source.note(|progress| (progress.offset, progress.changed_ms) = (*offset, now_ms));
            link.acknowledge(*offset).await?;
            heard_ns = self.clock.monotonic_ns();
        }
    }

    /// Whether the node follows another server.
    pub(crate) fn follows(&self) -> bool {
        self.following.source().is_some() || self.logged_source().is_some()
    }
}

fn run<P: Platform>(loader: &mut Loader<P>, batch: &Batch) -> Result<(), Broken> {
    batch.iter().try_for_each(|command| loader.run(command.database, command.raw, command.offset)).map_err(Broken::link)
}

/// A command that fails here has succeeded at the source. As Redis does, a replica goes on, and says so.
fn go_on_after_error(why: ImportStopped) -> Result<(), ImportStopped> {
    match why {
        ImportStopped::Refused(offset, why) => {
            tracing::error!(
                "the data differs from the source's: a command at {offset} of its stream has failed: {why}"
            );
            Ok(())
        }
        why => Err(why),
    }
}

fn shown_place(import: &Import) -> String {
    match &import.stage {
        Stage::Following { replication_id, offset, .. } => {
            format!("the data is that of the source up to {replication_id}:{offset}")
        }
        _ => "the data is as it was before, because the copy was not complete".to_owned(),
    }
}
