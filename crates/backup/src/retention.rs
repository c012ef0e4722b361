//! The retention policy for backups: `7d,8w` keeps all backups of the last 7 days, and beyond that one a week for 8
//! weeks. The last backups from before a loss of data stay whatever their age.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::losses::before_losses;
use crate::{Backup, Catalog, Error, Store, verify};

const HOUR_MS: u64 = 3_600_000;
/// The letters for units of time.
const UNITS: [(char, u64); 4] = [('h', HOUR_MS), ('d', 24 * HOUR_MS), ('w', 168 * HOUR_MS), ('m', 720 * HOUR_MS)];
/// An unfinished backup that is older than this is treated as abandoned.
const UNFINISHED_MS: u64 = 24 * HOUR_MS;

/// A parsed retention policy, which says which old backups are deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// A backup is retained if its latest restorable time is at most this many ms ago.
    all_ms: u64,
    /// Pairs of (count, period in ms). For each of the last `count` periods, the newest backup of that period is
    /// retained.
    one_each: Vec<(u64, u64)>,
}

impl RetentionPolicy {
    /// Parses a comma-separated list of numbers with the units `h`, `d`, `w` or `m` (30 days). `None` for any other
    /// text.
    pub fn parse(text: &str) -> Option<Self> {
        let item = |item: &str| {
            let unit = item.chars().last()?;
            let (_, unit_ms) = UNITS.into_iter().find(|(letter, _)| *letter == unit)?;
            let count = item[..item.len() - 1].parse::<u64>().ok().filter(|count| (1..10_000).contains(count))?;
            Some((count, unit_ms))
        };
        let mut items = text.split(',').map(item);
        let (count, unit_ms) = items.next()??;
        Some(Self { all_ms: count * unit_ms, one_each: items.collect::<Option<_>>()? })
    }

    /// Decides for each backup whether it is retained. `reach_ms` has the latest restorable time of each backup. The
    /// newest backup is always retained.
    fn retained(&self, reach_ms: &[u64], now_ms: u64) -> Vec<bool> {
        let newest = reach_ms.iter().max();
        let is_newest_of =
            |at: u64, unit_ms: u64| reach_ms.iter().filter(|other| *other / unit_ms == at / unit_ms).max() == Some(&at);
        let is_retained = |at: &u64| {
            Some(at) == newest
                || at.saturating_add(self.all_ms) >= now_ms
                || self
                    .one_each
                    .iter()
                    .any(|&(count, unit_ms)| at / unit_ms + count > now_ms / unit_ms && is_newest_of(*at, unit_ms))
        };
        reach_ms.iter().map(is_retained).collect()
    }

    /// Removes the backups that are not retained, and unfinished backups that began long ago. Returns how many it has
    /// removed.
    ///
    /// # Errors
    /// If a backup cannot be removed.
    pub fn apply(&self, catalog: &Catalog, now_ms: u64) -> Result<usize, Error> {
        let (old, abandoned) = self.surplus(catalog, None, now_ms);
        old.iter().try_for_each(|backup| backup.remove())?;
        abandoned.iter().try_for_each(|path| fs::remove_dir_all(path).map_err(Error::io(path)))?;
        Ok(old.len() + abandoned.len())
    }

    /// Returns what the policy deletes: the backups that are not retained, and the folders of abandoned backups.
    pub(crate) fn surplus<'a>(
        &self,
        catalog: &'a Catalog,
        store: Option<&Store>,
        now_ms: u64,
    ) -> (Vec<&'a Backup>, Vec<&'a Path>) {
        let abandoned = catalog.unfinished.iter().filter(|(_, begun_ms)| begun_ms + UNFINISHED_MS < now_ms);
        let mut old = self.unretained(catalog, store, now_ms);
        if !old.is_empty() {
            self.spare_substitutes(&mut old, catalog, store, now_ms);
        }
        (old, abandoned.map(|(path, _)| &**path).collect())
    }

    /// Takes those backups out of `old` that the policy retains once the damaged backups do not count. A backup that
    /// cannot be checked stays, and does not count either.
    fn spare_substitutes(&self, old: &mut Vec<&Backup>, catalog: &Catalog, store: Option<&Store>, now_ms: u64) {
        let mut intact = Catalog::default();
        for backup in &catalog.backups {
            match backup.has_all_files(store) {
                Ok(true) => intact.backups.push(backup.clone()),
                Ok(false) => (),
                Err(_) => old.retain(|other| other.path != backup.path),
            }
        }
        if store.is_none() {
            remove_corrupt(&mut intact);
        }
        if intact.backups.len() < catalog.backups.len() {
            let unneeded = self.unretained(&intact, store, now_ms);
            let needed = intact.backups.iter().filter(|backup| unneeded.iter().all(|other| other.path != backup.path));
            needed.for_each(|backup| old.retain(|other| other.path != backup.path));
        }
    }

    /// The backups that neither their age nor a loss of data retains.
    fn unretained<'a>(&self, catalog: &'a Catalog, store: Option<&Store>, now_ms: u64) -> Vec<&'a Backup> {
        let reach_ms: Vec<u64> = catalog.backups.iter().map(|backup| backup.manifest.reaches_ms).collect();
        let old = catalog.backups.iter().zip(self.retained(&reach_ms, now_ms)).filter(|(_, is_retained)| !is_retained);
        let mut old: Vec<&Backup> = old.map(|(backup, _)| backup).collect();
        if !old.is_empty() {
            let protected = before_losses(catalog, store);
            old.retain(|backup| protected.iter().all(|kept| kept.path != backup.path));
        }
        old
    }
}

/// Takes backups out of the catalog until all those from before a loss match their checksums. No later backup could
/// replace one of them, so they are worth the reading.
fn remove_corrupt(catalog: &mut Catalog) {
    let mut verified = BTreeSet::new();
    loop {
        let is_corrupt = |backup: &&Backup| verified.insert(backup.path.clone()) && verify(backup, &mut drop).is_err();
        let Some(path) = before_losses(catalog, None).into_iter().find(is_corrupt).map(|found| found.path.clone())
        else {
            return;
        };
        catalog.backups.retain(|backup| backup.path != path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_backups_get_fewer_and_the_newest_stays() {
        let keep = RetentionPolicy::parse("7d,8w").unwrap();
        let (day, now) = (24 * HOUR_MS, 1000 * 168 * HOUR_MS);
        let daily: Vec<u64> = (0..100).map(|days| now - days * day - 1).collect();
        let retained: Vec<usize> = keep
            .retained(&daily, now)
            .iter()
            .enumerate()
            .filter(|(_, is_retained)| **is_retained)
            .map(|(days, _)| days)
            .collect();
        assert_eq!(retained, [0, 1, 2, 3, 4, 5, 6, 7, 14, 21, 28, 35, 42]);
        assert_eq!(keep.retained(&[5, 9], now), [false, true]);
        for wrong in ["", "7", "d", "7d,", "0d", "7d 8w", "-1d", "7é"] {
            assert_eq!(RetentionPolicy::parse(wrong), None, "{wrong}");
        }
    }
}
