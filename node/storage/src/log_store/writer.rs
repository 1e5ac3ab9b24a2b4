//! The writer: the only thread that writes the log.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use prost::Message as _;
use quorun_metrics::Operation;

use super::ahead::WriteAhead;
use super::behind::{Behind, Changed};
use super::change::{Change, Changes};
use super::disk::{self, Disk};
use super::watermark::Watermark;
use super::{Location, Shared, open};
use crate::entry::{LogId, next_index};
use crate::error::Error;
use crate::files;
use crate::room::{Need, is_full};

/// Maximum number of operations that are written together.
const MAX_OPS: usize = 4096;
/// Size of entries at which no more operations are added to a write, in bytes.
const MAX_BYTES: usize = 2 << 20;
/// Duration of a write above which a warning is logged.
const SLOW_WRITE: Duration = Duration::from_millis(250);

/// Pause before garbage is removed while the database is synced.
const SYNC_PAUSE: Duration = Duration::from_millis(5);

/// Called when a change is on disk, or could not be written.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Operation for the writer.
pub(super) enum Op {
    Change(Change, Option<Done>),
    /// Moves the log into this empty database.
    Renew(Disk, Done),
    /// Opens the database again if it has stopped for lack of room.
    Recover(Done),
    Close,
}

/// Channel to the writer.
#[derive(Clone, Debug)]
pub(super) enum WriterQueue {
    Thread(mpsc::Sender<Op>),
    #[cfg(feature = "simulation")]
    Task(tokio::sync::mpsc::UnboundedSender<Op>),
}

impl WriterQueue {
    /// Creates a channel to a writer that runs as a thread.
    pub(super) fn new() -> (Self, mpsc::Receiver<Op>) {
        let (ops, waiting) = mpsc::channel();
        (Self::Thread(ops), waiting)
    }

    pub(super) fn send(&self, op: Op) -> io::Result<()> {
        let taken = match self {
            Self::Thread(ops) => ops.send(op).is_ok(),
            #[cfg(feature = "simulation")]
            Self::Task(ops) => ops.send(op).is_ok(),
        };
        if taken {
            return Ok(());
        }
        Err(io::Error::other("the log is closed"))
    }
}

impl Op {
    fn size(&self) -> usize {
        match self {
            Self::Change(Change::Append(append), _) => append.entries.iter().map(|e| e.len()).sum(),
            _ => 0,
        }
    }
}

/// Returns the need of a write of this size, in bytes.
const fn need(bytes: usize) -> Need {
    Need {
        part: "the log",
        bytes: bytes as u64,
    }
}

fn copy_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// State of the writer.
pub(super) struct Writer {
    location: Location,
    shared: Arc<Shared>,
    ahead: WriteAhead,
    watermark: Watermark,
    behind: Behind,
    /// Last change that is in the database.
    stored: u64,
    /// Last change that the database has on disk.
    synced: u64,
    /// Thread that syncs the database, and the last change that it will have on disk then.
    syncing: Option<(JoinHandle<io::Result<()>>, u64)>,
    failed: bool,
}

/// A batch in the write-ahead file.
struct Written {
    started: Instant,
    /// Lasts until the batch is on disk. `None` if it is empty.
    operation: Option<Operation>,
    /// Callers that wait until the batch is on disk.
    waiters: Vec<Done>,
    /// Whether there is anything to sync.
    result: io::Result<bool>,
}

impl Writer {
    /// Creates a writer of a log whose database has everything on disk.
    pub(super) const fn new(
        location: Location,
        shared: Arc<Shared>,
        ahead: WriteAhead,
        watermark: Watermark,
        behind: Behind,
    ) -> Self {
        let change = behind.state.change;
        Self {
            location,
            shared,
            ahead,
            watermark,
            behind,
            stored: change,
            synced: change,
            syncing: None,
            failed: false,
        }
    }

