//! Volume from which every sandbox starts the warden.

use std::io::{self, Read};
use std::time::Duration;

use bollard::errors::Error as DockerError;
use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, DownloadFromContainerOptionsBuilder,
    UploadToContainerOptionsBuilder,
};
use bytes::Bytes;
use futures::TryStreamExt;

use super::removal::remove_container;
use super::{Docker, WARDEN_DIRECTORY};
use crate::{kernel, warden};

/// Time that another node has to fill the volume before its helper container is considered
/// abandoned.
const HELPER_TIMEOUT: Duration = Duration::from_secs(60);

const HELPER_PAUSE: Duration = Duration::from_millis(100);

pub(super) const WARDEN_NAME: &str = "quorun-warden";

/// Directory in the volume that only root can enter, and a mount point in it.
const PRIVATE_DIRECTORY: &str = "private";
pub(super) const PRIVATE_MOUNT_POINT: &str = "private/node";

impl Docker {
    /// Copies the warden into its volume unless it is already there.
    ///
    /// Several nodes may do this at the same time on one engine. The volume is accessed through a
    /// helper container that is created but never started. Container names are unique, so a fixed
    /// name serves as the lock for writing. Reading needs none, so a node that has died with the
    /// lock delays nobody once the volume is filled.
    pub(super) async fn fill_volume(
        &self,
        client: &bollard::Docker,
        image: &str,
        volume: Volume,
    ) -> Result<(), DockerError> {
        let mut filled = self.filled.lock().await;
        let filled = &mut filled[volume as usize];
        if *filled {
            return Ok(());
        }

        let body = self.describe_helper(image, volume);
        let created = client.create_container(None, body.clone());
        let reader = self.creations.measure(created).await?.id;
        *filled = holds_warden(client, &reader).await;
        self.remove_surely(client, &reader).await;
        if *filled {
            return Ok(());
        }

        let helper = self.create_writer(client, body).await?;
        let result = async {
            if !holds_warden(client, &helper).await {
                let options = UploadToContainerOptionsBuilder::default()
                    .path(WARDEN_DIRECTORY)
                    .build();
                let body = bollard::body_full(warden_archive(volume)?);
                client
                    .upload_to_container(&helper, Some(options), body)
                    .await?;
                tracing::info!(volume = volume.name(), "put the warden into its volume");
            }
            Ok(())
        }
        .await;
        self.remove_surely(client, &helper).await;
        *filled = result.is_ok();
        result
    }

    fn describe_helper(&self, image: &str, volume: Volume) -> ContainerCreateBody {
        ContainerCreateBody {
            image: Some(image.to_owned()),
            entrypoint: Some(vec![format!("{WARDEN_DIRECTORY}/{WARDEN_NAME}")]),
            network_disabled: Some(true),
            labels: Some(self.container_labels()),
            host_config: Some(HostConfig {
                network_mode: Some("none".into()),
                mounts: Some(vec![volume.mount(false)]),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        }
    }

    async fn create_writer(
        &self,
        client: &bollard::Docker,
        body: ContainerCreateBody,
    ) -> Result<String, DockerError> {
        let name = format!("quorun-warden-helper-{}", *warden::HASH);
        let mut waited = Duration::ZERO;
        loop {
            let options = CreateContainerOptionsBuilder::default().name(&name).build();
            match self
                .creations
                .measure(client.create_container(Some(options), body.clone()))
                .await
            {
                // Podman reports the conflict with status 500.
                Err(DockerError::DockerResponseServerError {
                    status_code,
                    message,
                }) if status_code == 409 || message.contains("already in use") => {
                    if waited >= HELPER_TIMEOUT {
                        tracing::warn!(name, "removing a helper that was left behind");
                        remove_container(client, &name).await;
                        waited = Duration::ZERO;
                    }
                    tokio::time::sleep(HELPER_PAUSE).await;
                    waited += HELPER_PAUSE;
                }
                result => return result.map(|created| created.id),
            }
        }
    }
}

/// A volume with the warden.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Volume {
    /// That of jobs, which can also hold their sockets.
    Jobs,
    /// That of sessions, which also has the kernel.
    Containers,
}

impl Volume {
    pub(super) fn name(self) -> String {
        let ending = if self == Self::Containers {
            "-sessions"
        } else {
            ""
        };
        format!("quorun-warden-{}{ending}", *warden::HASH)
    }

    pub(super) fn mount(self, read_only: bool) -> Mount {
        Mount {
            target: Some(WARDEN_DIRECTORY.into()),
            source: Some(self.name()),
            typ: Some(MountType::VOLUME),
            read_only: Some(read_only),
            volume_options: Some(MountVolumeOptions {
                no_copy: Some(true),
                ..MountVolumeOptions::default()
            }),
            ..Mount::default()
        }
    }
}

/// Returns the warden as a tar archive, the format in which the engine accepts files.
fn warden_archive(volume: Volume) -> io::Result<Bytes> {
    let mut archive = tar::Builder::new(Vec::new());
    if volume == Volume::Jobs {
        for directory in [PRIVATE_DIRECTORY, PRIVATE_MOUNT_POINT] {
            let mut header = tar::Header::new_gnu();
            header.set_size(0);
            header.set_mode(0o700);
            header.set_entry_type(tar::EntryType::Directory);
            archive.append_data(&mut header, directory, io::empty())?;
        }
    }
    // The warden comes last, so a volume that has it is complete.
    let kernel = kernel::beside_warden().filter(|_| volume == Volume::Containers);
    for (name, content) in kernel.chain([(WARDEN_NAME.to_owned(), *warden::PROGRAM)]) {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        header.set_entry_type(tar::EntryType::Regular);
        archive.append_data(&mut header, name, content)?;
    }
    archive.into_inner().map(Bytes::from)
}

/// Returns whether the volume holds exactly this node's version of the warden. The file is compared
/// in full, because a partly written one would break every sandbox.
async fn holds_warden(client: &bollard::Docker, helper: &str) -> bool {
    let path = format!("{WARDEN_DIRECTORY}/{WARDEN_NAME}");
    let options = DownloadFromContainerOptionsBuilder::default()
        .path(&path)
        .build();
    let archive: Result<Vec<Bytes>, _> = client
        .download_from_container(helper, Some(options))
        .try_collect()
        .await;
    let Ok(archive) = archive else { return false };
    let archive = archive.concat();
    let mut found = Vec::new();
    let read = tar::Archive::new(&archive[..])
        .entries()
        .and_then(|mut entries| entries.next().transpose())
        .and_then(|entry| entry.map_or(Ok(0), |mut entry| entry.read_to_end(&mut found)));
    read.is_ok() && found == *warden::PROGRAM
}
