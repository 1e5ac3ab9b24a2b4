//! Interpreters that start quickly, as the image has them, run programs as they do after a plain
//! start. The directory `starts` has the programs.

use std::path::{Path, PathBuf};

use quorun_judge::{Judge, Task};
use quorun_model::job::{JobResult, SourceFile, Verdict};

use crate::common;
use crate::common::docker::with_options;

/// Node as conda-forge builds it.
const PLAIN_NODE: &str = "/opt/node/bin/node";

/// Returns the files in a directory, in the order of their names.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.is_file());
    files.sort();
    files
}

fn source(path: &Path) -> SourceFile {
    SourceFile {
        name: path.file_name().unwrap().to_str().unwrap().to_owned(),
        content: std::fs::read(path).unwrap().into(),
        executable: false,
    }
}

/// Returns the task that runs a program with this interpreter. The program finds the files of the
/// directory `shared` beside it.
fn task(program: &Path, interpreter: &[&str]) -> Task {
    let is_typescript = program
        .extension()
        .is_some_and(|extension| extension == "ts");
    let tsc = [
        "tsc", "--module", "commonjs", "--target", "es2022", "{source}",
    ];
    let entry = if is_typescript {
        "{stem}.js"
    } else {
        "{source}"
    };
    let run = [interpreter, &[entry]].concat();
    let language = common::language("starts", is_typescript.then_some(&tsc), &run);
    let mut task = common::task(language, "");
    task.spec.files = vec![source(program)];
    let shared = program.parent().unwrap().join("shared");
    task.spec
        .files
        .extend(files(&shared).iter().map(|path| source(path)));
    task.spec.entrypoint = task.spec.files[0].name.clone();
    task.spec.stdin = "1\n2\n3\n".into();
    task.spec.limits.memory_kb = 512 << 10;
    task
}

/// Describes everything that a user sees of a result, except for process ids and the path of the
/// interpreter.
fn visible(result: &JobResult) -> String {
    let JobResult { outcome, output } = result;
    let text = format!(
        "{:?}, exit code {:?}, signal {:?}\n{}\n--- stderr\n{}",
        outcome.verdict,
        outcome.exit_code,
        outcome.signal,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let mut parts = text.split("(node:");
    let first = parts.next().unwrap().to_owned();
    let digits = |part: &str| {
        part.trim_start_matches(|c: char| c.is_ascii_digit())
            .to_owned()
    };
    parts
        .fold(first, |text, part| text + "(node:" + &digits(part))
        .replace(PLAIN_NODE, "/usr/local/bin/node")
}

/// Runs the programs of a directory with both interpreters, and compares what users see.
async fn compare(judge: Judge, directory: &str, quick: &[&str], plain: &[&str]) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/starts")
        .join(directory);
    let programs = files(&directory);
    assert!(programs.len() > 5, "{directory:?}");
    for program in programs {
        let quick = common::run(&judge, task(&program, quick)).await;
        let plain = common::run(&judge, task(&program, plain)).await;
        assert_ne!(plain.outcome.verdict, Verdict::InternalError, "{plain:?}");
        assert_ne!(plain.outcome.exit_code, Some(127), "{plain:?}");
        assert_eq!(visible(&quick), visible(&plain), "{}", program.display());
    }
}

#[test(long)]
fn node_runs_programs_as_after_plain_start() {
    let limits = ["--max-old-space-size=512", "--stack-size=57344"];
    with_options(
        |_| {},
        move |judge| async move {
            // With any snapshot, Node names some of its own functions differently in stack traces.
            let snapshot = "NODE_OPTIONS=--snapshot-blob=/opt/node/job.snapshot";
            let quick = [&["env", "NODE_OPTIONS=", "node"], &limits[..]].concat();
            let plain = [&["env", snapshot, PLAIN_NODE], &limits[..]].concat();
            compare(judge, "node", &quick, &plain).await;
        },
    );
}

#[test(long)]
fn ruby_runs_programs_as_after_plain_start() {
    with_options(
        |_| {},
        |judge| compare(judge, "ruby", &["ruby"], &["/usr/bin/ruby"]),
    );
}

#[test]
fn each_start_of_node_draws_its_own_random_numbers() {
    with_options(
        |_| {},
        |judge| async move {
            let program = "console.log(Math.random(), crypto.randomUUID())";
            let task = common::task(common::node(), program);
            let first = common::run(&judge, task.clone()).await;
            let second = common::run(&judge, task).await;
            assert_eq!(first.outcome.verdict, Verdict::Accepted, "{first:?}");
            assert_ne!(first.output.stdout, second.output.stdout);
        },
    );
}
