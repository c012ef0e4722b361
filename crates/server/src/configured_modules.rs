//! The modules of `loadmodule` lines. A module is replicated state, so the node proposes it, which needs a majority.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use node::Node;
use node::config::Settings;
use raft::Clock;
use wasm_modules::{CODE_BYTES_MAX, Module, ModuleFile, Modules};

use crate::process::clock::SystemClock;
use crate::process::files::read_at_most;
use crate::process::systemd::BadConfiguration;

/// How long clients wait for the modules at the start.
const START_WAITS: Duration = Duration::from_secs(5);
/// The pause between two attempts during the start, and after it.
const RETRY_AT_START: Duration = Duration::from_millis(20);
const RETRY_LATER: Duration = Duration::from_secs(1);

/// Reads and compiles a module, and runs its `RedisModule_OnLoad`. The error is a clause.
pub(crate) fn compile(path: &[u8], arguments: Vec<Vec<u8>>) -> Result<Arc<Module>, String> {
    let code = read_at_most(path, CODE_BYTES_MAX + 1).map_err(|why| why.to_string())?;
    Module::load(ModuleFile { path: path.to_vec(), code, arguments }, SystemClock.wall_ms()).map(Arc::new)
}

/// The compiled modules of the configuration.
pub(crate) struct ConfiguredModules {
    all: Modules,
    /// Those that the node's cluster may still lack.
    pending: Vec<Arc<Module>>,
    cluster_id: Option<u128>,
}

impl ConfiguredModules {
    /// Compiles the modules, and checks that their names do not conflict.
    pub(crate) fn read(settings: &Settings) -> anyhow::Result<Self> {
        let mut all = Modules::default();
        for (path, arguments) in &settings.modules {
            let next = compile(path, arguments.clone()).and_then(|module| match all.get(module.name()) {
                Some(_) => Err(format!("an earlier line loads the module '{}' too", module.name())),
                None => all.with(&module),
            });
            all = next.map_err(|why| {
                anyhow!(BadConfiguration(format!("loadmodule {}: {why}", String::from_utf8_lossy(path))))
            })?;
        }
        Ok(Self { pending: all.iter().cloned().collect(), all, cluster_id: None })
    }

    /// Loads the modules if that is possible soon. Fails if one conflicts with what is loaded.
    pub(crate) async fn load_at_start(&mut self, node: &Node) -> anyhow::Result<()> {
        let loading = async {
            while !self.try_load(node).await? {
                tokio::time::sleep(RETRY_AT_START).await;
            }
            Ok(())
        };
        tokio::time::timeout(START_WAITS, loading).await.unwrap_or_else(|_| {
            tracing::warn!("loadmodule waits: it needs a majority, a release with modules on all nodes, hold-formats no, and without a cluster the master");
            Ok(())
        })
    }

    /// Loads the modules that the start has not loaded, and all of them again whenever the node joins another cluster.
    pub(crate) async fn keep_loading(&mut self, node: &Node) {
        while !self.pending.is_empty() || self.cluster_id.is_some() && self.all.iter().next().is_some() {
            tokio::time::sleep(RETRY_LATER).await;
            if let Err(why) = self.try_load(node).await {
                tracing::error!("{why}");
            }
        }
    }

    /// Returns whether no module is pending any more.
    async fn try_load(&mut self, node: &Node) -> anyhow::Result<bool> {
        if let Some(id) = node.cluster_id().filter(|id| Some(*id) != self.cluster_id) {
            (self.cluster_id, self.pending) = (Some(id), self.all.iter().cloned().collect());
        }
        while let Some(module) = self.pending.first() {
            let loaded = node.load_module(module).await;
            if loaded == Ok(false) {
                return Ok(false);
            }
            let module = self.pending.remove(0);
            loaded.map_err(|why| {
                anyhow!("loadmodule {}: {}", String::from_utf8_lossy(&module.manifest().path), why.message())
            })?;
        }
        Ok(true)
    }
}
