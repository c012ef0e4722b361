//! Arrays: RDB type 28.
//!
//! ```text
//! array:    count | 0, or 1 and the index that ARINSERT has written last | element element ...
//! element:  index | 0 or 3 and a string, 1 and an i64, or 2 and an f64
//! ```

use std::borrow::Cow;

use array::{Array, INDEX_MAX};
use keyspace::{ModuleValue, Value, format_double};

use crate::input::{Input, Read, bad};
use crate::number::{read_length, write_length};
use crate::string::{WriteString, read_string, skip_string};
use crate::value_type::ARRAY;

const STRING: u8 = 0;
const INTEGER: u8 = 1;
const FLOAT: u8 = 2;
const SHORT_STRING: u8 = 3;
const UNKNOWN_ELEMENT: &str = "an element of an array of an unknown form";

/// Writes the RDB type and the value.
pub(crate) fn save(out: &mut Vec<u8>, array: &Array, string: WriteString) {
    out.push(ARRAY);
    write_length(out, array.count());
    out.push((array.cursor > 0).into());
    array.cursor.checked_sub(1).into_iter().for_each(|last| write_length(out, last));
    for (index, value) in array.ascending(0..=INDEX_MAX) {
        write_length(out, index);
        out.push(STRING);
        string(out, value);
    }
}

/// Reads the value that follows the RDB type, from bytes that have all arrived.
pub(crate) fn load(input: &mut Input<'_>) -> Read<Value> {
    let mut reader = ArrayReader::new(input)?;
    loop {
        if let Some(value) = reader.read(input)? {
            return Ok(value);
        }
    }
}

/// Skips the value that follows the RDB type.
pub(crate) fn skip(input: &mut Input<'_>) -> Read<()> {
    for _ in 0..ArrayReader::new(input)?.left {
        read_length(input)?;
        match input.byte()? {
            STRING | SHORT_STRING => skip_string(input)?,
            INTEGER | FLOAT => drop(input.bytes(8)?),
            _ => return bad(UNKNOWN_ELEMENT),
        }
    }
    Ok(())
}

/// Reads an array whose bytes may arrive in several chunks.
pub(crate) struct ArrayReader {
    array: Array,
    left: u64,
}

impl ArrayReader {
    pub(crate) fn new(input: &mut Input<'_>) -> Read<Self> {
        let (left, mut array) = (read_length(input)?, Array::default());
        if read_length(input)? != 0 {
            array.cursor = read_length(input)?.wrapping_add(1);
        }
        if left == 0 { bad("a collection without elements") } else { Ok(Self { array, left }) }
    }

    /// Reads the next element. Returns the value after its last one. If bytes are missing, nothing changes.
    pub(crate) fn read(&mut self, input: &mut Input<'_>) -> Read<Option<Value>> {
        let (index, value) = (read_length(input)?, read_text(input)?);
        if index > INDEX_MAX || !self.array.set(index, &value) {
            return bad("an index of an array that is too high, or occurs twice");
        }
        self.left -= 1;
        Ok((self.left == 0).then(|| Value::of(ModuleValue::new(std::mem::take(&mut self.array)))))
    }
}

/// Redis saves a value as a number only if the number gives the same text again.
fn read_text<'a>(input: &mut Input<'a>) -> Read<Cow<'a, [u8]>> {
    let text = match input.byte()? {
        STRING | SHORT_STRING => return read_string(input),
        INTEGER => i64::from_le_bytes(input.array()?).to_string(),
        FLOAT => {
            let text = format_double(f64::from_le_bytes(input.array()?));
            if text.contains(['.', 'e']) { text } else { text + ".0" }
        }
        _ => return bad(UNKNOWN_ELEMENT),
    };
    Ok(text.into_bytes().into())
}
