//! Runs a command on the keyspace. These are the entry points for client calls, scripts and EXEC.

use keyspace::{Context, DataError, Keyspace, Loading};
use module_api::{Query, QueryHost};
use resp::{Arguments, Reply};

use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::panics::catch_panic;
use crate::reply_limit::reply_bytes_max;
use crate::spec::{Flags, Handler, Reader, Spec, Writer};

/// Runs a read command. Writes exactly one reply, which is the error if the command fails.
///
/// `spec` must be the row that [`crate::resolve`] returned for these arguments, with a `Handler::Read`.
pub fn run_read(spec: &Spec, keyspace: &Keyspace, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
    let mark = reply.mark();
    finish(read(spec, keyspace, arguments, context, reply), mark, reply);
}

/// Like [`run_read`], unless the command exceeds the context's limit of memory or of steps. Then it writes no reply, can
/// run again with the same context, and returns false.
pub fn try_read(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) -> bool {
    const LIMITS: [DataError; 2] = [DataError::NoMemory, DataError::TooSlow];
    let mark = reply.mark();
    let result = read(spec, keyspace, arguments, context, reply);
    let is_over_limit = match &result {
        Err(CommandError::Data(error)) => LIMITS.contains(error),
        Err(CommandError::Module(error)) => LIMITS.map(module_api::Error::from).contains(error),
        _ => false,
    };
    if is_over_limit {
        reply.rollback(mark);
        context.restart();
    } else {
        finish(result, mark, reply);
    }
    !is_over_limit
}

/// Like [`try_read`], with limits that keep the read within about a millisecond. It waits for no cold value.
pub fn try_brief_read(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &mut Context,
    reply: &mut Reply,
) -> bool {
    const STEPS_MAX: usize = 20_000;
    const BYTES_MAX: usize = 2 << 20;
    let steps_max = std::mem::replace(&mut context.steps_max, STEPS_MAX);
    let working_bytes_max = std::mem::replace(&mut context.working_bytes_max, BYTES_MAX);
    let loading = if spec.flags.contains(Flags::FAST) { Loading::NeverWholeValues } else { Loading::Never };
    let loading = std::mem::replace(&mut context.loading, loading);
    let is_done = try_read(spec, keyspace, arguments, context, reply);
    context.loading = loading;
    context.steps_max = steps_max;
    context.working_bytes_max = working_bytes_max;
    is_done
}

/// Runs a read that is not in the log.
#[inline]
fn read(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    bounded(context, reply, |reply| unless_panicked(|| call_reader(spec, keyspace, arguments, context, reply)))
}

#[inline]
fn unless_panicked(run: impl FnOnce() -> CommandResult) -> CommandResult {
    catch_panic(run).unwrap_or(Err(CommandError::Panicked))
}

#[inline]
fn call_reader(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let Handler::Read(read) = spec.handler else { unreachable!("{} does not read", spec.name) };
    let at = first_argument(spec, arguments);
    let result = match read {
        Reader::Core(read) => return read(keyspace, &mut Args::new(arguments, at), context, reply),
        Reader::Module(read) => read(keyspace, &mut module_api::Args::new(arguments, at), context, reply),
        Reader::Query(query) => {
            let host = crate::query::InPlace { working_bytes_max: context.working_bytes_max };
            crate::query::run(query, keyspace, arguments, context, &host, reply)
        }
    };
    if result == Err(DataError::NoMemory.into()) {
        // Callers learn of a lack of memory from the context.
        _ = context.allocate(usize::MAX);
    }
    result.map_err(CommandError::Module)
}

#[inline]
fn bounded(context: &Context, reply: &mut Reply, read: impl FnOnce(&mut Reply) -> CommandResult) -> CommandResult {
    let result = reply.bounded(reply_bytes_max(context), read);
    if context.is_cut_short.get() {
        return Err(context.check_memory().err().unwrap_or(DataError::TooSlow).into());
    }
    result.unwrap_or(Err(CommandError::ReplyTooLarge))
}

/// Runs a read or write command as part of a log entry. All its changes get the same revision. Writes exactly one
/// reply. If the command fails, the reply is the error and nothing was changed.
///
/// `spec` must be the row that [`crate::resolve`] returned for these arguments, with a `Handler::Write` or
/// `Handler::Read`.
pub fn run_write(spec: &Spec, keyspace: &mut Keyspace, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
    keyspace.begin_command();
    let write = if let Handler::Write(write) = spec.handler {
        context.ignore_missed();
        Some(write)
    } else {
        spec.stores_result.map(Writer::Core)
    };
    let mark = reply.mark();
    let at = first_argument(spec, arguments);
    let result = match write {
        Some(Writer::Core(write)) => write(keyspace, &mut Args::new(arguments, at), context, reply),
        Some(Writer::Module(write)) => {
            write(keyspace, &mut module_api::Args::new(arguments, at), context, reply).map_err(CommandError::Module)
        }
        None => bounded(context, reply, |reply| call_reader(spec, keyspace, arguments, context, reply)),
    };
    finish(result, mark, reply);
    keyspace.end_command(context);
}

/// The position after the command's name, and after its subcommand's name.
fn first_argument(spec: &Spec, arguments: Arguments<'_>) -> usize {
    debug_assert!(spec.arity.accepts(arguments.len()), "resolve checks the arity");
    if spec.container_name().is_some() { 2 } else { 1 }
}

fn finish(result: CommandResult, mark: resp::Mark, reply: &mut Reply) {
    if let Err(error) = result {
        reply.rollback(mark);
        reply.error(error.to_string());
    }
}

/// Like [`run_read`], for a query that `host` may stop.
pub fn run_query(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    host: &dyn QueryHost,
    reply: &mut Reply,
) {
    let mark = reply.mark();
    let run =
        || crate::query::run(query_of(spec), keyspace, arguments, context, host, reply).map_err(CommandError::Module);
    finish(unless_panicked(run), mark, reply);
}

/// Writes the reply to a query from the parts of all shards.
pub fn merge_parts(
    spec: &Spec,
    arguments: Arguments<'_>,
    parts: &[impl AsRef<[u8]>],
    host: &dyn QueryHost,
    reply: &mut Reply,
) {
    let mark = reply.mark();
    let merge = || crate::query::merge(query_of(spec), arguments, parts, host, reply).map_err(CommandError::Module);
    finish(unless_panicked(merge), mark, reply);
}

fn query_of(spec: &Spec) -> &'static Query {
    let Handler::Read(Reader::Query(query)) = spec.handler else { unreachable!("{} is no query", spec.name) };
    query
}
