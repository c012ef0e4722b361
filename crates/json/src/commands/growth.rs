//! The growth of writes. A path with several matches stores its value once for each.

use keyspace::{Context, Keyspace};
use module_api::{Growth, GrowthRule, limit_work};
use resp::Arguments;

use super::target::root;
use crate::limits::{Budget, DOCUMENT_BYTES_MAX};
use crate::path::{self, Dialect, Path};

/// For `key path value...`.
pub(super) const ONE_PATH: GrowthRule = GrowthRule::Varies(
    |arguments| Growth::of_values_if(arguments.len() > 3 && wide_path(arguments, 1).is_some()),
    |keyspace, arguments, context| estimate(keyspace, arguments, context, 1, arguments.len()),
);

/// For `key path ...` of a command that stores no value. It still collects its matches, and copies what they lie in.
pub(super) const MATCHES: GrowthRule = GrowthRule::Varies(
    |arguments| Growth::of_values_if(wide_path(arguments, 1).is_some()),
    |keyspace, arguments, context| {
        let match_bytes = estimate(keyspace, arguments, context, 1, 3)?;
        Some(match_bytes + keyspace.key_bytes(context, arguments.get(1)?)?.min(64 * match_bytes))
    },
);

/// For `key path value`, repeated.
pub(super) const TRIPLETS: GrowthRule = GrowthRule::Varies(
    |arguments| Growth::of_values_if((1..arguments.len()).step_by(3).any(|at| wide_path(arguments, at).is_some())),
    |keyspace, arguments, context| {
        let keys = (1..arguments.len() - 2).step_by(3);
        Some(keys.filter_map(|at| estimate(keyspace, arguments, context, at, at + 3)).sum())
    },
);

/// The path after the key at a position, if it can have several matches.
fn wide_path(arguments: Arguments<'_>, key_at: usize) -> Option<Path<'_>> {
    Some(Path(str::from_utf8(arguments.get(key_at + 1)?).ok()?)).filter(|path| path.can_match_many())
}

/// The bytes for the key, the path and the values at the positions `key_at..end`.
fn estimate(
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
    key_at: usize,
    end: usize,
) -> Option<usize> {
    let selectors = wide_path(arguments, key_at)?.parse(Dialect::of(context)).ok()?;
    let root = root(keyspace, context, arguments.get(key_at)?).ok()??;
    // A float of three characters takes nine bytes.
    let value_bytes: usize = arguments.between(key_at + 2..end).map(|text| 16 + 3 * text.len()).sum();
    let mut budget = Budget::for_estimate(root.size() + value_bytes);
    let (count, match_bytes) = path::measure(&selectors, root, &mut budget);
    limit_work(context, budget.search_steps)?;
    // The vector of matches grows by doubling, and the limit of a document does not count its indexes.
    Some(2 * match_bytes + count.saturating_mul(value_bytes).min(2 * DOCUMENT_BYTES_MAX))
}
