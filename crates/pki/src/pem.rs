//! Parses PEM files. An error names the line.
//!
//! ```text
//! anything                          ignored
//! -----BEGIN CERTIFICATE-----       a label
//! Proc-Type: 4,ENCRYPTED            headers, only in old private keys
//! MIIB...                           base64
//! -----END CERTIFICATE-----
//! ```
//! Files may have been saved on Windows: with a byte order mark, in UTF-16, or with CRLF.

/// One PEM section, from BEGIN to END.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub(crate) label: String,
    /// The line of its BEGIN, from 1.
    pub(crate) line: usize,
    /// The decoded content.
    pub(crate) bytes: Vec<u8>,
    /// The cipher and the IV of OpenSSL's traditional PEM encryption: the value of the header `DEK-Info`.
    pub(crate) encryption: Option<String>,
}

/// What is wrong with a file, and in which line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Flaw {
    pub(crate) line: Option<usize>,
    pub(crate) why: String,
}

impl Flaw {
    pub(crate) fn at(line: usize, why: impl Into<String>) -> Self {
        Self { line: Some(line), why: why.into() }
    }
}

impl From<&str> for Flaw {
    fn from(why: &str) -> Self {
        Self { line: None, why: why.to_owned() }
    }
}

/// All sections of a file.
pub(crate) fn sections(file: &[u8]) -> Result<Vec<Section>, Flaw> {
    let text = text(file)?;
    let mut lines = (1..).zip(text.lines().map(str::trim));
    let mut found = Vec::new();
    while let Some((begin, line)) = lines.next() {
        let Some(label) = line.strip_prefix("-----BEGIN ").and_then(|rest| rest.strip_suffix("-----")) else {
            continue;
        };
        let end = format!("-----END {label}-----");
        let (mut decoder, mut encryption) = (Decoder::default(), None);
        loop {
            let Some((at, line)) = lines.next() else {
                let why = format!("the {label} that begins here has no end: the file is cut off");
                return Err(Flaw::at(begin, why));
            };
            if line == end {
                break;
            }
            if line.starts_with('-') && end.starts_with(line) {
                // A truncated END line: either the file ends here, or something is missing after it.
                continue;
            }
            if line.starts_with("-----") {
                return Err(Flaw::at(at, format!("'{end}' is missing before this line")));
            }
            if let Some((header, value)) = line.split_once(':') {
                if header == "DEK-Info" {
                    encryption = Some(value.trim().to_owned());
                }
                continue;
            }
            decoder.add(line).map_err(|why| Flaw::at(at, why))?;
        }
        let bytes = decoder.finish().map_err(|why| Flaw::at(begin, format!("the {label} that begins here {why}")))?;
        found.push(Section { label: label.to_owned(), line: begin, bytes, encryption });
    }
    Ok(found)
}

/// The first line that [`sections`] skips although it may hold data: DER, or a BEGIN that does not stand alone.
pub(crate) fn skipped_data(file: &[u8]) -> Option<usize> {
    let is_begin = |line: &str| line.starts_with("-----BEGIN ") && line.ends_with("-----") && !line.contains("-END ");
    // The tag of an object identifier is in all DER, and a zero in all UTF-16.
    let has_data = |line: &str| line.contains(['\x06', '\0']) || line.contains("-BEGIN ") && !is_begin(line);
    Some(text(file).ok()?.lines().map(str::trim).position(has_data)? + 1)
}

