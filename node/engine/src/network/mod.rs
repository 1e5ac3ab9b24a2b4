//! Network of jobs: an HTTP proxy on the executing node, which connects to allowed hosts alone.
//!
//! - [`hosts`](crate::hosts) compares hosts with what a job asks for and the operator allows.
//! - [`addresses`] judges the addresses to which the name of a host leads.
//! - `proxy` serves the connections of programs, and `request` reads their requests.
//! - `secrets` adds headers to requests that programs must not see.
//! - [`packages`] names the sources of packages, and `cache` keeps those of their files that
//!   `cache_control` allows.
//! - `transfers` records the connections for the job's result, and `refused` those that a session
//!   has yet to report.

pub mod addresses;
mod cache;
mod cache_control;
pub mod packages;
mod proxy;
mod refused;
mod request;
pub mod secrets;
mod tls;
mod transfers;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use quorun_model::JobSpec;
use quorun_model::job::network::{ConnectionOutcome, Connections};
use quorun_sandbox::Network;
use tokio::net::TcpStream;
use tokio::time::timeout;

use self::addresses::{AddressRange, is_allowed};
pub use self::refused::{RefusedHosts, Refuser};
use self::secrets::Secrets;
use self::transfers::{Counted, Transfers};
use crate::callbacks::lookup::Lookups;
use crate::files::Files;
use crate::hosts::HostPattern;
use crate::metrics::CallbackMetrics;

/// Time limit for connecting to one address, and the number of addresses that are tried.
const CONNECT: Duration = Duration::from_secs(5);
const ADDRESSES: usize = 4;

/// Names by which a program calls its own servers, and their addresses.
const LOOPBACK: [(&str, IpAddr); 3] = [
    ("localhost", IpAddr::V4(Ipv4Addr::LOCALHOST)),
    ("127.0.0.1", IpAddr::V4(Ipv4Addr::LOCALHOST)),
    ("[::1]", IpAddr::V6(Ipv6Addr::LOCALHOST)),
];

/// Network that the operator of a node allows.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// Hosts that jobs may ask for.
    pub allow: Vec<HostPattern>,
    /// Addresses beyond the public internet that the names of these hosts may have.
    pub private: Vec<AddressRange>,
    /// Maximum number of bytes that a job can transfer, in both directions together.
    pub max_bytes: u64,
    /// Headers that the proxy adds to requests.
    pub secrets: Secrets,
    /// Hosts whose packages are cached.
    pub packages: packages::Sources,
}

impl Rules {
    /// Returns whether jobs may ask for these hosts.
    #[must_use]
    pub fn allows(&self, asked: &HostPattern) -> bool {
        self.allow.iter().any(|allowed| allowed.covers(asked))
    }
}

/// Proxy of a node. Cheap to clone.
#[derive(Clone)]
pub struct Proxy {
    rules: Arc<Rules>,
    lookups: Lookups,
    /// Store for cached packages.
    files: Option<Files>,
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}

impl Proxy {
    /// Creates the proxy of a node with these rules.
    #[must_use]
    pub fn new(rules: Arc<Rules>, files: Files) -> Self {
        // All addresses are looked up here, and judged by the rules for jobs.
        Self {
            files: Some(files),
            ..Self::with(rules, Lookups::new(true, CallbackMetrics::default()))
        }
    }

    fn with(rules: Arc<Rules>, lookups: Lookups) -> Self {
        Self {
            rules,
            lookups,
            files: None,
        }
    }

    /// Returns the network of a job, if it has one.
    #[must_use]
    pub fn of_job(&self, spec: &JobSpec) -> Option<JobNetwork> {
        if spec.network.is_empty() {
            return None;
        }
        Some(self.of(&spec.network, spec.owner_name(), RefusedHosts::default()))
    }

