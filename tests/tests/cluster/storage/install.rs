//! A node crashes, or loses its power, at any call while it receives a snapshot, unpacks it and
//! switches to it.
//!
//! The sender is in this process, and the receiver in its own. Each trial uses a new node, because
//! an id whose directory was lost must not return.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;

use quorun_consensus::{ClusterId, Handle, Member, Options};
use quorun_harness::by_profile;
use quorun_tests::shim::{Fired, Lack, Shim};
use quorun_tests::{LONG, eventually, ports, say};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;

use super::repair::tables;
use super::store::{CLUSTER, SNAPSHOT_AFTER, StoreFixture, StoreOutput, submit};

/// Number of large jobs, enough for a snapshot of several chunks.
const JOBS: u64 = 40;

/// A cluster of one node that admits others temporarily.
struct Sender {
    runtime: Runtime,
    handle: Handle,
    address: String,
    /// The last id that was assigned.
    last: u64,
    _directory: tempfile::TempDir,
}

/// A node that is being admitted.
struct Receiver {
    place: StoreFixture,
    id: u64,
    address: String,
}

fn member(address: &str) -> Member {
    Member {
        peer: address.to_owned(),
        http: String::new(),
    }
}

impl Sender {
    /// Starts the sender with a purged log, so that a new node needs the snapshot.
    fn new() -> Self {
        let runtime = Runtime::new().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let members = BTreeMap::from([(1, member(&address))]);
        let mut options = Options::new(1, ClusterId(CLUSTER), members, directory.path().to_owned());
        options.snapshot_after = SNAPSHOT_AFTER;
        let handle = runtime.block_on(async {
            let (_, eligible) = watch::channel(BTreeSet::new());
            let (handle, _) =
                quorun_consensus::start(options, listener, |_| Routes::default(), eligible)
                    .await
                    .unwrap();
            handle.bootstrap().await.unwrap();
            let mut status = handle.status();
            status.wait_for(|status| status.leading).await.unwrap();
            for number in 0..JOBS {
                // Only the large jobs.
                let command = submit(7 + 25 * number);
                handle
                    .propose(command, Instant::now() + LONG)
                    .await
                    .unwrap();
            }
            eventually("entries are purged", async || {
                let status = handle.status();
                let status = status.borrow();
                if status.purged_index > 0 {
                    return Ok(());
                }
                Err(format!("{status:?}"))
            })
            .await;
            handle
        });
        Self {
            runtime,
            handle,
            address,
            last: 1,
            _directory: directory,
        }
    }

    /// Admits a node that has not been started yet.
    fn admit(&mut self) -> Receiver {
        self.last += 1;
        // The port is free again at each start of the node.
        let port = ports::free(1, &[]);
        let receiver = Receiver {
            place: StoreFixture::new(),
            id: self.last,
            address: format!("127.0.0.1:{port}"),
        };
        let learner = member(&receiver.address);
        let added = self.handle.add_learner(receiver.id, learner);
        self.runtime.block_on(added).unwrap();
        receiver
    }

    /// Runs the node until it has the data of the sender, or dies.
    fn bring_up(&self, receiver: &Receiver, with_shim: bool) -> StoreOutput {
        let (index, _) = self.handle.state().unwrap();
        let running = receiver.place.follow(
            with_shim,
            receiver.id,
            &receiver.address,
            &self.address,
            index,
        );
        running.end()
    }

    /// Asserts that the node starts without faults and has the data of the sender.
    fn whole(&self, receiver: &Receiver, after: &str) {
        let said = self.bring_up(receiver, false);
        let (index, hash) = self.handle.state().unwrap();
        assert!(said.finished, "after {after}: {said:?}");
        assert_eq!(said.holds, Some(format!("{index} {hash}")), "after {after}");
        let left = std::fs::read_dir(receiver.place.data().join("ledger")).unwrap();
        for entry in left {
            let path = entry.unwrap().path();
            let belongs =
                path.ends_with("manifest") || path.extension().is_some_and(|e| e == "run");
            assert!(belongs, "after {after}: {} is left", path.display());
        }
    }

    fn put_out(&self, receiver: &Receiver) {
        let removed = self.handle.remove_learner(receiver.id);
        self.runtime.block_on(removed).unwrap();
    }

    /// Returns the number of calls of a node without faults.
    fn calls(&mut self) -> u64 {
        let receiver = self.admit();
        receiver.place.shim.track(true);
        let said = self.bring_up(&receiver, true);
        assert!(said.finished && said.resets > 0, "{said:?}");
        let calls = receiver.place.shim.calls();
        self.whole(&receiver, "nothing");
        self.put_out(&receiver);
        calls
    }

