//! The memory limits of the process's own cgroup, and of the cgroups above it.
//!
//! `/proc/self/cgroup` names the cgroup, and `/proc/self/mountinfo` says where its files are. A container sees its cgroup
//! at the mount point. A service of systemd finds it further down, and a slice above it may have the lower limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The files with limits. They are found once, and read for each measurement, because limits can change.
static FILES: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let directories = directories(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
    let files =
        directories.iter().flat_map(|path| [MEMORY_V2, SWAP_V2, MEMORY_V1, BOTH_V1].map(|name| path.join(name)));
    files.filter(|file| file.exists()).collect()
});

const MEMORY_V2: &str = "memory.max";
const SWAP_V2: &str = "memory.swap.max";
const MEMORY_V1: &str = "memory.limit_in_bytes";
const BOTH_V1: &str = "memory.memsw.limit_in_bytes";

/// How much memory and swap together the process may use on a machine that has these amounts.
pub(crate) fn limit_bytes(memory_bytes: u64, swap_bytes: u64) -> u64 {
    let files = FILES.iter().filter_map(|file| Some((file.file_name()?.to_str()?, fs::read_to_string(file).ok()?)));
    least(files, memory_bytes, swap_bytes)
}

/// Applies the limits in files, given by name and content, to the machine's memory and swap.
fn least<'a>(files: impl Iterator<Item = (&'a str, String)>, mut memory_bytes: u64, mut swap_bytes: u64) -> u64 {
    let mut both_bytes = u64::MAX;
    for (name, text) in files {
        let limit = match name {
            SWAP_V2 => &mut swap_bytes,
            BOTH_V1 => &mut both_bytes,
            _ => &mut memory_bytes,
        };
        // Without a limit, the file contains `max`, or a number larger than any machine's memory.
        *limit = text.trim().parse().unwrap_or(u64::MAX).min(*limit);
    }
    both_bytes.min(memory_bytes.saturating_add(swap_bytes))
}

/// The directories of the process's cgroups that can limit memory, each followed by its visible ancestors.
fn directories(cgroups: &str, mounts: &str) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for (mount_point, own) in mounts.lines().filter_map(|mount| locate(cgroups, mount)) {
        all.extend(own.ancestors().map(|path| mount_point.join(path)));
    }
    all
}

/// For a line of `mountinfo` about cgroups: the mount point, and the process's cgroup relative to it.
fn locate<'a>(cgroups: &'a str, mount: &str) -> Option<(PathBuf, &'a Path)> {
    let (place, filesystem) = mount.split_once(" - ")?;
    let controller = match filesystem.split(' ').next()? {
        "cgroup2" => "",
        "cgroup" if filesystem.split([' ', ',']).any(|option| option == "memory") => "memory",
        _ => return None,
    };
    let mut lines = cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, own) = lines.find(|(controllers, _)| controllers.split(',').any(|name| name == controller))?;
    let mut paths = place.split(' ').skip(3).map(|path| path.replace(r"\040", " ").replace(r"\134", r"\"));
    let own = Path::new(own).strip_prefix(paths.next()?).ok().filter(|own| !own.starts_with(".."))?;
    Some((paths.next()?.into(), own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_cgroup_and_its_ancestors_are_found() {
        let v2 = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n35 24 0:30 / /cg rw shared:9 - cgroup2 cgroup2 rw,nsdelegate";
        let v1 = "37 36 0:33 /docker/a /cg/cpu ro - cgroup cgroup rw,cpu\n\
            40 36 0:36 /docker/a /cg/memory ro - cgroup cgroup rw,memory";
        let cases: [(&str, &str, &[&str]); 7] = [
            ("0::/db.slice/cairn.service\n", v2, &["/cg/db.slice/cairn.service", "/cg/db.slice", "/cg"]),
            ("0::/\n", v2, &["/cg"]),
            ("0::/../other\n", v2, &[]),
            ("5:cpu:/docker/a/b\n4:memory:/docker/a\n0::/\n", v1, &["/cg/memory"]),
            ("4:memory:/docker/ab\n", v1, &[]),
            (r"0::/a\x2db/c:d", r"35 24 0:30 /a\134x2db /c\040g rw - cgroup2 none rw", &["/c g/c:d", "/c g"]),
            ("", v2, &[]),
        ];
        for (cgroups, mounts, expected) in cases {
            assert_eq!(
                directories(cgroups, mounts),
                expected.iter().map(PathBuf::from).collect::<Vec<_>>(),
                "{cgroups}"
            );
        }
    }

    #[test]
    fn the_lowest_limits_of_memory_and_swap_add_up() {
        let limit =
            |files: &[(&str, &str)]| least(files.iter().map(|(name, text)| (*name, format!("{text}\n"))), 900, 50);
        assert_eq!(limit(&[(MEMORY_V2, "max"), (MEMORY_V1, "9223372036854771712")]), 950);
        assert_eq!(limit(&[(MEMORY_V2, "300"), (MEMORY_V2, "200"), (MEMORY_V2, "max")]), 250);
        assert_eq!(limit(&[(MEMORY_V2, "300"), (SWAP_V2, "0")]), 300);
        assert_eq!(limit(&[(MEMORY_V1, "300"), (BOTH_V1, "320")]), 320);
    }
}
