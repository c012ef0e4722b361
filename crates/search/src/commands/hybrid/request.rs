//! The arguments of FT.HYBRID.

use aggregation::Pipeline;
use keyspace::{parse_double, parse_integer};
use module_api::{Args, Outcome};

use crate::arguments::{OptionValues, keyword};
use crate::commands::options::QueryOptions;
use crate::error::{bad_arguments, shown, unknown_argument, unsupported};
use crate::execution::Scorer;

const WINDOW_MAX: usize = 1_000_000;
const SCORE_ALIAS: &str = "YIELD_SCORE_AS";

#[derive(Clone, Copy)]
pub(super) enum Fusion {
    /// Reciprocal rank fusion.
    Ranks { constant: f64 },
    /// The weights of the text score and of the similarity.
    Linear { alpha: f64, beta: f64 },
}

/// The clause VSIM.
pub(super) struct VectorSide<'a> {
    pub(super) field: &'a [u8],
    pub(super) parameter: &'a [u8],
    count: usize,
    /// Set for RANGE.
    pub(super) radius: Option<f64>,
    /// The names are in upper case.
    pub(super) options: Vec<(String, &'a [u8])>,
    pub(super) filter: &'a [u8],
    pub(super) alias: Option<&'a str>,
}

pub(super) struct Request<'a> {
    pub(super) index: &'a [u8],
    pub(super) text: &'a [u8],
    pub(super) text_alias: Option<&'a str>,
    pub(super) vectors: VectorSide<'a>,
    pub(super) fusion: Fusion,
    /// How many documents each side contributes.
    pub(super) window: usize,
    /// The name of the fused score.
    pub(super) score_name: &'a str,
    pub(super) options: QueryOptions<'a>,
    pub(super) pipeline: Pipeline,
}

impl<'a> Request<'a> {
    pub(super) fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let (index, count) = (args.bytes()?, args.remaining());
        // The count of the subqueries may be left out.
        args.keyword("2");
        args.keyword("SEARCH").then_some(()).ok_or_else(|| bad_arguments("SEARCH keyword is required"))?;
        let (text, mut text_alias, mut options) = (args.word_of("SEARCH")?, None, QueryOptions::default());
        options.dialect.set(Some(2));
        while !args.keyword("VSIM") {
            let word = args.bytes().map_err(|_| bad_arguments("VSIM argument is required"))?;
            match keyword(word).as_str() {
                "SCORER" => options.scorer = Scorer::parse(args.word_of("SCORER")?)?,
                SCORE_ALIAS => text_alias = Some(args.name_of(SCORE_ALIAS)?),
                _ => return Err(bad_arguments(format!("Unknown argument `{}` in SEARCH", shown(word)))),
            }
        }
        let (vectors, fusion, pipeline) =
            (VectorSide::parse(args)?, Fusion::Ranks { constant: 60.0 }, Pipeline::default());
        let mut request =
            Self { index, text, text_alias, vectors, fusion, window: 20, score_name: "__score", options, pipeline };
        while let Some(word) = args.peek() {
            match keyword(word).as_str() {
                _ if request.pipeline.parse_step(args)? || args.keyword("NOSORT") => (),
                _ if args.keyword("COMBINE") => request.parse_fusion(args)?,
                "PARAMS" | "TIMEOUT" | "FORMAT" => request.options.parse_option(args, count - args.remaining())?,
                option @ ("DIALECT" | "WITHCURSOR" | "EXPLAINSCORE") => {
                    return Err(unsupported(format!("the option {option} of FT.HYBRID")));
                }
                _ => return Err(unknown_argument(word)),
            }
        }
        if !request.pipeline.has_limit() {
            request.pipeline.push_limit(0, 10);
        }
        Ok(request)
    }

    fn parse_fusion(&mut self, args: &mut Args<'a>) -> Outcome {
        let method = args.choice_of("COMBINE", &["RRF", "LINEAR"], |name| name)?;
        let has_count = args.peek().is_some_and(|word| parse_integer(word).is_some());
        let (mut constant, mut alpha, mut beta) = (60.0, None, None);
        for (name, value) in if has_count { pairs(args, method)? } else { Vec::new() } {
            let invalid = || bad_arguments(format!("Invalid {name} value"));
            let number = || parse_double(value).filter(|number| number.is_finite()).ok_or_else(invalid);
            match (name.as_str(), method) {
                ("WINDOW", _) => self.window = count_in(value, 1, WINDOW_MAX).ok_or_else(invalid)?,
                (SCORE_ALIAS, _) => self.score_name = str::from_utf8(value).map_err(|_| invalid())?,
                ("CONSTANT", "RRF") => {
                    constant = Some(number()?).filter(|constant| *constant >= 0.0).ok_or_else(invalid)?
                }
                ("ALPHA", "LINEAR") => alpha = Some(number()?),
                ("BETA", "LINEAR") => beta = Some(number()?),
                _ => return Err(unknown_argument(name.as_bytes())),
            }
        }
        if args.keyword(SCORE_ALIAS) {
            self.score_name = args.name_of(SCORE_ALIAS)?;
        }
        self.fusion = match (method, alpha, beta) {
            ("RRF", ..) => Fusion::Ranks { constant },
            (_, None, None) => Fusion::Linear { alpha: 0.3, beta: 0.7 },
            (_, Some(alpha), Some(beta)) => Fusion::Linear { alpha, beta },
            (_, None, _) => return Err(bad_arguments("Missing value for ALPHA")),
            (.., None) => return Err(bad_arguments("Missing value for BETA")),
        };
        Ok(())
    }

    /// How many documents the vector side contributes.
    pub(super) fn vector_window(&self) -> usize {
        if self.vectors.radius.is_some() { self.window } else { self.window.min(self.vectors.count) }
    }

    /// The properties that each row shows, and those that it shows only if a step names them. LOAD hides the key, and the
    /// fused score unless that has an alias.
    pub(super) fn own_names(&self) -> (Vec<&'a str>, Vec<&'a str>) {
        let (loaded, loads_all) = self.pipeline.loads();
        let names = ["__key", self.score_name].into_iter().chain(self.text_alias).chain(self.vectors.alias);
        names.partition(|name| loaded.is_empty() && !loads_all || !["__key", "__score"].contains(name))
    }
}

