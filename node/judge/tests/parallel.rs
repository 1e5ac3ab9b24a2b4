//! Runs test cases on several slots at once.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_judge::{JobStreams, Judge, Task};
use quorun_model::Executor;
use quorun_model::job::{
    Checker, CheckerProgram, JobResult, Protocol, SourceFile, TestCase, TestGroup, TestResult,
    Verdict,
};
use quorun_sandbox::{LogChunk, Options};
use tokio_util::sync::CancellationToken;

use crate::common;

const SLOTS: usize = 4;

fn with<F>(test: impl FnOnce(Judge) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let directory = tempfile::tempdir().expect("a directory");
    let options = common::options(Executor::Process, directory.path().to_path_buf());
    let slots = SLOTS;
    common::with_judge(Options { slots, ..options }, test);
}

/// Formats everything in a result that does not depend on the host.
fn seen(result: &JobResult) -> String {
    let outcome = &result.outcome;
    let case = |case: &TestResult| {
        format!(
            "\n{:?} {:?} {:?} {:?} {:?} {:?} {:?} {:?}",
            case.verdict(),
            case.outcome.message,
            case.outcome.exit_code,
            case.stdout,
            case.stderr,
            case.score,
            case.checker,
            case.points,
        )
    };
    let cases: String = result.output.tests.iter().map(case).collect();
    format!(
        "{:?} {:?} {:?} {:?} {:?}{cases}",
        outcome.verdict, outcome.message, outcome.exit_code, outcome.judged, result.output.groups
    )
}

/// Takes the time that the input names, and prints the sum of the others. Some numbers make it fail.
/// It avoids SIGKILL, which looks like the stop that follows a rejection by an interactor.
const SOURCE: &str = "read time a b; sleep $time
if [ $a = 7 ]; then echo no >&2; exit 3; fi
if [ $a = 8 ]; then kill -TERM $$; fi
echo $((a + b))";

/// Returns a task with these test cases: the time, the summands, and the expected sum.
fn sums(cases: &[(f64, u32, u32, u32)]) -> Task {
    let mut task = common::task(common::bash(), SOURCE);
    let cases = cases.iter().map(|(time, a, b, sum)| TestCase {
        stdin: format!("{time} {a} {b}\n").into(),
        expected: Some(sum.to_string().into()),
        ..TestCase::default()
    });
    task.spec.tests = cases.collect();
    task
}

/// Ten cases, of which later ones tend to end first.
fn mixed() -> Task {
    sums(&[
        (0.0, 1, 1, 2),
        (0.3, 2, 2, 4),
        (0.0, 3, 3, 6),
        (0.2, 4, 4, 9),
        (0.0, 7, 5, 12),
        (0.0, 8, 6, 14),
        (0.1, 6, 7, 13),
        (0.0, 7, 8, 15),
        (0.0, 9, 9, 18),
        (0.0, 5, 5, 0),
    ])
}

fn grouped() -> Task {
    let mut task = mixed();
    for (n, case) in task.spec.tests.iter_mut().enumerate() {
        case.group = Some(if n < 5 { 0 } else { 1 });
    }
    task.spec.groups = vec![
        TestGroup {
            name: "a".into(),
            stop_on_failure: true,
            ..TestGroup::default()
        },
        TestGroup {
            name: "b".into(),
            require_pass: vec![0],
            ..TestGroup::default()
        },
    ];
    task
}

/// Returns a task with a checker or interactor in this language.
pub(crate) fn checked(mut task: Task, source: &str, interactor: bool) -> Task {
    let language = common::bash();
    let program = Box::new(CheckerProgram {
        language: language.name.clone(),
        files: vec![SourceFile {
            name: "main".into(),
            content: source.to_owned().into(),
            executable: false,
        }],
        entrypoint: "main".into(),
        limits: common::limits(),
        protocol: if interactor {
            Protocol::Kattis
        } else {
            Protocol::Testlib
        },
        args: Vec::new(),
    });
    task.spec.checker = if interactor {
        Checker::Interactor(program)
    } else {
        Checker::Program(program)
    };
    task.checker = Some(language);
    task
}

