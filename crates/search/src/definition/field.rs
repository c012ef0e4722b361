//! One field of an index's schema.

use json::JsonPath;
use module_api::{Args, Error, Outcome};

use super::{FieldMask, KeyType};
use crate::arguments::{OptionValues, bad_value, keyword};
use crate::error::{bad_arguments, bad_query, shown};
use crate::shape::Coordinates;
use crate::vector::{ElementType, GraphOptions, Metric, Space};

const DIMENSIONS_MAX: usize = 1 << 16;
const M_MAX: usize = 512;
const EF_MAX: usize = 4096;
const DEFAULT_GRAPH: GraphOptions = GraphOptions { m: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 };

/// As in Redis, the language makes no difference.
const PHONETIC_MATCHERS: [&str; 4] = ["dm:en", "dm:pt", "dm:fr", "dm:es"];
const VAMANA: &str = "SVS-VAMANA";
const COMPRESSIONS: [&str; 6] = ["LVQ8", "LVQ4", "LVQ4x4", "LVQ4x8", "LeanVec4x8", "LeanVec8x8"];

/// Where a value is in a key: a field of a hash, or a path in a JSON document.
#[derive(Clone)]
pub(crate) struct Location {
    pub(crate) text: String,
    /// `None` for a hash.
    pub(crate) path: Option<JsonPath>,
}

impl Location {
    pub(crate) fn parse(text: &str, key_type: KeyType) -> Outcome<Self> {
        let invalid = |_| Error::new(format!("SEARCH_PATH_BAD Invalid JSONPath '{}'", shown(text.as_bytes())));
        let path = (key_type == KeyType::Json).then(|| JsonPath::parse(text).map_err(invalid)).transpose()?;
        Ok(Self { text: text.to_owned(), path })
    }
}

#[derive(Clone, Copy)]
pub(crate) enum FieldKind {
    /// `number` counts the TEXT fields before this one.
    Text {
        number: usize,
        weight: f64,
    },
    Tag {
        separator: Option<u8>,
    },
    Numeric,
    Geo,
    Shape(Coordinates),
    /// A field without a graph is FLAT.
    Vector {
        space: Space,
        graph: Option<GraphOptions>,
    },
}

impl FieldKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Shape(_) => "GEOSHAPE",
            Self::Vector { .. } => "VECTOR",
        }
    }
}

pub(crate) struct Field {
    /// The name in queries.
    pub(crate) name: String,
    pub(crate) location: Location,
    pub(crate) kind: FieldKind,
    pub(crate) is_case_sensitive: bool,
    pub(crate) is_sortable: bool,
    /// UNF: the field is sorted as it is, and not in lower case.
    pub(crate) is_unnormalized: bool,
    pub(crate) is_stemmed: bool,
    pub(crate) is_phonetic: bool,
    /// The algorithm was given as SVS-VAMANA. An HNSW graph serves it.
    pub(crate) is_vamana: bool,
    pub(crate) is_indexed: bool,
    /// Only FT.INFO shows it. A query for a suffix always reads all terms.
    pub(crate) has_suffix_trie: bool,
    pub(crate) indexes_empty: bool,
    pub(crate) indexes_missing: bool,
    /// How many words FT.CREATE has up to the end of this field.
    pub(super) words_end: usize,
}

impl Field {
    /// `text_count` is the number of TEXT fields before this one.
    pub(super) fn parse(args: &mut Args<'_>, key_type: KeyType, text_count: usize) -> Outcome<Self> {
        let identifier = args.name_of("SCHEMA")?;
        let name = if args.keyword("AS") { args.name_of("AS")? } else { identifier };
        if name.is_empty() {
            return Err(bad_query("Field name cannot be empty"));
        }
        let quoted = shown(name.as_bytes());
        let word = args.bytes().map_err(|_| bad_arguments(format!("Field `{quoted}` does not have a type")))?;
        let is_vamana = keyword(word) == "VECTOR" && args.clone().keyword(VAMANA);
        let kind = match keyword(word).as_str() {
            "TEXT" => FieldKind::Text { number: text_count, weight: 1.0 },
            "TAG" => FieldKind::Tag { separator: (key_type == KeyType::Hash).then_some(b',') },
            "NUMERIC" => FieldKind::Numeric,
            "GEO" => FieldKind::Geo,
            "VECTOR" => parse_vector(args, is_vamana)?,
            "GEOSHAPE" if args.keyword("FLAT") => FieldKind::Shape(Coordinates::Flat),
            "GEOSHAPE" => {
                args.keyword("SPHERICAL");
                FieldKind::Shape(Coordinates::Spherical)
            }
            _ => return Err(bad_arguments(format!("Invalid field type for field `{quoted}`"))),
        };
        let mut field = Self {
            name: name.to_owned(),
            location: Location::parse(identifier, key_type)?,
            kind,
            is_case_sensitive: false,
            is_sortable: false,
            is_unnormalized: false,
            is_stemmed: true,
            is_phonetic: false,
            is_vamana,
            is_indexed: true,
            has_suffix_trie: false,
            indexes_empty: false,
            indexes_missing: false,
            words_end: 0,
        };
        while field.parse_option(args)? {}
        let is_exact = key_type == KeyType::Json || field.is_case_sensitive || matches!(kind, FieldKind::Numeric);
        field.is_unnormalized |= field.is_sortable && is_exact;
        if field.indexes_missing && !field.is_indexed {
            return Err(bad_arguments(format!(
                "Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `{quoted}`"
            )));
        }
        Ok(field)
    }

