//! The output files of a run, as they arrive from the warden.

use bytes::{Bytes, BytesMut};
use quorun_model::job::OutputFile;
use quorun_warden::protocol::{self, Collect};

use super::SandboxError;
use crate::attempt::files::{JobFiles, NewFile};
use crate::attempt::text;

/// Files that a run leaves. The result gets their beginnings. Files that do not fit into it are
/// stored as a whole, so that none has to fit into memory.
#[derive(Default)]
pub(super) struct OutputFiles {
    /// The requested files, with the number of bytes that may still be received.
    pub(super) wanted: Collect,
    store: JobFiles,
    files: Vec<OutputFile>,
    /// Number of requested names that have been handled.
    handled_names: usize,
    /// The current file, if it is sent as a whole.
    whole: Option<WholeFile>,
}

/// A file that does not fit into the result.
struct WholeFile {
    /// Number of bytes that have not arrived.
    missing: u64,
    /// Number of bytes that the result still has room for.
    room: u64,
    stored: Result<Box<dyn NewFile>, String>,
}

impl OutputFiles {
    pub(super) fn new(wanted: Collect, store: JobFiles) -> Self {
        Self {
            wanted,
            store,
            ..Self::default()
        }
    }

    /// Handles a part of a file. Files arrive in the order in which they were requested.
    pub(super) async fn receive(
        &mut self,
        index: u32,
        found: Option<String>,
        size: Result<u64, String>,
        data: Vec<u8>,
    ) -> Result<(), SandboxError> {
        let wrong =
            || SandboxError::Unexpected(format!("a part of file {index} that was not asked for"));
        let index = usize::try_from(index).map_err(|_| wrong())?;
        let asked = self.wanted.names.get(index).ok_or_else(wrong)?;
        let is_pattern = protocol::is_pattern(asked);
        if found.is_some() && !is_pattern {
            return Err(wrong());
        }
        let name = found.unwrap_or_else(|| asked.clone());
        // A pattern may be skipped if all of its files were already sent under other names.
        let skipped = self.wanted.names.get(self.handled_names..index);
        let is_first =
            skipped.is_some_and(|names| names.iter().all(|name| protocol::is_pattern(name)));
        let is_another = index + 1 == self.handled_names
            && is_pattern
            && self.files.last().is_some_and(|last| last.name != name);
        if is_first || is_another {
            // In addition to the files found by patterns, there is at most one entry for each
            // requested name.
            if self.files.len() >= self.wanted.names.len() + protocol::MAX_FOUND {
                return Err(wrong());
            }
            self.end_file().await;
            self.handled_names = index + 1;
            self.files.push(OutputFile {
                name,
                ..OutputFile::default()
            });
            if let Ok(size) = size
                && self.wanted.sends_whole(size)
            {
                self.wanted.whole_bytes -= size;
                self.whole = Some(WholeFile {
                    missing: size,
                    room: std::mem::take(&mut self.wanted.bytes),
                    stored: self.store.create(size).await,
                });
            }
        }
        let is_last = index + 1 == self.handled_names;
        let (Some(file), true) = (self.files.last_mut(), is_last) else {
            return Err(wrong());
        };
        let size = match size {
            Ok(size) => size,
            Err(reason) => {
                self.whole = None;
                file.size = 0;
                file.content = Bytes::new();
                file.truncated = false;
                file.missing = Some(reason);
                return Ok(());
            }
        };
        let room = match &mut self.whole {
            Some(whole) => &mut whole.room,
            None => &mut self.wanted.bytes,
        };
        let fits = usize::try_from(*room).unwrap_or(usize::MAX);
        let beginning = &data[..data.len().min(fits)];
        *room -= beginning.len() as u64;
        let mut content = BytesMut::from(std::mem::take(&mut file.content));
        content.extend_from_slice(beginning);
        file.content = content.freeze();
        // If the file grew while it was being sent, it is at least as large as the part received.
        file.size = size.max(file.content.len() as u64);
        file.truncated = file.size > file.content.len() as u64;
        match &mut self.whole {
            Some(whole) => {
                let missing = whole.missing.checked_sub(data.len() as u64);
                whole.missing = missing.ok_or_else(wrong)?;
                if let Ok(stored) = &mut whole.stored
                    && let Err(reason) = stored.write(data.into()).await
                {
                    whole.stored = Err(reason);
                }
                Ok(())
            }
            None if beginning.len() < data.len() => Err(wrong()),
            None => Ok(()),
        }
    }

    /// Stores the current file, if it was sent as a whole.
    async fn end_file(&mut self) {
        let (Some(whole), Some(file)) = (self.whole.take(), self.files.last_mut()) else {
            return;
        };
        let stored = match whole.stored {
            Ok(_) if whole.missing > 0 => Err("it changed while it was read".to_owned()),
            Ok(stored) => stored.finish().await,
            Err(reason) => Err(reason),
        };
        match stored {
            Ok(hash) => file.stored = Some(hash),
            Err(reason) => file.not_stored = Some(reason),
        }
    }

    /// Returns the files, once all have arrived.
    pub(super) async fn finish(&mut self) -> Vec<OutputFile> {
        self.end_file().await;
        let mut files = std::mem::take(&mut self.files);
        for file in files.iter_mut().filter(|file| file.truncated) {
            file.content.truncate(text::complete_len(&file.content));
            if file.stored.is_none() && file.not_stored.is_none() && self.store.stores_outputs() {
                file.not_stored = Some("the output files are too large together".to_owned());
            }
        }
        files
    }
}
