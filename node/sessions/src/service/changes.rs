//! Differences between the files of two checkpoints.

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::BoxFuture;
use quorun_ledger::session::Session;
use quorun_model::checkpoint::Checkpoint;
use quorun_warden::checkpoint::{DIRECTORY, Inode, REGULAR, State, TYPE};
use quorun_warden::protocol::container::{FileInfo, HOME, STATE, USER};

use super::{Sessions, User, deadline};
use crate::archive::Entry;
use crate::error::Error;
use crate::host::requests::HostRequest;
use crate::run_plan::RunPlan;

/// How a path differs between two checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// It is only in the second one.
    Added,
    /// It is only in the first one.
    Removed,
    /// It is in both, with the same type. If neither field is set, only the time of a file differs.
    Modified {
        /// The content of the file, or the target of the link, differs.
        content: bool,
        /// The permissions or the owners differ.
        mode: bool,
    },
}

/// State of a session after one of its runs.
#[derive(Debug)]
pub struct RunState {
    /// Its checkpoint.
    pub checkpoint: Checkpoint,
    /// True if half of the run's retention is over.
    pub expires_soon: bool,
}

/// A path that differs. One that has changed its type is removed and added.
#[derive(Debug)]
pub struct Change {
    /// How it differs.
    pub difference: Difference,
    /// The path in the second checkpoint, or in the first one if it is removed.
    pub entry: Entry,
}

impl Change {
    /// Describes the path. A checkpoint has the numbers of owners, so only the usual ones get names.
    #[must_use]
    pub fn described(&self) -> FileInfo {
        let entry = &self.entry;
        let inode = &self.entry.inode;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let name = |id: u32| match id {
            0 => "root".to_owned(),
            1000 | u32::MAX => USER.to_owned(),
            id => id.to_string(),
        };
        FileInfo {
            path: Path::new(HOME).join(&entry.path).display().to_string(),
            mode: entry.mode,
            size: entry.size,
            modified_ms: entry.mtime / 1_000_000,
            owner: name(inode.owner.0),
            group: name(inode.owner.1),
            target: entry.is_link().then(|| text(&inode.target)),
            attributes: inode
                .attributes
                .iter()
                .filter_map(|(name, value)| Some((text(name.strip_prefix(b"user.")?), text(value))))
                .collect(),
        }
    }
}

/// Differences between the files after two runs.
#[derive(Debug)]
pub struct Diff {
    /// The first run. Without one, all files are added.
    pub from: Option<u32>,
    /// The second run.
    pub to: u32,
    /// The paths, in the order of a walk through the directories.
    pub changes: Vec<Change>,
}

/// How each path of a checkpoint differs from the image.
type States = BTreeMap<Vec<u8>, State>;

/// Returns whether a path has gone with a directory. Otherwise, one without a record is as in the image.
fn is_covered(path: &[u8], states: &States) -> bool {
    let mut directories = (0..path.len())
        .filter(|end| path[*end] == b'/')
        .filter_map(|end| states.get(&path[..end]));
    directories
        .any(|state| !matches!(state, State::Present(inode) if inode.mode & TYPE == DIRECTORY))
}

/// Returns how one path differs between two checkpoints.
fn changes_of(path: &[u8], old: &States, new: &States) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut add = |difference, inode: &Inode| {
        changes.push(Change {
            difference,
            entry: Entry::new(path, inode.clone()),
        });
    };
    let of_image = |is_directory: &bool| Inode {
        mode: if *is_directory { DIRECTORY } else { REGULAR },
        ..Inode::default()
    };

    match (old.get(path), new.get(path)) {
        (Some(State::Present(was)), Some(State::Present(is)))
            if was.mode & TYPE == is.mode & TYPE =>
        {
            let content = !was.has_content_of(is);
            let mode = was.mode != is.mode
                || was.owner != is.owner && was.owner.0.max(is.owner.0) != u32::MAX;
            if content || mode || is.mode & TYPE == REGULAR && was.modified != is.modified {
                add(Difference::Modified { content, mode }, is);
            }
        }
        (None, Some(State::Present(inode))) | (Some(State::Present(inode)), None)
            if inode.in_image && !is_covered(path, old) && !is_covered(path, new) =>
        {
            if inode.mode & TYPE != DIRECTORY {
                add(
                    Difference::Modified {
                        content: true,
                        mode: false,
                    },
                    inode,
                );
            }
        }
        (None, Some(State::Removed { is_directory })) if !is_covered(path, old) => {
            add(Difference::Removed, &of_image(is_directory));
        }
        (Some(State::Removed { is_directory }), None) if !is_covered(path, new) => {
            add(Difference::Added, &of_image(is_directory));
        }
        (was, is) => {
            for (state, difference) in [(was, Difference::Removed), (is, Difference::Added)] {
                if let Some(State::Present(inode)) = state {
                    add(difference, inode);
                }
            }
        }
    }
    changes
}

