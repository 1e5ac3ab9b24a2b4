//! A series: one run that serves several test cases, so that their runtime starts only once.
//!
//! The warden measures and limits each case like a step of its own. It has only the current case's
//! input, because the node judges one case before it sends the next:
//!
//! ```text
//! → Run                      with `is_series`, and the first input as its stdin
//! ← Output … File … Paused   the first case
//! → Resume
//! ← Output … File … Paused   the second, whose offsets begin at 0 again
//! → Kill
//! ← Done, Clean
//! ```
//!
//! A case that fails ends the run as usual, with `Done` in the place of `Paused`. A program can end
//! a case well in two ways:
//!
//! - It exits with 0. The warden starts it again for the next case, without filling the box anew.
//! - It writes to [`ENDED`], and waits for a byte from [`RESUME`]. Its stdin then has the next input,
//!   and the files that the run collects are empty again. What it writes is the peak memory of the
//!   child that has run the case, in KiB, or 0.
//!
//! The warden does not trust that signal. A program that gives it early has no answer yet, and
//! whatever it uses afterwards counts for the next case.

/// Named pipe in the box, by which the program ends a case.
pub const ENDED: &str = "__quorun__/ended";

/// Named pipe in the box, by which the warden begins the next case.
pub const RESUME: &str = "__quorun__/resume";

/// File in the box that is the program's stdin.
pub const INPUT: &str = "__quorun__/input";