/// Decodes the file as text, in any of the supported encodings.
fn text(file: &[u8]) -> Result<String, Flaw> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, _) = bytes.as_chunks::<2>();
        char::decode_utf16(units.iter().map(|bytes| unit(*bytes))).map(|c| c.unwrap_or('?')).collect()
    };
    match file {
        [0xef, 0xbb, 0xbf, rest @ ..] => Ok(String::from_utf8_lossy(rest).into_owned()),
        [0xff, 0xfe, rest @ ..] => Ok(wide(rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Ok(wide(rest, u16::from_be_bytes)),
        [] => Err(Flaw::from("it is empty")),
        _ => Ok(String::from_utf8_lossy(file).into_owned()),
    }
}

/// Decodes base64, line by line.
#[derive(Default)]
struct Decoder {
    bytes: Vec<u8>,
    /// The bits that do not fill a byte yet, and their count.
    rest: (u32, u32),
    characters: usize,
    is_padded: bool,
}

impl Decoder {
    fn add(&mut self, line: &str) -> Result<(), String> {
        for character in line.bytes() {
            let value = match character {
                b'A'..=b'Z' => character - b'A',
                b'a'..=b'z' => character - b'a' + 26,
                b'0'..=b'9' => character - b'0' + 52,
                b'+' => 62,
                b'/' => 63,
                b'=' => {
                    (self.is_padded, self.characters) = (true, self.characters + 1);
                    continue;
                }
                _ => return Err(format!("'{}' is no character of base64", character.escape_ascii())),
            };
            if self.is_padded {
                return Err("something follows the end of the base64 text".to_owned());
            }
            self.characters += 1;
            let (bits, count) = (self.rest.0 << 6 | u32::from(value), self.rest.1 + 6);
            self.rest = if count >= 8 {
                self.bytes.push((bits >> (count - 8)) as u8);
                (bits & ((1 << (count - 8)) - 1), count - 8)
            } else {
                (bits, count)
            };
        }
        Ok(())
    }

    fn finish(self) -> Result<Vec<u8>, &'static str> {
        match (self.characters, self.characters % 4) {
            (0, _) => Err("is empty"),
            (_, 0) => Ok(self.bytes),
            _ => Err("misses characters"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "Bag Attributes\n-----BEGIN A B-----\nTWFu\nTWE=\n-----END A B-----\n\n-----BEGIN C-----\nTQ==\n-----END C-----";

    fn flaw(text: &str) -> (Option<usize>, String) {
        let Flaw { line, why } = sections(text.as_bytes()).unwrap_err();
        (line, why)
    }

    #[test]
    fn sections_are_found_in_every_encoding() {
        let wide = |unit: fn(u16) -> [u8; 2], mark: [u8; 2]| {
            mark.into_iter().chain(GOOD.encode_utf16().flat_map(unit)).collect::<Vec<u8>>()
        };
        let marked = [&[0xef, 0xbb, 0xbf], GOOD.as_bytes()].concat();
        let files = [
            GOOD.as_bytes().to_vec(),
            GOOD.replace('\n', "\r\n").into_bytes(),
            marked,
            wide(u16::to_le_bytes, [0xff, 0xfe]),
            wide(u16::to_be_bytes, [0xfe, 0xff]),
        ];
        for file in files {
            let found = sections(&file).unwrap();
            let told: Vec<_> = found.iter().map(|s| (s.label.as_str(), s.line, s.bytes.as_slice())).collect();
            assert_eq!(told, [("A B", 2, &b"ManMa"[..]), ("C", 7, b"M")]);
        }
        assert!(sections(b"no PEM at all").unwrap().is_empty());
    }

    #[test]
    fn a_flaw_names_its_line() {
        assert_eq!(flaw(&GOOD[..60]), (Some(2), "the A B that begins here has no end: the file is cut off".to_owned()));
        let missing = GOOD.replace("-----END A B-----\n", "");
        assert_eq!(flaw(&missing), (Some(6), "'-----END A B-----' is missing before this line".to_owned()));
        assert_eq!(flaw(&GOOD.replace("TWFu", "TW?u")), (Some(3), "'?' is no character of base64".to_owned()));
        assert_eq!(
            flaw(&GOOD.replace("TWE=", "TWE")),
            (Some(2), "the A B that begins here misses characters".to_owned())
        );
        assert_eq!(flaw(&GOOD.replace("TWFu", "T===")).0, Some(4), "text behind the padding");
        assert_eq!(flaw(""), (None, "it is empty".to_owned()));
    }

    #[test]
    fn an_old_key_is_known_by_its_header() {
        let old = "-----BEGIN K-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,AB\n\nTWFu\n-----END K-----";
        assert_eq!(sections(old.as_bytes()).unwrap()[0].encryption.as_deref(), Some("AES-128-CBC,AB"));
    }
}
