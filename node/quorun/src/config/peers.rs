//! The nodes of a new cluster, and the place of this node among them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, bail, ensure};
use quorun_consensus::{ClusterId, Member};
use quorun_engine::limits::split_host_port;
use quorun_model::NodeId;

use crate::settings::Settings;

/// Cluster and addresses of a node, from the list in `--peers` or for a cluster that it joins.
pub struct PeerSettings {
    pub id: NodeId,
    pub cluster: ClusterId,
    pub peers: String,
    pub members: BTreeMap<NodeId, Member>,
    pub join: Vec<String>,
    pub peer: SocketAddr,
    pub advertise_peer: String,
}

impl PeerSettings {
    /// Reads the settings. If they contain both a place in a list and URLs to join, the node
    /// belongs to the list as long as its data directory exists. With an empty directory it joins a
    /// cluster, at the address of its old place.
    pub fn new(settings: &Settings) -> anyhow::Result<Self> {
        let join = settings.join.as_deref().filter(|urls| !urls.is_empty());
        ensure!(
            !settings.executor_only || (join.is_some() && settings.peers.is_none()),
            "--executor-only needs --join with the URL of a running node, and no --peers"
        );
        match join {
            None => Self::listed(settings),
            Some(urls) if settings.id.is_some() && settings.peers.is_some() => Ok(Self {
                join: parse_urls(urls)?,
                ..Self::listed(settings)?
            }),
            Some(urls) => Self::joining(settings, urls),
        }
    }

    fn listed(settings: &Settings) -> anyhow::Result<Self> {
        let id = settings
            .id
            .context("--id is missing: this node's number in --peers, for example --id 1")?;
        let list = settings.peers.as_deref().context(
            "--peers is missing: all nodes of the cluster, for example 1=host1:7000,2=host2:7000,3=host3:7000; or --join, to join a running cluster",
        )?;
        let members = parse_peers(list)?;
        let own = members.get(&id).with_context(|| {
            let ids: Vec<_> = members.keys().map(ToString::to_string).collect();
            format!(
                "--id {id} is not in --peers, which has {}; every node must be in the list, unless it joins a running cluster (--join)",
                ids.join(", ")
            )
        })?;
        ensure!(
            settings.advertise_peer.is_none(),
            "--advertise-peer is for --join; the nodes of --peers are reached at the addresses of the list"
        );
        let advertise_peer = own.peer.clone();
        let (own_host, own_port) = split_host_port(&advertise_peer)?;
        let peers = canonical(&members);
        let name = settings.cluster_name();
        Ok(Self {
            id,
            cluster: cluster_id(name, &peers),
            peer: settings
                .peer
                .unwrap_or_else(|| default_listen(own_host, own_port)),
            peers,
            members,
            join: Vec::new(),
            advertise_peer,
        })
    }

    fn joining(settings: &Settings, urls: &str) -> anyhow::Result<Self> {
        let given = [
            ("--id", settings.id.is_some()),
            ("--peers", settings.peers.is_some()),
            // In a federation, the name says which cluster of the list this is.
            (
                "--cluster",
                settings.cluster.is_some() && settings.federation.is_none(),
            ),
        ];
        for (option, is_given) in given {
            ensure!(
                !is_given,
                "{option} and --join cannot be combined: a node that joins gets its id and its cluster from the members"
            );
        }
        let join = parse_urls(urls)?;
        let peer = settings.peer.context(
            "--peer is missing: the listen address for other nodes, for example 0.0.0.0:7000",
        )?;
        let advertise_peer = match &settings.advertise_peer {
            Some(address) => address.clone(),
            None if peer.ip().is_unspecified() => bail!(
                "--advertise-peer is missing: HOST:PORT under which the other nodes reach {peer}"
            ),
            None => peer.to_string(),
        };
        split_host_port(&advertise_peer).context("--advertise-peer")?;
        Ok(Self {
            id: 0,
            cluster: ClusterId([0; 16]),
            peers: String::new(),
            members: BTreeMap::new(),
            join,
            peer,
            advertise_peer,
        })
    }
}

