//! A simulated node: its hardware, and what outlives its processes.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;

use quorun_consensus::Handle;
use quorun_model::NodeId;
use quorun_sandbox::simulation::SimulatedEngine;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::client::Request;

/// Port of every node for its peers.
pub(super) const PORT: u16 = 7000;
/// Language of all jobs.
pub(super) const LANGUAGE: &str = "python";
/// Space that must stay free on a disk, in MiB.
pub(super) const RESERVE_MIB: u64 = 100;

/// Capacity of a node.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) slots: u32,
    /// Memory for sessions, in MiB.
    pub(super) memory_mb: u64,
    /// Number of containers from which idle ones are parked.
    pub(super) containers: usize,
}

impl Size {
    pub(super) const SMALL: Self = Self {
        slots: 1,
        memory_mb: 256,
        containers: 1,
    };
    const MEDIUM: Self = Self {
        slots: 2,
        memory_mb: 2048,
        containers: 2,
    };
    pub(super) const LARGE: Self = Self {
        slots: 3,
        memory_mb: 4096,
        containers: 8,
    };

    /// Returns the sizes of unequal nodes.
    pub(super) fn mixed(seed: u64, count: usize) -> Vec<Self> {
        let sizes = [Self::MEDIUM, Self::LARGE, Self::SMALL].into_iter().cycle();
        sizes.skip(seed as usize % 3).take(count).collect()
    }
}

/// A node, independent of its processes.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) data_dir: PathBuf,
    pub(super) size: Size,
    pub(super) engine: SimulatedEngine,
    /// True while clients avoid the node.
    pub(super) is_sick: Cell<bool>,
    /// True while its process has a reason to end by itself.
    pub(super) may_end: Cell<bool>,
    /// Tells its current process to end in order.
    pub(super) stop: RefCell<CancellationToken>,
    /// Set by a process that asks to be ended.
    pub(super) has_ended: Cell<bool>,
    /// True if it is to overlook its next assignment, which its audit must find.
    pub(super) overlooks: Cell<bool>,
    /// True while its services get no events, and keep reading the ledger instead.
    pub(super) holds_events: Cell<bool>,
    pub(super) incarnation: Cell<u64>,
    /// Consensus of the node's process. `None` if there is no process.
    pub(super) handle: RefCell<Option<Handle>>,
    /// Reason why its process takes no work.
    pub(super) unready: RefCell<Option<String>>,
    pub(super) requests: RefCell<Option<mpsc::UnboundedSender<Request>>>,
}

impl Node {
    pub(super) fn new(id: NodeId, size: Size, data_dir: PathBuf) -> Self {
        std::fs::create_dir_all(&data_dir).unwrap();
        let node = Self {
            id,
            data_dir,
            size,
            engine: SimulatedEngine::default(),
            is_sick: Cell::new(false),
            may_end: Cell::new(false),
            stop: RefCell::default(),
            has_ended: Cell::new(false),
            overlooks: Cell::new(false),
            holds_events: Cell::new(false),
            incarnation: Cell::new(0),
            handle: RefCell::default(),
            unready: RefCell::default(),
            requests: RefCell::default(),
        };
        node.set_disk_full(false);
        node
    }

    pub(super) fn files_dir(&self) -> PathBuf {
        self.data_dir.join("files")
    }

    /// Returns the file from which the node reads its free space.
    pub(super) fn free_space_file(&self) -> PathBuf {
        self.data_dir.join("free-mib")
    }

    pub(super) fn set_disk_full(&self, is_full: bool) {
        let free_mib = if is_full { 1 } else { 100 * RESERVE_MIB };
        std::fs::write(self.free_space_file(), free_mib.to_string()).unwrap();
    }

    /// Forgets the node's process, which has crashed.
    pub(super) fn crashed(&self) {
        self.handle.take();
        self.requests.take();
        self.unready.replace(Some("it is down".to_owned()));
    }

    pub(super) fn name(&self) -> String {
        format!("node-{}", self.id)
    }

    /// Sends a request to the node's process, if there is one.
    pub(super) fn ask(&self, request: Request) {
        if let Some(requests) = &*self.requests.borrow() {
            // The process may have ended.
            let _ = requests.send(request);
        }
    }

    /// Returns the last index of the node's log. Returns 0 if there is no process.
    pub(super) fn last_log(&self) -> u64 {
        let handle = self.handle.borrow();
        let status = handle.as_ref().map(|handle| handle.status());
        status.map_or(0, |status| status.borrow().last_log_index)
    }

    /// Returns the term in which the node leads.
    pub(super) fn leads(&self) -> Option<u64> {
        let handle = self.handle.borrow();
        let status = handle.as_ref()?.status();
        let status = status.borrow();
        status.leading.then_some(status.term)
    }
}
