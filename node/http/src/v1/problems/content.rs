//! `include=content` of a problem: the request that stored it.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_api::bounded::{BoundedMap, BoundedVec};
use quorun_api::problems::{
    CompileArgs, DEFAULT_INCLUDED, Feedback, ProblemRequest, SolutionRequest,
};
use quorun_api::submission::{JobRequest, LimitsRequest, TestRequest};
use quorun_ledger::{Manifest, ProblemContent, ProblemLimits};

use crate::render::resubmission;

/// Puts the contents of a case into base64 if a node would change their line ends as text.
pub fn preserve_line_ends(case: &mut TestRequest) {
    for (text, base64) in [
        (&mut case.stdin, &mut case.stdin_base64),
        (&mut case.expected, &mut case.expected_base64),
    ] {
        if let Some(text) = text.take_if(|text| quorun_text::unix(text.clone()) != *text) {
            *base64 = Some(BASE64.encode(text));
        }
    }
}

/// Returns a request that stores the same problem, with all that its record has.
pub fn of_author(stored: &ProblemContent, manifest: &Manifest) -> ProblemRequest {
    ProblemRequest {
        labels: BoundedVec(stored.labels.iter().cloned().collect()),
        shared_with: BoundedVec(stored.shared_with.iter().cloned().collect()),
        ..request(stored.title.clone(), manifest)
    }
}