impl<'a> VectorSide<'a> {
    fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let field = args
            .word_of("VSIM")?
            .strip_prefix(b"@")
            .ok_or_else(|| bad_arguments("Missing @ prefix for vector field name"))?;
        let no_parameter = || bad_arguments("Invalid vector argument, expected a parameter name starting with $");
        let parameter = args.word_of("VSIM")?.strip_prefix(b"$").ok_or_else(no_parameter)?;
        let mut side =
            Self { field, parameter, count: 10, radius: None, options: Vec::new(), filter: b"*", alias: None };
        if let Some((method, required)) =
            [("KNN", "K"), ("RANGE", "RADIUS")].into_iter().find(|(method, _)| args.keyword(method))
        {
            side.options = pairs(args, method)?;
            let at = side.options.iter().position(|(name, _)| name == required);
            let (_, value) =
                side.options.remove(at.ok_or_else(|| bad_arguments(format!("Missing required argument {required}")))?);
            let invalid = || bad_arguments(format!("Invalid {required} value"));
            match method {
                "KNN" => side.count = count_in(value, 1, usize::MAX).ok_or_else(invalid)?,
                _ => side.radius = Some(parse_double(value).filter(|radius| *radius >= 0.0).ok_or_else(invalid)?),
            }
        }
        if args.keyword("FILTER") {
            let count = args.peek().and_then(|word| count_in(word, 1, 5));
            let words = if count.is_some() { args.list_of("FILTER", 5)? } else { vec![args.word_of("FILTER")?] };
            let (options, []) = words[1..].as_chunks::<2>() else {
                return Err(bad_arguments("Invalid argument count for FILTER"));
            };
            side.filter = words[0];
            side.options.extend(options.iter().map(|[name, value]| (keyword(name), *value)));
        }
        side.alias = args.keyword(SCORE_ALIAS).then(|| args.name_of(SCORE_ALIAS)).transpose()?;
        Ok(side)
    }
}

/// Parses a count of words, and that many names and values.
fn pairs<'a>(args: &mut Args<'a>, clause: &str) -> Outcome<Vec<(String, &'a [u8])>> {
    let words = args.list_of(clause, 64)?;
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(bad_arguments(format!("{clause} expects pairs of key value arguments")));
    };
    Ok(pairs.iter().map(|[name, value]| (keyword(name), *value)).collect())
}

fn count_in(word: &[u8], min: usize, max: usize) -> Option<usize> {
    usize::try_from(parse_integer(word)?).ok().filter(|count| (min..=max).contains(count))
}
