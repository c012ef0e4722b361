//! The commands that change the definitions of search indexes, as far as the session handles them.
//! `connection/indexes.rs` makes the changes.

use commands::{DatabaseUse, Spec};
use proxy::connections::BackendLinks;
use proxy::plan::{self, Part, Plan};
use proxy::queue::{Effect, ForwardQueue, QueuedTransaction};
use proxy::watch::Watch;
use resp::{Arguments, Protocol, Reply};
use slot::Slot;

use super::{Deferred, Next, Session};
use crate::functions::current_functions;

impl Session {
    /// Accepts FT.CREATE and the like.
    pub(super) fn begin_index_change(&self, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        if self.context.database() != 0 {
            reply.error("Cannot create index on db != 0");
            return Next::Command;
        }
        Next::Deferred(Deferred::IndexChange(arguments.raw().to_vec()))
    }

    /// Whether FT.CONFIG SET would change a setting.
    pub(super) fn reconfigures_indexes(&self, arguments: Arguments<'_>) -> bool {
        current_functions(&self.node, &self.replica).is_ok_and(|all| all.indexes.is_reconfigured_by(arguments))
    }

    /// Whether a command is a FLUSHALL or a FLUSHDB after which indexes may have to be dropped, as in Redis.
    pub(super) fn flushes_indexes(&self, spec: &Spec) -> bool {
        let has_indexes =
            || current_functions(&self.node, &self.replica).is_ok_and(|all| all.indexes.names().len() > 0);
        spec.flushes()
            && (spec.database_use == DatabaseUse::FlushAll || self.context.database() == 0)
            && !self.multi.is_open()
            && !self.client.is_backend()
            && (self.forwards_definitions() || has_indexes())
    }

    /// Whether another node changes the indexes and the modules for this client: the leader of the only shard, or a member.
    pub(crate) fn forwards_definitions(&self) -> bool {
        self.proxy.is_proxy_client() && self.node.control.cluster().is_none()
    }

    /// Runs a command of this node's own on the leaders of the shards, and returns its reply in RESP2. The command runs
    /// in database 0, which has the documents of all indexes.
    pub(crate) async fn call_shards(
        &mut self,
        words: &[&[u8]],
        plan: fn(&Spec, Arguments<'_>, &control::ShardMap) -> Plan,
        effect: Effect,
    ) -> Vec<u8> {
        let Some(shard_map) = self.shard_map() else { return format!("-{}\r\n", adapters::DOWN).into_bytes() };
        let (mut raw, mut ranges, mut queue) = (Vec::new(), resp::ArgumentRanges::default(), ForwardQueue::default());
        resp::write_command(&mut raw, words.to_vec());
        let arguments = resp::parse_stored(&raw, &mut ranges).expect("just written");
        let spec = commands::resolve(arguments).expect("the caller has a valid command");
        queue.push(spec, plan(spec, arguments, &shard_map), effect);
        self.forward_own(queue).await
    }

    /// Records the state of keys in database 0, for [`Self::delete_unless_changed`]. `Err` has the reply.
    pub(crate) async fn watch_on_shards(&mut self, keys: &[&[u8]]) -> Result<Watch, Vec<u8>> {
        let plan = |spec: &Spec, arguments: Arguments<'_>, map: &_| plan::plan(spec, arguments, map, true);
        let reply = self.call_shards(&[&[&b"WATCH"[..]], keys].concat(), plan, Effect::None).await;
        let watch = self.proxy.links.as_mut().and_then(|links| links.watch.take());
        let mut watch = watch.filter(|_| reply.starts_with(b"+")).ok_or(reply)?;
        watch.slots.extend(keys.iter().copied().map(Slot::of_key));
        Ok(watch)
    }

    /// Deletes all watched keys in a transaction, and returns the reply to EXEC: null if one of them has changed.
    pub(crate) async fn delete_unless_changed(&mut self, watch: Watch) -> Vec<u8> {
        let Some(shard_map) = self.shard_map() else { return format!("-{}\r\n", adapters::DOWN).into_bytes() };
        let mut raw = Vec::new();
        resp::write_command(&mut raw, [&b"MULTI"[..]]);
        resp::write_command(&mut raw, [&b"DEL"[..]].into_iter().chain(watch.key_names()).collect::<Vec<_>>());
        resp::write_command(&mut raw, [&b"EXEC"[..]]);
        let mut transaction = QueuedTransaction {
            slots: Vec::new(),
            watch: Some(watch),
            selects: false,
            runs_script: false,
            needs_coordinator: false,
        };
        let to = match transaction.destination(&shard_map, Protocol::Resp2) {
            Ok(to) => to,
            Err(reply) => return reply.to_vec(),
        };
        let exec = commands::lookup(b"EXEC").expect("it has a row");
        let mut queue = ForwardQueue::default();
        queue.push_transaction(exec, Part { raw, to, replies: 3 }, Effect::Stored, transaction);
        self.forward_own(queue).await
    }

    async fn forward_own(&mut self, queue: ForwardQueue) -> Vec<u8> {
        self.proxy.links.get_or_insert_with(|| Box::new(BackendLinks::new(&self.node.proxy, self.client.id)));
        let (mut forwarder, mut reply) = (self.begin_forwarding(queue, Protocol::Resp2), Reply::new(Protocol::Resp2));
        forwarder.client_context.database = 0;
        forwarder.run(0, &mut reply).await;
        self.proxy.end_forwarding(forwarder);
        reply.into_bytes()
    }
}
