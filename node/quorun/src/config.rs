//! Configuration of a node: the settings with their defaults, checked as a whole.

pub mod access;
mod executor;
mod labels;
mod limits;
mod network;
mod peers;
pub mod sessions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use quorun_client::tls::{self, CaFile, Servers};
use quorun_consensus::{ClusterId, Member, PeerAccess};
use quorun_engine::admission::Bounds;
use quorun_engine::files::{FileLimits, Objects};
use quorun_engine::languages;
use quorun_engine::languages::images::Pulls;
use quorun_engine::limits::{Ceilings, split_host_port};
use quorun_engine::traces::Collector;
use quorun_http::access::config::Access;
use quorun_http::federation::Federation;
use quorun_model::{Labels, Language, NodeId};
use quorun_sandbox::Options;
use rustls::RootCertStore;

use self::labels::labels;
use self::limits::{bounds, ceilings, file_limits, objects};
use self::peers::{PeerSettings, advertised_http, parse_dial};
use crate::join::{Members, NodeIdentity};
use crate::settings::{PullPolicy, Settings};

/// Complete and checked configuration of a node: its settings, and what follows from them.
#[derive(Clone, Debug)]
pub struct Config {
    /// The settings as they were given. For settings with a field below, that field applies.
    pub settings: Settings,
    /// Id of this node, or 0 until a joining node has received its id.
    pub id: NodeId,
    /// List of peers in canonical form, the same on every node. Empty for a node that joins.
    pub peers: String,
    /// Nodes of the list.
    pub members: BTreeMap<NodeId, Member>,
    /// Members, for a node that joins.
    pub join: Members,
    /// Id of the cluster. It is derived from the cluster's name and the list. A node that joins
    /// receives it from the cluster.
    pub cluster: ClusterId,
    /// Id derived from the list, if this node joins another cluster although it has a list.
    pub listed: Option<ClusterId>,
    /// Listen address for the other nodes.
    pub peer: SocketAddr,
    /// Address at which the other nodes reach the peer port.
    pub advertise_peer: String,
    /// Address at which other hosts reach the HTTP port.
    pub advertise_http: String,
    /// Number of jobs that this node executes at once.
    pub slots: u32,
    /// Labels of this node.
    pub labels: Labels,
    /// Languages from the configured file, or the built-in ones.
    pub languages: Vec<Language>,
    /// Languages of the extra images. None if the node has a language file.
    pub extra_languages: Vec<Language>,
    /// Languages whose missing images are pulled.
    pub pulls: Pulls,
    /// Raft heartbeat interval.
    pub heartbeat: Duration,
    /// Maximum values for submissions.
    pub ceilings: Ceilings,
    /// Bounds on stored files.
    pub file_limits: FileLimits,
    /// Object storage for stored files.
    pub objects: Option<Objects>,
    /// Bounds of admission control.
    pub bounds: Bounds,
    /// Access rules of the HTTP port.
    pub access: Access,
    /// Credentials by which nodes authenticate each other.
    pub peer_access: PeerAccess,
    /// Trusted CAs for receivers of callbacks.
    pub callback_roots: Arc<RootCertStore>,
    /// Hosts that jobs may reach.
    pub network: Arc<quorun_engine::network::Rules>,
    /// Clusters that share an address with this one.
    pub federation: Option<Arc<Federation>>,
    /// Client of the collector of traces.
    pub collector: Option<Collector>,
    /// Peer addresses to replace when dialling, for tests.
    pub dial: BTreeMap<String, String>,
}

fn callback_roots(settings: &Settings) -> anyhow::Result<RootCertStore> {
    let (option, path) = ("--callback-ca-file", settings.callback_ca_file.as_deref());
    tls::roots(Servers::Public, path.map(|path| CaFile { option, path }))
}

impl Config {
    /// Returns the time without a report after which a node is lost.
    pub const fn node_timeout(&self) -> Duration {
        Duration::from_millis(self.settings.node_timeout_ms)
    }

