//! The steps of a pipeline as the command writes them, and the parsers of their arguments.

use keyspace::parse_integer;
use module_api::{Args, Error, Outcome};

use crate::Expression;
use crate::arguments::{MISSING, bad_arguments, check_properties, count, counted_words, without_at};
use crate::reducer::Reducer;

const SORT_KEYS_MAX: usize = 8;
/// How many rows SORTBY keeps without MAX or LIMIT.
const SORTED_ROWS_DEFAULT: usize = 10;
/// The defaults of Redis's MAXSEARCHRESULTS and MAXAGGREGATERESULTS.
const OFFSET_MAX: usize = 1_000_000;
const COUNT_MAX: usize = 1 << 31;

/// One step. Names of properties have no `@`.
pub(crate) enum Step {
    Load(Vec<Load>),
    LoadAll,
    Apply { expression: Expression, alias: String },
    Filter(Expression),
    Arrange(Arrange),
    Group { keys: Vec<String>, reducers: Vec<Reducer> },
}

/// One item of LOAD.
pub(crate) struct Load {
    /// A name or a JSONPath.
    pub(crate) path: String,
    pub(crate) alias: String,
}

/// SORTBY and LIMIT, which form one step.
#[derive(Default)]
pub(crate) struct Arrange {
    /// Each with whether it descends.
    pub(crate) keys: Vec<(String, bool)>,
    pub(crate) offset: usize,
    /// From LIMIT or MAX.
    pub(crate) count: Option<usize>,
}

impl Step {
    pub(crate) fn parse_load(args: &mut Args<'_>) -> Outcome<Self> {
        if args.keyword("*") {
            return Ok(Self::LoadAll);
        }
        if args.clone().bytes().is_ok_and(|count| parse_integer(count).is_none()) {
            return Err(bad_arguments("LOAD", "Expected number of fields or `*`"));
        }
        let mut words = counted_words(args, "LOAD")?.into_iter().peekable();
        let mut loads = Vec::new();
        while let Some(path) = words.next().map(without_at) {
            let mut alias = path;
            if words.next_if(|word| word.eq_ignore_ascii_case("AS")).is_some() {
                alias = words.next().ok_or("LOAD path AS name - must be accompanied with NAME")?;
                if alias.eq_ignore_ascii_case("AS") {
                    return Err("Alias for LOAD cannot be `AS`".into());
                }
            }
            loads.push(Load { path: path.to_owned(), alias: alias.to_owned() });
        }
        Ok(Self::Load(loads))
    }

    pub(crate) fn parse_apply(args: &mut Args<'_>) -> Outcome<Self> {
        let text = args.bytes().map_err(|_| bad_arguments("APPLY", MISSING))?;
        let expression = Expression::parse(text)?;
        let alias = match args.keyword("AS") {
            true if args.is_empty() => return Err("AS needs argument".into()),
            true => args.text()?.to_owned(),
            false => String::from_utf8_lossy(text).into_owned(),
        };
        Ok(Self::Apply { expression, alias })
    }

    pub(crate) fn parse_filter(args: &mut Args<'_>) -> Outcome<Self> {
        Expression::parse(args.bytes().map_err(|_| bad_arguments("FILTER", MISSING))?).map(Self::Filter)
    }

    pub(crate) fn parse_group(args: &mut Args<'_>) -> Outcome<Self> {
        let key = |word: &str| {
            let error = || bad_arguments("GROUPBY", &format!("Unknown property `{word}`. Did you mean `@{word}`?"));
            word.strip_prefix('@').map(str::to_owned).ok_or_else(error)
        };
        let keys = counted_words(args, "GROUPBY")?.into_iter().map(key).collect::<Outcome<_>>()?;
        let mut reducers = Vec::new();
        while args.keyword("REDUCE") {
            check_properties(reducers.len())?;
            reducers.push(Reducer::parse(args)?);
        }
        Ok(Self::Group { keys, reducers })
    }

    /// The properties that the step reads or loads.
    pub(crate) fn inputs(&self) -> Vec<&String> {
        match self {
            Self::Load(loads) => loads.iter().map(|load| &load.path).collect(),
            Self::LoadAll => Vec::new(),
            Self::Apply { expression, .. } | Self::Filter(expression) => expression.properties().iter().collect(),
            Self::Arrange(arrange) => arrange.keys.iter().map(|(name, _)| name).collect(),
            Self::Group { keys, reducers } => keys.iter().chain(reducers.iter().flat_map(|it| &it.inputs)).collect(),
        }
    }
}

impl Arrange {
    pub(crate) fn parse_sort(&mut self, args: &mut Args<'_>) -> Outcome {
        if !self.keys.is_empty() {
            return Err("Multiple SORTBY steps are not allowed. Sort multiple fields in a single step".into());
        }
        for word in counted_words(args, "SORTBY")? {
            let is_descending = word.eq_ignore_ascii_case("DESC");
            match (word.strip_prefix('@'), self.keys.last_mut()) {
                (Some(name), _) => self.keys.push((name.to_owned(), false)),
                (None, Some(key)) if is_descending || word.eq_ignore_ascii_case("ASC") => key.1 = is_descending,
                (None, _) => return Err(Error::new(format!("MISSING ASC or DESC after sort field ({word})"))),
            }
        }
        if self.keys.len() > SORT_KEYS_MAX {
            return Err(Error::new(format!("Cannot sort by more than {SORT_KEYS_MAX} fields")));
        }
        if args.keyword("MAX") {
            self.count = Some(count(args, "MAX")?).filter(|count| *count > 0);
        }
        Ok(())
    }

    pub(crate) fn parse_limit(&mut self, args: &mut Args<'_>) -> Outcome {
        if args.remaining() < 2 {
            return Err("LIMIT requires two arguments".into());
        }
        let mut number = || args.integer_in(0..=i64::MAX, "LIMIT needs two numeric arguments").map(|it| it as usize);
        let (offset, count) = (number()?, number()?);
        if count == 0 && offset != 0 {
            return Err("The `offset` of the LIMIT must be 0 when `num` is 0".into());
        }
        if count > COUNT_MAX {
            return Err(Error::new(format!("LIMIT exceeds maximum of {COUNT_MAX}")));
        }
        if offset > OFFSET_MAX {
            return Err(Error::new(format!("OFFSET exceeds maximum of {OFFSET_MAX}")));
        }
        (self.offset, self.count) = (offset, Some(count));
        Ok(())
    }

    /// The position after the last row that the step keeps.
    pub(crate) fn end(&self) -> usize {
        let default = if self.keys.is_empty() { usize::MAX } else { SORTED_ROWS_DEFAULT };
        self.offset.saturating_add(self.count.unwrap_or(default))
    }
}
