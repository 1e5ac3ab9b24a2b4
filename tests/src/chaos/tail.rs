//! Reader of a file that grows.

use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// Reads what is appended to a file.
#[derive(Debug)]
pub(super) struct Tail(std::fs::File);

impl Tail {
    /// Opens a file at its current end.
    pub(super) fn of(path: &Path) -> Result<Self, String> {
        let open = || {
            let mut file = std::fs::File::open(path)?;
            file.seek(SeekFrom::End(0))?;
            Ok(Self(file))
        };
        open().map_err(|error: std::io::Error| format!("{}: {error}", path.display()))
    }

    /// Returns the text that was appended since the last call.
    pub(super) fn read(&mut self) -> Result<String, String> {
        let mut bytes = Vec::new();
        self.0
            .read_to_end(&mut bytes)
            .map_err(|error| error.to_string())?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}
