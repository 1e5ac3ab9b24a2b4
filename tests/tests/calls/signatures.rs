//! Every shape and type of a signature, in every language.
//!
//! `signatures/problems.json` has the problems. In their cases, "long list" and "deep tree" stand for
//! 100,000 nodes. `signatures/LANGUAGE.toml` has a table for each problem, and some for mistakes:
//!
//! ```toml
//! [lists]
//! source = "a right program"
//!
//! [exception]
//! problem = "prefix"          # by default the table's name
//! source = "a wrong program"
//! verdict = "runtime_error"   # by default "accepted"; "refused" if the job is
//! shows = ["IndexError"]      # in a message, or in the output of compiler or program
//! hides = ["__quorun__"]
//! ```
//!
//! Other keys replace the problem's fields.
