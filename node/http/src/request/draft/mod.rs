//! Conversion of submissions and problems in JSON into the engine's drafts.
//!
//! JSON has three fields for each content: text, base64, and the hash of a stored file. This module
//! decodes the one that was sent. Everything else is validated by [`quorun_engine::submission`].

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_api::bounded::BoundedVec;
use quorun_api::judging::InteractorRequest;
use quorun_api::problems::{CompileArgs, Feedback, ProblemRequest, SolutionRequest};
use quorun_api::submission::{
    CallbackRequest, CheckerObject, CheckerRequest, CustomTest, FilesRequest, JobRequest,
    TestRequest, TestsRequest, UnitTestsRequest,
};
use quorun_engine::submission::{
    Data, Draft, DraftCalls, DraftChecker, DraftFile, DraftJudge, DraftJudging, DraftTest,
    DraftUnitTests, Invalid, ProblemDraft,
};
use quorun_model::action::FileCall;
use quorun_model::{Callback, CallbackFormat, Commands, Secret};
use serde_json::json;

/// Parses and converts a submission that the engine has written.
pub fn job_of_json(json: &[u8]) -> Result<Draft, Invalid> {
    job(super::body::json(json).map_err(|error| {
        let problem = error.to_json();
        Invalid::new(problem["field"].as_str().unwrap_or("row"), error.detail())
    })?)
}

/// Converts a submission.
pub fn job(request: JobRequest) -> Result<Draft, Invalid> {
    let stdin = EncodedContent {
        text: request.stdin,
        base64: request.stdin_base64,
        sha256: request.stdin_sha256,
    };
    Ok(Draft {
        language: request.language,
        source: request.source,
        lists_files: request.files.is_some(),
        files: files(request.files.unwrap_or_default())?,
        entrypoint: request.entrypoint,
        stdin: stdin.decode("", "stdin", "stdin_sha256")?,
        problem: request.problem,
        samples_only: request.samples_only,
        custom_tests: request
            .custom_tests
            .map(|tests| tests.0.into_iter().map(convert_custom_test).collect()),
        judging: DraftJudging {
            checker: request.checker.map(convert_checker).transpose()?,
            interactor: request
                .interactor
                .map(|interactor| convert_judge("interactor.", *interactor))
                .transpose()?,
            tests: request.tests.map(convert_tests).transpose()?,
            groups: request.groups.map(|groups| groups.0),
            passes: request.passes,
            unit_tests: request
                .unit_tests
                .map(|tests| convert_unit_tests(*tests))
                .transpose()?,
            parallel: request.parallel,
            stop_on_failure: request.stop_on_failure,
            accept_any_output: request.accept_any_output,
            calls: DraftCalls {
                function: request.function,
                signature: request
                    .signature
                    .map(|signature| json!(signature).to_string()),
                result_argument: request.result_argument,
                setup: request.setup,
                tolerance: request.tolerance,
                any_order: request.any_order,
                any_order_depths: request.any_order_depths.0,
                share_process: request.share_process,
                reuse_runtime: request.reuse_runtime,
                plain_assertions: request.plain_assertions,
            },
            isolate_tests: request.isolate_tests,
        },
        outputs: request.outputs.0,
        args: request.args.0,
        compile_args: request.compile_args.0,
        commands: request.commands.map(|commands| Commands {
            compile: commands.compile.map(|words| words.0),
            run: commands.run.0,
        }),
        env: request.env.0,
        limits: request.limits,
        labels: request.labels.0,
        end_user: request.end_user,
        isolation_key: request.isolation_key,
        retention_s: request.retention_s,
        priority: request.priority,
        callback: request.callback.map(convert_callback),
        interactive: request.interactive,
        terminal: request.terminal,
        fresh_interpreter: request.fresh_interpreter,
        requires: request.requires.0,
        environment: request.environment,
        network: request.network.0,
        output_order: false,
        buffered: false,
        plain_flags: false,
    })
}

