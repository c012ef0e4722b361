//! What the leader keeps of an evaluated item until its entry is applied. None of it is in the log.

use bytes::Bytes;
use keyspace::Event;
use resp::Reply;

use crate::exactly_once::RequestTag;
use crate::pubsub::message::PubSubMessage;
use crate::scripts::call_log::CallLog;
use crate::transaction::KeySet;

/// The result of one evaluated command or transaction.
pub(crate) struct Outcome {
    pub(crate) tag: Option<RequestTag>,
    /// The item as its connection has staged it, after its tag.
    pub(crate) item: Bytes,
    /// The reply, or why the connection must submit the item again.
    pub(crate) result: Result<Reply, Deferral>,
    pub(crate) notices: Notices,
}

impl Outcome {
    /// Whether handing the outcome to its connection copies more than a few KiB.
    pub(super) fn is_large(&self) -> bool {
        self.result.as_ref().map_or(self.item.len(), Reply::len) > 4 << 10
    }
}

/// An item has not run.
pub(crate) struct Deferral {
    /// The keys that the item waits for; `None` if it can run in the next batch.
    pub(crate) locked: Option<KeySet>,
}

/// What an item tells subscribers, tracking clients and monitors, apart from its writes.
#[derive(Default)]
pub(crate) struct Notices {
    pub(crate) published: Vec<PubSubMessage>,
    /// Each read with the number of the batch's effects before it.
    pub(crate) reads: Vec<(u64, ReadNotice)>,
    pub(crate) calls: CallLog,
}

/// What a read has to report.
pub(crate) enum ReadNotice {
    /// A client with CLIENT TRACKING has read this key.
    Tracked(Box<[u8]>),
    /// A `keymiss` event.
    Missed(Event),
}
