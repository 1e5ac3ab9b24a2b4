//! Cache of compiled programs, so that the same source need not be compiled twice.
//!
//! An artefact consists of the archive of the box that the warden took after the compile step,
//! before any of the program ran, and the report of that step. Its key is a hash of everything that
//! the compile step can depend on. It is stored as a file in the node's data directory, to which no
//! sandbox has access.
//!
//! Each file contains a hash of its content, so that damaged or foreign files are not used. When
//! the cache is full, the least recently used artefacts are removed. So are those that have not been
//! used for some time, because their programs may have been erased. Losing the whole directory costs
//! only time.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::Bytes;
use quorun_model::job::Compile;
use quorun_model::{Content, codec};
use quorun_opaque::OpaqueArc;
use quorun_sandbox::directories::box_bytes;
use quorun_warden::protocol::VERSION;

use crate::running::request;
use crate::running::task::Task;

/// Time after which compiling is preferred to a read that hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Magic number of an artefact's file, which includes the version of the format.
const MAGIC: &[u8; 8] = b"QRNART01";

/// Length of the hash that follows the magic number, in bytes.
const HASH: usize = blake3::OUT_LEN;

/// Length of the field that holds the size of the compile report (u32, big endian), in bytes. The
/// report and then the archive follow it.
const LENGTH: usize = 4;

/// Hash of everything that an artefact depends on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ArtefactKey(pub(crate) [u8; HASH]);

impl ArtefactKey {
    /// Returns the key of a task's artefact in the image with this id.
    pub(crate) fn of(task: &Task, image_id: &str) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("quorun artefact 2026-11");
        // Each part is preceded by its length, so that different lists of parts never yield the
        // same bytes.
        let mut part = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        };
        let Task { language, spec, .. } = task;
        // The protocol defines the format of the archive.
        part(&VERSION.to_be_bytes());
        part(image_id.as_bytes());
        // Owners do not share artefacts. Otherwise a fast compile step would reveal what others
        // have submitted.
        part(spec.owner_name().unwrap_or_default().as_bytes());
        part(spec.isolation_key.as_deref().unwrap_or_default().as_bytes());
        let command = language.compile_command(&spec.entrypoint, &spec.files, &spec.compile_args);
        let command = command.unwrap_or_default();
        part(&request::compile_memory_kb(task).to_be_bytes());
        part(&(command.len() as u64).to_be_bytes());
        for word in &command {
            part(word.as_bytes());
        }
        part(&(language.env.len() as u64).to_be_bytes());
        for (name, value) in &language.env {
            part(name.as_bytes());
            part(value.as_bytes());
        }
        for file in &spec.files {
            part(file.name.as_bytes());
            part(&[file.executable.into()]);
            match &file.content {
                Content::Inline(content) => part(content),
                // Nobody can store another file with this hash.
                Content::Stored(stored) => part(stored.hash.as_bytes()),
            }
        }
        Self(*hasher.finalize().as_bytes())
    }

    fn file_name(self) -> String {
        blake3::Hash::from_bytes(self.0).to_hex().to_string()
    }

    fn from_file_name(name: &str) -> Option<Self> {
        let hash = blake3::Hash::from_hex(name).ok()?;
        Some(Self(*hash.as_bytes()))
    }
}

impl fmt::Debug for ArtefactKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file_name()[..16])
    }
}

/// A compiled program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Artefact {
    /// Report of the compile step, including the compiler's output.
    pub(crate) compile: Compile,
    /// Archive of the box after the compile step.
    pub(crate) archive: Bytes,
}

/// Handle to the artefacts of this node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Artefacts {
    shared: OpaqueArc<Shared>,
}

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    /// Maximum total size of all files, in bytes.
    capacity: u64,
    index: Mutex<Index>,
}

/// The cached artefacts, ordered by their last use.
#[derive(Debug, Default)]
struct Index {
    entries: BTreeMap<ArtefactKey, Entry>,
    order: BTreeMap<u64, ArtefactKey>,
    next: u64,
    bytes: u64,
    /// Sequence number for the names of files that are still being written.
    unfinished: u64,
}

#[derive(Debug)]
struct Entry {
    bytes: u64,
    used: u64,
    used_at: Instant,
}

impl Artefacts {
    /// Opens the directory and loads the index of the files that it contains. A capacity of 0 disables
    /// the cache.
    pub(crate) fn open(directory: PathBuf, capacity: u64) -> io::Result<Self> {
        std::fs::create_dir_all(&directory)?;
        let mut found = Vec::new();
        for entry in std::fs::read_dir(&directory)? {
            let entry = entry?;
            let key = entry
                .file_name()
                .to_str()
                .and_then(ArtefactKey::from_file_name);
            let metadata = entry.metadata()?;
            match key {
                Some(key) if metadata.is_file() => {
                    found.push((metadata.modified()?, key, metadata.len()));
                }
                // An earlier process ended while it was writing this file.
                _ => discard(&entry.path()),
            }
        }
        found.sort();
        let mut index = Index::default();
        for (_, key, bytes) in found {
            index.insert(key, bytes);
        }
        let artefacts = Self {
            shared: OpaqueArc::new(Shared {
                directory,
                capacity,
                index: Mutex::new(index),
            }),
        };
        artefacts.shrink();
        Ok(artefacts)
    }

