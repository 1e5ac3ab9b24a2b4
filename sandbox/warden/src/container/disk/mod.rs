//! The disk of a container: what differs from the image, and its
//! [checkpoints](quorun_warden::checkpoint).
//!
//! `tracker` finds the paths that have changed, `instant` reads them as of one instant, `journal`
//! turns them into segments, and `restore` applies segments to an unused container, which can have a
//! `layer`. All of it runs on one thread, and so counts towards the session's own processor time
//! and memory. The node only stores the bytes.
//!
//! Only a `limit` ends the session's processes. A checkpoint leaves out paths that are too `deep`,
//! and any other obstacle postpones it.

mod budget;
mod copies;
mod deep;
mod instant;
mod journal;
mod layer;
mod limit;
mod node;
mod paths;
mod restore;
mod segments;
mod targets;
mod tracker;

use std::io;
use std::path::Path;
use std::sync::mpsc;

use quorun_warden::checkpoint::State;
use quorun_warden::protocol::channels::{Connection, PIECE, Sender};
use quorun_warden::protocol::container::{
    ContainerLimit, HOME, ImageDirectory, Offer, STATE, Saving, Setup,
};
use tokio::sync::oneshot;

use self::copies::Spool;
use self::instant::Draft;
use self::journal::Journal;
use self::layer::Layer;
use self::limit::Exceeded;
use self::node::Node;
use self::tracker::Tracker;
use super::links::Links;
use super::pause::Programs;
use super::{prepare, table};

/// Work for the disk's thread, with the channel of its replies.
pub(super) enum Work {
    ListImage(Sender),
    Restore(Setup, Sender),
    Offer(Offer, Sender),
    Save(u64, Sender),
    Measure(oneshot::Sender<Result<u64, ContainerLimit>>),
}

#[derive(Clone)]
pub(super) struct DiskThread(mpsc::Sender<Work>);

struct Disk {
    node: Node,
    programs: Programs,
    /// Paths of the image that were changed for the account `user`.
    added: Vec<&'static str>,
    layer: Layer,
    spool: Spool,
    tracker: Tracker,
    /// `None` until the container has a session.
    journal: Option<Journal>,
    /// True if all removals up to the last survey of the programs are in the checkpoint.
    are_removals_saved: bool,
}

impl DiskThread {
    pub(super) fn start(
        root: &Path,
        added: Vec<&'static str>,
        node: Connection,
        programs: Programs,
        links: Links,
    ) -> io::Result<Self> {
        let node = Node::new(node);
        let mut disk = Disk {
            programs,
            added,
            // Before the tracker, so that they are no changes.
            layer: Layer::take(root)?,
            spool: Spool::new(&root.join(&STATE[1..]))?,
            tracker: Tracker::new(root, node.clone(), links)?,
            node,
            journal: None,
            are_removals_saved: false,
        };

        let (sender, work) = mpsc::channel();
        let serve = move || work.into_iter().for_each(|work| disk.serve(work));
        super::capabilities::spawn_thread(super::capabilities::OF_DISK, serve)?;
        Ok(Self(sender))
    }

    pub(super) fn send(&self, work: Work) -> io::Result<()> {
        self.0
            .send(work)
            .map_err(|_| io::Error::other("the thread of the disk has ended"))
    }

    /// Returns the space that the changes take, or the limit that they exceed.
    pub(super) async fn measure(&self) -> io::Result<Result<u64, ContainerLimit>> {
        let (reply, measured) = oneshot::channel();
        self.send(Work::Measure(reply))?;
        measured.await.map_err(io::Error::other)
    }
}

fn earlier_failure() -> io::Error {
    io::Error::other("an earlier checkpoint has failed")
}

impl Disk {
    fn serve(&mut self, work: Work) {
        match work {
            Work::ListImage(replies) => {
                let listed = self.list_image(&replies);
                self.report_error(listed, &replies);
            }
            Work::Restore(setup, replies) => {
                let restored = self.restore(&setup, &replies);
                self.report_error(restored, &replies);
            }
            Work::Offer(offer, replies) => {
                let id = self.journal.as_mut().map(|journal| journal.offer(&offer));
                let replied = id
                    .ok_or_else(earlier_failure)
                    .and_then(|id| self.node.reply(&replies, &id));
                self.report_error(replied, &replies);
            }
            Work::Save(segment_bytes, replies) => {
                let saved = self.save(segment_bytes, &replies);
                self.report_error(saved, &replies);
            }
            Work::Measure(reply) => {
                let _ = reply.send(self.measure());
            }
        }
    }

    /// Sends the error as the last reply, if the work has failed.
    fn report_error(&self, result: io::Result<()>, replies: &Sender) {
        if let Err(error) = result {
            // The node may have given up.
            let _ = self
                .node
                .wait(replies.send(&Err::<(), _>(error.to_string())));
        }
    }

    fn measure(&mut self) -> Result<u64, ContainerLimit> {
        self.end_if_vanished();
        if self.journal.is_none() {
            return Ok(0);
        }
        self.tracker.refresh().map_err(|exceeded| exceeded.limit())
    }

