//! The files of `sandbox/harness`, which are built into the program.

use quorun_ledger::SourceFile;

use crate::plan::file;

/// A file of `sandbox/harness`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Harness {
    /// Path in the job's folder.
    pub(crate) path: &'static str,
    pub(crate) source: &'static str,
}

impl Harness {
    pub(crate) fn file(self) -> SourceFile {
        file(self.path, self.source)
    }
}

/// Returns the [`Harness`] with this name.
macro_rules! harness {
    ($name:literal) => {
        $crate::harness::Harness {
            path: concat!("__quorun__/", $name),
            source: include_str!(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/../../sandbox/harness/",
                $name
            )),
        }
    };
}
pub(crate) use harness;
