//! A first state that opens directories to all users. It needs no container, so a session begins as fast as an
//! empty one.

use quorun_model::Content;
use quorun_model::checkpoint::{Checkpoint, Segment};
use quorun_warden::checkpoint::{DIRECTORY, Inode, Record, State};

use super::Sessions;
use crate::archive::damaged;
use crate::error::Error;

impl Sessions {
    /// Returns a state in which these directories belong to root, and have the mode 777. Each comes with
    /// whether the image has it; it keeps its content then.
    ///
    /// # Errors
    /// Returns an error if there is no memory for the state.
    pub fn with_open_directories(&self, directories: &[(&str, bool)]) -> Result<Checkpoint, Error> {
        let mut records = Vec::new();
        for (path, in_image) in directories {
            let inode = Inode {
                mode: DIRECTORY | 0o777,
                modified: ((self.time_ms() / 1000).cast_signed(), 0),
                in_image: *in_image,
                ..Inode::default()
            };
            let record = Record {
                path: path.as_bytes().to_vec(),
                since: 0,
                state: State::Present(inode),
            };
            records.extend(record.encode().map_err(damaged)?);
        }
        let segment = Segment {
            id: 0,
            records_at: 0,
            content: Content::Inline(records.into()),
        };
        Ok(Checkpoint {
            segments: vec![segment],
            ..Checkpoint::default()
        })
    }
}
