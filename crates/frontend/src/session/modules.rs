//! MODULE LOAD, LOADEX, UPLOAD and UNLOAD.
//!
//! A data type may be removed only while it has no keys. The shards are not locked for that: the keys are counted before
//! the change and after it, and the change is reverted if a client has created one in between.

use std::sync::Arc;

use commands::Spec;
use control::ShardMap;
use proxy::merge::Merge;
use proxy::plan::{self, Plan};
use proxy::queue::Effect;
use raft::Clock;
use resp::{Arguments, ErrorLine, Reply, Value};
use shard::{MODULE_BYTES_MAX, Module, ModuleFile, Modules};
use tokio::sync::oneshot;

use super::{Deferred, Next, Session};
use crate::functions::current_functions;
use crate::modules::{commit, load_error, log_loaded, removed_types};
use crate::service::Service;

const NO_CONFIG: &str = "ERR modules have no directives: pass the values with ARGS";
const UNCONFIRMED: &str = "a shard has not confirmed the change, so it was reverted";

/// A change that a client has asked for.
pub(crate) enum ModuleChange {
    /// The code is still to be read from the path.
    Load(ModuleFile),
    Upload(ModuleFile),
    Unload(String),
}

impl ModuleChange {
    fn parse(arguments: Arguments<'_>) -> Result<Self, ErrorLine> {
        let word = |position| arguments.get(position).unwrap_or_default();
        let file = |code: &[u8], first_argument| ModuleFile {
            path: word(2).to_vec(),
            code: code[..code.len().min(MODULE_BYTES_MAX + 1)].to_vec(),
            arguments: arguments.iter().skip(first_argument).map(<[u8]>::to_vec).collect(),
        };
        match &word(1).to_ascii_uppercase()[..] {
            b"UNLOAD" => Ok(Self::Unload(String::from_utf8_lossy(word(2)).into_owned())),
            b"UPLOAD" => Ok(Self::Upload(file(word(3), 4))),
            b"LOAD" => Ok(Self::Load(file(b"", 3))),
            _ if arguments.len() == 3 || word(3).eq_ignore_ascii_case(b"args") => Ok(Self::Load(file(b"", 4))),
            _ if word(3).eq_ignore_ascii_case(b"config") => Err(NO_CONFIG.into()),
            _ => Err("ERR syntax error".into()),
        }
    }
}

/// Accepts a change, which [`Session::change_modules`] then makes.
pub(super) fn begin(arguments: Arguments<'_>, reply: &mut Reply) -> Next {
    match ModuleChange::parse(arguments) {
        Ok(change) => return Next::Deferred(Deferred::Modules(Box::new(change))),
        Err(why) => reply.error(why),
    }
    Next::Command
}

impl Session {
    pub(super) async fn change_modules(&mut self, change: ModuleChange, reply: &mut Reply) {
        let outcome = match change {
            ModuleChange::Load(file) => self.load_module(file, true).await,
            ModuleChange::Upload(file) => self.load_module(file, false).await,
            ModuleChange::Unload(name) => self.unload_module(&name).await,
        };
        match outcome {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(why),
        }
    }

    async fn load_module(&mut self, file: ModuleFile, reads_path: bool) -> Result<(), ErrorLine> {
        let module = Arc::new(compile(&self.node, file, reads_path).await?);
        if self.forwards_definitions() {
            let words = module.stored().upload_command();
            return value_of(&self.call_shards(&words, plan::without_keys, Effect::Unstored).await).map(drop);
        }
        self.commit_modules(module.name(), |modules| modules.with(&module).map_err(load_error), load_error).await?;
        log_loaded(&module);
        Ok(())
    }

    async fn unload_module(&mut self, name: &str) -> Result<(), ErrorLine> {
        if self.forwards_definitions() {
            let words = [b"MODULE", b"UNLOAD", name.as_bytes()];
            return value_of(&self.call_shards(&words, plan::without_keys, Effect::Unstored).await).map(drop);
        }
        let change = |modules: &Modules| match modules.get(name) {
            Some(_) => Ok(modules.without(name)),
            None if commands::listed_modules().any(|(built_in, _)| built_in == name) => {
                Err(unload_error("it is built in"))
            }
            None => Err(unload_error("no such module with that name")),
        };
        self.commit_modules(name, change, unload_error).await?;
        tracing::info!("Module {name} unloaded");
        Ok(())
    }

