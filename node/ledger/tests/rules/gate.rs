//! The gate for new rules: commands that need them, and fields that the ledger drops before they begin.

use quorun_ledger::{Command, Completion, Reply, needed_rules_of_job};
use quorun_model::job::Argument;
use quorun_model::{
    Calls, Cause, Checker, CheckerProgram, Content, JobProblem, JobResult, JobSpec, Outcome, Party,
    RULES_FILES, RULES_HEALTH, RULES_KEEPING, RULES_SAFE_DEFAULTS, RULES_TEMPLATES, Reason,
    StoredContent, TestCase, TestResult, Words,
};

use crate::common::{Ledger, file, id, node_up, result, spec, submit};

const LATE: Cause = Party::Program.failed(Reason::WallTime);

/// Returns the report of a job whose test case was too slow. A released node has no `cause`.
fn report(recorded_cause: Option<Cause>) -> Command {
    let outcome = Outcome {
        recorded_cause,
        ..Outcome::failed(LATE, "more than 5000 ms of wall-clock time")
    };
    let mut output = result("").output;
    output.tests = vec![TestResult::new(&TestCase::default(), outcome.clone())];
    Command::Complete {
        job: id(1),
        attempt: 1,
        node: 1,
        result: JobResult { outcome, output },
    }
}

fn running() -> Ledger {
    let mut ledger = Ledger::before_keeping();
    ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
    ledger
}

fn outcome(ledger: &Ledger) -> Outcome {
    ledger.view().job(id(1)).unwrap().unwrap().outcome.unwrap()
}

#[test]
fn cause_changes_no_byte_before_its_rules() {
    let (mut new, mut released) = (running(), running());
    for _repeated in 0..2 {
        assert_eq!(new.run(report(Some(LATE))), released.run(report(None)));
        assert_eq!(new.store, released.store);
    }
    assert_eq!(outcome(&new).cause(), Some(LATE));
}

#[test]
fn cause_is_recorded_under_its_rules() {
    let mut ledger = running();
    ledger.begin_rules();
    ledger.run(report(Some(LATE)));
    assert_eq!(outcome(&ledger).recorded_cause, Some(LATE));
    let output = ledger.view().output(id(1)).unwrap().unwrap();
    assert_eq!(output.tests[0].outcome.recorded_cause, Some(LATE));
}

#[test]
fn report_repeated_under_new_rules_is_not_fenced() {
    let mut ledger = running();
    ledger.run(report(Some(LATE)));
    ledger.begin_rules();
    let (reply, _) = ledger.run(report(Some(LATE)));
    assert_eq!(reply, Reply::Completed(Completion::Committed));
}

#[test]
fn ledger_records_its_own_cause_only_under_its_rules() {
    for recorded in [None, Some(Cause::CLUSTER)] {
        let mut ledger = running();
        if recorded.is_some() {
            ledger.begin_rules();
        }
        // Each restart of the node costs an attempt.
        for incarnation in 2..=4 {
            ledger.run(node_up(1, incarnation, 1));
        }
        assert_eq!(outcome(&ledger).recorded_cause, recorded);
        assert_eq!(outcome(&ledger).cause(), Some(Cause::CLUSTER));
    }
}

#[test]
fn command_needs_rules_of_its_newest_field() {
    fn case(spec: &mut JobSpec) -> &mut TestCase {
        spec.tests.push(TestCase::default());
        &mut spec.tests[0]
    }
    fn stored() -> Content {
        let (hash, size) = (file(1), 1);
        Content::Stored(StoredContent { hash, size })
    }
    let needed = |change: fn(&mut JobSpec)| {
        let (id, mut spec, key) = (id(1), spec("python"), None);
        change(&mut spec);
        Command::Submit { id, spec, key }.needed_rules()
    };
    assert_eq!(needed(|spec| case(spec).hidden = true), 0);
    assert_eq!(
        needed(|spec| spec.fresh_interpreter = true),
        RULES_TEMPLATES
    );
    assert_eq!(needed(|spec| spec.plain_flags = true), RULES_HEALTH);
    assert_eq!(
        needed(|spec| spec.environment = Some(Box::default())),
        RULES_HEALTH
    );
    assert_eq!(
        needed(|spec| spec.checker = Checker::Words(Words {
            exact_integers: true,
            ..Words::default()
        })),
        RULES_SAFE_DEFAULTS
    );
    let changes: [fn(&mut JobSpec); 11] = [
        |spec| spec.files[0].content = stored(),
        |spec| case(spec).expected = Some(stored()),
        |spec| case(spec).args.push("a".to_owned()),
        |spec| spec.checker = Checker::Words(Words::default()),
        |spec| spec.passes = Some(2),
        |spec| spec.parallel = Some(2),
        |spec| spec.requires.push("gpu".to_owned()),
        |spec| spec.commands = Some(Box::default()),
        |spec| spec.trace = Some(String::new()),
        |spec| spec.network.push("host".to_owned()),
        |spec| (spec.output_order, spec.fresh_interpreter) = (true, true),
    ];
    for (n, change) in changes.into_iter().enumerate() {
        assert_eq!(needed(change), RULES_FILES, "change {n}");
    }
    assert_eq!(Command::Resume { limit: 1 }.needed_rules(), RULES_KEEPING);
}

