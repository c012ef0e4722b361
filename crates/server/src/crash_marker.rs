//! The file `applying`, which tells the next start in which item of a shard's log the process has died.
//!
//! ```text
//! GROUP 57.3       the replica was applying this item
//! GROUP replay     the replica had not yet applied all that its log held at the start
//!                  an empty line ends the list
//! ```
//!
//! Apply must not wait for the disk, so it keeps its item in memory. The item is saved at a panic, and while apply is
//! slow. That misses a sudden death, such as a stack overflow, but the next start then dies in its replay. So a start
//! that finds a line for a group *traces* the replay: it saves each item before that runs.
//!
//! The file is only a hint for the operator. It is never synced, and an error in it changes nothing else.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak, mpsc};
use std::{io, thread};

use node::{CrashMarker, ItemId, LocalReplicas};
use raft::{GroupId, LogStore as _};
use storage::Store;

const REPLAY: &str = "replay";
const THREAD_STACK_BYTES: usize = 128 << 10;

/// Where a replica was when its process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Replay,
    Item(ItemId),
}

/// The crash markers of all replicas in one data directory.
pub(crate) struct CrashMarkers {
    path: PathBuf,
    /// What the file should say.
    places: Mutex<BTreeMap<GroupId, Place>>,
    /// Held during a write. Take it BEFORE `places`.
    file: Mutex<Option<File>>,
    /// Makes a background thread write the file.
    changed: mpsc::SyncSender<()>,
    replicas: Mutex<Vec<Weak<Position>>>,
    has_warned: Once,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn decode(text: &str) -> BTreeMap<GroupId, Place> {
    let decode_line = |line: &str| {
        let (group, place) = line.split_once(' ')?;
        let place = if place == REPLAY { Place::Replay } else { Place::Item(place.parse().ok()?) };
        Some((GroupId(u128::from_str_radix(group, 16).ok()?), place))
    };
    text.lines().map_while(decode_line).collect()
}

fn encode(places: &BTreeMap<GroupId, Place>) -> String {
    let mut text = String::new();
    for (group, place) in places {
        let _ = match place {
            Place::Replay => writeln!(text, "{group} {REPLAY}"),
            Place::Item(item) => writeln!(text, "{group} {item}"),
        };
    }
    text + "\n"
}

impl CrashMarkers {
    /// Reads what the last process has left for the replicas that the directory holds.
    #[expect(clippy::disallowed_methods, reason = "the disk may block, and the Raft thread must not")]
    pub(crate) fn open(dir: &str, held: &LocalReplicas) -> io::Result<Arc<Self>> {
        let path = Path::new(dir).join("applying");
        let mut places = decode(&fs::read_to_string(&path).unwrap_or_default());
        places.retain(|group, _| held.shards.iter().any(|replica| replica.group == *group));
        let (changed, changes) = mpsc::sync_channel(1);
        let markers = Arc::new(Self {
            path,
            places: Mutex::new(places),
            file: Mutex::default(),
            changed,
            replicas: Mutex::default(),
            has_warned: Once::new(),
        });
        let weak = Arc::downgrade(&markers);
        let write_changes = move || changes.iter().map_while(|()| weak.upgrade()).for_each(|markers| markers.write());
        thread::Builder::new().name("crash-marker".to_owned()).stack_size(THREAD_STACK_BYTES).spawn(write_changes)?;
        Ok(markers)
    }

    /// The items in which the last process has stopped.
    pub(crate) fn items(&self) -> BTreeMap<GroupId, ItemId> {
        let item = |(group, place): (&GroupId, &Place)| match place {
            Place::Item(item) => Some((*group, *item)),
            Place::Replay => None,
        };
        lock(&self.places).iter().filter_map(item).collect()
    }

    /// Logs where the last process has stopped, and the command that helps.
    pub(crate) fn log_last_stop(&self, dir: &str) {
        for (group, place) in &*lock(&self.places) {
            match place {
                Place::Item(item) => tracing::warn!(
                    "the node has stopped while it applied item {item} of the log of shard {group}. If it stops or hangs \
                     there again, run: cairn-admin log show --dir {dir}"
                ),
                Place::Replay => tracing::warn!(
                    "the node has stopped while it replayed the log of shard {group}. If that happens again, its next \
                     start names the item"
                ),
            }
        }
    }

