//! Programs that the cluster and its references judge.

/// A program, and the commands that a simple judge would use for it.
pub struct Solution {
    /// Its language, and possibly a variant after a hyphen.
    pub name: &'static str,
    pub file: &'static str,
    pub source: &'static str,
    /// Start of a line comment.
    pub comment: &'static str,
    /// Empty for an interpreted language.
    pub compile: &'static str,
    pub run: &'static str,
}

impl Solution {
    /// Returns its source with a comment that no cache has seen.
    pub fn unseen(&self) -> String {
        format!("{}{} {}\n", self.source, self.comment, uuid::Uuid::now_v7())
    }
}

/// Defines a [`Solution`] whose file is in this directory of the crate.
macro_rules! solution {
    ($directory:literal $name:literal $file:literal $comment:literal $compile:literal $run:literal) => {
        $crate::solution::Solution {
            name: $name,
            file: $file,
            source: include_str!(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/",
                $directory,
                "/",
                $file
            )),
            comment: $comment,
            compile: $compile,
            run: $run,
        }
    };
}
pub(crate) use solution;
