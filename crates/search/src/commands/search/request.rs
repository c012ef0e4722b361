//! The arguments of FT.SEARCH.

use module_api::{Args, Outcome};

use crate::arguments::{OptionValues, keyword};
use crate::commands::highlight::Markup;
use crate::commands::options::{LIST_MAX, QueryOptions};
use crate::definition::Definition;
use crate::error::{bad_arguments, bad_query, over_limit, shown};
use crate::query::{Circle, Clause, NumericRange, Query, circle, numeric_range};

/// The highest offset and count of LIMIT.
const RESULTS_MAX: usize = 1_000_000;
const RETURNED_MAX: usize = 4096;

/// The options FILTER and GEOFILTER.
enum Filter {
    Numeric(NumericRange),
    Geo(Circle),
}

#[derive(Default)]
pub(crate) struct Request<'a> {
    pub(crate) index: &'a [u8],
    text: &'a [u8],
    pub(crate) options: QueryOptions<'a>,
    filters: Vec<(&'a [u8], Filter)>,
    pub(super) has_content: bool,
    pub(super) with_scores: bool,
    pub(super) with_payloads: bool,
    pub(super) with_sort_keys: bool,
    /// RETURN: each field or path, and its name in the reply.
    pub(super) returned: Option<Vec<(&'a str, &'a str)>>,
    pub(super) sort_by: Option<&'a str>,
    pub(super) is_descending: bool,
    pub(super) offset: usize,
    pub(super) count: usize,
    pub(super) markup: Markup<'a>,
}

impl<'a> Request<'a> {
    pub(crate) fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let (index, word_count, text) = (args.bytes()?, args.remaining(), args.bytes()?);
        let mut request = Self { index, text, has_content: true, count: 10, ..Self::default() };
        while let Some(word) = args.peek() {
            let mut rest = args.clone();
            rest.bytes()?;
            if request.parse_option(&keyword(word), &mut rest)? {
                *args = rest;
            } else {
                request.options.parse_option(args, word_count - args.remaining())?;
            }
        }
        request.has_content &= request.returned.as_ref().is_none_or(|returned| !returned.is_empty());
        Ok(request)
    }

    fn parse_option(&mut self, option: &str, args: &mut Args<'a>) -> Outcome<bool> {
        match option {
            "NOCONTENT" => self.has_content = false,
            "WITHSCORES" => self.with_scores = true,
            "WITHPAYLOADS" => self.with_payloads = true,
            "WITHSORTKEYS" => self.with_sort_keys = true,
            "RETURN" => self.parse_returned(args)?,
            "LIMIT" => self.parse_limit(args)?,
            "SORTBY" => {
                let name = args.name_of("SORTBY")?;
                if self.sort_by.replace(name.strip_prefix('@').unwrap_or(name)).is_some() {
                    return Err(bad_arguments("Multiple SORTBY steps are not allowed"));
                }
                self.is_descending = !args.keyword("ASC") && args.keyword("DESC");
            }
            "FILTER" => {
                let (name, min, max) = (args.word_of(option)?, args.word_of(option)?, args.word_of(option)?);
                self.filters.push((name, Filter::Numeric(numeric_range(min, max)?)));
            }
            "GEOFILTER" => {
                let name = args.word_of(option)?;
                let mut number = || args.number_of(option, f64::MIN..=f64::MAX);
                let numbers = [number()?, number()?, number()?];
                self.filters.push((name, Filter::Geo(circle(numbers, args.word_of(option)?)?)));
            }
            "HIGHLIGHT" => self.markup.parse_highlight(args)?,
            "SUMMARIZE" => self.markup.parse_summary(args)?,
            "ADDSCORES" => return Err(bad_arguments("ADDSCORES is not supported on FT.SEARCH")),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_returned(&mut self, args: &mut Args<'a>) -> Outcome {
        let names = (0..args.count_of("RETURN", 0..=LIST_MAX)?).map(|_| args.name_of("RETURN"));
        let mut names = names.collect::<Outcome<Vec<_>>>()?.into_iter().peekable();
        let returned = self.returned.get_or_insert_default();
        while let Some(path) = names.next() {
            let name =
                if names.next_if(|word| word.eq_ignore_ascii_case("AS")).is_some() { names.next() } else { Some(path) };
            let name = name.ok_or_else(|| bad_arguments("RETURN path AS name - must be accompanied with NAME"))?;
            if returned.iter().all(|(_, other)| *other != name) {
                returned.push((path, name));
            }
            if returned.len() > RETURNED_MAX {
                return Err(over_limit(format!("RETURN is limited to {RETURNED_MAX} fields")));
            }
        }
        Ok(())
    }

    fn parse_limit(&mut self, args: &mut Args<'a>) -> Outcome {
        let mut number =
            || args.count_of("LIMIT", 0..=usize::MAX).map_err(|_| bad_arguments("LIMIT needs two numeric arguments"));
        (self.offset, self.count) = (number()?, number()?);
        match (self.offset, self.count) {
            (1.., 0) => Err(over_limit("The `offset` of the LIMIT must be 0 when `num` is 0")),
            (_, count) if count > RESULTS_MAX => Err(over_limit(format!("LIMIT exceeds maximum of {RESULTS_MAX}"))),
            (offset, _) if offset > RESULTS_MAX => Err(over_limit(format!("OFFSET exceeds maximum of {RESULTS_MAX}"))),
            _ => Ok(()),
        }
    }

    pub(crate) fn query(&self, definition: &Definition) -> Outcome<Query> {
        let node = |(name, filter): &(&[u8], Filter)| {
            let (at, field) =
                definition.field(name).ok_or_else(|| bad_query(format!("Unknown Field '{}'", shown(name))))?;
            let (clause, kind) = match filter {
                Filter::Numeric(range) => (Clause::Numeric(at, *range), "numeric"),
                Filter::Geo(circle) => (Clause::Geo(at, *circle), "geo"),
            };
            match field.kind.name().eq_ignore_ascii_case(kind) {
                true => Ok(clause.into()),
                false => Err(bad_query(format!("Field is not a {kind} field, field: {}", shown(name)))),
            }
        };
        self.options.parse_query(self.text, definition, self.filters.iter().map(node).collect::<Outcome<_>>()?)
    }
}