/// Converts a problem.
pub fn problem(request: ProblemRequest) -> Result<ProblemDraft, Invalid> {
    let included = request.included.0.into_iter().map(|(language, files)| {
        let files = convert_files(&format!("included.{language}"), files)?;
        Ok((language, files))
    });
    let (compile_args, compile_args_by_language) = match request.compile_args {
        CompileArgs::Common(args) => (args.0, BTreeMap::new()),
        CompileArgs::ByLanguage(lists) => {
            let lists = lists
                .0
                .into_iter()
                .map(|(language, args)| (language, args.0));
            (Vec::new(), lists.collect())
        }
    };
    Ok(ProblemDraft {
        title: request.title,
        statement: request.statement,
        statement_format: request.statement_format,
        starter: convert_files("starter", request.starter)?,
        pictures: convert_files("pictures", request.pictures)?,
        grader: request
            .grader
            .map(|grader| convert_judge("grader.", *grader))
            .transpose()?,
        labels: request.labels.0,
        shared_with: request.shared_with.0.into_iter().collect(),
        judging: DraftJudging {
            checker: request.checker.map(convert_checker).transpose()?,
            interactor: request
                .interactor
                .map(|interactor| convert_judge("interactor.", *interactor))
                .transpose()?,
            // A problem with unit tests needs no test cases.
            tests: Some(convert_tests(request.tests)?)
                .filter(|tests| !tests.is_empty() || request.unit_tests.is_none()),
            groups: request.groups.map(|groups| groups.0),
            passes: request.passes,
            unit_tests: request
                .unit_tests
                .map(|tests| convert_unit_tests(*tests))
                .transpose()?,
            parallel: request.parallel,
            stop_on_failure: request.stop_on_failure,
            accept_any_output: request.accept_any_output,
            calls: DraftCalls {
                function: request.function,
                signature: request
                    .signature
                    .map(|signature| json!(signature).to_string()),
                result_argument: request.result_argument,
                setup: request.setup,
                tolerance: request.tolerance,
                any_order: request.any_order,
                any_order_depths: request.any_order_depths.0,
                share_process: request.share_process,
                reuse_runtime: request.reuse_runtime,
                plain_assertions: request.plain_assertions,
            },
            isolate_tests: request.isolate_tests,
        },
        limits: request.limits,
        time_factors: request.time_factors.0,
        source_kb: request.source_kb,
        languages: request.languages.0,
        requires: request.requires.0,
        environment: request.environment,
        included: included.collect::<Result<_, Invalid>>()?,
        answers: request.answers,
        compile_args,
        compile_args_by_language,
        reveals_failure: request.feedback == Some(Feedback::FirstFailure),
        solution: request
            .solution
            .map(|solution| convert_solution(*solution))
            .transpose()?,
        keep_solution: request.keep_solution,
        discards_programs: request.keep_programs == Some(false),
        fill_expected: request.fill_expected,
        starter_may_pass: request.starter_may_pass,
        edited_cases: None,
    })
}

fn convert_solution(request: SolutionRequest) -> Result<Box<Draft>, Invalid> {
    Ok(Box::new(Draft {
        language: request.language,
        source: request.source,
        files: convert_files("solution.files", request.files)?,
        entrypoint: request.entrypoint,
        ..Draft::default()
    }))
}

/// Converts the field `files` of a request.
pub fn files(files: FilesRequest) -> Result<Vec<DraftFile>, Invalid> {
    convert_files("files", files)
}

/// Returns the calls that add the files of a request to a session.
///
/// # Errors
/// Returns an error if a name or a content is invalid.
pub fn added_files(added: Option<FilesRequest>) -> Result<Vec<FileCall>, Invalid> {
    quorun_engine::submission::adding(added.map(files).transpose()?.unwrap_or_default())
}

/// Converts a list of files. Errors name it as `field`.
fn convert_files(field: &str, BoundedVec(files): FilesRequest) -> Result<Vec<DraftFile>, Invalid> {
    let files = files.into_iter().enumerate().map(|(n, file)| {
        let content = EncodedContent {
            text: file.content,
            base64: file.content_base64,
            sha256: file.sha256,
        };
        let Some(data) = content.decode(&format!("{field}[{n}]."), "content", "sha256")? else {
            let field = format!("{field}[{n}]");
            let detail = format!("{field} needs content, content_base64 or sha256");
            return Err(Invalid::new(&field, detail));
        };
        Ok(DraftFile {
            name: file.name,
            data,
            executable: file.executable,
        })
    });
    files.collect()
}

fn convert_tests(BoundedVec(tests): TestsRequest) -> Result<Vec<DraftTest>, Invalid> {
    let tests = tests.into_iter().enumerate();
    tests
        .map(|(n, case)| convert_test(&format!("tests[{n}]."), case))
        .collect()
}

fn convert_test(prefix: &str, test: TestRequest) -> Result<DraftTest, Invalid> {
    let stdin = EncodedContent {
        text: test.stdin,
        base64: test.stdin_base64,
        sha256: test.stdin_sha256,
    };
    let expected = EncodedContent {
        text: test.expected,
        base64: test.expected_base64,
        sha256: test.expected_sha256,
    };
    Ok(DraftTest {
        name: test.name,
        stdin: stdin.decode(prefix, "stdin", "stdin_sha256")?,
        expected: expected.decode(prefix, "expected", "expected_sha256")?,
        arguments: test.arguments.map(|json| json.get().to_owned()),
        returns: test.returns.map(|json| json.get().to_owned()),
        assertion: test.assertion,
        is_shared: test.shared,
        weight: test.weight,
        hidden: test.hidden,
        cpu_ms: test.limits.cpu_ms,
        wall_ms: test.limits.wall_ms,
        group: test.group,
        args: test.args.0,
        files: convert_files(&format!("{prefix}files"), test.files.unwrap_or_default())?,
        checker_args: test.checker_args.map(|args| args.0),
        input_file: test.input_file,
        output_file: test.output_file,
    })
}

