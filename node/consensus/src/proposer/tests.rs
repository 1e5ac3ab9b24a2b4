//! Tests of the result that a caller gets when the deadline of its proposal passes.

use std::collections::BTreeMap;
use std::net::TcpListener;

use quorun_metrics::Histogram;
use quorun_storage::{ClusterId, Member};

use super::*;
use crate::clock::Clocks;
use crate::fake_peer::Peer;
use crate::peer_access::PeerAccess;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(200);

/// Starts a proposer whose leader has this socket. It runs until the returned sender is dropped.
fn start_follower(leader: &TcpListener) -> (Proposer, watch::Sender<Status>) {
    let member = Member {
        peer: leader.local_addr().unwrap().to_string(),
        http: String::new(),
    };
    let status = watch::Sender::new(Status {
        leader: Some(2),
        members: BTreeMap::from([(2, member)]),
        ..Status::default()
    });
    let runtime = tokio::runtime::Handle::current();
    let peers = Peers::new(
        ClusterId([1; 16]),
        1,
        runtime,
        BTreeMap::new(),
        PeerAccess::default(),
    );
    let metrics = Metrics::new(Arc::new(Histogram::of_times()), Arc::new(Clocks::new(1)));
    let (proposer, driver) = proposer(Dependencies {
        id: 1,
        raft: None,
        peers: Arc::new(peers),
        status: status.subscribe(),
        eligible: watch::channel(BTreeSet::new()).1,
        queue: None,
        metrics: Arc::new(metrics),
        time_limit: LONG,
    });
    tokio::spawn(driver);
    (proposer, status)
}

#[tokio::test]
async fn deadline_while_connecting_is_a_certain_refusal() {
    // Nobody serves this socket, so the attempt is under way at the deadline.
    let leader = TcpListener::bind("127.0.0.1:0").unwrap();
    let (proposer, _status) = start_follower(&leader);

    let command = Command::Begin { rules: 1 };
    let result = proposer.propose(command, Instant::now() + SHORT).await;
    assert!(
        matches!(result, Err(ProposeError::Unavailable)),
        "{result:?}"
    );
}

#[tokio::test]
async fn refused_proposal_is_not_sent_with_the_rest_of_its_batch() {
    let leader = TcpListener::bind("127.0.0.1:0").unwrap();
    let (proposer, _status) = start_follower(&leader);
    let submit = async |command: Vec<u8>, time: Duration| {
        let may_be_applied = Arc::default();
        let result = proposer
            .submit(
                vec![command.into()],
                Instant::now() + time,
                false,
                &may_be_applied,
            )
            .await;
        (result, may_be_applied.load(Ordering::SeqCst))
    };

    // The peer echoes commands. An echo of the first would be a malformed reply, and cause a retry.
    let peer = Peer::default();
    let impatient = async {
        assert_eq!(submit(Vec::new(), SHORT).await, (None, false));
        peer.serve(leader)
    };
    let (served, patient) = tokio::join!(impatient, submit(Reply::Purged.to_record(), LONG));
    served.shutdown_background();
    assert_eq!(patient, (Some(Ok(vec![Reply::Purged])), true));
    assert_eq!(peer.asked.load(Ordering::Acquire), 1);
}
