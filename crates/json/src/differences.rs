//! Finds the writes that give another document on Redis.

use resp::Arguments;

use crate::path::Path;

/// Finds `JSON.SET` with `FPHA`. The other differences make a replayed write fail.
pub(crate) fn from_redis(name: &str, arguments: Arguments<'_>) -> Option<&'static str> {
    (name == "JSON.SET" && arguments.iter().skip(4).any(|word| word.eq_ignore_ascii_case(b"FPHA")))
        .then_some("only Redis keeps the precision of FPHA for later writes")
}

/// Also finds the paths that Redis reads differently.
pub(crate) fn on_redis(name: &str, arguments: Arguments<'_>) -> Option<&'static str> {
    let count = if name == "JSON.MSET" { usize::MAX } else { 1 };
    let mut paths = arguments.iter().skip(2).step_by(3).take(count).filter_map(|path| std::str::from_utf8(path).ok());
    let may_delete_twice = |path: &str| {
        matches!(name, "JSON.DEL" | "JSON.FORGET") && (path.contains(',') || path.matches("..").count() > 1)
    };
    let is_read_differently =
        |path: Path<'_>| path.has_name_with_leading_space() || path.may_select_otherwise_on_redis();
    let differs = paths.any(|path| is_read_differently(Path(path)) || may_delete_twice(path));
    differs.then_some("Redis reads a path of a write differently").or_else(|| from_redis(name, arguments))
}