fn convert_custom_test(test: CustomTest) -> DraftTest {
    DraftTest {
        stdin: test.stdin.map(Data::Text),
        expected: test.expected.map(Data::Text),
        arguments: test.arguments.map(|json| json.get().to_owned()),
        returns: test.returns.map(|json| json.get().to_owned()),
        ..DraftTest::default()
    }
}

fn convert_checker(request: CheckerRequest) -> Result<Box<DraftChecker>, Invalid> {
    let object = match request {
        CheckerRequest::Name(kind) => CheckerObject {
            kind,
            ..CheckerObject::default()
        },
        CheckerRequest::Object(object) => *object,
    };
    let files = object.files.map(files).transpose();
    Ok(Box::new(DraftChecker {
        kind: object.kind,
        absolute: object.absolute,
        relative: object.relative,
        case_sensitive: object.case_sensitive,
        space_change_sensitive: object.space_change_sensitive,
        exact_integers: object.exact_integers,
        protocol: object.protocol,
        program: DraftJudge {
            language: object.language,
            source: object.source,
            files: files.map_err(|error| error.within("checker."))?,
            entrypoint: object.entrypoint,
            limits: object.limits,
            args: object.args.0,
        },
    }))
}

/// Converts an interactor or a grader. Errors name its fields with `prefix`.
fn convert_judge(prefix: &str, request: InteractorRequest) -> Result<Box<DraftJudge>, Invalid> {
    let files = request.files.map(files).transpose();
    Ok(Box::new(DraftJudge {
        language: Some(request.language),
        source: request.source,
        files: files.map_err(|error| error.within(prefix))?,
        entrypoint: request.entrypoint,
        limits: request.limits,
        args: request.args.0,
    }))
}

fn convert_unit_tests(request: UnitTestsRequest) -> Result<Box<DraftUnitTests>, Invalid> {
    Ok(Box::new(DraftUnitTests {
        files: convert_files("unit_tests.files", request.files)?,
        hidden_files: convert_files("unit_tests.hidden_files", request.hidden_files)?,
        framework: request.framework,
        command: request.command.0,
        report: request.report,
        weights: request.weights.0,
        test_ms: request.test_ms,
        subtests: request.subtests,
        start_in: request.start_in.0,
        success: request.success,
        submitted_files: request.submitted_files.0,
        yardstick: request.yardstick,
        total_points: request.total_points,
        list_tests: request.list_tests,
    }))
}

fn convert_callback(request: CallbackRequest) -> Callback {
    let headers = request.headers.0.into_iter();
    Callback {
        url: request.url,
        headers: headers
            .map(|(name, value)| (name, Secret::new(value)))
            .collect(),
        secret: request.secret.map(Secret::new),
        format: CallbackFormat::Quorun,
    }
}

/// The fields in which one content can be sent.
struct EncodedContent {
    text: Option<String>,
    base64: Option<String>,
    sha256: Option<String>,
}

impl EncodedContent {
    /// Decodes the field that was sent, if there is one. The names of the three fields are `name`,
    /// `{name}_base64` and `hash_name`, each behind `prefix`.
    fn decode(self, prefix: &str, name: &str, hash_name: &str) -> Result<Option<Data>, Invalid> {
        let field = || format!("{prefix}{name}");
        let hash_field = || format!("{prefix}{hash_name}");
        match (self.text, self.base64, self.sha256) {
            (None, None, None) => Ok(None),
            (Some(text), None, None) => Ok(Some(Data::Text(text))),
            (None, Some(text), None) => match BASE64.decode(&text) {
                Ok(bytes) => Ok(Some(Data::Bytes(bytes.into()))),
                Err(error) => {
                    let field = field() + "_base64";
                    let detail = format!("{field} is not base64: {error}");
                    Err(Invalid::new(&field, detail).with_value(text))
                }
            },
            (None, None, Some(text)) => match text.parse() {
                Ok(hash) => Ok(Some(Data::Stored(hash))),
                Err(error) => {
                    let field = hash_field();
                    Err(Invalid::new(&field, format!("{field}: {error}")).with_value(text))
                }
            },
            (Some(_), Some(_), None) => {
                let field = field();
                let detail = format!("send {field} or {field}_base64, not both");
                Err(Invalid::new(&field, detail))
            }
            (_, _, Some(_)) => {
                let detail = format!("send {} or {}, not both", field(), hash_field());
                Err(Invalid::new(&hash_field(), detail))
            }
        }
    }
}
