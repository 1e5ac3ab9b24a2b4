//! Reads the changes of the disk as of one instant.
//!
//! A [`Draft`] catches up with the disk in rounds. Each round reads the paths that have changed
//! since the round before. The draft is an instant if one of two things is shown:
//!
//! - No program has run during a round, according to the [surveys](crate::container::pause) around
//!   it.
//! - A round finds no change. A file with a writable mapping always counts as changed.
//!
//! So programs that sleep, or that write nothing, are never stopped. Otherwise the rounds go on
//! while they get shorter, and the last one happens in a pause. Only the first round sends to the
//! node. Later ones make [copies](super::copies), which are sent after the pause.
//!
//! A write that is under way at the instant can be there in part, as after a power failure. Its end
//! causes an event, so the next checkpoint has all of it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::{Duration, Instant};

use quorun_warden::checkpoint::{Inode, State};

use super::copies::{FileCopy, Part, Spool};
use super::journal::{Found, Journal};
use super::paths;
use super::segments::Writer;
use super::tracker::Tracker;
use crate::container::pause::{MAX_PAUSE, Programs};

const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// Number of changed paths that is left to a pause.
const FEW: usize = 16;
/// Number of pauses that a checkpoint tries, and of the rounds in each.
const PAUSES: u32 = 3;
const ROUNDS: u32 = 8;
const BETWEEN_PAUSES: Duration = Duration::from_millis(200);

/// The paths that have changed since the last checkpoint.
pub(super) struct Draft<'a, 'w> {
    journal: &'a mut Journal,
    tracker: &'a mut Tracker,
    spool: &'a mut Spool,
    writer: &'a mut Writer<'w>,
    states: BTreeMap<Vec<u8>, State>,
    /// Paths that the current round has yet to read.
    unread: BTreeSet<Vec<u8>>,
    /// Contents of the files whose states have no extents yet.
    copies: BTreeMap<Vec<u8>, FileCopy>,
}

/// Files whose content a round sends at once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    All,
    /// Those that no program has open for writing.
    Closed,
    None,
}

impl<'a, 'w> Draft<'a, 'w> {
    pub(super) const fn new(
        journal: &'a mut Journal,
        tracker: &'a mut Tracker,
        spool: &'a mut Spool,
        writer: &'a mut Writer<'w>,
    ) -> Self {
        Self {
            journal,
            tracker,
            spool,
            writer,
            states: BTreeMap::new(),
            unread: BTreeSet::new(),
            copies: BTreeMap::new(),
        }
    }

    /// Returns the states of the changed paths, whose chunks are written. After an error, the paths
    /// are left to the next checkpoint.
    pub(super) fn take(mut self, programs: &Programs) -> io::Result<BTreeMap<Vec<u8>, State>> {
        if let Err(error) = self
            .reach_instant(programs)
            .and_then(|()| self.send_copies())
        {
            for path in self.states.into_keys().chain(self.unread) {
                self.tracker.postpone(path);
            }
            return Err(error);
        }
        Ok(self.states)
    }

    fn send_copies(&mut self) -> io::Result<()> {
        for (path, copy) in std::mem::take(&mut self.copies) {
            let mut extents = Vec::new();
            for part in copy.parts(self.spool) {
                match part {
                    Part::Stored(extent) => extents.push(extent),
                    Part::New(at, bytes) => {
                        self.journal.store(at, bytes, self.writer, &mut extents)?;
                    }
                }
            }
            if let Some(State::Present(inode)) = self.states.get_mut(&path) {
                inode.extents = extents.into();
            }
        }
        Ok(())
    }

    fn reach_instant(&mut self, programs: &Programs) -> io::Result<()> {
        // The last survey is old, so it mostly takes two.
        let were_still = programs.are_still()? || programs.are_still()?;
        let mut changed = self.read_round(if were_still { Sent::All } else { Sent::Closed })?;
        if changed == 0 || (programs.are_still()? && were_still) {
            return Ok(());
        }

        for pauses in 0..PAUSES {
            std::thread::sleep(pauses * BETWEEN_PAUSES);
            changed = self.catch_up(changed)?;
            if changed == 0 || self.reach_instant_in_pause(programs)? {
                return Ok(());
            }
        }
        Err(io::Error::other(
            "a program that cannot be paused keeps changing files",
        ))
    }

