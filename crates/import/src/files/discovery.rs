//! Finds Redis's RDB and append-only files in a directory.

use std::fs;
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use keyspace::Digest;
use rdb::{FileItem, FileReader};

use crate::error::ImportError;
use crate::files::manifest::Manifest;

/// Enough bytes to contain the auxiliary fields at the start of an RDB file.
const FIRST_BYTES: u64 = 4 << 10;

/// The names of Redis's data files, from `dir`, `dbfilename`, `appenddirname` and `appendfilename`.
#[derive(Clone, Debug)]
pub struct FileNames {
    /// The directory that contains the files.
    pub directory: PathBuf,
    /// The RDB file.
    pub dump: String,
    /// The directory of the append-only file, since Redis 7.
    pub log_directory: String,
    /// The append-only file, and the name prefix of the files in `log_directory`.
    pub log: String,
}

/// The files that form one RDB dump or one append-only file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSet {
    /// The path that messages use for this set of files.
    pub name: PathBuf,
    /// The files, in the order in which they are read.
    pub files: Vec<PathBuf>,
    /// Whether the set is an append-only file, which may be truncated in the middle of a command.
    pub is_log: bool,
}

/// Tells versions of data files apart without reading them whole. It hashes the length and both ends of each file: an
/// RDB file begins with its time and ends with its checksum, and an append-only file grows.
///
/// # Errors
/// If a file cannot be read.
pub fn fingerprint(files: &[PathBuf]) -> io::Result<u64> {
    let mut digest = Digest::new();
    for path in files {
        if !path.is_file() {
            // Opening a pipe would block.
            return Err(ErrorKind::NotFound.into());
        }
        let mut file = fs::File::open(path)?;
        let length = file.metadata()?.len();
        digest.number(length);
        for start in [0, length.saturating_sub(FIRST_BYTES)] {
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(start))?;
            (&file).take(FIRST_BYTES).read_to_end(&mut bytes)?;
            digest.bytes(&bytes);
        }
    }
    Ok(digest.finish())
}

/// Finds the RDB file in a directory.
///
/// # Errors
/// If the path is a directory or a dangling link, or cannot be read.
pub fn find_dump(names: &FileNames) -> Result<Option<FileSet>, ImportError> {
    Ok(find_file(&names.directory, &names.dump)?.map(one_file))
}

/// Finds the append-only file in a directory: that of Redis 7, or else the single file of earlier versions.
///
/// # Errors
/// If a path is a dangling link, or cannot be read.
pub fn find_log(names: &FileNames) -> Result<Option<FileSet>, ImportError> {
    let directory = find_entry(&names.directory, &names.log_directory)?.filter(|path| path.is_dir());
    if let Some(found) = directory.map(|directory| of_directory(&directory, &names.log)).transpose()?.flatten() {
        return Ok(Some(found));
    }
    Ok(find_file(&names.directory, &names.log)?.map(|path| FileSet { is_log: true, ..one_file(path) }))
}

fn find_file(directory: &Path, name: &str) -> Result<Option<PathBuf>, ImportError> {
    match find_entry(directory, name)? {
        // Docker makes such a directory for a mount whose source is missing.
        Some(path) if path.is_dir() => Err(ImportError::of_file(
            &path,
            "it is a directory, not a file: check the path of its mount, or remove it to start without keys",
        )),
        found => Ok(found.filter(|path| path.is_file())),
    }
}

/// The path of `name`, if `directory` has such an entry. A link that leads nowhere is an error, because its target may
/// be on a volume that is not mounted.
fn find_entry(directory: &Path, name: &str) -> Result<Option<PathBuf>, ImportError> {
    let path = directory.join(name);
    match (path.try_exists(), path.read_link()) {
        _ if name.is_empty() => Ok(None),
        (Ok(true), _) => Ok(Some(path)),
        (Ok(false), Err(_)) => Ok(None),
        (Ok(false), Ok(target)) => Err(ImportError::of_file(
            &path,
            format!("it links to {}, which is not there: mount or restore that, or remove the link", target.display()),
        )),
        (Err(error), _) => Err(ImportError::of_io(&path, &error)),
    }
}

