//! Settings of a node. Options override the environment, which overrides the file of `--config`.

#[cfg(test)]
mod page;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::builder::{BoolishValueParser, Resettable};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum, value_parser};
use quorun_cli::local::executor_parser;
use quorun_engine::limits::{HIGHEST, KEPT_MB, LEAST, LONGEST_S};
use quorun_model::{Executor, NodeId};
use quorun_sandbox::Options;
use quorun_sandbox::backend::Tools;
use quorun_text::document::text_of;

use crate::usage::of_clap;

/// Isolation of native sandboxes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NativeIsolation {
    /// Namespaces if they work on this host, and otherwise Landlock.
    Auto,
    /// User namespaces. Programs get their own file system, a loopback and terminals.
    Namespaces,
    /// Needs no user namespaces, but gives no loopback or terminals, and opens files more slowly.
    Landlock,
}

/// Policy for images that Docker does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PullPolicy {
    /// The operator provides all images
    Never,
    /// Missing images are pulled
    Missing,
}

/// All settings of a node. Each can be an option, a `QUORUN_…` variable in the environment, or a
/// key of the file.
#[derive(Args, Clone, Debug)]
pub struct Settings {
    /// This node's ID in --peers, starting at 1. IDs are never reused
    #[arg(long, value_name = "N")]
    pub id: Option<NodeId>,
    /// All nodes of the cluster, the same list on every node: 1=host:7000,2=host:7000,3=host:7000
    #[arg(long, value_name = "LIST")]
    pub peers: Option<String>,
    /// Form a new cluster as soon as a majority of the nodes in --peers have reported that they are
    /// empty
    ///
    /// By default, all nodes must respond. Jobs that an unreachable node still stores are not part
    /// of the new cluster.
    #[arg(long)]
    pub form_incomplete: bool,
    /// Join a running cluster through any of its nodes: http://host:8080,http://other:8080
    ///
    /// Needs --peer. The cluster assigns the ID. After that, the data directory determines where the
    /// node belongs.
    #[arg(long, value_name = "URLS")]
    pub join: Option<String>,
    /// CA certificate (PEM) for verifying the nodes of --join over HTTPS
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Only run jobs, without voting or storing the cluster's log and ledger; requires --join
    ///
    /// Use this for large or autoscaled pools of worker nodes. The node fetches the data that it needs
    /// from a member.
    #[arg(long)]
    pub executor_only: bool,
    /// Listen address of the HTTP API
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080")]
    pub http: SocketAddr,
    /// Listen address for the other nodes [default: this node's address in --peers]
    #[arg(long, value_name = "ADDR")]
    pub peer: Option<SocketAddr>,
    /// host:port at which the other nodes reach --peer; only with --join [default: --peer]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// host:port at which other hosts reach --http [default: derived from --http and --peers]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_http: Option<String>,
    /// Data directory. Each node needs its own
    #[arg(long, value_name = "DIR", default_value = "./data")]
    pub data: PathBuf,
    /// How jobs are executed
    #[arg(long, value_parser = executor_parser(), ignore_case = true, default_value = "docker")]
    pub executor: Executor,
    /// How --executor native keeps programs from the host
    #[arg(long, value_enum, ignore_case = true, default_value_t = NativeIsolation::Auto)]
    pub native_isolation: NativeIsolation,
    /// Further file or directory that programs may read and execute with --executor native;
    /// repeatable or comma-separated
    ///
    /// The system's directories and the usual toolchains on PATH are found without it.
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    pub native_read: Vec<PathBuf>,
    /// Number of jobs that this node executes at once, up to 1024 [default: number of cores, at
    /// least 2]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1024))]
    pub slots: Option<u32>,
    /// CPU cores to pin programs to, such as 2-5,8. Each core becomes one slot [default: no
    /// pinning]
    #[arg(long, value_name = "LIST")]
    pub cores: Option<crate::cores::Cores>,
    /// Label that jobs can require, such as gpu or memory=64g; repeatable or comma-separated
    #[arg(long, value_name = "NAME[=VALUE]", value_delimiter = ',')]
    pub label: Vec<String>,
    /// Number of nodes on this host
    ///
    /// They divide the defaults of --slots, --session-memory-mb, --session-image-cache-mb and --session-layer-cache-mb among them.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1024), default_value_t = 1)]
    pub machine_nodes: u32,
    /// File with languages, in the format of sandbox/image/languages.toml [default: the built-in
    /// languages]
    #[arg(long, value_name = "FILE")]
    pub languages: Option<PathBuf>,
    /// Whether to pull missing container images
    ///
    /// Quorun's own images, whose names begin with quorun/, are never pulled.
    #[arg(long, value_enum, ignore_case = true, default_value_t = PullPolicy::Missing)]
    pub pull: PullPolicy,
    /// Name of the cluster. Nodes with another name are rejected [default: quorun]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Clusters that share one address. List each node as NAME=URL, where NAME is its --cluster:
    /// a=http://a1:8080,a=http://a2:8080,b=http://b1:8080
    #[arg(long, value_name = "LIST")]
    pub federation: Option<String>,
    /// Time after which an unresponsive node is declared lost, in milliseconds
    #[arg(long, value_name = "MS", value_parser = value_parser!(u64).range(200..), default_value_t = 2000)]
    pub node_timeout_ms: u64,
    /// Time after which a learner replaces an unresponsive voter, in seconds
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(1..=LONGEST_S), default_value_t = 300)]
    pub replace_voter_s: u64,
    /// Raft heartbeat interval, in milliseconds [default: 75, at most half of --election-ms]
    #[arg(long, value_name = "MS")]
    pub heartbeat_ms: Option<u64>,
    /// Raft election timeout, in milliseconds
    ///
    /// An election starts after one to two times this long without a leader.
    #[arg(long, value_name = "MS", default_value_t = 150)]
    pub election_ms: u64,
    /// Number of log entries between two snapshots of the ledger
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    pub snapshot_after: u64,
    /// Interval at which removed data is erased from the ledger, the log and the cache of compiled programs, in seconds
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(1..=LONGEST_S), default_value_t = 1_800)]
    pub reclaim_interval_s: u64,
    /// Maximum rate at which the ledger and stored files are checked for damage, in MiB per second
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(1..=10_000), default_value_t = 8)]
    pub scrub_mb_per_s: u64,
    /// Pause between two checks of the ledger or of all stored files, in seconds
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(1..=LONGEST_S), default_value_t = 3_600)]
    pub scrub_pause_s: u64,
    /// Maximum number of jobs in one sandbox; 1 gives each job a new one [default: 1000]
    ///
    /// By default, sandboxes are also replaced after 100 jobs while the node is idle.
    #[arg(long, value_name = "N")]
    pub max_jobs_per_sandbox: Option<u32>,
    /// Start a new interpreter and compiler for each program
    ///
    /// By default, programs are forked from waiting interpreters, and a Java compiler keeps running.
    #[arg(long)]
    pub fresh_interpreters: bool,
    /// Maximum number of interactive jobs on this node that can release their slot while waiting
    /// for input
    ///
    /// Each keeps its sandbox, and counts once for every 512 MiB of its memory limit. With 0, every
    /// running program occupies a slot.
    #[arg(long, value_name = "N", default_value_t = 32)]
    pub max_prompts: u16,
    /// Number of live sessions on this node at which idle ones are parked [default: no limit]
    ///
    /// A parked session starts from its saved files and variables. 0 parks every session after its
    /// run.
    #[arg(long, value_name = "N")]
    pub live_sessions: Option<usize>,
    /// Total memory for the sessions on this node, in MiB [default: 3/4 of the host's]
    ///
    /// When it is exceeded, idle sessions are parked first, then the sessions of the owner that
    /// uses the most.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..1 << 40))]
    pub session_memory_mb: Option<u64>,
    /// Disk space that each session can write, in MiB; a session can request less [default: 4096]
    ///
    /// If this option is not set, a session can also request more: up to a quarter of the disk of
    /// --data, and at most 100 GiB.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=100 << 10))]
    pub session_disk_mb: Option<u64>,
    /// Maximum number of CPUs that a session can request [default: the host's]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=4096))]
    pub max_session_cpus: Option<u32>,
    /// Maximum memory that a session can request, in MiB [default: --max-memory-mb if set, else
    /// --session-memory-mb, at least 2048]
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(LEAST.memory_kb >> 10..=HIGHEST.memory_kb >> 10))]
    pub max_session_memory_mb: Option<u64>,
    /// Maximum number of processes and threads that a session can request [default: --max-processes
    /// if set, else 1024 for each CPU, at most 16384]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1 << 20))]
    pub max_session_processes: Option<u32>,
    /// Images that sessions may use besides those of the languages (comma-separated)
    ///
    /// A trailing * allows all images with that prefix.
    #[arg(long, value_name = "IMAGE", value_delimiter = ',')]
    pub session_images: Vec<String>,
    /// Cache size for images pulled for sessions, in MiB; the least recently used are removed first
    /// [default: 51200]
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(..1 << 40))]
    pub session_image_cache_mb: Option<u64>,
    /// Cache size for the layers from which forks and environments start on this node, in MiB; 0
    /// keeps only those that jobs are using [default: 20480]
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(..1 << 40))]
    pub session_layer_cache_mb: Option<u64>,
    /// Hosts that E2B sandboxes, MCP sessions and builds can access by default (comma-separated)
    ///
    /// --network-allow must allow each of them.
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub session_network: Vec<String>,
    /// Which sessions may run programs as root
    #[arg(long, value_name = "WHICH", value_enum, default_value = "tokens")]
    pub session_root: SessionRoot,
    /// Maximum number of sessions per owner (tenant)
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    pub sessions_per_owner: u64,
    /// Size of the cache of compiled programs, in MiB; 0 disables it
    ///
    /// It is the directory `artefacts` of the data directory, which can be removed at any time.
    #[arg(long, value_name = "MB", default_value_t = Options::ARTEFACT_BYTES >> 20)]
    pub artefact_cache_mb: u64,
    /// Container runtime for sandboxes, such as runsc [default: the engine's default]
    #[arg(long, value_name = "NAME")]
    pub runtime: Option<String>,
    /// Maximum size of all source files of a job, in KiB; up to 1024 [default: 512]
    ///
    /// The same limit applies separately to a checker.
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(1..=1024))]
    pub max_source_kb: Option<u64>,
    /// Maximum size of stdin, also for each test case, in KiB; up to 16384
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(..=16 << 10), default_value_t = 1024)]
    pub max_stdin_kb: u64,
    /// Maximum size of stdin and expected output of all test cases of a job, in KiB; up to 16384
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(..=16 << 10), default_value_t = 4096)]
    pub max_tests_kb: u64,
    /// Maximum CPU time that a job can request, in milliseconds; up to 24 hours
    #[arg(long, value_name = "MS", value_parser = value_parser!(u64).range(LEAST.cpu_ms..=HIGHEST.cpu_ms), default_value_t = 20_000)]
    pub max_cpu_ms: u64,
    /// Maximum wall-clock time that a job can request, in milliseconds; up to 24 hours
    #[arg(long, value_name = "MS", value_parser = value_parser!(u64).range(LEAST.wall_ms..=HIGHEST.wall_ms), default_value_t = 60_000)]
    pub max_wall_ms: u64,
    /// Maximum memory that a job can request, in MiB [default: 2048]
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(LEAST.memory_kb >> 10..=HIGHEST.memory_kb >> 10))]
    pub max_memory_mb: Option<u64>,
    /// Maximum number of processes and threads that a job can request; up to 1000 [default: 512]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(i64::from(LEAST.processes)..=i64::from(HIGHEST.processes)))]
    pub max_processes: Option<u32>,
    /// Maximum output that a job can keep of each stream, in KiB; up to 4096
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(LEAST.output_kb..=HIGHEST.output_kb), default_value_t = 4096)]
    pub max_output_kb: u64,
    /// Maximum number of open files that a process of a job can request
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(i64::from(LEAST.open_files)..=i64::from(HIGHEST.open_files)), default_value_t = 4096)]
    pub max_open_files: u32,
    /// Maximum size of a file that a job writes, in KiB
    ///
    /// A file is never larger than half of the job's memory.
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(LEAST.file_kb.unwrap_or(0)..=HIGHEST.file_kb.unwrap_or(u64::MAX)), default_value_t = 1 << 20)]
    pub max_file_kb: u64,
    /// Maximum stack of the main thread that a job can request, in KiB
    ///
    /// The stack is never larger than the job's memory.
    #[arg(long, value_name = "KB", value_parser = value_parser!(u64).range(LEAST.stack_kb..=HIGHEST.stack_kb), default_value_t = 1 << 20)]
    pub max_stack_kb: u64,
    /// Maximum number of queued jobs in the cluster. Further requests get HTTP 429. The leader's
    /// value applies
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub max_queue: u64,
    /// Maximum size of all queued jobs in the cluster, in MiB. Further requests get HTTP 429. The
    /// leader's value applies
    #[arg(long, value_name = "MB", default_value_t = 1024)]
    pub max_queue_mb: u64,
    /// Maximum number of submissions in a batch of Judge0's API; up to 1000
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=1000), default_value_t = 20)]
    pub judge0_max_batch: u16,
    /// Maximum number of open HTTP connections. Further requests get HTTP 503
    ///
    /// The process's limit of open files can lower it.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 10_000)]
    pub max_connections: u64,
    /// Maximum number of open HTTP connections from one address. Further requests get HTTP 429
    ///
    /// An IPv6 address counts as its /64 network.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 5000)]
    pub max_client_connections: u64,
    /// Maximum number of requests that wait for a job or follow one. Further requests get HTTP 503
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 8000)]
    pub max_waiting: u64,
    /// Maximum number of requests from one address that wait for a job or follow one. Further
    /// requests get HTTP 429
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 4000)]
    pub max_client_waiting: u64,
    /// Total memory for submissions and large responses, in MiB. Further requests get HTTP 503
    /// [default: 256]
    ///
    /// One address can use half of it, and then gets HTTP 429. Responses of 256 KiB or more can use
    /// an eighth.
    #[arg(long, value_name = "MB")]
    pub max_body_mb: Option<u64>,
    /// Idle timeout of HTTP connections, in seconds
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(1..=3600), default_value_t = 60)]
    pub idle_s: u64,
    /// Enable authentication with this TOML file, which lists the hash, name and role of each API
    /// token
    ///
    /// It is reloaded when it changes, and on SIGHUP.
    #[arg(long, value_name = "FILE")]
    pub tokens: Option<PathBuf>,
    /// Run without --tokens although other hosts can reach the node, or the cluster has had
    /// tokens. Anyone who can reach the node then has full access
    #[arg(long)]
    pub open: bool,
    /// Address at which a container engine publishes the HTTP port [default: the address of --http]
    ///
    /// Unless it is a loopback address, the node needs --tokens.
    #[arg(long, value_name = "IP")]
    pub publish: Option<String>,
    /// Serve /metrics without a token
    #[arg(long)]
    pub open_metrics: bool,
    /// Origins that may call the API from a browser (CORS):
    /// https://judge.example,https://other.example. "*" allows all origins, and requires --tokens
    #[arg(long, value_name = "LIST")]
    pub cors_origin: Option<String>,
    /// TLS for clients: certificate chain, PEM
    ///
    /// It is reloaded when it changes, and on SIGHUP.
    #[arg(long, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// TLS for clients: private key, PEM
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// Shared cluster secret file (at least 32 characters)
    ///
    /// A peer port beyond loopback needs it, or TLS between the nodes. If it has several lines, the node sends the first and accepts any of them.
    #[arg(long, value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Create --cluster-secret-file if it does not exist
    #[arg(long)]
    pub cluster_secret_create: bool,
    /// Also accept nodes without the secret, while it is introduced node by node
    #[arg(long)]
    pub cluster_secret_optional: bool,
    /// TLS between nodes: certificate of this node for the name quorun-node, PEM
    #[arg(long, value_name = "FILE")]
    pub peer_tls_cert: Option<PathBuf>,
    /// TLS between nodes: private key, PEM
    #[arg(long, value_name = "FILE")]
    pub peer_tls_key: Option<PathBuf>,
    /// TLS between nodes: CA of the cluster, PEM. Every certificate that it has signed belongs to a
    /// node
    #[arg(long, value_name = "FILE")]
    pub peer_tls_ca: Option<PathBuf>,
    /// Retention time of finished jobs, in seconds
    ///
    /// They are kept for at least 30 s, and with a callback for at least 3 hours. Their data stays
    /// in the log until the next snapshot.
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(..=LONGEST_S), default_value_t = 86_400)]
    pub retention_s: u64,
    /// Maximum size of all finished jobs, in MiB
    ///
    /// The owner and end user that hold the most lose their oldest first.
    /// Jobs with an undelivered callback are removed last, unless
    /// they take more than half.
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 1024)]
    pub retention_mb: u64,
    /// Maximum number of lasting records of submissions per owner
    ///
    /// Beyond it, the end user with the most records loses some.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 5_000_000)]
    pub submissions_per_owner: u64,
    /// Quota per owner for the programs in these records, in MiB
    ///
    /// Beyond it, the end user who holds the most loses programs. The scores stay.
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 4096)]
    pub programs_per_owner_mb: u64,
    /// Maximum size of a stored file, in MiB
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 1024)]
    pub max_stored_file_mb: u64,
    /// Storage quota per owner, for stored files and the last runs of its sessions, in MiB
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 10_240)]
    pub files_per_owner_mb: u64,
    /// Time for which a stored file is kept after its last use, in seconds
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(60..=LONGEST_S), default_value_t = 2_592_000)]
    pub file_retention_s: u64,
    /// Object storage for stored files: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX,
    /// or file:///DIRECTORY that all nodes share [default: the disks of the nodes]
    ///
    /// Set it on all nodes.
    #[arg(long, value_name = "URL")]
    pub file_store: Option<String>,
    /// Remove objects of --file-store that this cluster has never recorded, such as those of failed uploads
    ///
    /// After a restore, these include all files that are newer than the backup. Set it on all nodes.
    #[arg(long)]
    pub file_store_prune: bool,
    /// Size of the cache of stored files on this node, in MiB; only with --file-store or
    /// --executor-only
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 10_240)]
    pub file_cache_mb: u64,
    /// Time for which the nodes, or else --file-store, keep content that nothing needs, in seconds
    /// (only for tests)
    #[arg(long, hide = true, value_name = "S", value_parser = value_parser!(u64).range(1..), default_value_t = 600)]
    pub file_sweep_s: u64,
    /// Free disk space below which the node accepts and executes no jobs, in MiB; 0 disables the
    /// check
    #[arg(long, value_name = "MB", default_value_t = 256)]
    pub min_free_mb: u64,
    /// Allow webhooks (callbacks) to addresses that are not on the public internet
    ///
    /// Set it on all nodes, because the leader sends callbacks.
    #[arg(long)]
    pub callback_allow_private: bool,
    /// Additional CA certificates (PEM) for verifying webhook receivers
    ///
    /// Set it on all nodes, because the leader sends callbacks.
    #[arg(long, value_name = "FILE")]
    pub callback_ca_file: Option<PathBuf>,
    /// Allowlist of hosts to which jobs may request network access:
    /// pypi.org,*.example.com,host:8080 [default: none]
    ///
    /// A host without a port allows ports 80 and 443. Set it on all nodes.
    #[arg(long, value_name = "HOSTS")]
    pub network_allow: Option<String>,
    /// Private IP ranges that allowed hosts may resolve to: 10.1.0.0/16,::1 [default: none]
    ///
    /// Cloud metadata services are always blocked.
    #[arg(long, value_name = "ADDRESSES")]
    pub network_allow_private: Option<String>,
    /// TOML file with secret headers, by host, that the node adds to the outgoing requests of jobs
    ///
    /// Programs do not see them.
    #[arg(long, value_name = "FILE")]
    pub network_secrets: Option<PathBuf>,
    /// Package registries to cache: pip=https://index.example/simple,npm=https://registry.example
    ///
    /// `cargo=` takes a sparse index. A URL without a name adds another host that serves package
    /// files, such as an apt mirror. Jobs must still request access to these hosts.
    #[arg(long, value_name = "SOURCES")]
    pub package_cache: Option<String>,
    /// Maximum network traffic per job, sent and received, in MiB
    #[arg(long, value_name = "MB", value_parser = value_parser!(u64).range(KEPT_MB), default_value_t = 1024)]
    pub max_network_mb: u64,
    /// Pause after the first failed attempt of a callback, in milliseconds (only for tests)
    #[arg(long, hide = true, value_name = "MS", default_value_t = 5000)]
    pub callback_backoff_ms: u64,
    /// File with the free disk space, in MiB (only for tests)
    #[arg(long, hide = true, value_name = "FILE")]
    pub free_mb_file: Option<PathBuf>,
    /// Other addresses for peers, HOST:PORT=HOST:PORT,... (only for tests)
    #[arg(long, hide = true, value_name = "LIST")]
    pub dial_override: Option<String>,
    /// Log level: error, warn, info, debug, trace; or a filter such as info,quorun_sandbox=debug
    #[arg(long, value_name = "FILTER", default_value = "info")]
    pub log: String,
    /// Write the log as JSON, one object per line
    #[arg(long)]
    pub log_json: bool,
    /// File to which administrative calls are appended, one JSON object per line
    #[arg(long, value_name = "FILE")]
    pub audit_log: Option<PathBuf>,
    /// OpenTelemetry collector for traces of jobs, OTLP over HTTP: http://collector:4318
    #[arg(long, value_name = "URL")]
    pub otlp_url: Option<String>,
    /// File with headers for the collector, one in each line: Authorization: Bearer TOKEN
    #[arg(long, value_name = "FILE")]
    pub otlp_headers_file: Option<PathBuf>,
    /// Share of the submissions without a traceparent header that are traced, in percent
    #[arg(long, value_name = "PERCENT", value_parser = value_parser!(u8).range(..=100), default_value_t = 100)]
    pub trace_percent: u8,
    /// The file of `--config`.
    #[arg(skip)]
    pub config_file: Option<PathBuf>,
}

