//! Paths: Redis's dialect of JSONPath with the further syntax of RFC 9535, and its legacy paths.
//!
//! A JSONPath is `$`, or begins with `$.` or `$[`. A command replies with an array for all its matches. Any other path is
//! a *legacy* path: it has the same syntax without the `$`, and a command replies for one match.

mod filter;
mod parser;
mod select;
mod string;
mod syntax;

use module_api::Outcome;

pub(crate) use select::{Match, clamped, locations, measure, values};
pub(crate) use syntax::{Dialect, Selector};

/// A path as the client has written it. As in Redis, it is parsed only if the key exists.
#[derive(Clone, Copy)]
pub(crate) struct Path<'a>(pub(crate) &'a str);

impl Path<'_> {
    /// The path of a command that names none.
    pub(crate) const DEFAULT: Self = Self(".");

    pub(crate) fn is_legacy(self) -> bool {
        !matches!(self.0.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..])
    }

    pub(crate) fn is_root(self) -> bool {
        matches!(self.0, "$" | ".")
    }

    /// Whether the path is valid and can have several matches. Most other paths are told without parsing.
    pub(crate) fn can_match_many(self) -> bool {
        (self.0.contains(['*', '?', ',', ':']) || self.0.contains(".."))
            && self
                .parse(Dialect::Current)
                .or_else(|_| self.parse(Dialect::Frozen))
                .is_ok_and(|selectors| !selectors.iter().all(Selector::is_single))
    }

    /// Whether the path has a name such as `[' a']`, which Redis reads as `['a']`.
    pub(crate) fn has_name_with_leading_space(self) -> bool {
        self.0.split(['[', ',']).skip(1).any(|name| matches!(name.trim_start().as_bytes(), [b'\'' | b'"', b' ', ..]))
    }

    /// Whether Redis 8.8 may select other values, although the path selects some here.
    pub(crate) fn may_select_otherwise_on_redis(self) -> bool {
        let is_plain =
            self.0.bytes().all(|byte| byte.is_ascii_graphic() && !b"*?,:\\".contains(&byte)) && !self.0.contains("..");
        // Both may parse: `@ in [1]` is a relation here, and `@.in[1]` there.
        let differs = |dialect| self.parse(dialect).map_or(true, |selectors| syntax::needs_current(&selectors));
        !is_plain && (differs(Dialect::Frozen) || differs(Dialect::Current))
    }

    pub(crate) fn parse(self, dialect: Dialect) -> Outcome<Vec<Selector>> {
        match self.0 {
            _ if self.is_root() => Ok(Vec::new()),
            text if !self.is_legacy() => parser::parse(text, dialect),
            text if text.starts_with('.') => parser::parse(&format!("${text}"), dialect),
            text => parser::parse(&format!("$.{text}"), dialect),
        }
    }
}
