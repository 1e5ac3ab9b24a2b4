//! Values that use most fields of their types.

use bytes::Bytes;
use quorun_ledger::{Command, Settings, Submission};
use quorun_model::job::network::{ConnectionOutcome, Connections};
use quorun_model::{
    Aggregation, Callback, Checker, CheckerProgram, Compile, Definition, DeliveryAttempt, FileHash,
    IdempotencyKey, JobResult, JobSpec, Judged, Language, Limits, Outcome, Output, OutputFile,
    Owner, Points, Priority, Protocol, Score, Secret, SourceFile, StepLimits, Terminal, TestCase,
    TestGroup, TestResult, Tolerance, Verdict, Words,
};

use crate::common::{Ledger, file, id, language, node_up, result, spec, submit};

/// A submission with most fields. The other samples have the remaining ones.
pub fn full_spec() -> JobSpec {
    JobSpec {
        language: "python".to_owned(),
        definition: None,
        files: vec![
            SourceFile {
                name: "main.py".to_owned(),
                content: "print(1)\n".into(),
                executable: false,
            },
            SourceFile {
                name: "lib/data".to_owned(),
                content: Bytes::from_static(&[0, 255, 10]).into(),
                executable: false,
            },
        ],
        entrypoint: "main.py".to_owned(),
        stdin: "in".into(),
        tests: vec![
            TestCase::default(),
            TestCase {
                stdin: "1".into(),
                expected: Some("2".into()),
                ..TestCase::default()
            },
        ],
        stop_on_failure: true,
        args: vec!["-x".to_owned()],
        env: [("LANG".to_owned(), "C".to_owned())].into(),
        limits: Limits {
            cpu_ms: 1,
            wall_ms: 2,
            memory_kb: 3,
            processes: 4,
            output_kb: 5,
            open_files: 6,
            file_kb: Some(7),
            stack_kb: 8,
        },
        labels: vec!["label".to_owned()],
        isolation_key: Some("tenant".to_owned()),
        owner: None, // `owned` has one
        retention_ms: 9,
        max_attempts: 10,
        priority: Priority::Low,
        callback: Some(Callback {
            url: "https://host/path".to_owned(),
            headers: [("x-name".to_owned(), Secret::new("value".to_owned()))].into(),
            secret: Some(Secret::new("secret".to_owned())),
            ..Callback::default()
        }),
        interactive: true,
        terminal: Some(Terminal {
            rows: 24,
            columns: 80,
        }),
        ..JobSpec::default()
    }
}

pub fn full_result() -> JobResult {
    let outcome = Outcome {
        verdict: Verdict::TimeLimit,
        recorded_cause: None,
        exit_code: Some(-1),
        signal: Some(9),
        cpu_us: 1,
        wall_us: 1 << 40,
        memory_kb: 3,
        message: Some("over the CPU time".to_owned()),
        judged: None,
        unchecked: false,
        recorded_notices: None,
    };
    JobResult {
        outcome: outcome.clone(),
        output: Output {
            stdout: Bytes::from_static(b"out"),
            stderr: Bytes::from_static(b"err"),
            stdout_truncated: true,
            stderr_truncated: true,
            compile: Some(Compile {
                exit_code: Some(0),
                signal: Some(11),
                stdout: Bytes::from_static(b"o"),
                stderr: Bytes::from_static(b"e"),
                truncated: true,
                cpu_us: 1,
                wall_us: 2,
                memory_kb: 3,
                cached: true,
            }),
            tests: vec![TestResult {
                stdout: Bytes::from_static(b"a"),
                stderr: Bytes::from_static(b"b"),
                stdout_truncated: true,
                stderr_truncated: true,
                ..TestResult::new(&TestCase::default(), outcome)
            }],
            attempt_us: Some(5),
            ..Output::default()
        },
    }
}

/// A submission with everything that concerns judging.
pub fn judged_spec() -> JobSpec {
    let program = CheckerProgram {
        language: "c".to_owned(),
        files: vec![SourceFile {
            name: "check.c".to_owned(),
            content: "int main;".into(),
            executable: false,
        }],
        entrypoint: "check.c".to_owned(),
        limits: full_spec().limits,
        protocol: Protocol::Testlib,
        args: Vec::new(),
    };
    JobSpec {
        tests: vec![TestCase {
            stdin: "1".into(),
            expected: Some("2".into()),
            name: Some("case".to_owned()),
            weight: 3,
            hidden: true,
            cpu_ms: Some(4),
            wall_ms: Some(5),
            ..TestCase::default()
        }],
        checker: Checker::Program(Box::new(program)),
        outputs: vec!["a/b".to_owned()],
        ..spec("python")
    }
}