impl Sessions {
    /// Compares two runs. By default, `to` is the run that has ended last, and `from` the one that has ended
    /// before `to`. Waits for runs that are not in the background.
    ///
    /// # Errors
    /// Returns an error if one of the runs is gone or does not end, or its checkpoint cannot be read.
    pub fn diff(
        &self,
        mut session: Session,
        from: Option<u32>,
        to: Option<u32>,
    ) -> BoxFuture<'_, Result<Diff, Error>> {
        Box::pin(async move {
            if to.is_none() {
                self.settle(&session, None, super::deadline()).await?;
                let id = session.id;
                session = self
                    .read(move |view| view.session(id))
                    .await?
                    .unwrap_or(session);
            }

            let to = to.unwrap_or(session.last_ended);
            let new = self.ended_run(&session, "to", to).await?;
            let follows = new.output.saved.as_ref().and_then(|saved| saved.follows);
            let from = from.or(follows).or(to.checked_sub(1));
            let old = match from {
                Some(from) => self.state_after(&session, "from", from).await?,
                None => Checkpoint::default(),
            };
            let changes = self.compare(old, self.state_of(&new).await?).await?;
            Ok(Diff { from, to, changes })
        })
    }

    /// Returns what differs between two states, in the order of a walk through the directories.
    ///
    /// # Errors
    /// Returns an error if one of them cannot be read.
    pub async fn compare(&self, old: Checkpoint, new: Checkpoint) -> Result<Vec<Change>, Error> {
        if old.segments == new.segments {
            return Ok(Vec::new());
        }
        let old = self.archive(old).states().await?;
        let new = self.archive(new).states().await?;

        let variables = format!("{STATE}/");
        let only_old = old.keys().filter(|path| !new.contains_key(*path));
        let mut changes = Vec::new();
        for path in new.keys().chain(only_old) {
            if !path.starts_with(variables.as_bytes()) {
                changes.extend(changes_of(path, &old, &new));
            }
        }
        changes.sort_by(|a, b| a.entry.walk_order(&b.entry));
        Ok(changes)
    }

    /// Commits what processes in the background have written, unless a run that a client waits for is
    /// about to do that.
    ///
    /// # Errors
    /// Returns an error if the state cannot be saved.
    pub fn save_background<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let id = session.id;
            let last = self
                .read(move |view| view.checkpoint(id))
                .await?
                .unwrap_or_default();
            let is_quiet =
                last.processes.is_empty() && last.stopped.is_none() && session.active.is_empty();
            if !is_quiet
                && !session.has_awaited_run()
                && self
                    .query_host::<()>(session, &HostRequest::Save)
                    .await?
                    .is_some()
            {
                self.node.jobs.linearize().await?;
            }
            Ok(())
        })
    }

    /// Gives the last state a number, by a run that does nothing. The last run may not have that state,
    /// because runs end in any order and checkpoints are also made between them.
    ///
    /// # Errors
    /// Like [`apply`](Self::apply).
    pub async fn mark(&self, user: &User, session: &Session) -> Result<u32, Error> {
        Ok(self
            .apply(user, &session.id.to_string(), RunPlan::default())
            .await?
            .id
            .number)
    }

    /// Returns the state after a run, or `None` if it is gone.
    ///
    /// # Errors
    /// Returns an error if it cannot be read.
    pub fn state_of_run<'a>(
        &'a self,
        session: &'a Session,
        run: u32,
    ) -> BoxFuture<'a, Result<Option<RunState>, Error>> {
        Box::pin(async move {
            let details = match self.run_of(session, "run", run).await {
                Err(Error::Invalid(_)) => return Ok(None),
                run => self.finished(run?.job, deadline()).await?,
            };
            if details.job.has_lost_checkpoint() {
                return Ok(None);
            }

            let halfway_ms = details.job.since_ms() + details.job.retention_ms / 2;
            Ok(Some(RunState {
                expires_soon: self.steady_ms() > halfway_ms,
                checkpoint: self.state_of(&details).await?,
            }))
        })
    }
}