    /// Checks the settings as a whole and fills in the defaults that depend on others.
    ///
    /// # Errors
    /// Returns an error of one line about the first setting that is missing or invalid.
    pub fn new(mut settings: Settings) -> anyhow::Result<Self> {
        // Scripts pass an empty name for Docker's default.
        settings.runtime = settings.runtime.filter(|name| !name.is_empty());
        ensure!(
            settings.runtime.is_none() || settings.has_engine(),
            "--runtime is for --executor docker; the {} executor has none",
            settings.executor.name()
        );
        ensure!(
            settings.otlp_headers_file.is_none() || settings.otlp_url.is_some(),
            "--otlp-headers-file needs --otlp-url"
        );
        let peer_settings = PeerSettings::new(&settings)?;
        let (own_host, _) = split_host_port(&peer_settings.advertise_peer)?;
        let own_host = own_host.to_owned();
        let pinned = settings
            .cores
            .as_ref()
            .map(|cores| cores.slots(settings.slots, settings.executor))
            .transpose()?;
        ensure!(
            pinned.is_none() || !settings.runtime.as_deref().is_some_and(Options::is_gvisor),
            "--cores cannot be combined with gVisor, which does not move a running sandbox to another core"
        );
        let slots = pinned.or(settings.slots).unwrap_or_else(|| {
            let cores = std::thread::available_parallelism().map_or(2, usize::from);
            let cores = u32::try_from(cores).unwrap_or(u32::MAX);
            default_slots(cores, settings.machine_nodes, settings.id.unwrap_or(1)).min(1024)
        });
        let election = settings.election_ms;
        let heartbeat = settings.heartbeat_ms.unwrap_or(75.min(election / 2));
        ensure!(
            heartbeat >= 10 && election / 2 >= heartbeat,
            "--election-ms {election} must be at least twice --heartbeat-ms {heartbeat}, which must be at least 10"
        );
        let ceilings = ceilings(&settings);
        let federation = settings
            .federation
            .as_deref()
            .map(|list| Federation::parse(list, settings.cluster_name()));
        let pulls = settings.pull == PullPolicy::Missing;
        Ok(Self {
            id: peer_settings.id,
            cluster: peer_settings.cluster,
            listed: None,
            peers: peer_settings.peers,
            members: peer_settings.members,
            join: Members {
                urls: peer_settings.join,
                ca_file: settings.ca_file.clone(),
            },
            peer: peer_settings.peer,
            advertise_peer: peer_settings.advertise_peer,
            advertise_http: advertised_http(&settings, &own_host)?,
            slots,
            labels: labels(
                &settings.label,
                settings.executor,
                settings.runtime.as_deref(),
            )?,
            pulls: Pulls {
                of_ledger: pulls,
                of_file: pulls && settings.languages.is_some(),
            },
            languages: languages::load(settings.languages.as_deref(), &ceilings.limits)?,
            extra_languages: match settings.languages {
                Some(_) => Vec::new(),
                None => languages::extra(&ceilings.limits)?,
            },
            heartbeat: Duration::from_millis(heartbeat),
            bounds: bounds(&settings, ceilings.largest_json())?,
            ceilings,
            file_limits: file_limits(&settings),
            objects: objects(&settings)?,
            access: access::clients(&settings)?,
            peer_access: access::peers(&settings)?,
            callback_roots: Arc::new(callback_roots(&settings)?),
            network: Arc::new(self::network::rules(&settings)?),
            federation: federation
                .transpose()
                .context("--federation")?
                .map(Arc::new),
            collector: settings
                .otlp_url
                .as_deref()
                .map(|url| Collector::new(url, settings.otlp_headers_file.as_deref()))
                .transpose()?,
            dial: parse_dial(settings.dial_override.as_deref().unwrap_or_default())?,
            settings,
        })
    }

    /// Returns the options of this node's executor.
    pub fn sandbox_options(&self, labels: quorun_sandbox::Labels) -> Options {
        let settings = &self.settings;
        let slots = self.slots as usize;
        let mut options = Options::new(settings.executor, slots, labels, settings.data.clone());
        options.max_jobs_per_sandbox = settings.max_jobs_per_sandbox.map(|jobs| jobs.max(1));
        options.cores = settings.cores.clone().unwrap_or_default().0;
        options.templates = !settings.fresh_interpreters;
        options.session_image_bytes = sessions::image_cache_mb(settings) << 20;
        options.session_layer_bytes = sessions::layer_cache_mb(settings) << 20;
        options.artefact_bytes = settings.artefact_cache_mb.saturating_mul(1 << 20);
        options.artefacts_kept_for = Duration::from_secs(settings.reclaim_interval_s);
        options.runtime.clone_from(&settings.runtime);
        options.native_read.clone_from(&settings.native_read);
        options.native_isolation = executor::isolation(settings.native_isolation);
        options.private_paths = executor::private_paths(settings);

        // Languages with the same image and memory size share sandboxes. The first ones in the file
        // get sandboxes first.
        for language in &self.languages {
            let sandbox = (language.image.clone(), language.limits.memory_kb);
            if !options.images.contains(&sandbox) {
                options.images.push(sandbox);
            }
        }
        options
    }

