//! Copies of backups in S3, or in a store that speaks its protocol.
//!
//! ```text
//! PREFIX/2026-12-19T10-00-00.000Z/manifest                     written last, as on disk
//!                                 <shard>/log/00000000000000000000   a file is a folder of pieces, named by their offsets
//! ```
//! Objects cannot grow, so what a file has gained becomes a new piece.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{ObjectStore, ObjectStoreExt as _};
use tokio::runtime::Runtime;

use crate::shelf::{MANIFEST, begun_of};
use crate::{Backup, Error, FileSum, Keep, Manifest, Shelf};

/// The longest piece.
const PIECE_BYTES: u64 = 16 << 20;

/// See the module.
pub struct Store {
    url: String,
    objects: Box<dyn ObjectStore>,
    prefix: Key,
    runtime: Runtime,
    /// How many bytes of each file the store has.
    sent_bytes: BTreeMap<Key, u64>,
}

impl Store {
    /// Opens `s3://bucket/prefix`, with the `AWS_*` variables of the environment, or `file:///directory`.
    ///
    /// # Errors
    /// If it is no such address, or the variables are wrong.
    pub fn open(url: &str) -> Result<Self, Error> {
        let (objects, prefix): (Box<dyn ObjectStore>, _) = match url.split_once("://") {
            Some(("s3", rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                (Box::new(AmazonS3Builder::from_env().with_bucket_name(bucket).build().map_err(failed(url))?), prefix)
            }
            Some(("file", path)) => (
                Box::new(LocalFileSystem::new_with_prefix(path).map_err(failed(url))?.with_automatic_cleanup(true)),
                "",
            ),
            _ => {
                return Err(Error::Missing(format!(
                    "'{url}' is no store: write s3://BUCKET/PREFIX or file:///DIRECTORY"
                )));
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Error::io(Path::new(url)))?;
        Ok(Self { url: url.to_owned(), objects, prefix: prefix.into(), runtime, sent_bytes: BTreeMap::new() })
    }

    fn wait<T>(&self, work: impl Future<Output = object_store::Result<T>>) -> Result<T, Error> {
        self.runtime.block_on(work).map_err(failed(&self.url))
    }

    /// Where the store has this file of the backup in a folder.
    fn key(&self, folder: &Path, file: &str) -> Key {
        format!("{}/{}/{file}", self.prefix, folder.file_name().unwrap_or_default().display()).into()
    }

    fn piece(&self, folder: &Path, file: &FileSum, offset: u64) -> Key {
        self.key(folder, &format!("{}/{offset:020}", file.path))
    }

    /// Sends what the store lacks of the backup in a folder. After an error it can be called again.
    ///
    /// # Errors
    /// If a file cannot be read, or the store does not take it.
    pub fn upload(&mut self, folder: &Path, manifest: &Manifest) -> Result<(), Error> {
        for sum in &manifest.files {
            let (path, key) = (folder.join(&sum.path), self.key(folder, &sum.path));
            let file = File::open(&path).map_err(Error::io(&path))?;
            let mut offset = self.sent_bytes.get(&key).copied().unwrap_or(0);
            while offset < sum.length_bytes {
                let length = PIECE_BYTES.min(sum.length_bytes - offset);
                let mut bytes = vec![0; usize::try_from(length).expect("a piece is small")];
                file.read_exact_at(&mut bytes, offset).map_err(Error::io(&path))?;
                self.wait(self.objects.put(&self.piece(folder, sum, offset), bytes.into()))?;
                offset += length;
                self.sent_bytes.insert(key.clone(), offset);
            }
        }
        self.wait(self.objects.put(&self.key(folder, MANIFEST), manifest.encode().into())).map(drop)
    }

    /// The backups of the store, with the folders that they would have in this directory.
    ///
    /// # Errors
    /// If the store does not answer.
    pub fn shelf(&self, directory: &Path) -> Result<Shelf, Error> {
        let mut shelf = Shelf::default();
        let folders = self.wait(self.objects.list_with_delimiter(Some(&self.prefix)))?.common_prefixes;
        for name in folders.iter().filter_map(Key::filename) {
            let Some(begun_ms) = begun_of(name) else { continue };
            let path = directory.join(name);
            match self.get(&self.key(&path, MANIFEST))? {
                None => shelf.unfinished.push((path, begun_ms)),
                Some(bytes) => match Manifest::decode(&path.join(MANIFEST), &String::from_utf8_lossy(&bytes)) {
                    Ok(manifest) => shelf.backups.push(Backup { path, manifest }),
                    Err(why) => shelf.damaged.push(why),
                },
            }
        }
        shelf.backups.sort_by_key(|backup| backup.manifest.begun_ms);
        Ok(shelf)
    }

    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, Error> {
        self.wait(async {
            match self.objects.get(key).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => Ok(Some(found?.bytes().await?.into())),
            }
        })
    }

    /// Writes the folder of a backup of [`Self::shelf`].
    ///
    /// # Errors
    /// If a backup is in that folder already, or a piece is missing.
    pub fn download(&self, backup: &Backup) -> Result<(), Error> {
        let manifest = backup.path.join(MANIFEST);
        if manifest.exists() {
            let folder = backup.path.display();
            return Err(Error::Missing(format!(
                "{folder} is there already: use it without --store, or name another directory"
            )));
        }
        for sum in &backup.manifest.files {
            if Path::new(&sum.path).components().any(|part| !matches!(part, std::path::Component::Normal(_))) {
                return Err(Error::damaged(
                    &manifest,
                    format!("it names {}, which is outside of the backup", sum.path),
                ));
            }
            let (path, mut offset) = (backup.path.join(&sum.path), 0);
            let file = create(&path).map_err(Error::io(&path))?;
            while offset < sum.length_bytes {
                let piece = self.get(&self.piece(&backup.path, sum, offset))?.filter(|piece| !piece.is_empty());
                let piece =
                    piece.ok_or_else(|| Error::damaged(&path, format!("the store lacks it from byte {offset} on")))?;
                file.write_all_at(&piece, offset).map_err(Error::io(&path))?;
                offset += piece.len() as u64;
            }
        }
        create(&manifest)
            .and_then(|file| file.write_all_at(backup.manifest.encode().as_bytes(), 0))
            .map_err(Error::io(&manifest))
    }

    /// Removes the backups that are not kept.
    ///
    /// # Errors
    /// If the store does not do that.
    pub fn keep(&self, keep: &Keep, now_ms: u64) -> Result<(), Error> {
        let shelf = self.shelf(Path::new(""))?;
        let (old, abandoned) = keep.surplus(&shelf, now_ms);
        // BEFORE their files, so that none of them counts with a part missing.
        old.iter().try_for_each(|backup| self.wait(self.objects.delete(&self.key(&backup.path, MANIFEST))))?;
        for folder in old.iter().map(|backup| &*backup.path).chain(abandoned) {
            self.wait(async {
                let keys = self.objects.list(Some(&self.key(folder, ""))).map_ok(|object| object.location);
                self.objects.delete_stream(keys.boxed()).try_for_each(async |_| Ok(())).await
            })?;
        }
        Ok(())
    }
}

fn failed(url: &str) -> impl FnOnce(object_store::Error) -> Error {
    move |error| Error::Io { path: url.into(), source: io::Error::other(error) }
}

/// Creates a file that only its owner can read.
fn create(path: &Path) -> io::Result<File> {
    DirBuilder::new().mode(0o700).recursive(true).create(path.parent().expect("it lies in a backup"))?;
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}
