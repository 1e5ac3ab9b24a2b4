//! Container engine of this host.

use std::collections::HashMap;
use std::time::Duration;

pub use bollard::models::ContainerSummary;
use bollard::models::{ContainerCreateBody, ContainerInspectResponse};
use bollard::query_parameters::{
    CreateContainerOptions, InspectContainerOptions, InspectImageOptions,
    ListContainersOptionsBuilder, ListImagesOptionsBuilder, RemoveContainerOptionsBuilder,
    RemoveImageOptions, StartContainerOptions, TagImageOptionsBuilder,
};
use quorun_harness::{record_cluster, required};

use crate::within;

/// Label with the cluster of a container.
const LABEL: &str = "quorun.cluster";

/// Time in which the containers of a cluster must be gone.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to the engine.
#[derive(Clone, Debug)]
pub struct Engine {
    docker: bollard::Docker,
}

impl Engine {
    /// Connects to an engine that has the standard image. Both are [`required`] for the test.
    pub async fn find() -> Self {
        Self::with_image(&standard_image()).await
    }

    /// Connects to an engine that has this image. Both are [`required`] for the test.
    pub async fn with_image(image: &str) -> Self {
        let found = match bollard::Docker::connect_with_defaults() {
            Ok(docker) => docker
                .inspect_image(image, None::<InspectImageOptions>)
                .await
                .map(|_| Self { docker }),
            Err(error) => Err(error),
        };
        required(
            found.map_err(|error| format!("there is no container engine with {image}: {error}")),
        )
    }

    /// Returns the containers of a cluster, running or not.
    ///
    /// # Panics
    /// Panics if the engine fails, like every call here.
    pub async fn containers(&self, cluster: &str) -> Vec<ContainerSummary> {
        let filters = HashMap::from([("label", vec![format!("{LABEL}={cluster}")])]);
        let options = ListContainersOptionsBuilder::default()
            .all(true)
            .filters(&filters)
            .build();
        self.docker
            .list_containers(Some(options))
            .await
            .expect("list the containers")
    }

    /// Returns the sandboxes of a cluster, which are its running containers.
    pub async fn sandboxes(&self, cluster: &str) -> Vec<ContainerSummary> {
        let mut all = self.containers(cluster).await;
        all.retain(|container| {
            container.state.map(|s| s.to_string()).as_deref() == Some("running")
        });
        all
    }

    /// Returns the details of a container, or `None` if it does not exist.
    pub async fn inspect(&self, id: &str) -> Option<ContainerInspectResponse> {
        self.docker
            .inspect_container(id, None::<InspectContainerOptions>)
            .await
            .ok()
    }

    /// Starts a container that has the labels of a node's sandbox and does not exit by itself.
    pub async fn orphan(&self, cluster: &str, node: u64, incarnation: u64) -> String {
        let image = self
            .sandboxes(cluster)
            .await
            .into_iter()
            .find_map(|sandbox| sandbox.image)
            .expect("a sandbox, to take its image");
        let labels = HashMap::from([
            (LABEL.to_owned(), cluster.to_owned()),
            ("quorun.node".to_owned(), node.to_string()),
            ("quorun.incarnation".to_owned(), incarnation.to_string()),
        ]);
        let body = ContainerCreateBody {
            image: Some(image),
            entrypoint: Some(vec!["sleep".to_owned(), "600".to_owned()]),
            labels: Some(labels),
            network_disabled: Some(true),
            ..ContainerCreateBody::default()
        };
        let id = self
            .docker
            .create_container(None::<CreateContainerOptions>, body)
            .await
            .expect("make a container")
            .id;
        self.docker
            .start_container(&id, None::<StartContainerOptions>)
            .await
            .expect("start a container");
        id
    }

    /// Adds a unique tag to the image of the standard languages, and returns it.
    pub async fn tagged(&self) -> String {
        let image = standard_image();
        let now = std::time::SystemTime::UNIX_EPOCH
            .elapsed()
            .map_or(0, |time| time.as_nanos());
        let name = format!("quorun-test-{}-{now:x}", std::process::id());
        let options = TagImageOptionsBuilder::default()
            .repo(&name)
            .tag("1")
            .build();
        let tagged = self.docker.tag_image(&image, Some(options)).await;
        tagged.expect("tag the standard image");
        format!("{name}:1")
    }

