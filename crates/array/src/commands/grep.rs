//! ARGREP: finds the elements whose values match predicates.

use std::borrow::Cow;
use std::fmt::Write;

use keyspace::{Context, Keyspace};
use memchr::memmem::Finder;
use module_api::{Args, Error, Outcome};
use regex::bytes::{Regex, RegexBuilder};
use resp::Reply;

use super::{SYNTAX, parse_index, take_limit, write_elements};
use crate::Array;

const PREDICATES_MAX: usize = 250;
const REGEX_BYTES_MAX: usize = 2048;
/// The memory of one compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

enum Predicate<'a> {
    Exact(&'a [u8]),
    Part(Box<Finder<'static>>),
    Glob(&'a [u8]),
    Regex(Regex),
}

pub(super) fn grep(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, from, to) = (args.bytes()?, take_bound(args)?, take_bound(args)?);
    let (mut patterns, mut limit) = (Vec::new(), usize::MAX);
    let (mut needs_all, mut with_values, mut ignores_case) = (false, false, false);
    while !args.is_empty() {
        let word = args.bytes()?.to_ascii_uppercase();
        match &word[..] {
            b"AND" | b"OR" => needs_all = word == b"AND",
            b"WITHVALUES" => with_values = true,
            b"NOCASE" => ignores_case = true,
            _ if args.is_empty() => return Err(SYNTAX.into()),
            b"LIMIT" => limit = take_limit(args)?,
            b"EXACT" | b"MATCH" | b"GLOB" | b"RE" => patterns.push((word, args.bytes()?)),
            _ => return Err(SYNTAX.into()),
        }
    }
    if !(1..=PREDICATES_MAX).contains(&patterns.len()) {
        return Err(if patterns.is_empty() { SYNTAX } else { "ERR too many predicates, maximum is 250" }.into());
    }
    let predicates = patterns.iter().map(|(kind, pattern)| Predicate::new(kind, pattern, ignores_case));
    let predicates = predicates.collect::<Outcome<Vec<_>>>()?;
    let array = keyspace.read_module::<Array>(context, key)?;
    let elements = array.into_iter().flat_map(|array| {
        let [from, to] = [from, to].map(|bound| bound.unwrap_or_else(|| array.len() - 1));
        context.metered(array.between(from, to))
    });
    let found = elements.filter(|(_, value)| {
        let holds = |predicate: &Predicate<'_>| predicate.holds(context, value, ignores_case);
        if needs_all { predicates.iter().all(holds) } else { predicates.iter().any(holds) }
    });
    write_elements(found.take(limit), with_values, reply);
    Ok(())
}

/// `None` stands for the highest index of the array.
fn take_bound(args: &mut Args<'_>) -> Outcome<Option<u64>> {
    match args.bytes()? {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        index => parse_index(index).map(Some),
    }
}

impl<'a> Predicate<'a> {
    fn new(kind: &[u8], pattern: &'a [u8], ignores_case: bool) -> Outcome<Self> {
        let text = match kind {
            b"EXACT" => return Ok(Self::Exact(pattern)),
            b"GLOB" => return Ok(Self::Glob(pattern)),
            b"MATCH" => return Ok(Self::Part(Box::new(Finder::new(&folded(pattern, ignores_case)).into_owned()))),
            _ => translate(pattern)?,
        };
        let mut builder = RegexBuilder::new(&text);
        builder.unicode(false).dot_matches_new_line(true).case_insensitive(ignores_case);
        let compiled = builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX).build();
        compiled.map(Self::Regex).map_err(|error| {
            let error = error.to_string();
            let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            Error::err(format!("invalid regular expression: {cause}"))
        })
    }

    fn holds(&self, context: &Context, value: &[u8], ignores_case: bool) -> bool {
        match self {
            Self::Part(_) if !context.may_search(value.len()) => false,
            // An expression that is too large for a DFA reads each byte once for each of its own.
            Self::Regex(regex) if !context.may_search(value.len().saturating_mul(regex.as_str().len())) => false,
            Self::Exact(text) if ignores_case => value.eq_ignore_ascii_case(text),
            Self::Exact(text) => value == *text,
            Self::Part(finder) => finder.find(&folded(value, ignores_case)).is_some(),
            Self::Glob(pattern) => context.matches_glob(pattern, value, ignores_case),
            Self::Regex(regex) => regex.is_match(value),
        }
    }
}

fn folded(text: &[u8], ignores_case: bool) -> Cow<'_, [u8]> {
    if ignores_case { text.to_ascii_lowercase().into() } else { text.into() }
}

/// Rewrites a POSIX extended expression on bytes in the syntax of the crate `regex`.
fn translate(pattern: &[u8]) -> Outcome<String> {
    if pattern.is_empty() {
        return Err("ERR regular expression is empty".into());
    }
    if pattern.len() > REGEX_BYTES_MAX {
        return Err("ERR regular expression is too long, maximum is 2048 bytes".into());
    }
    let (mut text, mut rest) = (String::new(), pattern);
    while let Some(&byte) = rest.split_off_first() {
        match (byte, rest.first()) {
            (b'\\', Some(b'1'..=b'9')) => return Err("ERR regular expression backreferences are not supported".into()),
            (b'\\', Some(&next)) => {
                rest = &rest[1..];
                text = match next {
                    b'<' | b'>' | b'a'..=b'z' | b'A'..=b'Z' => format!("{text}\\{}", char::from(next)),
                    _ => with_escaped(text, next),
                };
            }
            (b'[', _) => text += &bracket(&mut rest).ok_or("ERR invalid regular expression: Missing ']'")?,
            (b'{', Some(b',')) => text += "{0",
            (..0x80, _) => text.push(char::from(byte)),
            _ => text = with_escaped(text, byte),
        }
    }
    Ok(text)
}

/// Takes a bracket expression after its `[`. In POSIX only `^`, `-`, `]` and classes are special there.
fn bracket(rest: &mut &[u8]) -> Option<String> {
    let is_negated = rest.starts_with(b"^");
    *rest = &rest[usize::from(is_negated)..];
    let mut items = String::new();
    while items.is_empty() || !rest.starts_with(b"]") {
        if rest.starts_with(b"[:") {
            let end = rest.windows(2).position(|pair| pair == b":]")?;
            items += str::from_utf8(rest.split_off(..end + 2)?).ok()?;
            continue;
        }
        items = with_escaped(items, *rest.split_off_first()?);
        if let [b'-', last, later @ ..] = *rest
            && *last != b']'
        {
            (items, *rest) = (with_escaped(items + "-", *last), later);
        }
    }
    *rest = &rest[1..];
    Some(format!("[{}{items}]", if is_negated { "^" } else { "" }))
}

fn with_escaped(mut text: String, byte: u8) -> String {
    write!(text, "\\x{byte:02x}").expect("a string takes any text");
    text
}