/// Finds the files for a path on the command line. The path may name an RDB file, an append-only file, its manifest, or
/// a directory with a manifest.
///
/// # Errors
/// If the path is none of these.
pub fn of_path(path: &Path) -> Result<FileSet, ImportError> {
    let metadata = fs::metadata(path).map_err(|error| ImportError::of_io(path, &error))?;
    if metadata.is_dir() {
        let why = "there is no file that ends with .manifest: name an RDB file, or the appendonlydir of a server";
        return of_directory(path, "")?.ok_or_else(|| ImportError::of_file(path, why));
    }
    if !metadata.is_file() {
        return Err(ImportError::of_file(
            path,
            "it is read several times, so it has to be a file, not a pipe or a device",
        ));
    }
    if path.extension().is_some_and(|extension| extension == "manifest") {
        return of_manifest(path);
    }
    let mut first = Vec::new();
    let file = fs::File::open(path).map_err(|error| ImportError::of_io(path, &error))?;
    file.take(FIRST_BYTES).read_to_end(&mut first).map_err(|error| ImportError::of_io(path, &error))?;
    match rdb::is_file(&first) {
        Some(true) => Ok(FileSet { is_log: begins_log(&first), ..one_file(path.to_owned()) }),
        // An append-only file begins with a command (`*`) or a comment (`#`).
        _ if first.starts_with(b"*") || first.starts_with(b"#") => {
            Ok(FileSet { is_log: true, ..one_file(path.to_owned()) })
        }
        _ => Err(ImportError::at(path, 0, "this is neither an RDB file nor an append-only file")),
    }
}

/// Returns a warning if this file is one part of an append-only file whose other parts have data too.
pub fn warn_of_part(found: &FileSet) -> Option<String> {
    let [file] = &found.files[..] else { return None };
    let file = std::path::absolute(file).ok()?;
    let whole = of_directory(file.parent()?, "").ok()??;
    let has_data = |part: &PathBuf| *part != file && part.metadata().is_ok_and(|part| part.len() > 0);
    (whole.files.contains(&file) && whole.files.iter().any(has_data)).then(|| {
        format!(
            "{} is only A PART of an append-only file: name {} for all keys",
            found.name.display(),
            whole.name.display()
        )
    })
}

/// Whether an RDB file is marked as the preamble of an append-only file. Then commands may follow it.
fn begins_log(first: &[u8]) -> bool {
    let mut reader = FileReader::new();
    reader.push(first);
    while let Ok(Some(FileItem::About(name, text))) = reader.next_item() {
        // The auxiliary field is `aof-preamble` up to Redis 6.2, and `aof-base` since 7.0.
        if matches!(name, b"aof-preamble" | b"aof-base") && text == b"1" {
            return true;
        }
    }
    false
}

fn one_file(path: PathBuf) -> FileSet {
    FileSet { name: path.clone(), files: vec![path], is_log: false }
}

/// Finds the multi-part append-only file in a directory. `name` is the manifest's name without `.manifest`; if it is
/// empty, any manifest matches.
fn of_directory(directory: &Path, name: &str) -> Result<Option<FileSet>, ImportError> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let paths: Vec<PathBuf> = paths.map_err(|error| ImportError::of_io(directory, &error))?;
    if !name.is_empty() {
        let manifest = directory.join(format!("{name}.manifest"));
        return match (manifest.exists(), paths.is_empty()) {
            (true, _) => of_manifest(&manifest).map(Some),
            (false, true) => Ok(None),
            (false, false) => Err(ImportError::of_file(
                directory,
                format!("it has files, but no {name}.manifest: set appendfilename, or move the directory away"),
            )),
        };
    }
    let mut manifests: Vec<PathBuf> =
        paths.into_iter().filter(|path| path.extension().is_some_and(|extension| extension == "manifest")).collect();
    match manifests.len() {
        0 => Ok(None),
        1 => of_manifest(&manifests.remove(0)).map(Some),
        _ => Err(ImportError::of_file(directory, "it has several files that end with .manifest: name the right one")),
    }
}

fn of_manifest(path: &Path) -> Result<FileSet, ImportError> {
    let text = fs::read(path).map_err(|error| ImportError::of_io(path, &error))?;
    let manifest = Manifest::parse(&text)
        .map_err(|(line, why)| ImportError::of_file(path, format!("line {line} cannot be read: {why}")))?;
    let directory = path.parent().unwrap_or_else(|| Path::new("."));
    let files: Vec<PathBuf> = manifest.files.iter().map(|name| directory.join(name)).collect();
    if let Some(missing) = files.iter().find(|file| file.metadata().is_err_and(|why| why.kind() == ErrorKind::NotFound))
    {
        return Err(ImportError::of_file(path, format!("it names {}, which is not there", missing.display())));
    }
    Ok(FileSet { name: directory.to_owned(), files, is_log: true })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_rdb_file_says_whether_commands_follow() {
        let file = |name: &str, number: u8| {
            let mut bytes = b"REDIS0009\xfa\x09redis-ver\x056.2.1\xfa".to_vec();
            bytes.push(u8::try_from(name.len()).unwrap());
            bytes.extend_from_slice(name.as_bytes());
            // 0xc0 is RDB's encoding of a one-byte integer.
            bytes.extend_from_slice(&[0xc0, number, 0xfe, 0]);
            bytes
        };
        assert!(begins_log(&file("aof-preamble", 1)) && begins_log(&file("aof-base", 1)));
        assert!(
            !begins_log(&file("aof-preamble", 0)) && !begins_log(&file("used-mem", 1)) && !begins_log(b"REDIS0009")
        );
    }
}
