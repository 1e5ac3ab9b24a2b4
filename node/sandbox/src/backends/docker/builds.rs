//! Builds of images: what identifies them, and the tags that keep them on the engine.
//!
//! The engine's ID does not identify what an image contains. The two image stores of Docker compute it
//! differently, and in that of containerd it covers attestations, which differ in every `docker build`.
//! So Quorun compares a *content ID*, the hash of the layers and settings. A *reference* is either of
//! the two IDs, because checkpoints of earlier releases have the engine's.
//!
//! The containerd store also drops a build when BuildKit gives its last name to another one. So a build
//! that sessions need gets a *hold*, a further tag. The nodes of a cluster on one engine share their holds.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::models::ImageInspect;
use bollard::query_parameters::{ListContainersOptionsBuilder, TagImageOptionsBuilder};
use serde_json::json;

use super::{Docker, LABEL_CLUSTER, describe};
use crate::image_store::{Build, NotShown};
use crate::own_images::{self, HOLDS};

const CONTENT_PREFIX: &str = "content:";

/// Returns the build that the engine describes.
pub(super) fn build_of(image: &ImageInspect) -> Build {
    let id = image.id.clone().unwrap_or_default();
    Build {
        content_id: content_id(image).unwrap_or_else(|| id.clone()),
        id,
        tags: image.repo_tags.clone().unwrap_or_default(),
    }
}

/// Returns whether a build has a name to lose, and is not one of Quorun's own images. One without a
/// name would be deleted together with its hold.
fn needs_hold(build: &Build) -> bool {
    let is_own = |name: &String| own_images::is_own(name) || name.starts_with("quorun.invalid/");
    build.names().any(|name| name != "<none>:<none>") && !build.names().any(is_own)
}

/// Returns the hash of all that programs can notice of an image, if the engine names its layers.
fn content_id(image: &ImageInspect) -> Option<String> {
    let layers = image.root_fs.as_ref()?.layers.as_ref()?;

    // Checkpoints store the result, so this list must not change. Engines differ in whether they show
    // an empty setting.
    let config = image.config.clone().unwrap_or_default();
    let content = json!([
        layers,
        config.env.unwrap_or_default(),
        config.user.unwrap_or_default(),
        config.working_dir.unwrap_or_default(),
        config.entrypoint.unwrap_or_default(),
        config.cmd.unwrap_or_default(),
        config.shell.unwrap_or_default(),
        config.on_build.unwrap_or_default(),
        BTreeSet::from_iter(config.volumes.unwrap_or_default()),
    ]);
    let hash = blake3::hash(content.to_string().as_bytes());
    Some(format!("{CONTENT_PREFIX}{hash}"))
}

/// Content IDs by the engine's IDs. Each listing drops those of the images that are gone.
#[derive(Debug, Default)]
pub(super) struct ContentIds(Mutex<HashMap<String, String>>);

impl ContentIds {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Docker {
    async fn build(&self, name: &str) -> Option<Build> {
        Some(build_of(&self.look_up(name).await.ok()?))
    }

    /// Returns the content ID for an ID of the engine, or that ID if the engine does not show the image.
    pub(super) async fn content_id_of(&self, id: String) -> String {
        if let Some(known) = self.content_ids.lock().get(&id) {
            return known.clone();
        }
        let Some(build) = self.build(&id).await else {
            return id;
        };
        self.content_ids.lock().insert(id, build.content_id.clone());
        build.content_id
    }

    async fn builds(&self) -> io::Result<Vec<Build>> {
        let images = self
            .list_images(None)
            .await
            .map_err(|error| io::Error::other(describe(&error)))?;
        let ids = BTreeSet::from_iter(images.iter().map(|image| &image.id));
        self.content_ids.lock().retain(|id, _| ids.contains(id));

        let mut builds = Vec::new();
        for image in images {
            builds.push(Build {
                content_id: self.content_id_of(image.id.clone()).await,
                id: image.id,
                tags: image.repo_tags,
            });
        }
        Ok(builds)
    }

    /// Returns the build that a reference stands for, or `None` if the engine does not have it.
    /// Returns the reason if the engine does not say.
    pub(super) async fn find_build(&self, reference: &str) -> Result<Option<Build>, String> {
        let find = async |name: &str| match self.look_up(name).await {
            Ok(found) => Ok(Some(build_of(&found))),
            Err(NotShown::Missing(_)) => Ok(None),
            Err(NotShown::Unknown(reason)) => Err(reason),
        };
        if !reference.starts_with(CONTENT_PREFIX) {
            return find(reference).await;
        }
        if let Some(held) = find(&self.hold_name(reference)).await? {
            return Ok(Some(held));
        }

        let builds = self.builds().await.map_err(|error| error.to_string())?;
        // Of equal builds, only one with its name shows which of Quorun's own images it is.
        let equal = builds.into_iter().filter(|build| build.is(reference));
        match equal.max_by_key(|build| build.names().any(|name| own_images::is_own(name))) {
            Some(build) => find(&build.id).await,
            None => Ok(None),
        }
    }

