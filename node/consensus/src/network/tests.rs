//! Connections that are held up while calls are cancelled, and those that lead to the wrong node.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorun_proto::v1;
use quorun_storage::ClusterId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::check::check;
use super::client::{ConsensusClient, Peers, Purpose};
use crate::fake_peer::Peer;
use crate::peer_access::{PeerAccess, Secrets};

/// Number of cancelled calls. It exceeds the default limits of h2.
const CALLS: usize = 1500;
/// Content of each request and reply, by which a test counts them.
const MARK: &[u8] = &[0xA5; 300];

/// One direction of a connection. It counts the bytes of marks that are held up, and is `None` while
/// they pass.
type Direction = watch::Sender<Option<usize>>;

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, direction: Direction) {
    let (mut changes, mut pending) = (direction.subscribe(), Vec::new());
    loop {
        tokio::select! {
            read = from.read_buf(&mut pending) => {
                let Ok(read @ 1..) = read else {
                    return;
                };
                let new = pending.iter().rev().take(read);
                let marks = new.filter(|byte| **byte == MARK[0]).count();
                direction.send_if_modified(|held| held.as_mut().map(|held| *held += marks).is_some());
            }
            _ = changes.changed() => {}
        }
        if direction.borrow().is_none() {
            if to.write_all(&pending).await.is_err() {
                return;
            }
            pending.clear();
        }
    }
}

/// Waits until this many messages are held up.
async fn until_held(direction: &Direction, messages: usize) {
    let is_enough = |held: &Option<usize>| held.unwrap() >= messages * MARK.len();
    direction.subscribe().wait_for(is_enough).await.unwrap();
}

async fn call(mut client: ConsensusClient) -> Result<(), tonic::Status> {
    let request = v1::ProposeRequest {
        commands: vec![Bytes::from_static(MARK)],
        deadline_ms: 0,
    };
    client.propose(request).await.map(drop)
}

/// Cancels many calls while `held`, one of the two directions, is held up. A later call must succeed.
async fn outlive_cancelled_calls(requests: &Direction, replies: &Direction, held: &Direction) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let target = listener.local_addr().unwrap();
    let server = Peer::default().serve(listener);
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = relay.local_addr().unwrap().to_string();
    let (requests, replies) = (requests.clone(), replies.clone());
    // The relay takes only one connection, so a client cannot hide that it has lost it.
    tokio::spawn(async move {
        let (near_read, near_write) = relay.accept().await.unwrap().0.into_split();
        drop(relay);
        let (far_read, far_write) = TcpStream::connect(target).await.unwrap().into_split();
        tokio::select! {
            () = carry(near_read, far_write, requests) => {}
            () = carry(far_read, near_write, replies) => {}
        }
    });
    let (cluster, access) = (ClusterId([1; 16]), PeerAccess::default());
    let peers = Peers::new(cluster, 1, Handle::current(), BTreeMap::new(), access);
    // The pings of this connection have the most time, which a busy host may need.
    let client = peers.consensus_in(Purpose::Snapshot, 2, &address).unwrap();
    let calls = async {
        call(client.clone()).await?;
        held.send_replace(Some(0));
        let mut cancelled: JoinSet<_> = (0..CALLS).map(|_| call(client.clone())).collect();
        until_held(held, CALLS).await;
        cancelled.shutdown().await;
        let later = tokio::spawn(call(client.clone()));
        until_held(held, CALLS + 1).await;
        held.send_replace(None);
        later.await.unwrap()?;
        call(client).await
    };
    let ended = tokio::time::timeout(Duration::from_secs(120), calls).await;
    server.shutdown_background();
    ended.unwrap().unwrap();
}

#[tokio::test]
async fn late_replies_to_cancelled_calls_keep_the_connection() {
    let (requests, replies) = (Direction::new(None), Direction::new(None));
    outlive_cancelled_calls(&requests, &replies, &replies).await;
}

#[tokio::test]
async fn calls_that_arrive_cancelled_keep_the_connection() {
    let (requests, replies) = (Direction::new(None), Direction::new(None));
    outlive_cancelled_calls(&requests, &replies, &requests).await;
}

#[tokio::test]
async fn connection_to_the_wrong_node_is_replaced() {
    let cluster = ClusterId([1; 16]);
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = relay.local_addr().unwrap().to_string();
    // The first connection leads to node 3, and the second to node 2.
    tokio::spawn(async move {
        for id in [3, 2] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let target = listener.local_addr().unwrap();
            let checked = check(cluster, id, Secrets::default());
            let service =
                v1::consensus_server::ConsensusServer::with_interceptor(Peer::default(), checked);
            tokio::spawn(
                Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)),
            );

            let mut near = relay.accept().await.unwrap().0;
            let mut far = TcpStream::connect(target).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });

    let peers = Peers::new(
        cluster,
        1,
        Handle::current(),
        BTreeMap::new(),
        PeerAccess::default(),
    );
    let client = peers.consensus_in(Purpose::Snapshot, 2, &address).unwrap();
    let refusal = call(client.clone()).await.unwrap_err();
    assert_eq!(
        refusal.message(),
        "this is node 3, but the call is for node 2"
    );
    call(client).await.unwrap();
}