    /// Returns whether the cache is enabled.
    pub(crate) fn is_on(&self) -> bool {
        self.shared.capacity > 0
    }

    /// Returns the artefact with this key, if it is cached and undamaged.
    pub(crate) async fn get(&self, key: ArtefactKey) -> Option<Artefact> {
        if !self.shared.index().touch(key) {
            return None;
        }
        let artefacts = self.clone();
        let read = tokio::task::spawn_blocking(move || artefacts.read(key));
        let Ok(read) = tokio::time::timeout(READ_TIMEOUT, read).await else {
            tracing::warn!("the disk does not deliver an artefact; compiling it again");
            self.shared.index().remove(key);
            return None;
        };
        read.ok()?
    }

    fn read(&self, key: ArtefactKey) -> Option<Artefact> {
        let path = self.shared.path(key);
        let result = std::fs::read(&path).and_then(|bytes| {
            decode(&Bytes::from(bytes)).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    "its hash is not that of its content",
                )
            })
        });
        match result {
            Ok(artefact) => Some(artefact),
            Err(error) => {
                tracing::warn!(path = %path.display(), "an artefact cannot be used: {error}");
                self.shared.index().remove(key);
                discard(&path);
                None
            }
        }
    }

    /// Stores an artefact. Errors are only logged, since they do not affect the job.
    pub(crate) async fn put(&self, key: ArtefactKey, artefact: Artefact) {
        let artefacts = self.clone();
        let written = tokio::task::spawn_blocking(move || artefacts.write(key, &artefact)).await;
        if let Ok(Err(error)) = written {
            let directory = self.shared.directory.display();
            tracing::warn!(%directory, "an artefact could not be kept: {error}");
        }
    }

    fn write(&self, key: ArtefactKey, artefact: &Artefact) -> io::Result<()> {
        let bytes = encode(artefact);
        let length = bytes.len() as u64;
        // An artefact that would evict most of the others is not stored.
        if length > self.shared.capacity / 2 {
            return Ok(());
        }
        let path = self.shared.path(key);
        let unfinished = {
            let mut index = self.shared.index();
            index.unfinished += 1;
            path.with_extension(format!("{}.new", index.unfinished))
        };
        // Not synced. If a crash damages the file, the hash reveals it.
        std::fs::write(&unfinished, bytes)
            .and_then(|()| std::fs::rename(&unfinished, &path))
            .inspect_err(|_| discard(&unfinished))?;
        self.shared.index().insert(key, length);
        self.shrink();
        Ok(())
    }

    /// Removes the least recently used artefacts until the rest fits the capacity.
    fn shrink(&self) {
        self.evict_while(|index, _| index.bytes > self.shared.capacity);
    }

    /// Removes the artefacts that have not been used for `kept_for`. Never returns.
    pub(crate) async fn expire(self, kept_for: Duration) {
        loop {
            tokio::time::sleep(kept_for / 6).await;
            let artefacts = self.clone();
            let evict =
                move || artefacts.evict_while(|_, entry| entry.used_at.elapsed() > kept_for);
            // It fails only when the node ends.
            let _ = tokio::task::spawn_blocking(evict).await;
        }
    }

    /// Removes the least recently used artefact for as long as it `must_go`.
    fn evict_while(&self, must_go: impl Fn(&Index, &Entry) -> bool) {
        loop {
            let mut index = self.shared.index();
            let Some(key) = index.order.values().next().copied() else {
                return;
            };
            if !must_go(&index, &index.entries[&key]) {
                return;
            }
            index.remove(key);
            // Removed while the index is locked. Otherwise a new file with the same key could be
            // indexed in between and then be deleted.
            discard(&self.shared.path(key));
        }
    }
}

impl Shared {
    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self, key: ArtefactKey) -> PathBuf {
        self.directory.join(key.file_name())
    }
}

impl Index {
    fn insert(&mut self, key: ArtefactKey, bytes: u64) {
        self.remove(key);
        let used = self.next;
        self.next += 1;
        let used_at = Instant::now();
        self.entries.insert(
            key,
            Entry {
                bytes,
                used,
                used_at,
            },
        );
        self.order.insert(used, key);
        self.bytes += bytes;
    }

    fn remove(&mut self, key: ArtefactKey) {
        if let Some(entry) = self.entries.remove(&key) {
            self.order.remove(&entry.used);
            self.bytes -= entry.bytes;
        }
    }

    /// Marks an artefact as used now. Returns whether it exists.
    fn touch(&mut self, key: ArtefactKey) -> bool {
        let Some(bytes) = self.entries.get(&key).map(|entry| entry.bytes) else {
            return false;
        };
        self.insert(key, bytes);
        true
    }
}

