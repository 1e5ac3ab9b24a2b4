//! Configuration of a node's sandboxes.

use std::path::PathBuf;
use std::time::Duration;

use quorun_model::Executor;
use quorun_warden::protocol::native::Isolation;

/// Identity of the node that a sandbox belongs to. It is attached to containers as labels, so that
/// nodes that share an engine can tell their sandboxes apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels {
    /// Id of the cluster.
    pub cluster: String,
    /// Id of the node.
    pub node: u64,
    /// Incarnation of the node. It grows with every start.
    pub incarnation: u64,
}

/// Settings of a node's sandboxes, and of the judge that uses them.
#[derive(Clone, Debug)]
pub struct Options {
    /// Kind of the sandboxes.
    pub executor: Executor,
    /// Maximum number of jobs that run at the same time.
    pub slots: usize,
    /// The core of each slot, or none if sandboxes may use all. Only available in containers.
    pub cores: Vec<u32>,
    /// Identity of the node, for its sandboxes.
    pub labels: Labels,
    /// Data directory of the node. The process executor creates its sandboxes in it.
    pub data_dir: PathBuf,
    /// Maximum number of jobs that a sandbox serves. With 1, every job gets a fresh one. By
    /// default, a sandbox is replaced after [`RENEW_AFTER`](Self::RENEW_AFTER) jobs if the node is
    /// idle, and after [`MAX_JOBS_PER_SANDBOX`](Self::MAX_JOBS_PER_SANDBOX) in any case.
    pub max_jobs_per_sandbox: Option<u32>,
    /// Forks programs from a template interpreter in their sandbox, in languages that define one,
    /// and keeps a Java compiler running. Needs the hooks of the standard image.
    pub templates: bool,
    /// Size limit of the images that are pulled for sessions, in bytes.
    pub session_image_bytes: u64,
    /// Size of the layers from which sessions start, in bytes. With 0, there are none.
    pub session_layer_bytes: u64,
    /// Images and the memory of their sandboxes in KiB. One sandbox of each is always kept warm. At
    /// startup, one is created of the first image for every slot.
    pub images: Vec<(String, u64)>,
    /// Processors that a sandbox may use, or 0 for no limit.
    pub cpus_per_sandbox: f64,
    /// Size limit of the cache of compiled programs in the data directory, in bytes. 0 disables the
    /// cache.
    pub artefact_bytes: u64,
    /// Time after its last use at which a compiled program leaves that cache.
    pub artefacts_kept_for: Duration,
    /// Container runtime of the sandboxes, or `None` for the engine's default.
    pub runtime: Option<String>,
    /// Maximum number of sandboxes that are created in advance at the same time.
    pub makers: usize,
    /// Files and directories that native programs may read besides the toolchains that are found.
    pub native_read: Vec<PathBuf>,
    /// Isolation of native sandboxes, or `None` for the first one whose guards hold.
    pub native_isolation: Option<Isolation>,
    /// The node's secrets and settings. Native programs cannot read them, wherever they are.
    pub private_paths: Vec<PathBuf>,
}

impl Options {
    /// Number of jobs after which a sandbox is replaced in any case, by default.
    pub const MAX_JOBS_PER_SANDBOX: u32 = 1000;
    /// Number of jobs after which a sandbox is replaced while the node is idle, by default.
    pub const RENEW_AFTER: u32 = 100;
    /// Default of [`artefact_bytes`](Self::artefact_bytes).
    pub const ARTEFACT_BYTES: u64 = 256 << 20;
    /// Default of [`makers`](Self::makers). A larger number does not make any sandbox ready sooner.
    pub const MAKERS: usize = 4;

    /// Returns whether the name of a container runtime stands for gVisor.
    #[must_use]
    pub fn is_gvisor(runtime: &str) -> bool {
        runtime.contains("runsc") || runtime.contains("gvisor")
    }

    /// Returns the default settings of a node.
    #[must_use]
    pub fn new(executor: Executor, slots: usize, labels: Labels, data_dir: PathBuf) -> Self {
        Self {
            executor,
            slots,
            cores: Vec::new(),
            labels,
            data_dir,
            max_jobs_per_sandbox: None,
            templates: true,
            session_image_bytes: u64::MAX,
            session_layer_bytes: 0,
            images: Vec::new(),
            cpus_per_sandbox: 1.0,
            artefact_bytes: Self::ARTEFACT_BYTES,
            artefacts_kept_for: Duration::from_mins(30),
            runtime: None,
            makers: Self::MAKERS,
            native_read: Vec::new(),
            native_isolation: None,
            private_paths: Vec::new(),
        }
    }
}
