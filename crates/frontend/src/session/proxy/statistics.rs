//! INFO, SLOWLOG and COMMANDLOG of a proxy client. The leaders run its commands, so the replies include theirs.

use bytes::Bytes;
use commands::{Handler, NodeCommand, ObserveCommand, Spec};
use proxy::info::LocalSections;
use proxy::merge::Merge;
use proxy::plan::Plan;
use proxy::queue::Effect;
use resp::{ArgumentRanges, Arguments, Protocol, Reply, parse_stored};

use crate::session::diagnostics::{SHOWN_DEFAULT, diagnostics_command};
use crate::session::info::info;
use crate::session::{Exchange, Next, Session};

impl Session {
    /// Queues a command. Returns `None` if it needs no leader.
    pub(super) fn forward_statistics(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        if exchange.must_wait() {
            return Some(Next::Replies);
        }
        let plan = self.plan_statistics(spec, arguments)?;
        exchange.commands += 1;
        self.profile.set_last_command(Some(spec));
        exchange.forward_queue.push(spec, plan, Effect::None);
        self.record.stats.count(&self.node, spec, arguments, None, b"");
        self.show(spec, arguments);
        Some(Next::Command)
    }

    /// Runs this node's share of a command, and plans that of the leaders. Returns `None` if it needs no leader.
    pub(super) fn plan_statistics(&self, spec: &Spec, arguments: Arguments<'_>) -> Option<Plan> {
        let shard_map = self.shard_map().filter(|shard_map| !shard_map.shards().is_empty());
        let (request, merge) = match spec.handler {
            Handler::Node(NodeCommand::Info) => return self.plan_info(arguments),
            Handler::Node(NodeCommand::Observe(command)) if shard_map.is_some() => self.plan_log(command, arguments)?,
            _ => return None,
        };
        Some(Plan::on_all(&request, &shard_map?, merge))
    }

    fn plan_info(&self, arguments: Arguments<'_>) -> Option<Plan> {
        let mut reply = Reply::new(Protocol::Resp2);
        info(&self.node, &self.client, &self.replica, self.proxy.is_proxy_client(), arguments, &mut reply);
        let text = String::from_utf8(reply.into_bytes()).ok()?;
        let (_, text) = text.trim_end().split_once("\r\n")?;
        let local = LocalSections { text: format!("{text}\r\n"), run_id: self.node.process.run_id.clone() };
        Some(Plan::on_all(&local.request()?, &self.shard_map()?, Merge::Info(Box::new(local))))
    }

    /// Returns the command for the leaders, and the merge of their replies.
    fn plan_log(&self, command: ObserveCommand, arguments: Arguments<'_>) -> Option<(Vec<u8>, Merge)> {
        use ObserveCommand::{CommandlogGet, CommandlogLen, CommandlogReset, SlowlogGet, SlowlogLen, SlowlogReset};
        let mut request = arguments.raw().to_vec();
        let count_max = match command {
            SlowlogReset | CommandlogReset => return self.run_here(command, &request).map(|_| (request, Merge::First)),
            SlowlogGet | CommandlogGet => {
                let count = arguments.get(2).and_then(keyspace::parse_integer);
                Some(count.map_or(SHOWN_DEFAULT, |count| usize::try_from(count).unwrap_or(usize::MAX)))
            }
            // Only the entries themselves show that a node has replied for several shards.
            SlowlogLen | CommandlogLen => {
                let words = [arguments.get(0)?, b"GET", b"-1"].into_iter().chain(arguments.get(2));
                request.clear();
                resp::write_command(&mut request, Vec::from_iter(words));
                None
            }
            _ => return None,
        };
        let get = if matches!(command, SlowlogGet | SlowlogLen) { SlowlogGet } else { CommandlogGet };
        let local = self.run_here(get, &request)?;
        Some((request, Merge::CommandLog { local, count_max }))
    }

    /// Returns the reply, unless that is an error.
    fn run_here(&self, command: ObserveCommand, raw: &[u8]) -> Option<Bytes> {
        let mut ranges = ArgumentRanges::default();
        let mut reply = Reply::new(Protocol::Resp2);
        diagnostics_command(&self.node, &self.routing, command, parse_stored(raw, &mut ranges).ok()?, &mut reply);
        Some(Bytes::from(reply.into_bytes())).filter(|reply| !reply.starts_with(b"-"))
    }
}
