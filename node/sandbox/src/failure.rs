//! Tells the failures of a sandbox from those of the program in it.

use quorun_warden::protocol::{End, Report};
use rustix::io::Errno;

use crate::attempt::input::Input;
use crate::warden_client::Transcript;

/// Returns the reason if the sandbox failed before the program ran, or if a stored file could not be
/// read. Another try may work.
pub fn reason_to_retry(transcript: &Transcript, input: &mut Input) -> Option<String> {
    input.take_failure().or_else(|| sandbox_failed(transcript))
}

/// Returns the reason if the sandbox itself failed before the program ran. The job may then succeed
/// in another sandbox.
pub fn sandbox_failed(transcript: &Transcript) -> Option<String> {
    match &transcript.end {
        End::Failed {
            message,
            submission: false,
        } => Some(message.clone()),
        End::Ran(report) => host_failed(report),
        End::NotCompiled => host_failed(&transcript.compile.as_ref()?.report),
        _ => None,
    }
}

/// Returns the reason if a program could not be executed because of the disk, or because the whole
/// host has run out of open files.
fn host_failed(report: &Report) -> Option<String> {
    let error = report.start_error.as_ref()?;
    let is_of_host = [Errno::IO, Errno::NFILE]
        .map(Errno::raw_os_error)
        .contains(&error.errno);
    is_of_host.then(|| error.to_string())
}
