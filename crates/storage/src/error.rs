//! The errors of a data directory, with one kind for each remedy that the user has.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// Why a data directory cannot be used. The text names the file, the reason and what to do.
#[derive(Debug)]
pub enum Error {
    /// Another process uses this directory.
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// A first start would overwrite or remove something that is not Cairn's. Nothing was changed.
    Foreign {
        /// The file or directory.
        path: PathBuf,
    },
    /// The user that runs this process may not write to `path`, or the file system is mounted read-only.
    NotWritable {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The disk is full, or this user's quota is exceeded.
    Full {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A newer version of Cairn wrote this file. Nothing is damaged, and nothing was changed.
    Newer {
        /// The file.
        path: PathBuf,
        /// The version of the format that was found.
        found: u32,
        /// The newest version that this binary reads.
        known: u32,
    },
    /// A file or subdirectory of the data directory is missing, most likely because a volume is not mounted. This is
    /// not damage.
    Missing {
        /// The directory.
        dir: PathBuf,
        /// The missing file or directory.
        missing: PathBuf,
    },
    /// The file lacks something that was written, or holds something else.
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// A description of the damage.
        why: String,
    },
    /// The directory is an incomplete copy: it was made while a server wrote to the original.
    Copied {
        /// The directory.
        dir: PathBuf,
        /// What the copy lacks.
        why: String,
    },
    /// Any other error of the operating system.
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl Error {
    /// Converts an error of the operating system on `path` into the kind that tells the user what to do.
    pub(crate) fn from_io(path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Self::NotWritable { path, source },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { path, source },
            _ => Self::Io { path, source },
        }
    }

    /// Builds the error that reports `path` as damaged.
    pub(crate) fn damaged(path: &Path, why: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_path_buf(), why: why.into() }
    }

    /// Converts `Damaged` into `Copied`, and leaves other errors unchanged. Call it if the directory is a copy, where
    /// an incomplete copy is the likely cause of damage.
    pub(crate) fn of_copy(self, dir: &Path) -> Self {
        match self {
            Self::Damaged { path, why } => {
                Self::Copied { dir: dir.to_path_buf(), why: format!("{}: {why}", path.display()) }
            }
            other => other,
        }
    }

    /// Whether this is damage. Only then may a replica be discarded and replaced.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked { dir } => write!(
                f,
                "another process holds the data directory {}: stop it, or give this one a `dir` of its own",
                dir.display()
            ),
            Self::Foreign { path } => write!(
                f,
                "{} is not Cairn's, and the server would overwrite it: choose an empty `dir`, or move it away; nothing \
                 was changed",
                path.display()
            ),
            Self::NotWritable { path, source } => write!(
                f,
                "cannot write {}: {source}; give the user that runs the server write access, or choose another `dir`",
                path.display()
            ),
            Self::Full { path, source } => {
                write!(f, "cannot write {}: {source}; free some space there, or choose another `dir`", path.display())
            }
            Self::Newer { path, found, known } => write!(
                f,
                "{} was written by a newer version (format {found}, this one reads up to {known}): start that version; \
                 nothing was changed",
                path.display()
            ),
            Self::Missing { dir, missing } => write!(
                f,
                "the data directory {} was used before, but {} is not there: mount the volume that holds it; if the data \
                 is gone for good, start with an empty `dir`, so that the node joins as a new one",
                dir.display(),
                missing.display()
            ),
            Self::Damaged { path, why } => write!(
                f,
                "{} is damaged: {why}; keep the directory for inspection. If the node runs, do not stop it, and see \
                 `cairn-admin status`. If it does not start and other voters serve its data, start it with an empty \
                 `dir`; otherwise restore a backup. Never start on an older copy of it",
                path.display()
            ),
            Self::Copied { dir, why } => write!(
                f,
                "{} is a copy that was made while a server used the original, and does not hold everything ({why}): copy it again \
                 while that server is stopped, or from a snapshot of its file system",
                dir.display()
            ),
            Self::Io { path, source } if source.kind() == io::ErrorKind::FileTooLarge => write!(
                f,
                "cannot write {}: {source}; raise the limit on the size of files (`ulimit -f`, or `LimitFSIZE=`)",
                path.display()
            ),
            Self::Io { path, source } if source.kind() == io::ErrorKind::WouldBlock => write!(
                f,
                "{}: {source}; raise the limit of threads (ulimit -u, or pids.max of the cgroup)",
                path.display()
            ),
            Self::Io { path, source } => write!(f, "{}: {source}", path.display()),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::NotWritable { source, .. } | Self::Full { source, .. } | Self::Io { source, .. } => Some(source),
            Self::Locked { .. }
            | Self::Foreign { .. }
            | Self::Newer { .. }
            | Self::Missing { .. }
            | Self::Damaged { .. }
            | Self::Copied { .. } => None,
        }
    }
}

/// Converts to `io::Error`, the only error type that `raft` sees. The result wraps the original error, and has the kind
/// `InvalidData` for damage.
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Locked { .. } => io::ErrorKind::WouldBlock,
            Error::Foreign { .. } => io::ErrorKind::AlreadyExists,
            Error::NotWritable { source, .. } | Error::Full { source, .. } | Error::Io { source, .. } => source.kind(),
            Error::Newer { .. } => io::ErrorKind::Unsupported,
            Error::Missing { .. } => io::ErrorKind::NotFound,
            Error::Damaged { .. } | Error::Copied { .. } => io::ErrorKind::InvalidData,
        };
        Self::new(kind, error)
    }
}
