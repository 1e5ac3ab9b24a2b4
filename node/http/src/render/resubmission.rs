//! `include=submission`: the request that submitted a job, so that it can be sent again.

use quorun_api::attach::Terminal;
use quorun_api::bounded::{BoundedMap, BoundedVec};
use quorun_api::judging::{GroupRequest, InteractorRequest};
use quorun_api::submission::{
    CheckerObject, CheckerRequest, CommandsRequest, CustomTest, FileRequest, FilesRequest,
    JobRequest, LimitsRequest, TestLimitsRequest, TestRequest, UnitTestsRequest,
};
use quorun_model::{
    Aggregation, Checker, CheckerProgram, Content, JobSpec, Limits, Points, Protocol, SourceFile,
    TestCase, TestGroup, Tolerance,
};

use super::values::{ContentFields, Encoding, file_fields};
use super::yardstick::yardstick;

/// Returns a request that submits the same job again. It has no callback, whose secrets are never
/// shown.
pub fn request(spec: &JobSpec) -> JobRequest {
    let mut request = JobRequest {
        language: spec.language.clone(),
        files: Some(files(&spec.files)),
        entrypoint: Some(spec.entrypoint.clone()),
        stop_on_failure: spec.stop_on_failure,
        accept_any_output: spec.unchecked().into_iter().any(|n| spec.tests[n].hidden),
        outputs: BoundedVec(spec.outputs.clone()),
        args: BoundedVec(spec.args.clone()),
        compile_args: BoundedVec(spec.compile_args.clone()),
        env: BoundedMap(spec.env.clone()),
        limits: limits(&spec.limits),
        labels: BoundedVec(spec.labels.clone()),
        end_user: spec.end_user.clone(),
        isolation_key: spec.isolation_key.clone(),
        retention_s: Some(spec.retention_ms / 1000),
        priority: Some(spec.priority.as_str().to_owned()),
        interactive: spec.interactive,
        terminal: spec.terminal.map(|size| Terminal {
            rows: size.rows.into(),
            columns: size.columns.into(),
        }),
        fresh_interpreter: spec.fresh_interpreter,
        requires: BoundedVec(spec.requires.clone()),
        network: BoundedVec(spec.network.clone()),
        commands: spec.commands.as_deref().map(|commands| CommandsRequest {
            compile: commands.compile.clone().map(BoundedVec),
            run: BoundedVec(commands.run.clone()),
        }),
        ..JobRequest::default()
    };
    if spec.problem.is_none() {
        request.environment = spec.environment.as_ref().map(|own| own.name.clone());
    }
    if let Some(problem) = &spec.problem {
        request.problem = Some(problem.name.clone());
        if spec.has_custom_tests() {
            request.custom_tests = Some(BoundedVec(spec.tests.iter().map(custom_test).collect()));
        } else {
            request.samples_only = problem.samples_only;
        }
        if problem.sharer().is_some() {
            request.limits = LimitsRequest::default();
            request.retention_s = None;
        }
    } else if let Some(tests) = spec.checker.unit_tests() {
        let (visible, hidden) = tests.by_visibility();
        request.unit_tests = Some(Box::new(UnitTestsRequest {
            files: files(visible),
            hidden_files: files(hidden),
            framework: tests.framework.clone(),
            command: BoundedVec(tests.command.clone()),
            report: tests.report.clone(),
            weights: BoundedMap(tests.weights.clone()),
            test_ms: tests.test_ms,
            subtests: tests.subtests,
            start_in: BoundedVec(tests.start_in.clone()),
            yardstick: tests.yardstick.as_ref().map(yardstick),
            total_points: tests.total_points.map(Points::get),
            list_tests: tests.list_tests,
            success: tests.success.clone(),
            submitted_files: BoundedVec(tests.submitted_files.clone()),
        }));
    } else if spec.tests.is_empty() {
        (request.stdin, request.stdin_base64, request.stdin_sha256) = text(&spec.stdin);
    } else {
        let tests = spec.tests.iter().map(|case| test(case, &spec.groups));
        request.tests = Some(BoundedVec(tests.collect()));
        match &spec.checker {
            Checker::Interactor(program) => {
                request.interactor = Some(Box::new(judge(program)));
            }
            // The cases keep the form with `stdin` and `expected`, in which no client rounds a number.
            Checker::Calls(calls) => {
                request.function.clone_from(&calls.function);
                request.signature = calls
                    .signature
                    .as_ref()
                    .and_then(|json| serde_json::from_str(json).ok());
                request.result_argument = calls.result_argument;
                match &calls.checker {
                    Some(program) => request.checker = checker(&Checker::Program(program.clone())),
                    None if calls.is_function() => request.tolerance = Some(calls.tolerance.get()),
                    None => request.setup = Some(calls.setup.clone()),
                }
                request.any_order_depths = BoundedVec(calls.any_order_depths.clone());
                request.any_order = calls.any_order;
                request.share_process = calls.share_process;
                request.reuse_runtime = calls.reuse_runtime;
                request.plain_assertions = calls.plain_assertions;
            }
            other => request.checker = checker(other),
        }
        let groups = spec.groups.iter().map(|own| group(own, &spec.groups));
        request.groups = (!spec.groups.is_empty()).then(|| BoundedVec(groups.collect()));
        request.passes = spec.passes;
        request.parallel = spec.parallel;
    }
    request.isolate_tests = spec.checker.isolate_tests();
    request
}

