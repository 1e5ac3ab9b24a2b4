//! Helpers for tests that use this host's container engine.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::required;
use quorun_judge::Judge;
use quorun_model::Executor;
use quorun_sandbox::{Labels, Options};

use super::{IMAGE, options, with_judge};

/// Variable with the socket of the engine, in a process that [`rerun_with_engine`] has started.
const OWN_ENGINE: &str = "QUORUN_TEST_ENGINE";

/// Runs the current test again in a process whose engine is at `socket`. The address comes from the
/// environment, which must not change for other tests.
pub fn rerun_with_engine(socket: &Path) {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.env(OWN_ENGINE, socket);
    rerun(test.env("DOCKER_HOST", format!("unix://{}", socket.display())));
}

/// Runs the current test again in a process of this program.
pub fn rerun(program: &mut Command) {
    let thread = std::thread::current();
    let name = thread.name().expect("the name of the test");
    let output = program.args(["--exact", name]).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains(" 1 passed"),
        "{stdout}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Returns the socket of the engine if [`rerun_with_engine`] has started this process.
pub fn own_engine() -> Option<PathBuf> {
    std::env::var_os(OWN_ENGINE).map(PathBuf::from)
}

/// Looks for an engine with the image. It is [`required`] for the test.
pub fn require_docker() {
    let answer = Command::new("docker")
        .args(["image", "inspect", IMAGE])
        .output();
    let reason = match answer {
        Ok(output) if output.status.success() => return,
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("docker: {error}"),
    };
    let missing = format!("there is no container engine with {IMAGE}: {reason}");
    required::<()>(Err(missing));
}

/// Runs a test with a judge whose settings `change` may adjust. Checks afterwards that nothing
/// is left on the engine.
pub fn with_options<F>(
    change: impl FnOnce(&mut Options),
    test: impl FnOnce(Judge) -> F + Send + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    with_labels(change, |judge, _| test(judge));
}

/// Works like [`with_options`], for a test that inspects the judge's containers.
pub fn with_labels<F>(
    change: impl FnOnce(&mut Options),
    test: impl FnOnce(Judge, Labels) -> F + Send + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    require_docker();
    let directory = tempfile::tempdir().expect("a directory");
    let mut settings = options(Executor::Docker, directory.path().to_path_buf());
    settings.runtime = quorun_harness::runtime();
    change(&mut settings);
    let labels = settings.labels.clone();
    let of_test = labels.clone();
    with_judge(settings, |judge| test(judge, of_test));
    let left = containers(&labels);
    assert!(left.is_empty(), "left behind: {left:?}");
}

/// Runs the engine's command-line client and returns its output.
pub fn docker(arguments: &[&str]) -> String {
    let output = Command::new("docker").args(arguments).output().unwrap();
    assert!(
        output.status.success(),
        "docker {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Returns the ids of a node's containers, running or not.
pub fn containers(labels: &Labels) -> Vec<String> {
    let cluster = format!("label=quorun.cluster={}", labels.cluster);
    let node = format!("label=quorun.node={}", labels.node);
    docker(&[
        "ps",
        "-aq",
        "--no-trunc",
        "--filter",
        &cluster,
        "--filter",
        &node,
    ])
    .lines()
    .map(str::to_owned)
    .collect()
}

/// Creates an image that contains only the static program `/hello`, which prints "hi".
pub fn static_image(name: &str) {
    let directory = tempfile::tempdir().unwrap();
    let source = directory.path().join("hello.c");
    std::fs::write(
        &source,
        "#include <unistd.h>\nint main(void) { return write(1, \"hi\\n\", 3) != 3; }\n",
    )
    .unwrap();
    let compiled = Command::new("gcc")
        .arg("-static")
        .arg("-o")
        .arg(directory.path().join("hello"))
        .arg(&source)
        .status()
        .unwrap();
    assert!(compiled.success());
    let tar = directory.path().join("image.tar");
    let packed = Command::new("tar")
        .arg("-C")
        .arg(directory.path())
        .arg("-cf")
        .arg(&tar)
        .arg("hello")
        .status()
        .unwrap();
    assert!(packed.success());
    docker(&["import", tar.to_str().unwrap(), name]);
}