    fn hold_tag(&self, reference: &str) -> String {
        format!("{}-{}", self.labels.cluster, reference.replace(':', "-"))
    }

    fn hold_name(&self, reference: &str) -> String {
        format!("{HOLDS}:{}", self.hold_tag(reference))
    }

    /// Returns this cluster's holds of a build.
    fn holds<'a>(&self, build: &'a Build) -> Vec<&'a String> {
        let prefix = self.hold_name("");
        build
            .tags
            .iter()
            .filter(|tag| tag.starts_with(&prefix))
            .collect()
    }

    /// Keeps a build on the engine, also if it loses its name.
    pub(super) async fn hold(&self, build: &Build, reference: &str) {
        let name = self.hold_name(reference);
        // If the hold moved from an equal build, that would stay behind without a name.
        if !needs_hold(build) || self.build(&name).await.is_some() {
            return;
        }

        let options = TagImageOptionsBuilder::default()
            .repo(HOLDS)
            .tag(&self.hold_tag(reference));
        let tagging = async {
            self.client()
                .await?
                .tag_image(&build.id, Some(options.build()))
                .await
        };
        if let Err(error) = tagging.await {
            tracing::warn!(
                image = build.id,
                error = describe(&error),
                "an image was not tagged, so its sessions may lose it when it is rebuilt"
            );
        }
    }

    /// Returns the engine's IDs of the images of the containers that have all these labels.
    async fn images_in_use(&self, labels: Vec<String>) -> io::Result<BTreeSet<String>> {
        let mut options = ListContainersOptionsBuilder::default().all(true);
        if !labels.is_empty() {
            options = options.filters(&HashMap::from([("label", labels)]));
        }
        let listing = async {
            self.client()
                .await?
                .list_containers(Some(options.build()))
                .await
        };
        let containers = listing
            .await
            .map_err(|error| io::Error::other(describe(&error)))?;
        Ok(containers
            .into_iter()
            .filter_map(|container| container.image_id)
            .collect())
    }

    /// Removes an image and then its holds, unless a container uses it. Returns whether it is gone.
    pub(super) async fn remove_with_holds(&self, name: &str) -> bool {
        let build = match self.look_up(name).await {
            Ok(image) => build_of(&image),
            Err(NotShown::Missing(_)) => return true,
            Err(NotShown::Unknown(_)) => return false,
        };

        // The engine protects only the last tag of an image that is in use.
        let in_use = self.images_in_use(Vec::new()).await;
        let is_unused = in_use.is_ok_and(|ids| !ids.contains(&build.id));
        if !is_unused || !self.remove_image(name).await {
            return false;
        }

        for hold in self.holds(&build) {
            self.remove_image(hold).await;
        }
        true
    }

    /// Holds the builds with these references.
    pub(super) async fn hold_all(&self, references: &BTreeSet<String>) -> io::Result<()> {
        for build in self.builds().await? {
            for reference in references.iter().filter(|reference| build.is(reference)) {
                self.hold(&build, reference).await;
            }
        }
        Ok(())
    }

    /// Removes all holds but those for these references. Those of images that the cluster's containers
    /// use stay, because the ledger names a container's build only from its first checkpoint on.
    pub(super) async fn release_except(&self, references: &BTreeSet<String>) -> io::Result<()> {
        let wanted = BTreeSet::from_iter(references.iter().map(|one| self.hold_name(one)));
        let builds = self.builds().await?;
        let of_cluster = format!("{LABEL_CLUSTER}={}", self.labels.cluster);
        let in_use = self.images_in_use(vec![of_cluster]).await?;

        for build in builds.iter().filter(|build| !in_use.contains(&build.id)) {
            for hold in self.holds(build) {
                if !wanted.contains(hold) {
                    self.remove_image(hold).await;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn content_id_covers_only_layers_and_settings() {
        let of = |id: &str, layer: &str, config: Value| {
            let layers = json!({ "Type": "layers", "Layers": [layer] });
            let image = json!({ "Id": id, "RootFS": layers, "Config": config });
            build_of(&serde_json::from_value(image).unwrap()).content_id
        };
        let plain = of("1", "a", json!({}));
        let stored = blake3::hash(br#"[["a"],[],"","",[],[],[],[],[]]"#);
        assert_eq!(plain, format!("content:{stored}"));
        assert_eq!(
            plain,
            of("2", "a", json!({ "User": "", "Cmd": null, "Env": [] }))
        );
        assert_ne!(plain, of("1", "b", json!({})));
        assert_ne!(plain, of("1", "a", json!({ "Env": ["A=1"] })));
    }
}
