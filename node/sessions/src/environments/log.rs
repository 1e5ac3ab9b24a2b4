//! The log of a build. It only grows, so clients can ask for what follows the entries that they have.

use quorun_api::environment::LogKind;
use quorun_ledger::environment::Build;
use serde::{Deserialize, Serialize};

use super::store::Environments;
use crate::error::Error;

/// Entry of a build's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogEntry {
    /// Its time, in Unix milliseconds.
    pub time_ms: u64,
    /// Number of its step from 1, if it belongs to one.
    pub step: Option<u32>,
    /// Kind of the entry.
    pub kind: LogKind,
    /// Its lines.
    pub text: String,
}

impl Environments {
    /// Returns the log of a build.
    ///
    /// # Errors
    /// Returns an error if a stored file cannot be read.
    pub async fn log(&self, build: &Build) -> Result<Vec<LogEntry>, Error> {
        let mut entries = Vec::new();
        for piece in &build.log {
            entries.extend(self.load::<Vec<LogEntry>>(*piece).await?);
        }
        Ok(entries)
    }
}

/// Returns the last `size` bytes of some output, and says how many precede them.
pub(super) fn tail(output: &[u8], size: usize) -> String {
    let cut = output.len().saturating_sub(size);
    let text = String::from_utf8_lossy(output[cut..].trim_ascii_end());
    match cut {
        0 => text.into_owned(),
        _ => format!("[{cut} bytes are left out]\n{text}"),
    }
}
