//! Commands about other clients: CLIENT LIST, KILL, PAUSE and UNPAUSE.

use std::time::Duration;

use raft::Clock;
use resp::{Arguments, ErrorLine, Reply};

use super::filter::ClientFilter;
use crate::service::Service;
use crate::session::{Next, Session};

impl Session {
    pub(crate) fn client_list(&self, arguments: Arguments<'_>, reply: &mut Reply) {
        self.publish_summary();
        let filter = match client_filter(&self.node, self.context.open_databases(), arguments) {
            Ok(filter) => filter,
            Err(error) => return reply.error(error),
        };
        let now_ms = self.node.clock.wall_ms();
        let mut lines = String::new();
        for client in self.node.clients.all() {
            if filter.accepts(&client, self.client.id, now_ms) {
                client.line(now_ms, &mut lines);
            }
        }
        reply.verbatim(b"txt", lines);
    }

    /// CLIENT KILL. The form with only an address replies OK; the form with filters replies the number of killed
    /// clients.
    pub(crate) fn client_kill(&self, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        self.publish_summary();
        let alone = arguments.get(2).filter(|_| arguments.len() == 3);
        let filter = match alone {
            Some(address) => ClientFilter::of_address(address),
            None => match client_filter(&self.node, self.context.open_databases(), arguments) {
                Ok(filter) => filter.without_me(),
                Err(error) => {
                    reply.error(error);
                    return Next::Command;
                }
            },
        };
        let now_ms = self.node.clock.wall_ms();
        let (mut killed, mut me) = (0, false);
        for client in self.node.clients.all() {
            if filter.accepts(&client, self.client.id, now_ms) {
                killed += 1;
                // A client that kills itself gets its reply first.
                if client.id == self.client.id {
                    me = true;
                } else {
                    self.node.kill(&client);
                }
            }
        }
        match alone {
            Some(_) if killed == 0 => reply.error("ERR No such client"),
            Some(_) => reply.ok(),
            None => reply.count(killed),
        }
        if me { Next::Close } else { Next::Command }
    }
}

fn client_filter(node: &Service, databases: u32, arguments: Arguments<'_>) -> Result<ClientFilter, ErrorLine> {
    let filter = ClientFilter::parse(arguments, databases)?;
    let users = node.config.users();
    if let Some(name) = filter.users().find(|name| users.find(name).is_none()) {
        return Err(ErrorLine::err(format!("No such user '{}'", String::from_utf8_lossy(name))));
    }
    Ok(filter)
}

pub(crate) fn client_pause(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) {
    let all = match arguments.get(3).filter(|_| arguments.len() == 4) {
        None => true,
        Some(mode) if mode.eq_ignore_ascii_case(b"write") => false,
        Some(mode) if mode.eq_ignore_ascii_case(b"all") => true,
        Some(_) => return reply.error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
    };
    let Some(timeout_ms) = arguments.get(2).and_then(keyspace::parse_integer) else {
        return reply.error("ERR timeout is not an integer or out of range");
    };
    match u64::try_from(timeout_ms) {
        Ok(timeout_ms) => {
            node.pause.begin(&node.clock, Duration::from_millis(timeout_ms), all);
            reply.ok();
        }
        Err(_) => reply.error("ERR timeout is negative"),
    }
}

pub(crate) fn client_unpause(node: &Service, reply: &mut Reply) {
    node.pause.end();
    reply.ok();
}
