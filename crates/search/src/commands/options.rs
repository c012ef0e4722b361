//! The options that FT.SEARCH, FT.AGGREGATE and FT.HYBRID share. They decide which documents match, and their scores.

use std::cell::Cell;

use module_api::{Args, Error, Outcome};

use crate::analysis::{Language, StopWords};
use crate::arguments::{OptionValues, keyword};
use crate::catalog::Catalog;
use crate::definition::{Definition, FieldMask};
use crate::error::{bad_arguments, shown, unsupported};
use crate::execution::Scorer;
use crate::query::{self, Clause, Expanders, Grammar, Node, Parameters, Proximity, Query};

/// The most words of a list, such as INKEYS.
pub(super) const LIST_MAX: usize = 1 << 20;

/// The values of EXPANDER.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Expander {
    #[default]
    All,
    Stems,
    Synonyms,
    Phonetics,
}

impl Expander {
    const ALL: [Self; 4] = [Self::All, Self::Stems, Self::Synonyms, Self::Phonetics];

    fn name(self) -> &'static str {
        ["DEFAULT", "SBSTEM", "SYNONYM", "PHONETIC"][self as usize]
    }
}

#[derive(Default)]
pub(super) struct QueryOptions<'a> {
    pub(super) dialect: Cell<Option<usize>>,
    pub(super) parameters: Parameters<'a>,
    pub(super) is_verbatim: bool,
    expander: Expander,
    pub(super) payload: &'a [u8],
    keeps_stop_words: bool,
    pub(super) language: Option<Language>,
    pub(super) proximity: Proximity,
    pub(super) scorer: Scorer,
    tanh_factor: Option<f64>,
    fields: Option<Vec<&'a [u8]>>,
    keys: Option<Vec<&'a [u8]>>,
    pub(super) timeout_ms: Option<u64>,
    /// The query does not renew a temporary index. The node itself lists the documents of an idle one that way.
    pub(super) is_no_touch: bool,
}

impl<'a> QueryOptions<'a> {
    /// Parses the next option, which must be one of these. `position` is for the error.
    pub(super) fn parse_option(&mut self, args: &mut Args<'a>, position: usize) -> Outcome {
        let word = args.bytes()?;
        match keyword(word).as_str() {
            "DIALECT" => {
                let invalid = |_| bad_arguments("DIALECT requires a non negative integer >=1 and <= 4");
                self.dialect.set(Some(args.count_of("DIALECT", 1..=4).map_err(invalid)?));
            }
            "PARAMS" => self.parse_parameters(args)?,
            "VERBATIM" => self.is_verbatim = true,
            "NOSTOPWORDS" => self.keeps_stop_words = true,
            "LANGUAGE" => self.language = Some(Language::parse(args.word_of("LANGUAGE")?)?),
            "SLOP" => {
                let slop = if args.keyword("-1") { usize::MAX } else { args.count_of("SLOP", 0..=usize::MAX)? };
                self.proximity.slop = Some(u32::try_from(slop).unwrap_or(u32::MAX));
            }
            "INORDER" => self.proximity.is_in_order = Some(true),
            "SCORER" => self.scorer = Scorer::parse(args.word_of("SCORER")?)?,
            "BM25STD_TANH_FACTOR" => self.tanh_factor = Some(args.number_of("BM25STD_TANH_FACTOR", 1.0..=10_000.0)?),
            "INFIELDS" => self.fields = Some(args.list_of("INFIELDS", LIST_MAX)?).filter(|fields| !fields.is_empty()),
            "INKEYS" => self.keys = Some(args.list_of("INKEYS", LIST_MAX)?),
            "TIMEOUT" => {
                let invalid = |_| bad_arguments("TIMEOUT requires a non negative integer");
                self.timeout_ms = Some(args.count_of("TIMEOUT", 0..=usize::MAX).map_err(invalid)? as u64);
            }
            "_NOTOUCH" => self.is_no_touch = true,
            // The count is always exact.
            "WITHCOUNT" | "WITHOUTCOUNT" => (),
            "FORMAT" if args.keyword("STRING") => (),
            "FORMAT" => return Err(unsupported(format!("FORMAT {}", shown(args.word_of("FORMAT")?)))),
            "EXPANDER" => self.expander = args.choice_of("EXPANDER", &Expander::ALL, Expander::name)?,
            "PAYLOAD" => self.payload = args.word_of("PAYLOAD")?,
            "EXPLAINSCORE" => return Err(unsupported("the option EXPLAINSCORE")),
            _ => {
                let word = shown(word);
                return Err(Error::new(format!(
                    "SEARCH_ARG_UNRECOGNIZED Unknown argument `{word}` at position {position} for <main>"
                )));
            }
        }
        if let (Scorer::Bm25StdTanh(factor), Some(given)) = (&mut self.scorer, self.tanh_factor) {
            *factor = given;
        }
        Ok(())
    }

