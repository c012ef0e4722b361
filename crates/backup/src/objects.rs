//! Blocking calls to an object store: S3, or a directory.
//!
//! Every call finishes within a bounded time. A write to a directory is synced before it returns. An object is treated
//! as absent only if the store says "there is no such object"; every other failure is an error.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::Runtime;

use crate::Error;
use crate::store_errors::{describe, with_causes};

/// How long a failed request to S3 is retried. Each attempt times out after 30 s, or after `AWS_TIMEOUT` if that is
/// set.
const RETRY_WITHIN: Duration = Duration::from_secs(45);
/// The timeout of a call to a directory store. The directory may be on a network file system whose server is gone.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// How many objects one call lists or removes.
const REMOVED_MAX: usize = 1000;
/// A substring of the error message with which the TLS library reports an empty trust store.
const NO_CERTIFICATES: &str = "No CA certificates";

/// A blocking client of an object store.
pub(crate) struct Objects {
    url: String,
    store: Box<dyn ObjectStore>,
    /// The store's directory, if it is not S3.
    directory: Option<PathBuf>,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

impl Objects {
    /// Opens a bucket with the `AWS_*` variables of the environment. `url` is the name of the store in error messages.
    pub(crate) fn of_bucket(url: &str, bucket: &str) -> Result<Self, Error> {
        let retry = RetryConfig { retry_timeout: RETRY_WITHIN, ..RetryConfig::default() };
        let builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry);
        check_settings(&builder).map_err(|why| Error::Missing(format!("{url}: {why}")))?;
        Self::new(url, Box::new(build(url, builder)?), None)
    }

    /// Opens a directory, which must exist.
    pub(crate) fn of_directory(url: &str, directory: &Path) -> Result<Self, Error> {
        // The library's own error would not name the cause.
        std::fs::read_dir(directory).map_err(Error::io(directory))?;
        let store = LocalFileSystem::new_with_prefix(directory).map_err(|error| failed(url, &error))?;
        Self::new(url, Box::new(store.with_automatic_cleanup(true).with_fsync(true)), Some(directory.to_owned()))
    }

