//! Test cases that call a function of the program.
//!
//! A harness reads the arguments, calls the function, and reports its value. An interpreter's harness
//! finds the function by itself. A compiled program gets the imports that problems assume, and a
//! `main` that hands the function to the harness.

mod nodes;
mod target;

pub(crate) use self::nodes::NodeTypes;
pub(crate) use self::target::{Declaration, Target};
use crate::plan::{Plan, TooLarge};
use crate::tokens::{start_of, tokens};

/// A family in which functions can be called.
pub(crate) trait Functions {
    /// Lets a plan start the harness, which calls the target.
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge>;
}

/// Renames the program's own `main`, which follows `keyword`.
pub(crate) fn without_main(source: &str, keyword: &str) -> String {
    let mut renamed = source.to_owned();
    if let Some(pair) = tokens(source)
        .windows(2)
        .find(|pair| *pair == [keyword, "main"])
    {
        renamed.insert(start_of(pair[1], source), '_');
    }
    renamed
}
