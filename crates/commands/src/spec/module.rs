//! Makes rows of the commands of modules.

use module_api::{Command, Module};

use super::{Arity, Flags, Handler, KeySpecFlags, Keys, Reader, Spec, Writer};

/// Where the row of a module's command comes from.
#[derive(Clone, Copy)]
pub struct Origin {
    /// The module.
    pub module: &'static Module,
    pub(super) command: &'static Command,
}

impl Spec {
    pub(crate) fn of_module(module: &'static Module, command: &'static Command) -> Self {
        let count = usize::from(command.arity.unsigned_abs());
        let arity = if command.arity < 0 { Arity::AtLeast(count) } else { Arity::Exactly(count) };
        let keys = match command.keys {
            (0, ..) => Keys::None,
            (first, last, _) if last == first.cast_signed() => Keys::One(first),
            (first, last, step) => Keys::Range { first, last, step },
        };
        // A write may reply with what it has read, so ACL rules demand both permissions.
        const WRITE: &[KeySpecFlags] = &[KeySpecFlags::RW.with(KeySpecFlags::ACCESS).with(KeySpecFlags::UPDATE)];
        let (handler, flags, key_uses) = match command.handler {
            module_api::Handler::Read(read) => (Handler::Read(Reader::Module(read)), Flags::default(), &[][..]),
            module_api::Handler::Write(write) => (Handler::Write(Writer::Module(write)), Flags::default(), WRITE),
            module_api::Handler::Grow(write) => (Handler::Write(Writer::Module(write)), Flags::DENYOOM, WRITE),
            module_api::Handler::Container => (Handler::Container, Flags::default(), &[][..]),
        };
        let (flags, origin) = (flags.with(Flags::MODULE), Some(Origin { module, command }));
        Self { flags, key_uses, origin, ..Self::new(command.name, arity, keys, handler, command.summary) }
    }
}
