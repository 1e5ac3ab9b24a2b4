//! Measures trees whose paths are too long for a checkpoint.
//!
//! They have no watches, so each measurement walks them. A walk builds no paths, and keeps a directory
//! open only while it has further directories to enter. Its cost therefore does not depend on the depth.

use std::io;
use std::os::fd::BorrowedFd;

use quorun_warden::checkpoint::{DIRECTORY, TYPE};

use super::limit::Exceeded;
use super::paths::{self, if_there};
use crate::files::quiet_listing;

/// Maximum number of open directories. The warden may have only 1,024 descriptors.
const MAX_OPEN: usize = 256;

/// Sum of the trees so far.
pub(super) struct DeepTrees {
    pub(super) bytes: u64,
    /// Number of further paths that the session may have.
    pub(super) paths_left: usize,
}

impl DeepTrees {
    /// Adds a file, or a directory with its content. `spend` gets the size of each name that is kept.
    pub(super) fn add(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &[u8],
        mut spend: impl FnMut(usize) -> Result<(), Exceeded>,
    ) -> io::Result<()> {
        if !self.count(parent, name)? {
            return Ok(());
        }
        let mut waiting = vec![(quiet_listing(parent, c".")?, vec![name.to_vec()])];
        while let Some((parent, mut names)) = waiting.pop() {
            let Some(name) = names.pop() else { continue };
            let opened = if_there(quiet_listing(parent.fd()?, name))?;
            if !names.is_empty() {
                waiting.push((parent, names));
            }
            let Some(mut directory) = opened else {
                continue;
            };
            if waiting.len() > MAX_OPEN {
                return Err(io::Error::other(format!(
                    "it branches at more than {MAX_OPEN} levels"
                )));
            }

            let mut inner = Vec::new();
            while let Some(entry) = if_there(directory.next().transpose())?.flatten() {
                let name = entry.file_name().to_bytes();
                if !matches!(name, b"." | b"..") && self.count(directory.fd()?, name)? {
                    spend(name.len())?;
                    inner.push(name.to_vec());
                }
            }
            waiting.push((directory, inner));
        }
        Ok(())
    }

    /// Counts one name. Returns whether it is that of a directory.
    fn count(&mut self, parent: BorrowedFd<'_>, name: &[u8]) -> io::Result<bool> {
        let Some(found) = if_there(paths::stat_at(parent, name))? else {
            return Ok(false);
        };
        self.paths_left = self.paths_left.checked_sub(1).ok_or(Exceeded::Paths)?;
        self.bytes += paths::space(&found);
        Ok(found.st_mode & TYPE == DIRECTORY)
    }
}