    /// Returns a network with these hosts, which adds all others to `refused`.
    pub fn of(&self, hosts: &[String], owner: Option<&str>, refused: RefusedHosts) -> JobNetwork {
        let hosts = hosts.iter().filter_map(|host| host.parse().ok());
        JobNetwork {
            proxy: self.clone(),
            hosts: hosts.collect(),
            owner: owner.map(ToOwned::to_owned),
            transfers: Transfers::new(self.rules.max_bytes, refused.clone()),
            refused,
        }
    }
}

/// Network of a job: the hosts that it can reach, and its connections so far. Cheap to clone.
#[derive(Clone, Debug)]
pub struct JobNetwork {
    proxy: Proxy,
    hosts: Arc<[HostPattern]>,
    owner: Option<String>,
    transfers: Transfers,
    refused: RefusedHosts,
}

/// Reason why a host is not connected, for the program.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Refusal {
    outcome: ConnectionOutcome,
    message: String,
}

impl JobNetwork {
    /// Returns the network for the judge.
    #[must_use]
    pub fn for_sandbox(&self) -> Network {
        let network = self.clone();
        Network::new(move |stream| Box::pin(proxy::serve(network.clone(), stream)))
            .with_implied_hosts(self.implied_hosts())
    }

    /// Returns the ports of the node's loopback that `*` covers, where the operator allows their address.
    fn implied_hosts(&self) -> Vec<String> {
        let mut found = Vec::new();
        for any in self.hosts.iter().filter(|asked| asked.is_any_host()) {
            for (host, address) in LOOPBACK {
                if is_allowed(address, &self.proxy.rules.private) {
                    found.extend(any.ports().iter().map(|port| (host, *port)));
                }
            }
        }
        // The gateway sees only an address, and takes its last name.
        found.sort_by_key(|(host, port)| self.reads_requests(host, *port));
        found
            .iter()
            .map(|(host, port)| format!("{host}:{port}"))
            .collect()
    }

    /// Returns whether the job's requests for `http://host:port` get secrets or cached packages.
    fn reads_requests(&self, host: &str, port: u16) -> bool {
        let rules = &self.proxy.rules;
        let reached = match rules.packages.of(host, port) {
            Some(source) => source.port,
            None if rules.secrets.of(host, port).is_some() => tls::port_for(port),
            None => return false,
        };
        self.permit(host, reached).is_ok()
    }

    /// Returns the environment variables that make package managers use the cache.
    pub fn cache_variables(&self) -> impl Iterator<Item = (String, String)> {
        let sources = self.proxy.rules.packages.all().iter();
        let reached = sources.filter(|source| self.permit(&source.host, source.port).is_ok());
        reached.flat_map(|source| source.variables.clone())
    }

