//! The object storage. Its objects have these names, behind the prefix of the URL:
//!
//! - `SHA-256/UUID` is the content of a file. Each upload writes an object of its own, so that the
//!   removal of an unused one cannot take the content from an upload that has just begun. The last
//!   one in the order of the names is valid.
//! - `quorun-cluster` names the cluster to which the objects belong.
//!
//! All other objects are ignored.

mod claim;
mod remote;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{GetResult, ObjectMeta, ObjectStore, ObjectStoreExt as _, WriteMultipart};
use quorun_files::{Reader, Upload, UploadError};
use quorun_model::FileHash;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use uuid::Uuid;

pub use self::claim::Claim;
pub use self::remote::RemoteReader;
use crate::error::Error;
use crate::place;

/// Size of the parts in which a file is sent, in bytes. S3 accepts no smaller ones.
const PART: u64 = 5 << 20;
/// Maximum number of parts of a file. S3 accepts no more.
const PARTS: u64 = 10_000;
/// Number of parts of a file that are sent at one time.
const PARTS_AT_ONCE: usize = 3;
/// Number of files that are sent at one time.
const FILES_AT_ONCE: usize = 4;
/// Maximum time for one step in a directory.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time for one step at a server. A request that makes no progress fails much earlier.
const SERVER_TIMEOUT: Duration = Duration::from_secs(1_800);

/// An object storage. Cheap to clone.
#[derive(Clone)]
pub struct ObjectStorage {
    inner: Arc<Inner>,
}

struct Inner {
    url: String,
    store: Box<dyn ObjectStore>,
    prefix: Path,
    /// Bounds the memory for parts.
    sending: Semaphore,
    /// Maximum time for one step.
    timeout: Duration,
    errors: AtomicU64,
    /// Objects that were verified last, the latest first.
    verified: Mutex<Vec<Arc<remote::Verified>>>,
}

impl fmt::Debug for ObjectStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.inner.url)
    }
}

impl ObjectStorage {
    /// Creates the handle of the storage that a URL names: `s3://BUCKET/PREFIX`, `gs://…`, `az://…`
    /// or `file:///DIRECTORY`. Sends no request.
    ///
    /// # Errors
    /// Returns an error if the URL or a variable of the environment is invalid.
    pub fn new(url: &str) -> anyhow::Result<Self> {
        let (store, prefix) = place::find(url).with_context(|| format!("--file-store {url}"))?;
        Ok(Self {
            inner: Arc::new(Inner {
                url: url.to_owned(),
                store,
                prefix,
                sending: Semaphore::new(FILES_AT_ONCE),
                timeout: match url.starts_with("file:") {
                    true => DIRECTORY_TIMEOUT,
                    false => SERVER_TIMEOUT,
                },
                errors: AtomicU64::new(0),
                verified: Mutex::default(),
            }),
        })
    }

