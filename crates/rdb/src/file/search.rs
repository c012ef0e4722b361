//! Translates the search indexes in a file of Redis into the commands that create them.
//!
//! Redis stores only definitions, as auxiliary data of the module type `ft_index0`. A text ends with a NUL byte.
//!
//! ```text
//! data:    count | index ...
//! index:   name | flags | count | field ... | key type | count | prefix ... | 4 optional texts | score | language |
//!          INDEXALL (24) | stop words, if flagged | synonyms, if flagged | timeout | count | alias ...
//! field:   name | optional path (18) | type | options | sort position | what its type has
//! ```
//!
//! The dictionaries follow the keys, with the type `scdtype00`: count | (name | count | (word | score) ...) ...
//!
//! A number in brackets is the first encoding version that has the part. The commands also have the options that Cairn
//! refuses, so that the code that runs them can name the reason.

use std::collections::BTreeMap;

use keyspace::Field;

use crate::input::{Input, Read, bad};
use crate::module::{ModuleId, read_field};

const TYPE_NAME: &str = "ft_index0";
const DICTIONARY_TYPE_NAME: &str = "scdtype00";
const VERSIONS: std::ops::RangeInclusive<u16> = 17..=27;
const DAMAGED: &str = "the definition of a search index is damaged";

// The flags of an index.
const HAS_OFFSETS: u64 = 0x1;
const HAS_FIELD_MASKS: u64 = 0x2;
const HAS_STOP_WORDS: u64 = 0x8;
const HAS_FREQUENCIES: u64 = 0x10;
const HAS_BYTE_OFFSETS: u64 = 0x40;
const HAS_MANY_TEXT_FIELDS: u64 = 0x80;
const HAS_SYNONYMS: u64 = 0x100;
const IS_TEMPORARY: u64 = 0x200;

// The types of a field.
const TEXT: u64 = 0x1;
const NUMERIC: u64 = 0x2;
const GEO: u64 = 0x4;
const TAG: u64 = 0x8;
const VECTOR: u64 = 0x10;
const GEOSHAPE: u64 = 0x20;

/// The option of a field that may have any type. Only Redis's C API creates such fields.
const IS_DYNAMIC: u64 = 0x10;
const IS_CASE_SENSITIVE: u64 = 0x1;
/// The options of a field, in the order in which FT.CREATE takes them.
const FIELD_OPTIONS: [(u64, &str); 8] = [
    (0x2, "NOSTEM"),
    (0x8, "PHONETIC dm:en"),
    (0x40, "WITHSUFFIXTRIE"),
    (0x100, "INDEXEMPTY"),
    (0x200, "INDEXMISSING"),
    (0x1, "SORTABLE"),
    (0x1 | 0x20, "UNF"),
    (0x4, "NOINDEX"),
];

// The algorithms of a vector field. A tiered index wraps another algorithm.
const FLAT: u64 = 0;
const HNSW: u64 = 1;
const TIERED: u64 = 2;
const VAMANA: u64 = 3;

// The names for the numbers from 0 on.
const ELEMENT_TYPES: &str = "FLOAT32 FLOAT64 BFLOAT16 FLOAT16 INT8 UINT8 INT32 INT64";
const METRICS: &str = "L2 IP COSINE";
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek hindi \
                         hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian russian \
                         spanish swedish tamil turkish armenian serbian yiddish tagalog malay";

/// Translates a module's auxiliary data into RESP arrays. `data` has all of it, from the id to the end marker. Returns
/// `None` for another module type, or for an unknown version.
pub(super) fn index_commands(data: &[u8]) -> Read<Option<Vec<Vec<u8>>>> {
    let mut input = Input::new(data);
    let id = ModuleId::read(&mut input)?;
    let read_one = match id.name().as_str() {
        TYPE_NAME if VERSIONS.contains(&id.version()) => IndexReader::index,
        DICTIONARY_TYPE_NAME if id.version() == 1 => IndexReader::dictionary,
        _ => return Ok(None),
    };
    let mut reader = IndexReader { input, version: id.version(), commands: Vec::new() };
    // The first integer says whether the data comes before or after the keys.
    reader.skip(1)?;
    for _ in 0..reader.integer()? {
        read_one(&mut reader)?;
    }
    if read_field(&mut reader.input)?.is_some() { bad(DAMAGED) } else { Ok(Some(reader.commands)) }
}

/// The words of a command.
#[derive(Default)]
struct Words(Vec<Vec<u8>>);

impl Words {
    /// Adds words that are separated by spaces.
    fn add(&mut self, words: &str) {
        self.0.extend(words.split(' ').map(Vec::from));
    }

    fn add_option(&mut self, name: &str, value: impl Into<Vec<u8>>) {
        self.0.extend([name.into(), value.into()]);
    }

