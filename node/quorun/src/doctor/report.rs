//! Prints and counts the results of checks.

use std::process::ExitCode;

use quorun_cli::println;

#[derive(Debug, Default)]
pub(super) struct Report {
    passed: usize,
    warnings: usize,
    problems: usize,
}

impl Report {
    pub(super) fn ok(&mut self, topic: &str, found: &str) {
        self.passed += 1;
        show("ok", topic, found, "");
    }

    /// Reports something with which a node still works.
    pub(super) fn warning(&mut self, topic: &str, found: &str, remedy: &str) {
        self.warnings += 1;
        show("warning", topic, found, remedy);
    }

    pub(super) fn problem(&mut self, topic: &str, found: &str, remedy: &str) {
        self.problems += 1;
        show("PROBLEM", topic, found, remedy);
    }

    pub(super) fn summarize(&self) {
        println!(
            "ok: {}, warnings: {}, problems: {}",
            self.passed, self.warnings, self.problems
        );
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        ExitCode::from(u8::from(self.problems > 0))
    }
}

/// Prints a result. The remedy is empty if the node's own message includes it.
fn show(level: &str, topic: &str, found: &str, remedy: &str) {
    println!("{level:8} {topic:9} {found}");
    if !remedy.is_empty() {
        println!("{:18} {remedy}", "");
    }
}
