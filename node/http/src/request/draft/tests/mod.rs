//! Tests of submissions from their JSON to the job or the error that a client gets.

mod judging;
mod tables;

use http::HeaderMap;
use proptest::prelude::*;
use quorun_api::submission::{MAX_ARGS, MAX_ENV, MAX_FILES, MAX_LABELS};
use quorun_model::JobSpec;
use serde_json::json;

use crate::error::ApiError;
use crate::fuzz;
use crate::request::idempotency::{canonical, idempotency};

fn read(bytes: &[u8], headers: &HeaderMap) -> Result<JobSpec, ApiError> {
    let rules = fuzz::rules();
    let spec = fuzz::job(&rules, bytes)?;
    idempotency(headers, || canonical(bytes, &rules.languages))?;
    Ok(spec)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn any_submission_is_valid_or_explained(
        bytes in prop_oneof![
            fuzz::bodies(&fuzz::submission(), fuzz::NAMES),
            fuzz::bodies(&fuzz::interactive_submission(), fuzz::NAMES),
            fuzz::bodies(&fuzz::talking_submission(), fuzz::NAMES),
        ],
        headers in fuzz::headers(&["idempotency-key"]),
    ) {
        match read(&bytes, &headers) {
            Ok(spec) => {
                let bytes = quorun_model::codec::encode(&spec);
                let again: JobSpec = quorun_model::codec::decode(&bytes).unwrap();
                prop_assert_eq!(&again, &spec);
                prop_assert!(spec.files.iter().any(|file| file.name == spec.entrypoint));
                prop_assert!(spec.files.len() <= MAX_FILES && spec.args.len() <= MAX_ARGS);
                prop_assert!(spec.compile_args.len() <= MAX_ARGS);
                prop_assert!(spec.labels.len() <= MAX_LABELS && spec.env.len() <= MAX_ENV);
            }
            Err(error) => fuzz::assert_actionable(&error),
        }
    }
}

/// Checks `field`, `value` and `limit` of one error for each kind of mistake.
#[test]
fn errors_have_field_value_and_limit() {
    let long = "x".repeat(3000);
    for (job, field, value, limit) in [
        (r#"{"source":"1"}"#, "language", None, None),
        (r#"{"language":7}"#, "language", Some("7"), None),
        (r#"{"language":"a","language":"b"}"#, "language", None, None),
        (r#"{"language":"a","sauce":"b"}"#, "sauce", None, None),
        (
            r#"{"language":"a","args":["x",-5]}"#,
            "args[1]",
            Some("-5"),
            None,
        ),
        (r#"{"language":"a","args":{}}"#, "args", None, None),
        (
            r#"{"language":"a","limits":{"cpu_ms":"1"}}"#,
            "limits.cpu_ms",
            Some("\"1\""),
            None,
        ),
        (
            r#"{"language":"a","files":[{"content":""}]}"#,
            "files[0].name",
            None,
            None,
        ),
        (
            r#"{"language":"a","files":[{"name":"a"},{"name":true}]}"#,
            "files[1].name",
            Some("true"),
            None,
        ),
        (
            r#"{"language":"a","outputs":["","","","","","","","","","","","","","","","",""]}"#,
            "outputs",
            Some("17"),
            Some(16),
        ),
        // Possible secrets are not echoed.
        (
            r#"{"language":"a","callback":"hunter2"}"#,
            "callback",
            None,
            None,
        ),
        (
            r#"{"language":"a","callback":{"url":"x","secret":77777}}"#,
            "callback.secret",
            None,
            None,
        ),
        (
            r#"{"language":"a","callback":{"url":"x","headers":"hunter2"}}"#,
            "callback.headers",
            None,
            None,
        ),
        (r#"{"language":"a","env":"hunter2"}"#, "env", None, None),
        // Errors that only validation finds, not parsing.
        (
            r#"{"language":"bash","source":"1","compile_args":["-g"]}"#,
            "compile_args",
            Some("1"),
            Some(0),
        ),
        (
            r#"{"language":"c","source":"1","compile_args":["-g","\u0000"]}"#,
            "compile_args[1]",
            None,
            None,
        ),
        (
            r#"{"language":"bash","source":"1","priority":"urgent"}"#,
            "priority",
            Some("\"urgent\""),
            None,
        ),
        (
            r#"{"language":"bash","source":"1","labels":[""]}"#,
            "labels[0]",
            Some("\"\""),
            Some(1),
        ),
        (
            r#"{"language":"bash","source":"1","requires":["gpu","memory>32g"]}"#,
            "requires[1]",
            Some("\"memory>32g\""),
            None,
        ),
        (
            r#"{"language":"bash","source":"1","terminal":{"rows":2000,"columns":1},"interactive":true}"#,
            "terminal.rows",
            Some("2000"),
            Some(1000),
        ),
    ] {
        let error = read(job.as_bytes(), &HeaderMap::new()).unwrap_err();
        fuzz::assert_actionable(&error);
        let body = error.to_json();
        assert_eq!(body["field"], field, "{job}: {body}");
        let actual = body.get("value").map(ToString::to_string);
        assert_eq!(actual.as_deref(), value, "{job}: {body}");
        assert_eq!(
            body.get("limit").and_then(serde_json::Value::as_u64),
            limit,
            "{job}: {body}"
        );
        for secret in ["hunter2", "77777"] {
            assert!(!body.to_string().contains(secret), "{job}: {body}");
        }
    }
    let named = format!(r#"{{"language":"{long}","source":"1"}}"#);
    let error = read(named.as_bytes(), &HeaderMap::new()).unwrap_err();
    fuzz::assert_actionable(&error);
    let typed = format!(r#"{{"language":"a","interactive":"{long}"}}"#);
    let error = read(typed.as_bytes(), &HeaderMap::new()).unwrap_err();
    fuzz::assert_actionable(&error);
}

fn network(network: &[&str]) -> Result<Vec<String>, ApiError> {
    let job = json!({ "language": "bash", "source": "1", "network": network });
    fuzz::job(&fuzz::rules(), job.to_string().as_bytes()).map(|spec| spec.network)
}

#[test]
fn hosts_need_permission() {
    assert_eq!(network(&[]).unwrap(), [""; 0]);
    let hosts = ["b.host.example", "A.host.example:443", "b.host.example"];
    let kept = ["a.host.example:443", "b.host.example"];
    assert_eq!(network(&hosts).unwrap(), kept);
    for host in ["other.example", "host.example", "*", "a.host.example:8080"] {
        let error = network(&["a.host.example", host]).unwrap_err();
        fuzz::assert_actionable(&error);
        let body = error.to_json();
        assert_eq!(body["field"], "network[1]");
        let detail = body["detail"].as_str().unwrap();
        assert!(
            detail.contains("--network-allow") && detail.contains(host),
            "{detail}"
        );
    }
    let error = network(&["https://a.host.example/"]).unwrap_err();
    fuzz::assert_actionable(&error);
    assert!(
        error.to_json()["detail"]
            .as_str()
            .unwrap()
            .contains("without a scheme")
    );
}
