//! Load of etcd puts over gRPC: the required messages of `etcdserverpb`, and the connections.
//!
//! Like the client of submissions, this one manages its own connections and does as little as
//! possible for each put, because it shares the host with the cluster that it measures.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{self, Poll};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::uri::PathAndQuery;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorun_api::words::Verdict;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tower_service::Service;

use super::super::load_generator::SendJob;
use super::super::submission::{Submission, SubmissionOutcome};
use super::super::workload::{Expected, PreparedJob, SampleProgram};

/// Timeout for opening a connection.
const CONNECT: Duration = Duration::from_secs(5);
/// Default number of connections to each node. One serves etcd best, because etcd reads the
/// requests of a connection together and answers them together.
///
/// The table shows puts per second with 256 clients and etcd 3.4 on a host with two cores, in
/// three rounds of 3 s. The command is `bench accept --local --etcd etcd --duration 3s --warmup 1s
/// --etcd-connections N`. It was built without optimization, so only the order of the values is
/// meaningful.
///
/// | connections to each node | round 1 | round 2 | round 3 |
/// | --: | --: | --: | --: |
/// | 1 | 5976 | 6383 | 4828 |
/// | 4 | 4109 | 4327 | 3495 |
/// | 8 | 4342 | 4907 | 3295 |
/// | 16 | 4280 | 4293 | 3083 |
/// | 32 | 3262 | 3154 | 3078 |
/// | 86, one for each client | 3028 | 1956 | 2330 |
///
/// The processor time of a put grows with the number of connections. In three of four further
/// rounds, 2 connections gave fewer puts per second than 1.
pub const CONNECTIONS: usize = 1;
const PUT: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Put");
const RANGE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Range");

/// `etcdserverpb.PutRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(int64, tag = "3")]
    revision: i64,
}

/// `etcdserverpb.PutResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

/// `etcdserverpb.RangeRequest`. It is linearizable by default.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// End of the key range, exclusive.
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(bool, tag = "9")]
    count_only: bool,
}

/// `etcdserverpb.RangeResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(int64, tag = "4")]
    count: i64,
}

impl RangeRequest {
    /// Creates a request for the number of keys with a prefix, or of all keys if the prefix is
    /// empty.
    fn count(prefix: &str) -> Self {
        let mut end = prefix.as_bytes().to_vec();
        match end.last_mut() {
            // The last byte of a string in UTF-8 is never 0xff, so this does not overflow.
            Some(last) => *last = last.saturating_add(1),
            // In etcd, a range end of one zero byte means "up to the last key". The key must not be
            // empty, so it starts at the lowest one.
            None => end.push(0),
        }
        let key = match prefix {
            "" => Bytes::from_static(&[0]),
            prefix => Bytes::copy_from_slice(prefix.as_bytes()),
        };
        Self {
            key,
            range_end: end.into(),
            count_only: true,
        }
    }
}

/// HTTP/2 connection as a service for gRPC.
#[derive(Clone, Debug)]
struct Http2(SendRequest<Body>);

impl Service<http::Request<Body>> for Http2 {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut task::Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

/// Connection to a node, for concurrent requests. Clones use the same connection.
#[derive(Clone, Debug)]
pub struct Connection(Grpc<Http2>);

impl Connection {
    /// Connects to a host and port.
    pub async fn open(address: &str) -> anyhow::Result<Self> {
        let stream = tokio::time::timeout(CONNECT, TcpStream::connect(address))
            .await
            .with_context(|| format!("connect to {address} within {CONNECT:?}"))?
            .with_context(|| format!("connect to {address}"))?;
        let _ = stream.set_nodelay(true);
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .handshake(TokioIo::new(stream))
            .await
            .with_context(|| format!("speak HTTP/2 with {address}"))?;
        tokio::spawn(connection);
        let origin = format!("http://{address}").parse().context("an address")?;
        Ok(Self(Grpc::with_origin(Http2(sender), origin)))
    }

    async fn call<Q, A>(&mut self, path: PathAndQuery, message: Q) -> Result<A, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        let ready = self.0.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<Q, A>::default();
        let answer = self.0.unary(Request::new(message), path, codec).await?;
        Ok(answer.into_inner())
    }

    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Status> {
        let answer: PutResponse = self.call(PUT, PutRequest { key, value }).await?;
        // Every successful put creates a revision.
        match answer.header {
            Some(header) if header.revision > 0 => Ok(()),
            _ => Err(Status::internal("the answer has no revision")),
        }
    }

    /// Returns the number of keys with a prefix, by a linearizable read.
    pub async fn count(&mut self, prefix: &str) -> anyhow::Result<u64> {
        let answer: RangeResponse = self.call(RANGE, RangeRequest::count(prefix)).await?;
        u64::try_from(answer.count).context("a count below 0")
    }
}

/// Sender of puts, with unique keys and values of one size, to the nodes in turn.
///
/// The first failed put ends the load, because further measurements would be meaningless.
#[derive(Debug)]
pub struct Puts {
    /// Connections to each node.
    connections: Vec<Vec<Connection>>,
    /// Prefix of all keys.
    prefix: String,
    value: Bytes,
    timeout: Duration,
    failed: CancellationToken,
}

