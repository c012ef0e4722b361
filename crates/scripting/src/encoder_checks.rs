//! What `cjson.encode`, `cmsgpack.pack` and `struct.pack` check while they work, by dialect.
//!
//! Luau places an object key (a table, a function or a coroutine) by its address, and that moves other keys. They stay
//! moved when the object is gone. So the order of such a table differs between replicas, which matters in V1 and V2.

use crate::errors::halted;
use crate::state::RunState;
use mlua::{Error, Lua, Result, Table, Value};
use std::rc::Rc;

/// It is stored in the VM's application data.
#[derive(Clone, Default)]
pub(crate) enum EncoderChecks {
    #[default]
    V1,
    /// Has as its keys the tables in which a script has set or removed an object key; see `bridge/v2/basics.luau`.
    V2(Table),
    V3(Rc<RunState>),
    /// A dry run of V1 or V2, with the checks of that dialect.
    DryRun(Box<Self>, Rc<RunState>),
}

impl EncoderChecks {
    pub(crate) fn of(lua: &Lua) -> Self {
        let checks = lua.app_data_ref::<Self>().as_deref().cloned().unwrap_or_default();
        match lua.app_data_ref::<Rc<RunState>>().filter(|state| state.is_limited.get()) {
            Some(state) if !checks.allows_any_order() => Self::DryRun(checks.into(), Rc::clone(&state)),
            _ => checks,
        }
    }

    /// Whether the output may depend on the addresses of keys.
    pub(crate) const fn allows_any_order(&self) -> bool {
        matches!(self, Self::V3(_))
    }

    /// Fails if replicas may disagree on the order of a table's keys.
    pub(crate) fn check_order(&self, table: &Table) -> Result<()> {
        let tables = match self {
            Self::V2(tables) => tables,
            Self::DryRun(checks, _) => return checks.check_order(table),
            Self::V1 | Self::V3(_) => return Ok(()),
        };
        if tables.raw_get::<bool>(table)? && table.pairs::<Value, Value>().nth(1).is_some() {
            return Err(Error::runtime("a table that has had a table or a function as a key has no order"));
        }
        Ok(())
    }

    /// Fails if the output exceeds the script's memory.
    pub(crate) fn check_size(&self, output_bytes: usize) -> Result<()> {
        let (Self::V3(state) | Self::DryRun(_, state)) = self else { return Ok(()) };
        state.check_buffer(output_bytes)
    }

    /// Fails if the script must halt. Call it for each value, because a small table can contain another one many times.
    pub(crate) fn check_progress(&self, output_bytes: usize) -> Result<()> {
        let (Self::V3(state) | Self::DryRun(_, state)) = self else { return Ok(()) };
        state.check_buffer(output_bytes)?;
        // A dry run must count the steps of its dialect, because `os.clock` shows them.
        if self.allows_any_order() { state.meter.step().map_err(halted) } else { Ok(()) }
    }
}