impl Settings {
    /// Returns where the tools of the node's programs come from.
    pub const fn tools(&self) -> Tools {
        quorun_sandbox::driver(self.executor).tools
    }

    /// Returns whether the node's sandboxes are containers of an engine.
    pub fn has_engine(&self) -> bool {
        self.tools() == Tools::Images
    }

    /// Returns the name of the cluster.
    pub fn cluster_name(&self) -> &str {
        self.cluster.as_deref().unwrap_or("quorun")
    }

    /// Reads the settings from a file, if there is one. Its keys are the long options, and the
    /// values have the same format as theirs.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, has an unknown key or an invalid value.
    pub fn of_file(file: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = file else {
            return Self::of_options(&[]);
        };
        let text = text_of(path).context("the configuration file")?;
        options_of(&text)
            .and_then(|options| Self::of_options(&options))
            .with_context(|| format!("the configuration file {}", path.display()))
    }

    /// Parses long options. All other settings have their defaults, whatever the environment says.
    fn of_options(options: &[String]) -> anyhow::Result<Self> {
        let command = Command::new("settings")
            .no_binary_name(true)
            .disable_help_flag(true);
        LayeredSettings::augment_args(command)
            .mut_args(|option| option.env(Resettable::Reset))
            .try_get_matches_from(options)
            .and_then(|matches| Self::from_arg_matches(&matches))
            .map_err(|error| of_clap(&error))
    }
}

