//! The cursor with which a module's type loads a value.

use keyspace::{Field, ModuleData, ModuleValue};

/// A cursor over the fields of a saved value. Each method returns `None` if the next field is missing or of another
/// kind.
pub struct Fields<'a>(std::slice::Iter<'a, Field<'a>>);

impl<'a> Fields<'a> {
    /// Builds a value with `read`. Fails with `error` if `read` does, or if it leaves fields over.
    pub fn load<T: ModuleData>(
        fields: &'a [Field<'a>],
        error: &'static str,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<ModuleValue, &'static str> {
        let mut cursor = Self(fields.iter());
        read(&mut cursor).filter(|_| cursor.0.len() == 0).map(ModuleValue::new).ok_or(error)
    }

    /// Takes an integer.
    pub fn integer(&mut self) -> Option<u64> {
        if let Field::Integer(number) = self.0.next()? { Some(*number) } else { None }
    }

    /// Takes `N` integers.
    pub fn integers<const N: usize>(&mut self) -> Option<[u64; N]> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = self.integer()?;
        }
        Some(numbers)
    }

    /// Takes a 64-bit float.
    pub fn double(&mut self) -> Option<f64> {
        if let Field::Double(number) = self.0.next()? { Some(*number) } else { None }
    }

    /// Takes a string.
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        if let Field::Bytes(bytes) = self.0.next()? { Some(bytes) } else { None }
    }
}
