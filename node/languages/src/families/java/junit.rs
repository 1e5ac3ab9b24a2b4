//! What the running compiler must know of JUnit: its class path and its harness.

use quorun_model::SourceFile;

use super::is_source;
use crate::harness::{Harness, harness};

/// JUnit and AssertJ of the image, the job's directory, and the job's jars.
pub(crate) const CLASSPATH: &str = "/usr/share/java/junit-platform-console-standalone.jar:\
    /usr/share/java/assertj-core.jar:.:*:lib/*:libs/*";
/// End of the directories that a job adds to it.
pub(crate) const RESOURCES: &str = "/resources/";

/// The program that runs the tests.
pub(crate) const RUNNER: Harness = harness!("Unit.java");

/// Returns the part of JUnit's class path that the compiler needs for files without jars and
/// classes. No job chooses any of it. Returns `None` for another class path.
pub(super) fn classpath_of_sources(classpath: &str, files: &[SourceFile]) -> Option<&'static str> {
    let (before, behind) = classpath.split_once(CLASSPATH)?;
    let mut added = before.split(':').chain(behind.split(':'));
    let is_among_resources =
        |file: &SourceFile| is_source(&file.name) && format!("/{}", file.name).contains(RESOURCES);
    let adds_no_source = added.all(|entry| entry.is_empty() || entry.ends_with(RESOURCES))
        && !files.iter().any(is_among_resources);

    let (without_jars, _) = CLASSPATH.split_once(":*")?;
    adds_no_source.then_some(without_jars)
}
