//! The reply table: for each session of a proxy, the last request and the replies to its commands.
//!
//! Only apply changes the table. Whether a command runs depends on the numbers in the table, which are the same on all
//! replicas. The replies themselves may differ (MEMORY USAGE), so the limits on their bytes decide only which replies
//! are kept.
//!
//! ```text
//! in a snapshot, for each session:                                                       little-endian
//!   request id, with the session's expiry as its deadline | closed u8 | commands u32 | stored u32 | length u32 | replies
//! ```

use std::collections::{BTreeMap, BTreeSet};

use resp::{Protocol, Reply};

use super::marker::Marker;
use super::{RequestId, SessionId};

/// The most bytes of replies in the table. Beyond it, the replies of the oldest sessions are dropped.
const REPLY_BYTES_MAX: usize = 64 << 20;
/// The most bytes of replies that are stored for one request.
pub(crate) const REQUEST_BYTES_MAX: usize = 16 << 20;
/// The most sessions in the table. A proxy has as many sessions as it had requests under way at one time.
const SESSIONS_MAX: usize = 1 << 20;
/// How long a closed request is remembered at least. The proxy may not know the latest deadline of a blocked command.
const CLOSED_FOR_MS: u64 = 60_000;
/// Expiry times are rounded up to a multiple of this, so that most requests leave the expiry index as it is.
const EXPIRY_STEP_MS: u64 = 1_000;

/// The sessions that have written to a shard recently.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplyTable {
    sessions: BTreeMap<SessionId, Session>,
    /// The sessions in the order of their expiry times.
    by_expiry: BTreeSet<(u64, SessionId)>,
    reply_bytes: usize,
}

/// A session's last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Session {
    sequence: u64,
    /// The session is forgotten after this log time. It is never before the deadline of one of its requests.
    expires_ms: u64,
    /// No further command of the request may run.
    is_closed: bool,
    /// How many commands of the request have run.
    commands: u32,
    /// How many of these commands, from the first on, have their reply in `replies`.
    stored: u32,
    replies: Vec<u8>,
}

/// What the table knows about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestState {
    /// Commands of the request may still run.
    Open,
    /// The request is closed. Holds one reply for each command that has run, or [`Marker::Unknown`] where the reply was
    /// not kept. The later commands have not run.
    Closed(Vec<u8>),
    /// The table can no longer tell which commands have run.
    Forgotten,
}

impl ReplyTable {
    /// Whether the request's command with this index may run now. If so, [`Self::record`] must follow, unless the
    /// command has no effect.
    pub(crate) fn admit(&mut self, id: RequestId, index: u32, now_ms: u64) -> bool {
        now_ms <= id.deadline_ms
            && self.begin(id, id.deadline_ms).is_some_and(|session| !session.is_closed && session.commands == index)
    }

    /// Stores the reply to the command that was admitted last.
    pub(crate) fn record(&mut self, id: RequestId, reply: &[u8]) {
        let session = self.sessions.get_mut(&id.session).expect("the command was admitted");
        if session.stored == session.commands && session.replies.len() + reply.len() <= REQUEST_BYTES_MAX {
            session.replies.extend_from_slice(reply);
            session.stored += 1;
            self.reply_bytes += reply.len();
        }
        session.commands += 1;
        if self.reply_bytes > REPLY_BYTES_MAX {
            self.drop_oldest_replies();
        }
    }

    /// Counts the command that was admitted last, whose reply is too large.
    pub(crate) fn record_without_reply(&mut self, id: RequestId) {
        self.sessions.get_mut(&id.session).expect("the command was admitted").commands += 1;
    }

    /// The largest reply that [`Self::record`] would store for the command that was admitted last.
    pub(crate) fn room(&self, id: RequestId) -> usize {
        let session = self.sessions.get(&id.session).filter(|session| session.stored == session.commands);
        session.map_or(0, |session| REQUEST_BYTES_MAX.saturating_sub(session.replies.len()))
    }

    /// Copies a session from `table`, without its replies, unless that was done before. Returns false if `table` may
    /// have no room for the session.
    pub(crate) fn copy_session_from(&mut self, table: &Self, id: SessionId) -> bool {
        let Some(session) = table.sessions.get(&id) else {
            return table.sessions.len() + self.sessions.len() < SESSIONS_MAX;
        };
        self.sessions.entry(id).or_insert(Session { stored: 0, replies: Vec::new(), ..*session });
        true
    }

    /// Closes a request, and frees the replies of the session's earlier request.
    pub(crate) fn close(&mut self, id: RequestId, now_ms: u64) {
        // After its deadline, an unknown request may have run and been forgotten. It must not look as if it had not run.
        if self.state(id, now_ms) != RequestState::Open {
            return;
        }
        if let Some(session) = self.begin(id, id.deadline_ms.max(now_ms.saturating_add(CLOSED_FOR_MS))) {
            session.is_closed = true;
        }
    }

