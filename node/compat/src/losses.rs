//! Sentences about what a run of a session has lost, for the APIs that have no fields for it.

use quorun_engine::jobs::Details;
use quorun_http::render;
use quorun_sandbox::Stream;
use quorun_sessions::{Error, RunReport, Sessions};

/// Returns what was lost before a run, cut from its output, or not saved after it.
pub fn of(report: &RunReport, details: &Details) -> Vec<String> {
    let restored = report.restored.clone().map(render::job::restored);
    let mut notes = restored
        .map(|restored| restored.notes())
        .unwrap_or_default();
    notes.extend(details.notices().iter().map(ToString::to_string));
    let output = &details.output;
    let gaps = report.gaps.unwrap_or_default();
    for (name, gap, is_cut, kept) in [
        (
            "stdout",
            gaps[0],
            output.stdout_truncated,
            output.stdout.len(),
        ),
        (
            "stderr",
            gaps[1],
            output.stderr_truncated,
            output.stderr.len(),
        ),
    ] {
        if gap > 0 {
            notes.push(format!("{gap} bytes in the middle of {name} were left out"));
        } else if is_cut {
            notes.push(format!("{name} was cut after {kept} bytes"));
        }
    }

    if let Some(reason) = &report.not_saved {
        notes.push(match output.saved.as_deref() {
            Some(saved) if saved.failure.is_none() => reason.clone(),
            Some(saved) if saved.partly => {
                format!("files and variables are not all saved: {reason}")
            }
            _ => format!("files and variables are as before: {reason}"),
        });
    }
    notes
}

/// Gives a run that has ended all the output that is kept of it. If even that is cut, its stderr says so.
pub async fn restore_output(sessions: &Sessions, details: &mut Details) -> Result<(), Error> {
    for stream in Stream::ALL {
        let whole = sessions.output(details, stream).await?;
        let output = &mut details.output;
        let (kept, is_cut) = match stream {
            Stream::Stdout => (&mut output.stdout, &mut output.stdout_truncated),
            Stream::Stderr => (&mut output.stderr, &mut output.stderr_truncated),
        };
        if whole.len() > kept.len() {
            (*kept, *is_cut) = (whole, false);
        }
    }
    Ok(())
}