/// Converts a configuration file to long options.
fn options_of(text: &str) -> anyhow::Result<Vec<String>> {
    let mut options = Vec::new();
    for (key, value) in toml::from_str::<toml::Table>(text)? {
        let value = match value {
            // An empty value counts as not set.
            toml::Value::String(text) if text.is_empty() => continue,
            toml::Value::String(text) => text,
            toml::Value::Array(_) | toml::Value::Table(_) => {
                bail!("{key} should be one value: a string, a number, true or false")
            }
            other => other.to_string(),
        };
        let option = key.to_ascii_lowercase().replace('_', "-");
        options.push(format!("--{option}={value}"));
    }
    Ok(options)
}

/// Settings combined from all sources.
#[derive(Clone, Debug)]
pub struct LayeredSettings(pub Settings);

/// The option that names the configuration file.
#[derive(Args, Debug)]
struct File {
    /// Configuration file in TOML. Its keys are the long option names, with underscores for hyphens
    #[arg(long, env = "QUORUN_CONFIG", value_name = "FILE.toml")]
    config: Option<PathBuf>,
}

impl FromArgMatches for LayeredSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let file = File::from_arg_matches(matches)?;
        let settings = Settings::of_file(file.config.as_deref())
            .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, format!("{error:#}")))?;
        let mut layered = Self(settings);
        layered.update_from_arg_matches(matches)?;
        layered.0.config_file = file.config;
        Ok(layered)
    }

    /// Changes only what an option or a variable sets.
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let mut given = matches.clone();
        for id in matches.ids().map(clap::Id::as_str) {
            if matches.value_source(id) == Some(ValueSource::DefaultValue) {
                let _ = given.try_clear_id(id);
            }
        }
        self.0.update_from_arg_matches_mut(&mut given)
    }
}