    /// Removes a tag of an image.
    pub async fn untag(&self, image: &str) {
        let removed = self
            .docker
            .remove_image(image, None::<RemoveImageOptions>, None)
            .await;
        removed.expect("take the name away");
    }

    /// Removes a container.
    pub async fn remove(&self, id: &str) {
        let options = RemoveContainerOptionsBuilder::default().force(true).build();
        self.docker
            .remove_container(id, Some(options))
            .await
            .expect("remove a container");
    }

    /// Creates a container that only waits for its removal.
    ///
    /// The engine completes a `create` even if its client was killed, and lists the container only
    /// afterwards. It cannot be asked for such requests, but they end before a later one does, or
    /// while that container is removed.
    async fn outlast_creations(&self, cluster: &str) {
        let body = ContainerCreateBody {
            image: Some(standard_image()),
            entrypoint: Some(vec!["true".to_owned()]),
            labels: Some(HashMap::from([(LABEL.to_owned(), cluster.to_owned())])),
            network_disabled: Some(true),
            ..ContainerCreateBody::default()
        };
        let options = None::<CreateContainerOptions>;
        // Without the image, the nodes have created nothing either.
        let _ = self.docker.create_container(options, body).await;
    }

    /// Removes the tags with which a cluster keeps the images of its sessions.
    async fn remove_holds(&self, cluster: &str) {
        let prefix = format!("quorun.invalid/kept:{cluster}-");
        let filters = HashMap::from([("reference", vec![format!("{prefix}*")])]);
        let options = ListImagesOptionsBuilder::default().filters(&filters);
        let images = self.docker.list_images(Some(options.build())).await;
        let tags = images
            .into_iter()
            .flatten()
            .flat_map(|image| image.repo_tags);
        for tag in tags.filter(|tag| tag.starts_with(&prefix)) {
            self.untag(&tag).await;
        }
    }

    /// Removes the containers of a cluster until the engine lists none.
    async fn remove_all(&self, cluster: &str) {
        let options = RemoveContainerOptionsBuilder::default()
            .force(true)
            .v(true)
            .build();
        within(SWEEP_TIMEOUT, "the containers are removed", async || {
            let containers = self.containers(cluster).await;
            let ids: Vec<_> = containers.into_iter().filter_map(|one| one.id).collect();
            for id in &ids {
                // This fails if the engine is removing the container by itself.
                let _ = self
                    .docker
                    .remove_container(id, Some(options.clone()))
                    .await;
            }
            if ids.is_empty() {
                Ok(())
            } else {
                Err(ids.join(" "))
            }
        })
        .await;
    }
}

/// Returns the name of the image of the standard languages.
#[must_use]
pub fn standard_image() -> String {
    let file = include_str!("../../sandbox/image/languages.toml");
    let file: toml::Value = toml::from_str(file).expect("the file of languages");
    file["image"].as_str().expect("an image").to_owned()
}

/// Removes the containers of a cluster when it is dropped. The nodes must have stopped by then.
#[derive(Debug)]
pub struct Sweep {
    cluster: String,
    is_after_kill: bool,
}

impl Sweep {
    /// Covers everything with the cluster's label.
    #[must_use]
    pub fn of(cluster: &str) -> Self {
        record_cluster(cluster);
        Self {
            cluster: cluster.to_owned(),
            is_after_kill: false,
        }
    }

    /// Also covers the containers that the engine is still creating for killed nodes.
    #[must_use]
    pub fn after_kill(cluster: &str) -> Self {
        let mut sweep = Self::of(cluster);
        sweep.is_after_kill = true;
        sweep
    }
}

impl Drop for Sweep {
    fn drop(&mut self) {
        let cluster = self.cluster.clone();
        let is_after_kill = self.is_after_kill;
        // Uses its own thread, because the current one may belong to a runtime.
        let swept = std::thread::spawn(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
            else {
                return;
            };
            runtime.block_on(async {
                if let Ok(docker) = bollard::Docker::connect_with_defaults() {
                    let engine = Engine { docker };
                    if is_after_kill {
                        engine.outlast_creations(&cluster).await;
                    }
                    engine.remove_all(&cluster).await;
                    engine.remove_holds(&cluster).await;
                }
            });
        });
        let _ = swept.join();
    }
}
