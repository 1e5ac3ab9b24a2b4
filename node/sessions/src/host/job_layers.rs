//! Brings the build of an environment to this node, for the jobs that run in it.

use std::io;
use std::sync::Arc;

use quorun_engine::environments::BuildResult;
use quorun_engine::files;
use quorun_engine::session_host::NoLayer;
use quorun_engine::worker::NotRun;
use quorun_model::job::PinnedBuild;
use quorun_sandbox::JobFiles;
use quorun_sandbox::containers::{JobLayer, JobLayerSpec};
use quorun_sandbox::deadline::Step;

use super::{CONTAINER_LIMIT, Host};

impl Host {
    pub(super) async fn provide_job_layer(
        &self,
        owner: &str,
        build: &PinnedBuild,
        image: &str,
    ) -> Result<JobLayer, NoLayer> {
        let node = &self.0.node;
        if let Some(layer) = node.supply.known_job_layer(owner, build.result.hash) {
            return Ok(layer);
        }

        let downloaded = Box::pin(self.download_build(build)).await;
        let BuildResult {
            settings,
            checkpoint,
        } = downloaded.map_err(|error| match error {
            files::Error::NotFound(_) => NoLayer::Unusable(error.to_string()),
            _ => NoLayer::NotHere(NotRun::reading("the job's environment", &error)),
        })?;

        let spec = JobLayerSpec {
            owner: owner.to_owned(),
            build: build.result.hash,
            image: image.to_owned(),
            may_pull: node.may_pull,
            checkpoint,
            variables: settings.env,
            directory: settings.cwd,
            max_bytes: settings.limits.disk_mb.unwrap_or(node.disk_mb) << 20,
            files: JobFiles::new(Some(Arc::new(node.storage.clone())), None),
        };
        let _step = Step::begin(CONTAINER_LIMIT);
        node.supply
            .job_layer(spec)
            .await
            .map_err(|error| match error.kind() {
                io::ErrorKind::Unsupported => NoLayer::Unusable(error.to_string()),
                _ => NoLayer::NotHere(NotRun::Node(format!("the job's environment: {error}"))),
            })
    }

    async fn download_build(&self, build: &PinnedBuild) -> Result<BuildResult, files::Error> {
        let node = &self.0.node;
        for hash in [&[build.result.hash], &build.segments[..]].concat() {
            node.files.peek(None, hash).await?;
            node.storage.open(hash).await?;
        }
        BuildResult::read(&node.files, build.result).await
    }
}
