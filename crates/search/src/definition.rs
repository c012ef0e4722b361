//! The definition of an index: the arguments of FT.CREATE.
//!
//! A definition is stored as that command, and every replica parses it. So a later release must accept every definition
//! that this one accepts.

mod field;

use std::collections::BTreeSet;

use aggregation::Expression;
use json::JsonPath;
use module_api::{Args, Error, Outcome};
use resp::{ArgumentRanges, Arguments, parse_stored, write_command};

pub(crate) use self::field::{Field, FieldKind, Location};
use crate::analysis::{Language, StopWords, lowercase};
use crate::arguments::{OptionValues, keyword};
use crate::error::{bad_arguments, bad_query, over_limit, shown, unknown_argument};

const DEFINITION_BYTES_MAX: usize = 1 << 20;
const FIELDS_MAX: usize = 1024;
const TEXT_FIELDS_MAX: usize = FieldMask::BITS as usize;
const PREFIXES_MAX: usize = 1024;
const STOP_WORDS_MAX: usize = 16 << 10;

/// The options without a value that FT.INFO shows.
const FLAGS: [&str; 5] = ["NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL", "MAXTEXTFIELDS"];
const FLAGS_OF_0_3: [&str; 2] = ["NOHL", "MAXTEXTFIELDS"];

/// A set of TEXT fields, by their numbers among the TEXT fields.
pub(crate) type FieldMask = u128;

/// The type of the keys in an index.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum KeyType {
    #[default]
    Hash,
    Json,
}

impl KeyType {
    pub(crate) fn name(self) -> &'static str {
        ["HASH", "JSON"][self as usize]
    }
}

/// Which keys an index has, and how it indexes them.
#[derive(Default)]
pub(crate) struct Definition {
    /// FT.CREATE as a RESP array. Two definitions are the same if their commands are.
    pub(crate) command: Vec<u8>,
    /// A hash of the command.
    pub(crate) fingerprint: u64,
    pub(crate) name: Vec<u8>,
    pub(crate) key_type: KeyType,
    pub(crate) prefixes: Vec<Vec<u8>>,
    pub(crate) filter: Option<KeyFilter>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Location>,
    pub(crate) score: f64,
    pub(crate) score_field: Option<Location>,
    pub(crate) payload_field: Option<Location>,
    pub(crate) stop_words: StopWords,
    /// Those of [`FLAGS`] that were given, in that order.
    pub(crate) options: Vec<&'static str>,
    pub(crate) indexes_all: bool,
    /// TEMPORARY: the index and its documents are deleted after this time without a query or a write.
    pub(crate) idle_seconds_max: Option<usize>,
    pub(crate) fields: Vec<Field>,
    /// The weight of each TEXT field: how many times an occurrence counts.
    pub(crate) text_weights: Vec<f64>,
}

/// The option FILTER.
pub(crate) struct KeyFilter {
    pub(crate) text: Vec<u8>,
    pub(crate) expression: Expression,
}

impl Definition {
    /// Parses FT.CREATE, given as a RESP array.
    pub(crate) fn parse(command: &[u8]) -> Outcome<Self> {
        if command.len() > DEFINITION_BYTES_MAX {
            return Err(over_limit("The definition of an index is limited to 1 MiB"));
        }
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(command, &mut ranges).map_err(Error::err)?;
        let mut args = Args::new(arguments, 1);
        let mut definition = Self { name: args.bytes()?.to_vec(), score: 1.0, ..Self::default() };
        let skipped = definition.parse_options(&mut args)?;
        if args.is_empty() {
            return Err(bad_arguments("Fields arguments are missing"));
        }
        while !args.is_empty() {
            let field = Field::parse(&mut args, definition.key_type, definition.text_weights.len())?;
            definition.add(Field { words_end: arguments.len() - skipped.len() - args.remaining(), ..field })?;
        }
        // Another server that gets the definition cannot know which keys are older than the index.
        let words = arguments.iter().enumerate().filter(|(at, _)| !skipped.contains(&(arguments.len() - at)));
        let mut command = Vec::new();
        write_command(&mut command, words.map(|(_, word)| word).collect::<Vec<_>>());
        Ok(Self { fingerprint: keyspace::murmur64(&command, 0), command, ..definition })
    }

    /// Whether an FT.CREATE has the option SKIPINITIALSCAN, which a definition does not keep.
    pub(crate) fn skips_initial_scan(command: Arguments<'_>) -> bool {
        Self::default().parse_options(&mut Args::new(command, 2)).is_ok_and(|skipped| !skipped.is_empty())
    }

    /// The command with the option SKIPINITIALSCAN.
    pub(crate) fn command_without_scan(&self) -> Vec<u8> {
        let mut ranges = ArgumentRanges::default();
        let mut words: Vec<&[u8]> =
            parse_stored(&self.command, &mut ranges).expect("it was parsed before").iter().collect();
        words.insert(2, b"SKIPINITIALSCAN");
        let mut command = Vec::new();
        write_command(&mut command, words);
        command
    }

