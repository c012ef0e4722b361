//! What the libraries `bit`, `cjson`, `cmsgpack` and `struct` share: how their functions read arguments, and how they
//! format numbers.
//!
//! Arguments are checked and converted like those of Lua's own C functions. A number may stand for a string, and a
//! string for a number: `struct.pack("s", 7)` and `bit.bnot("7")` are valid.

use std::fmt::Display;
use std::rc::Rc;

use mlua::{Error, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::cost::Work;
use crate::state::RunState;

/// How many values a C function of Lua may have on its stack, arguments and results together. Scripts can see this limit:
/// `struct.unpack` and `cmsgpack.unpack` refuse to return more.
pub(crate) const STACK_MAX: usize = 8000;

/// The longest string that the libraries build; it equals the longest string value of a key. Without a limit, a few
/// kilobytes of nested tables could expand to any amount of JSON.
pub(crate) const RESULT_MAX_BYTES: usize = 512 << 20;

/// The number of significant digits with which Lua 5.1 prints numbers.
const LUA_DIGITS: usize = 14;

/// The arguments of one call. Positions count from 1, as in error messages.
pub(crate) struct Arguments<'lua> {
    pub(crate) lua: &'lua Lua,
    function: &'static str,
    values: MultiValue,
    /// `None` in a VM that is no sandbox, and has no budget.
    state: Option<&'lua RunState>,
}

/// Adds a function to a library.
pub(crate) fn define<R, F>(lua: &Lua, library: &Table, function: &'static str, run: F) -> Result<()>
where
    R: IntoLuaMulti,
    F: Fn(&Arguments<'_>) -> Result<R> + 'static,
{
    let state = lua.app_data_ref::<Rc<RunState>>().as_deref().cloned();
    let call = lua.create_function(move |lua, values| {
        let arguments = Arguments { lua, function, values, state: state.as_deref() };
        arguments.charge([Work::LibraryCall, Work::Values(arguments.count())])?;
        run(&arguments)
    })?;
    library.raw_set(function, call)
}

impl Arguments<'_> {
    /// Charges the calling script. Fails if the script must halt.
    pub(crate) fn charge<const N: usize>(&self, work: [Work; N]) -> Result<()> {
        self.state.map_or(Ok(()), |state| state.charge(work))
    }

    pub(crate) fn count(&self) -> usize {
        self.values.len()
    }

    /// The argument of a function that takes exactly one.
    pub(crate) fn only(&self) -> Result<&Value> {
        match self.values.front() {
            Some(value) if self.values.len() == 1 => Ok(value),
            _ => Err(self.invalid(1, "expected 1 argument")),
        }
    }

    /// The argument at a position; `None` if the caller gave fewer arguments.
    pub(crate) fn get(&self, position: usize) -> Option<&Value> {
        self.values.get(position - 1)
    }

    pub(crate) fn number(&self, position: usize) -> Result<f64> {
        let number = match self.get(position) {
            Some(Value::Integer(number)) => Some(*number as f64),
            Some(Value::Number(number)) => Some(*number),
            Some(Value::String(text)) => self.lua.coerce_number(Value::String(text.clone()))?,
            _ => None,
        };
        number.ok_or_else(|| self.wrong_type(position, "number"))
    }

    /// Reads a numeric argument, truncated to an integer.
    pub(crate) fn integer(&self, position: usize) -> Result<i64> {
        self.number(position).map(truncate)
    }

    /// Reads a numeric argument, truncated to an integer. Returns `default` if the argument is missing or nil.
    pub(crate) fn integer_or(&self, position: usize, default: i64) -> Result<i64> {
        match self.get(position) {
            None | Some(Value::Nil) => Ok(default),
            Some(_) => self.integer(position),
        }
    }

    pub(crate) fn string(&self, position: usize) -> Result<LuaString> {
        let number = match self.get(position) {
            Some(Value::String(text)) => return Ok(text.clone()),
            Some(Value::Integer(number)) => *number as f64,
            Some(Value::Number(number)) => *number,
            _ => return Err(self.wrong_type(position, "string")),
        };
        let mut text = Vec::new();
        write_number(&mut text, number, LUA_DIGITS);
        self.lua.create_string(text)
    }

    fn wrong_type(&self, position: usize, expected: &str) -> Error {
        let got = self.get(position).map_or("no value", type_name);
        self.invalid(position, format_args!("{expected} expected, got {got}"))
    }

    /// Builds Lua's "bad argument" error for the argument at this position.
    pub(crate) fn invalid(&self, position: usize, reason: impl Display) -> Error {
        Error::RuntimeError(format!("bad argument #{position} to '{}' ({reason})", self.function))
    }
}

/// Fails if a result string of this length would exceed [`RESULT_MAX_BYTES`].
pub(crate) fn check_length(length: usize) -> Result<()> {
    if length > RESULT_MAX_BYTES {
        return Err(Error::runtime("the result would be longer than 512 MB"));
    }
    Ok(())
}

/// The type's name in Lua.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) | Value::Number(_) => "number",
        Value::LightUserData(_) | Value::UserData(_) | Value::Error(_) | Value::Other(_) => "userdata",
        other => other.type_name(),
    }
}

