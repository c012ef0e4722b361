//! Reads the values of options, with the errors of Redis's search commands.

use std::ops::RangeInclusive;

use keyspace::{parse_double, parse_integer};
use module_api::{Args, Error, Outcome};

use crate::error::bad_arguments;

const MISSING: &str = "Expected an argument, but none provided";
const NOT_CONVERTIBLE: &str = "Could not convert argument to expected type";
const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

/// Each function takes the value of `option`, which only its error names.
pub(crate) trait OptionValues<'a> {
    fn word_of(&mut self, option: &str) -> Outcome<&'a [u8]>;

    fn name_of(&mut self, option: &str) -> Outcome<&'a str> {
        str::from_utf8(self.word_of(option)?).map_err(|_| bad_value(option, "Expected UTF-8"))
    }

    fn count_of(&mut self, option: &str, range: RangeInclusive<usize>) -> Outcome<usize> {
        let number = parse_integer(self.word_of(option)?).ok_or_else(|| bad_value(option, NOT_CONVERTIBLE))?;
        usize::try_from(number)
            .ok()
            .filter(|count| range.contains(count))
            .ok_or_else(|| bad_value(option, OUT_OF_BOUNDS))
    }

    fn number_of(&mut self, option: &str, range: RangeInclusive<f64>) -> Outcome<f64> {
        let number = parse_double(self.word_of(option)?).ok_or_else(|| bad_value(option, NOT_CONVERTIBLE))?;
        range.contains(&number).then_some(number).ok_or_else(|| bad_value(option, OUT_OF_BOUNDS))
    }

    /// A count, and that many words.
    fn list_of(&mut self, option: &str, count_max: usize) -> Outcome<Vec<&'a [u8]>> {
        (0..self.count_of(option, 0..=count_max)?).map(|_| self.word_of(option)).collect()
    }

    /// One of the `choices`, whose names `name` gives.
    fn choice_of<T: Copy>(&mut self, option: &str, choices: &[T], name: fn(T) -> &'static str) -> Outcome<T> {
        let word = self.word_of(option)?;
        let found = choices.iter().find(|choice| word.eq_ignore_ascii_case(name(**choice).as_bytes()));
        found.copied().ok_or_else(|| bad_value(option, "Unknown argument"))
    }
}

impl<'a> OptionValues<'a> for Args<'a> {
    fn word_of(&mut self, option: &str) -> Outcome<&'a [u8]> {
        self.bytes().map_err(|_| bad_value(option, MISSING))
    }
}

pub(crate) fn bad_value(option: &str, why: &str) -> Error {
    bad_arguments(format!("Bad arguments for {option}: {why}"))
}

/// A keyword in upper case, for a `match`.
pub(crate) fn keyword(word: &[u8]) -> String {
    crate::error::shown(word).to_ascii_uppercase()
}
