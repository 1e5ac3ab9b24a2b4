//! Files of a node: the Raft log and the ledger. The only crate of Quorun that knows sled.
//!
//! It does not know openraft. An [`Entry`] of the log, its [`LogId`], a [`Vote`] and a
//! [`Membership`] are messages of `quorun.proto`, the form in which they are also sent and stored.
//! openraft's own types differ between its versions, and their encodings are never stored.
//! `quorun-consensus` converts between the two where it implements openraft's storage traits.
//!
//! | in the data directory | content | module |
//! | --- | --- | --- |
//! | `log/`, `log.watermark` | the Raft log and the vote | `log_store` |
//! | `ledger/` | the ledger, as an LSM tree | `ledger_store` |
//! | `snapshots/` | snapshots that are being received | `ledger_store` |
//!
//! # Durability
//!
//! - The log acknowledges an entry or a vote once it is on disk in a write-ahead file. A watermark
//!   reveals at the next start if the disk has lost any of it ([`Error::Damaged`]).
//! - The ledger does not wait for the disk. It applies only entries that the log has on disk, and
//!   the log keeps them until the ledger's files cover them.
//! - Both wait for [`Room`] on a full disk, also if a write has already failed for lack of it. The ledger
//!   also waits for its directory and for descriptors.
//! - After any other failed write, a store accepts nothing more, and the process must exit
//!   (`failure`).
//! - A damaged ledger is no failure. It waits for its repair ([`LedgerStore::damage`]).
//!
//! # Other modules
//!
//! `stores` opens the log and the ledger of a directory and compares them, `restore` creates the
//! directories of a new cluster from a backup or from an old directory, and `history` knows which terms
//! the entries of a log have.

mod blocking;
mod cluster;
mod entry;
mod error;
pub mod failure;
mod files;
mod history;
mod ledger_store;
mod log_store;
mod restore;
mod room;
#[cfg(feature = "simulation")]
pub mod simulation;
mod stores;

pub use blocking::blocking;
pub use cluster::{ClusterId, InvalidClusterId, Member};
pub use entry::{Entry, IncompleteEntry, LogId, Membership, Payload, Vote, next_index};
pub use error::{Error, NewerFormat};
pub use files::free_bytes;
pub use history::{Difference, History, of_part};
pub use ledger_store::{
    Backup, Group, LedgerMeta, LedgerSnapshot, LedgerStore, Origin, Received, SnapshotReader,
    Urgency, VerifiedFiles, ends_group, is_damage, oldest_ledger_read, snapshot_directory,
};
pub use log_store::{Done, Location, LogRange, LogStore, READ_LIMIT};
pub use restore::{RestoreTarget, Restored, Source, restore};
pub use room::{Need, Room, is_full};
pub use stores::{LostLedger, Stores, open, open_for_repair};
