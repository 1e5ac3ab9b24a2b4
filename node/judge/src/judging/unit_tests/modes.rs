//! Modes of the files that unit tests start.

use quorun_model::job::Checker;
use quorun_sandbox::health::Unavailable;

use crate::running::task::Task;

/// Beginnings of the files that Linux can execute: scripts and compiled programs.
const MAGIC_NUMBERS: [&[u8]; 2] = [b"#!", b"\x7fELF"];

/// Makes the scripts and compiled programs among the tests and the submission executable. Hand-ins lose
/// their modes in browsers and in the archives of learning platforms.
pub(super) async fn mark_executables(task: &mut Task) -> Result<(), Unavailable> {
    let Checker::UnitTests(tests) = &mut task.spec.checker else {
        return Ok(());
    };
    for file in tests.files.iter_mut().chain(&mut task.spec.files) {
        let beginning = task.files.read_beginning(&file.content).await;
        let beginning = beginning.map_err(|reason| Unavailable { reason })?;
        file.executable |= MAGIC_NUMBERS
            .iter()
            .any(|magic| beginning.starts_with(magic));
    }
    Ok(())
}