/// A submission with the options of calls, and with buffered output.
pub fn calls_spec() -> JobSpec {
    let calls = quorun_model::Calls {
        function: Some("f".to_owned()),
        setup: "s".to_owned(),
        tolerance: Tolerance::new(0.5).expect("a tolerance"),
        any_order: true,
        share_process: true,
        ..quorun_model::Calls::default()
    };
    JobSpec {
        checker: Checker::Calls(Box::new(calls)),
        buffered: true,
        ..spec("python")
    }
}

/// A submission with the fields of contest problems.
pub fn contest_spec() -> JobSpec {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let mut spec = judged_spec();
    let Checker::Program(mut program) = spec.checker else {
        unreachable!("the checker is a program");
    };
    program.protocol = Protocol::Kattis;
    program.args = words(&["a"]);
    spec.checker = Checker::Interactor(program);
    spec.passes = Some(2);
    spec.parallel = Some(4);
    spec.groups = vec![
        TestGroup {
            name: "secret".to_owned(),
            ..TestGroup::default()
        },
        TestGroup {
            name: "secret/1".to_owned(),
            points: Points::new(20.5),
            aggregation: Aggregation::PassFail,
            require_pass: vec![0],
            stop_on_failure: true,
            checker_args: Some(words(&["b"])),
        },
    ];
    spec.tests[0].group = Some(1);
    spec.tests[0].args = words(&["c"]);
    spec.tests[0].checker_args = Some(Vec::new());
    spec
}

/// The output of a job with groups.
pub fn contest_output() -> Output {
    let spec = contest_spec();
    let mut accepted = TestResult::new(&spec.tests[0], full_result().outcome);
    accepted.team_message = Some("well".to_owned());
    accepted.points = Points::new(0.5);
    let results = vec![accepted, TestResult::skipped(&spec.tests[0])];
    let (_, groups) = Judged::of(&spec.tests, &spec.groups, &results);
    Output {
        tests: results,
        groups,
        ..Output::default()
    }
}

/// A submission with compiler arguments.
pub fn compiled_spec() -> JobSpec {
    JobSpec {
        compile_args: vec!["-O0".to_owned(), "-lpthread".to_owned()],
        ..spec("c")
    }
}

pub fn checked_by(checker: Checker) -> JobSpec {
    JobSpec {
        checker,
        ..spec("c")
    }
}

pub fn floats() -> Checker {
    Checker::Floats {
        absolute: Tolerance::new(0.5).unwrap(),
        relative: Tolerance::new(0.0).unwrap(),
    }
}

pub fn words() -> Checker {
    let tolerance = |distance| Tolerance::new(distance).unwrap();
    Checker::Words(Words {
        tolerance: Some((tolerance(0.5), tolerance(0.0))),
        ignore_case: true,
        same_space: true,
        exact_integers: false,
    })
}

pub fn judged_complete() -> Command {
    let full = full_result();
    let mut test = full.output.tests[0].clone();
    test.name = Some("case".to_owned());
    test.hidden = true;
    test.score = Some(Score::from_millionths(250_000));
    test.checker = Some("nearly".to_owned());
    let judged = Judged {
        passed: 1,
        total: 2,
        score: Score::from_millionths(625_000),
        earned: None,
    };
    let file = |content: &'static [u8], missing: Option<&str>| OutputFile {
        name: "a/b".to_owned(),
        size: 9,
        content: Bytes::from_static(content),
        truncated: !content.is_empty(),
        missing: missing.map(ToOwned::to_owned),
        ..OutputFile::default()
    };
    Command::Complete {
        job: id(1),
        attempt: 2,
        node: 3,
        result: JobResult {
            outcome: Outcome {
                judged: Some(judged),
                ..full.outcome
            },
            output: Output {
                tests: vec![test],
                files: vec![file(b"x", None), file(b"", Some("a link"))],
                ..Output::default()
            },
        },
    }
}

/// A language definition with all fields.
pub fn full_definition() -> Definition {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Definition {
        version: 7,
        image: "zig:0.15".to_owned(),
        language: Language {
            name: "zig".to_owned(),
            aliases: words(&["z"]),
            title: "Zig".to_owned(),
            image: "zig@sha256:00".to_owned(),
            source: "main.zig".to_owned(),
            compile: Some(words(&["zig", "build-exe", "{source}"])),
            run: words(&["./main"]),
            env: [("A".to_owned(), "1".to_owned())].into(),
            zygote: [("B".to_owned(), "2".to_owned())].into(),
            preload: Vec::new(), // `templated_definition` has some
            extensions: words(&["zig"]),
            limits: full_spec().limits,
            compile_limits: StepLimits {
                cpu_ms: 1,
                wall_ms: 2,
            },
            example: "hello".to_owned(),
            version_command: Some(words(&["zig", "version"])),
            requires: Vec::new(), // `demanding_definition` has some
            network: Vec::new(),  // `connected_definition` has some
        },
    }
}