    /// Ends the container if somebody has removed its directories on the host. A checkpoint would record
    /// that as the work of the programs, and the session is restored from the last one instead.
    fn end_if_vanished(&self) {
        // Programs cannot remove the directories of a native sandbox.
        let lasting: &[&str] = if crate::supervision::is_on() {
            &[HOME, STATE, "/tmp", "/var/tmp", "/workspace"]
        } else {
            &["/"]
        };

        for directory in lasting {
            let found = std::fs::symlink_metadata(self.tracker.locate(directory));
            if found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                eprintln!("the session's directory {directory} was removed from the host");
                std::process::exit(1);
            }
        }
    }

    /// Does the same if a path has gone while no program ran. Only a native sandbox is in a directory that
    /// others clean.
    fn end_if_cleaned(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.are_removals_saved) {
            return Ok(());
        }
        self.tracker.refresh()?;
        if self.tracker.has_removal()
            && self.tracker.error().is_none()
            && self.programs.are_still()?
        {
            eprintln!("a file of the session was removed from the host");
            std::process::exit(1);
        }
        Ok(())
    }

    /// Begins the time in which [`end_if_cleaned`](Self::end_if_cleaned) finds removals.
    fn watch_for_cleaners(&mut self) {
        self.are_removals_saved = crate::supervision::is_on()
            && self.programs.are_still().is_ok()
            && self.tracker.refresh().is_ok()
            && self.tracker.error().is_none()
            && !self.tracker.has_removal();
    }

    /// Sends all directories of the image, in pieces. An empty piece ends the listing.
    fn list_image(&mut self, replies: &Sender) -> io::Result<()> {
        let mut waiting = vec![Vec::new()];
        loop {
            let mut directories = Vec::new();
            let mut size = 0;
            while size < PIECE
                && let Some(path) = waiting.pop()
            {
                let directory = self.list_directory(path, &mut waiting)?;
                size += directory.path.len() + directory.names.len();
                directories.push(directory);
            }

            self.node.reply(replies, &directories)?;
            if directories.is_empty() {
                return Ok(());
            }
        }
    }

    /// Describes a directory of the image, and adds the directories in it to `waiting`.
    fn list_directory(
        &mut self,
        path: Vec<u8>,
        waiting: &mut Vec<Vec<u8>>,
    ) -> io::Result<ImageDirectory> {
        let root = &mut self.tracker.root;
        let mut names = Vec::new();
        for (name, is_directory) in root.list(&path)? {
            if is_directory {
                waiting.push(paths::join(&path, &name));
            }
            names.extend(name);
            names.push(if is_directory { b'/' } else { 0 });
        }

        let found = root.stat(&path)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(ImageDirectory {
            path,
            names,
            mode: found.st_mode,
            owner: (found.st_uid, found.st_gid),
            modified: (found.st_mtime, found.st_mtime_nsec as u32),
        })
    }

    /// Gives an unused container the files of a checkpoint.
    fn restore(&mut self, setup: &Setup, replies: &Sender) -> io::Result<()> {
        let mut journal = Journal::load(self.node.clone(), &setup.segments)?;
        let overlap = self.layer.compare(&journal);
        let orphans = restore::apply(&mut journal, &overlap, &mut self.tracker.root)?;

        let kept = overlap.select(&journal.records, true);
        let kept = kept.filter_map(|(path, held)| match &held.state {
            State::Present(inode) => Some((path.clone(), inode)),
            _ => None,
        });
        self.tracker.begin_with_layer(kept)?;

        // It follows from the session's settings, and so is no change.
        if setup.has_image_permissions && std::process::id() == 1 {
            prepare::remove_sudo()?;
        }

        // Another file system can need more space for the same files. The session must be able to
        // remove some.
        let bytes = self.tracker.refresh()?;
        self.tracker.max_bytes = setup.disk_bytes.max(bytes);

        // The checkpoint has all that was written so far. Only what follows goes into the next one.
        self.tracker.take_changed();
        for path in orphans {
            self.tracker.postpone(path);
        }
        if setup.begins_plain {
            prepare::remove_user(self.added.iter().copied())?;
        }

        self.journal = Some(journal);
        self.node.reply(replies, &())
    }

    /// Makes a checkpoint, and sends its new segments.
    fn save(&mut self, segment_bytes: u64, replies: &Sender) -> io::Result<()> {
        self.end_if_cleaned()?;

        // After an error, the journal no longer describes what the node has.
        let mut journal = self.journal.take().ok_or_else(earlier_failure)?;

        let mut writer = journal.writer(replies, segment_bytes);
        let draft = Draft::new(
            &mut journal,
            &mut self.tracker,
            &mut self.spool,
            &mut writer,
        );
        let taken = draft.take(&self.programs);
        self.spool.clear();
        self.end_if_vanished();

        let end = match taken {
            Ok(states) => Saving::Done {
                segments: journal.commit(states, writer, &mut self.tracker)?,
                processes: table::of_programs(),
                long_path: self.tracker.first_long_path(),
            },
            Err(error) if Exceeded::of(&error).is_some() => return Err(error),
            Err(error) => {
                journal.forget_new_chunks();
                Saving::Postponed(error.to_string())
            }
        };

        self.journal = Some(journal);
        self.watch_for_cleaners();
        self.node.reply(replies, &end)
    }
}