    /// Returns false if the next word is no option of this field. It then begins the next field.
    fn parse_option(&mut self, args: &mut Args<'_>) -> Outcome<bool> {
        use FieldKind::{Geo, Numeric, Shape, Tag, Text};
        let mut next = args.clone();
        let Ok(word) = next.bytes() else { return Ok(false) };
        let option = keyword(word);
        // A field may have the name of an option, as `weight` often does.
        let types = ["AS", "TEXT", "TAG", "NUMERIC", "GEO", "GEOSHAPE", "VECTOR"];
        if option == "WEIGHT" && next.peek().is_some_and(|word| types.contains(&keyword(word).as_str())) {
            return Ok(false);
        }
        match (option.as_str(), &mut self.kind) {
            ("WEIGHT", Text { weight, .. }) => *weight = next.number_of("weight", 0.0..=f64::MAX)?,
            ("NOSTEM", Text { .. }) => self.is_stemmed = false,
            ("PHONETIC", Text { .. }) => {
                next.choice_of("PHONETIC", &PHONETIC_MATCHERS, |matcher| matcher)?;
                self.is_phonetic = true;
            }
            ("SEPARATOR", Tag { separator }) => match next.word_of("SEPARATOR")? {
                [byte] => *separator = Some(*byte),
                word => {
                    let word = shown(word);
                    return Err(bad_arguments(format!("Tag separator must be a single character. Got `{word}`")));
                }
            },
            ("CASESENSITIVE", Tag { .. }) => self.is_case_sensitive = true,
            ("WITHSUFFIXTRIE", Text { .. } | Tag { .. }) => self.has_suffix_trie = true,
            ("INDEXEMPTY", Text { .. } | Tag { .. }) => self.indexes_empty = true,
            ("INDEXMISSING", _) => self.indexes_missing = true,
            ("SORTABLE", Text { .. } | Tag { .. } | Numeric | Geo | Shape(_)) => {
                (self.is_sortable, self.is_unnormalized) = (true, next.keyword("UNF"));
            }
            ("NOINDEX", Text { .. } | Tag { .. } | Numeric | Geo | Shape(_)) => self.is_indexed = false,
            _ => return Ok(false),
        }
        *args = next;
        Ok(true)
    }

    pub(super) const fn is_known_to_0_3(&self) -> bool {
        !self.is_phonetic && !self.is_vamana && !matches!(self.kind, FieldKind::Shape(_))
    }

    /// The set with only this field. Empty unless it is a TEXT field.
    pub(crate) fn mask(&self) -> FieldMask {
        if let FieldKind::Text { number, .. } = self.kind { 1 << number } else { 0 }
    }
}

fn parse_vector(args: &mut Args<'_>, is_vamana: bool) -> Outcome<FieldKind> {
    const COUNT: &str = "vector similarity number of parameters";
    let algorithm = keyword(args.word_of("vector similarity algorithm")?);
    let mut graph = match algorithm.as_str() {
        "FLAT" => None,
        "HNSW" | VAMANA => Some(DEFAULT_GRAPH),
        _ => return Err(bad_value("vector similarity algorithm", "Unknown argument")),
    };
    let [construction, runtime] =
        if is_vamana { ["CONSTRUCTION_WINDOW_SIZE", "SEARCH_WINDOW_SIZE"] } else { ["EF_CONSTRUCTION", "EF_RUNTIME"] };
    let count = args.count_of(COUNT, 0..=64)?;
    if count % 2 == 1 {
        return Err(bad_value(COUNT, "Expected an even number"));
    }
    let (mut element_type, mut dimensions, mut metric) = (None, None, None);
    for _ in 0..count / 2 {
        let name = keyword(args.word_of("vector similarity")?);
        let option = &format!("vector similarity {algorithm} index `{name}`");
        match (name.as_str(), &mut graph) {
            ("TYPE", _) => element_type = Some(args.choice_of(option, &ElementType::ALL, ElementType::name)?),
            ("DIM", _) => dimensions = Some(args.count_of(option, 1..=DIMENSIONS_MAX)?),
            ("DISTANCE_METRIC", _) => metric = Some(args.choice_of(option, &Metric::ALL, Metric::name)?),
            ("INITIAL_CAP", _) | ("BLOCK_SIZE", None) => _ = args.count_of(option, 0..=usize::MAX)?,
            ("M", Some(graph)) if !is_vamana => graph.m = args.count_of(option, 2..=M_MAX)?,
            // The lowest layer of HNSW has twice as many links as M.
            ("GRAPH_MAX_DEGREE", Some(graph)) if is_vamana => {
                graph.m = args.count_of(option, 1..=2 * M_MAX)?.div_ceil(2).max(2)
            }
            (_, Some(graph)) if name == construction => graph.ef_construction = args.count_of(option, 1..=EF_MAX)?,
            (_, Some(graph)) if name == runtime => graph.ef_runtime = args.count_of(option, 1..=usize::MAX)?,
            ("COMPRESSION", _) if is_vamana => _ = args.choice_of(option, &COMPRESSIONS, |name| name)?,
            ("TRAINING_THRESHOLD" | "REDUCE", _) if is_vamana => _ = args.count_of(option, 0..=usize::MAX)?,
            ("EPSILON", Some(graph)) => graph.epsilon = args.number_of(option, 0.0..=f64::MAX)?,
            _ => return Err(bad_arguments(format!("Bad arguments for algorithm {algorithm}: {name}"))),
        }
    }
    let missing = |name| {
        bad_arguments(format!(
            "Missing mandatory parameter: cannot create {algorithm} index without specifying {name} argument"
        ))
    };
    let space = Space {
        element_type: element_type.ok_or_else(|| missing("TYPE"))?,
        dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
        metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
    };
    Ok(FieldKind::Vector { space, graph })
}