    /// Returns where SKIPINITIALSCAN stands, counted from the end of the command.
    fn parse_options(&mut self, args: &mut Args<'_>) -> Outcome<BTreeSet<usize>> {
        let [mut language_field, mut score_field, mut payload_field] = [None; 3];
        let (mut flags, mut skipped) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let word = args.bytes().map_err(|_| bad_arguments("No schema found"))?;
            match keyword(word).as_str() {
                "SCHEMA" => break,
                "ON" => self.key_type = args.choice_of("ON", &[KeyType::Hash, KeyType::Json], KeyType::name)?,
                "PREFIX" => self.prefixes = args.list_of("PREFIX", PREFIXES_MAX)?.into_iter().map(Vec::from).collect(),
                "FILTER" => {
                    let text = args.word_of("FILTER")?;
                    self.filter = Some(KeyFilter { text: text.to_vec(), expression: Expression::parse(text)? });
                }
                "LANGUAGE" => self.language = Language::parse(args.word_of("LANGUAGE")?)?,
                "LANGUAGE_FIELD" => language_field = Some(args.name_of("LANGUAGE_FIELD")?),
                "SCORE" => self.score = args.number_of("SCORE", 0.0..=1.0)?,
                "SCORE_FIELD" => score_field = Some(args.name_of("SCORE_FIELD")?),
                "STOPWORDS" => {
                    let words = args.list_of("STOPWORDS", STOP_WORDS_MAX)?;
                    self.stop_words = StopWords::Listed(words.into_iter().map(|word| lowercase(word).into()).collect());
                }
                "INDEXALL" => {
                    let name = |is_on| if is_on { "ENABLE" } else { "DISABLE" };
                    self.indexes_all = args.choice_of("INDEXALL", &[true, false], name)?;
                }
                "PAYLOAD_FIELD" => payload_field = Some(args.name_of("PAYLOAD_FIELD")?),
                "NOOFFSETS" => flags.extend(["NOOFFSETS", "NOHL"].map(String::from)),
                flag if FLAGS.contains(&flag) => drop(flags.insert(flag.to_owned())),
                "ASYNC" | "NOSCOREIDX" => (),
                "SKIPINITIALSCAN" => _ = skipped.insert(args.remaining() + 1),
                "TEMPORARY" => self.idle_seconds_max = Some(args.count_of("TEMPORARY", 1..=u32::MAX as usize)?),
                _ => return Err(unknown_argument(word)),
            }
        }
        let locate = |name: Option<&str>| name.map(|name| Location::parse(name, self.key_type)).transpose();
        (self.language_field, self.score_field) = (locate(language_field)?, locate(score_field)?);
        self.payload_field = locate(payload_field)?;
        self.options = FLAGS.into_iter().filter(|flag| flags.contains(*flag)).collect();
        if self.prefixes.is_empty() {
            self.prefixes.push(Vec::new());
        }
        Ok(skipped)
    }

    fn add(&mut self, field: Field) -> Outcome {
        if self.field(field.name.as_bytes()).is_some() {
            return Err(bad_query(format!("Duplicate field in schema - {}", shown(field.name.as_bytes()))));
        }
        if let FieldKind::Text { weight, .. } = field.kind {
            self.text_weights.push(weight);
        }
        self.fields.push(field);
        if self.fields.len() > FIELDS_MAX {
            return Err(over_limit(format!("Schema is limited to {FIELDS_MAX} fields")));
        }
        if self.text_weights.len() > TEXT_FIELDS_MAX {
            return Err(over_limit(format!("Schema is limited to {TEXT_FIELDS_MAX} TEXT fields")));
        }
        Ok(())
    }

    /// Whether version 0.3.0 can load this definition, and reads its paths alike.
    pub(crate) fn is_known_to_0_3(&self) -> bool {
        let locations =
            self.fields.iter().map(|field| &field.location).chain(&self.language_field).chain(&self.score_field);
        let filtered = self.filter.iter().flat_map(|filter| filter.expression.properties());
        let filtered = filtered.filter(|name| self.field(name.as_bytes()).is_none() && JsonPath::parse(name).is_ok());
        let mut paths = locations.map(|location| &location.text).chain(filtered);
        self.language.is_known_to_0_3()
            && self.payload_field.is_none()
            && self.idle_seconds_max.is_none()
            && self.options.iter().all(|option| FLAGS_OF_0_3.contains(option))
            && self.fields.iter().all(Field::is_known_to_0_3)
            && (self.key_type == KeyType::Hash || paths.all(|path| JsonPath::is_known_to_0_3(path)))
    }

    /// Whether this definition only adds fields to an earlier one, which leave the result of FILTER as it is.
    pub(crate) fn extends(&self, earlier: &Self) -> bool {
        let words = |command: &[u8]| command.iter().position(|byte| *byte == b'\n').unwrap_or(0);
        let is_filtered = |field: &Field| {
            self.filter.as_ref().is_some_and(|filter| filter.expression.properties().contains(&field.name))
        };
        let (kept, added) = self.fields.split_at(earlier.fields.len().min(self.fields.len()));
        self.command[words(&self.command)..].starts_with(&earlier.command[words(&earlier.command)..])
            && kept.last().map(|field| field.words_end) == earlier.fields.last().map(|field| field.words_end)
            && !added.is_empty()
            && !added.iter().any(is_filtered)
    }

    /// The field with this name, and its position in the schema.
    pub(crate) fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name.as_bytes() == name)
    }

    pub(crate) fn has_prefix_of(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether a query in this language may have to find Chinese text.
    pub(crate) fn may_have_chinese(&self, of_query: Language) -> bool {
        of_query.is_chinese() || self.language_field.is_some()
    }

    /// The TEXT fields that pass a test.
    pub(crate) fn text_fields(&self, test: impl Fn(&Field) -> bool) -> FieldMask {
        self.fields.iter().filter(|field| test(field)).fold(0, |mask, field| mask | field.mask())
    }
}