    /// Applies the place that a cluster has given to a joining node. The node's list of peers no
    /// longer matters.
    pub fn settle(&mut self, identity: NodeIdentity) {
        self.listed = (!self.peers.is_empty()).then_some(self.cluster);
        self.id = identity.id;
        self.cluster = identity.cluster;
        self.peers.clear();
        self.members.clear();
    }
}

/// Returns this node's share of the host's cores. The first nodes get the remainder.
fn default_slots(cores: u32, machine_nodes: u32, id: NodeId) -> u32 {
    if machine_nodes == 1 {
        return cores.max(2);
    }
    let place = id.saturating_sub(1) % NodeId::from(machine_nodes);
    let is_larger = place < NodeId::from(cores % machine_nodes);
    (cores / machine_nodes + u32::from(is_larger)).max(1)
}

#[cfg(test)]
mod tests {
    use quorun_model::Executor;

    use super::*;

    fn settings(id: NodeId, peers: &str) -> Settings {
        Settings {
            id: Some(id),
            peers: Some(peers.to_owned()),
            ..Settings::default()
        }
    }

    fn error(settings: Settings) -> String {
        format!("{:#}", Config::new(settings).unwrap_err())
    }

    #[test]
    fn cluster_id_ignores_peer_order() {
        let a = Config::new(settings(1, "1=a:7000, 2=b:7000")).unwrap();
        let b = Config::new(settings(2, "2=b:7000,1=a:7000")).unwrap();
        assert_eq!(a.cluster, b.cluster);
        let c = Config::new(settings(2, "2=b:7000,1=a:7001")).unwrap();
        assert_ne!(a.cluster, c.cluster);
    }

    #[test]
    fn invalid_peer_list_error_is_one_line() {
        assert!(error(settings(3, "1=a:1,2=b:2")).contains("--id 3 is not in --peers"));
        assert!(error(settings(1, "1=a:1,1=b:2")).contains("node 1 is given twice"));
        assert!(error(settings(1, "1=a:1,2=a:1")).contains("same address a:1"));
        assert!(error(settings(1, "a:1")).contains("should be ID=HOST:PORT"));
        assert!(error(settings(1, "1=a")).contains("should be HOST:PORT"));
        assert!(error(settings(1, "0=a:1")).contains("number from 1"));
        assert!(error(settings(1, "1=a:99999")).contains("no port number"));
        assert!(error(Settings::default()).contains("--id is missing"));
        let executor = Settings {
            executor_only: true,
            ..settings(1, "1=a:1")
        };
        assert!(error(executor).contains("--executor-only needs --join"));
    }

