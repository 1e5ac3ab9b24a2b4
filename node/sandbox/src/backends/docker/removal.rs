//! Removes containers, including those that earlier incarnations or lost nodes left.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bollard::errors::Error as DockerError;
use bollard::query_parameters::{ListContainersOptionsBuilder, RemoveContainerOptionsBuilder};

use super::{Docker, LABEL_CLUSTER, LABEL_INCARNATION, LABEL_NODE, describe};
use crate::types::SandboxHandle;

/// Time during which a removal is retried while the engine reports a conflict, usually because it
/// is already removing the container.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);

const REMOVE_PAUSE: Duration = Duration::from_millis(50);

impl Docker {
    /// Removes a sandbox.
    pub(super) async fn remove(&self, handle: SandboxHandle) {
        let SandboxHandle { id, link, .. } = handle;
        drop(link);
        match self.client().await {
            Ok(client) => self.remove_surely(&client, &id).await,
            Err(error) => {
                tracing::debug!(sandbox = id, "not removed yet: {}", describe(&error));
                self.leftovers().insert(id);
            }
        }
    }

    /// Removes a container. If the engine fails to do so, [`retry_removals`](Self::retry_removals)
    /// tries again later.
    pub(super) async fn remove_surely(&self, client: &bollard::Docker, id: &str) {
        if !remove_container(client, id).await {
            self.leftovers().insert(id.to_owned());
        }
    }

    /// Returns whether there are containers whose removal has failed.
    pub(super) fn has_leftovers(&self) -> bool {
        !self.leftovers().is_empty()
    }

    /// Retries the removal of containers that could not be removed earlier.
    pub(super) async fn retry_removals(&self) {
        let ids = std::mem::take(&mut *self.leftovers());
        let client = self.client().await;
        for id in ids {
            match &client {
                Ok(client) => self.remove_surely(client, &id).await,
                Err(_) => {
                    self.leftovers().insert(id);
                }
            }
        }
    }

    pub(super) async fn remove_orphans(&self) {
        let current = self.labels.incarnation;
        self.remove_where(self.labels.node, |incarnation| incarnation < current)
            .await;
    }

    /// Removes the containers that another node left on this engine, up to and including
    /// incarnation `last`.
    pub(super) async fn remove_orphans_of(&self, node: u64, last: u64) {
        if node != self.labels.node {
            self.remove_where(node, |incarnation| incarnation <= last)
                .await;
        }
    }

    pub(super) async fn remove_all(&self) {
        let current = self.labels.incarnation;
        self.remove_where(self.labels.node, |incarnation| incarnation <= current)
            .await;
    }

    /// Removes the containers and the layers of a node of this cluster whose incarnation is `wanted`.
    async fn remove_where(&self, node: u64, wanted: impl Fn(u64) -> bool) {
        let Ok(client) = self.client().await else {
            return;
        };
        let labels = vec![
            format!("{LABEL_CLUSTER}={}", self.labels.cluster),
            format!("{LABEL_NODE}={node}"),
        ];
        let options = ListContainersOptionsBuilder::default()
            .all(true)
            .filters(&HashMap::from([("label", labels.clone())]))
            .build();
        let began = Instant::now();
        let listed = loop {
            match client.list_containers(Some(options.clone())).await {
                // While Podman cleans up after a container, it has a state that Docker's API lacks.
                Err(DockerError::JsonDataError { .. }) if began.elapsed() < REMOVE_TIMEOUT => {
                    tokio::time::sleep(REMOVE_PAUSE).await;
                }
                listed => break listed,
            }
        };
        let containers = match listed {
            Ok(containers) => containers,
            Err(error) => {
                tracing::warn!(
                    node,
                    "listing the containers of a node: {}",
                    describe(&error)
                );
                return;
            }
        };
        let incarnation_of = |labels: Option<&HashMap<String, String>>| {
            let text = labels.and_then(|labels| labels.get(LABEL_INCARNATION));
            text.and_then(|text| text.parse().ok()).unwrap_or(0)
        };
        for container in containers {
            let incarnation = incarnation_of(container.labels.as_ref());
            if let (Some(id), true) = (container.id, wanted(incarnation)) {
                tracing::info!(sandbox = id, node, incarnation, "removing a container");
                remove_container(&client, &id).await;
            }
        }
        self.remove_layers(labels, |labels| wanted(incarnation_of(labels)))
            .await;
    }
}

/// Removes a container, waits until it is gone, and returns whether it is. The engine may be
/// removing the container at the same time, as it does by itself once the warden has ended.
pub(super) async fn remove_container(client: &bollard::Docker, id: &str) -> bool {
    // Also removes anonymous volumes that the image declares. The warden's volume has a name and is
    // kept.
    let options = RemoveContainerOptionsBuilder::default()
        .force(true)
        .v(true)
        .build();
    let mut waited = Duration::ZERO;
    loop {
        match client.remove_container(id, Some(options.clone())).await {
            Ok(())
            | Err(DockerError::DockerResponseServerError {
                status_code: 404, ..
            }) => return true,
            Err(DockerError::DockerResponseServerError {
                status_code: 409, ..
            }) if waited < REMOVE_TIMEOUT => {
                tokio::time::sleep(REMOVE_PAUSE).await;
                waited += REMOVE_PAUSE;
            }
            Err(error) => {
                tracing::warn!(container = id, "not removed: {}", describe(&error));
                return false;
            }
        }
    }
}
