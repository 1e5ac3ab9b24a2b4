//! openraft's test suite for storage implementations, run on the log store and the ledger store.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use quorun_storage::{ClusterId, LedgerStore, Location, LogStore};
use tokio::sync::{mpsc, watch};

use crate::log_storage::LogStorage;
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

struct Builder;

impl StoreBuilder<TypeConfig, LogStorage, StateMachine, tempfile::TempDir> for Builder {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogStorage, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let location = Location {
            data_dir: dir.path().to_owned(),
            cluster: ClusterId([1; 16]),
            node: 0,
        };
        let log = LogStorage {
            log: LogStore::open(&location).unwrap(),
            elections: std::sync::Arc::default(),
        };
        let ledger = LedgerStore::open(dir.path(), None).unwrap();
        let (notify, _) = mpsc::unbounded_channel();
        // The suite applies entries that are in no log.
        let (_, durable) = watch::channel(u64::MAX);
        Ok((dir, log, StateMachine::new(ledger, durable, notify)))
    }
}

#[test]
fn stores_pass_openraft_suite() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(Suite::test_all(Builder)).unwrap();
}
