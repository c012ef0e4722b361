//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO, and how the client gets its invalidations.

pub(crate) mod reads;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use commands::{SessionCommand, Spec};
use resp::{Arguments, ErrorLine, Reply};
use shard::Gatekeeper;

use super::Session;
use super::transaction::{MultiState, Transaction};
use crate::client::registry::{ChangeSource, Client, TrackingMode};
use crate::invalidations::StaleKeys;
use crate::pubsub::Subscriptions;
use crate::service::Service;

const NO_SUCH_CLIENT: &str = "ERR The client ID you want redirect to does not exist";
const TWO_REDIRECTS: &str = "ERR A client can only redirect to a single other client";
const PREFIX_WITHOUT_BCAST: &str = "ERR PREFIX option requires BCAST mode to be enabled";
const OTHER_MODE: &str = "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then \
    re-enabling it with a different mode.";
const CHOICE_WITH_BCAST: &str = "ERR OPTIN and OPTOUT are not compatible with BCAST";
const TWO_CHOICES: &str = "ERR You can't specify both OPTIN mode and OPTOUT mode";
const OTHER_CHOICE: &str = "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then \
    re-enabling it with a different mode.";
const NO_CHOICE: &str =
    "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled";
const NOT_OPTIN: &str = "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.";
const NOT_OPTOUT: &str = "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.";
const OUTDATED_MASTER: &str =
    "ERR CLIENT TRACKING is not available on this port while a master runs an older release: upgrade all members first";
const SYNTAX: &str = "ERR syntax error";

/// The limits on one client's BCAST prefixes: their number, and their total bytes.
const PREFIXES_MAX: usize = 65_536;
const PREFIXES_BYTES_MAX: usize = 16 << 20;
const TOO_MANY: &str = "ERR too many prefixes of this client";

/// A session's state for client-side caching.
#[derive(Default)]
pub(crate) struct ClientTracking {
    /// Set while CLIENT TRACKING is on.
    tracker: Option<Box<Tracker>>,
    /// The client's unread output ends with a message that invalidates all keys.
    has_invalidated_all: bool,
}

/// Which reads are tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CachingMode {
    /// All reads.
    #[default]
    All,
    /// The reads after CLIENT CACHING YES.
    OptIn,
    /// All reads except those after CLIENT CACHING NO.
    OptOut,
}

/// What a client tracks while CLIENT TRACKING is on.
struct Tracker {
    mode: TrackingMode,
    choice: CachingMode,
    /// The client has sent CLIENT CACHING, which applies to the next command or transaction.
    is_chosen: bool,
    prefixes: BTreeSet<Vec<u8>>,
}

/// The options of CLIENT TRACKING.
#[derive(Default)]
struct Options<'a> {
    mode: TrackingMode,
    is_opt_in: bool,
    is_opt_out: bool,
    prefixes: Vec<&'a [u8]>,
}

impl Tracker {
    /// The memory that the client's BCAST prefixes take.
    fn bytes(&self) -> usize {
        self.prefixes.iter().map(|prefix| prefix.len() + size_of_val(prefix)).sum()
    }

    /// Whether the keys of the next reads are tracked.
    fn wants_reads(&self) -> bool {
        !self.mode.is_broadcast
            && match self.choice {
                CachingMode::All => true,
                CachingMode::OptIn => self.is_chosen,
                CachingMode::OptOut => !self.is_chosen,
            }
    }
}

