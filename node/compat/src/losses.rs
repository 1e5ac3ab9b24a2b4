//! Sentences about what a run of a session has lost, for the APIs that have no fields for it.

use quorun_api::session::Restored;
use quorun_engine::jobs::Details;
use quorun_engine::sessions::RunReport;

/// Kind of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Code,
    /// It uses no variables. The next code hears about those.
    Command,
}

/// Returns what was lost before a run, cut from its output, or not saved after it.
pub fn of(kind: Kind, report: &RunReport, details: &Details) -> Vec<String> {
    let restored = report.restored.clone().map(|restored| match kind {
        Kind::Code => restored,
        Kind::Command => Restored {
            lost: Vec::new(),
            changed: Vec::new(),
            ..restored
        },
    });
    let mut notes: Vec<_> = restored.iter().flat_map(Restored::notes).collect();
    let output = &details.output;
    for (name, is_cut, kept) in [
        ("stdout", output.stdout_truncated, output.stdout.len()),
        ("stderr", output.stderr_truncated, output.stderr.len()),
    ] {
        notes.extend(is_cut.then(|| format!("{name} was cut after {kept} bytes")));
    }
    let not_saved = report.not_saved.as_ref();
    notes.extend(not_saved.map(|why| format!("files and variables are as before: {why}")));
    notes
}
