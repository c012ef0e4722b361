//! Backups in real files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::*;

/// A directory that disappears with the test.
struct Directory(PathBuf);

impl Directory {
    fn new() -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name = format!("cairn-backup-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        Self(std::env::temp_dir().join(name))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn record(time_ms: u64) -> Record {
    Record { term: 1, time_ms, payload: vec![7; usize::try_from(time_ms % 9).unwrap()] }
}

/// Writes a backup with a snapshot and three entries. Writes its manifest only if `is_finished`.
fn write(directory: &Path, begun_ms: u64, is_finished: bool) -> PathBuf {
    let mut writer = Writer::begin(directory, begun_ms).unwrap();
    for (name, bytes) in [("ab/snapshot", &b"state"[..]), ("ab/log", b""), (&users_file(7), b"user default on")] {
        writer.create(name).unwrap();
        writer.append(name, bytes).unwrap();
    }
    writer.append_records("ab/log", &[record(1), record(2), record(3)]).unwrap();
    let snapshot = Some(SnapshotPosition { term: 1, index: 4 });
    let shard = ShardCopy { id: "ab".into(), since_ms: begun_ms - 50, snapshot, next: 8, ..ShardCopy::default() };
    let mut manifest = Manifest {
        server: "0.1.0".into(),
        begun_ms,
        reaches_ms: begun_ms + 100,
        shards: vec![shard],
        ..Default::default()
    };
    if is_finished {
        writer.save(&mut manifest).unwrap();
        // Records that are appended after the manifest was written are not part of the backup yet.
        writer.append_records("ab/log", &[record(5)]).unwrap();
    }
    writer.folder().to_path_buf()
}

#[test]
fn what_was_saved_is_read_and_an_unfinished_backup_never_counts() {
    let directory = Directory::new();
    write(&directory.0, 1000, true);
    write(&directory.0, 2000, false);
    let catalog = Catalog::open(&directory.0).unwrap();
    assert_eq!((catalog.backups.len(), catalog.unfinished.len(), catalog.damaged.len()), (1, 1, 0));
    let backup = catalog.choose(None).unwrap();
    verify(backup, &mut drop).unwrap();
    let mut log = backup.log(&backup.manifest.shards[0]).unwrap();
    let read: Vec<Record> = std::iter::from_fn(|| log.read().unwrap()).collect();
    assert_eq!(read, [record(1), record(2), record(3)]);
    let alone = Catalog::open(&backup.path).unwrap();
    assert_eq!(alone.backups[0].manifest, backup.manifest);
}

#[test]
fn a_moment_comes_from_the_backup_that_ends_first_after_it() {
    let directory = Directory::new();
    for begun_ms in [1000, 1060, 5000] {
        write(&directory.0, begun_ms, true);
    }
    let catalog = Catalog::open(&directory.0).unwrap();
    let begun = |to_ms| catalog.choose(to_ms).map(|backup| backup.manifest.begun_ms).map_err(|why| why.to_string());
    assert_eq!([begun(Some(1080)), begun(Some(1101)), begun(None)], [Ok(1000), Ok(1060), Ok(5000)]);
    let why = begun(Some(3000)).unwrap_err();
    assert!(why.contains("no backup has 1970-01-01T00:00:03.000Z; there are: 1970-01-01T00:00:00.950Z to"), "{why}");
    assert_eq!(RetentionPolicy::parse("1h").unwrap().apply(&catalog, 3_605_000).unwrap(), 2);
    assert_eq!(Catalog::open(&directory.0).unwrap().backups.len(), 1);
}

#[test]
fn every_damaged_file_is_named() {
    let directory = Directory::new();
    let folder = write(&directory.0, 1000, true);
    for name in ["ab/snapshot", "ab/log", &users_file(7)] {
        let path = folder.join(name);
        let bytes = fs::read(&path).unwrap();
        let mut changed = bytes.clone();
        changed[2] ^= 1;
        for (damage, word) in [(Some(&changed[..]), "checksum"), (Some(&bytes[..2]), "missing"), (None, "No such file")]
        {
            fs::remove_file(&path).unwrap();
            damage.iter().for_each(|damage| fs::write(&path, damage).unwrap());
            let catalog = Catalog::open(&directory.0).unwrap();
            let why = verify(catalog.choose(None).unwrap(), &mut drop).unwrap_err().to_string();
            assert!(why.contains(&path.display().to_string()) && why.contains(word), "{why}");
            fs::write(&path, &bytes).unwrap();
        }
    }
}

#[test]
fn a_store_has_backups_as_they_grow_and_drops_old_ones() {
    let [here, remote, elsewhere] = [(); 3].map(|()| Directory::new());
    fs::create_dir(&remote.0).unwrap();
    let mut store = Store::open(&format!("file://{}", remote.0.display())).unwrap();
    write(&here.0, 1000, true);
    write(&here.0, 2000, true);
    for backup in Catalog::open(&here.0).unwrap().backups {
        let mut shorter = backup.manifest.clone();
        for file in &mut shorter.files {
            let start = &fs::read(backup.path.join(&file.path)).unwrap()[..3];
            (file.length_bytes, file.sha256) = (3, manifest::hex(&<sha2::Sha256 as sha2::Digest>::digest(start)));
        }
        store.upload(&backup.path, &shorter).unwrap();
        store.upload(&backup.path, &backup.manifest).unwrap();
    }
    assert_eq!(store.catalog(&elsewhere.0).unwrap().backups.len(), 2);
    store.keep(&RetentionPolicy::parse("1h").unwrap(), 1 << 40).unwrap();
    let catalog = store.catalog(&elsewhere.0).unwrap();
    let ([newest], []) = (&catalog.backups[..], &catalog.unfinished[..]) else { panic!("{catalog:?}") };
    assert_eq!(newest.manifest.begun_ms, 2000);
    store.download(newest).unwrap();
    verify(newest, &mut drop).unwrap();
    assert!(store.download(newest).unwrap_err().to_string().contains("is there already"));

    newest.remove().unwrap();
    fs::remove_file(remote.0.join(newest.path.file_name().unwrap()).join(format!("ab/log/{:020}", 3))).unwrap();
    assert!(store.download(newest).unwrap_err().to_string().contains("lacks it from byte 3"));
    assert!(Catalog::open(&elsewhere.0).unwrap().backups.is_empty(), "half of it does not count");
}

/// Writes the backup of a stopped node. Each shard has an id, slots, and the terms of its entries.
fn rescue(directory: &Path, begun_ms: u64, shards: &[(&str, &str, &[u64])]) {
    write_cluster(directory, (begun_ms, begun_ms - 500), None, shards);
}

fn write_cluster(
    directory: &Path,
    (begun_ms, reaches_ms): (u64, u64),
    id: Option<&str>,
    shards: &[(&str, &str, &[u64])],
) {
    let mut writer = Writer::begin(directory, begun_ms).unwrap();
    let mut manifest = Manifest { server: "0".into(), begun_ms, reaches_ms, is_cluster: true, ..Manifest::default() };
    if let Some(id) = id {
        writer.create(&cluster_file(id)).unwrap();
    }
    for (id, slots, terms) in shards {
        let records: Vec<Record> = terms.iter().map(|&term| Record { term, ..Record::default() }).collect();
        writer.create(&format!("{id}/log")).unwrap();
        writer.append_records(&format!("{id}/log"), &records).unwrap();
        let (id, slots) = ((*id).to_owned(), (*slots).to_owned());
        manifest.shards.push(ShardCopy { id, slots, next: terms.len() as u64, ..ShardCopy::default() });
    }
    writer.save(&mut manifest).unwrap();
}

#[test]
fn each_shard_comes_from_the_copy_that_raft_would_prefer() {
    let directory = Directory::new();
    // The shard "dd" was dissolved long ago.
    rescue(&directory.0, 1000, &[("dd", "0-99", &[1])]);
    rescue(&directory.0, 2000, &[("aa", "0-99", &[1, 2]), ("bb", "100-199", &[1, 1, 1]), ("cc", "200-9999", &[1])]);
    rescue(&directory.0, 3000, &[("aa", "0-99", &[1, 1, 1]), ("bb", "100-199", &[1, 1])]);
    rescue(&directory.0, 4000, &[("cc", "200-9999", &[1, 1]), ("aa", "0-99", &[1])]);
    let catalog = Catalog::open(&directory.0).unwrap();
    let selection = Selection::merged(&catalog, None).unwrap();
    let taken: Vec<_> =
        selection.shards.iter().map(|taken| (&*taken.shard.id, taken.backup.manifest.begun_ms)).collect();
    assert_eq!(taken, [("cc", 4000), ("aa", 2000), ("bb", 2000)]);
    assert_eq!(selection.missing_slots().to_string(), "10000-16383");

    // "bb" has given slots to a shard of which no copy is left. Its older copy still has them.
    rescue(&directory.0, 5000, &[("bb", "100-149", &[1, 1, 1, 1])]);
    let catalog = Catalog::open(&directory.0).unwrap();
    let selection = Selection::merged(&catalog, None).unwrap();
    let copies = selection.shards.iter().filter(|taken| taken.shard.id == "bb");
    assert_eq!(copies.map(|taken| taken.backup.manifest.begun_ms).collect::<Vec<_>>(), [5000, 3000]);
}

#[test]
fn the_newest_backup_of_a_running_server_wins_even_with_a_shorter_log() {
    let directory = Directory::new();
    let taken = || {
        let catalog = Catalog::open(&directory.0).unwrap();
        Selection::merged(&catalog, None)
            .unwrap()
            .shards
            .iter()
            .map(|taken| taken.backup.manifest.begun_ms)
            .collect::<Vec<_>>()
    };
    write_cluster(&directory.0, (1000, 1100), None, &[("aa", "0-16383", &[1, 1, 1])]);
    write_cluster(&directory.0, (2000, 2100), None, &[("aa", "0-16383", &[1, 1])]);
    assert_eq!(taken(), [2000]);

    // The server's clock is behind that of the machine that takes the backup.
    let mut writer = Writer::begin(&directory.0, 3000).unwrap();
    ["aa/log", "aa/keys"].into_iter().for_each(|name| writer.create(name).unwrap());
    let shards = vec![ShardCopy { id: "aa".into(), slots: "0-16383".into(), ..ShardCopy::default() }];
    let (server, begun_ms, reaches_ms) = ("0".into(), 3000, 2900);
    writer
        .save(&mut Manifest { server, begun_ms, reaches_ms, is_cluster: true, shards, ..Manifest::default() })
        .unwrap();
    assert_eq!(taken(), [3000]);
}

#[test]
fn missing_slots_never_come_from_another_cluster() {
    let directory = Directory::new();
    let missing =
        || Selection::merged(&Catalog::open(&directory.0).unwrap(), None).unwrap().missing_slots().to_string();
    write_cluster(&directory.0, (1000, 1100), None, &[("xx", "0-99", &[1]), ("yy", "100-16383", &[1])]);
    write_cluster(&directory.0, (2000, 1900), Some("other"), &[("yy", "100-16383", &[1])]);
    write_cluster(&directory.0, (9000, 8900), Some("ours"), &[("aa", "0-99", &[1])]);
    assert_eq!(missing(), "100-16383");
    write_cluster(&directory.0, (8000, 7900), Some("ours"), &[("bb", "100-199", &[1])]);
    assert_eq!(missing(), "200-16383");
    write_cluster(&directory.0, (3000, 3100), None, &[("bb", "0-199", &[1]), ("cc", "200-16383", &[1])]);
    assert_eq!(missing(), "");
}

#[test]
fn an_earlier_moment_comes_from_all_rescued_nodes() {
    let directory = Directory::new();
    write_cluster(&directory.0, (9000, 8900), Some("ours"), &[("aa", "0-99", &[1])]);
    write_cluster(&directory.0, (9001, 2000), Some("ours"), &[("bb", "100-199", &[1])]);
    // This backup of the running cluster lacks the writes up to the moment.
    write_cluster(&directory.0, (1000, 1100), None, &[("bb", "0-199", &[1]), ("cc", "200-16383", &[1])]);
    let catalog = Catalog::open(&directory.0).unwrap();
    assert_eq!(Selection::merged(&catalog, Some(5000)).unwrap().missing_slots().to_string(), "200-16383");
}

/// Writes a backup of one shard with `keys` keys. Each entry has a term and a time, and a marker has the term 9.
fn write_history(directory: &Path, reaches_ms: u64, (id, hash_key): (&str, u64), keys: u64, entries: &[(u64, u64)]) {
    let mut writer = Writer::begin(directory, reaches_ms).unwrap();
    let record = |&(term, time_ms): &(u64, u64)| Record { term, time_ms, payload: vec![u8::from(term == 9)] };
    let records: Vec<Record> = entries.iter().map(record).collect();
    let [log, counts] = ["log", "keys"].map(|name| format!("{id}/{name}"));
    writer.create(&log).and_then(|()| writer.append_records(&log, &records)).unwrap();
    writer.create(&counts).and_then(|()| writer.append(&counts, format!("after 0\n0 {keys}\n").as_bytes())).unwrap();
    let mut shard = ShardCopy { id: id.into(), hash_key: [hash_key; 2], ..ShardCopy::default() };
    shard.add_records(&records);
    let changes = TermChange::find_all(writer.log(&log).unwrap(), &shard, reaches_ms, |payload| payload == [1]);
    shard.forks = changes.unwrap().iter().filter(|change| change.is_fork).map(|change| change.fork).collect();
    let manifest = Manifest { server: "0".into(), begun_ms: reaches_ms, reaches_ms, ..Manifest::default() };
    writer.save(&mut Manifest { shards: vec![shard], ..manifest }).unwrap();
}

#[test]
fn a_backup_lacks_the_moments_between_the_last_write_of_a_survivor_and_its_recovery() {
    let recovered = topology::first_term(1);
    for (entries, periods) in [
        (&[(1, 100), (2, 0), (2, 500)][..], &[(100, 900)][..]),
        (&[(1, 100), (1, 200), (recovered, 0), (recovered + 1, 500)], &[(100, 200), (500, 900)]),
        (&[(1, 100), (9, 500), (10, 700)], &[(100, 100), (500, 900)]),
        (&[(1, 100), (recovered, 0)], &[(100, 100), (900, 900)]),
        (&[(recovered, 0), (recovered, 500)], &[(500, 900)]),
    ] {
        let directory = Directory::new();
        write_history(&directory.0, 900, ("aa", 1), 1, entries);
        assert_eq!(Catalog::open(&directory.0).unwrap().backups[0].manifest.periods(), periods, "{entries:?}");
    }
}

#[test]
fn a_moment_at_which_a_server_and_its_restored_copy_both_ran_needs_a_choice() {
    let directory = Directory::new();
    write_history(&directory.0, 900, ("aa", 1), 1, &[(1, 100), (1, 200), (1, 300)]);
    write_history(&directory.0, 800, ("bb", 1), 1, &[(1, 100), (1, 200), (9, 500)]);
    let catalog = Catalog::open(&directory.0).unwrap();
    let chosen = |to_ms| catalog.choose(Some(to_ms)).map(|backup| &*backup.manifest.shards[0].id);
    assert_eq!([150, 400, 850].map(|to_ms| chosen(to_ms).unwrap()), ["bb", "aa", "aa"]);
    let why = chosen(600).unwrap_err().to_string();
    assert!(why.contains("--backup 1970-01-01T00-00-00.800Z or --backup 1970-01-01T00-00-00.900Z"), "{why}");
}

#[test]
fn the_last_backups_before_a_loss_outlive_the_policy() {
    let directory = Directory::new();
    let add_and_prune = |reaches_ms, shard, keys| {
        write_history(&directory.0, reaches_ms, shard, keys, &[(1, 1)]);
        RetentionPolicy::parse("1h").unwrap().apply(&Catalog::open(&directory.0).unwrap(), 1 << 40).unwrap();
        Catalog::open(&directory.0).unwrap().backups.iter().map(|kept| kept.manifest.reaches_ms).collect::<Vec<_>>()
    };
    add_and_prune(1, ("aa", 1), 100);
    assert_eq!(add_and_prune(2, ("aa", 1), 90), [2]);
    assert_eq!(add_and_prune(3, ("aa", 1), 0), [2, 3], "FLUSHALL");
    assert_eq!(add_and_prune(4, ("aa", 1), 5), [2, 4]);
    assert_eq!(add_and_prune(5, ("aa", 1), 80), [5], "the keys are back");
    for restart in 6..12 {
        assert_eq!(add_and_prune(restart, ("aa", restart), 0), [5, restart], "the shard restarts empty");
    }
    assert_eq!(add_and_prune(12, ("aa", 11), 500), [5, 12]);
}

#[test]
fn a_continuous_backup_that_began_without_keys_outlives_an_empty_one() {
    for (shard, entries) in [(("bb", 2), &[(1, 9)][..]), (("aa", 1), &[(1, 1), (1, 2), (1, 9)])] {
        let directory = Directory::new();
        write_history(&directory.0, 5, ("aa", 1), 0, &[(1, 1), (1, 2)]);
        write_history(&directory.0, 10, shard, 0, entries);
        let catalog = Catalog::open(&directory.0).unwrap();
        assert_eq!(RetentionPolicy::parse("1h").unwrap().apply(&catalog, 1 << 40).unwrap(), 0);
    }
}

#[test]
fn a_nearly_empty_backup_does_not_replace_the_one_before_a_loss() {
    // With two entries, the log continues after the count.
    for (keys, entries) in [(1000, &[(1, 1)][..]), (1, &[(1, 1), (1, 2)])] {
        let directory = Directory::new();
        let later = [entries, &[(1, 3)]].concat();
        write_history(&directory.0, 5, ("aa", 1), keys, entries);
        for (reaches_ms, keys) in [(6, 10), (7, 3)] {
            write_history(&directory.0, reaches_ms, ("aa", 1), keys, &later);
        }
        RetentionPolicy::parse("1h").unwrap().apply(&Catalog::open(&directory.0).unwrap(), 1 << 40).unwrap();
        assert_eq!(Catalog::open(&directory.0).unwrap().backups[0].manifest.reaches_ms, 5, "{keys}");
    }
}

#[test]
fn a_peak_is_read_up_to_the_last_commit_from_a_directory_and_from_a_store() {
    let [here, remote] = [(); 2].map(|()| Directory::new());
    fs::create_dir(&remote.0).unwrap();
    let mut store = Store::open(&format!("file://{}", remote.0.display())).unwrap();
    let mut writer = Writer::begin(&here.0, 1).unwrap();
    let shard = ShardCopy { id: "aa".into(), ..ShardCopy::default() };
    let mut manifest = Manifest { server: "0".into(), begun_ms: 1, shards: vec![shard.clone()], ..Manifest::default() };
    let mut peak = Peak::default();
    writer.create("aa/peak").unwrap();
    for (keys, is_late) in [(0, false), (1, false), (800, true), (801, false), (3, true)] {
        writer.append("aa/peak", peak.add(keys, is_late).as_bytes()).unwrap();
        writer.save(&mut manifest).unwrap();
        store.upload(writer.folder(), &manifest).unwrap();
    }
    writer.append("aa/peak", b"9").unwrap();
    let backup = &Catalog::open(&here.0).unwrap().backups[0];
    for store in [None, Some(&store)] {
        assert_eq!(Peak::read(backup, &shard, store).unwrap(), Peak { keys: 800, is_uncertain: true });
    }
}

#[test]
fn peaks_that_a_migration_has_counted_twice_hide_no_earlier_loss() {
    let directory = Directory::new();
    // Each backup has the keys of both shards at its start, and their peaks.
    for (begun_ms, keys, peak) in [(1000, 50, 50), (2000, 20, 40), (3000, 0, 0)] {
        let mut writer = Writer::begin(&directory.0, begun_ms).unwrap();
        let shards = ["aa", "bb"].map(|id| ShardCopy { id: id.into(), ..ShardCopy::default() });
        for ShardCopy { id, .. } in &shards {
            let counts = KeyCounts { after: 0, keys: [(0, keys)].into() };
            let peaks = [Peak::file_name(id), Peak::database_file_name(id, 0)].map(|name| (name, format!("{peak}\n")));
            for (name, text) in peaks.into_iter().chain([(KeyCounts::file_name(id), counts.encode())]) {
                writer.create(&name).unwrap();
                writer.append(&name, text.as_bytes()).unwrap();
            }
        }
        let mut manifest = Manifest {
            server: "0".into(),
            begun_ms,
            reaches_ms: begun_ms,
            shards: shards.into(),
            ..Manifest::default()
        };
        writer.save(&mut manifest).unwrap();
    }
    let catalog = Catalog::open(&directory.0).unwrap();
    let protected = losses::before_losses(&catalog, None);
    assert!(protected.iter().any(|backup| backup.manifest.begun_ms == 1000));
}

#[test]
fn a_large_backup_without_counts_does_not_displace_a_later_one() {
    let directory = Directory::new();
    for (begun_ms, log_bytes) in [(1000, 9000), (2000, 1100), (3000, 1000), (4000, 0)] {
        let mut writer = Writer::begin(&directory.0, begun_ms).unwrap();
        for (name, text) in [("aa/keys", "after 0\n"), ("aa/peak", "?\n"), ("aa/log", &"x".repeat(log_bytes))] {
            writer.create(name).unwrap();
            writer.append(name, text.as_bytes()).unwrap();
        }
        let shards = vec![ShardCopy { id: "aa".into(), ..ShardCopy::default() }];
        let mut manifest =
            Manifest { server: "0".into(), begun_ms, reaches_ms: begun_ms, shards, ..Manifest::default() };
        writer.save(&mut manifest).unwrap();
    }
    let catalog = Catalog::open(&directory.0).unwrap();
    let protected = losses::before_losses(&catalog, None).into_iter().map(|backup| backup.manifest.begun_ms);
    assert_eq!(protected.collect::<std::collections::BTreeSet<_>>(), [1000, 3000].into());
}

#[test]
fn damage_to_a_growing_file_is_neither_committed_nor_uploaded() {
    let [local, remote] = [(); 2].map(|()| Directory::new());
    fs::create_dir(&remote.0).unwrap();
    let mut store = Store::open(&format!("file://{}", remote.0.display())).unwrap();
    let mut writer = Writer::begin(&local.0, 1000).unwrap();
    let mut manifest = Manifest::default();
    let folder = writer.folder().to_owned();
    writer.create("log").unwrap();
    let mut grow = |manifest: &mut Manifest| writer.append("log", b"ab").and_then(|()| writer.save(manifest));
    grow(&mut manifest).unwrap();
    store.upload(&folder, &manifest).unwrap();
    grow(&mut manifest).unwrap();
    fs::write(folder.join("log"), b"abaX").unwrap();
    assert!(store.upload(&folder, &manifest).is_err());
    fs::write(folder.join("log"), b"a").unwrap();
    assert!(grow(&mut manifest).is_err());
}