impl Puts {
    /// Opens `each` connections to each node.
    pub async fn connect(
        addresses: &[String],
        each: usize,
        bytes: usize,
        timeout: Duration,
        failed: CancellationToken,
    ) -> anyhow::Result<Self> {
        ensure!(!addresses.is_empty(), "no nodes of etcd");
        let mut connections = Vec::new();
        for address in addresses {
            let mut of_node = Vec::new();
            for _ in 0..each.max(1) {
                of_node.push(Connection::open(address).await?);
            }
            connections.push(of_node);
        }
        Ok(Self {
            connections,
            prefix: "bench-".to_owned(),
            value: vec![b'.'; bytes].into(),
            timeout,
            failed,
        })
    }

    /// Returns the number of keys that the puts have created.
    pub async fn count(&self) -> anyhow::Result<u64> {
        let mut connection = self.connections[0][0].clone();
        let counted = connection.count(&self.prefix);
        tokio::time::timeout(self.timeout, counted)
            .await
            .with_context(|| format!("count the keys of etcd within {:?}", self.timeout))?
            .context("count the keys of etcd")
    }

    /// Returns the connection for a put. Consecutive puts use the nodes in turn, and the
    /// connections of a node in turn.
    fn connection(&self, number: u64) -> &Connection {
        let (node, turn) = place(number, self.connections.len());
        let of_node = &self.connections[node];
        &of_node[turn % of_node.len()]
    }
}

/// Returns the index of the node for a put, and the number of earlier puts to this node.
fn place(number: u64, nodes: usize) -> (usize, usize) {
    let number = usize::try_from(number).unwrap_or(usize::MAX);
    (number % nodes, number / nodes)
}

impl SendJob for Puts {
    async fn send(&self, number: u64) -> (PreparedJob, Submission) {
        let mut connection = self.connection(number).clone();
        let key = format!("{}{number}", self.prefix);
        let put = connection.put(key.into(), self.value.clone());
        let put = tokio::time::timeout(self.timeout, put).await;
        let mut sent = Submission {
            outcome: SubmissionOutcome::Accepted(uuid::Uuid::from_u128(number.into())),
            accepted_by: None,
            errors: BTreeMap::new(),
        };
        if let Err(error) = put.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer"))) {
            self.failed.cancel();
            sent.outcome = SubmissionOutcome::GaveUp { job: None };
            let kind = format!("{:?}", error.code());
            sent.errors.insert(kind, (1, describe(&error)));
        }
        let prepared = PreparedJob {
            number,
            program: SampleProgram::Hello,
            body: Bytes::new(),
            expected: Expected::Verdict(Verdict::Unknown),
        };
        (prepared, sent)
    }
}

/// Formats an error with its message and its code.
fn describe(error: &Status) -> String {
    match (error.code(), error.message()) {
        (code, "") => code.description().to_owned(),
        (Code::Unknown, message) => message.to_owned(),
        (code, message) => format!("{message} ({code:?})"),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn messages_match_etcd_encoding() {
        let put = PutRequest {
            key: Bytes::from_static(b"k"),
            value: Bytes::from_static(b"vw"),
        };
        assert_eq!(put.encode_to_vec(), b"\x0a\x01k\x12\x02vw");
        let count = RangeRequest::count("a-");
        assert_eq!(count.encode_to_vec(), b"\x0a\x02a-\x12\x02a.\x48\x01");
        // An empty prefix counts all keys.
        let all = RangeRequest::count("");
        assert_eq!(all.encode_to_vec(), b"\x0a\x01\0\x12\x01\0\x48\x01");
    }

    /// The header has a cluster, a member, a revision and a term. Only the revision is read, and
    /// the count after the header.
    #[test]
    fn answers_are_read() {
        let header = b"\x08\xef\x9b\xa8\xac\xea\xf1\x9e\xf0\x0c\x10\x85\xab\xa9\xb1\xda\xd2\xb5\xdb\x3d\x18\x2a\x20\x02";
        let mut answer = vec![0x0a, u8::try_from(header.len()).unwrap()];
        answer.extend(header);
        let put = PutResponse::decode(&*answer).unwrap();
        assert_eq!(put.header.unwrap().revision, 42);
        assert_eq!(PutResponse::decode(&b""[..]).unwrap().header, None);
        answer.extend(b"\x20\xe8\x07");
        assert_eq!(RangeResponse::decode(&*answer).unwrap().count, 1000);
        assert_eq!(RangeResponse::decode(&b""[..]).unwrap().count, 0);
        assert!(RangeResponse::decode(&b"\x20"[..]).is_err());
    }

    #[test]
    fn puts_rotate_over_nodes() {
        let places: Vec<_> = (0..5).map(|number| place(number, 3)).collect();
        assert_eq!(places, [(0, 0), (1, 0), (2, 0), (0, 1), (1, 1)]);
    }

    #[tokio::test]
    async fn unreachable_node_is_an_error() {
        let failed = CancellationToken::new();
        let addresses = ["127.0.0.1:1".to_owned()];
        let connected = Puts::connect(&addresses, 1, 1, Duration::from_secs(1), failed).await;
        let error = connected.unwrap_err();
        assert!(format!("{error:#}").contains("connect to 127.0.0.1:1"));
    }
}
