//! Calls that are cancelled while one direction of their connection is held up.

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

use super::client::{ConsensusClient, Peers, Purpose};
use crate::fake_peer::Peer;
use crate::peer_access::PeerAccess;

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
    // The pings of this connection have the most time, which a busy machine may need.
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
