//! The change feed: the changes of the shard's data as a replication stream. Its consumers are Redis and Valkey
//! replicas, and programs that act as such a replica.
//!
//! Three log entries of kind 20 control the feed:
//!
//! ```text
//! entry                                   effect
//! "FEED" | id | idle timeout ms           records that there is a consumer: begins the feed, or adds a PING to it
//! "ANEW" | id | idle timeout ms           restarts the feed, because the log may be truncated
//! "FORK" | id | idle timeout ms | offset  version >= 7: continues the feed under another id. As with Redis's
//!                                         `master_replid2`, consumers may resume with the old id up to that offset
//! ```
//! Apply turns each command into its changes (`feed.rs` in the crate `commands`), and appends them to the stream. The
//! stream's length is part of the shard's state. Every replica retains the most recent bytes of the stream
//! (backlog.rs).
//!
//! The stream depends only on the log: every replica produces the same bytes at the same offsets. So a consumer can
//! resume at any replica with the same feed id. The output of every entry begins with a SELECT, so a full sync can
//! start between any two entries.
//!
//! The feed ends in three cases: it has had no consumer for a while (by the clock of the log), slots migrate in or out,
//! or all data is replaced. The next feed has another id, and its consumers need a full sync.

pub(crate) mod backlog;

use resp::Arguments;

/// The newest format of the feed. The format is part of the shard's state, so that replicas with different versions of
/// Cairn write the same bytes.
const FORMAT: u8 = 1;

/// What a feed entry does to an existing feed. If there is no feed, the entry begins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedChange {
    /// The feed keeps its id.
    Continue,
    /// A new feed replaces it.
    Restart,
    /// It gets another id. Consumers that have read beyond this offset under the old id need a full sync.
    Fork(u64),
}

impl FeedChange {
    /// Builds the RESP arguments of the log entry.
    pub(crate) fn to_words(self, id: &str, idle_timeout_ms: u64) -> Vec<String> {
        let (name, offset) = match self {
            Self::Continue => ("FEED", None),
            Self::Restart => ("ANEW", None),
            Self::Fork(offset) => ("FORK", Some(offset.to_string())),
        };
        [name.to_owned(), id.to_owned(), idle_timeout_ms.to_string()].into_iter().chain(offset).collect()
    }

    /// `None` if this version does not understand the entry.
    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        match (words.name(), words.len()) {
            (b"FEED", 3) => Some(Self::Continue),
            (b"ANEW", 3) => Some(Self::Restart),
            (b"FORK", 4) => Some(Self::Fork(std::str::from_utf8(words.get(3)?).ok()?.parse().ok()?)),
            _ => None,
        }
    }
}

/// The replicated state of a shard's change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Feed {
    /// The format of the stream.
    format: u8,
    /// The replication id of the stream: 40 hexadecimal digits.
    pub id: String,
    /// The length of the stream in bytes.
    pub offset: u64,
    /// When the feed was last known to have a consumer, by the clock of the log.
    pub read_ms: u64,
    /// How long the feed continues without consumers; 0 means forever.
    idle_timeout_ms: u64,
}

impl Feed {
    /// Computes the state of the feed after a feed entry with these RESP arguments. Returns `None` if this version does
    /// not understand the entry.
    pub(crate) fn after_entry(present: Option<&Self>, words: Arguments<'_>, now_ms: u64) -> Option<Self> {
        let text = |index| std::str::from_utf8(words.get(index)?).ok();
        let (id, idle_timeout_ms) = (text(1)?.to_owned(), text(2)?.parse().ok()?);
        let begun = Self { format: FORMAT, id, offset: 0, read_ms: now_ms, idle_timeout_ms };
        Some(match (FeedChange::parse(words)?, present) {
            (FeedChange::Continue, Some(present)) => Self { read_ms: now_ms, idle_timeout_ms, ..present.clone() },
            (FeedChange::Fork(_), Some(present)) => Self { format: present.format, offset: present.offset, ..begun },
            _ => begun,
        })
    }

    /// Whether the feed has had no consumer for longer than its idle timeout.
    pub(crate) fn is_over(&self, now_ms: u64) -> bool {
        self.idle_timeout_ms > 0 && now_ms > self.read_ms.saturating_add(self.idle_timeout_ms)
    }

    /// Encodes the feed's state as RESP arguments for a snapshot.
    pub(crate) fn to_words(&self) -> Vec<String> {
        let Self { format, id, offset, read_ms, idle_timeout_ms } = self;
        vec![format.to_string(), id.clone(), offset.to_string(), read_ms.to_string(), idle_timeout_ms.to_string()]
    }

    /// Reads what [`Self::to_words`] wrote.
    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let words: Vec<&str> = words.iter().map(std::str::from_utf8).collect::<Result<_, _>>().ok()?;
        let [format, id, offset, read_ms, idle_timeout_ms] = words[..] else { return None };
        let number = |word: &str| word.parse::<u64>().ok();
        let format = format.parse().ok().filter(|format| *format == FORMAT)?;
        let (offset, read_ms, idle_timeout_ms) = (number(offset)?, number(read_ms)?, number(idle_timeout_ms)?);
        Some(Self { format, id: id.to_owned(), offset, read_ms, idle_timeout_ms })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use resp::ArgumentRanges;

    use super::*;

    /// Creates a feed whose stream is `offset` bytes long.
    pub(crate) fn feed(id: &str, offset: u64) -> Feed {
        Feed { format: FORMAT, id: id.to_owned(), offset, read_ms: 0, idle_timeout_ms: 0 }
    }

    fn with<T>(words: &[String], read: impl FnOnce(Arguments<'_>) -> T) -> T {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        resp::write_command(&mut raw, words);
        read(resp::parse_stored(&raw, &mut ranges).unwrap())
    }

    #[test]
    fn a_feed_keeps_its_id_until_it_has_no_consumer() {
        let id = "a".repeat(40);
        let first = with(&FeedChange::Continue.to_words(&id, 1000), |words| Feed::after_entry(None, words, 5)).unwrap();
        assert_eq!((first.id.as_str(), first.offset, first.read_ms), (id.as_str(), 0, 5));
        let further = Feed { offset: 77, ..first };
        let next = with(&FeedChange::Continue.to_words("b", 1000), |words| Feed::after_entry(Some(&further), words, 9))
            .unwrap();
        assert_eq!((next.id.as_str(), next.offset, next.read_ms), (id.as_str(), 77, 9));
        assert!(!next.is_over(1009) && next.is_over(1010));
        assert_eq!(with(&next.to_words(), Feed::parse), Some(next.clone()));
        let endless =
            with(&FeedChange::Continue.to_words("b", 0), |words| Feed::after_entry(Some(&next), words, 9)).unwrap();
        assert!(!endless.is_over(u64::MAX));
        let anew =
            with(&FeedChange::Restart.to_words("c", 0), |words| Feed::after_entry(Some(&next), words, 9)).unwrap();
        assert_eq!((anew.id.as_str(), anew.offset), ("c", 0));
        let fork =
            with(&FeedChange::Fork(70).to_words("d", 0), |words| Feed::after_entry(Some(&next), words, 9)).unwrap();
        assert_eq!((fork.id.as_str(), fork.offset), ("d", 77));
        assert_eq!(with(&["FEED".to_owned()], |words| Feed::after_entry(None, words, 5)), None);
    }
}
