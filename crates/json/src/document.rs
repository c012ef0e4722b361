//! The value of a JSON key, and its forms in RDB.
//!
//! | version | written by | fields |
//! | --- | --- | --- |
//! | 2 | RedisJSON 2.0 previews | the text, then data of an index |
//! | 3 | Cairn, Redis Stack, Redis up to 8.6, Valkey | the text |
//! | 4 | Redis 8.8 | CBOR |

use keyspace::{Field, ModuleData, ModuleType, ModuleValue};

use crate::value::Node;
use crate::{cbor, parse, print};

pub(crate) static TYPE: ModuleType = ModuleType::new("ReJSON-RL", 3, &[2, 3, 4], load);

#[derive(Clone)]
pub(crate) struct Document {
    pub(crate) root: Node,
}

impl ModuleData for Document {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        // The two counters of the root's `Arc`.
        size_of::<[usize; 2]>() + self.root.value().allocated_bytes()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        write(Field::Bytes(print::compact(self.root.value()).into()));
    }
}

fn load(version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    let root = match (version, fields) {
        (4, [Field::Bytes(bytes)]) => {
            cbor::decode(bytes).map_err(|_| "a JSON document that is invalid or above 64 MiB")?
        }
        (3, [Field::Bytes(text)]) | (2, [Field::Bytes(text), ..]) => {
            let root = str::from_utf8(text).ok().and_then(|text| parse::parse(text, None).ok());
            root.ok_or("a JSON document that is invalid or above 64 MiB")?
        }
        _ => return Err("a JSON document with other fields than its version has"),
    };
    Ok(ModuleValue::new(Document { root }))
}
