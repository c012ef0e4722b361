//! How a command runs when its data is on several shards. The proxy derives its plans from this, and COMMAND its tips.

/// How a command is divided among shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcrossShards {
    /// The command is not divided: it runs on copies of its keys' whole values. That is always right, but may be
    /// expensive. A command without keys runs on any one shard.
    Whole,
    /// Every shard runs the command, which names no keys.
    All(ReplyMerge),
    /// Each shard runs the command on its own keys.
    Split(ReplyMerge),
    /// As `Split`, if a trial replies 1 on every shard.
    SplitIfAllSucceed,
    /// As `Split`, unless a trial fails on some shard.
    SplitUnlessAnyFails,
    /// The command runs on one key after the other, until one has an element.
    FirstPop,
    /// A pop from one list, and a push to another.
    ListMove,
    /// A removal from one set, and an addition to another.
    SetMove,
    /// Each shard reads its own streams.
    StreamRead,
}

/// How the replies of several shards become one. The first error wins, except with `AnySuccess`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyMerge {
    /// The last reply.
    Last,
    /// The sum of integers.
    Sum,
    /// The concatenation of arrays.
    Join,
    /// The elements of arrays, in the order of the command's keys.
    KeyOrder,
    /// The least integer; for arrays, the least at each position.
    Least,
    /// As `Least`, with the greatest.
    Greatest,
    /// The first reply that is not an error.
    AnySuccess,
    /// The reply of a random shard, weighted by the numbers of keys.
    Random,
    /// The reply of the shard at which the cursor in the first argument stands.
    Page,
}