/// Returns content as text, in base64 if it is not UTF-8, or as the hash of a stored file.
fn text(content: &Content) -> ContentFields {
    file_fields(content, Encoding::Text)
}

pub fn files(files: &[SourceFile]) -> FilesRequest {
    let files = files.iter().map(|file| {
        let (content, content_base64, sha256) = text(&file.content);
        FileRequest {
            name: file.name.clone(),
            executable: file.executable,
            content,
            content_base64,
            sha256,
        }
    });
    BoundedVec(files.collect())
}

fn limits(limits: &Limits) -> LimitsRequest {
    LimitsRequest {
        disk_mb: None,
        cpus: None,
        cpu_ms: Some(limits.cpu_ms),
        wall_ms: Some(limits.wall_ms),
        memory_kb: Some(limits.memory_kb),
        processes: Some(limits.processes.into()),
        output_kb: Some(limits.output_kb),
        open_files: Some(limits.open_files.into()),
        file_kb: limits.file_kb,
        stack_kb: Some(limits.stack_kb),
    }
}

fn test(case: &TestCase, groups: &[TestGroup]) -> TestRequest {
    let (stdin, stdin_base64, stdin_sha256) = text(&case.stdin);
    let (expected, expected_base64, expected_sha256) =
        case.expected.as_ref().map(text).unwrap_or_default();
    TestRequest {
        name: case.name.clone(),
        stdin,
        stdin_base64,
        stdin_sha256,
        expected,
        expected_base64,
        expected_sha256,
        weight: Some(case.weight),
        hidden: case.hidden,
        shared: case.is_shared,
        limits: TestLimitsRequest {
            cpu_ms: case.cpu_ms,
            wall_ms: case.wall_ms,
        },
        group: case.group.and_then(|group| name(groups, group)),
        args: BoundedVec(case.args.clone()),
        files: (!case.files.is_empty()).then(|| files(&case.files)),
        checker_args: case.checker_args.clone().map(BoundedVec),
        input_file: case.input_file.clone(),
        output_file: case.output_file.clone(),
        ..TestRequest::default()
    }
}

/// Returns a custom test, whose contents are always text.
fn custom_test(case: &TestCase) -> CustomTest {
    CustomTest {
        stdin: text(&case.stdin).0,
        expected: case.expected.as_ref().and_then(|expected| text(expected).0),
        ..CustomTest::default()
    }
}