#[test]
fn parallel_cases_have_the_same_results() {
    with(|judge| async move {
        let stopping = |mut task: Task| {
            task.spec.stop_on_failure = true;
            task
        };
        let compiled = |source: &str| {
            let mut task = common::task(common::c(), source.to_owned());
            let cases = [
                ("1", Some("1")),
                ("2", Some("2")),
                ("3", Some("4")),
                ("4", Some("4")),
            ];
            task.spec.tests = common::cases(&cases);
            task
        };
        let scores = "echo score 0.$(cat input | cut -d' ' -f2); exit 7";
        // It waits for the program's end. One that is rejected earlier may have no exit code.
        let talks = "sum=$(cat); [ \"$sum\" = \"$(cat $2)\" ] && exit 42; echo $sum >&2; exit 43";
        let talking = |task: Task| {
            // The interactor gives the program its input.
            checked(task, &format!("cat $1; {talks}"), true)
        };
        for (name, task) in [
            ("mixed", mixed()),
            ("stopping", stopping(mixed())),
            ("grouped", grouped()),
            ("checked", checked(mixed(), scores, false)),
            ("interactive", talking(mixed())),
            (
                "compiled",
                compiled("#include <stdio.h>\nint main(void) { putchar(getchar()); return 0; }"),
            ),
            ("not compiled", compiled("int main(")),
            (
                "wrong syntax",
                Task {
                    language: common::python(),
                    ..compiled("print(")
                },
            ),
        ] {
            let expected = seen(&common::run(&judge, task.clone()).await);
            for parallel in [2, 3, 64] {
                let mut task = task.clone();
                task.spec.parallel = Some(parallel);
                let found = seen(&common::run(&judge, task).await);
                assert_eq!(found, expected, "{name}, {parallel} at once");
            }
        }
    });
}

/// Returns a task whose cases wait until a file exists, and the file.
fn gated(directory: &std::path::Path, cases: usize) -> (Task, std::path::PathBuf) {
    let gate = directory.join("gate");
    let source = format!(
        "read n; [ $n = 0 ] && exit; echo $n >> {0}/begun; while [ ! -e {0}/gate ]; do sleep 0.01; done",
        directory.display()
    );
    let mut task = common::task(common::bash(), source);
    let cases = (0..cases).map(|n| TestCase {
        stdin: format!("{n}\n").into(),
        ..TestCase::default()
    });
    task.spec.tests = cases.collect();
    task.spec.parallel = Some(64);
    (task, gate)
}

/// Waits until this many cases have begun, counting repeated ones.
async fn begun(directory: &std::path::Path, count: usize) {
    let wait = async {
        loop {
            let text = std::fs::read_to_string(directory.join("begun")).unwrap_or_default();
            if text.lines().count() >= count {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(common::TIMEOUT, wait)
        .await
        .expect("the cases begin");
}

#[test]
fn new_job_takes_the_slot_of_a_case() {
    with(|judge| async move {
        let directory = tempfile::tempdir().expect("a directory");
        let (task, gate) = gated(directory.path(), 9);
        let streams = JobStreams::default();
        let mut reader = streams.output.read([0, 0], 0);
        let job = {
            let judge = judge.clone();
            let cancel = CancellationToken::new();
            tokio::spawn(async move {
                judge
                    .execute(common::with_work(task), streams, cancel)
                    .await
            })
        };
        begun(directory.path(), SLOTS).await;
        // The slots are in use, but not by jobs.
        let other = common::task(common::bash(), "echo other");
        common::assert_prints(&common::run(&judge, other).await, b"other\n");
        std::fs::write(gate, "").expect("open the gate");
        let result = job.await.expect("the job").expect("a result");
        assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
        assert_eq!(result.output.tests.len(), 9);
        let cases = result.output.tests.iter();
        let messages = Vec::from_iter(cases.filter_map(|case| case.outcome.message.as_deref()));
        assert_eq!(
            messages,
            ["second run; the first gave its slot to another job"]
        );
        for index in 0..9 {
            match reader.next().await {
                Some(LogChunk::Case(case)) => assert_eq!(case.index, index),
                other => panic!("{other:?}"),
            }
        }
    });
}

#[test]
fn cancelled_job_ends_all_its_cases() {
    with(|judge| async move {
        let directory = tempfile::tempdir().expect("a directory");
        let (task, _) = gated(directory.path(), 9);
        let cancel = CancellationToken::new();
        let run = judge.execute(
            common::with_work(task),
            JobStreams::default(),
            cancel.clone(),
        );
        let stop = async {
            begun(directory.path(), SLOTS).await;
            cancel.cancel();
        };
        let (result, ()) = tokio::join!(run, stop);
        let result = result.expect("a result");
        assert_eq!(result.outcome.verdict, Verdict::Cancelled, "{result:?}");
        common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
    });
}

#[test]
fn cases_use_idle_slots_only_with_parallel() {
    common::docker::with_options(
        |options| options.slots = 2,
        |judge| async move {
            common::sandboxes(&judge, |counts| counts["warm"] == 2).await;
            // Each sandbox has a namespace of its own. A case lasts until a free slot can be borrowed.
            let mut task = common::task(common::bash(), "sleep 0.2; readlink /proc/self/ns/pid");
            task.spec.tests = vec![TestCase::default(); 6];
            for (parallel, sandboxes) in [(None, 1), (Some(2), 2)] {
                task.spec.parallel = parallel;
                let cases = common::run(&judge, task.clone()).await.output.tests;
                let seen: BTreeSet<_> = cases.iter().map(|case| &case.stdout).collect();
                assert_eq!((cases.len(), seen.len()), (6, sandboxes), "{cases:?}");
            }
        },
    );
}