fn discard(path: &Path) {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), "not removed: {error}");
        }
        _ => {}
    }
}

pub(crate) fn encode(artefact: &Artefact) -> Vec<u8> {
    let compile = codec::encode(&artefact.compile);
    // The limits of the compile step bound the compiler's output.
    let length = u32::try_from(compile.len()).unwrap_or(u32::MAX);
    let mut bytes =
        Vec::with_capacity(MAGIC.len() + HASH + LENGTH + compile.len() + artefact.archive.len());
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&[0; HASH]);
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&compile);
    bytes.extend_from_slice(&artefact.archive);
    let (head, body) = bytes.split_at_mut(MAGIC.len() + HASH);
    head[MAGIC.len()..].copy_from_slice(blake3::hash(body).as_bytes());
    bytes
}

pub(crate) fn decode(bytes: &Bytes) -> Option<Artefact> {
    let body = bytes.strip_prefix(MAGIC.as_slice())?;
    let (hash, body) = body.split_first_chunk::<HASH>()?;
    if blake3::hash(body) != *hash {
        return None;
    }
    let (length, rest) = body.split_first_chunk::<LENGTH>()?;
    let length = u32::from_be_bytes(*length) as usize;
    let compile = codec::decode(rest.get(..length)?).ok()?;
    let archive = bytes.slice_ref(&rest[length..]);
    Some(Artefact { compile, archive })
}

/// Returns the maximum size in bytes of an archive that the warden holds while the task's program
/// runs. It occupies memory that the program could use.
pub(crate) fn largest(task: &Task) -> u64 {
    const MOST: u64 = 32 << 20;
    MOST.min(box_bytes(task.spec.limits.memory_kb) / 4)
}

/// Returns the maximum size in bytes of an archive that is fetched from a sandbox in which the
/// task's program was compiled but does not run.
pub(crate) fn largest_apart(task: &Task) -> u64 {
    const MOST: u64 = 128 << 20;
    MOST.min(box_bytes(request::compile_memory_kb(task)) / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn artefact(length: usize) -> Artefact {
        Artefact {
            compile: Compile {
                exit_code: Some(0),
                stderr: Bytes::from_static(b"warning"),
                ..Compile::default()
            },
            archive: vec![7; length].into(),
        }
    }

    fn key(number: u8) -> ArtefactKey {
        ArtefactKey([number; HASH])
    }

    #[tokio::test]
    async fn artefact_survives_restart() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Artefacts::open(directory.path().join("a"), 1 << 20).unwrap();
        let artefacts = open();
        assert_eq!(artefacts.get(key(1)).await, None);
        artefacts.put(key(1), artefact(1000)).await;
        assert_eq!(artefacts.get(key(1)).await, Some(artefact(1000)));
        assert_eq!(open().get(key(1)).await, Some(artefact(1000)));
        assert_eq!(open().get(key(2)).await, None);
    }

    #[tokio::test]
    async fn damaged_artefact_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let artefacts = Artefacts::open(directory.path().to_path_buf(), 1 << 20).unwrap();
        let path = artefacts.shared.path(key(1));
        let whole = encode(&artefact(100));
        let mut damaged: Vec<Vec<u8>> = [0, 7, 8, 40, 44, 60, whole.len() - 1]
            .iter()
            .map(|at| {
                let mut bytes = whole.clone();
                bytes[*at] ^= 1;
                bytes
            })
            .collect();
        damaged.push(whole[..whole.len() - 1].to_vec());
        damaged.push(Vec::new());
        for bytes in damaged {
            artefacts.put(key(1), artefact(100)).await;
            std::fs::write(&path, &bytes).unwrap();
            assert_eq!(artefacts.get(key(1)).await, None);
            assert!(!path.exists());
            assert_eq!(artefacts.shared.index().bytes, 0);
        }
    }

    #[tokio::test]
    async fn least_recently_used_artefact_is_evicted() {
        let directory = tempfile::tempdir().unwrap();
        let open = |capacity| Artefacts::open(directory.path().to_path_buf(), capacity).unwrap();
        let one = encode(&artefact(1000)).len() as u64;
        let artefacts = open(3 * one);
        for number in 1..=3 {
            artefacts.put(key(number), artefact(1000)).await;
        }
        assert!(artefacts.get(key(1)).await.is_some());
        artefacts.put(key(4), artefact(1000)).await;
        let mut there = Vec::new();
        for number in 1..=4 {
            there.push(artefacts.get(key(number)).await.is_some());
        }
        assert_eq!(there, [true, false, true, true]);
        // Larger than half of the capacity.
        artefacts.put(key(5), artefact(2000)).await;
        assert!(artefacts.get(key(5)).await.is_none());
        let files = || std::fs::read_dir(directory.path()).unwrap().count();
        assert_eq!(files(), 3);
        std::fs::write(directory.path().join("rubbish.1.new"), b"x").unwrap();
        drop(open(one));
        assert_eq!(files(), 1);
        drop(open(0));
        assert_eq!(files(), 0);
    }
}