fn name(groups: &[TestGroup], index: u32) -> Option<String> {
    Some(groups.get(index as usize)?.name.clone())
}

fn group(group: &TestGroup, all: &[TestGroup]) -> GroupRequest {
    let mut words = Aggregation::ALL.into_iter();
    let word = words.find(|(_, aggregation)| *aggregation == group.aggregation);
    let required = group.require_pass.iter();
    GroupRequest {
        name: group.name.clone(),
        points: group.points.map(Points::get),
        aggregation: word.map(|(word, _)| word.to_owned()),
        require_pass: BoundedVec(required.filter_map(|index| name(all, *index)).collect()),
        stop_on_failure: group.stop_on_failure,
        checker_args: group.checker_args.clone().map(BoundedVec),
    }
}

/// Returns an interactor or a grader.
pub fn judge(program: &CheckerProgram) -> InteractorRequest {
    InteractorRequest {
        language: program.language.clone(),
        source: None,
        files: Some(files(&program.files)),
        entrypoint: Some(program.entrypoint.clone()),
        args: BoundedVec(program.args.clone()),
        limits: Some(limits(&program.limits)),
    }
}

fn checker(checker: &Checker) -> Option<CheckerRequest> {
    let object = match checker {
        Checker::Calls(_) | Checker::UnitTests(_) => return None,
        Checker::ContainsWords => return Some(CheckerRequest::Name("contains".to_owned())),
        Checker::Substring => return Some(CheckerRequest::Name("substring".to_owned())),
        Checker::Regex => return Some(CheckerRequest::Name("regex".to_owned())),
        Checker::Lines => return Some(CheckerRequest::Name("lines".to_owned())),
        Checker::Exact => return Some(CheckerRequest::Name("exact".to_owned())),
        Checker::Tokens => return Some(CheckerRequest::Name("tokens".to_owned())),
        Checker::Floats { absolute, relative } => CheckerObject {
            kind: "floats".to_owned(),
            absolute: Some(absolute.get()),
            relative: Some(relative.get()),
            ..CheckerObject::default()
        },
        Checker::Words(words) => {
            let (absolute, relative) = words.tolerance.unzip();
            let kind = if absolute.is_some() {
                "floats"
            } else {
                "tokens"
            };
            CheckerObject {
                kind: kind.to_owned(),
                absolute: absolute.map(Tolerance::get),
                relative: relative.map(Tolerance::get),
                case_sensitive: Some(!words.ignore_case),
                space_change_sensitive: Some(words.same_space),
                exact_integers: words.exact_integers.then_some(true),
                ..CheckerObject::default()
            }
        }
        Checker::Program(program) | Checker::Interactor(program) => CheckerObject {
            kind: "program".to_owned(),
            protocol: (program.protocol == Protocol::Kattis).then(|| "kattis".to_owned()),
            args: BoundedVec(program.args.clone()),
            language: Some(program.language.clone()),
            files: Some(files(&program.files)),
            entrypoint: Some(program.entrypoint.clone()),
            limits: Some(limits(&program.limits)),
            ..CheckerObject::default()
        },
    };
    Some(CheckerRequest::Object(Box::new(object)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1500))]

        #[test]
        fn request_submits_the_same_job(
            bytes in prop_oneof![
                fuzz::bodies(&fuzz::submission(), fuzz::NAMES),
                fuzz::bodies(&fuzz::interactive_submission(), fuzz::NAMES),
                fuzz::bodies(&fuzz::talking_submission(), fuzz::NAMES),
            ],
        ) {
            let submit = |bytes: &[u8]| -> Option<JobSpec> {
                fuzz::job(&fuzz::rules(), bytes).ok()
            };
            if let Some(mut spec) = submit(&bytes) {
                let again = submit(json!(request(&spec)).to_string().as_bytes());
                spec.callback = None;
                prop_assert_eq!(again, Some(spec));
            }
        }
    }
}