/// A language definition with a template.
pub fn templated_definition() -> Language {
    Language {
        preload: vec!["re".to_owned()],
        ..language("x")
    }
}

/// A language definition with requirements.
pub fn demanding_definition() -> Language {
    Language {
        requires: vec!["gpu".to_owned()],
        ..language("x")
    }
}

/// A submission with requirements.
pub fn demanding_submit() -> Command {
    let requires = ["gpu", "memory>=32g"];
    Command::submit_all(vec![Submission {
        id: id(1),
        spec: JobSpec {
            requires: requires.map(str::to_owned).into(),
            ..spec("c")
        },
        key: None,
    }])
}

/// A language definition with a network.
pub fn connected_definition() -> Language {
    Language {
        network: vec!["*.example.com".to_owned()],
        ..language("x")
    }
}

/// A submission with a network.
pub fn connected_submit() -> Command {
    Command::submit_all(vec![Submission {
        id: id(1),
        spec: JobSpec {
            network: vec!["host:8080".to_owned()],
            ..spec("c")
        },
        key: None,
    }])
}

/// The output of a job with a network.
pub fn connected_output() -> Output {
    let of = |outcome| Connections {
        host: "host".to_owned(),
        port: 8080,
        outcome,
        count: 2,
        sent: 300,
        received: 1 << 20,
    };
    let outcomes = [
        ConnectionOutcome::Connected,
        ConnectionOutcome::Refused,
        ConnectionOutcome::Failed,
        ConnectionOutcome::OverLimit,
    ];
    Output {
        network: outcomes.map(of).into(),
        ..Output::default()
    }
}

/// The announcement of a node with labels.
pub fn labelled_up() -> Command {
    let mut up = node_up(1, 2, 3);
    if let Command::NodeUp { labels, .. } = &mut up {
        let given = [("gpu", ""), ("memory", "64g")];
        *labels = given.map(|(n, v)| (n.to_owned(), v.to_owned())).into();
    }
    up
}

/// A submission that does without the template of its language.
pub fn fresh_spec() -> JobSpec {
    JobSpec {
        fresh_interpreter: true,
        ..spec("c")
    }
}

pub fn full_attempt() -> DeliveryAttempt {
    DeliveryAttempt {
        at_ms: 1,
        status: Some(500),
        error: Some("the receiver answered 500".to_owned()),
    }
}

pub fn full_settings() -> Settings {
    Settings {
        retention_ms: Some(1),
        retention_bytes: Some(2),
        replace_voter_ms: Some(3),
    }
}

pub fn full_submit() -> Command {
    Command::Submit {
        id: id(1),
        spec: full_spec(),
        key: Some(IdempotencyKey {
            key: "k".to_owned(),
            fingerprint: [7; 16],
        }),
    }
}

/// A submission by an owner with limits.
pub fn owned_submit() -> Command {
    Command::Submit {
        id: id(1),
        spec: JobSpec {
            owner: Some(Owner {
                name: "o".to_owned(),
                max_jobs: Some(300),
                queue_percent: Some(10),
            }),
            ..spec("python")
        },
        key: Some(IdempotencyKey {
            key: "k".to_owned(),
            fingerprint: [7; 16],
        }),
    }
}

pub fn full_complete() -> Command {
    Command::Complete {
        job: id(1),
        attempt: 2,
        node: 3,
        result: full_result(),
    }
}

/// A result with an output file that was stored, and one that was not.
pub fn complete_with_files() -> Command {
    let output = |stored: Option<FileHash>| OutputFile {
        name: "a".to_owned(),
        size: 1 << 30,
        content: Bytes::from_static(b"x"),
        truncated: true,
        stored,
        not_stored: stored.is_none().then(|| "full".to_owned()),
        ..OutputFile::default()
    };
    let mut result = result("");
    result.output.files = vec![output(Some(file(7))), output(None)];
    Command::CompleteWithFiles {
        job: id(1),
        attempt: 2,
        node: 3,
        result: Box::new(result),
        max_bytes: 1 << 40,
    }
}

/// A ledger with a job that has all kinds of records: job 1 has finished in its second attempt on
/// node 2. Job 2 is queued.
pub fn lived() -> Ledger {
    let mut ledger = Ledger::released();
    ledger.run(node_up(1, 1, 1));
    ledger.run(full_submit());
    ledger.run(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    ledger.run(node_up(2, 4, 2));
    ledger.time_ms += 5;
    let end = Command::Complete {
        job: id(1),
        attempt: 2,
        node: 2,
        result: full_result(),
    };
    ledger.run(end);
    ledger.run(Command::Drain {
        node: 1,
        draining: true,
    });
    ledger.run(submit(3));
    ledger.eligible.clear();
    ledger.run(submit(2));
    ledger
}
