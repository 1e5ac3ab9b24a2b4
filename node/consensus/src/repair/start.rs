//! Start of a node whose ledger is damaged.
//!
//! Raft needs only the ledger's position and the membership there. So it runs on a stand-in without
//! records, while the rest of the node waits for the repair.

use std::time::Duration;

use futures::future::BoxFuture;
use quorun_storage::{
    LedgerMeta, LedgerStore, Location, LogStore, LostLedger, Stores, blocking, open_for_repair,
};
use tokio::time::sleep;

use super::{Offer, REMEDY, pause};
use crate::error::Error;
use crate::handle::Handle;
use crate::network::Peers;
use crate::options::Options;

/// Number of rounds without a copy after which a start fails. Their pauses add up to a minute.
const ROUNDS: u32 = 10;
/// Interval at which a start looks at the repair.
const POLL: Duration = Duration::from_millis(50);

/// Opens the log and the ledger, or a stand-in for a ledger that is too damaged.
pub(crate) async fn open_stores(
    options: &Options,
    peers: &Peers,
) -> Result<(LogStore, LedgerStore), Error> {
    let location = Location {
        data_dir: options.data_dir.clone(),
        cluster: options.cluster,
        node: options.id,
    };
    let opened = blocking(move || open_for_repair(&location)).await;
    let lost = match opened.map_err(|error| Error::storage(&error))?? {
        Stores::Open(log, ledger) => return Ok((log, ledger)),
        Stores::LedgerLost(lost) => lost,
    };

    let Some(meta) = position(&lost, options, peers).await else {
        lost.log.close();
        return Err(Error::Storage(quorun_storage::Error::Damaged {
            path: options.data_dir.join("ledger"),
            what: format!("{}, and no node of --peers has a copy", lost.cause),
        }));
    };
    let stores = blocking(move || lost.with_stand_in(&meta)).await;
    Ok(stores.map_err(|error| Error::storage(&error))??)
}

/// Returns the position of the stand-in. Without a manifest, that is the beginning of the log, and
/// only the peers know the membership there.
async fn position(lost: &LostLedger, options: &Options, peers: &Peers) -> Option<LedgerMeta> {
    if lost.meta.is_some() {
        return lost.meta.clone();
    }
    let Some(purged) = lost.log.range().purged else {
        return Some(LedgerMeta::default());
    };

    let mut others = options.members.clone();
    others.remove(&options.id);
    if others.is_empty() {
        return None;
    }

    for round in 0..ROUNDS {
        for (id, member) in &others {
            let mut meta = match Offer::ask(peers, *id, member, purged.index + 1).await {
                Ok(offer) => offer.meta,
                Err(error) => {
                    tracing::warn!(target_node = id, %error, cause = lost.cause, "the ledger is lost, and this member has no copy");
                    continue;
                }
            };

            // A later membership comes with the log. Until then the node stands for no election.
            if meta.membership_id.is_some_and(|id| id.index > purged.index) {
                meta = LedgerMeta::default();
            }
            meta.applied = Some(purged);
            return Some(meta);
        }
        sleep(pause(round)).await;
    }
    None
}

impl Handle {
    /// Waits until the ledger is not damaged, for a node that cannot start without its records.
    ///
    /// # Errors
    /// Returns an error if the damage lasts and there is no other member, if none has had a copy for
    /// a minute, or if consensus has ended.
    pub fn repaired(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            while let Some(cause) = self.shared.ledger().and_then(LedgerStore::damage) {
                let status = self.status().borrow().clone();
                let is_alone = status.members.keys().eq([&self.shared.id]);
                let rounds = if is_alone { 1 } else { ROUNDS };
                if self.shared.metrics.repairs.failed_rounds() >= rounds {
                    return Err(Error::storage(&format!("{cause}; {REMEDY}")));
                }

                // Nothing else of this node runs yet that would give the leadership away.
                if status.leading
                    && let Err(error) = self.transfer_leadership(None).await
                {
                    tracing::debug!(%error, "leadership not handed over");
                }
                tokio::select! {
                    error = self.stopped() => return Err(error),
                    () = sleep(POLL) => {}
                }
            }
            Ok(())
        })
    }
}
