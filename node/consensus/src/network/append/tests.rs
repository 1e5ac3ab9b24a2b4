//! Tests of append streams, with peers on local sockets.

use std::collections::BTreeMap;

use openraft::errors::RPCError;
use openraft::network::RaftNetworkFactory;
use quorun_storage::{ClusterId, History, Member};

use super::*;
use crate::fake_peer::Peer;
use crate::network::client::{Connections, Peers};
use crate::peer_access::PeerAccess;
use crate::snapshot_policy::SnapshotTransfers;
use crate::types::Vote;

async fn connection_to(address: String) -> Connection {
    let runtime = tokio::runtime::Handle::current();
    let peers = Arc::new(Peers::new(
        ClusterId([1; 16]),
        1,
        runtime,
        BTreeMap::new(),
        PeerAccess::default(),
    ));
    let member = Member {
        peer: address,
        http: String::new(),
    };
    let transfers = SnapshotTransfers::default();
    let clocks = Arc::new(Clocks::new(1));
    let mut connections = Connections {
        history: History::default(),
        peers,
        transfers,
        clocks,
    };
    connections.new_client(2, &member).await
}

fn request() -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        leader_commit: None,
        entries: Vec::new(),
    }
}

fn id(index: u64) -> LogId {
    conversions::log_id_from_proto(v1::LogId { term: 1, index })
}

/// A request that only advances the commit index is quiet if the same stream has sent the
/// entries and the peer supports quiet requests.
#[test]
fn commit_after_entries_of_same_stream_is_quiet() {
    let due = Arc::new(DueReplies::default());
    let mut messages = RequestEncoder {
        due: due.clone(),
        last_sent: None,
    };
    let commit = |index| AppendEntriesRequest {
        prev_log_id: Some(id(index)),
        ..request()
    };
    let entries = |index| AppendEntriesRequest {
        entries: vec![openraft::entry::RaftEntry::new_blank(id(index))],
        ..commit(index - 1)
    };
    assert!(!messages.encode(&entries(4)).quiet);
    assert!(
        !messages.encode(&commit(4)).quiet,
        "the peer may not know it"
    );
    due.supports_quiet.store(true, Ordering::Release);
    assert!(messages.encode(&commit(4)).quiet);
    assert!(!messages.encode(&entries(5)).quiet);
    assert!(
        !messages.encode(&commit(4)).quiet,
        "not what was brought last"
    );
    assert!(messages.encode(&commit(5)).quiet);
    assert_eq!(due.count.load(Ordering::Acquire), 4, "to be answered");
    let mut fresh = RequestEncoder {
        due,
        last_sent: None,
    };
    assert!(!fresh.encode(&commit(5)).quiet, "a probe is to be answered");
}

/// Sends a heartbeat as openraft does.
async fn beat(connection: &mut Connection) -> Result<Vec<AppendResult<TypeConfig>>, RaftRpcError> {
    let one = Box::pin(futures::stream::once(async { request() }));
    let option = RPCOption::new(Duration::from_secs(10));
    let results = connection.stream_append(one, option).await?;
    let results: Vec<_> = results.collect().await;
    results.into_iter().collect()
}

#[tokio::test]
async fn heartbeats_share_a_stream_until_it_ends() {
    let peer = Peer::default();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let served = peer.serve(listener);
    let mut connection = connection_to(address.to_string()).await;
    for _ in 0..3 {
        assert_eq!(beat(&mut connection).await.unwrap(), [Ok(None)]);
    }
    assert_eq!(peer.streams.load(Ordering::Acquire), 1);
    assert_eq!(peer.asked.load(Ordering::Acquire), 3);

    peer.refuses.store(true, Ordering::Release);
    let refused = beat(&mut connection).await.unwrap();
    assert!(refused.len() == 1 && refused[0].is_err(), "{refused:?}");
    peer.refuses.store(false, Ordering::Release);
    assert_eq!(beat(&mut connection).await.unwrap(), [Ok(None)]);
    assert_eq!(
        peer.streams.load(Ordering::Acquire),
        2,
        "another one behind a refusal"
    );

    // A new process takes over the peer's address. The next heartbeat must reach it.
    served.shutdown_background();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    let listener = loop {
        // The old listener may still be open.
        match std::net::TcpListener::bind(address) {
            Ok(listener) => break listener,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "{error}"),
        }
        tokio::task::yield_now().await;
    };
    let successor = Peer::default();
    let served = successor.serve(listener);
    while beat(&mut connection).await.is_err() {
        assert!(
            tokio::time::Instant::now() < deadline,
            "never reached again"
        );
    }
    assert_eq!(successor.streams.load(Ordering::Acquire), 1);
    served.shutdown_background();
}

/// The peer accepts the connection but never answers. When the call gives up, its requests must
/// end although the connection still holds them.
#[tokio::test]
async fn abandoned_call_drops_its_requests() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut connection = connection_to(listener.local_addr().unwrap().to_string()).await;
    let there = Arc::new(());
    let asked = Arc::downgrade(&there);
    let requests = futures::stream::unfold((there, true), |(there, first)| async move {
        if !first {
            std::future::pending::<()>().await;
        }
        Some((request(), (there, false)))
    });
    let option = RPCOption::new(Duration::from_millis(100));
    let requests = Box::pin(requests);
    let called = connection.stream_append(requests, option).await;
    assert!(matches!(called, Err(RPCError::Timeout(_))));
    let (mut silent, _) = listener.accept().await.unwrap();
    assert!(asked.upgrade().is_none(), "the requests are still there");
    // The peer did receive a call: at least the HTTP/2 preface.
    let mut preface = [0; 14];
    tokio::io::AsyncReadExt::read_exact(&mut silent, &mut preface)
        .await
        .unwrap();
    assert_eq!(&preface, b"PRI * HTTP/2.0");
}

/// openraft delays retries when it is asked for a request. It must therefore be asked even if
/// the peer is down, or it would retry at once.
#[tokio::test]
async fn unreachable_peer_still_polls_first_request() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let mut connection = connection_to(address).await;
    let asked = Arc::new(AtomicBool::new(false));
    let seen = asked.clone();
    let requests = futures::stream::once(Box::pin(async move {
        seen.store(true, Ordering::Release);
        request()
    }));
    let option = RPCOption::new(Duration::from_secs(10));
    let called = connection.stream_append(requests, option).await;
    assert!(matches!(called, Err(RPCError::Unreachable(_))));
    assert!(asked.load(Ordering::Acquire));
}
