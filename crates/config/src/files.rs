//! Reads configuration files, and handles their encodings, their line endings, and the patterns of `include`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Where configuration files are read from.
pub trait Files {
    /// Reads a whole file, or standard input if the path is `-`.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Lists the names in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;
}

/// The real file system.
#[derive(Clone, Copy, Debug)]
pub struct Disk;

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if path != Path::new("-") {
            return fs::read(path);
        }
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect()
    }
}

/// Converts UTF-16 to UTF-8 and removes a byte order mark. Other bytes remain as they are, because a comment may be in
/// any encoding.
pub(super) fn to_utf8(bytes: Vec<u8>) -> Result<Vec<u8>, &'static str> {
    let text = match &bytes[..] {
        [0xef, 0xbb, 0xbf, text @ ..] => text.to_vec(),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes)?,
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes)?,
        // Detect UTF-16 without a byte order mark. ASCII text in UTF-16 has a 0 in every second byte, and text in other
        // encodings contains no 0.
        [1..=255, 0, ..] => utf16(&bytes, u16::from_le_bytes)?,
        [0, 1..=255, ..] => utf16(&bytes, u16::from_be_bytes)?,
        _ => bytes,
    };
    if text.contains(&0) { Err("it holds zero bytes, so it is no text") } else { Ok(text) }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, &'static str> {
    const DAMAGED: &str = "it is in UTF-16 and damaged: save it as UTF-8";
    let (units, rest) = bytes.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(DAMAGED);
    }
    let text: Result<String, _> = char::decode_utf16(units.iter().map(|bytes| unit(*bytes))).collect();
    text.map(String::into_bytes).map_err(|_| DAMAGED)
}

/// Splits a text into lines. Lines end with LF or CRLF, or with CR if the text contains no LF.
pub(super) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    let text = text.strip_suffix(&[end]).unwrap_or(text);
    let lines = (!text.is_empty()).then(|| text.split(move |byte| *byte == end));
    lines.into_iter().flatten().map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

/// Expands the path of an `include`: the file itself, or all files that match the glob pattern, sorted by name. A
/// pattern may match none. A relative path starts in `base`.
pub(super) fn included(files: &dyn Files, base: &str, path: &[u8]) -> Vec<PathBuf> {
    if !is_pattern(path) {
        return vec![Path::new(base).join(OsStr::from_bytes(path))];
    }
    let mut found = vec![PathBuf::from(if path.starts_with(b"/") { "/" } else { base })];
    for part in path.split(|byte| *byte == b'/').filter(|part| !part.is_empty()) {
        found = found.iter().flat_map(|dir| matching_entries(files, dir, part)).collect();
    }
    found
}

/// Whether the path of an `include` is a pattern.
pub(super) fn is_pattern(path: &[u8]) -> bool {
    path.iter().any(|byte| b"*?[".contains(byte))
}

/// Lists the directory entries that match one path component of a glob pattern, as glob(3) does.
fn matching_entries(files: &dyn Files, dir: &Path, part: &[u8]) -> Vec<PathBuf> {
    if !is_pattern(part) {
        return vec![dir.join(OsStr::from_bytes(part))];
    }
    // Convert a negated class from glob(3)'s `[!a]` to the `[^a]` that `matches_glob` expects.
    let pattern: Vec<u8> = part
        .iter()
        .enumerate()
        .map(|(at, byte)| if *byte == b'!' && at > 0 && part[at - 1] == b'[' { b'^' } else { *byte })
        .collect();
    let listed = if dir.as_os_str().is_empty() { files.list(Path::new(".")) } else { files.list(dir) };
    let is_hidden = |name: &OsString| name.as_bytes().starts_with(b".") && !part.starts_with(b".");
    let fits = |name: &OsString| !is_hidden(name) && keyspace::matches_glob(&pattern, name.as_bytes(), false);
    let mut names: Vec<OsString> = listed.unwrap_or_default().into_iter().filter(fits).collect();
    names.sort();
    names.into_iter().map(|name| dir.join(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_of_an_editor_is_read() {
        let text = "# süß\r\nport 7000\r\n";
        let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            marked(&[0xef, 0xbb, 0xbf], text.as_bytes()),
            marked(&[0xff, 0xfe], &little),
            marked(&[0xfe, 0xff], &big),
            little.clone(),
            big,
        ] {
            assert_eq!(to_utf8(bytes), Ok(text.as_bytes().to_vec()));
        }
        assert_eq!(to_utf8(b"# s\xfc\xdf".to_vec()), Ok(b"# s\xfc\xdf".to_vec()), "a comment of an old code page");
        assert!(to_utf8(little[..little.len() - 1].to_vec()).unwrap_err().contains("save it as UTF-8"));
        assert!(to_utf8(b"port 1\0".to_vec()).is_err());
        assert_eq!(to_utf8(Vec::new()), Ok(Vec::new()));
    }

    #[test]
    fn every_line_end_ends_a_line() {
        for text in ["a\nb\n\nc", "a\r\nb\r\n\r\nc\r\n", "a\rb\r\rc\r"] {
            assert_eq!(lines(text.as_bytes()).collect::<Vec<_>>(), [&b"a"[..], b"b", b"", b"c"], "{text:?}");
        }
        assert_eq!(lines(b"").count(), 0);
    }
}
