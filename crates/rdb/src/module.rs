//! Values of module types: RDB type 7.
//!
//! ```text
//! value:   id | field field ... | 0
//! id:      a length of 64 bits: nine characters of six bits, which name the type, and an encoding version of ten bits
//! field:   1 or 2 | integer as a length      3 | f32      4 | f64      5 | string
//! ```

use keyspace::{Field, LoadedValue, ModuleType, ModuleValue, Value};

use crate::error::Error;
use crate::input::{Input, Read, Stop, bad};
use crate::number::{read_length, write_length};
use crate::string::{WriteString, read_string};
use crate::value_type::MODULE;

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const VERSION_BITS: u32 = 10;

const END: u8 = 0;
const SIGNED: u8 = 1;
const UNSIGNED: u8 = 2;
const FLOAT: u8 = 3;
const DOUBLE: u8 = 4;
const STRING: u8 = 5;

/// The name and the encoding version of a module's type.
#[derive(Clone, Copy)]
pub(crate) struct ModuleId(u64);

impl ModuleId {
    pub(crate) fn read(input: &mut Input<'_>) -> Read<Self> {
        read_length(input).map(Self)
    }

    fn of((name, version): (&str, u16)) -> Self {
        let number = |letter| LETTERS.iter().position(|known| *known == letter).expect("a letter of a type's name");
        let name = name.bytes().fold(0, |id, letter| id << 6 | number(letter) as u64);
        Self(name << VERSION_BITS | u64::from(version))
    }

    pub(crate) fn name(self) -> String {
        (0..9).rev().map(|at| char::from(LETTERS[(self.0 >> (VERSION_BITS + 6 * at) & 63) as usize])).collect()
    }

    pub(crate) fn version(self) -> u16 {
        u16::try_from(self.0 % (1 << VERSION_BITS)).expect("ten bits")
    }

    /// Why no built-in type loads values with this id, and none of the `loaded` ones.
    pub(crate) fn refusal(self, loaded: &[String]) -> Option<String> {
        self.module_type().err().filter(|_| !loaded.contains(&self.name()))
    }

    /// The built-in type that loads values with this id. The error says why there is none.
    pub(crate) fn module_type(self) -> Result<&'static ModuleType, String> {
        let (name, version) = (self.name(), self.version());
        match modules::module_type(&name) {
            Some(found) if found.versions.contains(&version) => Ok(found),
            Some(_) => Err(format!("version {version} of its module type {name} is not supported")),
            None => Err(format!("its module type {name} is not supported")),
        }
    }
}

/// Writes the RDB type and the value. Only a file needs the `key`.
pub(crate) fn save(out: &mut Vec<u8>, key: &[u8], value: &ModuleValue, string: WriteString) {
    if let Ok(array) = value.downcast() {
        return crate::array::save(out, array, string);
    }
    out.push(MODULE);
    write_length(out, ModuleId::of(value.name_and_version()).0);
    value.save(&mut |field| match field {
        Field::Integer(number) => {
            out.push(UNSIGNED);
            write_length(out, number);
        }
        Field::Float(number) => out.extend([FLOAT].into_iter().chain(number.to_le_bytes())),
        Field::Double(number) => out.extend([DOUBLE].into_iter().chain(number.to_le_bytes())),
        Field::Bytes(bytes) => {
            out.push(STRING);
            string(out, &bytes);
        }
        Field::KeyName => {
            out.push(STRING);
            string(out, key);
        }
    });
    out.push(END);
}

/// Reads the value that follows the RDB type, from bytes that have all arrived.
pub(crate) fn load(input: &mut Input<'_>) -> Read<Value> {
    let (id, mut fields) = (ModuleId::read(input)?, Vec::new());
    while let Some(field) = read_field(input)? {
        fields.push(field);
    }
    build(id, &fields)
}

/// Reads a value whose bytes may arrive in several chunks.
pub(crate) struct ModuleReader {
    id: ModuleId,
    fields: Vec<Field<'static>>,
}

impl ModuleReader {
    pub(crate) fn new(input: &mut Input<'_>) -> Read<Self> {
        Ok(Self { id: ModuleId::read(input)?, fields: Vec::new() })
    }

    /// Reads the next field. Returns the value after its last one. If bytes are missing, nothing changes.
    pub(crate) fn read(&mut self, input: &mut Input<'_>) -> Read<Option<Value>> {
        let Some(field) = read_field(input)? else { return build(self.id, &self.fields).map(Some) };
        self.fields.push(field.into_owned());
        Ok(None)
    }
}

/// Reads one field; `None` at the end of the value.
pub(crate) fn read_field<'a>(input: &mut Input<'a>) -> Read<Option<Field<'a>>> {
    Ok(Some(match u8::try_from(read_length(input)?) {
        Ok(END) => return Ok(None),
        Ok(SIGNED | UNSIGNED) => Field::Integer(read_length(input)?),
        Ok(FLOAT) => Field::Float(f32::from_le_bytes(input.array()?)),
        Ok(DOUBLE) => Field::Double(f64::from_le_bytes(input.array()?)),
        Ok(STRING) => Field::Bytes(read_string(input)?),
        _ => return bad("data of a module of an unknown form"),
    }))
}

fn build(id: ModuleId, fields: &[Field<'_>]) -> Read<Value> {
    // The reader of a snapshot knows no modules yet. RESTORE and imports check that a module has the type.
    if modules::module_type(&id.name()).is_none() {
        let value = LoadedValue::of_fields(&id.name(), id.version(), fields).map(ModuleValue::new);
        return value.map(Value::of).ok_or(Stop::Bad(Error::Malformed("a value of a module is too large")));
    }
    let Ok(module_type) = id.module_type() else { return bad("a value of an unknown module type") };
    (module_type.load)(id.version(), fields).map(Value::of).map_err(|why| Stop::Bad(Error::Malformed(why)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_every_type_names_that_type() {
        for module_type in modules::data_types().map(|found| found.module_type).filter(|of| of.name != "array") {
            let id = ModuleId::of((module_type.name, module_type.version));
            assert_eq!((id.module_type().unwrap().name, id.version()), (module_type.name, module_type.version));
        }
        // The id of RedisJSON 2.
        assert_eq!(ModuleId(0x45e2_5238_df91_2c03).name(), "ReJSON-RL");
        assert!(ModuleId(0x45e2_5238_df91_2c63).module_type().is_err_and(|why| why.starts_with("version 99 of")));
    }
}
