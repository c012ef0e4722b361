//! The settings of FT.CONFIG.

use module_api::{Args, Error, Outcome};

use crate::arguments::{OptionValues, keyword};
use crate::error::shown;

/// The only setting that can be changed.
pub(crate) const DEFAULT_DIALECT: &str = "DEFAULT_DIALECT";

/// The settings of Redis that have a fixed value here.
pub(crate) const FIXED_SETTINGS: [(&str, &str); 8] = [
    ("DEFAULT_SCORER", "BM25STD"),
    ("MAXAGGREGATERESULTS", "unlimited"),
    ("MAXPREFIXEXPANSIONS", "100000"),
    ("MAXSEARCHRESULTS", "1000000"),
    ("MINPREFIX", "1"),
    ("MINSTEMLEN", "4"),
    ("MULTI_TEXT_SLOP", "100"),
    ("ON_TIMEOUT", "fail"),
];

/// Parses the name and the value of FT.CONFIG SET. Returns the dialect, or `None` for a fixed setting with its value.
pub(crate) fn parse_setting(args: &mut Args<'_>) -> Outcome<Option<u8>> {
    let word = args.bytes()?;
    let name = keyword(word);
    let dialect = match FIXED_SETTINGS.iter().find(|(known, _)| *known == name) {
        Some((_, value)) if args.keyword(value) => None,
        Some((_, value)) => return Err(Error::err(format!("the setting {name} is fixed at {value}"))),
        None if name == DEFAULT_DIALECT => u8::try_from(args.count_of(DEFAULT_DIALECT, 1..=4)?).ok(),
        None if name == "TIMEOUT" => return Err("ERR set the timeout of queries with CONFIG SET search-timeout".into()),
        None => return Err(Error::new(format!("Invalid option: {} is not supported", shown(word)))),
    };
    args.end().map(|()| dialect)
}