    fn add_list(&mut self, name: &str, values: Vec<Vec<u8>>) {
        self.add_option(name, values.len().to_string());
        self.0.extend(values);
    }
}

struct IndexReader<'a> {
    input: Input<'a>,
    version: u16,
    commands: Vec<Vec<u8>>,
}

impl IndexReader<'_> {
    fn index(&mut self) -> Read<()> {
        let (name, flags) = (self.text()?, self.integer()?);
        let (mut create, mut schema) = (Words::default(), Words::default());
        for _ in 0..self.integer()? {
            self.field(&mut schema)?;
        }
        create.add_option("FT.CREATE", name.clone());
        self.rules(&mut create)?;
        if flags & HAS_STOP_WORDS != 0 {
            create.add_list("STOPWORDS", self.list(Self::bytes)?);
        }
        let synonyms = match flags & HAS_SYNONYMS {
            0 => Vec::new(),
            _ => self.list(|reader| Ok((reader.text()?, reader.list(Self::text)?)))?,
        };
        let timeout_ms = self.integer()?;
        if flags & IS_TEMPORARY != 0 {
            create.add_option("TEMPORARY", (timeout_ms / 1000).to_string());
        }
        let lacking = [
            (HAS_OFFSETS, "NOOFFSETS"),
            (HAS_BYTE_OFFSETS, "NOHL"),
            (HAS_FIELD_MASKS, "NOFIELDS"),
            (HAS_FREQUENCIES, "NOFREQS"),
        ];
        lacking.into_iter().filter(|(flag, _)| flags & flag == 0).for_each(|(_, option)| create.add(option));
        if flags & HAS_MANY_TEXT_FIELDS != 0 {
            create.add("MAXTEXTFIELDS");
        }
        create.add("SCHEMA");
        self.push(create.0.iter().chain(&schema.0).map(Vec::as_slice).collect());
        let mut groups = BTreeMap::<&[u8], Vec<&[u8]>>::new();
        for (term, names) in &synonyms {
            names.iter().for_each(|group| groups.entry(group).or_default().push(term));
        }
        for (group, terms) in groups {
            self.push([vec![&b"FT.SYNUPDATE"[..], &name, group, b"SKIPINITIALSCAN"], terms].concat());
        }
        for alias in self.list(Self::text)? {
            self.push(vec![b"FT.ALIASUPDATE", &alias, &name]);
        }
        Ok(())
    }

    /// Reads which keys an index has, and where it finds their language and score.
    fn rules(&mut self, create: &mut Words) -> Read<()> {
        create.add_option("ON", self.text()?);
        let prefixes = self.list(Self::text)?;
        if prefixes.iter().any(|prefix| !prefix.is_empty()) {
            create.add_list("PREFIX", prefixes);
        }
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            // Early versions store the payload field `__payload` for every index that names none.
            let is_default = |text: &Vec<u8>| option == "PAYLOAD_FIELD" && text == b"__payload";
            if let Some(text) = self.optional_text()?.filter(|text| !is_default(text)) {
                create.add_option(option, text);
            }
        }
        create.add_option("SCORE", self.double()?.to_string());
        create.add_option("LANGUAGE", self.name_among(LANGUAGES)?);
        if self.version >= 24 && self.integer()? != 0 {
            create.add("INDEXALL ENABLE");
        }
        Ok(())
    }

    fn field(&mut self, schema: &mut Words) -> Read<()> {
        let name = self.text()?;
        let path = if self.version >= 18 { self.optional_text()? } else { None };
        if let Some(path) = path.filter(|path| *path != name) {
            schema.0.extend([path, b"AS".into()]);
        }
        schema.0.push(name);
        let (types, options) = (self.integer()?, self.integer()?);
        self.skip(1)?;
        schema.add(match types {
            _ if options & IS_DYNAMIC != 0 => "DYNAMIC",
            TEXT => "TEXT",
            NUMERIC => "NUMERIC",
            GEO => "GEO",
            TAG => "TAG",
            VECTOR => "VECTOR",
            GEOSHAPE => "GEOSHAPE",
            _ => "UNKNOWN",
        });
        let may_be = |wanted| types & wanted != 0 || options & IS_DYNAMIC != 0;
        if may_be(TEXT) {
            self.skip(1)?;
            schema.add_option("WEIGHT", self.double()?.to_string());
        }
        if may_be(TAG) {
            let (flags, separator) = (self.integer()?, self.bytes()?);
            if separator != [0] {
                schema.add_option("SEPARATOR", separator);
            }
            if flags & IS_CASE_SENSITIVE != 0 {
                schema.add("CASESENSITIVE");
            }
        }
        if types & VECTOR != 0 {
            self.vector(schema)?;
        }
        if self.version >= 23 && may_be(GEOSHAPE) {
            schema.add(self.name_among("FLAT SPHERICAL")?);
        }
        FIELD_OPTIONS.into_iter().filter(|(bits, _)| options & bits == *bits).for_each(|(_, words)| schema.add(words));
        Ok(())
    }

    fn vector(&mut self, schema: &mut Words) -> Read<()> {
        // The length of a vector in bytes.
        self.skip(u8::from(self.version >= 20))?;
        let mut algorithm = self.integer()?;
        if algorithm == TIERED {
            algorithm = self.integer()?;
            self.skip(1)?;
        }
        let mut options = Words::default();
        options.add_option("TYPE", self.name_among(ELEMENT_TYPES)?);
        options.add_option("DIM", self.integer()?.to_string());
        options.add_option("DISTANCE_METRIC", self.name_among(METRICS)?);
        // Whether a document may have several vectors, and the initial capacity.
        self.skip(u8::from(self.version >= 21) + u8::from(self.version < 25))?;
        let name = match algorithm {
            FLAT => self.skip(u8::from(self.version < 25)).map(|()| "FLAT"),
            HNSW => self.graph(&mut options).map(|()| "HNSW"),
            VAMANA => self.vamana(&mut options).map(|()| "SVS-VAMANA"),
            _ => bad("a search index with an unknown algorithm for vectors"),
        };
        schema.add_list(name?, options.0);
        Ok(())
    }

    /// Reads the options of HNSW. A value of 0 stands for the default.
    fn graph(&mut self, options: &mut Words) -> Read<()> {
        for name in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] {
            if let value @ 1.. = self.integer()? {
                options.add_option(name, value.to_string());
            }
        }
        let epsilon = if self.version >= 25 { self.double()? } else { 0.0 };
        if epsilon > 0.0 {
            options.add_option("EPSILON", epsilon.to_string());
        }
        // Whether results are ranked again, which concerns only indexes on disk.
        self.skip(u8::from(self.version >= 27))
    }

    /// Reads the options of SVS-VAMANA, apart from those of its compression.
    fn vamana(&mut self, options: &mut Words) -> Read<()> {
        for name in [None, Some("GRAPH_MAX_DEGREE"), Some("CONSTRUCTION_WINDOW_SIZE"), None, Some("SEARCH_WINDOW_SIZE")]
        {
            if let (value @ 1.., Some(name)) = (self.integer()?, name) {
                options.add_option(name, value.to_string());
            }
        }
        let epsilon = self.double()?;
        if epsilon > 0.0 {
            options.add_option("EPSILON", epsilon.to_string());
        }
        Ok(())
    }

    fn dictionary(&mut self) -> Read<()> {
        let name = self.text()?;
        let words = self.list(|reader| reader.text().and_then(|word| reader.double().map(|_| word)))?;
        self.push([&b"FT.DICTADD"[..], &name].into_iter().chain(words.iter().map(Vec::as_slice)).collect());
        Ok(())
    }

    fn push(&mut self, words: Vec<&[u8]>) {
        let mut raw = Vec::new();
        resp::write_command(&mut raw, words);
        self.commands.push(raw);
    }

    fn integer(&mut self) -> Read<u64> {
        if let Some(Field::Integer(number)) = read_field(&mut self.input)? { Ok(number) } else { bad(DAMAGED) }
    }

    /// Skips integers.
    fn skip(&mut self, count: u8) -> Read<()> {
        (0..count).try_for_each(|_| self.integer().map(drop))
    }

    /// Reads an integer, and returns the word at that position in `names`.
    fn name_among(&mut self, names: &'static str) -> Read<&'static str> {
        let position = usize::try_from(self.integer()?).unwrap_or(usize::MAX);
        Ok(names.split(' ').nth(position).unwrap_or("UNKNOWN"))
    }

    fn double(&mut self) -> Read<f64> {
        if let Some(Field::Double(number)) = read_field(&mut self.input)? { Ok(number) } else { bad(DAMAGED) }
    }

    fn bytes(&mut self) -> Read<Vec<u8>> {
        if let Some(Field::Bytes(bytes)) = read_field(&mut self.input)? { Ok(bytes.into_owned()) } else { bad(DAMAGED) }
    }

    fn text(&mut self) -> Read<Vec<u8>> {
        let mut bytes = self.bytes()?;
        if bytes.pop() == Some(0) { Ok(bytes) } else { bad(DAMAGED) }
    }

    fn optional_text(&mut self) -> Read<Option<Vec<u8>>> {
        (self.integer()? != 0).then(|| self.text()).transpose()
    }

    /// Reads a count, and that many elements.
    fn list<T>(&mut self, element: impl Fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        (0..self.integer()?).map(|_| element(self)).collect()
    }
}

#[cfg(test)]
mod tests;
