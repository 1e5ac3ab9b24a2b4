//! The engine's interface to the crate `quorun-sessions`, which is above it.

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quorun_judge::{JobStreams, Task};
use quorun_model::job::PinnedBuild;
use quorun_model::{JobResult, JobSpec};
use quorun_proto::v1::MachineBytes;
use quorun_sandbox::containers::JobLayer;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::files;
use crate::worker::NotRun;

/// Reason why a job does not get the files of its environment.
pub enum NoLayer {
    /// A further attempt would fail in the same way.
    Unusable(String),
    /// Another node may provide them, or this one later.
    NotHere(NotRun),
}

/// The containers of the sessions that are live on this node.
pub trait SessionHost: Send + Sync {
    /// Gives a run that a released version has stored today's form. Other jobs stay as they are.
    fn convert_released<'a>(
        &'a self,
        spec: &'a mut JobSpec,
    ) -> BoxFuture<'a, Result<(), files::Error>>;

    /// Returns the name of the image of a session's container.
    fn image_of(&self, session: Uuid) -> Option<String>;

    /// Carries out a run in the container of its session.
    fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>>;

    /// Returns the layer with which an owner's jobs run in a build. `image` is this node's name for the
    /// image of the build.
    fn job_layer<'a>(
        &'a self,
        owner: &'a str,
        build: &'a PinnedBuild,
        image: &'a str,
    ) -> BoxFuture<'a, Result<JobLayer, NoLayer>>;

    /// Answers another node's request to a container.
    fn serve_peer(
        &self,
        request: tonic::Streaming<MachineBytes>,
    ) -> BoxStream<'static, MachineBytes>;
}
