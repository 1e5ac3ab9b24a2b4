//! The checkpoints of a container, and its restore from one.
//!
//! The warden sends what has changed as segments. A checkpoint lists them with the earlier ones that
//! are still needed, and says what a restore from it would lose.

use std::io;
use std::sync::Arc;

use quorun_model::checkpoint::{Checkpoint, Entrypoint, Segment};
use quorun_model::{Content, StoredContent};
use quorun_sandbox::attempt::deadline::Step;
use quorun_sandbox::attempt::files::{JobFiles, NewFile};
use quorun_sandbox::backend::Limiter;
use quorun_sandbox::containers::{DISK_TIMEOUT, within};
use quorun_warden::checkpoint::{INLINE, SegmentInfo};
use quorun_warden::protocol::container::{Call, Process, Saving, Setup};

use super::container::{Container, SEGMENT_BYTES};
use super::loss::{Loss, LossKind};
use super::uploads::Upload;

const MAX_SEGMENTS: usize = 4096;
/// Maximum number of new segments that are small enough to enter the log.
const MAX_INLINE_SEGMENTS: u32 = 2;
/// Number of processes that a checkpoint names.
const NAMED_PROCESSES: usize = 16;

/// A checkpoint that can lack some of the container's files.
pub(super) struct Snapshot {
    pub(super) checkpoint: Checkpoint,
    pub(super) omission: Option<Omission>,
}

/// The files that a checkpoint lacks.
pub(super) enum Omission {
    LongPaths(Loss),
    /// The disk could not be read as of one instant, so the files are those of the last checkpoint.
    AllChanges(Loss),
}

impl Omission {
    fn text(&self) -> &str {
        let (Self::LongPaths(loss) | Self::AllChanges(loss)) = self;
        &loss.text
    }
}

/// Result of a save, as the warden reports it.
struct Received {
    segments: Vec<Segment>,
    processes: Vec<Process>,
    omission: Option<Omission>,
}

impl Container {
    /// Has the warden write the files of the checkpoint that the container begins with.
    pub(super) async fn restore(
        &self,
        may_be_root: bool,
        has_image_permissions: bool,
        begins_plain: bool,
    ) -> io::Result<()> {
        if self.limiter() != Limiter::Backend {
            let size = *self.handle.size.lock().await;
            self.limit_within(size).await?;
        }

        let to_info = |segment: &Segment| SegmentInfo {
            id: segment.id,
            size: segment.content.size(),
            records_at: segment.records_at,
            is_inline: segment.content.stored().is_none(),
        };
        let call = Call::Restore(Setup {
            segments: self.state().last.segments.iter().map(to_info).collect(),
            disk_bytes: self.disk_bytes,
            may_be_root,
            has_image_permissions,
            begins_plain,
        });

        // Meanwhile the warden asks for the contents of the segments; see `answer`.
        let restoring = async { self.call(&call).await?.receiver.reply().await };
        let restored = within(DISK_TIMEOUT, restoring).await;
        restored
            .map_err(|error| io::Error::other(format!("the session cannot be restored: {error}")))
    }