    /// Writes batches of operations until the log is closed.
    pub(super) fn run(mut self, waiting: &mpsc::Receiver<Op>) {
        loop {
            // Block only if the database has no work left, which is otherwise done while idle.
            let is_behind = self.behind.pending_bytes() >= self.ahead.slack();
            let first = if self.failed || !(is_behind || self.behind.has_garbage()) {
                match waiting.recv() {
                    Ok(op) => Some(op),
                    Err(mpsc::RecvError) => return,
                }
            } else {
                let pause = if self.is_syncing() {
                    SYNC_PAUSE
                } else if self.lacks_room() {
                    files::ROOM_PAUSE
                } else {
                    Duration::ZERO
                };
                match waiting.recv_timeout(pause) {
                    Ok(op) => Some(op),
                    Err(mpsc::RecvTimeoutError::Timeout) => None,
                    Err(mpsc::RecvTimeoutError::Disconnected) => return,
                }
            };

            // Everything that waits shares one sync.
            let mut ops = Vec::new();
            let mut size = 0;
            let mut next = first;
            while let Some(op) = next {
                size += op.size();
                ops.push(op);
                if ops.len() >= MAX_OPS || size >= MAX_BYTES {
                    break;
                }
                next = waiting.try_recv().ok();
            }

            let idle = ops.is_empty();
            let close = ops.iter().any(|op| matches!(op, Op::Close));
            let upkeep: Vec<_> = ops
                .extract_if(.., |op| matches!(op, Op::Renew(..) | Op::Recover(_)))
                .collect();
            let written = self.write_batch(ops);
            self.sync_and_acknowledge(written);
            for op in upkeep {
                match op {
                    Op::Renew(successor, done) => done(self.renew(successor)),
                    Op::Recover(done) => {
                        let checked = self.shared.disk().and_then(|disk| disk.check_room());
                        done(checked.or_else(|error| self.recover(error)));
                    }
                    Op::Change(..) | Op::Close => {}
                }
            }
            self.update_database(idle, close);
            if close {
                return;
            }
        }
    }