/// Parses the value of `--join`.
fn parse_urls(list: &str) -> anyhow::Result<Vec<String>> {
    let urls: Vec<String> = list
        .split(',')
        .map(str::trim)
        .filter(|url| !url.is_empty())
        .map(ToOwned::to_owned)
        .collect();
    ensure!(
        !urls.is_empty(),
        "--join is empty; it should be URLs of the cluster's nodes, for example http://host1:8080"
    );
    for url in &urls {
        ensure!(
            ["http://", "https://"].iter().any(|scheme| url
                .strip_prefix(scheme)
                .is_some_and(|rest| !rest.is_empty())),
            "--join: \"{url}\" should be the URL of a node, for example http://host1:8080"
        );
    }
    Ok(urls)
}

/// Parses `1=host:port,2=host:port`.
fn parse_peers(list: &str) -> anyhow::Result<BTreeMap<NodeId, Member>> {
    let mut members = BTreeMap::new();
    for part in list.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let (id, address) = part.split_once('=').with_context(|| {
            format!("--peers: \"{part}\" should be ID=HOST:PORT, for example 1=host1:7000")
        })?;
        let number: NodeId = id
            .trim()
            .parse()
            .ok()
            .filter(|n| *n > 0)
            .with_context(|| format!("--peers: \"{id}\" should be a number from 1"))?;
        let address = address.trim();
        split_host_port(address).context("--peers")?;
        let member = Member {
            peer: address.to_owned(),
            http: String::new(),
        };
        if members.insert(number, member).is_some() {
            bail!("--peers: node {number} is given twice");
        }
        let twice = members
            .iter()
            .find(|(n, m)| **n != number && m.peer == address);
        if let Some((other, _)) = twice {
            bail!("--peers: nodes {other} and {number} have the same address {address}");
        }
    }
    ensure!(!members.is_empty(), "--peers is empty");
    ensure!(
        members.len() <= 5,
        "--peers has {} nodes; at most five vote, more join a running cluster",
        members.len()
    );
    Ok(members)
}

/// Parses `host:port=host:port,host:port=host:port`.
pub fn parse_dial(list: &str) -> anyhow::Result<BTreeMap<String, String>> {
    list.split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(|part| {
            let (address, instead) = part.split_once('=').with_context(|| {
                format!("--dial-override: \"{part}\" should be HOST:PORT=HOST:PORT")
            })?;
            Ok((address.to_owned(), instead.to_owned()))
        })
        .collect()
}

fn canonical(members: &BTreeMap<NodeId, Member>) -> String {
    let parts: Vec<_> = members
        .iter()
        .map(|(id, member)| format!("{id}={}", member.peer))
        .collect();
    parts.join(",")
}

fn cluster_id(name: &str, peers: &str) -> ClusterId {
    let digest = blake3::hash(format!("quorun cluster\n{name}\n{peers}").as_bytes());
    let mut id = [0; 16];
    id.copy_from_slice(&digest.as_bytes()[..16]);
    ClusterId(id)
}

/// Returns the default listen address. An IP address or `localhost` is used as it is. Any other
/// name may resolve to another address inside a container, so the node then listens on all
/// interfaces.
fn default_listen(host: &str, port: u16) -> SocketAddr {
    let ip = match host.parse::<IpAddr>() {
        Ok(ip) => ip,
        Err(_) if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    };
    SocketAddr::new(ip, port)
}

/// Returns the address at which other hosts reach the HTTP port.
pub fn advertised_http(settings: &Settings, own_host: &str) -> anyhow::Result<String> {
    let http = settings.http;
    let Some(address) = &settings.advertise_http else {
        if http.ip().is_unspecified() {
            return Ok(format!("{own_host}:{}", http.port()));
        }
        return Ok(http.to_string());
    };

    // The address of a proxy may lack the port, or be a URL.
    let rest = address.split_once("://").map_or(&**address, |url| url.1);
    let authority = rest.split('/').next().unwrap_or_default();
    if authority.contains(':') && !authority.ends_with(']') {
        split_host_port(authority).context("--advertise-http")?;
    }
    Ok(address.clone())
}
