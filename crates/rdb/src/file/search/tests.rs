//! The search indexes of Redis, in each layout.

use crate::number::write_length;
use crate::string::write_string;
use crate::{FileError, FileItem, FileReader};

/// The id of `ft_index0`, with version 0.
const ID: u64 = 0x7edf_e29d_d7b1_d000;
const SPACE: &str = "TYPE FLOAT64 DIM 4 DISTANCE_METRIC COSINE";

/// Builds a file from words: `5` is an integer, `0.5` a double, `'a` a string without NUL, and anything else a text.
fn file(version: u64, words: &str) -> Vec<u8> {
    file_of_type(ID | version, words)
}

fn file_of_type(id: u64, words: &str) -> Vec<u8> {
    let mut out = b"REDIS0012\xf7".to_vec();
    write_length(&mut out, id);
    for word in ["1"].into_iter().chain(words.split_whitespace()) {
        if let Ok(number) = word.parse() {
            out.push(2);
            write_length(&mut out, number);
        } else if let Ok(number) = word.parse::<f64>() {
            out.extend([4].into_iter().chain(number.to_le_bytes()));
        } else {
            out.push(5);
            write_string(&mut out, word.strip_prefix('\'').unwrap_or(&format!("{word}\0")).as_bytes());
        }
    }
    [&out[..], b"\0\xff", &[0; 8]].concat()
}

/// Reads a file byte by byte, and returns its commands as lines.
fn read(file: &[u8]) -> Result<Vec<String>, FileError> {
    let (mut reader, mut bytes, mut lines) = (FileReader::new(), file.chunks(1), Vec::new());
    let line = |raw: &Vec<u8>| {
        let mut ranges = resp::ArgumentRanges::default();
        let words: Vec<_> = resp::parse_stored(raw, &mut ranges).unwrap().iter().map(String::from_utf8_lossy).collect();
        words.join(" ")
    };
    loop {
        match reader.next_item()? {
            Some(FileItem::End) => return Ok(lines),
            Some(FileItem::Indexes(commands)) => lines.extend(commands.iter().map(line)),
            Some(FileItem::ModuleData(name)) => lines.push(name.to_owned()),
            Some(_) => (),
            None => match bytes.next() {
                Some(byte) => reader.push(byte),
                None => reader.close(),
            },
        }
    }
}

/// A JSON index with three fields, stop words, SKIPINITIALSCAN and an alias.
fn full_file() -> Vec<u8> {
    let fields = "t 1 $.t 1 35 0 0 2.5  g 1 $.g 8 768 9 7 '\0  $.n 0 2 4 9";
    file(24, &format!("1 books 4187 3 {fields} JSON 2 a: b: 1 @n>1 0 1 $.s 0 0.5 9 1 2 'x 'y 0 1 shelf"))
}

#[test]
fn an_index_becomes_commands() {
    let create = "FT.CREATE books ON JSON PREFIX 2 a: b: FILTER @n>1 SCORE_FIELD $.s SCORE 0.5 LANGUAGE german \
                  INDEXALL ENABLE STOPWORDS 2 x y SCHEMA $.t AS t TEXT WEIGHT 2.5 NOSTEM SORTABLE UNF \
                  $.g AS g TAG CASESENSITIVE INDEXEMPTY INDEXMISSING $.n NUMERIC NOINDEX";
    assert_eq!(read(&full_file()).unwrap(), [create, "FT.ALIASUPDATE shelf books"]);
    let oldest = file(17, "1 i 83 1 g 8 0 9 6 '; HASH 1 '\0 0 0 0 1 __payload 1.0 0 0 0");
    assert_eq!(read(&oldest).unwrap(), ["FT.CREATE i ON HASH SCORE 1 LANGUAGE english SCHEMA g TAG SEPARATOR ;"]);
}

#[test]
fn every_layout_of_vectors_is_read() {
    let (flat, graph) = (format!("FLAT 6 {SPACE}"), format!("{SPACE} M 8 EF_CONSTRUCTION 50 EF_RUNTIME 20"));
    for (version, stored, expected) in [
        (19, "0 1 4 2 100 1024", flat.clone()),
        (20, "32 1 1 4 2 100 8 50 20", format!("HNSW 12 {graph}")),
        (21, "32 0 1 4 2 0 100 1024", flat.clone()),
        (22, "32 2 1 1024 1 4 2 0 100 8 50 20", format!("HNSW 12 {graph}")),
        (25, "32 0 1 4 2 0", flat),
        (26, "32 2 1 1024 1 4 2 0 8 50 20 0.5", format!("HNSW 14 {graph} EPSILON 0.5")),
        (27, "32 2 1 1024 1 4 2 0 8 50 20 0.0 1", format!("HNSW 12 {graph}")),
        (
            27,
            "32 2 3 1024 1 4 2 0 0 32 200 0 10 0.01",
            format!(
                "SVS-VAMANA 14 {SPACE} GRAPH_MAX_DEGREE 32 CONSTRUCTION_WINDOW_SIZE 200 SEARCH_WINDOW_SIZE 10 EPSILON 0.01"
            ),
        ),
    ] {
        let index_all = if version >= 24 { "0" } else { "" };
        let lines = read(&file(version, &format!("1 i 83 1 v 0 16 0 9 {stored} HASH 0 0 0 0 0 1.0 0 {index_all} 0 0")));
        assert_eq!(lines.unwrap()[0].split_once(" v VECTOR ").unwrap().1, expected, "{version}");
    }
}

#[test]
fn unsupported_options_stay_in_the_commands() {
    let stored = "1 i 768 2 t 0 1 8 9 0 1.0 s 0 32 0 9 1 HASH 0 0 0 0 1 p 1.0 4 2 car 2 g h auto 1 g 5000 0";
    let create = "FT.CREATE i ON HASH PAYLOAD_FIELD p SCORE 1 LANGUAGE chinese TEMPORARY 5 NOOFFSETS NOHL NOFIELDS \
                  NOFREQS SCHEMA t TEXT WEIGHT 1 PHONETIC dm:en s GEOSHAPE SPHERICAL";
    assert_eq!(
        read(&file(23, stored)).unwrap(),
        [create, "FT.SYNUPDATE i g SKIPINITIALSCAN car auto", "FT.SYNUPDATE i h SKIPINITIALSCAN car"]
    );
    assert_eq!(read(&file(28, stored)).unwrap(), ["ft_index0"]);
}

#[test]
fn dictionaries_become_commands() {
    /// The id of `scdtype00`, with version 1.
    const DICTIONARY_ID: u64 = 0xb1c7_6dca_97b4_d001;
    let lines = read(&file_of_type(DICTIONARY_ID, "2 d 2 a 1.0 b 1.0 e 1 c 1.0")).unwrap();
    assert_eq!(lines, ["FT.DICTADD d a b", "FT.DICTADD e c"]);
}

#[test]
fn damaged_definitions_are_errors() {
    for words in ["1", "18446744073709551615 i", "1 'i 83 0", "1 i 83 1 v 0 16 0 9 32 7 0 4 0 0 0", "0 0 extra"] {
        assert!(read(&file(24, words)).unwrap_err().why.contains("search index"), "{words}");
    }
    let whole = full_file();
    for at in 0..whole.len() {
        assert!(read(&whole[..at]).is_err());
        for byte in [0, 2, 5, 0x3f, 0x81] {
            // Any outcome but a panic is right.
            drop(read(&[&whole[..at], &[byte], &whole[at + 1..]].concat()));
        }
    }
}
