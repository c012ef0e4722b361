//! Cold values in the encoding of snapshots, which keeps the encoding of a value and its order of iteration.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use keyspace::{FrozenKey, Settings, SpillStore, SpilledValue, Value};

use crate::input::Input;
use crate::read::ValueReader;
use crate::string::write_string;
use crate::write::{FieldTtls, Shape, ValueOutput, write_value};

/// A store that keeps the encoded values in memory. It saves nothing, and is for tests of cold values.
#[derive(Default)]
pub struct SpillToMemory {
    load_count: Arc<AtomicUsize>,
}

impl SpillToMemory {
    /// How often a value was loaded from this store.
    pub fn load_count(&self) -> usize {
        self.load_count.load(Ordering::Relaxed)
    }
}

struct EncodedValue {
    bytes: Vec<u8>,
    shape: Shape,
    settings: Settings,
    load_count: Arc<AtomicUsize>,
}

impl SpillStore for SpillToMemory {
    fn spill(&self, key: &FrozenKey<'_>, settings: &Settings) -> Option<Box<dyn SpilledValue>> {
        let mut bytes = Vec::new();
        let mut output =
            ValueOutput { out: &mut bytes, bytes_max: usize::MAX, string: write_string, field_ttls: FieldTtls::Valkey };
        assert!(write_value(key, 0, &mut output).is_none(), "the output has no limit");
        let load_count = Arc::clone(&self.load_count);
        Some(Box::new(EncodedValue { bytes, shape: Shape::of(key), settings: *settings, load_count }))
    }
}

impl SpilledValue for EncodedValue {
    fn load(&self) -> Value {
        self.load_count.fetch_add(1, Ordering::Relaxed);
        let mut reader = ValueReader::new(self.shape, &self.settings);
        let mut input = Input::new(&self.bytes);
        loop {
            let Ok(read) = reader.read(&mut input) else { unreachable!("this process has encoded the value") };
            if let Some(value) = read {
                return value;
            }
        }
    }
}