    fn new(url: &str, store: Box<dyn ObjectStore>, directory: Option<PathBuf>) -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self { url: url.to_owned(), store, directory, runtime: Some(runtime.map_err(Error::io(Path::new(url)))?) })
    }

    /// Writes an object as a whole.
    pub(crate) fn put(&self, key: &Key, bytes: Vec<u8>) -> Result<(), Error> {
        self.wait(self.store.put(key, bytes.into())).map(drop)
    }

    /// Reads an object; `None` if the store says that there is none.
    pub(crate) fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, Error> {
        self.wait(async {
            match self.store.get(key).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => Ok(Some(found?.bytes().await?.into())),
            }
        })
    }

    /// Lists the names of the folders directly below a prefix.
    pub(crate) fn folders(&self, prefix: &Key) -> Result<Vec<String>, Error> {
        let folders = self.wait(self.store.list_with_delimiter(Some(prefix)))?.common_prefixes;
        if let Some(directory) = self.directory.as_ref().filter(|_| folders.is_empty()) {
            // `object_store` returns an empty list for a missing or inaccessible directory, so check that the directory
            // exists.
            directory.join(".").metadata().map_err(Error::io(directory))?;
        }
        Ok(folders.iter().filter_map(Key::filename).map(str::to_owned).collect())
    }

    /// Lists all objects below a prefix, with their sizes.
    pub(crate) fn sizes(&self, prefix: &Key) -> Result<BTreeMap<Key, u64>, Error> {
        self.wait(async {
            self.store.list(Some(prefix)).map_ok(|object| (object.location, object.size)).try_collect().await
        })
    }

    /// Removes an object.
    pub(crate) fn remove(&self, key: &Key) -> Result<(), Error> {
        self.wait(self.store.delete(key))
    }

    /// Removes all objects below a prefix.
    pub(crate) fn remove_all(&self, prefix: &Key) -> Result<(), Error> {
        let mut listed =
            self.wait(async { Ok(self.store.list(Some(prefix)).map_ok(|object| object.location).fuse()) })?;
        loop {
            let keys: Vec<Key> = self.wait(listed.by_ref().take(REMOVED_MAX).try_collect())?;
            if keys.is_empty() {
                return Ok(());
            }
            let keys = futures_util::stream::iter(keys).map(Ok).boxed();
            self.wait(async { self.store.delete_stream(keys).try_for_each(async |_| Ok(())).await })?;
        }
    }

    fn wait<T>(&self, work: impl Future<Output = object_store::Result<T>>) -> Result<T, Error> {
        let outcome = self.runtime.as_ref().expect("it is there until the drop").block_on(async {
            match self.directory {
                Some(_) => tokio::time::timeout(DIRECTORY_TIMEOUT, work).await,
                // The S3 client has its own timeouts.
                None => Ok(work.await),
            }
        });
        let silent = |_| {
            let why = format!("the file system did not answer within {} s", DIRECTORY_TIMEOUT.as_secs());
            Error::Io { path: self.url.clone().into(), source: io::Error::new(io::ErrorKind::TimedOut, why) }
        };
        outcome.map_err(silent)?.map_err(|error| failed(&self.url, &error))
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        // Dropping the runtime normally would block on a call that hangs in the file system.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Refuses the settings that no HTTP request can carry, because `object_store` panics at them.
fn check_settings(builder: &AmazonS3Builder) -> Result<(), String> {
    use AmazonS3ConfigKey::{AccessKeyId, Bucket, Client, Endpoint, Region, S3Endpoint, Token};
    let is_name = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte));
    let is_url = |text: &str| {
        let has_scheme = ["http://", "https://"].iter().any(|scheme| text.to_ascii_lowercase().starts_with(scheme));
        has_scheme && reqwest::Url::parse(text).is_ok() && !text.contains(['"', '<', '>', '`', '{', '}', '\\'])
    };
    let refuses_http =
        builder.get_config_value(&Client(ClientConfigKey::AllowHttp)).is_none_or(|value| value == "false");
    for (key, name) in [
        (Bucket, "the bucket's name"),
        (Endpoint, "AWS_ENDPOINT"),
        (S3Endpoint, "AWS_ENDPOINT_URL_S3"),
        (Region, "AWS_REGION"),
        (AccessKeyId, "AWS_ACCESS_KEY_ID"),
        (Token, "AWS_SESSION_TOKEN"),
    ] {
        let Some(value) = builder.get_config_value(&key) else { continue };
        let fault = match key {
            _ if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
                "has a space, a line break or a character outside of ASCII"
            }
            Bucket | Region if !is_name(&value) => "has a character that S3 does not allow there",
            Endpoint | S3Endpoint if !is_url(&value) => "is no URL: write it as https://HOST:PORT",
            Endpoint | S3Endpoint if value.starts_with("http:") && refuses_http => {
                "has no TLS, so it needs AWS_ALLOW_HTTP=true"
            }
            _ => continue,
        };
        return Err(format!("{name} {fault}"));
    }
    Ok(())
}

/// Builds the S3 client. An endpoint without TLS needs no CA certificates.
fn build(url: &str, builder: AmazonS3Builder) -> Result<AmazonS3, Error> {
    let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
    let endpoint = endpoint.iter().find_map(|key| builder.get_config_value(key));
    match builder.clone().build() {
        Err(error) if with_causes(&error).contains(NO_CERTIFICATES) => {
            if !endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")) {
                let why = "no CA certificate was found to check the store's certificate: install the package \
                           ca-certificates, or name a PEM file in SSL_CERT_FILE";
                return Err(Error::Io { path: url.into(), source: io::Error::other(why) });
            }
            builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates), "true").build()
        }
        built => built,
    }
    .map_err(|error| failed(url, &error))
}

fn failed(url: &str, error: &object_store::Error) -> Error {
    let text = describe(error);
    // `object_store` has no error variant for a denied listing, so detect it from the message.
    let kind = if text.contains("403 Forbidden") {
        io::ErrorKind::PermissionDenied
    } else if text.contains("timed out") {
        io::ErrorKind::TimedOut
    } else {
        io::ErrorKind::Other
    };
    Error::Io { path: url.into(), source: io::Error::new(kind, text) }
}