    /// Makes a checkpoint. Its new segments are on this node's disk. If nothing has changed, it has the
    /// version of the last one.
    ///
    /// # Errors
    /// Returns an error if the container has ended, its disk is full, or a segment cannot be stored. It makes
    /// no further checkpoints then. After an error of the kind [`io::ErrorKind::ResourceBusy`] it does:
    /// its disk could not be read as of one instant.
    pub async fn save(self: &Arc<Self>) -> io::Result<Checkpoint> {
        let snapshot = self.snapshot(Vec::new()).await?;
        if let Some(Omission::AllChanges(loss)) = snapshot.omission {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, loss.text));
        }
        Ok(snapshot.checkpoint)
    }

    /// Returns whether the container is in a directory that others clean, and has ended because they have
    /// removed one of its files. Its warden can tell that only until the next program runs.
    pub async fn was_cleaned(self: &Arc<Self>) -> bool {
        self.handle.backend().declaration().can_lose_files
            && self.snapshot(Vec::new()).await.is_err()
    }

    /// Saves what can be saved now, where possible as part of `uploads`. An error is final.
    pub(super) async fn snapshot(self: &Arc<Self>, uploads: Vec<Upload>) -> io::Result<Snapshot> {
        let _step = Step::begin(2 * DISK_TIMEOUT);
        let container = Arc::clone(self);
        let mut failure = Arc::clone(&self.saving).lock_owned().await;

        // In a task, because the warden builds on a checkpoint even if its caller has given up.
        let saving = tokio::spawn(async move {
            if let Some(reason) = &*failure {
                return Err(io::Error::other(reason.clone()));
            }

            container.observe_entrypoint().await;
            let entrypoint = container.state().entrypoint.record;
            let received = within(DISK_TIMEOUT, container.receive_segments(uploads)).await;
            let received = received.inspect_err(|error| *failure = Some(error.to_string()))?;
            Ok(container.complete_checkpoint(received, entrypoint))
        });
        saving.await?
    }

    /// Makes an upload a segment that the next checkpoint can use.
    async fn offer(&self, Upload { stored, offer }: Upload) -> io::Result<()> {
        let id = self
            .call(&Call::Offer(offer))
            .await?
            .receiver
            .reply()
            .await?;
        self.state().offered.push(Segment {
            id,
            records_at: stored.size,
            content: Content::Stored(stored),
        });
        Ok(())
    }

    async fn receive_segments(&self, uploads: Vec<Upload>) -> io::Result<Received> {
        for upload in uploads {
            self.offer(upload).await?;
        }

        let mut channel = self.call(&Call::Save(self.segment_bytes)).await?;
        let mut segments = Vec::from_iter(self.state().segments().cloned());
        let mut next_segment = SegmentWriter::default();
        let mut inline_segments = 0;
        let mut total_bytes = 0;

        // The warden enforces the limits, and the node does not rely on it. A file can come ahead of
        // the instant, as of the instant, and from a retired segment.
        let max_bytes = 3 * self.disk_bytes + 2 * SEGMENT_BYTES;
        while total_bytes <= max_bytes
            && next_segment.size <= self.segment_bytes
            && segments.len() <= MAX_SEGMENTS
            && inline_segments <= MAX_INLINE_SEGMENTS
        {
            match channel.receiver.reply().await? {
                Saving::Data(data) => {
                    total_bytes += data.len() as u64;
                    next_segment.write(data, &self.files).await?;
                }
                Saving::Segment(SegmentInfo { id, records_at, .. }) => {
                    let content = std::mem::take(&mut next_segment).finish().await?;
                    inline_segments += u32::from(content.stored().is_none());
                    segments.push(Segment {
                        id,
                        records_at,
                        content,
                    });
                }
                Saving::Done {
                    segments: needed,
                    processes,
                    long_path,
                } => {
                    self.state().offered.clear();
                    segments.retain(|segment| needed.contains(&segment.id));
                    let loss = long_path.as_deref().map(Loss::of_long_paths);
                    return Ok(Received {
                        segments,
                        processes,
                        omission: loss.map(Omission::LongPaths),
                    });
                }
                Saving::Postponed(reason) => {
                    let text = format!("the latest changes are in no checkpoint: {reason:.1000}");
                    let loss = LossKind::StateNotSaved.with_text(text);
                    let processes = self.status().await?.processes;
                    return Ok(Received {
                        segments: self.state().last.segments.clone(),
                        processes,
                        omission: Some(Omission::AllChanges(loss)),
                    });
                }
            }
        }

        let reason = "the checkpoint is larger than the session's disk allows";
        Err(io::Error::other(reason))
    }

    /// Adds what a restore would lose. `entrypoint` is the record from before the checkpoint's instant.
    fn complete_checkpoint(
        &self,
        received: Received,
        mut entrypoint: Option<Entrypoint>,
    ) -> Snapshot {
        let Received {
            segments,
            mut processes,
            omission,
        } = received;
        let mut state = self.state();
        state.entrypoint.remove_idle(&mut processes);
        processes.extend(state.stopped_processes.clone());

        // What the container's own restore has lost is passed on until a client has seen it.
        let notice = state.notice.as_ref().filter(|notice| !notice.is_shown);
        let unreported = notice.map(|notice| &notice.base);
        let image = unreported.map_or(self.image(), |base| &base.image);
        let earlier_processes = unreported.map(|base| base.processes.clone());
        let earlier_reason = unreported.and_then(|base| base.stopped.clone());
        let stopped = match (omission.as_ref().map(Omission::text), earlier_reason) {
            (Some(reason), Some(earlier)) => Some(format!("{reason}; earlier: {earlier:.1000}")),
            (Some(reason), None) => Some(reason.to_owned()),
            (None, earlier) => earlier,
        };
        if let Some(record) = &mut entrypoint {
            record.repeated &= unreported.is_some();
        }

        let last = &state.last;
        let mut checkpoint = Checkpoint {
            version: last.version,
            base: last.base,
            run: last.run.max(state.last_run.unwrap_or(0)),
            image: image.to_owned(),
            stopped,
            inexact: state.inexact,
            entrypoint,
            segments,
            processes: name_processes(earlier_processes.unwrap_or_default(), &processes),
        };

        // With the files of the last checkpoint, it is no further than that.
        if matches!(omission, Some(Omission::AllChanges(_))) {
            checkpoint.run = last.run;
            checkpoint.inexact |= last.inexact;
            if let Some((record, saved)) = checkpoint.entrypoint.as_mut().zip(last.entrypoint) {
                record.stage = saved.stage;
            }
        }

        if checkpoint != *last {
            checkpoint.version.1 += 1;
        }
        state.last.clone_from(&checkpoint);
        Snapshot {
            checkpoint,
            omission,
        }
    }
}

/// Adds the command lines of processes to a list, and shortens it.
fn name_processes(mut names: Vec<String>, processes: &[Process]) -> Vec<String> {
    names.extend(
        processes
            .iter()
            .map(|process| format!("{:.200}", process.command)),
    );
    names.sort();
    names.dedup();

    if names.len() > NAMED_PROCESSES + 1 {
        let more = names.drain(NAMED_PROCESSES..).len();
        names.push(format!("and {more} more"));
    }
    names
}

/// A segment that is arriving. It becomes a stored file once it is too large for the log.
#[derive(Default)]
struct SegmentWriter {
    size: u64,
    unwritten: Vec<u8>,
    file: Option<Box<dyn NewFile>>,
}

impl SegmentWriter {
    async fn write(&mut self, data: Vec<u8>, files: &JobFiles) -> io::Result<()> {
        self.size += data.len() as u64;
        self.unwritten.extend(data);
        if self.size <= INLINE {
            return Ok(());
        }

        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(files.create(self.size).await.map_err(io::Error::other)?),
        };
        let bytes = std::mem::take(&mut self.unwritten);
        file.write(bytes.into()).await.map_err(io::Error::other)
    }

    async fn finish(self) -> io::Result<Content> {
        let Some(file) = self.file else {
            return Ok(Content::Inline(self.unwritten.into()));
        };
        let hash = file.finish().await.map_err(io::Error::other)?;
        Ok(Content::Stored(StoredContent {
            hash,
            size: self.size,
        }))
    }
}
