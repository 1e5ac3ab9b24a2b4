//! Opening of a data directory.

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::ledger_store::{LedgerMeta, LedgerStore};
use crate::log_store::{Location, LogStore};
use crate::room::{Need, Room};

/// Opens the log and the ledger of a node, or creates them in an empty directory. Checks that they fit
/// together and have everything that was acknowledged.
///
/// # Errors
/// Returns an error if the directory belongs to another node, is damaged, or is in use.
pub fn open(location: &Location) -> Result<(LogStore, LedgerStore), Error> {
    let log = LogStore::open(location)?;
    let ledger = LedgerStore::open(&location.data_dir, Some(log.range()));
    pair(log, ledger)
}

/// Stores of a data directory whose log is intact.
#[derive(Debug)]
pub enum Stores {
    /// Both stores are open.
    Open(LogStore, LedgerStore),
    /// The ledger is too damaged to be opened.
    LedgerLost(LostLedger),
}

/// An intact log whose ledger cannot be opened.
#[derive(Debug)]
pub struct LostLedger {
    /// The log. It must be closed if it is not used.
    pub log: LogStore,
    /// Position of the ledger, if the manifest still has it.
    pub meta: Option<LedgerMeta>,
    /// Description of the damage.
    pub cause: String,
    data_dir: PathBuf,
}

impl LostLedger {
    /// Returns the log with a [damaged](LedgerStore::damage) ledger at this position, which has no
    /// records until a snapshot replaces it.
    ///
    /// # Errors
    /// Returns an error if the log ends before the position, or the directory cannot be written.
    pub fn with_stand_in(self, meta: &LedgerMeta) -> Result<(LogStore, LedgerStore), Error> {
        let ledger = with_room(&self.data_dir, || {
            let operation = format!("open the ledger in {}", self.data_dir.display());
            LedgerStore::stand_in(&self.data_dir, meta.clone(), &self.cause)
                .map_err(|error| Error::of_io(&operation, &error))
        });
        pair(self.log, ledger)
    }
}

/// Does the same as [`open`], for a caller that can repair a damaged ledger. Waits while the disk
/// has no room.
///
/// # Errors
/// Returns an error if the directory belongs to another node or is in use, or if its log is damaged.
pub fn open_for_repair(location: &Location) -> Result<Stores, Error> {
    let data_dir = location.data_dir.clone();
    let log = with_room(&data_dir, || LogStore::open(location))?;
    match with_room(&data_dir, || {
        LedgerStore::open(&data_dir, Some(log.range()))
    }) {
        // A log without a vote beside a used ledger was lost itself.
        Err(Error::Damaged { what, .. }) if log.range().voted => {
            Ok(Stores::LedgerLost(LostLedger {
                meta: LedgerStore::stored_meta(&data_dir, log.range()),
                log,
                cause: what,
                data_dir,
            }))
        }
        ledger => pair(log, ledger).map(|(log, ledger)| Stores::Open(log, ledger)),
    }
}

/// Calls `open` until it does not lack room. To the next call, a failed one looks like a crash.
fn with_room<T>(data_dir: &Path, open: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let opened = Room::of(data_dir).retry(Need::START, || Error::split_full(open()));
    opened.unwrap_or_else(|error| Err(Error::Full(error.to_string())))
}

/// Ties a log to its ledger. Closes both if they do not fit together.
fn pair(
    mut log: LogStore,
    ledger: Result<LedgerStore, Error>,
) -> Result<(LogStore, LedgerStore), Error> {
    let ledger = ledger.inspect_err(|_| log.close())?;
    if let Err(error) = ledger.check_not_ahead(log.range()) {
        ledger.abandon();
        log.close();
        return Err(error);
    }

    log.keep_until(ledger.covered());
    Ok((log, ledger))
}