    /// Reads rounds while the programs run, until one has few paths or is not a quarter shorter
    /// than the one before. Takes and returns the number of paths in the last round.
    fn catch_up(&mut self, mut changed_before: usize) -> io::Result<usize> {
        loop {
            let changed = self.read_round(Sent::None)?;
            if changed <= FEW || 4 * changed > 3 * changed_before {
                return Ok(changed);
            }
            changed_before = changed;
        }
    }

    /// Pauses the programs, and reads rounds. Returns whether the draft has become an instant.
    fn reach_instant_in_pause(&mut self, programs: &Programs) -> io::Result<bool> {
        let pause = programs.pause();
        let began = Instant::now();
        let mut are_stopped = true;
        for _ in 0..ROUNDS {
            are_stopped = are_stopped && pause.stop()?;
            let changed = self.read_round(Sent::None)?;
            if changed == 0 || (are_stopped && programs.are_still()?) {
                return Ok(true);
            }
            if began.elapsed() >= MAX_PAUSE {
                return Err(io::Error::other(format!(
                    "the files that programs are writing cannot be read within a pause of {} s",
                    MAX_PAUSE.as_secs()
                )));
            }
        }
        Ok(false)
    }

    /// Reads the paths that have changed since the last round, and returns their number.
    fn read_round(&mut self, sent: Sent) -> io::Result<usize> {
        self.tracker.refresh()?;
        if let Some(error) = self.tracker.error() {
            return Err(io::Error::other(error));
        }
        self.unread = self.tracker.take_changed();
        let count = self.unread.len();

        let mut measured = Instant::now();
        // States of the files with several names, each of which is read once.
        let mut shared: HashMap<_, State> = HashMap::new();
        while let Some(path) = self.unread.pop_first() {
            // Programs may go on writing meanwhile, and must not fill the disk.
            if measured.elapsed() > MEASURE_EVERY {
                self.tracker.refresh()?;
                measured = Instant::now();
            }

            let stamp = match sent {
                Sent::All | Sent::Closed => self.tracker.shared_stamp(&path),
                Sent::None => None,
            };
            if let Some(state) = stamp.and_then(|stamp| shared.get(&stamp)) {
                self.tracker
                    .spend(path.len() + size_of_val(state.extents()))?;
                self.states.insert(path, state.clone());
                continue;
            }

            match self.read_path(&path, sent) {
                Ok(Some(state)) => {
                    if let Some(stamp) = stamp
                        && !self.copies.contains_key(&path)
                    {
                        shared.insert(stamp, state.clone());
                    }
                    self.states.insert(path, state);
                }
                Ok(None) => self.tracker.postpone(path),
                Err(error) => {
                    let error = paths::named(&path, error);
                    self.unread.insert(path);
                    return Err(error);
                }
            }
        }
        Ok(count)
    }

    /// Returns the state of a path, or `None` if a program has just removed it.
    fn read_path(&mut self, path: &[u8], sent: Sent) -> io::Result<Option<State>> {
        let (file, data, inode) = match self.journal.describe(self.tracker, path)? {
            Found::Gone => return Ok(None),
            Found::Other(state) => {
                self.copies.remove(path);
                self.tracker.spend(path.len())?;
                return Ok(Some(state));
            }
            Found::File { file, data, inode } => (file, data, inode),
        };

        let is_sent_now = match sent {
            Sent::All => true,
            Sent::Closed => !self.tracker.is_open(path),
            Sent::None => false,
        };
        let mut extents = Vec::new();
        if is_sent_now {
            for range in data {
                let bytes = paths::part(&file, &range)?;
                self.journal
                    .store(range.start, bytes, self.writer, &mut extents)?;
            }
            self.tracker.spend(path.len() + size_of_val(&extents[..]))?;
        } else {
            let earlier = self.states.get(path);
            let earlier = earlier.or_else(|| Some(&self.journal.records.get(path)?.state));
            let copy = self
                .copies
                .entry(path.to_vec())
                .or_insert_with(|| FileCopy::new(earlier.map_or(&[], State::extents)));
            copy.update(&file, &data, self.spool)?;
            self.tracker.spend(2 * path.len() + copy.memory())?;
        }

        Ok(Some(State::Present(Inode {
            extents: extents.into(),
            ..inode
        })))
    }
}
