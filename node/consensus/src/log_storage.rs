//! The Raft log as openraft's log storage.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use quorun_storage::{LogStore, READ_LIMIT};
use tokio::time::Instant;

use crate::conversions::{
    entry_from_stored, entry_to_stored, log_id_from_proto, log_id_to_proto, vote_of, vote_to_proto,
};
use crate::elections::Elections;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// The log that openraft writes.
#[derive(Clone, Debug)]
pub(crate) struct LogStorage {
    pub(crate) log: LogStore,
    pub(crate) elections: Arc<Elections>,
}

impl LogStorage {
    async fn read(&self, range: impl RangeBounds<u64>, limit: usize) -> io::Result<Vec<Entry>> {
        let entries = self.log.read(range, limit).await?.into_iter();
        Ok(entries.map(entry_from_stored).collect::<Result<_, _>>()?)
    }
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        self.read(range, usize::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.vote().map(vote_of))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, READ_LIMIT).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let range = self.log.range();
        Ok(LogState {
            last_purged_log_id: range.purged.map(log_id_from_proto),
            last_log_id: range.last.map(log_id_from_proto),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let began = Instant::now();
        self.log.save_vote(vote_to_proto(vote)).await?;
        self.elections
            .note_vote(vote.leader_id.term, began.elapsed());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.elections.note_commit();
        self.log.set_committed(committed.map(log_id_to_proto))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.log.committed().map(log_id_from_proto))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter().map(entry_to_stored);
        let done = Box::new(move |result| callback.io_completed(result));
        self.log.append(entries, done)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last.map(log_id_to_proto))
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(log_id_to_proto(upto))
    }
}