#[test]
fn new_function_tests_need_their_rules() {
    type Change = fn(&mut JobSpec, &mut Calls);
    let needed = |change: Change| {
        let mut spec = spec("python");
        spec.tests.push(TestCase {
            expected: Some(Content::default()),
            ..TestCase::default()
        });
        let mut calls = Calls {
            function: Some("f".to_owned()),
            ..Calls::default()
        };
        change(&mut spec, &mut calls);
        spec.checker = Checker::Calls(Box::new(calls));
        needed_rules_of_job(&spec)
    };
    assert_eq!(needed(|_, calls| calls.any_order = true), RULES_KEEPING);
    assert_eq!(
        needed(|_, calls| calls.reuse_runtime = true),
        quorun_model::RULES_ATTEMPTS
    );
    assert_eq!(
        needed(|_, calls| calls.plain_assertions = true),
        quorun_model::RULES_ATTEMPTS
    );

    let changes: [Change; 8] = [
        |_, calls| calls.signature = Some(String::new()),
        |_, calls| calls.result_argument = Some(0),
        |_, calls| calls.any_order_depths.push(1),
        |spec, calls| {
            calls.checker = Some(Box::new(CheckerProgram {
                language: spec.language.clone(),
                files: spec.files.clone(),
                entrypoint: spec.entrypoint.clone(),
                limits: spec.limits,
                protocol: Default::default(),
                args: Vec::new(),
            }));
        },
        |spec, _| spec.tests[0].expected = None,
        |spec, _| spec.solution = Some(Box::default()),
        |spec, _| spec.collects_answers = true,
        |spec, _| {
            spec.problem = Some(Box::new(JobProblem {
                name: "p".to_owned(),
                manifest: StoredContent {
                    hash: file(1),
                    size: 1,
                },
                tests_only: false,
                own_limits: false,
                samples_only: true,
            }));
        },
    ];
    for (n, change) in changes.into_iter().enumerate() {
        assert_eq!(needed(change), RULES_HEALTH, "change {n}");
    }
}

#[test]
fn shown_case_changes_no_byte_before_its_rules() {
    let mut command = report(None);
    let Command::Complete { result, .. } = &mut command else {
        unreachable!("it is a report")
    };
    result.output.tests[0].expected = Some("1".to_owned());
    result.output.tests[0].exception = Some("KeyError".to_owned());
    result.output.tests[0].arguments.push(Argument {
        name: "n".to_owned(),
        value: "1".to_owned(),
    });

    let mut new = running();
    let mut released = running();
    assert_eq!(new.run(command), released.run(report(None)));
    assert_eq!(new.store, released.store);
}

#[test]
fn feedback_waits_for_its_rules() {
    use quorun_ledger::Manifest;
    use quorun_model::{Party, RULES_ATTEMPTS, Reason};

    let mut revealing = Manifest::default();
    revealing.judging.reveals_failure = true;
    let sanitized = Manifest {
        compile_args: [("c".to_owned(), vec!["-g".to_owned()])].into(),
        ..Manifest::default()
    };
    assert_eq!(revealing.needed_rules(), RULES_ATTEMPTS);
    assert_eq!(sanitized.needed_rules(), RULES_ATTEMPTS);

    let Command::Complete { mut result, .. } = report(None) else {
        unreachable!("it is a report")
    };
    result
        .outcome
        .fail(Party::Checker.failed(Reason::InvalidInput), "why");
    for (rules, reason) in [
        (RULES_ATTEMPTS, Reason::InvalidInput),
        (RULES_HEALTH, Reason::InvalidResult),
    ] {
        quorun_ledger::restrict_result(&mut result, rules);
        assert_eq!(
            result.outcome.recorded_cause,
            Some(Party::Checker.failed(reason))
        );
    }
}

#[test]
fn containers_need_the_newest_rules() {
    let offer = Command::OfferContainers {
        node: 1,
        memory_mb: 1,
        millicpus: 0,
        cached: [].into(),
    };
    let save = Command::SaveSession {
        id: uuid::Uuid::nil(),
        epoch: 1,
        saved: Box::default(),
        new: Vec::new(),
        max_bytes: 1,
    };
    assert_eq!(
        [offer.needed_rules(), save.needed_rules()],
        [RULES_KEEPING; 2]
    );
}

#[test]
fn labels_of_problems_wait_for_their_rules() {
    let content = quorun_ledger::ProblemContent {
        judging: None,
        discards_programs: false,
        title: None,
        labels: ["easy".to_owned()].into(),
        tests: 1,
        manifest: StoredContent {
            hash: file(1),
            size: 1,
        },
        files: Vec::new(),
        shared_with: [].into(),
        has_signature: false,
    };
    let command = Command::StoreProblem {
        owner: "o".to_owned(),
        name: "sum".to_owned(),
        content: Box::new(content),
    };
    assert_eq!(command.needed_rules(), quorun_model::RULES_ATTEMPTS);
}

#[test]
fn executable_files_wait_for_their_rules() {
    let files = vec![quorun_model::SourceFile {
        name: "tool".to_owned(),
        content: Content::default(),
        executable: true,
    }];
    let tests = quorun_model::job::UnitTests {
        files: files.clone(),
        ..Default::default()
    };
    let checker = Checker::UnitTests(Box::new(tests));
    for spec in [
        JobSpec {
            files,
            ..JobSpec::default()
        },
        JobSpec {
            checker,
            ..JobSpec::default()
        },
    ] {
        assert_eq!(needed_rules_of_job(&spec), quorun_model::RULES_ATTEMPTS);
    }
}
