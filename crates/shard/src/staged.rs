//! The commands that a connection has collected for the open batch.

use commands::ModuleTable;
use resp::{ArgumentRanges, Protocol};
use slot::Slot;

use crate::entry::keys::visit_item_keys;
use crate::entry::{self, CommandHead, EntryKind, Shortage};
use crate::exactly_once::{RequestId, RequestTag};
use crate::op::{BATCH_BYTES_MAX, Op, RUN_OPS_MAX, Slots, WIDE_BATCH_BYTES_MAX, offset};
use crate::transaction::visit_keys;

/// The commands that a connection collects from one socket read, so that it takes the shard's lock only once.
#[derive(Default)]
pub struct Staged {
    pub(crate) items: Vec<u8>,
    pub(crate) item_count: u32,
    /// How many of the items are plain writes.
    pub(crate) plain_count: u32,
    pub(crate) reads: Vec<u8>,
    pub(crate) ops: Vec<Op>,
    /// The kind of entry that the commands need. Settings, functions and ACL users each have their own kind.
    pub(crate) kind: EntryKind,
    /// Whether any command runs or manages scripts, which needs a newer entry format.
    pub(crate) has_scripts: bool,
    /// Whether the commands carry ACL users or ACL rules, which need an even newer entry format.
    pub(crate) has_users: bool,
    /// Whether the result of any command may depend on the version of the command semantics.
    pub(crate) depends_on_semantics: bool,
    /// Whether any item belongs to a request of a proxy.
    pub(crate) has_requests: bool,
    /// Whether any item is a step of a transaction across shards.
    pub(crate) has_steps: bool,
    /// Whether any item closes a request.
    pub(crate) has_closes: bool,
    /// Whether the leader must evaluate the commands before it logs them.
    pub(crate) needs_evaluation: bool,
    /// On a backend connection: the request with an id whose commands are being run.
    request: Option<StagedRequest>,
    /// CLIENT NO-TOUCH: the commands do not count as accesses of their keys on this node.
    pub no_touch: bool,
    /// CLIENT TRACKING: the keys that the commands read are tracked for the client.
    pub is_tracked: bool,
    /// The client's limit for the replies to these commands, once it is set.
    pub reply_bytes_max: Option<usize>,
}

/// The progress of a proxy's request on its backend connection.
struct StagedRequest {
    /// The tag of the next logged command.
    tag: RequestTag,
    /// A command of the request has a reply that is not in the log.
    has_gap: bool,
}

impl Staged {
    /// Sets the request to which the next commands belong; `None` for commands without a request id.
    pub fn begin_request(&mut self, id: Option<RequestId>, protocol: Protocol) {
        assert!(self.is_empty(), "a backend connection gets a request when the last one has its replies");
        let tag = |id| RequestTag { id, protocol, index: 0, may_block: false };
        self.request = id.map(|id| StagedRequest { tag: tag(id), has_gap: false });
    }

    /// Records that a command has a reply that is not in the log. No later write of its request may be staged.
    pub fn record_unlogged_reply(&mut self) {
        self.request.iter_mut().for_each(|request| request.has_gap = true);
    }

    /// Whether this is a step of a transaction across shards.
    pub const fn is_step(&self) -> bool {
        self.has_steps
    }

