//! Decides when the garbage of a VM is collected, so that scripts do not notice it.
//!
//! The moment of a collection depends on what ran in the VM before, so it differs between replicas. A script could see
//! a collection in two ways:
//!
//! | effect of a collection | remedy in dialect V2 |
//! | --- | --- |
//! | a weak table loses entries | no metatable of the script has a `__mode` meanwhile |
//! | a removed key that is set again gets another place in its table | none runs until the script has allocated 16 MiB |
//!
//! Both need Luau's incremental collector to be stopped. In dialect V1 it runs. Dialect V3 collects as V2 does.

use std::cell::Cell;

use mlua::{Lua, Result, Table, Value};

/// The least that a script may allocate before a collection interrupts it.
const SCRIPT_BYTES_MIN: usize = 16 << 20;
/// The least garbage for which a collection runs between two scripts.
const IDLE_BYTES_MIN: usize = 2 << 20;

const MODE: &str = "__mode";

pub(crate) struct Collector {
    /// Has the metatables of scripts as its keys. `None` in dialect V1.
    metatables: Option<Table>,
    /// How much memory the last collection has left.
    live_bytes: Cell<usize>,
    /// Above this much memory, a collection interrupts the running script.
    due_bytes: Cell<usize>,
}

impl Collector {
    pub(crate) const fn new(metatables: Option<Table>) -> Self {
        Self { metatables, live_bytes: Cell::new(0), due_bytes: Cell::new(usize::MAX) }
    }

    /// Call it before each script. Collects garbage if there is much, or if the VM is full.
    pub(crate) fn prepare(&self, lua: &Lua, is_full: bool) -> Result<()> {
        if is_full || self.next_due_bytes(self.live_bytes.get(), IDLE_BYTES_MIN) < lua.used_memory() {
            return self.collect(lua);
        }
        self.due_bytes.set(self.next_due_bytes(lua.used_memory(), SCRIPT_BYTES_MIN));
        Ok(())
    }

    /// Whether the running script has allocated enough for a collection.
    #[inline]
    pub(crate) fn is_due(&self, used_bytes: usize) -> bool {
        used_bytes > self.due_bytes.get()
    }

    /// Collects all garbage while a script runs.
    pub(crate) fn interrupt(&self, lua: &Lua) -> Result<()> {
        let Some(metatables) = &self.metatables else { return self.collect(lua) };
        // The VM may be full of garbage, and the table of modes needs memory.
        let limit_bytes = lua.set_memory_limit(0)?;
        let modes = lua.create_table()?;
        metatables.for_each(|metatable: Table, _: bool| {
            let Value::String(mode) = metatable.raw_get(MODE)? else { return Ok(()) };
            modes.raw_set(&metatable, mode)?;
            // Unlike nil, false keeps the key in its place.
            metatable.raw_set(MODE, false)
        })?;
        // This fails at the greatest depth of calls. The script must not notice, and the collection stays due.
        let _ = self.collect(lua);
        modes.for_each(|metatable: Table, mode: Value| metatable.raw_set(MODE, mode))?;
        lua.set_memory_limit(limit_bytes).map(drop)
    }

    fn collect(&self, lua: &Lua) -> Result<()> {
        lua.gc_collect()?;
        if self.metatables.is_some() {
            // A collection starts the incremental collector again.
            lua.gc_stop();
        }
        self.live_bytes.set(lua.used_memory());
        self.due_bytes.set(self.next_due_bytes(lua.used_memory(), SCRIPT_BYTES_MIN));
        Ok(())
    }

    /// The memory may double between two collections, so that all of them together take linear time.
    fn next_due_bytes(&self, used_bytes: usize, growth_bytes_min: usize) -> usize {
        if self.metatables.is_some() { used_bytes + used_bytes.max(growth_bytes_min) } else { usize::MAX }
    }
}
