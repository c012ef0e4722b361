//! The errors of search commands, with the codes of Redis 8.8.

use std::borrow::Cow;
use std::fmt::Display;

use module_api::Error;

/// The most bytes of a user's word that an error repeats.
const SHOWN_BYTES_MAX: usize = 128;

pub(crate) fn bad_arguments(message: impl Display) -> Error {
    Error::new(format!("SEARCH_PARSE_ARGS {message}"))
}

pub(crate) fn bad_query(message: impl Display) -> Error {
    Error::new(format!("SEARCH_QUERY_BAD {message}"))
}

pub(crate) fn syntax(message: impl Display) -> Error {
    Error::new(format!("SEARCH_SYNTAX {message}"))
}

pub(crate) fn over_limit(message: impl Display) -> Error {
    Error::new(format!("SEARCH_LIMIT_OVER {message}"))
}

pub(crate) fn unknown_argument(word: &[u8]) -> Error {
    Error::new(format!("SEARCH_ARG_UNRECOGNIZED Unknown argument `{}`", shown(word)))
}

pub(crate) fn unknown_property(name: &str) -> Error {
    Error::new(format!("SEARCH_PROP_NOT_FOUND Property `{}` not loaded nor in schema", shown(name.as_bytes())))
}

/// Libraries look for the words of Redis 8.8, or for one of the two phrases of Redis Stack.
pub(crate) fn no_index(name: &[u8]) -> Error {
    Error::new(format!("SEARCH_INDEX_NOT_FOUND Index not found: {} (Unknown index name: no such index)", shown(name)))
}

/// Refuses something that Redis has.
pub(crate) fn unsupported(what: impl Display) -> Error {
    Error::err(format!("{what} is not supported"))
}

pub(crate) fn invalid_part() -> Error {
    "ERR a shard has sent an invalid part of the result".into()
}

pub(crate) fn shown(word: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_BYTES_MAX)])
}
