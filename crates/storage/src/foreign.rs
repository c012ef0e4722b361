//! Protects other programs' files in a directory that is about to become a data directory. `dir` may be any directory,
//! such as the `./` of a `redis.conf`, and the names of Cairn's files are common words.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::path::Path;

use crate::{Error, Options};

/// The files that show by their first bytes that Cairn has used the directory.
const SIGNATURES: [(&str, &str); 10] = [
    ("node", "cairn-node "),
    ("raft/conf", "segment_size: "),
    ("marks", "CAIRNMRK"),
    ("place", "cairn-place "),
    ("origin", "cairn-origin "),
    ("notes", "CAIRNOTE"),
    ("saved-users", "# Cairn users "),
    ("configured-users", "# Cairn configured users "),
    ("configured-settings", "# Cairn configured settings "),
    ("spare", "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
];

/// What a server writes or removes in a data directory, apart from the segments of the journal and sled's summaries.
const NAMES: [&str; 24] = [
    "node",
    "node.tmp",
    "marks",
    "marks.tmp",
    "place",
    "place.tmp",
    "origin",
    "origin.tmp",
    "notes",
    "spare",
    "claimed",
    "applying",
    "saved-users",
    "configured-users",
    "configured-settings",
    "shared-settings",
    "left-shard",
    "discarded-at",
    "raft/conf",
    "raft/db",
    "raft/blobs",
    "raft.new",
    "raft.old",
    "journal/new",
];

/// Fails if the directory has never been a data directory, and a start would overwrite or remove something in it.
pub(crate) fn refuse_to_overwrite(options: &Options) -> Result<(), Error> {
    let dir = &options.dir;
    // The journal may be on a volume of its own, which stays when the rest of the directory is emptied.
    let is_segment = |name| fs::metadata(dir.join(name)).is_ok_and(|file| file.len() == options.journal_bytes);
    let has_journal = is_segment("journal/0") || is_segment("journal/1");
    if has_journal || is_data_directory(dir) {
        return Ok(());
    }
    let files_in = |name| fs::read_dir(dir.join(name)).into_iter().flatten().flatten().map(|file| file.path());
    let segments = files_in("journal").filter(|path| crate::journal::is_segment(path));
    let summaries = files_in("raft").filter(|path| is_removed_by_sled(path));
    let mut paths = NAMES.iter().map(|name| dir.join(name)).chain(segments).chain(summaries);
    let Some(path) = paths.find(|path| has_content(path)) else { return Ok(()) };
    // A file that this user cannot read may well be Cairn's.
    match File::open(&path) {
        Err(source) if source.kind() == ErrorKind::PermissionDenied => Err(Error::from_io(&path, source)),
        _ => Err(Error::Foreign { path }),
    }
}

/// Whether a server uses this name for a file of its own in its data directory.
pub fn is_reserved_name(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Whether a server has stored data in this directory.
pub fn is_data_directory(dir: &Path) -> bool {
    SIGNATURES.iter().any(|(name, head)| begins_with(&dir.join(name), head))
}

/// sled reads the files whose names begin with `snap.` as its summaries, and removes all but the newest.
fn is_removed_by_sled(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"snap."))
}

fn begins_with(path: &Path, head: &str) -> bool {
    let mut bytes = vec![0; head.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut bytes)).is_ok()
        && bytes == head.as_bytes()
}

/// An interrupted first start may have left empty files and folders.
fn has_content(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => fs::metadata(path).is_ok_and(|file| file.len() > 0),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::open;
    use crate::tests::TestDir;

    fn put(path: &Path) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "mine").unwrap();
    }

    #[test]
    fn a_first_start_overwrites_nothing() {
        for name in NAMES.into_iter().chain(["journal/1", "journal/2026", "raft.old/plans", "raft/snap.jpg"]) {
            let dir = TestDir::new();
            let path = dir.data().join(name);
            put(&path);
            let error = open(&dir.options()).err().expect(name);
            assert_matches!(&error, Error::Foreign { path: named } if path.starts_with(named), "{name}: {error}");
            assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
            assert_eq!(fs::read_dir(dir.data()).unwrap().count(), 1, "{name}");
        }
    }

    #[test]
    fn other_files_stay_beside_the_data() {
        let dir = TestDir::new();
        let paths = ["dump.rdb", "journal/may.txt", "snap/firefox/download.tmp"].map(|name| dir.data().join(name));
        paths.iter().for_each(|path| put(path));
        for _ in 0..2 {
            dir.open().store.close();
            assert!(paths.iter().all(|path| fs::read_to_string(path).unwrap() == "mine"));
        }
    }

    #[test]
    fn what_is_left_of_an_emptied_data_directory_is_reused() {
        for left in ["place", "journal"] {
            let dir = TestDir::new();
            dir.open().store.close();
            for path in fs::read_dir(dir.data()).unwrap().map(|entry| entry.unwrap().path()) {
                if !path.ends_with(left) {
                    fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
                }
            }
            assert!(dir.open().is_new, "{left}");
        }
    }

    #[test]
    fn a_file_or_a_broken_link_in_place_of_the_directory_is_named() {
        let dir = TestDir::new();
        put(&dir.data());
        let error = open(&dir.options()).err().unwrap().to_string();
        assert!(error.contains("it is not a directory"), "{error}");
        fs::remove_file(dir.data()).unwrap();
        std::os::unix::fs::symlink("unmounted", dir.data()).unwrap();
        let error = open(&dir.options()).err().unwrap().to_string();
        assert!(error.contains("links to unmounted, which does not exist"), "{error}");
    }
}