    /// Saves the running items at a panic. Call it AFTER the hook that ends the process was set.
    pub(crate) fn save_at_panic(self: &Arc<Self>) {
        let (markers, end) = (Arc::clone(self), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            if node::tolerate_panic() {
                return end(panic);
            }
            let replicas: Vec<_> = lock(&markers.replicas).iter().filter_map(Weak::upgrade).collect();
            replicas.iter().for_each(|position| position.record());
            markers.write();
            end(panic);
        }));
    }

    /// Creates the marker of a replica whose log is about to be replayed.
    pub(crate) fn of_replica(self: &Arc<Self>, store: &Store, group: GroupId) -> Box<dyn CrashMarker> {
        let replay_end = store.load(group).ok().and_then(|log| log.last).map_or(0, |last| last.index);
        self.begin_replay(group, replay_end)
    }

    fn begin_replay(self: &Arc<Self>, group: GroupId, replay_end: u64) -> Box<dyn CrashMarker> {
        let traced_from = match self.set(group, (replay_end > 0).then_some(Place::Replay)) {
            Some(Place::Item(item)) => item.index,
            Some(Place::Replay) => 0,
            None => u64::MAX,
        };
        self.write();
        let position = Arc::new(Position {
            markers: Arc::clone(self),
            group,
            index: AtomicU64::new(0),
            number: AtomicU32::new(0),
            traced_from,
            replay_end,
            is_in_file: AtomicBool::new(replay_end > 0),
        });
        let mut replicas = lock(&self.replicas);
        replicas.retain(|known| known.strong_count() > 0);
        replicas.push(Arc::downgrade(&position));
        Box::new(ReplicaMarker(position))
    }

    /// Changes what the file should say of a group. Returns what it has said before.
    fn set(&self, group: GroupId, place: Option<Place>) -> Option<Place> {
        let mut places = lock(&self.places);
        match place {
            Some(place) => places.insert(group, place),
            None => places.remove(&group),
        }
    }

    fn write_later(&self) {
        // If the channel is full, a write is already due.
        let _ = self.changed.try_send(());
    }

    /// Writes the file on this thread.
    pub(crate) fn write(&self) {
        let mut file = lock(&self.file);
        let text = encode(&lock(&self.places));
        let mut write = || {
            let file = match &mut *file {
                Some(file) => file,
                none => none.insert(OpenOptions::new().write(true).create(true).truncate(false).open(&self.path)?),
            };
            file.write_all_at(text.as_bytes(), 0)
        };
        if let Err(why) = write() {
            let file = self.path.display();
            self.has_warned.call_once(
                || tracing::warn!(%file, %why, "after a crash, this node cannot name the item that it applied"),
            );
        }
    }
}

/// The item that one replica applies.
struct Position {
    markers: Arc<CrashMarkers>,
    group: GroupId,
    /// 0 while the replica applies nothing.
    index: AtomicU64,
    number: AtomicU32,
    /// The replay is traced from this index on.
    traced_from: u64,
    /// The last index that the log held at the start.
    replay_end: u64,
    is_in_file: AtomicBool,
}

impl Position {
    /// Makes the running item, if there is one, part of the file's next write.
    fn record(&self) {
        let item = ItemId { index: self.index.load(Relaxed), number: self.number.load(Relaxed) };
        if item.index > 0 {
            self.markers.set(self.group, Some(Place::Item(item)));
            self.is_in_file.store(true, Relaxed);
        }
    }
}

struct ReplicaMarker(Arc<Position>);

impl CrashMarker for ReplicaMarker {
    fn begin(&self, item: ItemId) {
        let position = &*self.0;
        position.index.store(item.index, Relaxed);
        position.number.store(item.number, Relaxed);
        if (position.traced_from..=position.replay_end).contains(&item.index) {
            position.record();
            position.markers.write();
        }
    }

    fn save(&self) {
        self.0.record();
        self.0.markers.write_later();
    }

    fn finish(&self, index: u64) {
        let Position { markers, group, is_in_file, replay_end, .. } = &*self.0;
        self.0.index.store(0, Relaxed);
        if is_in_file.load(Relaxed) {
            let place = (index < *replay_end).then_some(Place::Replay);
            is_in_file.store(place.is_some(), Relaxed);
            if markers.set(*group, place) != place {
                markers.write_later();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sudden_death_is_named_by_the_replay_after_it() {
        let scratch = crate::tools::scratch::Scratch::temporary();
        fs::create_dir_all(scratch.path()).unwrap();
        let group = GroupId(7);
        let replica = node::LocalReplica { group, replica: raft::ReplicaId(1), hash_key: [0; 2] };
        let held = LocalReplicas { cluster: None, shards: vec![replica] };
        let start = || CrashMarkers::open(scratch.path().to_str().unwrap(), &held).unwrap();
        let fatal = ItemId { index: 57, number: 3 };
        for named in [None, Some(fatal), Some(fatal)] {
            start().begin_replay(group, 60).begin(fatal);
            assert_eq!(start().items().get(&group).copied(), named);
        }
        let markers = start();
        let marker = markers.begin_replay(group, 60);
        marker.begin(fatal);
        marker.finish(60);
        markers.write();
        assert!(lock(&start().places).is_empty());
    }

    #[test]
    fn a_shorter_list_hides_the_rest_of_a_longer_one() {
        let item = Place::Item(ItemId { index: 57, number: 3 });
        let longer = BTreeMap::from([(GroupId(1), Place::Replay), (GroupId(u128::MAX), item)]);
        assert_eq!(decode(&encode(&longer)), longer);
        for shorter in [BTreeMap::new(), BTreeMap::from([(GroupId(2), item)])] {
            let text = encode(&shorter);
            assert_eq!(decode(&format!("{text}{}", &encode(&longer)[text.len()..])), shorter);
        }
    }
}