    /// Returns a new node that has met a fault in its first run, and the number of that call. The
    /// fault of each trial comes after another share of the `calls`, and `arm` prepares it.
    fn strike(
        &mut self,
        trial: u64,
        mut calls: u64,
        fault: Fired,
        arm: impl Fn(&Shim, u64),
    ) -> (Receiver, u64) {
        loop {
            let call = 1 + trial * calls / trials();
            let receiver = self.admit();
            let shim = &receiver.place.shim;
            arm(shim, call);
            let said = self.bring_up(&receiver, true);
            if shim.fired() == Some(fault) {
                return (receiver, call);
            }
            // The number of calls differs by a fifth between runs, and this one has ended before
            // its fault. The next one has it earlier, so the loop ends.
            calls = shim.calls();
            assert!(said.finished && calls < call, "call {call}: {said:?}");
            self.put_out(&receiver);
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.runtime.block_on(self.handle.shutdown());
    }
}

/// Returns half as many trials as the other tests have, because each one has three starts.
fn trials() -> u64 {
    super::trials().div_ceil(2)
}

#[test]
fn kill_during_snapshot_install_is_recovered() {
    let mut sender = Sender::new();
    let calls = sender.calls();
    let mut again = 0;
    for trial in 0..trials() {
        let (receiver, call) = sender.strike(trial, calls, Fired::Killed, Shim::kill_at);
        let shim = &receiver.place.shim;
        shim.clear();
        // Crash again during the recovery, which continues with the remaining data.
        shim.kill_at(1 + call % 60);
        sender.bring_up(&receiver, true);
        again += u64::from(shim.fired() == Some(Fired::Killed));
        shim.clear();
        sender.whole(&receiver, &format!("a kill at call {call} of {calls}"));
        sender.put_out(&receiver);
    }
    say(&format!(
        "killed {} times at calls spread over the {calls} of a node that installs a snapshot, and again {again} times at the next start: it has the same ledger",
        trials()
    ));
    assert!(again > 0);
}

#[test]
fn power_loss_during_snapshot_install_is_recovered() {
    let mut sender = Sender::new();
    let calls = sender.calls();
    let mut undone = 0;
    for trial in 0..trials() {
        // Every third time all unsynced data is lost, otherwise a random part.
        let seed = if trial % 3 == 0 { 0 } else { trial };
        let (receiver, call) = sender.strike(trial, calls, Fired::PowerLost, |shim, call| {
            shim.track(true);
            shim.power_loss_at(call, seed);
        });
        let shim = &receiver.place.shim;
        undone += shim.undone();
        shim.clear();
        sender.whole(
            &receiver,
            &format!("a power failure at call {call} of {calls}, seed {seed}"),
        );
        sender.put_out(&receiver);
    }
    say(&format!(
        "{} power failures at calls spread over the {calls} of a node that installs a snapshot, {undone} sectors and names taken back: it has the same ledger",
        trials()
    ));
    assert!(undone > 0);
}

#[test]
fn snapshot_is_installed_after_lack_of_room() {
    let mut sender = Sender::new();
    let mut trials = 0;
    for lack in by_profile(&[Lack::Inodes][..], &Lack::ALL) {
        for part in by_profile(&["/ledger/"][..], &["/snapshots", "/ledger"]) {
            // Each call gets its turn, until an installation needs fewer.
            for after in by_profile(2..3, 0..200) {
                let receiver = sender.admit();
                let shim = &receiver.place.shim;
                shim.only(part);
                shim.lack(*lack, after, 1 + after % 3);
                let said = sender.bring_up(&receiver, true);
                let what = format!("a lack of {lack:?} after {after} calls on {part}");
                assert!(said.finished && said.resets > 0, "{what}: {said:?}");
                sender.whole(&receiver, &what);
                sender.put_out(&receiver);
                if !shim.has_lacked() {
                    break;
                }
                trials += 1;
            }
        }
    }
    say(&format!(
        "{trials} lacks of room in a node that installs a snapshot: it has the same ledger"
    ));
    assert!(trials > 0);
}

#[test]
fn power_loss_during_repair_is_recovered() {
    let mut sender = Sender::new();
    let receiver = sender.admit();
    sender.whole(&receiver, "nothing");
    let shim = &receiver.place.shim;

    // Each call on the ledger's files gets its turn, until a repair needs fewer.
    for call in 1..200 {
        for table in tables(&receiver.place.data()).keys() {
            std::fs::remove_file(table).unwrap();
        }
        shim.track(true);
        shim.only("ledger");
        shim.power_loss_at(call, call % 3);
        let said = sender.bring_up(&receiver, true);
        if said.finished {
            assert!(call > 5 && said.resets > 0, "call {call}: {said:?}");
            return say(&format!(
                "a repair has survived a power loss at each of {} calls",
                call - 1
            ));
        }

        assert_eq!(shim.fired(), Some(Fired::PowerLost), "{said:?}");
        shim.clear();
        sender.whole(&receiver, &format!("a power loss at call {call}"));
    }
    panic!("no repair was completed");
}