impl Args for LayeredSettings {
    fn augment_args(command: Command) -> Command {
        let settings = Settings::augment_args(Command::new("settings"));
        let settings = settings.get_arguments().cloned().map(with_variable);
        File::augment_args(command.args(settings))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Lets an environment variable set an option: `QUORUN_MAX_QUEUE` for `--max-queue`. A switch then
/// needs a value, which the option can omit.
fn with_variable(option: Arg) -> Arg {
    let name = option.get_id().as_str().to_ascii_uppercase();
    let option = option.env(format!("QUORUN_{name}"));
    if !matches!(option.get_action(), ArgAction::SetTrue) {
        return option;
    }
    option
        .action(ArgAction::Set)
        .num_args(0..=1)
        .default_value("false")
        .default_missing_value("true")
        .value_parser(BoolishValueParser::new())
        .value_name("BOOL")
}

#[cfg(test)]
impl Default for Settings {
    fn default() -> Self {
        Self::of_options(&[]).unwrap()
    }
}

/// Sessions whose programs may be root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SessionRoot {
    /// All sessions
    All,
    /// Sessions of admins and of tokens with `root = true`, or all sessions if authentication is
    /// disabled
    Tokens,
    /// No session
    None,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, clap::Parser)]
    #[command(no_binary_name = true)]
    struct Alone {
        #[command(flatten)]
        settings: LayeredSettings,
    }

    #[test]
    fn option_overrides_file_and_unknown_keys_fail() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quorun.toml");
        let merged = |text: &[u8]| {
            std::fs::write(&path, text).unwrap();
            let config = format!("--config={}", path.display());
            crate::usage::parse::<Alone>(["--id=1".into(), "--peers=1=a:1".into(), config.into()])
                .map(|alone| alone.settings.0)
                .map_err(|error| of_clap(&error))
        };
        let text = "\u{feff}id = 7\r\nslots = 3\r\nExecutor = \"Process\"\r\nopen = true\r\n";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes(), &wide] {
            let found = merged(saved).unwrap();
            assert_eq!((found.id, found.slots), (Some(1), Some(3)));
            assert_eq!(found.executor, Executor::Process);
            assert!(found.open);
        }
        for (text, words) in [
            (&b"slotz = 3"[..], "--slots"),
            (b"slots = \"many\"", "'many' for '--slots"),
            (b"slots = [3]", "slots should be one value"),
            (b"slots 3", "quorun.toml"),
            (b"cluster = \"k\xf6ln\"", "quorun.toml is not UTF-8"),
        ] {
            let error = format!("{:#}", merged(text).unwrap_err());
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn bounds_are_checked_and_documented() {
        let command = LayeredSettings::augment_args(Command::new("serve"));
        let mut documented = 0;
        for option in command.get_arguments() {
            let help = option.get_help().unwrap().to_string();
            let Some((_, bound)) = help.split_once("up to ") else {
                continue;
            };
            let bound = bound.split([' ', ',']).next().unwrap();
            let bound: u64 = match bound {
                "24" => 24 * 60 * 60 * 1000,
                number => number.parse().unwrap(),
            };
            let name = option.get_long().unwrap();
            let set = |value: u64| Settings::of_options(&[format!("--{name}={value}")]);
            set(bound).unwrap();
            let error = set(bound + 1).unwrap_err().to_string();
            assert!(error.contains(&format!("for '--{name}")), "{error}");
            assert!(error.contains(&format!("..={bound}")), "{error}");
            documented += 1;
        }
        assert_eq!(documented, 9);
        for wrong in [
            "--idle-s=0",
            "--max-memory-mb=15",
            "--max-open-files=3",
            "--max-file-kb=0",
        ] {
            Settings::of_options(&[wrong.to_owned()]).unwrap_err();
        }
    }
}