/// Truncates a number to an integer. A number that does not fit becomes `i64::MIN`, as on most processors that run
/// Redis.
pub(crate) fn truncate(number: f64) -> i64 {
    if number.is_nan() || number >= 2f64.powi(63) { i64::MIN } else { number as i64 }
}

/// The bits of a double. The bits of a NaN depend on the processor, and replicas must agree on them. So every NaN
/// becomes the one that `0/0` gives on most processors.
pub(crate) fn double_bits(number: f64) -> u64 {
    if number.is_nan() { 0xfff8_0000_0000_0000 } else { number.to_bits() }
}

/// The bits of a number in single precision. Every NaN gets the same bits, as in [`double_bits`].
pub(crate) fn single_bits(number: f64) -> u32 {
    if number.is_nan() { 0xffc0_0000 } else { (number as f32).to_bits() }
}

/// Appends a number as C's `%g` prints it with this many digits, such as `%.14g`.
pub(crate) fn write_number(text: &mut Vec<u8>, number: f64, digits: usize) {
    if !number.is_finite() {
        // The sign of a NaN depends on the processor. Always print `-nan`, which is what `0/0` gives on most
        // processors.
        text.extend_from_slice(if number == f64::INFINITY {
            b"inf"
        } else if number == f64::NEG_INFINITY {
            b"-inf"
        } else {
            b"-nan"
        });
        return;
    }
    let integer = number as i64;
    if integer as f64 == number && integer != 0 && number.abs() < 10f64.powi(digits as i32) {
        text.extend_from_slice(integer.to_string().as_bytes());
        return;
    }
    let rounded = format!("{:.*e}", digits - 1, number.abs());
    let (mantissa, exponent) = rounded.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("the exponent of a double has at most three digits");
    let digits_max = i32::try_from(digits).expect("a double has few digits");
    let mantissa = mantissa.replace('.', "");
    let significant = match mantissa.trim_end_matches('0') {
        "" => "0",
        significant => significant,
    };
    if number.is_sign_negative() {
        text.push(b'-');
    }
    text.extend_from_slice(
        if (-4..digits_max).contains(&exponent) {
            place_point(significant, exponent)
        } else {
            let (first, rest) = significant.split_at(1);
            let point = if rest.is_empty() { "" } else { "." };
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{first}{point}{rest}e{sign}{:02}", exponent.abs())
        }
        .as_bytes(),
    );
}

/// Formats digits without an exponent, by placing the decimal point or adding zeros. The first digit has the place
/// value 10^`exponent`.
fn place_point(digits: &str, exponent: i32) -> String {
    let magnitude = exponent.unsigned_abs() as usize;
    if exponent < 0 {
        return format!("0.{}{digits}", "0".repeat(magnitude - 1));
    }
    let whole = magnitude + 1;
    if digits.len() <= whole {
        return format!("{digits}{}", "0".repeat(whole - digits.len()));
    }
    format!("{}.{}", &digits[..whole], &digits[whole..])
}
