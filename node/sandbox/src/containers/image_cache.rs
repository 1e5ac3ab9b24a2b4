//! Images that this node has pulled for sessions. They are a cache, and the least recently used one
//! gives way. Images that were on the engine before are never removed. A layer that several of them
//! share counts once.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use crate::attempt::deadline::PULL_TIMEOUT;
use crate::image_store::{Build, ImageStore, NotShown, Parts};
use crate::own_images::is_own;

#[derive(Debug)]
pub(super) struct ImageCache {
    /// File in which the list outlives the node's process.
    file: PathBuf,
    max_bytes: u64,
    /// The last used one is last.
    pulled: Mutex<Vec<Pulled>>,
}

#[derive(Debug)]
struct Pulled {
    name: String,
    /// Its whole size, which counts until its parts are known.
    bytes: u64,
    parts: Option<Parts>,
}

impl ImageCache {
    pub(super) fn open(file: PathBuf, max_bytes: u64) -> Self {
        let stored: Vec<(String, u64)> =
            serde_json::from_slice(&std::fs::read(&file).unwrap_or_default()).unwrap_or_default();
        let pulled = stored.into_iter().map(|(name, bytes)| Pulled {
            name,
            bytes,
            parts: None,
        });
        Self {
            file,
            max_bytes,
            pulled: Mutex::new(pulled.collect()),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<Pulled>) -> T) -> T {
        change(&mut self.pulled.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns an image, which it pulls first if necessary.
    pub(super) async fn provide(
        &self,
        store: &dyn ImageStore,
        name: &str,
        may_pull: bool,
    ) -> Result<Build, String> {
        self.change(|pulled| pulled.sort_by_key(|image| image.name == name));
        let mut found = store.look_up(name).await;
        if matches!(found, Err(NotShown::Missing(_))) && may_pull && !is_own(name) {
            let pulled = tokio::time::timeout(PULL_TIMEOUT, store.pull(name, Box::new(drop))).await;
            let pulled =
                pulled.unwrap_or_else(|_| Err(format!("it took longer than {PULL_TIMEOUT:?}")));
            pulled.map_err(|reason| format!("the image {name} cannot be pulled: {reason}"))?;
            self.record(|pulled| {
                pulled.retain(|image| image.name != name);
                pulled.push(Pulled {
                    name: name.to_owned(),
                    bytes: 0,
                    parts: None,
                });
            });
            found = store.look_up(name).await;
        }
        match found {
            Ok(build) => Ok(build),
            Err(NotShown::Missing(reason)) if is_own(name) => Err(reason),
            Err(NotShown::Missing(reason) | NotShown::Unknown(reason)) => {
                Err(format!("the image {name} is not available: {reason}"))
            }
        }
    }

    /// Returns the space that the images take together, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.change(|pulled| {
            let mut all = Parts::new();
            for (key, bytes) in pulled.iter().flat_map(|image| &image.parts).flatten() {
                let largest = all.entry(*key).or_default();
                *largest = (*bytes).max(*largest);
            }
            let unmeasured = pulled.iter().filter(|image| image.parts.is_none());
            unmeasured
                .map(|image| image.bytes)
                .chain(all.into_values())
                .sum()
        })
    }

    /// Removes images while there are too many. The last used one stays, and so do those of containers.
    pub(super) async fn trim(&self, store: &dyn ImageStore) {
        for name in self.names(|image| image.parts.is_none()) {
            self.measure(store, &name).await;
        }

        let mut names = self.names(|_| true);
        names.pop();
        for name in names {
            if self.bytes() <= self.max_bytes {
                break;
            }
            if store.remove_with_holds(&name).await {
                self.forget(&name);
            }
        }
    }

    async fn measure(&self, store: &dyn ImageStore, name: &str) {
        if let Some(parts) = store.parts(name).await {
            self.record(|pulled| {
                if let Some(image) = pulled.iter_mut().find(|image| image.name == name) {
                    image.bytes = parts.values().sum();
                    image.parts = Some(parts);
                }
            });
        } else if let Err(NotShown::Missing(_)) = store.look_up(name).await {
            self.forget(name);
        }
    }

    fn names(&self, is_wanted: fn(&&Pulled) -> bool) -> Vec<String> {
        self.change(|pulled| {
            pulled
                .iter()
                .filter(is_wanted)
                .map(|image| image.name.clone())
                .collect()
        })
    }

    fn forget(&self, name: &str) {
        self.record(|pulled| pulled.retain(|image| image.name != name));
    }

    /// Changes the list, and writes its names and sizes to the file.
    fn record(&self, change: impl FnOnce(&mut Vec<Pulled>)) {
        let written = self.change(|pulled| {
            change(pulled);
            let stored = Vec::from_iter(pulled.iter().map(|image| (&image.name, image.bytes)));
            std::fs::write(&self.file, serde_json::to_vec(&stored)?)
        });
        if let Err(error) = written {
            tracing::warn!(%error, "the list of pulled images was not written");
        }
    }
}
