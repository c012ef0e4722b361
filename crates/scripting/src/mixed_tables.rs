//! The tables in which a script has set or removed an object key: a table, a function or a coroutine.
//!
//! Luau places such a key by its address, and that moves other keys. They stay moved when the object is gone. So the
//! order of such a table differs between replicas. `bridge/v2/basics.luau` records the tables.

use mlua::{Error, Lua, Result, Table, Value};

/// Has the tables as its keys. `None` in dialect V1.
#[derive(Clone, Default)]
pub(crate) struct MixedTables(Option<Table>);

impl MixedTables {
    pub(crate) fn install(lua: &Lua, tables: Table) {
        lua.set_app_data(Self(Some(tables)));
    }

    pub(crate) fn of(lua: &Lua) -> Self {
        lua.app_data_ref::<Self>().as_deref().cloned().unwrap_or_default()
    }

    /// Fails if replicas may disagree on the order of a table's keys.
    pub(crate) fn check_order(&self, table: &Table) -> Result<()> {
        let Some(tables) = &self.0 else { return Ok(()) };
        if tables.raw_get::<bool>(table)? && table.pairs::<Value, Value>().nth(1).is_some() {
            return Err(Error::runtime("a table that has had a table or a function as a key has no order"));
        }
        Ok(())
    }
}
