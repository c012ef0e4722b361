//! What one watched server has reported.

use std::net::IpAddr;

use crate::info_fields::InfoFields;

/// After this time without an answer, a server no longer counts as a master.
pub(super) const SILENT_MS: u64 = 400;
/// After this time without an answer, a server counts as unreachable. It is then not promoted, and any other address of
/// the same server is preferred.
pub(super) const UNREACHABLE_MS: u64 = 2_000;
/// A master that has been a replica for this long may have a successor that this Sentinel cannot reach.
pub(super) const DEPOSED_MS: u64 = 2_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Server {
    pub(super) fields: InfoFields,
    pub(super) info: String,
    /// When the server last answered anything, and when it last answered INFO; 0: never.
    pub(super) heard_ms: u64,
    pub(super) last_info_ms: u64,
    pub(super) role_since_ms: u64,
    pub(super) known_since_ms: u64,
    /// The connection has broken since the last answer.
    pub(super) is_gone: bool,
    /// SENTINEL RESET has removed this voter from all replies, until it returns with the shard's data.
    pub(super) is_hidden: bool,
    /// The open connection works, but a new one fails, as after a change of the password.
    pub(super) refuses_login: bool,
    /// The IP address to which the server's host name was last resolved.
    pub(super) ip: Option<IpAddr>,
    /// The run id for which the server's clients were last disconnected because it was a second master.
    pub(super) disconnected_run_id: Option<String>,
}

impl Server {
    pub(super) fn silent_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.heard_ms.max(self.known_since_ms))
    }

    pub(super) fn answers(&self, now_ms: u64) -> bool {
        !self.is_gone && self.last_info_ms > 0 && self.silent_ms(now_ms) < UNREACHABLE_MS
    }

    pub(super) fn is_candidate(&self, now_ms: u64) -> bool {
        self.answers(now_ms) && !self.fields.is_master && self.fields.priority() > 0
    }

    /// Whether this is a Cairn master that may just have started without its directory.
    pub(super) fn is_alone(&self) -> bool {
        self.fields.is_master && self.has_no_peers()
    }

    /// Whether this is a Cairn server that has neither joined a shard nor got replicas.
    pub(super) fn has_no_peers(&self) -> bool {
        let fields = &self.fields;
        fields.is_cairn
            && fields.voter_count + fields.learner_count <= 1
            && fields.replicas.is_empty()
            && !fields.has_left_shard
    }

    /// Whether this Cairn server has answered as a replica for longer than a planned failover takes.
    pub(super) fn is_deposed(&self) -> bool {
        self.fields.is_cairn && !self.fields.is_master && self.heard_ms.saturating_sub(self.role_since_ms) >= DEPOSED_MS
    }

    pub(super) fn has_keys(&self) -> bool {
        self.info.lines().any(|line| line.starts_with("db") && line.contains(":keys="))
    }

    pub(super) fn is_master(&self, now_ms: u64) -> bool {
        self.fields.is_master && !self.is_gone && self.heard_ms > 0 && self.silent_ms(now_ms) < SILENT_MS
    }
}
