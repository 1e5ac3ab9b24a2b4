//! Tables of invalid submissions, with the field that each error names.

use quorun_engine::limits::Ceilings;
use quorun_engine::submission::Rules;
use quorun_model::{JobSpec, Limits};
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::error::types::ErrorType::{
    self, EmptySource, InvalidRequest, TooLarge, UnknownLanguage,
};
use crate::fuzz;

const CEILINGS: Ceilings = Ceilings {
    source_bytes: 64 << 10,
    stdin_bytes: 2 << 10,
    tests_bytes: 3 << 10,
    limits: Limits {
        wall_ms: 10_000,
        ..fuzz::CEILINGS.limits
    },
    ..fuzz::CEILINGS
};

fn read(job: &Value) -> Result<JobSpec, ApiError> {
    let rules = Rules {
        ceilings: &CEILINGS,
        ..fuzz::rules()
    };
    fuzz::job(&rules, job.to_string().as_bytes())
}

/// Asserts that a job is rejected because of this field. Returns the error.
#[track_caller]
fn assert_rejected(job: &Value, kind: ErrorType, field: &str) -> Value {
    let excerpt: String = job.to_string().chars().take(200).collect();
    let Err(error) = read(job) else {
        panic!("accepted: {excerpt}");
    };
    fuzz::assert_actionable(&error);
    let error = error.to_json();
    assert_eq!(error["type"], kind.uri(), "{excerpt}: {error}");
    assert_eq!(error["field"], field, "{excerpt}: {error}");
    error
}

/// Returns a valid job with these fields in addition. A field that is null is removed.
fn with(fields: Value) -> Value {
    merge(json!({ "language": "python", "source": "1" }), fields)
}

fn merge(mut object: Value, fields: Value) -> Value {
    let (Value::Object(members), Value::Object(fields)) = (&mut object, fields) else {
        panic!("two objects");
    };
    for (name, value) in fields {
        if value.is_null() {
            members.remove(&name);
        } else {
            members.insert(name, value);
        }
    }
    object
}