    fn parse_parameters(&mut self, args: &mut Args<'a>) -> Outcome {
        let words = args.list_of("PARAMS", LIST_MAX)?;
        let (pairs, []) = words.as_chunks::<2>() else {
            return Err("SEARCH_ADD_ARGS Parameters must be specified in PARAM VALUE pairs".into());
        };
        match pairs.iter().find(|[name, value]| self.parameters.insert(name, value).is_some()) {
            Some([name, _]) => Err(Error::new(format!("SEARCH_ADD_ARGS Duplicate parameter `{}`", shown(name)))),
            None => Ok(()),
        }
    }

    /// Completes the options with the settings of FT.CONFIG.
    pub(super) fn take_defaults(&self, catalog: &Catalog) {
        self.dialect.update(|given| given.or_else(|| Some(catalog.default_dialect())));
    }

    pub(super) fn dialect(&self) -> usize {
        self.dialect.get().unwrap_or(1)
    }

    pub(super) fn expanders<'c>(&self, definition: &Definition, catalog: &'c Catalog) -> Expanders<'c> {
        let is_on = |expander| !self.is_verbatim && [Expander::All, expander].contains(&self.expander);
        Expanders {
            language: is_on(Expander::Stems).then(|| self.language.unwrap_or(definition.language)),
            synonyms: catalog.synonyms(&definition.name).filter(|_| is_on(Expander::Synonyms)),
            has_phonetics: is_on(Expander::Phonetics),
        }
    }

    /// Parses the text of a query. Its documents must also match the `filters`.
    pub(super) fn parse_query(&self, text: &[u8], definition: &Definition, mut filters: Vec<Node>) -> Outcome<Query> {
        let field_mask = |name: &&[u8]| match definition.field(name) {
            Some((_, field)) => Ok(field.mask()),
            None => Err(crate::error::unknown_property(&shown(name))),
        };
        let fields = match &self.fields {
            Some(names) => names.iter().try_fold(0, |all, name| field_mask(name).map(|mask| all | mask))?,
            None => FieldMask::MAX,
        };
        let stop_words = if self.keeps_stop_words { StopWords::NONE } else { &definition.stop_words };
        let language = self.language.unwrap_or(definition.language);
        let grammar =
            Grammar { definition, language, dialect: self.dialect(), parameters: &self.parameters, stop_words, fields };
        let mut query = query::parse(text, grammar)?;
        let aliases: Vec<_> = query.vector_queries().into_iter().filter_map(|vectors| vectors.alias.as_ref()).collect();
        if aliases.iter().collect::<std::collections::BTreeSet<_>>().len() < aliases.len() {
            return Err("SEARCH_FIELD_DUP A distance field is specified more than once".into());
        }
        filters.extend(self.keys.iter().map(|keys| Clause::Keys(keys.iter().map(|key| key.to_vec()).collect()).into()));
        if !filters.is_empty() {
            filters.insert(0, query.filter);
            query.filter = Clause::And(filters).into();
        }
        Ok(query)
    }
}