    /// What the table knows about a request at this log time.
    pub(crate) fn state(&self, id: RequestId, now_ms: u64) -> RequestState {
        match self.sessions.get(&id.session).filter(|session| session.sequence >= id.sequence) {
            None if now_ms <= id.deadline_ms => RequestState::Open,
            Some(session) if session.sequence == id.sequence && !session.is_closed => RequestState::Open,
            Some(session) if session.sequence == id.sequence => {
                let mut replies = Reply::over(session.replies.clone(), Protocol::Resp2);
                (session.stored..session.commands).for_each(|_| Marker::Unknown.write(&mut replies));
                RequestState::Closed(replies.into_bytes())
            }
            _ => RequestState::Forgotten,
        }
    }

    /// Forgets the sessions that expired before this log time.
    pub(crate) fn remove_expired(&mut self, now_ms: u64) {
        while self.next_expiry_ms() <= now_ms
            && let Some((_, id)) = self.by_expiry.pop_first()
        {
            self.reply_bytes -= self.sessions.remove(&id).map_or(0, |session| session.replies.len());
        }
    }

    /// The log time from which [`Self::remove_expired`] has work; `u64::MAX` if the table is empty.
    pub(crate) fn next_expiry_ms(&self) -> u64 {
        self.by_expiry.first().map_or(u64::MAX, |(expires_ms, _)| expires_ms.saturating_add(1))
    }

    /// The number of sessions, and the bytes of their replies.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.sessions.len(), self.reply_bytes)
    }

    /// Makes a request the session's last one, and keeps the session at least until `until_ms`. Returns `None` if the
    /// session has a later request, or if the table is full.
    fn begin(&mut self, id: RequestId, until_ms: u64) -> Option<&mut Session> {
        if self.sessions.len() >= SESSIONS_MAX && !self.sessions.contains_key(&id.session) {
            return None;
        }
        let session = self.sessions.entry(id.session).or_default();
        if session.sequence > id.sequence {
            return None;
        }
        if session.sequence < id.sequence {
            self.reply_bytes -= session.replies.len();
            *session = Session { sequence: id.sequence, expires_ms: session.expires_ms, ..Session::default() };
        }
        if session.expires_ms <= until_ms {
            self.by_expiry.remove(&(session.expires_ms, id.session));
            session.expires_ms = (until_ms - until_ms % EXPIRY_STEP_MS).saturating_add(EXPIRY_STEP_MS);
            self.by_expiry.insert((session.expires_ms, id.session));
        }
        Some(session)
    }

    /// Drops replies until a quarter of the limit is free, so that the sessions are scanned rarely. The oldest replies
    /// go first, because their proxies most likely have them.
    fn drop_oldest_replies(&mut self) {
        for (_, id) in &self.by_expiry {
            if self.reply_bytes <= REPLY_BYTES_MAX / 4 * 3 {
                return;
            }
            let session = self.sessions.get_mut(id).expect("the index lists only sessions of the table");
            self.reply_bytes -= std::mem::take(&mut session.replies).len();
            session.stored = 0;
        }
    }

    /// Encodes the table for a snapshot. An empty table has no bytes.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (&id, Session { sequence, expires_ms, is_closed, commands, stored, replies }) in &self.sessions {
            out.extend_from_slice(&RequestId { session: id, sequence: *sequence, deadline_ms: *expires_ms }.to_bytes());
            out.push(u8::from(*is_closed));
            let length = u32::try_from(replies.len()).expect("a request's replies are bounded");
            [*commands, *stored, length].iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
            out.extend_from_slice(replies);
        }
        out
    }

    /// The inverse of [`Self::encode`]; `None` if the bytes are malformed.
    pub(crate) fn decode(mut encoded: &[u8]) -> Option<Self> {
        let (mut table, rest) = (Self::default(), &mut encoded);
        while !rest.is_empty() {
            let id = RequestId::from_bytes(rest.split_off(..RequestId::BYTES)?.try_into().ok()?);
            let is_closed = *rest.split_off_first()? == 1;
            let mut number = || Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?));
            let (commands, stored, length) = (number()?, number()?, number()?);
            let replies = rest.split_off(..usize::try_from(length).ok()?)?.to_vec();
            table.reply_bytes += replies.len();
            table.by_expiry.insert((id.deadline_ms, id.session));
            let session =
                Session { sequence: id.sequence, expires_ms: id.deadline_ms, is_closed, commands, stored, replies };
            table.sessions.insert(id.session, session).is_none().then_some(())?;
        }
        Some(table)
    }
}

#[cfg(test)]
mod tests;