    #[test]
    fn joining_node_needs_no_peers() {
        let joining = || Settings {
            join: Some("http://a:8080, http://b:8080".to_owned()),
            peer: Some("10.0.0.4:7000".parse().unwrap()),
            ..Settings::default()
        };
        let config = Config::new(joining()).unwrap();
        assert_eq!(config.join.urls, ["http://a:8080", "http://b:8080"]);
        assert_eq!(config.advertise_peer, "10.0.0.4:7000");
        assert!(config.members.is_empty());
        for (wrong, words) in [
            (
                Settings {
                    id: Some(4),
                    ..joining()
                },
                "--id and --join",
            ),
            (
                Settings {
                    peers: Some("1=a:1".to_owned()),
                    ..joining()
                },
                "--peers and --join",
            ),
            (
                Settings {
                    join: Some(" ,".to_owned()),
                    ..joining()
                },
                "--join is empty",
            ),
            (
                Settings {
                    join: Some("a:8080".to_owned()),
                    ..joining()
                },
                "http://host1:8080",
            ),
            (
                Settings {
                    peer: None,
                    ..joining()
                },
                "--peer is missing",
            ),
            (
                Settings {
                    peer: Some("0.0.0.0:7000".parse().unwrap()),
                    ..joining()
                },
                "--advertise-peer is missing",
            ),
        ] {
            let error = error(wrong);
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn runtime_requires_containers() {
        let with = |runtime: &str, executor| Settings {
            runtime: Some(runtime.to_owned()),
            executor,
            ..settings(1, "1=a:1")
        };
        let config = Config::new(with("runsc", Executor::Docker)).unwrap();
        assert_eq!(config.settings.runtime.as_deref(), Some("runsc"));
        assert!(config.labels.contains_key("gvisor"));
        assert_eq!(config.labels["quorun/executor"], "docker");
        let config = Config::new(with("", Executor::Process)).unwrap();
        assert_eq!(config.settings.runtime, None);
        assert!(error(with("runsc", Executor::Process)).contains("--executor docker"));
    }

    #[test]
    fn addresses_default_to_peer_list() {
        let config = Config::new(settings(1, "1=127.0.0.1:7001")).unwrap();
        assert_eq!(config.peer, "127.0.0.1:7001".parse().unwrap());
        assert_eq!(config.advertise_http, "127.0.0.1:8080");
        let mut named = settings(1, "1=node1:7000");
        named.http = "0.0.0.0:8080".parse().unwrap();
        named.open = true;
        let config = Config::new(named).unwrap();
        assert_eq!(config.peer, "0.0.0.0:7000".parse().unwrap());
        assert_eq!(config.advertise_http, "node1:8080");
    }

    #[test]
    fn defaults_depend_on_other_settings() {
        let with = |change: &dyn Fn(&mut Settings)| {
            let mut settings = settings(1, "1=a:1");
            change(&mut settings);
            Config::new(settings).unwrap()
        };
        // As the help says.
        let config = with(&|_| ());
        assert_eq!(config.heartbeat, Duration::from_millis(75));
        assert_eq!(config.ceilings.source_bytes, 512 << 10);
        assert_eq!(config.bounds.body_bytes, 256 << 20);
        assert_eq!(
            config.cluster,
            with(&|s| s.cluster = Some("quorun".to_owned())).cluster
        );

        let config = with(&|s| s.election_ms = 100);
        assert_eq!(config.heartbeat, Duration::from_millis(50));
        let config = with(&|s| s.max_body_mb = Some(32));
        assert_eq!(config.ceilings.source_bytes, 128 << 10);
        let config = with(&|s| s.max_tests_kb = 16 << 10);
        assert!(config.bounds.body_bytes >= 2 * config.ceilings.largest_json() as u64);
    }

    #[test]
    fn machine_nodes_divide_cores() {
        let slots = |cores, nodes| -> Vec<u32> {
            (1..=NodeId::from(nodes))
                .map(|id| default_slots(cores, nodes, id))
                .collect()
        };
        assert_eq!(slots(1, 3), [1, 1, 1]);
        assert_eq!(slots(2, 3), [1, 1, 1]);
        assert_eq!(slots(4, 3), [2, 1, 1]);
        assert_eq!(slots(5, 3), [2, 2, 1]);
        assert_eq!(slots(64, 3), [22, 21, 21]);
        assert_eq!(slots(1, 1), [2]);
        assert_eq!(slots(64, 1), [64]);
        assert_eq!(default_slots(5, 3, 4), 2);
    }

    #[test]
    fn published_port_requires_tokens() {
        let published = |address: &str, open| Settings {
            http: "0.0.0.0:8080".parse().unwrap(),
            publish: Some(address.to_owned()),
            open,
            ..settings(1, "1=a:1")
        };
        for here in ["127.0.0.1", "::1", "[::1]"] {
            Config::new(published(here, false)).unwrap();
        }
        for others in ["0.0.0.0", "[::]", "192.168.1.5", ""] {
            assert!(error(published(others, false)).contains("--tokens"));
            Config::new(published(others, true)).unwrap();
        }
        assert!(error(published("all", false)).contains("should be an IP address"));
    }

    #[test]
    fn listed_node_joins_with_empty_directory() {
        let config = Config::new(Settings {
            join: Some("http://a:8080".to_owned()),
            ..settings(2, "1=a:7000,2=b:7000")
        })
        .unwrap();
        assert_eq!(config.join.urls, ["http://a:8080"]);
        assert_eq!(config.advertise_peer, "b:7000");
        assert_eq!(config.members.len(), 2);
    }
}
