//! Keeps a server from starting empty when its data is evidently in another directory than `dir`.
//!
//! - Cairn's default `dir` is `./data`, and a stock `redis.conf` has `./`. So adding or dropping that file moves `dir`.
//! - CONFIG REWRITE writes `dir` as an absolute path, as in Redis. That path is wrong once a folder in it is renamed.

use std::path::{Component, Path, PathBuf};

use anyhow::bail;
use node::config::Settings;

use crate::data_files;
use crate::process::files::{absolute, read_at_most};

/// How much of the configuration file is searched for `dir`.
const FILE_BYTES_MAX: usize = 16 << 20;

/// Fails if the data is elsewhere. `settings.dir` is as the operator has written it; `file` is the configuration file.
pub(crate) fn refuse(settings: &Settings, file: Option<&Path>) -> anyhow::Result<()> {
    let dir = Path::new(&settings.dir);
    if settings.is_proxy_only() || storage::is_data_directory(dir) || data_files::are_present(settings) {
        return Ok(());
    }
    let (candidates, remedy) = match file {
        _ if dir.is_relative() => {
            (Vec::from_iter(other_default(dir)), format!("use --dir {}", absolute(&settings.dir)?))
        }
        Some(file) => (after_renaming(dir, file), format!("create {}", dir.display())),
        None => return Ok(()),
    };
    match candidates.iter().find(|path| storage::is_data_directory(path) && !storage::is_in_use(path)) {
        None => Ok(()),
        Some(found) => {
            let found = absolute(&found.to_string_lossy())?;
            bail!(
                "dir {} has no data, but {found} has: to serve that, use --dir {found}. To start empty, {remedy}",
                dir.display()
            )
        }
    }
}

/// Redis's default `dir` if this is Cairn's, and the reverse.
fn other_default(dir: &Path) -> Option<PathBuf> {
    let plain = |path: &Path| path.components().filter(|part| *part != Component::CurDir).collect::<PathBuf>();
    let defaults = [PathBuf::from("."), PathBuf::from(Settings::defaults().dir)];
    let position = defaults.iter().position(|default| plain(default) == plain(dir))?;
    Some(defaults[1 - position].clone())
}

/// Where `dir` is if one of its missing folders has become the working directory, or the folder of the file. Empty
/// unless the file names `dir`.
fn after_renaming(dir: &Path, file: &Path) -> Vec<PathBuf> {
    let text = read_at_most(file.as_os_str().as_encoded_bytes(), FILE_BYTES_MAX).unwrap_or_default();
    if !String::from_utf8_lossy(&text).contains(&*dir.to_string_lossy()) {
        return Vec::new();
    }
    let missing = dir.ancestors().take_while(|folder| !folder.exists());
    let rests = missing.filter_map(|folder| dir.strip_prefix(folder).ok());
    rests.flat_map(|rest| file.parent().into_iter().chain([Path::new(".")]).map(move |base| base.join(rest))).collect()
}
