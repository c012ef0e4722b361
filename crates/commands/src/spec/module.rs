//! Makes rows of the commands of modules.

use module_api::{Command, Family, Module, Packaging};

use super::{Arity, Flags, Handler, KeySpecFlags, Keys, Propagation, Reader, Spec, Writer};
use crate::NodeCommand;

/// Where the row of a module's command comes from.
#[derive(Clone, Copy)]
pub struct Origin {
    /// The module.
    pub module: &'static Module,
    /// The family within the module.
    pub family: &'static Family,
    pub(crate) command: &'static Command,
}

impl Spec {
    /// Whether the command is a query.
    pub fn is_query(&self) -> bool {
        matches!(self.handler, Handler::Read(Reader::Query(_)))
    }

    /// Whether the command reads a search index. Its result may then differ between replicas.
    pub fn reads_index(&self) -> bool {
        self.is_query() && self.origin.is_some_and(|origin| origin.family.category == "@search")
    }

    /// The name of the module that COMMAND shows for this row.
    pub(crate) fn module_name(&self) -> Option<&'static str> {
        let built_in = self.origin.filter(|_| self.flags.contains(Flags::MODULE)).map(|origin| origin.module.name);
        built_in.or_else(|| self.loaded.map(|loaded| loaded.definition.module.as_str()))
    }

    pub(crate) fn of_module(module: &'static Module, family: &'static Family, command: &'static Command) -> Self {
        let count = usize::from(command.arity.unsigned_abs());
        let arity = if command.arity < 0 { Arity::AtLeast(count) } else { Arity::Exactly(count) };
        let keys = match command.keys {
            module_api::Keys::None => Keys::None,
            module_api::Keys::One(position) => Keys::One(position),
            module_api::Keys::Range(first, last, step) => Keys::Range { first, last, step },
            module_api::Keys::Merge => Keys::Counted { count: 2, also: Some(1) },
        };
        // A write may reply with what it has read, so ACL rules demand both permissions.
        const WRITE: KeySpecFlags = KeySpecFlags::RW.with(KeySpecFlags::ACCESS).with(KeySpecFlags::UPDATE);
        const READ: KeySpecFlags = KeySpecFlags::RO.with(KeySpecFlags::ACCESS);
        let is_core = module.packaging == Packaging::Core;
        let written: &[_] = match keys {
            _ if is_core => &[],
            Keys::Counted { .. } => &[WRITE, READ],
            _ => &[WRITE],
        };
        let (handler, flags, key_uses) = match command.handler {
            module_api::Handler::Read(read) => (Handler::Read(Reader::Module(read)), Flags::default(), &[][..]),
            module_api::Handler::Query(query) => (Handler::Read(Reader::Query(query)), Flags::default(), &[][..]),
            module_api::Handler::Write(write) => (Handler::Write(Writer::Module(write)), Flags::default(), written),
            module_api::Handler::Grow(write) => (Handler::Write(Writer::Module(write)), Flags::DENYOOM, written),
            module_api::Handler::IndexChange => {
                let flags = Flags::WRITES.with(Flags::NOSCRIPT).with(Flags::NO_MULTI);
                (Handler::Node(NodeCommand::IndexChange), flags, &[][..])
            }
            module_api::Handler::IndexSetting(read) => {
                (Handler::Read(Reader::Module(read)), Flags::INDEX_SETTING, &[][..])
            }
            module_api::Handler::Cursor => (Handler::Node(NodeCommand::Cursor), Flags::NOSCRIPT, &[][..]),
            module_api::Handler::Container => (Handler::Container, Flags::default(), &[][..]),
        };
        let flags = if command.is_fast { flags.with(Flags::FAST) } else { flags };
        let flags = if command.is_dangerous { flags.with(Flags::DANGEROUS) } else { flags };
        let flags = if is_core { flags } else { flags.with(Flags::MODULE) };
        let flags = if command.limits_work { flags.with(Flags::LIMITS_WORK) } else { flags };
        let propagation = command.rewrite.map_or(Propagation::Verbatim, Propagation::Rewritten);
        let origin = Some(Origin { module, family, command });
        let row = Self::new(command.name, arity, keys, handler, command.summary);
        let Command { growth, grows_slightly, scans_value, across_shards, .. } = *command;
        Self { flags, key_uses, origin, growth, grows_slightly, scans_value, across_shards, propagation, ..row }
    }
}
