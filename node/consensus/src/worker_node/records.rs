//! Records of the ledger, from this node's disk or from its upstream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorun_ledger::store::Pair;
use quorun_ledger::{Store, StoreError};
use quorun_proto::v1::{self, read_records_request::Wanted};
use quorun_storage::LedgerStore;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{PAUSE, Upstream};

/// Time limit of one read from the upstream. It allows for the change to another one.
const DEADLINE: Duration = Duration::from_secs(8);
/// Smallest and largest number of records in a page. A scan asks for more the longer it goes on.
const PAGE: (u32, u32) = (4, 256);

/// Records for one query of the ledger. On a worker node each read waits for the network, so it
/// needs a thread that may block.
#[derive(Debug)]
pub struct Records(Source);

#[derive(Debug)]
enum Source {
    Local(LedgerStore),
    Remote(Arc<Upstream>, Mutex<Page>),
}

/// All records with keys in `from..to`, in order. It saves a scan one call for each record.
#[derive(Debug, Default)]
struct Page {
    from: Vec<u8>,
    to: Vec<u8>,
    records: Vec<v1::Record>,
}

impl Page {
    /// Returns whether the page shows which record is the first in `from..to`, and that record.
    fn first(&self, from: &[u8], to: &[u8]) -> (bool, Option<Pair>) {
        let place = self.records.partition_point(|record| record.key < from);
        let found = self.records.get(place).filter(|record| record.key < to);
        let is_known = *self.from <= *from && (found.is_some() || *to <= *self.to);
        (is_known, found.cloned().map(pair))
    }
}

fn pair(record: v1::Record) -> Pair {
    (record.key, record.value)
}

fn range(from: &[u8], to: &[u8], limit: u32) -> v1::KeyRange {
    v1::KeyRange {
        from: Bytes::copy_from_slice(from),
        to: Bytes::copy_from_slice(to),
        limit,
    }
}

impl Records {
    pub(crate) const fn local(ledger: LedgerStore) -> Self {
        Self(Source::Local(ledger))
    }

    pub(crate) fn remote(upstream: Arc<Upstream>) -> Self {
        Self(Source::Remote(upstream, Mutex::default()))
    }
}

impl Store for Records {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match &self.0 {
            Source::Local(ledger) => ledger.get(key),
            Source::Remote(upstream, _) => {
                let mut reply = read(upstream, Wanted::Key(Bytes::copy_from_slice(key)))?;
                Ok(reply.records.pop().map(|record| record.value))
            }
        }
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        let (upstream, mut page) = match &self.0 {
            Source::Local(ledger) => return ledger.first(from, to),
            Source::Remote(upstream, page) => (upstream, page.lock()),
        };
        if let (true, found) = page.first(from, to) {
            return Ok(found);
        }
        let before = u32::try_from(page.records.len()).unwrap_or(u32::MAX);
        let limit = before.saturating_mul(4).clamp(PAGE.0, PAGE.1);
        let reply = read(upstream, Wanted::First(range(from, to, limit)))?;
        let last = reply.records.last().filter(|_| reply.more);
        *page = Page {
            from: from.to_vec(),
            to: last.map_or(to, |last| &last.key).to_vec(),
            records: reply.records,
        };
        Ok(page.records.first().cloned().map(pair))
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        match &self.0 {
            Source::Local(ledger) => ledger.last(from, to),
            Source::Remote(upstream, _) => {
                let mut reply = read(upstream, Wanted::Last(range(from, to, 1)))?;
                Ok(reply.records.pop().map(pair))
            }
        }
    }
}

/// Reads from the upstream, and blocks the thread meanwhile.
fn read(upstream: &Arc<Upstream>, wanted: Wanted) -> Result<v1::ReadRecordsReply, StoreError> {
    let (sender, receiver) = oneshot::channel();
    let own = upstream.clone();
    upstream.runtime.spawn(async move {
        let began = Instant::now();
        let reply = timeout(DEADLINE, ask(&own, wanted)).await;
        own.metrics.read.since(began);
        // The caller waits.
        let _ = sender.send(reply);
    });
    let failed = |reason: &str| Err(StoreError::Io(reason.to_owned()));
    match receiver.blocking_recv() {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(_)) => failed("this worker node reaches no member of the cluster"),
        Err(_) => failed("consensus has ended"),
    }
}

/// Asks one upstream after the other, until one answers.
async fn ask(upstream: &Upstream, wanted: Wanted) -> v1::ReadRecordsReply {
    let mut clients = upstream.client.subscribe();
    loop {
        let client = clients.borrow_and_update().clone();
        let request = v1::ReadRecordsRequest {
            next_index: *upstream.next.borrow(),
            wanted: Some(wanted.clone()),
        };
        let call = async {
            let reply = match client {
                Some(mut client) => client.read_records(request).await.ok(),
                None => None,
            };
            if reply.is_none() {
                tokio::time::sleep(PAUSE).await;
            }
            reply
        };
        tokio::select! {
            reply = call => if let Some(reply) = reply {
                upstream.advance(reply.get_ref().next_index);
                return reply.into_inner();
            },
            _ = clients.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_answers_only_for_its_range() {
        let record = |key: &'static str| v1::Record {
            key: key.into(),
            value: Bytes::new(),
        };
        let page = Page {
            from: b"c".to_vec(),
            to: b"m".to_vec(),
            records: vec![record("d"), record("g")],
        };
        for (from, to, expected) in [
            ("c", "z", Some(Some("d"))),
            ("d", "z", Some(Some("d"))),
            ("e", "z", Some(Some("g"))),
            ("e", "g", Some(None)),
            ("h", "m", Some(None)),
            ("h", "n", None),
            ("b", "z", None),
        ] {
            let (is_known, found) = page.first(from.as_bytes(), to.as_bytes());
            let found = is_known.then(|| found.map(|(key, _)| key));
            let expected = expected.map(|key| key.map(Bytes::from));
            assert_eq!(found, expected, "{from}..{to}");
        }
    }
}