    /// Whether the next write must wait for a new request, because an earlier reply is not in the log.
    pub fn needs_new_request(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.has_gap)
    }

    /// Whether every replica will store the reply to the next logged command.
    pub fn stores_replies(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !request.has_gap)
    }

    /// Appends the tag of the next command or transaction, if it belongs to a request.
    fn put_tag(&mut self, may_block: bool) {
        let Some(request) = &mut self.request else { return };
        assert!(!request.has_gap, "the logged commands are a prefix of their request");
        let tag = RequestTag { may_block, ..request.tag };
        request.tag = request.tag.next();
        match std::mem::replace(&mut self.has_requests, true) {
            true => entry::put_next_tag(self.items()),
            false => entry::put_tag(self.items(), tag),
        }
    }

    /// Stages an item that closes a request.
    pub(crate) fn close_request(&mut self, id: RequestId) {
        entry::put_close(self.items(), id);
        self.has_closes = true;
        self.has_requests = true;
        self.item_count += 1;
        self.ops.push(Op::Item);
    }

    /// Stages an encoded step of a transaction across shards.
    pub(crate) fn step(&mut self, step: &[u8]) {
        self.put_tag(false);
        entry::put_step(self.items(), step);
        self.has_steps = true;
        self.item_count += 1;
        self.ops.push(Op::Item);
    }

    /// Stages an item that apply has deferred. `op` is what the item was in its batch.
    pub(crate) fn deferred_item(&mut self, op: Op, tag: Option<RequestTag>, item: &[u8]) {
        tag.into_iter().for_each(|tag| entry::put_tag(self.items(), tag));
        self.items().extend_from_slice(item);
        self.has_requests |= tag.is_some();
        self.item_count += 1;
        self.ops.push(op);
    }

    /// Takes back the commands that apply has returned, to submit them again.
    pub fn take_back(&mut self, returned: Self) {
        assert!(self.is_empty(), "a connection stages nothing while replies are outstanding");
        *self = Self { request: self.request.take(), ..returned };
    }

    /// Calls `visit` for each key that the commands declare, and with `None` for a command that may use any key.
    pub(crate) fn visit_keys(&self, modules: &ModuleTable, visit: &mut impl FnMut(Option<&[u8]>)) {
        if self.kind != EntryKind::Commands {
            return;
        }
        let items = self.items.get(entry::HEADER_BYTES..).unwrap_or_default();
        let (mut ranges, mut read_ranges) = (ArgumentRanges::default(), ArgumentRanges::default());
        let mut reader = entry::Reader::of_items(items, &mut ranges);
        for op in &self.ops {
            let Op::Read { start, end, .. } = *op else {
                visit_item_keys(&mut reader, modules, visit).expect("it was just written");
                continue;
            };
            let read = resp::parse_stored(&self.reads[start as usize..end as usize], &mut read_ranges);
            let read = read.expect("it was just written");
            commands::resolve(read).into_iter().for_each(|spec| visit_keys(spec, read, visit));
        }
    }

    /// Whether nothing is staged.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// How many commands are staged. Each gets one reply.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether `more` bytes still fit.
    pub fn has_capacity(&self, more: usize) -> bool {
        self.ops.is_empty()
            || (self.ops.len() < RUN_OPS_MAX && self.items.len() + self.reads.len() + more <= WIDE_BATCH_BYTES_MAX)
    }

    /// Whether any staged command goes into the log.
    pub(crate) fn changes_data(&self) -> bool {
        self.kind == EntryKind::Commands && self.item_count > 0
    }

    /// Whether any command uses a slot for which `is_one` is true.
    pub(crate) fn is_about(&self, is_one: impl Fn(Slot) -> bool) -> bool {
        let items = self.items.get(entry::HEADER_BYTES..).filter(|_| self.kind == EntryKind::Commands);
        let (mut slots, mut ranges) = (Slots::new(items.unwrap_or_default(), &self.reads), ArgumentRanges::default());
        self.ops.iter().any(|op| slots.of(*op, &mut ranges).is_some_and(&is_one))
    }

    /// The total length of the staged commands that go into the log.
    pub fn item_bytes(&self) -> usize {
        self.items.len()
    }

    /// Stages a command that goes into the log.
    pub fn write(&mut self, database: u8, raw: &[u8]) {
        self.put_tag(false);
        self.write_with(CommandHead::of(database), raw);
    }

    /// Has the leader evaluate the staged commands before it logs them.
    pub const fn require_evaluation(&mut self) {
        self.needs_evaluation = true;
    }

    /// Stages a read that goes into the log. Unlike a write, it may follow a reply that is not in the log.
    pub fn logged_read(&mut self, database: u8, raw: &[u8]) {
        if self.stores_replies() {
            self.put_tag(false);
        }
        self.write_with(CommandHead::of(database), raw);
    }

    /// Stages a command that runs or manages scripts. `by_hash` marks an EVAL that carries only the hash of a cached
    /// script, instead of its body. `has_rules` means that [`crate::CallerRules`] follow the arguments. `shortage` says
    /// whether the disk or memory is too full for the script to add data.
    pub fn write_script(&mut self, database: u8, raw: &[u8], by_hash: bool, has_rules: bool, shortage: Shortage) {
        self.put_tag(false);
        self.write_with(CommandHead { database, by_hash, has_rules, shortage }, raw);
        (self.has_scripts, self.depends_on_semantics) = (true, true);
        self.require_evaluation();
        self.has_users |= has_rules;
    }

    /// Like [`Self::write`], for a command of [`commands::is_plain_write`].
    pub fn plain_write(&mut self, database: u8, raw: &[u8]) {
        self.put_tag(false);
        self.put_command(CommandHead::of(database), raw);
        self.plain_count += 1;
    }

    fn write_with(&mut self, head: CommandHead, raw: &[u8]) {
        self.depends_on_semantics |= commands::depends_on_semantics(raw);
        self.put_command(head, raw);
    }

    fn put_command(&mut self, head: CommandHead, raw: &[u8]) {
        entry::put_command(self.items(), head, raw);
        self.item_count += 1;
        self.ops.push(Op::Item);
    }

    /// Stages a command that blocks its client if it finds nothing. Nothing else may be staged with it.
    pub fn write_or_block(&mut self, database: u8, raw: &[u8]) {
        assert!(self.is_empty(), "a blocking command is a run of its own");
        self.put_tag(true);
        self.write_with(CommandHead::of(database), raw);
        self.ops[0] = Op::MayBlock;
    }

    /// Stages a piggybacked read: a read that follows a write of its connection. It runs with the batch but is not
    /// logged.
    pub fn read(&mut self, database: u8, raw: &[u8]) {
        self.record_unlogged_reply();
        let start = offset(self.reads.len());
        self.reads.extend_from_slice(raw);
        self.ops.push(Op::Read { database, start, end: offset(self.reads.len()) });
    }

    /// Starts a transaction; `commands` calls of [`Self::transaction_command`] follow.
    pub fn transaction(&mut self, preconditions: &[entry::Precondition], commands: u32) {
        self.put_tag(false);
        entry::put_transaction(self.items(), preconditions, commands);
        self.item_count += 1;
        self.ops.push(Op::Item);
    }

    /// Stages the next command of a transaction.
    pub fn transaction_command(&mut self, database: u8, raw: &[u8]) {
        entry::put_transaction_command(&mut self.items, CommandHead::of(database), raw);
        self.depends_on_semantics |= commands::depends_on_semantics(raw);
    }

    /// Like [`Self::transaction_command`], for a command that runs or manages scripts.
    pub fn transaction_script(&mut self, database: u8, raw: &[u8], has_rules: bool, shortage: Shortage) {
        let head = CommandHead { database, by_hash: false, has_rules, shortage };
        entry::put_transaction_command(&mut self.items, head, raw);
        (self.has_scripts, self.depends_on_semantics) = (true, true);
        self.require_evaluation();
        self.has_users |= has_rules;
    }

    /// Stages settings of the shard. Nothing else may be staged with them.
    pub fn settings(&mut self, pairs: &[(&'static str, String)]) {
        assert!(self.is_empty(), "settings make an entry of their own");
        for (name, value) in pairs {
            resp::write_command(self.items(), [name.as_bytes(), value.as_bytes()]);
            self.item_count += 1;
        }
        self.ops.push(Op::Item);
        self.kind = EntryKind::Settings;
    }

    /// Stages a replacement of all function libraries. Nothing else may be staged with it. The reply is OK, or
    /// [`crate::FUNCTIONS_CHANGED`] if the shard already has this version.
    pub fn functions(&mut self, version: u64, payload: &[u8]) {
        self.versioned(EntryKind::Functions, version, payload);
        self.has_scripts = true;
    }

    /// Stages a replacement of all ACL users. Nothing else may be staged with it. The reply is OK, or
    /// [`crate::USERS_CHANGED`] if the shard already has this version.
    pub fn users(&mut self, version: u64, payload: &[u8]) {
        self.versioned(EntryKind::Users, version, payload);
        self.has_users = true;
    }

    fn versioned(&mut self, kind: EntryKind, version: u64, payload: &[u8]) {
        assert!(self.is_empty(), "they make an entry of their own");
        resp::write_command(self.items(), [version.to_string().as_bytes(), payload]);
        self.item_count += 1;
        self.ops.push(Op::Item);
        self.kind = kind;
    }

    /// Returns the buffer of the commands that go into the log. The buffer begins with space for the entry header, so a
    /// large buffer can become an entry without being copied.
    fn items(&mut self) -> &mut Vec<u8> {
        if self.items.is_empty() {
            entry::begin(&mut self.items);
        }
        &mut self.items
    }

    /// Discards the staged commands. `refuse` writes the reply to each, given its slot, because the reply may be a
    /// redirect.
    pub fn fail(&mut self, mut refuse: impl FnMut(Option<Slot>)) {
        let items = self.items.get(entry::HEADER_BYTES..).filter(|_| self.kind == EntryKind::Commands);
        let items = items.unwrap_or_default();
        let mut slots = Slots::new(items, &self.reads);
        let mut ranges = ArgumentRanges::default();
        for op in &self.ops {
            refuse(slots.of(*op, &mut ranges));
        }
        self.clear();
    }

    pub(crate) fn clear(&mut self) {
        self.items.clear();
        self.reads.clear();
        self.ops.clear();
        self.item_count = 0;
        self.reply_bytes_max = None;
        self.has_closes = false;
        self.needs_evaluation = false;
        (self.kind, self.is_tracked, self.has_steps) = (EntryKind::Commands, false, false);
        (self.has_scripts, self.has_users, self.depends_on_semantics, self.has_requests) = (false, false, false, false);
        // Shrink the buffers, so that one huge command does not pin memory for the life of the connection.
        self.plain_count = 0;
        self.items.shrink_to(BATCH_BYTES_MAX);
        self.reads.shrink_to(BATCH_BYTES_MAX);
    }
}