#[test]
fn fields_of_wrong_shape_are_named() {
    for (job, field) in [
        (json!({ "source": "1" }), "language"),
        (with(json!({ "language": 3 })), "language"),
        (with(json!({ "source": ["1"] })), "source"),
        (with(json!({ "source": null })), "source"),
        (with(json!({ "sauce": 1 })), "sauce"),
        (with(json!({ "args": "x" })), "args"),
        (with(json!({ "args": ["a", 2] })), "args[1]"),
        (with(json!({ "env": { "A": 1 } })), "env.A"),
        (
            with(json!({ "limits": { "cpu_ms": "much" } })),
            "limits.cpu_ms",
        ),
        (with(json!({ "limits": { "cpu_ms": -1 } })), "limits.cpu_ms"),
        (
            json!({ "language": "python", "files": [{ "name": "a.py", "content": 1 }] }),
            "files[0].content",
        ),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
}

#[test]
fn invalid_values_are_named() {
    let files = |files: Value| json!({ "language": "python", "files": files });
    let file = |name: &str| files(json!([{ "name": name, "content": "1" }]));
    for (job, field) in [
        (with(json!({ "files": [] })), "source"),
        (files(json!([])), "files"),
        (with(json!({ "entrypoint": "other.py" })), "entrypoint"),
        (with(json!({ "stdin_base64": "???" })), "stdin_base64"),
        (with(json!({ "env": { "A=B": "1" } })), "env.A=B"),
        (with(json!({ "args": ["a\u{0}b"] })), "args[0]"),
        (with(json!({ "args": vec!["a"; 257] })), "args"),
        (with(json!({ "labels": [""] })), "labels[0]"),
        (with(json!({ "isolation_key": "" })), "isolation_key"),
        (
            with(json!({ "isolation_key": "k".repeat(129) })),
            "isolation_key",
        ),
        (with(json!({ "isolation_key": "ké" })), "isolation_key"),
        (with(json!({ "isolation_key": "a\nb" })), "isolation_key"),
        (with(json!({ "isolation_key": 7 })), "isolation_key"),
        (with(json!({ "retention_s": -1 })), "retention_s"),
        (with(json!({ "retention_s": 1_u64 << 40 })), "retention_s"),
        (with(json!({ "priority": "urgent" })), "priority"),
        (with(json!({ "priority": "highest" })), "priority"),
        (with(json!({ "priority": 5 })), "priority"),
        (with(json!({ "priority": "" })), "priority"),
        (with(json!({ "priority": ["high"] })), "priority"),
        (file("../evil.py"), "files[0].name"),
        (file("/etc/passwd"), "files[0].name"),
        (file(""), "files[0].name"),
        (files(json!([{ "name": "a.py" }])), "files[0]"),
        (
            files(json!([{ "name": "a.py", "content": "1" }, { "name": "a.py", "content": "2" }])),
            "files[1].name",
        ),
        // Arguments of the compiler.
        (with(json!({ "compile_args": ["-g"] })), "compile_args"),
        (
            with(json!({ "language": "c", "compile_args": "-g" })),
            "compile_args",
        ),
        (
            with(json!({ "language": "c", "compile_args": vec!["-g"; 257] })),
            "compile_args",
        ),
        (
            with(json!({ "language": "c", "compile_args": ["-g", "x".repeat(4097)] })),
            "compile_args[1]",
        ),
        (
            with(json!({ "language": "c", "compile_args": ["-g\0"] })),
            "compile_args[0]",
        ),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
    for job in [
        with(json!({ "source": "" })),
        files(json!([{ "name": "a.py", "content": "" }])),
    ] {
        assert_rejected(&job, EmptySource, "source");
    }
}

/// Lists beyond their limit are only counted, however long they are.
#[test]
fn long_lists_are_counted() {
    let names =
        |count: usize| -> Value { (0..count).map(|n| (n.to_string(), json!(""))).collect() };
    let file = json!({ "name": "a.py", "content": "1" });
    let headers = json!({ "url": "https://a.example/", "headers": names(17) });
    for (job, field, value, limit) in [
        (json!({ "args": vec![""; 100_000] }), "args", 100_000, 256),
        (json!({ "labels": vec!["a"; 17] }), "labels", 17, 16),
        (json!({ "outputs": vec!["a"; 17] }), "outputs", 17, 16),
        (json!({ "env": names(4097) }), "env", 4097, 4096),
        (
            json!({ "source": null, "files": vec![file; 101] }),
            "files",
            101,
            100,
        ),
        (
            json!({ "tests": vec![json!({}); 90_000] }),
            "tests",
            90_000,
            1000,
        ),
        (json!({ "callback": headers }), "callback.headers", 17, 16),
    ] {
        let error = assert_rejected(&with(job), InvalidRequest, field);
        let actual = (&error["value"], &error["limit"]);
        assert_eq!(actual, (&json!(value), &json!(limit)), "{error}");
    }
}

#[test]
fn excessive_limits_report_the_maximum() {
    for (name, most) in [
        ("cpu_ms", 20_000_u64),
        ("wall_ms", 10_000),
        ("memory_kb", 2 << 20),
        ("processes", 512),
        ("output_kb", 4096),
        ("open_files", 4096),
        ("file_kb", 1 << 20),
        ("stack_kb", 1 << 20),
    ] {
        let field = format!("limits.{name}");
        let job = |value: u64| with(json!({ "limits": { name: value } }));
        let error = assert_rejected(&job(most + 1), InvalidRequest, &field);
        let actual = (&error["value"], &error["limit"]);
        assert_eq!(actual, (&json!(most + 1), &json!(most)));
        let detail = error["detail"].as_str().unwrap_or_default();
        assert!(detail.contains(&most.to_string()), "{detail}");
        assert_eq!(assert_rejected(&job(0), InvalidRequest, &field)["value"], 0);
    }
    // No program could start with these limits.
    for (name, value, least) in [
        ("memory_kb", 1024, 16 << 10),
        ("open_files", 3, 32),
        ("stack_kb", 8, 128),
    ] {
        let job = with(json!({ "limits": { name: value } }));
        let error = assert_rejected(&job, InvalidRequest, &format!("limits.{name}"));
        assert_eq!(error["limit"], least, "{error}");
    }
}

#[test]
fn invalid_tests_and_outputs_are_named() {
    let test = |fields: Value| with(json!({ "tests": [{}, fields] }));
    let large = "x".repeat(2049);
    let half = "x".repeat(2000);
    for (job, field) in [
        (with(json!({ "tests": 3 })), "tests"),
        (with(json!({ "tests": [] })), "tests"),
        (with(json!({ "tests": [3] })), "tests[0]"),
        (with(json!({ "tests": vec![json!({}); 1001] })), "tests"),
        // Their time limits together are too long.
        (with(json!({ "tests": vec![json!({}); 1000] })), "tests"),
        (with(json!({ "tests": [{ "weight": 0 }] })), "tests"),
        (with(json!({ "tests": [{}], "stdin": "" })), "stdin"),
        (with(json!({ "tests": [{}], "stdin_base64": "" })), "stdin"),
        (with(json!({ "stop_on_failure": true })), "stop_on_failure"),
        (
            with(json!({ "tests": [{}], "stop_on_failure": "yes" })),
            "stop_on_failure",
        ),
        (with(json!({ "tests": [{}], "outputs": ["a"] })), "outputs"),
        (test(json!({ "name": "" })), "tests[1].name"),
        (test(json!({ "name": "n".repeat(129) })), "tests[1].name"),
        (test(json!({ "name": "a\nb" })), "tests[1].name"),
        (test(json!({ "name": 7 })), "tests[1].name"),
        (
            test(json!({ "stdin": "a", "stdin_base64": "" })),
            "tests[1].stdin",
        ),
        (
            test(json!({ "stdin_base64": "?" })),
            "tests[1].stdin_base64",
        ),
        (
            test(json!({ "expected_base64": "?" })),
            "tests[1].expected_base64",
        ),
        (
            test(json!({ "expected": "a", "expected_base64": "" })),
            "tests[1].expected",
        ),
        (test(json!({ "expected": 4 })), "tests[1].expected"),
        (test(json!({ "weight": -1 })), "tests[1].weight"),
        (test(json!({ "weight": 0.5 })), "tests[1].weight"),
        (test(json!({ "weight": 1_000_001 })), "tests[1].weight"),
        (test(json!({ "hidden": "no" })), "tests[1].hidden"),
        (test(json!({ "hiden": true })), "tests[1].hiden"),
        (
            test(json!({ "limits": { "cpu_ms": 0 } })),
            "tests[1].limits.cpu_ms",
        ),
        (
            test(json!({ "limits": { "wall_ms": 10_001 } })),
            "tests[1].limits.wall_ms",
        ),
        (
            test(json!({ "limits": { "memory_kb": 1 } })),
            "tests[1].limits.memory_kb",
        ),
        (with(json!({ "outputs": "a" })), "outputs"),
        (with(json!({ "outputs": [""] })), "outputs[0]"),
        (with(json!({ "outputs": ["/etc/passwd"] })), "outputs[0]"),
        (with(json!({ "outputs": ["a", "../x"] })), "outputs[1]"),
        (with(json!({ "outputs": ["a", "a"] })), "outputs[1]"),
        (with(json!({ "outputs": ["a\0"] })), "outputs[0]"),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
    assert_rejected(&test(json!({ "stdin": large })), TooLarge, "tests[1].stdin");
    let together = json!({ "tests": [{ "stdin": half }, { "expected": half }] });
    assert_rejected(&with(together), TooLarge, "tests");
}

#[test]
fn invalid_checkers_are_named() {
    let checker = |checker: Value| with(json!({ "tests": [{}], "checker": checker }));
    let program = |fields: Value| {
        let valid = json!({ "type": "program", "language": "bash", "source": "exit 0" });
        checker(merge(valid, fields))
    };
    let files = |files: Value| program(json!({ "source": null, "files": files }));
    for (job, field) in [
        (with(json!({ "checker": "lines" })), "checker"),
        (checker(json!("fuzzy")), "checker"),
        (checker(json!("program")), "checker.language"),
        (checker(json!(7)), "checker"),
        (checker(json!(["lines"])), "checker"),
        (checker(json!({})), "checker.type"),
        (checker(json!({ "type": "" })), "checker.type"),
        (
            checker(json!({ "type": "lines", "absolute": 1 })),
            "checker.absolute",
        ),
        (
            checker(json!({ "type": "tokens", "source": "x" })),
            "checker.source",
        ),
        (
            checker(json!({ "type": "floats", "absolute": -1 })),
            "checker.absolute",
        ),
        (
            checker(json!({ "type": "floats", "relative": "1" })),
            "checker.relative",
        ),
        (
            checker(json!({ "type": "floats", "tolerance": 1 })),
            "checker.tolerance",
        ),
        (program(json!({ "source": null })), "checker.source"),
        (program(json!({ "files": [] })), "checker.source"),
        (program(json!({ "entrypoint": "b" })), "checker.entrypoint"),
        (
            program(json!({ "limits": { "cpu_ms": 1_u64 << 40 } })),
            "checker.limits.cpu_ms",
        ),
        (
            program(json!({ "limits": { "cpu": 1 } })),
            "checker.limits.cpu",
        ),
        (
            files(json!([{ "name": "a", "content": "1" }, { "name": "expected", "content": "" }])),
            "checker.files[1].name",
        ),
        (
            files(json!([{ "name": "../a", "content": "1" }])),
            "checker.files[0].name",
        ),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
    let half = "x".repeat(33 << 10);
    let halves = json!([{ "name": "a", "content": half }, { "name": "b", "content": half }]);
    for (job, kind, field) in [
        (
            program(json!({ "language": "cobol" })),
            UnknownLanguage,
            "checker.language",
        ),
        (
            program(json!({ "source": "" })),
            EmptySource,
            "checker.source",
        ),
        (
            program(json!({ "source": "x".repeat(65 << 10) })),
            TooLarge,
            "checker.source",
        ),
        (files(halves), TooLarge, "checker.files"),
    ] {
        assert_rejected(&job, kind, field);
    }
}

#[test]
fn invalid_contest_fields_are_named() {
    let judged = |fields: Value| {
        let program =
            json!({ "type": "program", "protocol": "kattis", "language": "bash", "source": "1" });
        let tests = json!([{ "group": "a" }, { "group": "b/c" }, {}]);
        with(merge(json!({ "tests": tests, "checker": program }), fields))
    };
    let group =
        |fields: Value| judged(json!({ "groups": [merge(json!({ "name": "b" }), fields)] }));
    let talk = |fields: Value| {
        let program = merge(json!({ "language": "bash", "source": "1" }), fields);
        with(json!({ "tests": [{}], "interactor": program }))
    };
    let words = |fields: Value| with(json!({ "tests": [{}], "checker": fields }));
    assert!(
        read(&group(
            json!({ "require_pass": ["a"], "aggregation": "MIN" })
        ))
        .is_ok()
    );
    assert!(read(&judged(json!({ "passes": 2 }))).is_ok());
    assert!(read(&talk(json!({ "args": ["x"] }))).is_ok());
    for (job, field) in [
        (with(json!({ "groups": [] })), "groups"),
        (with(json!({ "passes": 2 })), "passes"),
        (with(json!({ "parallel": 2 })), "parallel"),
        (
            with(json!({ "interactor": { "language": "bash", "source": "1" } })),
            "interactor",
        ),
        (group(json!({ "name": "" })), "groups[0].name"),
        (group(json!({ "name": "b/" })), "groups[0].name"),
        (group(json!({ "name": "missing" })), "groups[0].name"),
        (
            judged(json!({ "groups": [{ "name": "a" }, { "name": "a" }] })),
            "groups[1].name",
        ),
        (group(json!({ "points": -1 })), "groups[0].points"),
        (group(json!({ "points": 1e10 })), "groups[0].points"),
        (
            group(json!({ "aggregation": "max" })),
            "groups[0].aggregation",
        ),
        // Only groups whose test cases all come earlier can be required.
        (
            group(json!({ "require_pass": ["a", "b"] })),
            "groups[0].require_pass[1]",
        ),
        (
            group(json!({ "require_pass": ["b/c"] })),
            "groups[0].require_pass[0]",
        ),
        (
            group(json!({ "require_pass": ["d"] })),
            "groups[0].require_pass[0]",
        ),
        (
            group(json!({ "checker_args": ["a\0"] })),
            "groups[0].checker_args[0]",
        ),
        (
            judged(json!({ "tests": [{ "group": "a//b" }] })),
            "tests[0].group",
        ),
        (
            judged(json!({ "tests": [{ "args": ["\0"] }] })),
            "tests[0].args[0]",
        ),
        (
            judged(json!({ "checker": null, "tests": [{ "checker_args": [] }] })),
            "tests[0].checker_args",
        ),
        (judged(json!({ "passes": 0 })), "passes"),
        (judged(json!({ "passes": 101 })), "passes"),
        (judged(json!({ "parallel": 0 })), "parallel"),
        (judged(json!({ "parallel": 65 })), "parallel"),
        (judged(json!({ "passes": 2, "checker": "lines" })), "passes"),
        (
            judged(json!({ "interactor": { "language": "bash", "source": "1" } })),
            "interactor",
        ),
        (talk(json!({ "language": null })), "interactor.language"),
        (talk(json!({ "source": null })), "interactor.source"),
        (
            talk(json!({ "limits": { "cpu_ms": 0 } })),
            "interactor.limits.cpu_ms",
        ),
        (
            talk(json!({ "source": null, "files": [{ "name": "feedback/x", "content": "1" }] })),
            "interactor.files[0].name",
        ),
        (
            words(json!({ "type": "lines", "case_sensitive": false })),
            "checker.case_sensitive",
        ),
        (
            words(json!({ "type": "tokens", "protocol": "kattis" })),
            "checker.protocol",
        ),
        (
            words(json!({ "type": "program", "language": "bash", "source": "1", "protocol": "x" })),
            "checker.protocol",
        ),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
    // The time limits of all passes count.
    let limits = json!({ "wall_ms": 10_000 });
    assert_rejected(
        &judged(json!({ "passes": 30, "limits": limits })),
        InvalidRequest,
        "tests",
    );
}

#[test]
fn invalid_callbacks_are_named() {
    let with = |callback: Value| with(json!({ "callback": callback }));
    let more = |fields: Value| with(merge(json!({ "url": "https://example.com/" }), fields));
    let header = |name: &str, value: Value| more(json!({ "headers": { name: value } }));
    for (job, field) in [
        (with(json!("https://example.com/")), "callback"),
        (with(json!({})), "callback.url"),
        (with(json!({ "url": 5 })), "callback.url"),
        (with(json!({ "url": "" })), "callback.url"),
        (with(json!({ "url": "example.com" })), "callback.url"),
        (
            with(json!({ "url": "http://user:pass@example.com/" })),
            "callback.url",
        ),
        (
            with(json!({ "url": format!("http://example.com/{}", "x".repeat(2048)) })),
            "callback.url",
        ),
        (more(json!({ "colour": 1 })), "callback.colour"),
        (more(json!({ "secret": "short" })), "callback.secret"),
        (
            more(json!({ "secret": "x".repeat(257) })),
            "callback.secret",
        ),
        (more(json!({ "secret": "with\na line" })), "callback.secret"),
        (more(json!({ "headers": [] })), "callback.headers"),
        (header("x", json!(1)), "callback.headers.x"),
        (header("", json!("v")), "callback.headers."),
        (header("a b", json!("v")), "callback.headers.a b"),
        (header("x", json!("a\r\nb: c")), "callback.headers.x"),
        (header("x", json!("é")), "callback.headers.x"),
        (header("x", json!("v".repeat(1025))), "callback.headers.x"),
        (header("Host", json!("other")), "callback.headers.Host"),
        (
            header("Transfer-Encoding", json!("chunked")),
            "callback.headers.Transfer-Encoding",
        ),
        (
            header("content-length", json!("1")),
            "callback.headers.content-length",
        ),
        (
            header("Quorun-Signature", json!("t=1")),
            "callback.headers.Quorun-Signature",
        ),
        (
            more(json!({ "headers": { "X-A": "1", "x-a": "2" } })),
            "callback.headers.x-a",
        ),
    ] {
        let error = assert_rejected(&job, InvalidRequest, field);
        assert!(!error.to_string().contains("pass@"), "{error}");
    }
    for url in [
        "http://127.0.0.1:9123/hook",
        "http://0/",
        "http://web:3000/",
    ] {
        let error = assert_rejected(&with(json!({ "url": url })), InvalidRequest, "callback.url");
        let detail = error["detail"].as_str().unwrap_or_default();
        assert!(detail.contains("--callback-allow-private"), "{detail}");
    }
}

#[test]
fn invalid_interactive_jobs_are_named() {
    let talks = |terminal: Value| with(json!({ "interactive": true, "terminal": terminal }));
    let size = |rows: Value| talks(json!({ "rows": rows, "columns": 80 }));
    for (job, field) in [
        (with(json!({ "interactive": 1 })), "interactive"),
        (with(json!({ "interactive": "yes" })), "interactive"),
        (
            with(json!({ "terminal": { "rows": 24, "columns": 80 } })),
            "terminal",
        ),
        (talks(json!(true)), "terminal"),
        (talks(json!({})), "terminal.rows"),
        (talks(json!({ "rows": 24 })), "terminal.columns"),
        (
            talks(json!({ "rows": 24, "columns": 80, "depth": 1 })),
            "terminal.depth",
        ),
        (
            talks(json!({ "rows": 24, "columns": 1001 })),
            "terminal.columns",
        ),
        (size(json!(0)), "terminal.rows"),
        (size(json!(u64::MAX)), "terminal.rows"),
        (size(json!(-1)), "terminal.rows"),
        (size(json!("24")), "terminal.rows"),
        (size(json!(24.5)), "terminal.rows"),
    ] {
        assert_rejected(&job, InvalidRequest, field);
    }
    let null = json!({ "language": "python", "source": "1", "interactive": null });
    assert_rejected(&null, InvalidRequest, "interactive");
    read(&talks(json!({ "rows": 1, "columns": 1000 }))).unwrap();
}
