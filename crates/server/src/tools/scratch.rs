//! The temporary directory of a job.

use std::fs;
use std::path::{Path, PathBuf};

use node::Random as _;

use crate::platform::SystemRandom;

/// A path in `TMPDIR` that is removed when this value is dropped.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn temporary() -> Self {
        Self(std::env::temp_dir().join(format!("cairn-job-{:x}", SystemRandom.next_u64())))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The directory may never have been created.
        let _ = fs::remove_dir_all(&self.0);
    }
}
