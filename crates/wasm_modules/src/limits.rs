//! The limits of a module, and the costs of the host's work. All of them are part of the log's format.

/// The largest WebAssembly file.
pub const CODE_BYTES_MAX: usize = 8 << 20;
/// The fuel of one command, or of all module commands of one script. An instruction costs about one unit.
pub const FUEL_MAX: u64 = 1_000_000_000;
/// The fuel of `RedisModule_OnLoad`.
pub(crate) const LOAD_FUEL_MAX: u64 = 50_000_000;
/// The host is polled each time that this much fuel is spent.
pub(crate) const FUEL_PER_POLL: u64 = 200_000;
/// The fuel of any host function, besides one unit for each byte that the module passes or gets.
pub(crate) const IMPORT_FUEL: u64 = 30;
/// The further fuel of a command that the module calls.
pub(crate) const CALL_FUEL: u64 = 500;

/// The memory of a running command.
pub(crate) const MEMORY_BYTES_MAX: usize = 256 << 20;
/// The memory after `RedisModule_OnLoad`, which every command has to restore.
pub(crate) const IMAGE_BYTES_MAX: usize = 16 << 20;
/// Nested calls of C functions.
pub(crate) const FRAMES_MAX: usize = 10_000;
/// The parameters and local variables of all those calls.
pub(crate) const VALUE_STACK_BYTES_MAX: usize = 8 << 20;
/// The local variables of one function. A call clears them without spending fuel.
pub(crate) const LOCALS_MAX: u64 = 4096;
/// Function pointers.
pub(crate) const TABLE_ELEMENTS_MAX: usize = 20_000;

/// The reply to the client, and each command that the module calls.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// Nested aggregates in a reply.
pub(crate) const REPLY_DEPTH_MAX: usize = 32;
/// The lines that one command logs. Later lines are dropped.
pub(crate) const LOG_LINES_MAX: usize = 100;
/// Longer log lines and causes of failure are cut.
pub(crate) const LINE_BYTES_MAX: usize = 1024;

/// The commands of one module.
pub(crate) const COMMANDS_MAX: usize = 256;
/// The data types of one module.
pub(crate) const TYPES_MAX: usize = 64;
/// The path and the arguments of one module, which HELLO repeats. Each counts one byte more than its length.
pub(crate) const ARGUMENTS_BYTES_MAX: usize = 64 << 10;
/// The modules of a cluster.
pub(crate) const MODULES_MAX: usize = 64;
