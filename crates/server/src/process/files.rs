//! Paths of files, and the file with the process id.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use node::config::Settings;

/// Makes the paths absolute, so that they do not depend on the working directory.
pub(crate) fn make_absolute(settings: &mut Settings) -> anyhow::Result<()> {
    for path in [&mut settings.dir, &mut settings.logfile, &mut settings.pidfile] {
        if !path.is_empty() {
            *path = absolute(path)?;
        }
    }
    if let Some(path) = settings.audit.path() {
        settings.audit.file = absolute(path)?;
    }
    Ok(())
}

/// Makes a path absolute. The path need not exist.
pub(crate) fn absolute(path: &str) -> anyhow::Result<String> {
    let absolute = std::path::absolute(path).with_context(|| format!("resolving the path {path}"))?;
    let path: PathBuf = absolute.components().collect();
    path.into_os_string().into_string().ok().context("the working directory's name is not UTF-8")
}

/// Reads up to `bytes_max` of a regular file. Any other file might block forever.
pub(crate) fn read_at_most(path: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    let (path, mut bytes) = (OsStr::from_bytes(path), Vec::new());
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    fs::File::open(path)?.take(bytes_max as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The file with the process id. Dropping it removes the file.
pub(crate) struct PidFile {
    path: Option<PathBuf>,
}

impl PidFile {
    /// Writes the `pidfile`, if one is set. If it cannot be written, the server runs without it, as Redis does. The
    /// reason is that packaged configuration files name a path that only root can write.
    pub(crate) fn write(path: &str) -> Self {
        if path.is_empty() {
            return Self { path: None };
        }
        let path = Path::new(path).to_owned();
        let write = || fs::write(&path, format!("{}\n", std::process::id()));
        if let Err(error) = super::umask::create_shared(&path, 0o666, write) {
            tracing::warn!("there is no pidfile: {} cannot be written: {error}", path.display());
            return Self { path: None };
        }
        Self { path: Some(path) }
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            // Ignore the error: the file may already be removed.
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_absolute_and_plain() {
        let here = std::env::current_dir().unwrap();
        assert_eq!(absolute("./data").unwrap(), here.join("data").to_str().unwrap());
        assert_eq!(absolute("/a//b/./c/").unwrap(), "/a/b/c");
    }
}