    /// Runs the writer as a task of the simulation. A simulated crash can occur while the disk is
    /// written.
    #[cfg(feature = "simulation")]
    pub(super) fn simulate(mut self, data_dir: std::path::PathBuf) -> WriterQueue {
        let (ops, mut waiting) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut ops = Vec::new();
            while waiting.recv_many(&mut ops, MAX_OPS).await > 0 {
                let ops = std::mem::take(&mut ops);
                let close = ops.iter().any(|op| matches!(op, Op::Close));
                let written = self.write_batch(ops);
                #[cfg(feature = "bugs")]
                let written = self.acknowledge_early(written);
                let result = crate::simulation::sync(&data_dir).await.and(written.result);
                self.sync_and_acknowledge(Written { result, ..written });
                self.update_database(self.behind.has_garbage(), close);
                if close {
                    return;
                }
            }
        });
        WriterQueue::Task(ops)
    }

    /// Writes a batch to the write-ahead file. Until it is synced, a crash may lose it.
    fn write_batch(&mut self, ops: Vec<Op>) -> Written {
        let started = Instant::now();
        let mut changes = Changes::default();
        let mut waiters = Vec::new();
        for op in ops {
            if let Op::Change(change, done) = op {
                changes.push(change);
                waiters.extend(done);
            }
        }

        let mut operation = None;
        let result = if self.failed {
            // Report the reason of the first failure to callers that have not heard of it.
            let first = self.shared.failure.borrow().clone();
            Err(io::Error::other(first.unwrap_or_else(|| {
                "the log's writer has failed before".to_owned()
            })))
        } else if changes.is_empty() {
            Ok(false)
        } else {
            operation = Some(self.shared.pace.begin());
            self.write_ahead(changes).map(|()| true)
        };
        Written {
            started,
            operation,
            waiters,
            result,
        }
    }

    fn write_ahead(&mut self, mut changes: Changes) -> io::Result<()> {
        /// Maximum size of the committed position, which may still be added.
        const COMMITTED_BYTES: usize = 64;

        // A write-ahead file may be reused only when the database has its changes on disk.
        let needed = self
            .ahead
            .overwritten_by(changes.encoded_len() + COMMITTED_BYTES);
        if self.synced < needed {
            self.sync_database(needed)
                .or_else(|error| self.recover(error))?;
        }

        while let Err(error) = self.apply(&changes) {
            self.recover(error)?;
        }
        if let Some(committed) = self.newly_committed() {
            self.behind.committed = Some(committed);
            changes.push(Change::Committed(committed));
        }

        let state = &mut self.behind.state;
        state.change += 1;
        self.shared.room.retry(need(changes.encoded_len()), || {
            self.ahead.write(state.change, state.chain, &changes)
        })
    }

    /// Adds changes to those that wait for the database. After an error, only the state and the
    /// number of truncations are valid, and describe the log without these changes.
    fn apply(&mut self, changes: &Changes) -> io::Result<()> {
        let disk = self.shared.disk()?;
        let state = self.behind.state.clone();
        let truncations = self.behind.truncations;
        let applied = changes
            .iter()
            .try_for_each(|change| self.behind.apply(change, &disk));
        if applied.is_err() {
            self.behind.state = state;
            self.behind.truncations = truncations;
            disk.check_room()?;
        }
        applied
    }

    /// Returns the position up to which the log is known to be committed, if it has changed.
    ///
    /// The position does not advance beyond the last entry that the writer has processed. It does
    /// not advance while a truncation is pending either, because other entries may replace those up
    /// to it.
    fn newly_committed(&self) -> Option<LogId> {
        let inner = self.shared.inner.lock();
        let last = self.behind.state.last()?;
        inner.committed.filter(|known| {
            inner.truncations == self.behind.truncations
                && self.behind.committed != Some(*known)
                && known.index <= last.index
                && known.term <= last.term
        })
    }

    /// Syncs a batch and answers the callers that wait for it.
    fn sync_and_acknowledge(&mut self, written: Written) {
        #[cfg(feature = "bugs")]
        let written = self.acknowledge_early(written);
        let Written {
            started,
            operation,
            waiters,
            result,
        } = written;

        let synced = result.and_then(|has_changes| {
            if has_changes {
                let room = &self.shared.room;
                room.retry(need(0), || self.ahead.sync())?;
                room.retry(need(0), || self.watermark.write(&self.behind.state))?;
                self.shared.appends.since(started);
            }
            Ok(())
        });
        drop(operation);

        match synced {
            Ok(()) => {
                {
                    let mut inner = self.shared.inner.lock();
                    inner.vote = self.behind.state.vote();
                    // Until the writer has processed all truncations, the disk has other entries
                    // than the log.
                    if inner.truncations == self.behind.truncations {
                        let durable = next_index(self.behind.state.last().as_ref());
                        self.shared.durable.send_replace(durable);
                    }
                }
                waiters.into_iter().for_each(|done| done(Ok(())));
                let took = started.elapsed();
                if took > SLOW_WRITE {
                    tracing::warn!(?took, "writing the log is slow");
                }
            }
            Err(error) => {
                self.fail(&error);
                for done in waiters {
                    done(Err(copy_error(&error)));
                }
            }
        }
    }

    fn fail(&mut self, error: &io::Error) {
        if !self.failed {
            tracing::error!(%error, "the log cannot be written");
            self.failed = true;
        }
        self.shared.fail(error);
    }

    /// Deliberate bug for tests: acknowledges changes before they are synced.
    #[cfg(feature = "bugs")]
    fn acknowledge_early(&self, mut written: Written) -> Written {
        if written.result.is_ok() && quorun_model::bugs::Bug::AckBeforeSync.is_on() {
            let last = next_index(self.behind.state.last().as_ref());
            self.shared.durable.send_replace(last);
            for done in written.waiters.drain(..) {
                done(Ok(()));
            }
        }
        written
    }

    /// Lets the database follow the write-ahead files: when there is enough to write, when there is
    /// nothing else to do, and completely at the end.
    fn update_database(&mut self, idle: bool, close: bool) {
        if self.failed {
            if close {
                // The database stays open until its sync ends.
                let _ = self.wait_for_sync();
            }
            return;
        }

        let is_due = close || idle || self.behind.pending_bytes() >= self.ahead.slack();
        let followed = if !is_due {
            Ok(())
        } else if self.lacks_room() {
            // The write-ahead files have everything, and their space is allocated.
            if close {
                self.wait_for_sync().and_then(|()| self.watermark.sync())
            } else {
                Ok(())
            }
        } else if close {
            self.behind.committed = self.newly_committed().or(self.behind.committed);
            self.write_to_database()
                .and_then(|()| self.wait_for_sync())
                .and_then(|()| self.shared.disk()?.sync())
                .and_then(|()| self.watermark.sync())
        } else if self.is_syncing() {
            // sled reuses the space of old data as soon as it has written their new version. So at most
            // one write to it is not on disk.
            Ok(())
        } else {
            self.wait_for_sync()
                .and_then(|()| self.write_to_database())
                .and_then(|()| self.start_sync())
        };
        // `recover` reports a failure.
        let _ = followed.or_else(|error| self.recover(error));
    }

    /// Returns the room that the database needs for the changes that wait.
    const fn pending_need(&self) -> Need {
        need(2 * self.behind.pending_bytes())
    }

    /// Returns whether the disk is too full for the changes that wait. A write that fails would stop
    /// the log, whereas it goes on without one until the write-ahead files are full.
    fn lacks_room(&self) -> bool {
        files::lacks_room(&self.shared.directory, self.pending_need().bytes)
    }

    /// Moves the log into an empty database, and erases the write-ahead files. If only the copy
    /// fails, the log continues in the old database.
    fn renew(&mut self, successor: Disk) -> io::Result<()> {
        let held = self.shared.inner.lock().stored_bytes() + self.behind.pending_bytes() as u64;
        if self.failed {
            return Err(io::Error::other("the log's writer has failed before"));
        }
        if files::lacks_room(&self.shared.directory, 3 * held) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.sync_database(self.behind.state.change)
            .or_else(|error| self.recover(error))?;

        let changed = self.behind.copy(&self.shared.disk()?, &successor)?;
        successor.sync()?;
        drop(successor);

        let shared = self.shared.clone();
        // Readers wait until the new records are known.
        let mut database = shared.disk.write();
        if let Err(error) = self.switch_database(&mut database, changed) {
            // Either database has the whole log, but the renewal may not have taken place.
            self.recover_locked(&mut database, copy_error(&error))?;
            return Err(error);
        }
        drop(database);

        let erased = shared.room.retry(need(0), || self.ahead.erase());
        erased.inspect_err(|error| self.fail(error))
    }

    fn switch_database(&mut self, database: &mut Option<Disk>, changed: Changed) -> io::Result<()> {
        *database = None;
        disk::commit_successor(&self.shared.directory)?;
        *database = Some(Disk::open(&self.shared.directory)?);
        self.behind.adopt_copy(&changed);
        self.shared.inner.lock().update_records(changed);
        Ok(())
    }

    /// Goes on after an error of the log's files, or reports it as a failure. After a success, the
    /// database has all changes on disk.
    fn recover(&mut self, error: io::Error) -> io::Result<()> {
        let shared = self.shared.clone();
        let mut database = shared.disk.write();
        self.recover_locked(&mut database, error)
    }

    fn recover_locked(&mut self, database: &mut Option<Disk>, error: io::Error) -> io::Result<()> {
        let recovered = if is_full(&error) && !self.failed {
            self.reopen(database, &error)
        } else {
            Err(error)
        };
        recovered.inspect_err(|error| self.fail(error))
    }

    /// Closes the database, waits for room, and opens the log as a start does. That repeats the
    /// changes that only the write-ahead files have, and verifies all records.
    fn reopen(&mut self, database: &mut Option<Disk>, cause: &io::Error) -> io::Result<()> {
        // The log stands still from here on, which the node's health must show.
        let _operation = self.shared.pace.begin();
        match self.wait_for_sync() {
            Err(error) if !is_full(&error) => return Err(error),
            _ => {}
        }
        // sled holds the lock of its file until its last write has ended, and opening waits for it.
        *database = None;

        let need = need(self.ahead.capacity());
        let room = &self.shared.room;
        room.note_refusal(need, cause);
        room.wait(need)?;
        let opened = room.retry(need, || Error::split_full(open::open(&self.location)));
        let mut opened = opened?.map_err(io::Error::other)?;
        if opened.behind.state != self.behind.state {
            return Err(io::Error::other(format!(
                "after \"{cause}\", its files do not have the log that was written"
            )));
        }

        opened.behind.truncations = self.behind.truncations;
        self.behind = opened.behind;
        self.ahead = opened.ahead;
        self.watermark = opened.watermark;
        self.stored = self.behind.state.change;
        self.synced = self.stored;
        let mut inner = self.shared.inner.lock();
        inner.records = opened.inner.records;
        inner.reopenings += 1;
        drop(inner);
        *database = Some(opened.disk);
        tracing::info!(%cause, "the log was opened again");
        Ok(())
    }

    /// Writes all changes to the database, without waiting for the disk.
    fn write_to_database(&mut self) -> io::Result<()> {
        let changed = self.behind.store(&self.shared.disk()?)?;
        self.stored = self.behind.state.change;
        let mut inner = self.shared.inner.lock();
        inner.update_records(changed);
        if inner.truncations == self.behind.truncations {
            inner.shrink_tail(next_index(self.behind.state.last().as_ref()));
        }
        Ok(())
    }

    /// Returns whether the database is being synced.
    fn is_syncing(&self) -> bool {
        let syncing = self.syncing.as_ref();
        syncing.is_some_and(|(thread, _)| !thread.is_finished())
    }

    /// Begins to sync the database. No sync may be running.
    fn start_sync(&mut self) -> io::Result<()> {
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            let sync = crate::simulation::random(|rng| rand::RngExt::random_bool(rng, 0.5));
            return match sync {
                Some(true) => self.sync_database(self.stored),
                _ => Ok(()),
            };
        }
        let disk = self.shared.disk()?;
        let shared = self.shared.clone();
        let sync = move || {
            disk.sync().inspect_err(|error| {
                // The writer recovers from a lack of room before it relies on this sync.
                if !is_full(error) {
                    shared.fail(error);
                }
            })
        };
        let syncing = thread::Builder::new()
            .name("log-sync".to_owned())
            .spawn(sync)?;
        self.syncing = Some((syncing, self.stored));
        Ok(())
    }

    /// Waits for the running sync of the database.
    fn wait_for_sync(&mut self) -> io::Result<()> {
        if let Some((syncing, upto)) = self.syncing.take() {
            let panicked = |_| Err(io::Error::other("the sync of its database has panicked"));
            syncing.join().unwrap_or_else(panicked)?;
            self.synced = upto;
        }
        Ok(())
    }

    /// Returns when the database has the changes up to `needed` on disk.
    fn sync_database(&mut self, needed: u64) -> io::Result<()> {
        self.wait_for_sync()?;
        if self.synced < needed {
            if self.stored < needed {
                self.shared.room.wait(self.pending_need())?;
                self.write_to_database()?;
            }
            self.shared.disk()?.sync()?;
            self.synced = self.stored;
        }
        Ok(())
    }
}