    /// Returns the environment variables of a job: those of the cache, and those that let programs
    /// call their own servers.
    pub fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let own = ["no_proxy", "NO_PROXY"].map(|name| (name.to_owned(), self.own_hosts()));
        self.cache_variables().chain(own)
    }

    /// Returns the loopback hosts that mean the sandbox: all but those at which the job has asked
    /// for the node's host. `*` asks for it only where the operator allows its address.
    fn own_hosts(&self) -> String {
        let is_any = self.hosts.iter().any(HostPattern::is_any_host);
        let own = LOOPBACK.iter().filter(|(host, address)| {
            let is_asked = self.hosts.iter().any(|asked| asked.names(host))
                || (is_any && is_allowed(*address, &self.proxy.rules.private));
            !is_asked
        });
        let names: Vec<_> = own.map(|(host, _)| host.trim_matches(['[', ']'])).collect();
        names.join(",")
    }

    /// Returns the connections so far.
    #[must_use]
    pub fn connections(&self) -> Vec<Connections> {
        self.transfers.connections()
    }

    /// Connects to a port of a host if the job can reach it, and records the outcome.
    async fn connect(&self, host: &str, port: u16) -> Result<Counted<TcpStream>, Refusal> {
        let connected = match self.find(host, port).await {
            Ok(addresses) => dial(host, &addresses).await,
            Err(refusal) => Err(refusal),
        };
        let outcome = match &connected {
            Ok(_) => ConnectionOutcome::Connected,
            Err(refusal) => refusal.outcome,
        };
        let entry = self.transfers.record(host, port, outcome);
        connected.map(|stream| self.transfers.counted(stream, entry))
    }

    /// Checks that a host has an address to which the job can connect, on some port. A refusal is
    /// recorded with the port 0.
    async fn resolve(&self, host: &str) -> Result<(), Refusal> {
        // The cache answers even while its source cannot be found.
        let mut sources = self.proxy.rules.packages.all().iter();
        if sources.any(|source| source.host == host && self.permit(host, source.port).is_ok()) {
            return Ok(());
        }

        let port = self.hosts.iter().find_map(|own| own.port_of(host));
        let found = self.find(host, port.unwrap_or(0)).await;
        found.map(drop).inspect_err(|refusal| {
            self.transfers.record(host, 0, refusal.outcome);
        })
    }

    /// Checks that the job may transfer data from a port of a host.
    fn permit(&self, host: &str, port: u16) -> Result<(), Refusal> {
        let rules = &self.proxy.rules;
        if !self.hosts.iter().any(|own| own.matches(host, port)) {
            return Err(refused(format!(
                "{host}:{port} is not in the network of this job; its submission can ask for it in \"network\""
            )));
        }
        if !rules.allow.iter().any(|own| own.matches(host, port)) {
            return Err(refused(format!(
                "{host}:{port} is not allowed on this node; its operator can allow it with --network-allow"
            )));
        }
        if !self.transfers.has_room() {
            return Err(Refusal {
                outcome: ConnectionOutcome::OverLimit,
                message: self.transfers.limit_message(),
            });
        }
        Ok(())
    }

    /// Returns the addresses of a host to which the job can connect, or notes who has refused it.
    async fn find(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Refusal> {
        let found = self.look_up(host, port).await;
        if let Err(refusal) = &found
            && refusal.outcome != ConnectionOutcome::Failed
        {
            let refuser = if self.hosts.iter().any(|own| own.matches(host, port)) {
                Refuser::Node(refusal.message.clone())
            } else {
                Refuser::Session((port != 0).then_some(port))
            };
            self.refused.add(host, refuser);
        }
        found
    }

    async fn look_up(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Refusal> {
        self.permit(host, port)?;
        let rules = &self.proxy.rules;
        let mut found = match host.trim_matches(['[', ']']).parse() {
            Ok(address) => vec![SocketAddr::new(address, port)],
            Err(_) => {
                let found = self.proxy.lookups.find(&self.owner, host).await;
                found.map_err(|error| Refusal {
                    outcome: ConnectionOutcome::Failed,
                    message: error.to_string(),
                })?
            }
        };
        found.retain(|address| is_allowed(address.ip(), &rules.private));
        found.truncate(ADDRESSES);
        for address in &mut found {
            address.set_port(port);
        }
        if found.is_empty() {
            return Err(refused(format!(
                "{host} has no address on the public internet; the node's operator can allow others with --network-allow-private"
            )));
        }
        Ok(found)
    }
}

const fn refused(message: String) -> Refusal {
    Refusal {
        outcome: ConnectionOutcome::Refused,
        message,
    }
}

/// Connects to the first address that answers.
async fn dial(host: &str, addresses: &[SocketAddr]) -> Result<TcpStream, Refusal> {
    let mut reason = String::new();
    for address in addresses {
        match timeout(CONNECT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                // Without this option, only small messages are slower.
                let _ = stream.set_nodelay(true);
                return Ok(stream);
            }
            Ok(Err(error)) => reason = error.to_string(),
            Err(_) => reason = format!("no answer within {CONNECT:?}"),
        }
    }
    Err(Refusal {
        outcome: ConnectionOutcome::Failed,
        message: format!("{host} cannot be connected: {reason}"),
    })
}

#[cfg(test)]
mod tests;