/// Returns a request that stores the same manifest.
pub fn request(title: Option<String>, manifest: &Manifest) -> ProblemRequest {
    let JobRequest {
        tests,
        checker,
        interactor,
        groups,
        parallel,
        passes,
        function,
        signature,
        result_argument,
        tolerance,
        any_order,
        any_order_depths,
        setup,
        share_process,
        reuse_runtime,
        plain_assertions,
        isolate_tests,
        mut unit_tests,
        requires,
        environment,
        stop_on_failure,
        compile_args,
        ..
    } = resubmission::request(&manifest.judging);
    if let Some(tests) = &mut unit_tests {
        // That of a validation would be wrong for edited tests. Unchanged ones keep it.
        tests
            .yardstick
            .take_if(|yardstick| !yardstick.solution_files.is_empty());
    }
    let ProblemLimits {
        cpu_ms,
        wall_ms,
        memory_kb,
        output_kb,
        stack_kb,
        processes,
        open_files,
        file_kb,
        source_kb,
        time_factors,
        case_ceilings_ms: _,
    } = &manifest.limits;
    let factors = time_factors.iter();
    let factors = factors.map(|(language, factor)| (language.clone(), f64::from(*factor) / 1000.0));
    let included = manifest.included.iter().map(|(language, files)| {
        let language = Some(&**language).filter(|name| !name.is_empty());
        let name = language.unwrap_or(DEFAULT_INCLUDED).to_owned();
        (name, resubmission::files(files))
    });
    let compile_args = if manifest.compile_args.is_empty() {
        CompileArgs::Common(compile_args)
    } else {
        let lists = manifest.compile_args.clone().into_iter();
        let lists = lists.map(|(language, args)| (language, BoundedVec(args)));
        CompileArgs::ByLanguage(BoundedMap(lists.collect()))
    };
    let solution = manifest
        .judging
        .solution
        .as_ref()
        .map(|kept| SolutionRequest {
            language: kept.language.clone(),
            source: None,
            files: resubmission::files(&kept.files),
            entrypoint: Some(kept.entrypoint.clone()),
        });
    ProblemRequest {
        title,
        labels: BoundedVec::default(),
        tests: tests.unwrap_or_default(),
        grader: manifest
            .judging
            .grader
            .as_deref()
            .map(resubmission::judge)
            .map(Box::new),
        stop_on_failure,
        feedback: manifest
            .judging
            .reveals_failure
            .then_some(Feedback::FirstFailure),
        checker,
        interactor,
        groups,
        parallel,
        passes,
        function,
        signature,
        result_argument,
        tolerance,
        any_order,
        any_order_depths,
        setup,
        share_process,
        reuse_runtime,
        plain_assertions,
        isolate_tests,
        unit_tests,
        limits: LimitsRequest {
            disk_mb: None,
            cpus: None,
            cpu_ms: *cpu_ms,
            wall_ms: *wall_ms,
            memory_kb: *memory_kb,
            output_kb: *output_kb,
            stack_kb: *stack_kb,
            processes: *processes,
            open_files: *open_files,
            file_kb: *file_kb,
        },
        time_factors: BoundedMap(factors.collect()),
        source_kb: *source_kb,
        languages: BoundedVec(manifest.languages.clone()),
        requires,
        environment,
        included: BoundedMap(included.collect::<BTreeMap<_, _>>()),
        answers: manifest.answers,
        compile_args,
        keep_solution: solution.is_some(),
        keep_programs: manifest.discards_programs.then_some(false),
        fill_expected: false,
        accept_any_output: !manifest.judging.unchecked().is_empty(),
        starter_may_pass: false,
        solution: solution.map(Box::new),
        statement: manifest.statement.clone(),
        statement_format: manifest.statement_format.clone(),
        pictures: resubmission::files(&manifest.pictures),
        starter: resubmission::files(&manifest.starter),
        shared_with: BoundedVec::default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fuzz;
    use crate::request::draft;

    #[test]
    fn request_stores_the_same_problem() {
        let program = json!({ "language": "python", "source": "print(1)" });
        let rich = json!({
            "title": "Sum",
            "statement": "*a*", "statement_format": "markdown", "starter": [{ "name": "a.py", "content": "#" }],
            "pictures": [{ "name": "a.png", "content_base64": "/w==" }],
            "grader": program,
            "tests": [
                { "name": "a", "stdin": "1", "expected": "1", "group": "s/1", "args": ["x"], "weight": 2 },
                { "stdin_base64": "/w==", "hidden": true, "files": [{ "name": "f", "content": "g" }] },
            ],
            "checker": { "type": "floats", "absolute": 0.5 },
            "groups": [{ "name": "s/1", "points": 30, "aggregation": "min" }],
            "stop_on_failure": true, "accept_any_output": true,
            "limits": { "cpu_ms": 700, "memory_kb": 65536 },
            "time_factors": { "python": 2.5 },
            "source_kb": 9, "keep_programs": false,
            "feedback": "first_failure", "compile_args": { "c": ["-g"] },
            "languages": ["python", "c"],
            "included": { "python": [{ "name": "h.py", "content": "" }], "default": [{ "name": "h", "content": "x" }] },
            "answers": true,
            "requires": ["gpu", "memory>=32g"],
            "environment": "libraries:v2",
        });
        let talking = json!({ "tests": [{}], "interactor": program, "passes": 2, "parallel": 4 });
        let checked = json!({ "tests": [{}], "checker": { "type": "program", "language": "python", "source": "x" } });
        let called = json!({
            "function": "f", "tolerance": 0.5, "any_order": true, "share_process": true,
            "tests": [{ "arguments": [1], "returns": null }],
        });
        let asserted =
            json!({ "tests": [{ "assertion": "assert f()" }], "plain_assertions": true });
        let typed = json!({
            "signature": { "name": "f", "parameters": [{ "name": "rows", "type": "int[][]" }] },
            "reuse_runtime": true,
            "result_argument": 0, "any_order_depths": [1], "solution": program, "keep_solution": true,
            "tests": [{ "arguments": [[[1]]], "returns": [[1]] }],
        });
        let open = json!({ "function": "f", "checker": checked["checker"], "tests": [{ "arguments": [] }] });
        for problem in [rich, talking, checked, called, asserted, typed, open] {
            let stored = |request: &serde_json::Value| {
                let request: ProblemRequest = serde_json::from_value(request.clone()).unwrap();
                let title = request.title.clone();
                (
                    title,
                    fuzz::rules()
                        .problem(draft::problem(request).unwrap())
                        .unwrap(),
                )
            };
            let (title, manifest) = stored(&problem);
            let again = json!(request(title.clone(), &manifest));
            assert_eq!(stored(&again), (title, manifest), "{again}");
        }
    }
}