    /// Makes a change to the module `name`, and waits until all nodes know it. `refusal` builds an error from its cause.
    async fn commit_modules(
        &mut self,
        name: &str,
        change: impl Fn(&Modules) -> Result<Modules, ErrorLine>,
        refusal: fn(String) -> ErrorLine,
    ) -> Result<(), ErrorLine> {
        let (node, in_cluster) = (Arc::clone(&self.node), self.node.control.cluster().is_some());
        if let Some(why) = self.replica.shard.refusal().filter(|_| !in_cluster) {
            return Err(why.error().into());
        }
        let current = current_functions(&node, &self.replica)?.modules;
        self.check_unused(&removed_types(&current, &change(&current)?), refusal).await?;
        let (earlier, mut next) = commit(&node, change).await?;
        let is_applied = !in_cluster || control::functions_are_everywhere(&node.control, next.version).await;
        let outcome = match removed_types(&earlier, &next.modules) {
            removed if is_applied || removed.is_empty() => self.check_unused(&removed, refusal).await,
            _ => Err(refusal(UNCONFIRMED.to_owned())),
        };
        if let (Err(_), Some(module)) = (&outcome, earlier.get(name)) {
            let reverted = commit(&node, |modules| modules.without(name).with(module).map_err(refusal)).await;
            (_, next) = reverted.map_err(|_| "UNCERTAIN a removed data type may have keys: load its module again")?;
            control::functions_are_everywhere(&node.control, next.version).await;
        }
        control::modules_are_everywhere(&node.control, next.version).await;
        outcome
    }

    /// Fails if any shard has a key of one of these types, or does not answer.
    async fn check_unused(&mut self, types: &[String], refusal: fn(String) -> ErrorLine) -> Result<(), ErrorLine> {
        let on_all =
            |_: &Spec, arguments: Arguments<'_>, map: &ShardMap| Plan::on_all(arguments.raw(), map, Merge::Sum);
        for name in types {
            let reply = self.call_shards(&[b"MODULE-COUNTKEYS", name.as_bytes()], on_all, Effect::None).await;
            if let Value::Integer(count @ 1..) = value_of(&reply)? {
                return Err(refusal(format!(
                    "the data type {name} still has keys: SCAN with TYPE {name} finds {count}"
                )));
            }
        }
        Ok(())
    }
}

/// Reads and compiles a module on a thread of its own.
async fn compile(node: &Service, mut file: ModuleFile, reads_path: bool) -> Result<Module, ErrorLine> {
    let _permit = node.scripts.compiling.acquire().await.expect("the semaphore is never closed");
    let ((done, compiled), read_file, now_ms) = (oneshot::channel(), node.scripts.read_file, node.clock.wall_ms());
    let load = move || {
        if reads_path {
            file.code =
                read_file(&file.path, MODULE_BYTES_MAX + 1).map_err(|why| format!("its file cannot be read: {why}"))?;
        }
        Module::load(file, now_ms)
    };
    // The client may have gone.
    node.scripts
        .threads
        .submit(Box::new(move || Box::pin(async move { drop(done.send(load())) })))
        .map_err(load_error)?;
    compiled.await.map_err(load_error)?.map_err(load_error)
}

fn unload_error(why: impl std::fmt::Display) -> ErrorLine {
    ErrorLine::err(format!("Error unloading module: {why}"))
}

fn value_of(reply: &[u8]) -> Result<Value, ErrorLine> {
    match resp::parse_reply(reply).ok().flatten().expect("the proxy writes one reply").0 {
        Value::Error(line) => Err(ErrorLine::new(String::from_utf8_lossy(&line).into_owned())),
        value => Ok(value),
    }
}
