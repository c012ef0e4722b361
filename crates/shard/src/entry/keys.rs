//! The keys that the items of an entry declare.

use commands::ModuleTable;

use super::{EntryError, Item, Reader};
use crate::transaction::visit_keys;

/// Reads the next item, and calls `visit` as [`visit_keys`] does for its commands and its watched keys.
pub(crate) fn visit_item_keys(
    reader: &mut Reader<'_>,
    modules: &ModuleTable,
    visit: &mut impl FnMut(Option<&[u8]>),
) -> Result<(), EntryError> {
    let item = reader.item()?;
    if let Item::Transaction { preconditions, .. } = &item {
        preconditions.iter().for_each(|watched| visit(Some(watched.key)));
    }
    for _ in 0..item.commands() {
        let (_, arguments) = reader.command()?;
        let spec = commands::resolve_with(arguments, || modules.lookup(arguments.name()));
        spec.into_iter().for_each(|spec| visit_keys(spec, arguments, visit));
    }
    Ok(())
}
