//! Copies of backups in S3, or in a store that speaks its protocol.
//!
//! ```text
//! PREFIX/2026-12-19T10-00-00.000Z/manifest                           written last, as on disk
//!                                 <shard>/log/00000000000000000000   a piece of the file `log`, named by its offset
//! ```
//! S3 objects cannot be appended to. So a file is stored as a sequence of objects (*pieces*), and appended bytes become
//! a new piece.
//!
//! The key prefix is used exactly as the URL spells it. Release 773ccbd percent-encoded characters such as `~`, `%` and
//! umlauts twice, so the store is also searched under the double-encoded prefix.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use object_store::path::Path as Key;
use sha2::{Digest as _, Sha256};

use crate::catalog::{MANIFEST, begun_of};
use crate::manifest::hex;
use crate::objects::Objects;
use crate::verify::hash_up_to;
use crate::{Backup, Catalog, Error, FileChecksum, Manifest, RetentionPolicy};

/// The maximum size of one piece, the object that holds a byte range of a file.
const PIECE_BYTES: u64 = 16 << 20;

/// A destination for copies of backups: a prefix in a bucket, or a directory.
pub struct Store {
    objects: Objects,
    prefix: Key,
    /// The double-encoded prefix that release 773ccbd wrote to; `None` if it equals `prefix`.
    encoded_prefix: Option<Key>,
    /// How many bytes of each file were already uploaded. An uploaded manifest is listed with the value 0.
    sent_bytes: BTreeMap<Key, u64>,
    /// The part of each local file that was found intact.
    verified: BTreeMap<Key, VerifiedPrefix>,
}

/// The start of a growing file, so that each byte is hashed once.
#[derive(Default)]
struct VerifiedPrefix {
    length_bytes: u64,
    digest: Sha256,
}

impl VerifiedPrefix {
    /// Reads on up to the length in `sum`. `None` if the checksum differs.
    fn extend(mut self, mut file: &File, sum: &FileChecksum) -> io::Result<Option<Self>> {
        file.seek(SeekFrom::Start(self.length_bytes))?;
        let length_bytes = sum.length_bytes - self.length_bytes;
        self.length_bytes += hash_up_to(file, length_bytes, &mut self.digest, &mut |_| ())?;
        Ok((hex(&self.digest.clone().finalize()) == sum.sha256).then_some(self))
    }
}

