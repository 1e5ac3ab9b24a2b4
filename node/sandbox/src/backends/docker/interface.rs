//! Docker as a [`Backend`] and an [`ImageStore`]. The other files of this directory do the work.

use std::collections::BTreeSet;
use std::io;

use async_trait::async_trait;
use futures::stream::BoxStream;
use quorun_metrics::Times;
use quorun_model::{Capabilities, Language};

use super::builds::build_of;
use super::{Docker, connection};
use crate::backend::{Backend, Declaration, Driver, Limiter, StartError, Tools, Variant};
use crate::image_store::{Build, ImageStore, NotShown, Parts, Progress};
use crate::options::Options;
use crate::types::{
    ContainerKey, ContainerSize, CreateError, Location, Presence, SandboxHandle, SandboxKey,
};

const CONTAINERS: Variant = Variant {
    setting: "--executor docker",
    capabilities: Capabilities::ALL,
};

pub(in crate::backends) const DRIVER: Driver = Driver {
    tools: Tools::Images,
    variants: &[CONTAINERS],
    examine: |_| {
        connection::check_settings()
            .map(|()| Vec::new())
            .map_err(std::io::Error::other)
    },
    open,
};

fn open(options: &Options) -> Result<Box<dyn Backend>, StartError> {
    let docker = Docker::new(
        &options.labels,
        options.cpus_per_sandbox,
        options.runtime.clone(),
        options.data_dir.clone(),
    );
    Ok(Box::new(docker.map_err(StartError::InvalidOptions)?))
}

#[async_trait]
impl Backend for Docker {
    fn declaration(&self) -> Declaration {
        let (limiter, capabilities) = if self.is_gvisor() {
            (Limiter::WardenWithinFirstSize, Capabilities::WITHOUT_LINKS)
        } else {
            (Limiter::Backend, CONTAINERS.capabilities)
        };
        Declaration {
            capabilities,
            runs_programs: true,
            has_sized_sandboxes: true,
            has_hooks: true,
            has_templates: true,
            can_lose_files: false,
            limiter,
        }
    }

    async fn presence(&self, language: &Language) -> Presence {
        self.image(&language.image).await
    }

    async fn create(
        &self,
        key: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        Self::create(self, key, session).await
    }

    async fn remove(&self, handle: SandboxHandle) {
        Self::remove(self, handle).await;
    }

    async fn remove_all(&self) {
        Self::remove_all(self).await;
    }

    fn image_store(&self) -> Option<&dyn ImageStore> {
        Some(self)
    }

    async fn check(&self) -> Result<(), String> {
        Self::check(self).await
    }

    fn creations(&self) -> Times {
        self.creations.times()
    }

    async fn resize(&self, id: &str, size: ContainerSize) -> Result<(), String> {
        Self::resize(self, id, size).await
    }

    async fn pin(&self, id: &str, cores: &str) -> Result<(), String> {
        Self::pin(self, id, cores).await
    }

    async fn was_out_of_memory(&self, id: &str) -> bool {
        Self::was_out_of_memory(self, id).await
    }

    async fn remove_orphans(&self) {
        Self::remove_orphans(self).await;
    }

    async fn remove_orphans_of(&self, node: u64, incarnation: u64) {
        Self::remove_orphans_of(self, node, incarnation).await;
    }

    fn has_leftovers(&self) -> bool {
        Self::has_leftovers(self)
    }

    async fn retry_removals(&self) {
        Self::retry_removals(self).await;
    }
}

#[async_trait]
impl ImageStore for Docker {
    async fn look_up(&self, name: &str) -> Result<Build, NotShown> {
        Ok(build_of(&Self::look_up(self, name).await?))
    }

    async fn locate(&self, name: &str) -> Location {
        Self::locate(self, name).await
    }

    async fn find_build(&self, reference: &str) -> Result<Option<Build>, String> {
        Self::find_build(self, reference).await
    }

    async fn digest_in_registry(&self, name: &str) -> Option<String> {
        Self::digest_in_registry(self, name).await
    }

    async fn pull(&self, name: &str, progress: Progress<'_>) -> Result<(), String> {
        Self::pull(self, name, progress).await
    }

    async fn variables(&self, id: &str) -> io::Result<Vec<String>> {
        let config = self.inspect_image(id).await?.config;
        Ok(config.and_then(|config| config.env).unwrap_or_default())
    }

    async fn configuration(&self, id: &str) -> io::Result<Vec<u8>> {
        let config = self.inspect_image(id).await?.config;
        Ok(serde_json::to_vec(&config.unwrap_or_default())?)
    }

    fn restores_from_layers(&self) -> bool {
        !self.is_gvisor()
    }

    async fn add_layer(
        &self,
        base: &str,
        size: u64,
        archive: BoxStream<'_, io::Result<Vec<u8>>>,
    ) -> io::Result<String> {
        Self::add_layer(self, base, size, archive).await
    }

    async fn layer_size(&self, name: &str) -> Option<u64> {
        Self::layer_size(self, name).await
    }

    async fn parts(&self, name: &str) -> Option<Parts> {
        self.image_parts(name).await
    }

    async fn hold(&self, build: &Build, reference: &str) {
        Self::hold(self, build, reference).await;
    }

    async fn hold_all(&self, references: &BTreeSet<String>) -> io::Result<()> {
        Self::hold_all(self, references).await
    }

    async fn release_except(&self, references: &BTreeSet<String>) -> io::Result<()> {
        Self::release_except(self, references).await
    }

    async fn remove_image(&self, name: &str) -> bool {
        Self::remove_image(self, name).await
    }

    async fn remove_with_holds(&self, name: &str) -> bool {
        Self::remove_with_holds(self, name).await
    }
}
