//! Transport of forwarded commands to the leader.

use bytes::Bytes;
use quorun_model::NodeId;
use quorun_proto::v1;

use super::IN_FLIGHT;
use crate::network::{
    ConsensusClient, Exchange, IdleExchanges, LARGE_REQUEST, NoReply, never_sent,
};

type ProposalStream = Exchange<v1::ProposeRequest, v1::ProposeReply>;

/// Sends batches to the leader, over streams that stay open.
#[derive(Debug, Default)]
pub(super) struct Forwarder(IdleExchanges<v1::ProposeRequest, v1::ProposeReply, IN_FLIGHT>);

impl Forwarder {
    /// Returns a stream that the leader has accepted. No command is sent for that.
    pub(super) async fn connect(
        &self,
        leader: NodeId,
        client: &mut ConsensusClient,
    ) -> Result<ProposalStream, NoReply> {
        if let Some(stream) = self.0.take(leader) {
            return Ok(stream);
        }
        let opened = Exchange::open(leader, |requests| client.stream_propose(requests)).await;
        opened.map_err(|status| {
            tracing::debug!(%status, target_node = leader, "no stream for proposals");
            NoReply::NotSent
        })
    }

    /// Sends a batch and waits for its reply. If the caller stops waiting, the stream is dropped
    /// together with the reply.
    pub(super) async fn propose(
        &self,
        stream: ProposalStream,
        client: ConsensusClient,
        request: v1::ProposeRequest,
    ) -> Result<v1::ProposeReply, NoReply> {
        if request.commands.iter().map(Bytes::len).sum::<usize>() >= LARGE_REQUEST {
            self.0.keep(stream);
            return call(client, request).await;
        }
        let (reply, stream) = stream.ask(request).await?;
        self.0.keep(stream);
        Ok(reply)
    }
}

async fn call(
    mut client: ConsensusClient,
    request: v1::ProposeRequest,
) -> Result<v1::ProposeReply, NoReply> {
    match client.propose(request).await {
        Ok(reply) => Ok(reply.into_inner()),
        Err(status) if never_sent(&status) => Err(NoReply::NotSent),
        Err(status) => Err(NoReply::Broken(status)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::Ordering;

    use quorun_storage::ClusterId;
    use tokio::runtime::{Handle, Runtime};

    use super::*;
    use crate::fake_peer::Peer;
    use crate::network::Peers;
    use crate::peer_access::PeerAccess;

    fn serve(peer: &Peer) -> (Runtime, ConsensusClient) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let peers = Peers::new(
            ClusterId([1; 16]),
            1,
            Handle::current(),
            BTreeMap::new(),
            PeerAccess::default(),
        );
        (peer.serve(listener), peers.consensus(2, &address).unwrap())
    }

    /// Proposes a command of this size, and checks that the reply belongs to it.
    async fn propose(
        forwarder: &Forwarder,
        leader: NodeId,
        client: &ConsensusClient,
        size: usize,
    ) -> Result<(), NoReply> {
        let commands = vec![Bytes::from(vec![7; size])];
        let request = v1::ProposeRequest {
            commands: commands.clone(),
            deadline_ms: 1000,
        };
        let stream = forwarder.connect(leader, &mut client.clone()).await?;
        let reply = forwarder.propose(stream, client.clone(), request).await?;
        let expected = v1::propose_reply::Result::Replies(v1::Replies { replies: commands });
        assert_eq!(reply.result, Some(expected));
        Ok(())
    }

    #[tokio::test]
    async fn batches_to_one_leader_share_a_stream() {
        let (forwarder, peer) = (Forwarder::default(), Peer::default());
        let (served, client) = serve(&peer);
        for (leader, size, streams) in [(2, LARGE_REQUEST, 1), (2, 1, 1), (2, 2, 1), (3, 3, 2)] {
            propose(&forwarder, leader, &client, size).await.unwrap();
            assert_eq!(peer.streams.load(Ordering::Acquire), streams);
        }
        served.shutdown_background();
    }

    #[tokio::test]
    async fn only_a_batch_that_was_sent_is_uncertain() {
        let (forwarder, peer) = (Forwarder::default(), Peer::default());
        let (served, client) = serve(&peer);
        peer.refuses.store(true, Ordering::Release);
        let broken = propose(&forwarder, 2, &client, 1).await;
        assert!(matches!(broken, Err(NoReply::Broken(_))), "{broken:?}");
        peer.refuses.store(false, Ordering::Release);
        propose(&forwarder, 2, &client, 1).await.unwrap();

        let mut idle = forwarder.0.take(2).unwrap();
        tokio::task::spawn_blocking(|| drop(served)).await.unwrap();
        idle.ended().await;
        forwarder.0.keep(idle);
        let dead = propose(&forwarder, 2, &client, 1).await;
        assert!(matches!(dead, Err(NoReply::NotSent)), "{dead:?}");
    }
}
