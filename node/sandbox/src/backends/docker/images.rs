//! Images of the container engine.

use std::collections::HashMap;
use std::time::Duration;

use bollard::auth::DockerCredentials;
use bollard::errors::Error as DockerError;
use bollard::models::{ImageInspect, ImageSummary};
use bollard::query_parameters::{
    CreateImageOptionsBuilder, InspectImageOptions, ListContainersOptionsBuilder,
    ListImagesOptions, RemoveImageOptions,
};
use futures::StreamExt;

use super::builds::build_of;
use super::connection::config_directory;
use super::{Docker, credentials, default_if_refused, describe};
use crate::image_store::NotShown;
use crate::own_images;
use crate::types::{Image, Location, Presence};

/// Label of a running container that a script keeps while it builds or pulls the image named in it.
const LABEL_COMING: &str = "quorun.coming";

const MAX_RETRIES: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Repeats a request that has failed because another image was removed meanwhile. To list or remove
/// images, the containerd store reads the manifests of all of them, and fails if one has vanished.
async fn despite_removals<T, F>(request: impl Fn() -> F) -> Result<T, DockerError>
where
    F: Future<Output = Result<T, DockerError>>,
{
    for _ in 0..MAX_RETRIES {
        match request().await {
            // The status is the same as for an unknown image.
            Err(DockerError::DockerResponseServerError { message, .. })
                if message.contains("NotFound: ") || message.ends_with(": not found") =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            response => return response,
        }
    }
    request().await
}

impl Docker {
    /// Lists the engine's images.
    pub(super) async fn list_images(
        &self,
        options: Option<ListImagesOptions>,
    ) -> Result<Vec<ImageSummary>, DockerError> {
        let client = self.client().await?;
        despite_removals(|| client.list_images(options.clone())).await
    }

    /// Removes an image, and returns whether it is gone. The engine keeps one that a container uses.
    pub(super) async fn remove_image(&self, name: &str) -> bool {
        let removed = async {
            let client = self.client().await?;
            despite_removals(|| client.remove_image(name, None::<RemoveImageOptions>, None)).await
        };
        matches!(
            removed.await,
            Ok(_)
                | Err(DockerError::DockerResponseServerError {
                    status_code: 404,
                    ..
                })
        )
    }

    /// Returns whether the engine has an image.
    pub(super) async fn image(&self, name: &str) -> Presence {
        match self.look_up(name).await {
            Ok(found) => Presence::Present(Image {
                id: build_of(&found).content_id,
                engine_id: found.id,
                digest: digest_of(name, &found.repo_digests.unwrap_or_default()),
            }),
            Err(NotShown::Missing(reason)) => Presence::Missing(reason),
            Err(NotShown::Unknown(reason)) => Presence::Unknown(reason),
        }
    }

    /// Returns the engine's description of an image.
    pub(super) async fn look_up(&self, name: &str) -> Result<ImageInspect, NotShown> {
        let asked = async {
            let client = self.client().await?;
            client
                .inspect_image(name, None::<InspectImageOptions>)
                .await
        };
        Err(match self.ask(Box::pin(asked)).await {
            Ok(Ok(found)) => return Ok(found),
            // The image was not found, or its name is invalid.
            Ok(Err(DockerError::DockerResponseServerError {
                status_code: 400 | 404,
                message,
            })) => NotShown::Missing(match own_images::is_own(name) {
                true => own_images::missing(name),
                false => message,
            }),
            Ok(Err(DockerError::DockerResponseServerError { message, .. })) => {
                NotShown::Unknown(message)
            }
            Ok(Err(error)) => NotShown::Unknown(describe(&error)),
            Err(reason) => NotShown::Unknown(reason),
        })
    }

    /// Looks for an image, and for what can replace it.
    pub(super) async fn locate(&self, name: &str) -> Location {
        let mut absence = match self.image_or_successor(name).await {
            Location::Missing(absence) => absence,
            found => return found,
        };
        absence.is_coming = match self.is_coming(&own_images::current(name)).await {
            Ok(is_coming) => is_coming,
            Err(reason) => return Location::Unknown(reason),
        };
        // The image may have arrived, and its script ended, between the two requests.
        if !absence.is_coming
            && let found @ Location::Here { .. } = self.image_or_successor(name).await
        {
            return found;
        }
        if let Some(base) = own_images::base_of(name) {
            match self.image(&base).await {
                Presence::Present(image) => absence.base = Some((base, image)),
                Presence::Missing(_) => {}
                Presence::Unknown(reason) => return Location::Unknown(reason),
            }
        }
        Location::Missing(absence)
    }

    async fn image_or_successor(&self, name: &str) -> Location {
        let found = self.image(name).await;
        match (&found, own_images::successor(name)) {
            (Presence::Missing(_), Some(successor)) => self.image(&successor).await.of(successor),
            _ => found.of(name.to_owned()),
        }
    }

