//! The flags of a row.

/// Properties of a command, as a set of bits. The node's checks and COMMAND INFO read them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u64);

impl Flags {
    pub(super) const NONE: Self = Self(0);
    /// Refused when the shard is out of memory.
    pub const DENYOOM: Self = Self(1);
    /// Takes constant or logarithmic time.
    pub const FAST: Self = Self(1 << 1);
    /// In the ACL categories `@list`, `@set` and `@sortedset`, although COMMAND DOCS lists the command in another
    /// group.
    pub const COLLECTIONS: Self = Self(1 << 22);
    /// Allowed while the node is loading its data.
    pub const LOADING: Self = Self(1 << 2);
    /// Allowed on a replica that has no contact with its leader.
    pub const STALE: Self = Self(1 << 3);
    /// Runs without authentication.
    pub const NO_AUTH: Self = Self(1 << 4);
    /// Not allowed in scripts.
    pub const NOSCRIPT: Self = Self(1 << 5);
    /// Not allowed inside of MULTI.
    pub const NO_MULTI: Self = Self(1 << 6);
    /// For operators. In the ACL categories `@admin` and `@dangerous`, too.
    pub const ADMIN: Self = Self(1 << 7);
    /// May block.
    pub const BLOCKING: Self = Self(1 << 8);
    /// Runs while a slow script blocks other commands.
    pub const ALLOW_BUSY: Self = Self(1 << 9);
    /// In the ACL category `@dangerous`.
    pub const DANGEROUS: Self = Self(1 << 10);
    /// In the ACL category `@keyspace`, although COMMAND DOCS lists the command in another group.
    pub const KEYSPACE: Self = Self(1 << 12);
    /// In the ACL category `@connection`, although COMMAND DOCS lists the command in another group.
    pub const CONNECTION: Self = Self(1 << 17);
    /// In the ACL category `@admin`, although the command does not have the `admin` flag.
    pub const ADMIN_CATEGORY: Self = Self(1 << 18);
    /// A Pub/Sub command, and so in the ACL category `@pubsub`.
    pub const PUBSUB: Self = Self(1 << 19);
    /// May be called without keys, though it can have some.
    pub const NO_MANDATORY_KEYS: Self = Self(1 << 20);
    /// Not shown by MONITOR.
    pub const SKIP_MONITOR: Self = Self(1 << 21);
    /// Changes data, although its handler is not a `Handler::Write`: MIGRATE, and the FUNCTION subcommands that change
    /// libraries.
    pub const WRITES: Self = Self(1 << 24);
    /// The command's arguments depend on session state, so the session rewrites them for the log: see
    /// [`crate::Fieldsets`].
    pub const OF_SESSION: Self = Self(1 << 23);
    /// Does not run while the node loads new data and still serves the old data.
    pub const NO_ASYNC_LOADING: Self = Self(1 << 13);
    /// The positions of the command's keys depend on its arguments. This flag is derived from the `keys` field of the
    /// row.
    pub(crate) const MOVABLE_KEYS: Self = Self(1 << 15);
    /// The command may use a slot that is being imported, as it would after ASKING.
    pub const ASKING: Self = Self(1 << 16);
    /// Not shown in the slow log.
    pub const SKIP_SLOWLOG: Self = Self(1 << 14);
    /// A module adds the command.
    pub(crate) const MODULE: Self = Self(1 << 25);
    /// Clients cannot call the command, and do not see it.
    pub const INTERNAL: Self = Self(1 << 26);
    /// Needs `enable-debug-command`, and has no form as a transaction across shards.
    pub const DEBUG: Self = Self(1 << 27);
    /// A subcommand whose arguments begin with keys that COMMAND does not show. The proxy routes by them.
    pub(crate) const UNLISTED_KEYS: Self = Self(1 << 28);
    /// Uses all keys of a shard, although it runs on one shard only.
    pub(crate) const ALL_KEYS: Self = Self(1 << 29);
    /// The reply describes all data, and the replies of several shards cannot be merged.
    pub const NEEDS_SINGLE_SHARD: Self = Self(1 << 30);
    /// The options BY and GET name further keys by patterns.
    pub const KEY_PATTERNS: Self = Self(1 << 31);
    /// Counts as an access to its keys, even after CLIENT NO-TOUCH.
    pub const TOUCHES: Self = Self(1 << 32);
    /// Gives a value another key or database, and does not change it.
    pub const MOVES_VALUE: Self = Self(1 << 33);
    /// The reply is the serialized value of the key.
    pub const DUMPS_VALUE: Self = Self(1 << 34);
    /// Creates a list or a stream if needed, and appends its own arguments.
    pub const PUSHES_ARGUMENTS: Self = Self(1 << 35);
    /// Bounds its own work, however often it names a large key.
    pub const LIMITS_WORK: Self = Self(1 << 36);
    /// A write only because of its option STORE.
    pub(crate) const STORES_OPTIONALLY: Self = Self(1 << 37);
    /// Removes as many elements as its count says, and only its reply holds them afterwards.
    pub const POPS_COUNT: Self = Self(1 << 38);
    /// A read that the node runs as a change of the search indexes if it gives a setting another value.
    pub const INDEX_SETTING: Self = Self(1 << 39);
    /// Shows when or how often its key was accessed, which each replica records for itself.
    pub const SHOWS_ACCESS: Self = Self(1 << 40);
    /// Removes what it returns, or hands it out only once. See [`crate::popped_count_max`].
    pub(crate) const POPS: Self = Self(1 << 41);

    /// Whether all of these flags are set.
    pub const fn contains(self, flags: Self) -> bool {
        self.0 & flags.0 == flags.0
    }

    /// The union of both sets of flags.
    pub const fn with(self, flags: Self) -> Self {
        Self(self.0 | flags.0)
    }
}
