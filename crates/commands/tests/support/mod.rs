//! A client that calls commands directly on a keyspace, without a server.

use commands::{Context, Fieldsets, Flags, Handler, NodeCommand, SessionCommand, resolve, run_read, run_write};
use keyspace::{Keyspace, Settings};
use resp::{ArgumentRanges, Protocol, Reply, Value, parse_reply, parse_stored, write_command};
use search::{Catalog, IndexWork};

pub(crate) struct Client {
    pub(crate) keyspace: Keyspace,
    pub(crate) now_ms: u64,
    pub(crate) database: usize,
    pub(crate) protocol: Protocol,
    pub(crate) semantics: keyspace::Semantics,
    /// The keys that reads did not find, if misses are reported.
    pub(crate) missed: Vec<Box<[u8]>>,
    /// The most steps of background work that search indexes get after each command.
    pub(crate) index_steps: usize,
    catalog: Catalog,
    skipped_scans: search::SkippedScans,
    fieldsets: Fieldsets,
    seed: u64,
}

impl Client {
    pub(crate) fn new(settings: Settings) -> Self {
        let keyspace = Keyspace::new(settings);
        Self {
            keyspace,
            now_ms: 1_700_000_000_000,
            database: 0,
            protocol: Protocol::Resp2,
            semantics: keyspace::Semantics::V3,
            missed: Vec::new(),
            index_steps: usize::MAX,
            catalog: Catalog::default(),
            skipped_scans: search::SkippedScans::default(),
            fieldsets: Fieldsets::default(),
            seed: 0,
        }
    }

    /// Runs one command, as a log entry of its own or as a read. Of the session and node commands it supports only
    /// SELECT, HIMPORT and those that change search indexes.
    pub(crate) fn call(&mut self, words: &[Vec<u8>]) -> Value {
        let reply = self.call_with(words, Reply::new(self.protocol));
        let (value, length) = parse_reply(reply.as_bytes()).expect("a well-formed reply").expect("a whole reply");
        assert_eq!(length, reply.len(), "one reply to {}", words[0].escape_ascii());
        value
    }

    /// Like [`Self::call`], with this encoder.
    pub(crate) fn call_with(&mut self, words: &[Vec<u8>], mut reply: Reply) -> Reply {
        let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
        write_command(&mut bytes, words.iter().map(Vec::as_slice));
        let arguments = parse_stored(&bytes, &mut ranges).expect("just written");
        if arguments.name().eq_ignore_ascii_case(b"select") {
            self.database = String::from_utf8_lossy(&words[1]).parse().expect("the script names a database");
            reply.ok();
            return reply;
        }
        self.seed += 1;
        let mut context = Context::of_entry(self.database, self.now_ms, self.seed);
        context.semantics = self.semantics;
        match resolve(arguments) {
            Err(error) => reply.error(error.to_string()),
            Ok(spec) => match self.handler_of(spec, arguments) {
                Handler::Read(_) => {
                    run_read(spec, &self.keyspace, arguments, &context, &mut reply);
                    let missed = context.take_missed();
                    if !context.stores_result.get() {
                        self.missed.extend(missed);
                    } else {
                        reply.clear();
                        run_write(spec, &mut self.keyspace, arguments, &context, &mut reply);
                    }
                }
                Handler::Session(SessionCommand::Fieldsets(command)) => {
                    self.fieldsets.run(command, arguments, &mut reply)
                }
                Handler::Write(_) => {
                    self.keyspace.remove_expired(self.now_ms, 100);
                    let (mut log_form, mut ranges) = (Vec::new(), ArgumentRanges::new());
                    let mut arguments = arguments;
                    if spec.flags.contains(Flags::OF_SESSION) {
                        self.fieldsets.put_log_form(arguments, &mut log_form);
                        arguments = parse_stored(&log_form, &mut ranges).expect("just written");
                    }
                    run_write(spec, &mut self.keyspace, arguments, &context, &mut reply);
                }
                Handler::Node(NodeCommand::IndexChange) => match self.catalog.changed_by_client(arguments) {
                    Ok(catalog) => {
                        self.skipped_scans.follow(&catalog, self.keyspace.revision());
                        search::define_indexes(&mut self.keyspace, &catalog, &self.skipped_scans);
                        catalog.write_reply(&self.catalog, arguments, &mut reply);
                        self.catalog = catalog;
                    }
                    Err(error) => reply.error(error.to_string()),
                },
                _ => panic!("{} is not about data", spec.name),
            },
        }
        for _ in 0..self.index_steps {
            let Some(work) = IndexWork::plan(&self.keyspace) else { break };
            work.apply(&mut self.keyspace);
        }
        reply
    }

    fn handler_of(&self, spec: &commands::Spec, arguments: resp::Arguments<'_>) -> Handler {
        let is_change = spec.flags.contains(Flags::INDEX_SETTING) && self.catalog.is_reconfigured_by(arguments);
        if is_change { Handler::Node(NodeCommand::IndexChange) } else { spec.handler }
    }
}
