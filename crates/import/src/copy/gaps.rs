//! Makes up for what Redis's DUMP and replication stream omit of the values of modules.

use keyspace::{Collection, Settings, Value};

use crate::error::CopyError;
use crate::key_command::{KeyName, show_key};
use crate::modules::gaps_of;
use crate::remote::link::Link;

/// Adds the missing links to a key's payload, and returns the linked keys. `source` has selected the key's database.
pub(super) fn add_links(source: &mut Link, name: &KeyName, payload: &mut Vec<u8>) -> Result<Vec<Vec<u8>>, CopyError> {
    let Some(omitted) = gaps_of(payload).omitted_links else { return Ok(Vec::new()) };
    // The caller reports a payload that is invalid.
    let Ok(Some(Value::Collection(Collection::Module(dumped)))) = rdb::restore(payload, &Settings::new([0; 2]), 0)
    else {
        return Ok(Vec::new());
    };
    let linked_keys = |value: &keyspace::ModuleValue| value.linked_keys().into_iter().map(<[u8]>::to_vec).collect();
    if !dumped.linked_keys().is_empty() {
        return Ok(linked_keys(&dumped));
    }
    let key = std::slice::from_ref(&name.1);
    let reply = source.ask_for_each(&[omitted.command.as_bytes()], key)?.remove(0);
    let Some(completed) = (omitted.restore)(&dumped, &reply) else {
        let why = String::from_utf8_lossy(reply.as_bytes().unwrap_or(b"its reply cannot be read")).into_owned();
        // A key that was deleted or replaced after its DUMP is copied again.
        if why.contains("does not exist") || why.contains("WRONGTYPE") {
            return Ok(Vec::new());
        }
        return Err(
            format!("{} fails {} of {}: {why}", source.address(), omitted.command, show_key(name.0, &name.1)).into()
        );
    };
    let links: Vec<_> = linked_keys(&completed);
    if !links.is_empty() {
        *payload = rdb::dump(&Value::of(completed));
    }
    Ok(links)
}
