//! A class: shared problems, unit tests, and the files that teachers have.

mod exports;
mod sharing;
mod unit_tests;
