//! The REDUCE clause of GROUPBY.

use keyspace::{parse_double, parse_integer};
use module_api::{Args, Error, Outcome};

use crate::arguments::{MISSING, NOT_CONVERTIBLE, OUT_OF_BOUNDS, bad_arguments, counted_words, without_at};

const SAMPLE_SIZE_MAX: usize = 1000;
const RESOLUTION_MAX: usize = 1000;

/// One REDUCE clause.
pub(crate) struct Reducer {
    pub(crate) function: Function,
    /// The property to reduce, if any, and then the property after BY, if any.
    pub(crate) inputs: Vec<String>,
    pub(crate) alias: String,
}

#[derive(Clone, Copy)]
pub(crate) enum Function {
    Count,
    /// Also COUNT_DISTINCTISH, which is exact here.
    CountDistinct,
    Sum,
    Average,
    Min,
    Max,
    Deviation,
    /// Exact, so the resolution has no effect.
    Quantile(f64),
    ToList,
    FirstValue {
        is_descending: bool,
    },
    RandomSample(usize),
}

impl Reducer {
    /// Parses what follows REDUCE.
    pub(crate) fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let name = String::from_utf8_lossy(args.bytes().map_err(|_| bad_arguments("REDUCE", MISSING))?);
        let words = counted_words(args, &name)?;
        let alias = match args.keyword("AS") {
            true if args.is_empty() => return Err(bad_arguments("AS", MISSING)),
            true => args.text()?.to_owned(),
            false => {
                let words: Vec<_> = words.iter().map(|word| word.trim_start_matches('@')).collect();
                format!("__generated_alias{name}{}", words.join(",")).to_ascii_lowercase()
            }
        };
        let mut cursor = Cursor { name: &name, words: &words, at: 0, inputs: Vec::new() };
        Ok(Self { function: cursor.function()?, inputs: cursor.inputs, alias })
    }
}

/// A cursor over the arguments of a reducer.
struct Cursor<'a> {
    name: &'a str,
    words: &'a [&'a str],
    at: usize,
    inputs: Vec<String>,
}

impl<'a> Cursor<'a> {
    /// As in Redis, most reducers ignore surplus arguments.
    fn function(&mut self) -> Outcome<Function> {
        let function = match self.name.to_ascii_uppercase().as_str() {
            "COUNT" if self.words.is_empty() => return Ok(Function::Count),
            "COUNT" => return Err("Count accepts 0 values only".into()),
            "QUANTILE" => return self.quantile(),
            "FIRST_VALUE" => return self.first_value(),
            "RANDOM_SAMPLE" => return self.random_sample(),
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "SUM" => Function::Sum,
            "AVG" => Function::Average,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "STDDEV" => Function::Deviation,
            "TOLIST" => Function::ToList,
            name @ ("COLLECT" | "HLL" | "HLL_SUM") => {
                return Err(Error::new(format!("The reducer {name} is not supported")));
            }
            _ => return Err(Error::new(format!("No such reducer: {}", self.name))),
        };
        self.input().map(|()| function)
    }

    fn quantile(&mut self) -> Outcome<Function> {
        self.input()?;
        let quantile =
            parse_double(self.word()?.as_bytes()).ok_or_else(|| bad_arguments(self.name, NOT_CONVERTIBLE))?;
        if !(0.0..=1.0).contains(&quantile) {
            return Err("Percentage must be between 0.0 and 1.0".into());
        }
        if self.at < self.words.len() && !(1..=RESOLUTION_MAX).contains(&self.count()?) {
            return Err("Invalid resolution".into());
        }
        self.end().map(|()| Function::Quantile(quantile))
    }

    fn first_value(&mut self) -> Outcome<Function> {
        self.input()?;
        let mut is_descending = false;
        if self.keyword("BY") {
            self.input()?;
            is_descending = !self.keyword("ASC") && self.keyword("DESC");
        }
        self.end().map(|()| Function::FirstValue { is_descending })
    }

    fn random_sample(&mut self) -> Outcome<Function> {
        self.input()?;
        let size = self.count()?;
        if size > SAMPLE_SIZE_MAX { Err("Sample size too large".into()) } else { Ok(Function::RandomSample(size)) }
    }

    fn input(&mut self) -> Outcome {
        let word = self.word().map_err(|_| Error::new(format!("Missing arguments for {}", self.name)))?;
        self.inputs.push(without_at(word).to_owned());
        Ok(())
    }

    fn count(&mut self) -> Outcome<usize> {
        let number = parse_integer(self.word()?.as_bytes()).ok_or_else(|| bad_arguments(self.name, NOT_CONVERTIBLE))?;
        usize::try_from(number).map_err(|_| bad_arguments(self.name, OUT_OF_BOUNDS))
    }

    fn word(&mut self) -> Outcome<&'a str> {
        let word = self.words.get(self.at).ok_or_else(|| bad_arguments(self.name, MISSING))?;
        self.at += 1;
        Ok(word)
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.words.get(self.at).is_some_and(|word| word.eq_ignore_ascii_case(keyword));
        self.at += usize::from(is_next);
        is_next
    }

    fn end(&self) -> Outcome {
        let Some(word) = self.words.get(self.at) else { return Ok(()) };
        Err(Error::new(format!("Unknown argument `{word}` at position {} for {}", self.at, self.name)))
    }
}
