//! Runs any command other than a write directly on the connection's task, and records it.

use commands::{Flags, Handler, Spec};
use resp::Arguments;

use crate::session::record::stats::passed_ns;
use crate::session::{Deferred, Exchange, Next, ReadAccess, Session, command_kind};

impl Session {
    pub(super) fn execute_and_record(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        let (mark, row) = (exchange.reply.mark(), commands::row_number(spec));
        let start_ns = self.record.stats.start_ns(&self.node, row);
        let next = self.execute(spec, arguments, reading, exchange);
        if next.is_repeated() {
            return next;
        }
        exchange.commands += 1;
        let reply = exchange.reply.since(mark);
        // Do not count a command without a reply here: apply counts a staged read, and `count_waited` counts a blocking
        // command.
        let has_no_reply_yet = matches!(spec.handler, Handler::Read(_) | Handler::Script(_))
            && reply.is_empty()
            && !matches!(
                next,
                Next::Deferred(
                    Deferred::Functions(_) | Deferred::IndexChange(_) | Deferred::Query(_) | Deferred::Read(_)
                )
            );
        match &next {
            _ if has_no_reply_yet => (),
            Next::Deferred(Deferred::Wait(_)) => (),
            Next::Deferred(deferred) => {
                self.record.stats.count_deferred(&self.node, spec, arguments, deferred, start_ns);
                return next;
            }
            _ if command_kind::is_counted_by_proxy(spec) && self.client.is_backend() => (),
            _ => {
                let nanoseconds = start_ns.map(|start_ns| passed_ns(&self.node, start_ns));
                self.record.stats.count_at(&self.node, row, spec, arguments, nanoseconds, reply);
            }
        }
        self.show(spec, arguments);
        next
    }

    fn execute(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        match &spec.handler {
            Handler::Read(_) if spec.flags.contains(Flags::INDEX_SETTING) && self.reconfigures_indexes(arguments) => {
                reading.release();
                if exchange.must_wait() {
                    Next::Replies
                } else {
                    Next::Deferred(Deferred::IndexChange(arguments.raw().to_vec()))
                }
            }
            Handler::Read(_) => self.read(spec, arguments, reading, exchange),
            Handler::Write(_) => unreachable!("it is staged"),
            Handler::Script(command) => self.script_command(*command, spec, arguments, reading, exchange),
            Handler::Session(command) if exchange.must_wait() => {
                reading.release();
                self.hold_or_wait(*command, arguments, exchange)
            }
            _ if exchange.must_wait() => Next::Replies,
            Handler::Cluster(command) => {
                reading.release();
                self.begin_cluster_command(*command, arguments, &mut exchange.reply)
            }
            Handler::Container => unreachable!("a container's name alone is a wrong arity"),
            Handler::Session(command) => {
                reading.release();
                self.session_command(*command, arguments, reading, exchange)
            }
            Handler::Node(command) => {
                reading.release();
                self.node_command(*command, arguments, &mut exchange.reply)
            }
        }
    }
}
