//! Clusters of several nodes in one process, connected over loopback.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_consensus::{Error, LedgerChange, ProposeError, ReadError, Secrets, Status};
use quorun_ledger::{Command, Event, KNOWN_TO_ALL, Reply};
use quorun_model::{JobState, RULES};
use quorun_proto::v1;
use quorun_storage::{Error as StorageError, snapshot_directory};
use tokio::time::{Instant, timeout};
use tonic::Code;

use crate::common::{
    self, COMMITTED, Cluster, Link, Node, TIMEOUT, complete, job, node_up, soon, submit,
};

fn accepted(number: u64) -> Reply {
    Reply::Submitted {
        job: job(number),
        joined: false,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_commit_from_any_of_three_nodes() {
    let cluster = Cluster::formed(3).await;
    for (number, id) in (0..9).zip([1, 2, 3].into_iter().cycle()) {
        assert_eq!(
            cluster.propose(id, submit(number, 100)).await,
            accepted(number)
        );
        for node in cluster.nodes.values() {
            node.handle.linearize(soon()).await.unwrap();
            assert!(node.handle.view().job(job(number)).unwrap().is_some());
        }
    }
    cluster.settled().await;
    for node in cluster.nodes.values() {
        let status = node.status();
        assert!(status.initialized);
        assert_eq!(status.voters, BTreeSet::from([1, 2, 3]));
        assert_eq!(status.members, cluster.members);
        assert!(status.learners.is_empty());
        assert_eq!(status.leading, status.leader == Some(node.id));
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_is_a_cluster() {
    let mut cluster = Cluster::formed(1).await;
    assert_eq!(cluster.propose(1, submit(1, 10)).await, accepted(1));
    cluster.nodes[&1].handle.linearize(soon()).await.unwrap();
    let state = cluster.nodes[&1].state();
    cluster.stop(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    cluster.nodes[&1].handle.linearize(soon()).await.unwrap();
    // The index differs, because the new term has an entry of its own.
    assert_eq!(cluster.nodes[&1].state().1, state.1);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_waits_for_its_rules() {
    let cluster = Cluster::formed(1).await;
    let handle = &cluster.nodes[&1].handle;
    let command = Command::NodeSilent {
        node: 9,
        incarnation: 1,
    };
    let shortly = || Instant::now() + Duration::from_millis(200);

    // The first batch brings the rules of this command.
    let refused = handle.propose(command.clone(), shortly()).await;
    assert_eq!(refused, Err(ProposeError::Unavailable));
    assert_eq!(handle.rules(), 0);
    let mut waiting = handle.propose(command, soon());
    assert!(futures::poll!(&mut waiting).is_pending());
    cluster.propose(1, submit(1, 100)).await;
    waiting.await.unwrap();

    let refused = handle.wait_for_rules(RULES + 1, shortly()).await;
    assert_eq!(refused, Err(ProposeError::OlderNodes));
    cluster.propose(1, Command::Begin { rules: RULES }).await;
    handle.wait_for_rules(RULES, soon()).await.unwrap();
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_job_follows_newest_rules() {
    let cluster = Cluster::formed(1).await;
    cluster.propose(1, submit(1, 100)).await;
    let view = cluster.nodes[&1].handle.view();
    let counters = view.counters().unwrap();
    assert_eq!(counters.rules, KNOWN_TO_ALL);
    // A job that was queued under older rules has no round.
    let job = view.job(job(1)).unwrap().unwrap();
    let queue = counters.fair_queue(job.priority);
    assert!(queue.contains(job.order.unwrap()));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_continues_without_leader_which_catches_up() {
    let mut cluster = Cluster::formed(3).await;
    for number in 0..20 {
        cluster.propose(number % 3 + 1, submit(number, 2_000)).await;
    }
    let old = cluster.leader().await;
    cluster.stop(old).await;
    // The test does not wait for the election. Proposals and reads must do so themselves.
    let rest = cluster.followers(old);
    for number in 20..40 {
        let id = rest[usize::try_from(number % 2).unwrap()];
        assert_eq!(
            cluster.propose(id, submit(number, 2_000)).await,
            accepted(number)
        );
    }
    cluster.nodes[&rest[0]]
        .handle
        .linearize(soon())
        .await
        .unwrap();
    let new = cluster.leader().await;
    assert_ne!(new, old);

    cluster.start(old).await;
    cluster.nodes[&old].handle.linearize(soon()).await.unwrap();
    for number in 0..40 {
        let found = cluster.nodes[&old].handle.view().job(job(number)).unwrap();
        assert!(found.is_some(), "job {number}");
    }
    cluster.settled().await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_proposals_survive_leader_crash() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.leader().await;
    let rest = cluster.followers(leader);
    let mut proposals = tokio::task::JoinSet::new();
    for number in 0..400 {
        let handle = cluster.nodes[&rest[number % 2]].handle.clone();
        proposals.spawn(async move {
            let reply = handle.propose(submit(number as u64, 500), soon()).await;
            (number as u64, reply)
        });
    }
    // Some proposals are answered before the leader stops, but most are not.
    for _ in 0..20 {
        proposals.join_next().await.unwrap().unwrap().1.unwrap();
    }
    cluster.stop(leader).await;
    while let Some(done) = proposals.join_next().await {
        let (number, reply) = done.unwrap();
        assert!(
            matches!(reply, Ok(Reply::Submitted { job: id, .. }) if id == job(number)),
            "{reply:?}"
        );
    }
    cluster.start(leader).await;
    cluster.settled().await;
    for node in cluster.nodes.values() {
        let counters = node.handle.view().counters().unwrap();
        assert_eq!(counters.queued, 400);
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_restart_keeps_everything() {
    let mut cluster = Cluster::formed(3).await;
    for number in 0..30 {
        let size = if number % 10 == 0 { 300_000 } else { 100 };
        cluster.propose(number % 3 + 1, submit(number, size)).await;
    }
    let (_, hash) = cluster.settled().await;
    for id in [1, 2, 3] {
        cluster.stop(id).await;
    }
    for id in [3, 1, 2] {
        cluster.start(id).await;
        cluster.nodes[&id].handle.bootstrap().await.unwrap();
    }
    for node in cluster.nodes.values() {
        node.handle.linearize(soon()).await.unwrap();
        assert_eq!(node.state().1, hash);
        let spec = node.handle.view().spec(job(20)).unwrap().unwrap();
        assert_eq!(spec.files[0].content.size(), 300_000);
    }
    assert_eq!(
        cluster.propose(2, submit(5, 1)).await,
        Reply::Submitted {
            job: job(5),
            joined: true
        }
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_catches_up_distant_follower() {
    let mut cluster = Cluster::new(3);
    cluster.snapshot_after = 40;
    cluster.form().await;
    let leader = cluster.leader().await;
    let away = cluster.followers(leader)[0];
    cluster.propose(leader, submit(10_000, 10)).await;
    cluster.settled().await;
    cluster.stop(away).await;
    let before = cluster.nodes[&leader].status().last_log_index;
    for number in 0..200 {
        let size = if number % 50 == 0 { 200_000 } else { 1_000 };
        cluster.propose(leader, submit(number, size)).await;
    }
    assert!(cluster.nodes[&leader].status().last_log_index > before + 150);
    for node in cluster.nodes.values() {
        node.until("a log that begins later", |status| {
            status.purged_index > before
        })
        .await;
    }
    // The leader may still hold entries that it read for the stopped node before they were purged.
    // A new leader must read them from the log and therefore needs the snapshot.
    let third = cluster.followers(leader)[0];
    hand_over(&cluster, Some(third)).await;

    cluster.start(away).await;
    cluster.settled().await;
    let node = cluster.nodes.get_mut(&away).unwrap();
    let mut resets = 0;
    while let Ok(notice) = node.notices.try_recv() {
        resets += usize::from(notice == LedgerChange::Reset);
    }
    assert!(resets > 0, "the log alone has brought it up");

    // The node must be fully functional again: after a restart, and as part of a majority of two.
    cluster.stop(away).await;
    cluster.start(away).await;
    cluster.settled().await;
    let leader = cluster.leader().await;
    let third = *cluster
        .nodes
        .keys()
        .find(|id| ![leader, away].contains(id))
        .unwrap_or(&leader);
    cluster.stop(third).await;
    assert_eq!(cluster.propose(away, submit(300, 10)).await, accepted(300));
    cluster.nodes[&away].handle.linearize(soon()).await.unwrap();
    assert!(
        cluster.nodes[&away]
            .handle
            .view()
            .job(job(150))
            .unwrap()
            .is_some()
    );
    cluster.start(third).await;
    cluster.settled().await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_of_large_entries_keeps_fewer() {
    const KEPT: u64 = 1 << 20;
    let mut cluster = Cluster::new(1);
    // The limit on the number of entries alone would keep 75 of them.
    cluster.snapshot_after = 300;
    cluster.log_kept = KEPT;
    cluster.form().await;
    for number in 0..320 {
        cluster.propose(1, submit(number, 64 << 10)).await;
    }
    let node = &cluster.nodes[&1];
    node.until("a log that is bounded", |status| status.purged_index > 280)
        .await;
    assert!(node.status().purged_index < 300, "some are kept");
    cluster.stop(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    let node = &cluster.nodes[&1];
    node.handle.linearize(soon()).await.unwrap();
    assert!(node.handle.view().job(job(0)).unwrap().is_some());
    assert!(node.handle.view().job(job(319)).unwrap().is_some());
    cluster.end().await;
}

/// The transfer of the snapshot takes longer than it takes the others to write several times as
/// many entries as lie between two snapshots. For each new entry, the link carries a little more of
/// the snapshot. A ping waits behind the whole transfer, so that must take few entries: on a busy
/// host only seven are written in a second.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_slow_snapshot_suffices_under_load() {
    const AWAY: u64 = 3;
    const BYTES_FOR_AN_ENTRY: usize = 32 * 1024;
    /// Entries within which the node must catch up. They pace the link, so they measure the time too.
    const MOST_ENTRIES: u64 = 2_000;
    let mut cluster = Cluster::new(3);
    cluster.snapshot_after = 20;
    let address = cluster.members[&AWAY].peer.clone();
    let link = Link::to(address.clone()).await;
    cluster.dial.insert(address, link.address.clone());
    cluster.form().await;
    let leader = cluster.leader().await;
    if leader == AWAY {
        hand_over(&cluster, Some(1)).await;
    }
    cluster.propose(1, submit(0, 10)).await;
    cluster.settled().await;
    cluster.stop(AWAY).await;
    for number in 1..=120 {
        let size = if number % 5 == 0 { 100_000 } else { 100 };
        cluster.propose(1, submit(number, size)).await;
    }

    // A snapshot that is being built when the transfer begins still purges the log. So the last one
    // must be finished, and the load must come after that beginning.
    let leader = cluster.leader().await;
    let most_in_log = cluster.snapshot_after * 3 / 2;
    let is_purged = |status: &Status| status.applied_index - status.purged_index < most_in_log;
    cluster.nodes[&leader].until("a purge", is_purged).await;
    link.close();
    let allow = link.allow();
    // The node creates a file when it has the first chunk, of 256 KiB.
    allow(11 * BYTES_FOR_AN_ENTRY);
    cluster.start(AWAY).await;
    let received = snapshot_directory(&cluster.directory(AWAY));
    let deadline = Instant::now() + TIMEOUT;
    while received.read_dir().unwrap().next().is_none() {
        assert!(Instant::now() < deadline, "no transfer has begun");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let leader = cluster.leader().await;
    let handle = cluster.nodes[&leader].handle.clone();
    let before = cluster.nodes[&leader].status().last_log_index;
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut load = tokio::spawn(async move {
        for number in (1_000..1_000 + MOST_ENTRIES).take_while(|_| !*stopped.borrow()) {
            handle.propose(submit(number, 100), soon()).await.unwrap();
            allow(BYTES_FOR_AN_ENTRY);
        }
    });
    let mut snapshots = 0;
    let caught_up = async {
        // The node must receive a snapshot, and then the log up to its end at that moment, while
        // the load continues.
        let mut target = None;
        loop {
            let last = cluster.nodes[&leader].status().last_log_index;
            let node = cluster.nodes.get_mut(&AWAY).unwrap();
            while let Ok(notice) = node.notices.try_recv() {
                if notice == LedgerChange::Reset {
                    snapshots += 1;
                    target = Some(last);
                }
            }
            if target.is_some_and(|target| node.status().applied_index >= target) {
                return last - before;
            }
            // The load continues, so there is always another entry.
            node.handle.applied().changed().await.unwrap();
        }
    };
    let written = tokio::select! {
        written = caught_up => Ok(written),
        ended = &mut load => Err(ended),
    };
    let written =
        written.unwrap_or_else(|end| panic!("{snapshots} snapshots were not enough: {end:?}"));
    println!("caught up after {written} entries");
    // Waits for the last reply, so that no proposal is in flight when the ledgers are compared.
    stop.send_replace(true);
    load.await.unwrap();
    assert_eq!(snapshots, 1, "it goes on with the log behind the first");
    assert!(
        written > 2 * cluster.snapshot_after,
        "only {written} entries were written meanwhile: this proves nothing"
    );
    link.open();
    cluster.settled().await;
    cluster.end().await;
}

/// Returns the events of a node up to the one that reports job `last` as finished.
async fn events_until(node: &mut Node, last: u64) -> Vec<Event> {
    let mut events = Vec::new();
    let finished = Event::Finished { job: job(last) };
    while events.last() != Some(&finished) {
        match timeout(TIMEOUT, node.notices.recv()).await {
            Ok(Some(LedgerChange::Events(more, _))) => {
                // The ledger must already show what an event reports.
                for event in &more {
                    if let Event::Finished { job } = event {
                        let job = node.handle.view().job(*job).unwrap().unwrap();
                        assert_eq!(job.state, JobState::Finished);
                    }
                }
                events.extend(more);
            }
            other => panic!("node {}: {other:?} behind {events:?}", node.id),
        }
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eligible_nodes_get_jobs_and_all_nodes_events() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.leader().await;
    let up = cluster.propose(2, node_up(7, 1)).await;
    assert_eq!(up, Reply::Node { requeued: 0 });
    cluster.propose(3, submit(1, 10)).await;
    cluster.nodes[&leader]
        .handle
        .linearize(soon())
        .await
        .unwrap();
    let waiting = cluster.nodes[&leader]
        .handle
        .view()
        .job(job(1))
        .unwrap()
        .unwrap();
    assert_eq!(waiting.state, JobState::Queued);

    // The leadership may have moved, so all nodes are told. Only the leader's decision counts.
    for node in cluster.nodes.values() {
        node.eligible.send_replace(BTreeSet::from([7]));
        node.handle.schedule();
    }
    let assigned = Event::Assigned {
        job: job(1),
        attempt: 1,
        node: 7,
        incarnation: 1,
    };
    let node = cluster.nodes.get_mut(&2).unwrap();
    let mut seen = Vec::new();
    while !seen.contains(&assigned) {
        match timeout(TIMEOUT, node.notices.recv()).await {
            Ok(Some(LedgerChange::Events(more, _))) => seen.extend(more),
            other => panic!("{other:?} behind {seen:?}"),
        }
    }
    assert_eq!(cluster.propose(1, complete(1, 1, 7)).await, COMMITTED);
    let mut all = Vec::new();
    for node in cluster.nodes.values_mut() {
        let mut events = events_until(node, 1).await;
        if node.id == 2 {
            seen.append(&mut events);
            events = std::mem::take(&mut seen);
        }
        all.push(events);
    }
    assert_eq!(all[0], all[1]);
    assert_eq!(all[1], all[2]);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_node_rejects_proposals() {
    let mut cluster = Cluster::formed(3).await;
    cluster.propose(1, submit(1, 10)).await;
    cluster.settled().await;
    let last = cluster.leader().await;
    for id in cluster.followers(last) {
        cluster.stop(id).await;
    }
    let node = &cluster.nodes[&last];
    node.until("the loss of its quorum", |status| !status.quorum)
        .await;
    let shortly = || Instant::now() + Duration::from_millis(500);
    // If the node offered them to Raft again and again, some deadline would fall within an attempt.
    let proposals = (0..1000).map(|later_ms| {
        let deadline = shortly() + Duration::from_millis(later_ms);
        node.handle.propose(submit(2, 10), deadline)
    });
    for result in futures::future::join_all(proposals).await {
        assert!(
            matches!(result, Err(ProposeError::Unavailable)),
            "{result:?}"
        );
    }
    let error = node.handle.linearize(shortly()).await.unwrap_err();
    assert_eq!(error, ReadError::Unavailable);
    // Local data can still be read.
    assert!(node.handle.view().job(job(1)).unwrap().is_some());

    // Together with one other node it forms a majority again.
    let other = [1, 2, 3].into_iter().find(|id| *id != last).unwrap();
    cluster.start(other).await;
    assert_eq!(cluster.propose(last, submit(3, 10)).await, accepted(3));
    cluster.settled().await;
    cluster.end().await;
}

/// Transfers the leadership, to any other node if `to` is `None`. Retries, because a transfer may
/// exceed its time limit on a busy host.
async fn hand_over(cluster: &Cluster, to: Option<u64>) {
    let deadline = soon();
    loop {
        let leader = cluster.leader().await;
        if to == Some(leader) {
            return;
        }
        let handle = &cluster.nodes[&leader].handle;
        match handle.transfer_leadership(to).await {
            Ok(()) if to.is_none() => {
                assert_ne!(cluster.leader().await, leader);
                return;
            }
            Ok(()) | Err(Error::Failed(_) | Error::NotLeader) => {}
            Err(error) => panic!("{error}"),
        }
        assert!(Instant::now() < deadline, "{leader} does not hand over");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_can_be_transferred() {
    let cluster = Cluster::formed(3).await;
    let first = cluster.leader().await;
    let follower = cluster.followers(first)[0];
    let error = cluster.nodes[&follower]
        .handle
        .transfer_leadership(None)
        .await;
    assert!(matches!(error, Err(Error::NotLeader)), "{error:?}");

    hand_over(&cluster, Some(follower)).await;
    cluster.propose(first, submit(1, 10)).await;
    hand_over(&cluster, None).await;
    cluster.propose(first, submit(2, 10)).await;
    let wrong = cluster.leader().await;
    let error = cluster.nodes[&wrong]
        .handle
        .transfer_leadership(Some(9))
        .await;
    assert!(matches!(error, Err(Error::Failed(_))), "{error:?}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_port_rejects_misdirected_calls() {
    let cluster = Cluster::formed(3).await;
    let hello = |process: &str| v1::HelloRequest {
        id: 1,
        process: process.to_owned(),
        peers: String::new(),
    };
    // All nodes, including the caller itself.
    for id in [1, 2, 3] {
        let node = &cluster.nodes[&id];
        node.until("its members", |status| status.initialized).await;
        let mut peer = cluster.nodes[&1].handle.peer(id).unwrap();
        let reply = peer.hello(hello("me")).await.unwrap().into_inner();
        assert_eq!((reply.id, reply.process.as_str()), (id, "me"));
        assert!(reply.initialized);
    }
    assert!(cluster.nodes[&1].handle.peer(4).is_none());

    // Calls without the metadata, for another node, and from another cluster.
    let address = format!("http://{}", cluster.members[&2].peer);
    let channel = tonic::transport::Endpoint::from_shared(address)
        .unwrap()
        .connect()
        .await
        .unwrap();
    let here = common::CLUSTER.to_string();
    let other = quorun_consensus::ClusterId([0; 16]).to_string();
    for (cluster_id, target, expected) in [
        (None, Some("2"), "quorun-cluster is missing"),
        (Some(here.as_str()), None, "quorun-target is missing"),
        (
            Some(here.as_str()),
            Some("3"),
            "this is node 2, but the call is for node 3",
        ),
        (
            Some(other.as_str()),
            Some("2"),
            "but the call is for cluster 0000",
        ),
    ] {
        let mut metadata = tonic::metadata::MetadataMap::new();
        metadata.insert("quorun-from", "1".parse().unwrap());
        if let Some(id) = cluster_id {
            metadata.insert("quorun-cluster", id.parse().unwrap());
        }
        if let Some(target) = target {
            metadata.insert("quorun-target", target.parse().unwrap());
        }
        let mut request = tonic::Request::new(hello("stranger"));
        *request.metadata_mut() = metadata.clone();
        let mut peer = v1::peer_client::PeerClient::new(channel.clone());
        let refused = peer.hello(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition);
        assert!(refused.message().contains(expected), "{refused}");

        let mut request = tonic::Request::new(v1::ReadIndexRequest { deadline_ms: 1 });
        *request.metadata_mut() = metadata;
        let mut consensus = v1::consensus_client::ConsensusClient::new(channel.clone());
        let refused = consensus.read_index(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition);
    }
    cluster.end().await;
}

/// The caller sends everything that an outsider can learn from the calls of a node. It only lacks
/// the secret.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_requires_the_secret() {
    let mut cluster = Cluster::new(3);
    cluster.access.secrets = Secrets::parse(&"s".repeat(40)).unwrap();
    cluster.form().await;
    cluster.propose(1, submit(1, 10)).await;

    let address = format!("http://{}", cluster.members[&2].peer);
    let endpoint = tonic::transport::Endpoint::from_shared(address).unwrap();
    let channel = endpoint.connect().await.unwrap();
    let mut consensus = v1::consensus_client::ConsensusClient::new(channel.clone());
    let mut peer = v1::peer_client::PeerClient::new(channel);
    let wrong_proof = "0".repeat(64);
    for proof in [None, Some(""), Some(wrong_proof.as_str())] {
        macro_rules! refused {
            ($client:ident . $call:ident ( $message:expr )) => {
                let mut request = tonic::Request::new($message);
                let metadata = request.metadata_mut();
                metadata.insert("quorun-from", "1".parse().unwrap());
                metadata.insert("quorun-target", "2".parse().unwrap());
                metadata.insert(
                    "quorun-cluster",
                    common::CLUSTER.to_string().parse().unwrap(),
                );
                if let Some(proof) = proof {
                    metadata.insert("quorun-proof", proof.parse().unwrap());
                }
                let status = $client.$call(request).await.map(drop).unwrap_err();
                assert_eq!(status.code(), Code::Unauthenticated, "{status}");
            };
        }
        // These streams never end, so the calls must be rejected before the streams are read.
        refused!(consensus.stream_append(futures::stream::pending()));
        refused!(consensus.stream_propose(futures::stream::pending()));
        refused!(consensus.install_snapshot(futures::stream::pending()));
        refused!(consensus.offer_snapshot(v1::OfferSnapshotRequest::default()));
        refused!(consensus.vote(v1::VoteRequest::default()));
        refused!(consensus.transfer_leader(v1::TransferLeaderRequest::default()));
        refused!(consensus.propose(v1::ProposeRequest::default()));
        refused!(consensus.recall(v1::RecallRequest::default()));
        refused!(consensus.confirm_term(v1::ConfirmTermRequest::default()));
        refused!(consensus.read_index(v1::ReadIndexRequest::default()));
        refused!(peer.hello(v1::HelloRequest::default()));
        refused!(peer.heartbeat(v1::HeartbeatRequest::default()));
        refused!(peer.move_leader(v1::MoveLeaderRequest::default()));
        refused!(peer.watch(v1::WatchRequest::default()));
    }
    // A node that already has a second secret must keep working with the others.
    cluster.stop(3).await;
    let both = format!("{}\n{}", "s".repeat(40), "n".repeat(40));
    cluster.access.secrets = Secrets::parse(&both).unwrap();
    cluster.start(3).await;
    cluster.propose(3, submit(2, 10)).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_or_damaged_directory_prevents_start() {
    let mut cluster = Cluster::formed(3).await;
    cluster.propose(1, submit(1, 10)).await;
    cluster.stop(2).await;
    cluster.stop(3).await;

    let own = cluster.directory(2);
    let aside = cluster.dir().join("aside");
    std::fs::rename(&own, &aside).unwrap();
    std::fs::rename(cluster.directory(3), &own).unwrap();
    let error = cluster.try_start(2).await.unwrap_err();
    assert!(
        matches!(error, Error::Storage(StorageError::Foreign { .. })),
        "{error}"
    );
    assert!(error.to_string().contains("belongs to node 3"), "{error}");

    std::fs::rename(&own, cluster.directory(3)).unwrap();
    std::fs::rename(&aside, &own).unwrap();
    let database = std::fs::OpenOptions::new()
        .write(true)
        .open(own.join("log/db"))
        .unwrap();
    database.set_len(0).unwrap();
    let error = cluster.try_start(2).await.unwrap_err();
    assert!(
        matches!(error, Error::Storage(StorageError::Damaged { .. })),
        "{error}"
    );

    // The other two nodes do not need it.
    cluster.start(3).await;
    assert_eq!(cluster.propose(3, submit(2, 10)).await, accepted(2));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_node_reports_it() {
    let cluster = Cluster::formed(1).await;
    let handle = cluster.nodes[&1].handle.clone();
    let stopped = tokio::spawn({
        let handle = handle.clone();
        async move { handle.stopped().await }
    });
    handle.shutdown().await;
    assert!(matches!(stopped.await.unwrap(), Error::Stopped));
    assert!(matches!(handle.stopped().await, Error::Stopped));
    handle.shutdown().await;
    let error = handle.propose(submit(1, 10), soon()).await.unwrap_err();
    assert_eq!(error, ProposeError::Stopped);
    assert_eq!(
        handle.linearize(soon()).await.unwrap_err(),
        ReadError::Stopped
    );
    assert!(matches!(handle.state(), Err(Error::Stopped)));
    handle.view().counters().unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_membership_change_is_finished() {
    let mut cluster = Cluster::new(4);
    let joining = cluster.members.remove(&4).unwrap();
    cluster.form().await;
    let leader = cluster.leader().await;
    cluster.propose(leader, submit(1, 10)).await;
    cluster.members.insert(4, joining.clone());
    cluster.start(4).await;
    let handle = cluster.nodes[&leader].handle.clone();
    handle.add_learner(4, joining.clone()).await.unwrap();
    handle.add_learner(4, joining).await.unwrap(); // harmless
    cluster.nodes[&4]
        .until("the job", |status| status.applied_index >= 1)
        .await;
    let follower = cluster
        .followers(leader)
        .into_iter()
        .find(|id| *id != 4)
        .unwrap();
    let error = cluster.nodes[&follower]
        .handle
        .change_voters([1, 2].into())
        .await;
    assert!(matches!(error, Err(Error::NotLeader)), "{error:?}");

    // Only the leader of the new voters is running. The second half of the change can therefore not
    // be committed, and then the leader stops.
    let others: Vec<_> = cluster
        .followers(leader)
        .into_iter()
        .filter(|id| *id != 4)
        .collect();
    cluster.stop(4).await;
    let absent = 4;
    let wanted: BTreeSet<u64> = [leader, absent].into();
    let changing = tokio::spawn(async move { handle.change_voters(wanted).await });
    for id in &others {
        cluster.nodes[id]
            .until("the first half of the change", |status| status.changing)
            .await;
    }
    cluster.stop(leader).await;
    changing.await.unwrap().unwrap_err();

    // The next leader needs a majority of both the old and the new voters.
    cluster.start(4).await;
    cluster.start(leader).await;
    let next = cluster.leader().await;
    cluster.nodes[&next]
        .until("the change", |status| status.changing)
        .await;
    let deadline = soon();
    // Rejected until the first half of the change is committed.
    while let Err(error) = cluster.nodes[&next].handle.finish_change().await {
        assert!(Instant::now() < deadline, "{error}");
        let mut status = cluster.nodes[&next].handle.status();
        let _ = timeout(Duration::from_millis(100), status.changed()).await;
    }
    for node in cluster.nodes.values() {
        let done = |status: &quorun_consensus::Status| {
            !status.changing && status.voters == BTreeSet::from([leader, absent])
        };
        node.until("the second half of the change", done).await;
    }
    // Nodes that have lost their vote keep following until they are removed. Another node may
    // become the leader in the meantime. Nodes that are already removed do not learn of it, and a
    // removed node may still consider itself the leader.
    let deadline = soon();
    let kept = BTreeSet::from([leader, absent]);
    let out = |node: &Node| node.status().members.keys().copied().eq(kept.clone());
    while !kept.iter().all(|id| out(&cluster.nodes[id])) {
        assert!(Instant::now() < deadline, "they cannot be put out");
        for node in cluster.nodes.values().filter(|node| node.status().leading) {
            for id in &others {
                // Fails if the node no longer leads, or if the learner is already removed.
                let _ = timeout(Duration::from_secs(1), node.handle.remove_learner(*id)).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.propose(leader, submit(2, 10)).await;
    cluster.end().await;
}