impl Store {
    /// Opens `s3://bucket/prefix`, with the `AWS_*` variables of the environment, or `file:///directory`.
    ///
    /// # Errors
    /// If the URL has neither form, the `AWS_*` variables are wrong, or the machine has no CA certificates.
    pub fn open(url: &str) -> Result<Self, Error> {
        if !url.starts_with("file:") && url.rsplit_once('@').is_some_and(|(login, _)| login.matches(':').count() > 1) {
            return Err(Error::Missing(
                "the URL of a store takes no login: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned(),
            ));
        }
        let wrong = |why: &str| Error::Missing(format!("'{url}' is no store: {why}"));
        let (objects, written) = match url.split_once("://") {
            Some(("s3", rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                (Objects::of_bucket(url, bucket)?, prefix)
            }
            Some(("file", path)) => (Objects::of_directory(url, Path::new(path))?, ""),
            _ => return Err(wrong("write s3://BUCKET/PREFIX or file:///DIRECTORY")),
        };
        let parts: Vec<&str> = written.split('/').filter(|part| !part.is_empty()).collect();
        let prefix =
            Key::parse(parts.join("/")).map_err(|_| wrong("its prefix has '.', '..' or a control character"))?;
        let encoded_prefix = Some(Key::from(Key::from(written).as_ref())).filter(|encoded| *encoded != prefix);
        Ok(Self { objects, prefix, encoded_prefix, sent_bytes: BTreeMap::new(), verified: BTreeMap::new() })
    }

    /// Uploads the bytes of a backup that the store does not have yet. The call can be repeated after an error.
    ///
    /// # Errors
    /// If a file is damaged or cannot be read, or the upload fails.
    pub fn upload(&mut self, folder: &Path, manifest: &Manifest) -> Result<(), Error> {
        let (manifest_key, folder_key) = (key(&self.prefix, folder, MANIFEST), key(&self.prefix, folder, ""));
        if self.sent_bytes.contains_key(&manifest_key) && self.objects.get(&manifest_key)?.is_none() {
            // The store has lost the backup, for example because its disk was swapped.
            self.sent_bytes.retain(|key, _| !key.prefix_matches(&folder_key));
        }
        for sum in &manifest.files {
            let (path, key) = (folder.join(&sum.path), key(&self.prefix, folder, &sum.path));
            let file = File::open(&path).map_err(Error::io(&path))?;
            let mut offset = self.sent_bytes.get(&key).copied().unwrap_or(0);
            if offset > sum.length_bytes {
                return Err(Error::damaged(&path, format!("it is shorter than the {offset} bytes that the store has")));
            }
            if offset < sum.length_bytes {
                // Damaged bytes would spoil what the store has of this backup already.
                let known = self.verified.remove(&key).filter(|known| known.length_bytes <= offset);
                let verified = known.unwrap_or_default().extend(&file, sum).map_err(Error::io(&path))?;
                self.verified
                    .insert(key.clone(), verified.ok_or_else(|| Error::damaged(&path, "its checksum does not match"))?);
            }
            while offset < sum.length_bytes {
                let length = PIECE_BYTES.min(sum.length_bytes - offset);
                let mut bytes = vec![0; usize::try_from(length).expect("a piece is small")];
                file.read_exact_at(&mut bytes, offset).map_err(Error::io(&path))?;
                self.objects.put(&piece(&self.prefix, folder, sum, offset), bytes)?;
                offset += length;
                self.sent_bytes.insert(key.clone(), offset);
            }
        }
        self.objects.put(&manifest_key, manifest.encode().into())?;
        self.sent_bytes.insert(manifest_key, 0);
        Ok(())
    }

    /// Makes the next [`Self::upload`] of a backup from [`Self::catalog`] continue after the bytes that the store has.
    ///
    /// # Errors
    /// If the store does not answer.
    pub fn resume(&mut self, stored: &Backup) -> Result<(), Error> {
        if *self.prefix_of(&stored.path)? == self.prefix && self.has_all_files(stored)? {
            for file in &stored.manifest.files {
                self.sent_bytes.insert(key(&self.prefix, &stored.path, &file.path), file.length_bytes);
            }
        }
        Ok(())
    }

    /// Lists the backups in the store. Each gets the path that it would have if it were downloaded into `directory`.
    /// Manifests that cannot be fetched or decoded are in [`Catalog::damaged`].
    ///
    /// # Errors
    /// If the store does not answer, or refuses the listing.
    pub fn catalog(&self, directory: &Path) -> Result<Catalog, Error> {
        let mut catalog = Catalog::default();
        for (prefix, name) in self.folders()? {
            self.add_to(&mut catalog, prefix, directory, &name)?;
        }
        catalog.backups.sort_by_key(|backup| backup.manifest.begun_ms);
        Ok(catalog)
    }

    /// Lists the store's folder names, each with the prefix (plain or double-encoded) that it was found under.
    fn folders(&self) -> Result<Vec<(&Key, String)>, Error> {
        let mut folders: Vec<_> =
            self.objects.folders(&self.prefix)?.into_iter().map(|name| (&self.prefix, name)).collect();
        let Some(encoded) = &self.encoded_prefix else { return Ok(folders) };
        match self.objects.folders(encoded) {
            Ok(names) => folders.extend(names.into_iter().map(|name| (encoded, name))),
            // The credentials may allow only the plain prefix. Ignore the denial only if backups were found under that
            // prefix, so that a denial never turns into "no backup".
            Err(Error::Io { source, .. })
                if source.kind() == io::ErrorKind::PermissionDenied && !folders.is_empty() => {}
            Err(why) => return Err(why),
        }
        // If a backup exists under both prefixes, the stable sort keeps the one under the plain prefix.
        folders.sort_by(|one, other| one.1.cmp(&other.1));
        folders.dedup_by(|later, first| later.1 == first.1);
        Ok(folders)
    }

    fn add_to(&self, catalog: &mut Catalog, prefix: &Key, directory: &Path, name: &str) -> Result<(), Error> {
        let Some(begun_ms) = begun_of(name) else { return Ok(()) };
        let path = directory.join(name);
        let key = key(prefix, &path, MANIFEST);
        let shown = PathBuf::from(format!("{key} in the store"));
        let bytes = match self.objects.get(&key) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => {
                catalog.unfinished.push((path, begun_ms));
                return Ok(());
            }
            // The error concerns this object only, as after a lifecycle rule has archived it.
            Err(Error::Io { source, .. }) if source.kind() != io::ErrorKind::TimedOut && self.folders().is_ok() => {
                catalog.damaged.push(Error::Io { path: shown, source });
                return Ok(());
            }
            Err(why) => return Err(why),
        };
        let text = String::from_utf8(bytes).map_err(|_| Error::damaged(&shown, "it is not text"));
        match text.and_then(|text| Manifest::decode(&shown, &text)) {
            Ok(manifest) => catalog.backups.push(Backup { path, manifest }),
            Err(why) => catalog.damaged.push(why),
        }
        Ok(())
    }

    /// Finds the prefix (plain or double-encoded) under which the backup with this folder name is stored.
    fn prefix_of(&self, folder: &Path) -> Result<&Key, Error> {
        let Some(encoded) = &self.encoded_prefix else { return Ok(&self.prefix) };
        let name = folder.file_name().unwrap_or_default();
        let is_plain = self.objects.folders(&self.prefix)?.iter().any(|found| name == found.as_str());
        Ok(if is_plain { &self.prefix } else { encoded })
    }

    /// Reads a short file of a backup from [`Self::catalog`].
    pub(crate) fn read_file(&self, backup: &Backup, file: &FileChecksum) -> Result<Vec<u8>, Error> {
        let prefix = self.prefix_of(&backup.path)?;
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < file.length_bytes {
            let next = self.objects.get(&piece(prefix, &backup.path, file, bytes.len() as u64))?;
            let next = next.filter(|next| !next.is_empty());
            bytes.extend(next.ok_or_else(|| Error::damaged(&backup.path.join(&file.path), "the store lacks it"))?);
        }
        Ok(bytes)
    }

