//! Format of the archive of a box: for each item a [frame](super::encode) with its [`Entry`], and
//! after that of a file its content.

use serde::{Deserialize, Serialize};

/// An item in the box. A directory comes before its content.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A directory.
    #[serde(rename = "Folder")]
    Directory {
        /// Path relative to the box.
        #[serde(with = "serde_bytes")]
        path: Vec<u8>,
    },
    /// A file.
    File {
        /// Path relative to the box.
        #[serde(with = "serde_bytes")]
        path: Vec<u8>,
        /// Permission bits.
        mode: u32,
        /// Size in bytes.
        length: u64,
    },
    /// A symbolic link.
    Link {
        /// Path relative to the box.
        #[serde(with = "serde_bytes")]
        path: Vec<u8>,
        /// Content of the link.
        #[serde(with = "serde_bytes")]
        target: Vec<u8>,
    },
}
