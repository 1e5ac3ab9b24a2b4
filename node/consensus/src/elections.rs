//! Patience in elections.
//!
//! openraft's timeout suits quick disks, where it keeps the time without a leader short. But an
//! election needs four syncs in a row: candidate and voter save the vote, and then its result. On a
//! slow disk each node's timeout would run out meanwhile, and its new election would void the old.
//!
//! So a node that has saved a vote gives that election time: twice what its own sync took, and more
//! after each further term without a commit. Until then it neither asks for pre-votes nor grants
//! them, and every election by timeout begins with those. It waits a random time longer before it
//! asks, so that two candidates do not split the votes again. Pre-votes decide nothing, so none of
//! this affects safety.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use parking_lot::Mutex;
use quorun_model::NodeId;
use tokio::time::Instant;
use tracing::warn;

/// Longest time that a node gives an election, or waits for the reply of a voter.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(8);
/// Time that the second election in a row gets beyond its syncs. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Time after which, and interval at which, a node says why it is not elected.
const REPORT_EVERY: Duration = Duration::from_secs(5);

/// Elections that this node has seen since the last commit.
#[derive(Debug, Default)]
pub(crate) struct Elections(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    term: u64,
    /// Number of terms in which this node has saved a vote.
    rounds: u32,
    grants_from: Option<Instant>,
    asks_from: Option<Instant>,
    /// Reason why each voter has not supported this node.
    refusals: BTreeMap<NodeId, String>,
    /// Time of the first of these refusals.
    refused_since: Option<Instant>,
}

impl Elections {
    /// Notes that saving a vote of this term took the time `sync`.
    pub(crate) fn note_vote(&self, term: u64, sync: Duration) {
        let mut state = self.0.lock();
        let is_new_round = term > state.term;
        state.term = term;
        state.rounds += u32::from(is_new_round);

        let backoff = match state.rounds.checked_sub(2) {
            Some(doublings) => FIRST_BACKOFF.saturating_mul(2_u32.saturating_pow(doublings)),
            None => Duration::ZERO,
        };
        let wait = MAX_WAIT.min(2 * sync + backoff.min(MAX_BACKOFF));
        let now = Instant::now();
        state.grants_from = Some(now + wait);
        state.asks_from = Some(now + wait + random_below(wait));

        // A single split vote is no reason for concern.
        if is_new_round && state.rounds > 2 {
            let failed = state.rounds - 1;
            warn!(
                term,
                failed,
                ?sync,
                ?wait,
                "elections fail: votes are split or late"
            );
        }
    }

    /// Notes a commit, which shows that a leader has a majority.
    pub(crate) fn note_commit(&self) {
        *self.0.lock() = State::default();
    }

    /// Notes why a voter does not support this node, and logs all reasons if that lasts.
    pub(crate) fn note_refusal(&self, voter: NodeId, reason: String) {
        let mut state = self.0.lock();
        let age = state
            .refused_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        state.refusals.insert(voter, reason);
        if age < REPORT_EVERY {
            return;
        }

        state.refused_since = None;
        let voters = std::mem::take(&mut state.refusals);
        // An idle leader commits nothing, so older refusals can be from an outage that is over.
        if age < REPORT_EVERY + MAX_WAIT {
            warn!(
                ?voters,
                "elections fail: this node hears no leader, and gets no majority"
            );
        }
    }

    /// Returns whether this node may grant a pre-vote.
    pub(crate) fn may_grant(&self) -> bool {
        self.0.lock().grants_from <= Some(Instant::now())
    }

    /// Returns whether this node may ask for pre-votes, and count them.
    pub(crate) fn may_ask(&self) -> bool {
        self.0.lock().asks_from <= Some(Instant::now())
    }
}

fn random_below(limit: Duration) -> Duration {
    let drawn = RandomState::new().hash_one(()) as u8;
    #[cfg(feature = "simulation")]
    let drawn = quorun_storage::simulation::random(rand::RngExt::random).unwrap_or(drawn);
    limit * u32::from(drawn) / 256
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Returns the time until a node grants pre-votes again, in milliseconds.
    async fn wait_after(elections: &Elections, term: u64, sync_ms: u64) -> u64 {
        elections.note_vote(term, Duration::from_millis(sync_ms));
        let mut waited_ms = 0;
        while !elections.may_grant() {
            assert!(!elections.may_ask());
            advance(Duration::from_millis(10)).await;
            waited_ms += 10;
        }
        advance(Duration::from_millis(waited_ms)).await;
        assert!(elections.may_ask());
        waited_ms
    }

    #[tokio::test(start_paused = true)]
    async fn wait_follows_the_disk_and_grows_until_a_commit() {
        let elections = Elections::default();
        for (term, expected_ms) in [(1, 0), (1, 0), (2, 100), (3, 200), (4, 400)] {
            assert_eq!(wait_after(&elections, term, 0).await, expected_ms);
        }
        elections.note_commit();
        assert_eq!(wait_after(&elections, 5, 500).await, 1_000);
        assert_eq!(wait_after(&elections, 6, 60_000).await, 8_000);
    }
}
