//! Images that this node has pulled for sessions. They are a cache, and the least recently used one
//! gives way. Images that were on the engine before are never removed.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::backend_types::Presence;
use crate::docker::Docker;
use crate::own_images::is_own;

const PULL_TIMEOUT: Duration = Duration::from_mins(30);

#[derive(Debug)]
pub(super) struct ImageCache {
    /// File in which the list outlives the node's process.
    file: PathBuf,
    max_bytes: u64,
    /// Names and sizes, the last used one last.
    pulled: Mutex<Vec<(String, u64)>>,
}

impl ImageCache {
    pub(super) fn open(file: PathBuf, max_bytes: u64) -> Self {
        let pulled =
            serde_json::from_slice(&std::fs::read(&file).unwrap_or_default()).unwrap_or_default();
        Self {
            file,
            max_bytes,
            pulled,
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<(String, u64)>) -> T) -> T {
        change(&mut self.pulled.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the ID of an image, which it pulls first if necessary.
    pub(super) async fn provide(
        &self,
        docker: &Docker,
        name: &str,
        may_pull: bool,
    ) -> Result<String, String> {
        self.change(|pulled| pulled.sort_by_key(|(other, _)| other == name));
        let mut found = docker.image(name).await;
        if matches!(found, Presence::Missing(_)) && may_pull && !is_own(name) {
            let pulled = tokio::time::timeout(PULL_TIMEOUT, docker.pull(name, drop)).await;
            let pulled =
                pulled.unwrap_or_else(|_| Err(format!("it took longer than {PULL_TIMEOUT:?}")));
            pulled.map_err(|reason| format!("the image {name} cannot be pulled: {reason}"))?;
            self.record(name, Some(docker.image_size(name).await));
            found = docker.image(name).await;
        }
        match found {
            Presence::Present(image) => Ok(image.id),
            Presence::Missing(reason) if is_own(name) => Err(reason),
            Presence::Missing(reason) | Presence::Unknown(reason) => {
                Err(format!("the image {name} is not available: {reason}"))
            }
        }
    }

    /// Removes images while there are too many. The last used one stays, and so do those of containers.
    pub(super) async fn trim(&self, docker: &Docker) {
        for (old, _) in self.change(|pulled| pulled[..pulled.len().saturating_sub(1)].to_vec()) {
            if self.change(|pulled| pulled.iter().map(|(_, size)| size).sum::<u64>())
                > self.max_bytes
                && docker.remove_image(&old).await
            {
                self.record(&old, None);
            }
        }
    }

    /// Notes the size of an image, or that it is gone.
    fn record(&self, name: &str, size: Option<u64>) {
        let written = self.change(|pulled| {
            pulled.retain(|(other, _)| other != name);
            pulled.extend(size.map(|size| (name.to_owned(), size)));
            std::fs::write(&self.file, serde_json::to_vec(pulled)?)
        });
        if let Err(error) = written {
            tracing::warn!(%error, "the list of pulled images was not written");
        }
    }
}