    /// Returns the URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.inner.url
    }

    /// Returns the names of the variables that the storage needs in the environment, for messages.
    #[must_use]
    pub fn variables(&self) -> &'static str {
        place::variables(&self.inner.url)
    }

    /// Returns the names of the variables in the environment that this client does not obey, such as
    /// those for a proxy.
    #[must_use]
    pub fn ignored_variables(&self) -> Vec<String> {
        let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
        let names = set.filter_map(|(name, _)| name.into_string().ok());
        names
            .filter(|name| place::is_ignored(&self.inner.url, name))
            .collect()
    }

    /// Returns the number of requests that have failed after all their repetitions.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.inner.errors.load(Ordering::Relaxed)
    }

    fn count(&self, error: Error) -> Error {
        self.inner.errors.fetch_add(1, Ordering::Relaxed);
        error
    }

    /// Waits for one step with all its repetitions, and counts its failure.
    async fn step<T>(
        &self,
        step: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Error> {
        match timeout(self.inner.timeout, step).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error)) => Err(self.count(error.into())),
            Err(late) => Err(self.count(late.into())),
        }
    }

    /// Stores the content of a file. Once this returns, the storage has confirmed it.
    ///
    /// # Errors
    /// Returns an error if the storage did not confirm, or if the content cannot be read.
    pub async fn store(&self, hash: FileHash, content: &Reader) -> Result<(), Error> {
        let Inner { store, sending, .. } = &*self.inner;
        let _permit = sending.acquire().await;
        let path = self.directory(hash).join(Uuid::now_v7().to_string());
        let length = content.length();
        if length <= PART {
            let mut whole = Vec::new();
            let mut at = 0;
            while at < length {
                let piece = content.read(at).await?;
                at += piece.len() as u64;
                whole.push(piece);
            }
            self.step(store.put(&path, whole.into_iter().collect()))
                .await?;
            return Ok(());
        }
        let upload = self.step(store.put_multipart(&path)).await?;
        let part = usize::try_from(PART.max(length.div_ceil(PARTS))).unwrap_or(usize::MAX);
        let mut upload = WriteMultipart::new_with_chunk_size(upload, part);
        if let Err(error) = self.send(&mut upload, content).await {
            // What remains costs space until the storage removes it by its own rules.
            let _ = self.step(upload.abort()).await;
            return Err(error);
        }
        self.step(upload.finish()).await.map(drop)
    }

    async fn send(&self, upload: &mut WriteMultipart, content: &Reader) -> Result<(), Error> {
        let mut at = 0;
        while at < content.length() {
            self.step(upload.wait_for_capacity(PARTS_AT_ONCE)).await?;
            let piece = content.read(at).await?;
            at += piece.len() as u64;
            upload.put(piece);
        }
        Ok(())
    }

    /// Returns whether the storage has the content of a file.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read.
    pub async fn has(&self, hash: FileHash) -> Result<bool, Error> {
        Ok(self.find(hash).await?.is_some())
    }

    /// Returns the valid object of a file.
    async fn find(&self, hash: FileHash) -> Result<Option<Path>, Error> {
        let mut found = self.names(Some(hash)).await?;
        let last = found.remove(&hash).and_then(|mut all| all.pop_last());
        Ok(last.map(|object| self.directory(hash).join(object.to_string())))
    }

    async fn get(&self, path: &Path) -> Result<GetResult, Error> {
        let get = async {
            match self.inner.store.get(path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                answer => answer.map(Some),
            }
        };
        self.step(get).await?.ok_or(Error::Missing)
    }

    /// Reads the content of a file into `upload`, and verifies it.
    ///
    /// # Errors
    /// Returns an error if the storage does not have the content, or if it is damaged.
    pub async fn fetch(&self, hash: FileHash, mut upload: Upload) -> Result<(), Error> {
        let path = self.find(hash).await?.ok_or(Error::Missing)?;
        let mut pieces = self.get(&path).await?.into_stream();
        while let Some(piece) = self.step(pieces.try_next()).await? {
            upload.write(piece).await?;
        }
        match upload.finish(Some(hash)).await {
            Err(UploadError::WrongHash(other)) => Err(self.count(Error::Damaged(other))),
            finished => Ok(finished.map(drop)?),
        }
    }

    /// Returns the objects of all files.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read.
    pub async fn list(&self) -> Result<BTreeMap<FileHash, BTreeSet<Uuid>>, Error> {
        self.names(None).await
    }

    async fn names(
        &self,
        only: Option<FileHash>,
    ) -> Result<BTreeMap<FileHash, BTreeSet<Uuid>>, Error> {
        let under = only.map_or_else(|| self.inner.prefix.clone(), |hash| self.directory(hash));
        let mut objects = self.inner.store.list(Some(&under));
        let mut found: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        while let Some(object) = self.step(objects.try_next()).await? {
            if let Some((hash, object)) = self.parse(&object) {
                found.entry(hash).or_default().insert(object);
            }
        }
        Ok(found)
    }

    /// Returns the file to which an object belongs, and the object's own name. Returns `None` if it
    /// is none of these objects.
    fn parse(&self, object: &ObjectMeta) -> Option<(FileHash, Uuid)> {
        let mut parts = object.location.prefix_match(&self.inner.prefix)?;
        let hash = parts.next()?.as_ref().parse().ok()?;
        let name = parts.next()?.as_ref().parse().ok()?;
        parts.next().is_none().then_some((hash, name))
    }

    /// Removes an object of a file.
    ///
    /// # Errors
    /// Returns an error if the storage did not confirm.
    pub async fn remove(&self, hash: FileHash, object: Uuid) -> Result<(), Error> {
        let path = self.directory(hash).join(object.to_string());
        let remove = async {
            match self.inner.store.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                removed => removed,
            }
        };
        self.step(remove).await
    }

    fn directory(&self, hash: FileHash) -> Path {
        self.inner.prefix.clone().join(hash.to_string())
    }
}
