//! Bound of the memory and the work that a package causes.
//!
//! Each file has limits, but a package can multiply them: settings are inherited by every case, a
//! header belongs to every solution, and a link repeats a directory. So the reader pays for every copy
//! before it makes it. Nothing is paid back, which bounds the time as well.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;

use crate::yaml::Keys;

/// Maximum estimated size of all that is read or copied for a package, in bytes. Test data is
/// streamed, and does not count.
const MAX_SPENT: usize = 256 << 20;
/// Estimated size of a text in memory without its content, in bytes.
const OVERHEAD: usize = 64;

/// Number of bytes that a package has cost so far.
#[derive(Default)]
pub struct Budget(AtomicUsize);

impl Budget {
    /// Pays for bytes that are read or copied because of the file `path`.
    pub fn spend(&self, path: &str, bytes: usize) -> anyhow::Result<()> {
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        ensure!(
            before.saturating_add(bytes) <= MAX_SPENT,
            "{path}: the settings and sources of the package take more than {} MiB, counted for \
             each case and program that uses them",
            MAX_SPENT >> 20
        );
        Ok(())
    }

    /// Pays for a copy of each text.
    pub fn spend_on_texts<'a>(
        &self,
        path: &str,
        texts: impl IntoIterator<Item = &'a String>,
    ) -> anyhow::Result<()> {
        self.spend(
            path,
            texts.into_iter().map(|text| OVERHEAD + text.len()).sum(),
        )
    }

    /// Parses a file in YAML, and pays for what can be taken from it: each value can become a
    /// warning that names the file, and every second byte a word.
    pub fn parse(&self, path: &str, text: &str) -> anyhow::Result<Keys> {
        let keys = Keys::parse(path, text)?;
        let size = keys.size();
        self.spend(
            path,
            size.values * (OVERHEAD + path.len()) + size.bytes * OVERHEAD / 2,
        )?;
        Ok(keys)
    }
}
