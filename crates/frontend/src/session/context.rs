//! The session state that a client's commands on data run with: the selected database, CLIENT NO-TOUCH, the fieldsets
//! of HIMPORT and the random seed.

use std::sync::Arc;

use commands::{Fieldsets, Renames};
use keyspace::DATABASE_COUNT;
use resp::{Arguments, Reply};

use crate::client::registry::Client;
use crate::service::Service;

/// The settings of a session that its commands on data depend on.
pub(crate) struct CommandContext {
    database: usize,
    /// How many databases the client may use.
    open_databases: u32,
    /// The names by which the client calls commands. They change only on a proxy-only node.
    pub(crate) renames: Arc<Renames>,
    /// CLIENT NO-TOUCH: the client's commands do not count as accesses to keys.
    no_touch: bool,
    /// The client's fieldsets, which HIMPORT uses.
    pub(super) fieldsets: Fieldsets,
    /// The seed for the random choices of the client's reads.
    seed: u64,
}

impl CommandContext {
    pub(super) fn new(open_databases: u32, renames: Arc<Renames>, seed: u64) -> Self {
        Self { database: 0, open_databases, renames, no_touch: false, fieldsets: Fieldsets::default(), seed }
    }

    pub(crate) fn database(&self) -> usize {
        self.database
    }

    /// The selected database as a byte, which is how log entries encode it.
    pub(crate) fn database_byte(&self) -> u8 {
        u8::try_from(self.database).expect("there are 16 databases")
    }

    pub(super) fn set_database(&mut self, database: usize) {
        self.database = database;
    }

    pub(super) fn open_databases(&self) -> u32 {
        self.open_databases
    }

    pub(super) fn set_open_databases(&mut self, open_databases: u32) {
        self.open_databases = open_databases;
    }

    pub(crate) fn is_no_touch(&self) -> bool {
        self.no_touch
    }

    pub(super) fn set_no_touch(&mut self, no_touch: bool) {
        self.no_touch = no_touch;
    }

    /// Returns a new random seed for the reads of one call of `Connection::advance`.
    pub(crate) fn next_seed(&mut self) -> u64 {
        // A Weyl sequence with the finalizer of SplitMix64, so that the seeds of consecutive calls are unrelated.
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        keyspace::Random::new(self.seed).bits()
    }

    /// Restores the defaults, for RESET.
    pub(super) fn reset(&mut self) {
        self.fieldsets.clear();
        (self.database, self.no_touch) = (0, false);
    }

    pub(crate) fn select(
        &mut self,
        node: &Service,
        is_proxy_client: bool,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) {
        let is_cluster_client = node.control.cluster().is_some() && !is_proxy_client;
        let index = arguments.get(1).unwrap_or_default();
        let databases = self.open_databases;
        match selected(arguments, databases) {
            None if databases == 1 && selected(arguments, u32::MAX).is_some() && is_cluster_client => {
                reply.error("ERR SELECT is not allowed in cluster mode");
            }
            Some(database) => {
                self.set_database(database);
                reply.ok();
            }
            None => reply.error(match keyspace::parse_integer(index).map(i32::try_from) {
                None => "ERR value is not an integer or out of range",
                Some(Err(_)) => "ERR value is out of range, value must between -2147483648 and 2147483647",
                Some(Ok(_)) => "ERR DB index is out of range",
            }),
        }
    }
}

/// How many databases a new client may use.
pub(super) fn database_count(node: &Service, client: &Client, is_proxy_client: bool) -> u32 {
    match node.config.current() {
        // The node of the proxy client has applied its own limit.
        _ if client.is_backend() => u32::try_from(DATABASE_COUNT).expect("there are 16 databases"),
        settings if is_proxy_client => settings.databases,
        settings => settings.database_count(),
    }
}

/// The database that SELECT asks for, if it exists.
pub(super) fn selected(arguments: Arguments<'_>, databases: u32) -> Option<usize> {
    let index = keyspace::parse_integer(arguments.get(1)?)?;
    usize::try_from(index).ok().filter(|&index| index < DATABASE_COUNT.min(databases as usize))
}