    /// Whether the store has every byte of a backup from [`Self::catalog`]. It downloads nothing.
    pub(crate) fn has_all_files(&self, backup: &Backup) -> Result<bool, Error> {
        let stored = self.stored_bytes(self.prefix_of(&backup.path)?, &backup.path, &backup.manifest)?;
        Ok(backup.manifest.files.iter().zip(stored).all(|(file, bytes)| bytes >= file.length_bytes))
    }

    /// Looks for pieces that were uploaded and are gone, as after a lifecycle rule. The next upload sends them again.
    /// Returns whether there are any.
    ///
    /// # Errors
    /// If the store cannot be listed.
    pub fn find_lost_pieces(&mut self, folder: &Path, manifest: &Manifest) -> Result<bool, Error> {
        let keys: Vec<Key> = manifest.files.iter().map(|file| key(&self.prefix, folder, &file.path)).collect();
        if !keys.iter().any(|key| self.sent_bytes.contains_key(key)) {
            return Ok(false);
        }
        let mut has_lost = false;
        for (key, stored) in keys.iter().zip(self.stored_bytes(&self.prefix, folder, manifest)?) {
            if let Some(sent) = self.sent_bytes.get_mut(key).filter(|sent| **sent > stored) {
                *sent = stored;
                has_lost = true;
            }
        }
        Ok(has_lost)
    }

    /// How much the store has of each file, up to its first missing piece.
    fn stored_bytes(&self, prefix: &Key, folder: &Path, manifest: &Manifest) -> Result<Vec<u64>, Error> {
        let sizes = self.objects.sizes(&key(prefix, folder, ""))?;
        let of_file = |file| {
            let mut offset = 0;
            while let Some(size) = sizes.get(&piece(prefix, folder, file, offset)).filter(|size| **size > 0) {
                offset += size;
            }
            offset
        };
        Ok(manifest.files.iter().map(of_file).collect())
    }

    /// Downloads a backup from [`Self::catalog`] into the local folder `backup.path`.
    ///
    /// # Errors
    /// If that folder already holds a backup, or an object of the backup is missing from the store.
    pub fn download(&self, backup: &Backup) -> Result<(), Error> {
        let manifest = backup.path.join(MANIFEST);
        if manifest.try_exists().map_err(Error::io(&manifest))? {
            let folder = backup.path.display();
            return Err(Error::Missing(format!(
                "{folder} is there already: use it without --store, or name another directory"
            )));
        }
        let prefix = self.prefix_of(&backup.path)?;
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
                let piece =
                    self.objects.get(&piece(prefix, &backup.path, sum, offset))?.filter(|piece| !piece.is_empty());
                let piece =
                    piece.ok_or_else(|| Error::damaged(&path, format!("the store lacks it from byte {offset} on")))?;
                file.write_all_at(&piece, offset).map_err(Error::io(&path))?;
                offset += piece.len() as u64;
            }
            file.sync_all().map_err(Error::io(&path))?;
        }
        // Write the manifest AFTER the files are synced, because the manifest marks the folder as a complete backup.
        let file = create(&manifest).map_err(Error::io(&manifest))?;
        let written = file.write_all_at(backup.manifest.encode().as_bytes(), 0);
        written.and_then(|()| file.sync_all()).map_err(Error::io(&manifest))
    }

    /// Removes the backups that the policy does not retain.
    /// A backup whose manifest cannot be read stays. Returns the errors of those.
    ///
    /// # Errors
    /// If the store fails to remove a backup.
    pub fn keep(&self, keep: &RetentionPolicy, now_ms: u64) -> Result<Vec<Error>, Error> {
        let catalog = self.catalog(Path::new(""))?;
        let (old, abandoned) = keep.surplus(&catalog, Some(self), now_ms);
        for backup in old {
            let prefix = self.prefix_of(&backup.path)?;
            // Remove the manifest BEFORE the files, so that a backup with missing files never seems complete.
            self.objects.remove(&key(prefix, &backup.path, MANIFEST))?;
            self.objects.remove_all(&key(prefix, &backup.path, ""))?;
        }
        for folder in abandoned {
            self.objects.remove_all(&key(self.prefix_of(folder)?, folder, ""))?;
        }
        Ok(catalog.damaged)
    }
}

/// Builds the object key for `file` of the backup in `folder`.
fn key(prefix: &Key, folder: &Path, file: &str) -> Key {
    let (mut key, name) = (prefix.clone(), folder.file_name().unwrap_or_default().to_string_lossy());
    key.extend(std::iter::once(&*name).chain(file.split('/')));
    key
}

fn piece(prefix: &Key, folder: &Path, file: &FileChecksum, offset: u64) -> Key {
    key(prefix, folder, &format!("{}/{offset:020}", file.path))
}

/// Creates a file that only its owner can read.
fn create(path: &Path) -> io::Result<File> {
    DirBuilder::new().mode(0o700).recursive(true).create(path.parent().expect("it lies in a backup"))?;
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}
