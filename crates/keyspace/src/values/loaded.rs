//! The values of the types that loaded modules add. Such a value is the bytes that the module's `rdb_save` has written, so
//! the keyspace can store, copy and save it without the module.
//!
//! ```text
//! value:   name of the type, 9 bytes | encoding version u16 | field ...                      little-endian
//! field:   2 | u64      3 | f32      4 | f64      5 | length u32 | bytes
//! ```

use std::borrow::Cow;
use std::sync::Arc;

use super::module::{Field, ModuleData, ModuleType};

const NAME_BYTES: usize = 9;
const HEAD_BYTES: usize = NAME_BYTES + 2;

const INTEGER: u8 = 2;
const FLOAT: u8 = 3;
const DOUBLE: u8 = 4;
const STRING: u8 = 5;

/// Stands for all loaded types. Each value has its own name and version.
static ANY_TYPE: ModuleType =
    ModuleType::new("", 0, &[], |_, _| Err("a value of a loaded module needs the name of its type"));

/// Whether RDB can express this name of a module's type.
pub fn is_type_name(name: &[u8]) -> bool {
    name.len() == NAME_BYTES && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
}

/// A value of a loaded module's type.
#[derive(Clone)]
pub struct LoadedValue(Arc<[u8]>);

impl LoadedValue {
    /// Validates the bytes from a module.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let (&[name @ .., _, high_version], mut rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
        while !rest.is_empty() {
            take_field(&mut rest)?;
        }
        (is_type_name(&name) && high_version < 4).then(|| Self(bytes.into()))
    }

    /// Builds a value from the parts that RDB has.
    pub fn of_fields(name: &str, version: u16, fields: &[Field<'_>]) -> Option<Self> {
        let mut bytes = [name.as_bytes(), &version.to_le_bytes()].concat();
        for field in fields {
            match field {
                Field::Integer(number) => bytes.extend([INTEGER].into_iter().chain(number.to_le_bytes())),
                Field::Float(number) => bytes.extend([FLOAT].into_iter().chain(number.to_le_bytes())),
                Field::Double(number) => bytes.extend([DOUBLE].into_iter().chain(number.to_le_bytes())),
                Field::Bytes(string) => {
                    bytes.extend([STRING].into_iter().chain(u32::try_from(string.len()).ok()?.to_le_bytes()));
                    bytes.extend_from_slice(string);
                }
                Field::KeyName => return None,
            }
        }
        Self::parse(&bytes)
    }

    /// The bytes for the module.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.first_chunk().copied()
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<Field<'a>> {
    Some(match take(rest)? {
        [INTEGER] => Field::Integer(u64::from_le_bytes(take(rest)?)),
        [FLOAT] => Field::Float(f32::from_le_bytes(take(rest)?)),
        [DOUBLE] => Field::Double(f64::from_le_bytes(take(rest)?)),
        [STRING] => {
            let length = u32::from_le_bytes(take(rest)?) as usize;
            Field::Bytes(Cow::Borrowed(rest.split_off(..length)?))
        }
        _ => return None,
    })
}

impl ModuleData for LoadedValue {
    fn module_type() -> &'static ModuleType {
        &ANY_TYPE
    }

    fn name_and_version(&self) -> (&str, u16) {
        let name = str::from_utf8(&self.0[..NAME_BYTES]).expect("`parse` has checked the name");
        (name, u16::from_le_bytes([self.0[NAME_BYTES], self.0[NAME_BYTES + 1]]))
    }

    fn allocated_bytes(&self) -> usize {
        2 * size_of::<usize>() + self.0.len()
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let mut rest = &self.0[HEAD_BYTES..];
        std::iter::from_fn(|| take_field(&mut rest)).for_each(write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_come_back_and_damaged_bytes_are_refused() {
        let fields = [Field::Integer(7), Field::Float(0.5), Field::Double(-1.5), Field::Bytes(b"text"[..].into())];
        let value = LoadedValue::of_fields("stockspan", 1023, &fields).unwrap();
        let mut saved = Vec::new();
        value.save(&mut |field| saved.push(field.into_owned()));
        assert_eq!((value.name_and_version(), &saved[..]), (("stockspan", 1023), &fields[..]));
        let whole: Vec<usize> =
            (0..=value.0.len()).filter(|end| LoadedValue::parse(&value.0[..*end]).is_some()).collect();
        assert_eq!(whole, [11, 20, 25, 34, 43]);
        assert!(LoadedValue::of_fields("stockspan", 1024, &[]).is_none());
        assert!(LoadedValue::of_fields("stock.pan", 0, &[]).is_none());
    }
}
