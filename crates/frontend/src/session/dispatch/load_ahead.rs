//! Loads the cold values of a write before it is logged, so that only its own client waits for the disk.
//!
//! That holds for the first command of a pipeline. The apply thread loads for the others, all at once.

use commands::Spec;
use resp::Arguments;
use shard::ColdKeys;

use crate::session::{Exchange, Next, Session};

impl Session {
    /// Returns the wait for the command's cold values, if it needs any and has not waited yet.
    #[inline]
    pub(crate) fn maybe_load_ahead(
        &self,
        spec: &Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let shard = &self.replica.shard;
        if shard.limits.headroom.cold_bytes() == 0 || exchange.must_wait() || std::mem::take(&mut exchange.has_loaded) {
            return None;
        }
        let mut keys = ColdKeys::default();
        // The connection may hold the lock already, so it must not wait behind apply.
        keys.add(&*shard.data.blocking().try_read()?, self.context.database(), spec, arguments);
        exchange.has_loaded = !keys.is_empty();
        exchange.has_loaded.then(|| Next::Load(Box::new(keys)))
    }

    /// If this fails, apply loads the values.
    pub(crate) async fn load_ahead(&self, keys: ColdKeys) {
        let turn = std::sync::Arc::clone(&self.node.queries.turns).acquire_owned().await;
        let load = move || {
            keys.load();
            (keys, turn)
        };
        if let Ok(Some(keys)) = self.node.queries.run_on_thread(load).await
            && let Some(data) = self.replica.shard.data.try_read()
        {
            keys.give_to(&data);
        }
    }
}