    /// Returns whether a script is building or pulling an image.
    async fn is_coming(&self, name: &str) -> Result<bool, String> {
        let filters = HashMap::from([("label", vec![format!("{LABEL_COMING}={name}")])]);
        let options = ListContainersOptionsBuilder::default().filters(&filters);
        let asked = async {
            let client = self.client().await?;
            default_if_refused(client.list_containers(Some(options.build())).await)
        };
        match self.ask(Box::pin(asked)).await? {
            Ok(running) => Ok(!running.is_empty()),
            Err(error) => Err(describe(&error)),
        }
    }

    /// Looks an image up in its registry and returns its name with the digest
    /// (`repository@digest`).
    pub(super) async fn digest_in_registry(&self, name: &str) -> Option<String> {
        if own_images::is_own(name) {
            return None;
        }
        let client = self.client().await.ok()?;
        let login = login_for(name).await.unwrap_or_default();
        let found = client.inspect_registry_image(name, login).await.ok()?;
        let digest = found.descriptor.digest?;
        Some(format!("{}@{digest}", repository(name)))
    }

    /// Pulls an image.
    pub(super) async fn pull(
        &self,
        name: &str,
        progress: impl Fn(String) + Send,
    ) -> Result<(), String> {
        if own_images::is_own(name) {
            return Err(own_images::missing(name));
        }
        let client = self.client().await.map_err(|error| describe(&error))?;
        let mut options = CreateImageOptionsBuilder::default().from_image(name);
        if repository(name) == name {
            // Without a tag the engine would pull all tags of the repository.
            options = options.tag("latest");
        }
        // A public image needs none, so their failure matters only if the pull fails too.
        let login = login_for(name).await;
        let note = login.as_ref().err().map(|reason| format!("; {reason}"));
        let pulled = client.create_image(Some(options.build()), None, login.unwrap_or_default());
        tokio::pin!(pulled);
        while let Some(step) = pulled.next().await {
            let step = step.map_err(|error| match error {
                DockerError::DockerResponseServerError { message, .. } => message,
                DockerError::DockerStreamError { error } => error,
                other => describe(&other),
            });
            let step = step.map_err(|reason| reason + note.as_deref().unwrap_or_default())?;
            let Some(status) = step.status else { continue };
            let part = step.id.map(|id| format!("{id}: ")).unwrap_or_default();
            let far = step.progress_detail.and_then(|detail| {
                let (current, total) = (detail.current?, detail.total?);
                Some(format!(" {} of {} MiB", current >> 20, total >> 20))
            });
            progress(format!("{part}{status}{}", far.unwrap_or_default()));
        }
        Ok(())
    }
}

/// Returns the operator's credentials for the registry of an image.
async fn login_for(image: &str) -> Result<Option<DockerCredentials>, String> {
    match config_directory() {
        Some(config) => credentials::find(&config, image).await,
        None => Ok(None),
    }
}

/// Returns the part of an image's name before its tag and digest.
pub(super) fn repository(name: &str) -> &str {
    let name = name.split('@').next().unwrap_or(name);
    let last = name.rfind('/').map_or(0, |slash| slash + 1);
    match name[last..].find(':') {
        Some(colon) => &name[..last + colon],
        None => name,
    }
}

/// Returns the name with digest that belongs to the repository of `name`. An image may have one for
/// each of several repositories.
fn digest_of(name: &str, digests: &[String]) -> Option<String> {
    let wanted = familiar(repository(name));
    digests
        .iter()
        .find(|digest| familiar(repository(digest)) == wanted)
        .cloned()
}

/// Returns a repository's name in its short form, without the default registry.
pub(super) fn familiar(repository: &str) -> &str {
    let rest = repository.strip_prefix("docker.io/").unwrap_or(repository);
    rest.strip_prefix("library/").unwrap_or(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_omits_tag_and_digest() {
        for (name, expected) in [
            ("python", "python"),
            ("python:3.13", "python"),
            ("host:5000/a/b", "host:5000/a/b"),
            ("host:5000/a/b:1", "host:5000/a/b"),
            ("a/b:1@sha256:00", "a/b"),
            ("a@sha256:00", "a"),
        ] {
            assert_eq!(repository(name), expected);
        }
    }

    #[test]
    fn image_is_pinned_by_digest_of_its_repository() {
        let digests = ["other@sha256:1", "docker.io/library/python@sha256:2"].map(str::to_owned);
        assert_eq!(
            digest_of("python:3", &digests).as_deref(),
            Some("docker.io/library/python@sha256:2")
        );
        assert_eq!(digest_of("mine/python:3", &digests), None);
        assert_eq!(digest_of("python", &[]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_requests_that_met_a_removal_are_repeated() {
        for (message, expected) in [
            (
                "NotFound: content digest sha256:1: not found",
                MAX_RETRIES + 1,
            ),
            ("No such image: a:1", 1),
        ] {
            let requests = std::cell::Cell::new(0);
            let response = despite_removals(|| async {
                requests.set(requests.get() + 1);
                Err::<(), _>(DockerError::DockerResponseServerError {
                    status_code: 404,
                    message: message.to_owned(),
                })
            });
            assert!(response.await.is_err());
            assert_eq!(requests.get(), expected);
        }
    }
}