impl<'a> Options<'a> {
    fn parse(arguments: Arguments<'a>, exists: impl Fn(u64) -> bool) -> Result<Self, &'static str> {
        let mut options = Self::default();
        let mut words = arguments.iter().skip(3);
        while let Some(word) = words.next() {
            match word.to_ascii_lowercase().as_slice() {
                b"redirect" => {
                    let id = words.next().ok_or(SYNTAX)?;
                    if options.mode.redirect != 0 {
                        return Err(TWO_REDIRECTS);
                    }
                    let id = keyspace::parse_integer(id).ok_or("ERR value is not an integer or out of range")?;
                    let id = u64::try_from(id).ok().filter(|&id| id > 0 && exists(id));
                    options.mode.redirect = id.ok_or(NO_SUCH_CLIENT)?;
                }
                b"bcast" => options.mode.is_broadcast = true,
                b"noloop" => options.mode.is_noloop = true,
                b"optin" => options.is_opt_in = true,
                b"optout" => options.is_opt_out = true,
                b"prefix" => options.prefixes.push(words.next().ok_or(SYNTAX)?),
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Checks the options against each other, and against the client's current tracking state.
    fn check(&self, present: Option<&Tracker>) -> Result<CachingMode, ErrorLine> {
        let is_broadcast = self.mode.is_broadcast;
        let had = |choice| present.is_some_and(|present| present.choice == choice);
        let wrong = [
            (!is_broadcast && !self.prefixes.is_empty(), PREFIX_WITHOUT_BCAST),
            (present.is_some_and(|present| present.mode.is_broadcast != is_broadcast), OTHER_MODE),
            (is_broadcast && (self.is_opt_in || self.is_opt_out), CHOICE_WITH_BCAST),
            (self.is_opt_in && self.is_opt_out, TWO_CHOICES),
            (self.is_opt_in && had(CachingMode::OptOut) || self.is_opt_out && had(CachingMode::OptIn), OTHER_CHOICE),
        ];
        if let Some((_, why)) = wrong.iter().find(|(is_wrong, _)| *is_wrong) {
            return Err((*why).into());
        }
        self.check_prefixes(present)?;
        Ok(match (self.is_opt_in, self.is_opt_out) {
            (true, _) => CachingMode::OptIn,
            (_, true) => CachingMode::OptOut,
            _ => CachingMode::All,
        })
    }

    /// Refuses overlapping prefixes: the client would get two invalidations for a key that begins with both.
    fn check_prefixes(&self, present: Option<&Tracker>) -> Result<(), ErrorLine> {
        let collide = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
        let text = |prefix: &[u8]| String::from_utf8_lossy(prefix).into_owned();
        let known = present.map(|present| &present.prefixes);
        for (at, prefix) in self.prefixes.iter().enumerate() {
            let other = match known.into_iter().flatten().find(|known| collide(known, prefix)) {
                Some(known) => format!("an existing prefix '{}'", text(known)),
                None => match self.prefixes[at + 1..].iter().find(|other| collide(other, prefix)) {
                    Some(other) => format!("another provided prefix '{}'", text(other)),
                    None => continue,
                },
            };
            let prefix = text(prefix);
            return Err(ErrorLine::err(format!(
                "Prefix '{prefix}' overlaps with {other}. Prefixes for a single client must not overlap."
            )));
        }
        let count = self.prefixes.len() + known.map_or(0, BTreeSet::len);
        let bytes = |prefixes: &BTreeSet<Vec<u8>>| prefixes.iter().map(Vec::len).sum::<usize>();
        let all_bytes = self.prefixes.iter().map(|prefix| prefix.len()).sum::<usize>() + known.map_or(0, bytes);
        if count > PREFIXES_MAX || all_bytes > PREFIXES_BYTES_MAX { Err(TOO_MANY.into()) } else { Ok(()) }
    }
}

impl ClientTracking {
    pub(super) fn is_on(&self) -> bool {
        self.tracker.is_some()
    }

    /// The memory that the client's prefixes take.
    pub(super) fn held_bytes(&self) -> usize {
        self.tracker.as_ref().map_or(0, |tracker| tracker.bytes())
    }

    /// Runs CLIENT TRACKING, CACHING, GETREDIR or TRACKINGINFO, either directly or from EXEC.
    pub(super) fn command(
        &mut self,
        node: &Service,
        client: &Client,
        is_proxy_client: bool,
        command: SessionCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) {
        let word = arguments.get(2).unwrap_or_default();
        let changed = match command {
            SessionCommand::ClientGetRedir => return reply.integer(self.redirection_target()),
            SessionCommand::ClientTrackingInfo => return self.write_info(client, reply),
            SessionCommand::ClientCaching => self.choose_caching(word),
            _ => self.change(node, client, is_proxy_client, word, arguments),
        };
        match changed {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(why),
        }
    }

    fn change(
        &mut self,
        node: &Service,
        client: &Client,
        is_proxy_client: bool,
        word: &[u8],
        arguments: Arguments<'_>,
    ) -> Result<(), ErrorLine> {
        let mut options = Options::parse(arguments, |id| node.clients.get(id).is_some())?;
        if word.eq_ignore_ascii_case(b"off") {
            self.end(node, client);
            return Ok(());
        }
        if !word.eq_ignore_ascii_case(b"on") {
            return Err(SYNTAX.into());
        }
        let choice = options.check(self.tracker.as_deref())?;
        if is_proxy_client {
            options.mode.source = proxy_source(node)?;
        }
        // A client keeps its source, because the source has the keys that the client has read.
        options.mode.source = self.tracker.as_ref().map_or(options.mode.source, |tracker| tracker.mode.source);
        let mut added = options.prefixes;
        if options.mode.is_broadcast && added.is_empty() {
            added.push(b"");
        }
        node.notifier.tracking.begin(client, options.mode, added.iter().copied());
        let before = self.tracker.take();
        let (is_chosen, mut prefixes) =
            before.map_or_else(Default::default, |before| (before.is_chosen, before.prefixes));
        prefixes.extend(added.into_iter().map(<[u8]>::to_vec));
        self.tracker = Some(Box::new(Tracker { mode: options.mode, choice, is_chosen, prefixes }));
        Ok(())
    }

    /// Ends tracking, if it is on.
    pub(crate) fn end(&mut self, node: &Service, client: &Client) {
        if let Some(tracker) = self.tracker.take() {
            node.notifier.tracking.end(client, tracker.prefixes.iter().map(Vec::as_slice));
        }
    }

    fn choose_caching(&mut self, word: &[u8]) -> Result<(), ErrorLine> {
        let tracker = self.tracker.as_mut().ok_or(NO_CHOICE)?;
        let (choice, refusal) = match word.to_ascii_lowercase().as_slice() {
            b"yes" => (CachingMode::OptIn, NOT_OPTIN),
            b"no" => (CachingMode::OptOut, NOT_OPTOUT),
            _ => return Err(SYNTAX.into()),
        };
        if tracker.choice != choice {
            return Err(refusal.into());
        }
        tracker.is_chosen = true;
        Ok(())
    }

    /// Clears the effect of CLIENT CACHING, which applies to only one command or transaction. Call it after each
    /// command of a tracking client. Subcommands of CLIENT do not clear the effect.
    pub(super) fn forget_caching_choice(&mut self, multi: &MultiState, last_command: Option<&Spec>) {
        let is_client_command = last_command.is_some_and(Spec::is_about_client);
        if let Some(tracker) = &mut self.tracker
            && !multi.is_open()
            && !is_client_command
        {
            tracker.is_chosen = false;
        }
    }

    fn redirection_target(&self) -> i64 {
        let redirect = self.tracker.as_ref().map(|tracker| tracker.mode.redirect);
        redirect.map_or(-1, |redirect| i64::try_from(redirect).expect("ids count up from 1"))
    }

    fn write_info(&self, client: &Client, reply: &mut Reply) {
        let mut flags = vec![if self.tracker.is_some() { "on" } else { "off" }];
        if let Some(tracker) = &self.tracker {
            let is_broken = client.summary.lock().tracking.is_some_and(|mode| mode.is_broken);
            let (is_opt_in, is_opt_out) = (tracker.choice == CachingMode::OptIn, tracker.choice == CachingMode::OptOut);
            let further = [
                (tracker.mode.is_broadcast, "bcast"),
                (is_opt_in, "optin"),
                (is_opt_in && tracker.is_chosen, "caching-yes"),
                (is_opt_out, "optout"),
                (is_opt_out && tracker.is_chosen, "caching-no"),
                (tracker.mode.is_noloop, "noloop"),
                (is_broken, "broken_redirect"),
            ];
            flags.extend(further.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag));
        }
        reply.map(3);
        reply.bulk("flags");
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.bulk(flag));
        reply.bulk("redirect");
        reply.integer(self.redirection_target());
        reply.bulk("prefixes");
        let prefixes = self.tracker.as_ref().map(|tracker| &tracker.prefixes);
        reply.array(prefixes.map_or(0, BTreeSet::len));
        prefixes.into_iter().flatten().for_each(|prefix| reply.bulk(prefix));
    }

    /// Whether the node remembers keys for the client, which is so unless it has BCAST.
    pub(super) fn remembers_keys(&self) -> bool {
        self.tracker.as_ref().is_some_and(|tracker| !tracker.mode.is_broadcast)
    }

    /// Whether the keys of the next reads are tracked.
    pub(super) fn tracks_reads(&self) -> bool {
        self.tracker.as_ref().is_some_and(|tracker| tracker.wants_reads())
    }

    /// Whether the reads of a transaction are tracked. If CLIENT CACHING is one of its commands, all its reads are
    /// tracked.
    pub(super) fn tracks_reads_of(&self, transaction: &Transaction) -> bool {
        self.tracker
            .as_ref()
            .is_some_and(|tracker| tracker.wants_reads() || !tracker.mode.is_broadcast && transaction.chooses_caching())
    }

    /// The keys to invalidate right after the reply to a blocked read, because they may have changed since the read
    /// ran. `None` if the client does not track.
    pub(super) fn stale_after_wait(&self, spec: &Spec, arguments: Arguments<'_>) -> Option<StaleKeys> {
        let keys = spec.keys(arguments).filter(|_| self.tracks_reads())?;
        let keys: Vec<&[u8]> = keys.filter_map(|position| arguments.get(position)).collect();
        Some(StaleKeys::keys(keys))
    }

    /// Writes the pending invalidations to `reply`. `is_behind` is set if the client does not read its output. Returns
    /// the guards that hold back other clients' replies; the caller drops them once `reply` is sent.
    pub(crate) fn take_invalidations(
        &mut self,
        client: &Client,
        subscriptions: &Subscriptions,
        is_behind: bool,
        reply: &mut Reply,
    ) -> Vec<Gatekeeper> {
        // Do not repeat the invalidation of all keys to a client that does not read: its output would keep growing.
        self.has_invalidated_all &= is_behind && reply.is_empty();
        let invalidations = &client.invalidations;
        if !invalidations.is_any() {
            return Vec::new();
        }
        if self.has_invalidated_all {
            invalidations.clear();
            return Vec::new();
        }
        self.has_invalidated_all = is_behind;
        invalidations.take(subscriptions.is_any(), is_behind, reply)
    }
}

impl Session {
    /// Writes the pending invalidations to `reply`. `is_behind` is set if the client does not read its output. Returns
    /// the guards that hold back other clients' replies; the caller drops them once `reply` is sent.
    pub(crate) fn take_invalidations(&mut self, is_behind: bool, reply: &mut Reply) -> Vec<Gatekeeper> {
        let mode = self.tracking.tracker.as_ref().map(|tracker| tracker.mode);
        if mode.is_some_and(|mode| mode.source == ChangeSource::Masters && mode.redirect != 0) {
            self.node.notifier.tracking.end_reads(self.client.id);
        }
        self.tracking.take_invalidations(&self.client, &self.subscriptions, is_behind, reply)
    }
}

/// Chooses where the invalidations of a proxy client come from.
fn proxy_source(node: &Service) -> Result<ChangeSource, &'static str> {
    // A member without a cluster has a replica of all keys.
    let has_all_keys = node.control.cluster().is_none() && node.control.upstream().is_none();
    match node.notifier.tracking.outdated_master_count.load(Ordering::Relaxed) {
        0 => Ok(ChangeSource::Masters),
        _ if has_all_keys => Ok(ChangeSource::Replicas),
        _ => Err(OUTDATED_MASTER),
    }
}

/// Queues an invalidation of these keys, which the client gets after its pending replies.
pub(crate) fn invalidate_reply(node: &Service, client: &Client, stale: StaleKeys) {
    node.notifier.tracking.invalidate_reply(client, stale);
}
