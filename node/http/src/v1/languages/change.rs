//! Calls that define, disable and remove languages while the cluster runs. They are for admins.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use quorun_api::language::{Language, LanguageChange, LanguageNode};
use quorun_api::words::ImageState;
use quorun_consensus::ProposeError;
use quorun_engine::jobs::Error;
use quorun_engine::ledger::read;
use quorun_executor::Presence;
use quorun_ledger::{
    self as ledger, Command, NodeId, RULES_FILES, RULES_TEMPLATES, Rejection, Reply,
};
use serde::de::DeserializeOwned;
use tracing::info;

use super::definition::DefinitionRequest;
use super::precondition::{Precondition, language_changed};
use super::{answer, node_reports};
use crate::app::App;
use crate::app::language_reports::{NodeReport, NodeReports};
use crate::error::{ApiError, ErrorType};
use crate::request::body;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, wait_time};

/// Maximum size of a request body, in bytes.
const MAX_BODY: usize = 64 * 1024;
/// Maximum time for a proposal before the client is told to try again.
const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum time for a registry to report the digest of an image.
const REGISTRY: Duration = Duration::from_secs(5);
/// Interval between two checks of the nodes' progress.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Parts that the requests to change a language have in common.
struct ChangeRequest<T> {
    name: String,
    body: T,
    expected: Precondition,
    /// Time for which the response waits for the nodes.
    patience: Option<Duration>,
}

impl<T: DeserializeOwned> ChangeRequest<T> {
    async fn read(
        name: Result<Path<String>, PathRejection>,
        query: RawQuery,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, ApiError> {
        let patience = wait_time(Parameters::new(query)?.one("wait")?)?;
        let name = path(name)?;
        let expected = Precondition::of(headers)?;
        let bytes = body::read(headers, body, MAX_BODY).await?;
        Ok(Self {
            name,
            body: body::json(&bytes)?,
            expected,
            patience,
        })
    }
}

/// Define or redefine a language
#[utoipa::path(
    put, path = "/v1/languages/{name}", operation_id = "put_language", tag = "languages",
    description = "What is set here goes before the files of the nodes. To define it again with the same words is no change.",
    params(
        ("name" = String, Path, min_length = 1, max_length = 40, pattern = "^[a-z0-9+#._-]+$", description = "Its name"),
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Wait so many seconds until every living node has the language, or has failed to get it; 300 if more is asked for"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?\")$", description = "Only if it has this version in quotes, as its `ETag`; or, with `*`, if it is there"),
        ("If-None-Match" = Option<String>, Header, pattern = "^\\*$", description = "With `*`, only if it is not there"),
    ),
    request_body(content = DefinitionRequest, example = json!({
        "image": "nickblah/lua:5.4", "source": "main.lua", "run": ["lua", "{source}"], "aliases": ["lua5"],
        "extensions": ["lua"], "version_command": ["lua", "-v"], "limits": { "memory_kb": 131_072 },
        "example": "print(\"hello\")",
    })),
    responses(
        (status = 201, description = "It is there now", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 200, description = "It is defined anew", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "An admin at another node has removed it meanwhile"),
    ),
    extensions(("x-problems" = json!([
        "language-changed", "name-taken", "too-many-languages", "older-nodes", "no-quorum", "unconfirmed", "node-failing", "node-ending",
    ]))),
)]
pub async fn put(
    State(app): State<App>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let ChangeRequest {
        name,
        body: request,
        expected,
        patience,
    } = ChangeRequest::<DefinitionRequest>::read(name, query, &headers, body).await?;
    let (pin, disabled) = (request.pin.unwrap_or(true), request.disabled);
    let mut language = request.check(name, &app.options.ceilings.limits)?;
    check_names(&app, &language)?;
    let current = app.languages.current();
    let known = current.all().find(|k| k.language.name == language.name);
    let expected = expected.version(known)?;
    check_versions(&node_reports(&app, true).await)?;
    check_rules(&app, &language).await?;
    let image = language.image.clone();
    if pin && let Some(digest) = digest(&app, &language).await {
        language.image = digest;
    }
    let name = language.name.clone();
    let command = Command::SetLanguage {
        image,
        language: Box::new(language),
        disabled,
        expected,
    };
    let created = known.is_none();
    propose(&app, &name, command).await?;
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    respond_when_ready(&app, &name, status, patience).await
}

/// Disable or enable a language
#[utoipa::path(
    patch, path = "/v1/languages/{name}", operation_id = "patch_language", tag = "languages",
    description = "Also one of the nodes' files. Jobs that were accepted before still run.",
    params(
        ("name" = String, Path, description = "Its name, or an alias"),
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Wait so many seconds until every living node has the language, or has failed to get it; 300 if more is asked for"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?\")$", description = "Only if it has this version in quotes, as its `ETag`"),
    ),
    request_body(content = LanguageChange, example = json!({ "disabled": true })),
    responses(
        (status = 200, description = "So it is", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "An admin at another node has removed it meanwhile"),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "language-changed", "too-many-languages", "older-nodes", "no-quorum", "unconfirmed", "node-failing",
        "node-ending",
    ]))),
)]
pub async fn patch(
    State(app): State<App>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let ChangeRequest {
        name,
        body: LanguageChange { disabled },
        expected,
        patience,
    } = ChangeRequest::read(name, query, &headers, body).await?;
    let rules = app.rules();
    let known = rules.known(&name)?;
    let name = known.language.name.clone();
    let expected = expected.version(Some(known))?;
    check_versions(&node_reports(&app, true).await)?;
    let command = Command::DisableLanguage {
        name: name.clone(),
        disabled,
        expected,
    };
    propose(&app, &name, command).await?;
    respond_when_ready(&app, &name, StatusCode::OK, patience).await
}

/// Remove the cluster's definition of a language
#[utoipa::path(
    delete, path = "/v1/languages/{name}", operation_id = "delete_language", tag = "languages",
    description = "One of the nodes' files is as the file says again.",
    params(
        ("name" = String, Path, description = "Its name"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?\")$", description = "Only if it has this version in quotes, as its `ETag`"),
    ),
    responses(
        (status = 200, description = "The language of the files is there again", body = Language,
            headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "It is gone"),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "language-changed", "language-of-file", "no-quorum", "unconfirmed", "node-failing", "node-ending",
    ]))),
)]
pub async fn remove(
    State(app): State<App>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path(name)?;
    let expected = Precondition::of(&headers)?;
    let rules = app.rules();
    // The ledger may have an entry for a language that only the files of other nodes define.
    let asked = name.clone();
    let entry = read(&app.consensus, move |view| view.language(&asked));
    let entry = entry.await.map_err(Error::from)?;
    let was_set = entry.is_some();
    let known = rules.known(&name);
    let (name, expected) = match (entry, known) {
        (Some(_), known) => {
            let expected = match expected {
                Precondition::Some => None,
                expected => expected.version(known.ok())?,
            };
            (name, expected)
        }
        (None, Ok(known)) => (known.language.name.clone(), expected.version(Some(known))?),
        (None, Err(unknown)) => return Err(unknown),
    };
    let command = Command::RemoveLanguage {
        name: name.clone(),
        expected,
    };
    let reply = propose(&app, &name, command).await?;
    // If the entry existed, another request may have removed it first. That is a success as well.
    if !was_set && reply != Reply::LanguageRemoved {
        return Err(ApiError::new(ErrorType::LanguageOfFile,
            format!(
                "{name} is not set in the cluster but in the files of the nodes, which have it anyway; disable it with PATCH {{\"disabled\": true}}"
            ),
        )
        .with("language", name));
    }
    info!(language = name, "language removed");
    let now = app.languages.current();
    match now.all().find(|known| known.language.name == name) {
        // The definition in the node's file applies again.
        Some(_) => respond_when_ready(&app, &name, StatusCode::OK, None).await,
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

/// Returns an error if a name of the language belongs to another one in this node's file. The
/// ledger checks the names of the languages that it holds.
fn check_names(app: &App, language: &ledger::Language) -> Result<(), ApiError> {
    let now = app.languages.current();
    let of_file = now
        .all()
        .filter(|known| known.definition.is_none() && known.language.name != language.name);
    for known in of_file {
        let mut words = std::iter::once(&language.name).chain(&language.aliases);
        if let Some(word) = words.find(|word| known.language.is_called(word)) {
            return Err(name_taken(word, &known.language.name));
        }
    }
    Ok(())
}

fn name_taken(word: &str, language: &str) -> ApiError {
    ApiError::new(ErrorType::NameTaken,
        format!(
            "\"{word}\" is a name or an alias of the language {language}; take another one, or define {language} without it first"
        ),
    )
    .with("name", word)
    .with("language", language)
}

/// Returns an error if a node runs a version of Quorun without languages in the ledger. Such a node
/// would stop at the command.
fn check_versions(reports: &NodeReports) -> Result<(), ApiError> {
    let older: Vec<NodeId> = reports
        .iter()
        .filter(|(_, report)| matches!(report, NodeReport::Older))
        .map(|(id, _)| *id)
        .collect();
    if older.is_empty() {
        return Ok(());
    }
    Err(ApiError::new(ErrorType::OlderNodes,
        "some nodes run an older program that does not know languages at run time; upgrade all nodes first",
    )
    .with("nodes", older))
}

/// Returns an error if a node may run a version of Quorun that would lose a field of the language.
async fn check_rules(app: &App, language: &ledger::Language) -> Result<(), ApiError> {
    let (field, rules) = if !language.requires.is_empty() {
        ("requires", RULES_FILES)
    } else if !language.network.is_empty() {
        ("network", RULES_FILES)
    } else if !language.preload.is_empty() {
        ("preload", RULES_TEMPLATES)
    } else {
        return Ok(());
    };
    if quorun_engine::ledger::has_rules(&app.consensus, rules)
        .await
        .map_err(Error::from)?
    {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorType::OlderNodes,
        format!(
            "{field}: some nodes run an older program that does not know it; upgrade all nodes first"
        ),
    ))
}

/// Returns the image's name with its digest, or `None` if no registry confirms the digest.
///
/// The digest is that of the image on this node's engine or, if the image is still to be pulled,
/// that of the registry. No registry confirms an image that was built on the machine: other nodes
/// could not pull it by that digest, and the next build would have another one.
async fn digest(app: &App, language: &ledger::Language) -> Option<String> {
    if language.image.contains('@') {
        return None;
    }
    let asked = match app.executor.presence(language).await {
        Presence::Present(image) => image.digest?,
        Presence::Missing(_) if app.options.pulls.of_ledger => language.image.clone(),
        Presence::Missing(_) | Presence::Unknown(_) => return None,
    };
    app.executor.digest_in_registry(&asked, REGISTRY).await
}

/// Returns an error if the ledger has rejected the change of a language.
fn check_reply(name: &str, reply: &Reply) -> Result<(), ApiError> {
    match reply {
        Reply::LanguageSet { version } => {
            info!(language = name, version, "language set");
            Ok(())
        }
        Reply::LanguageRemoved | Reply::Rejected(Rejection::UnknownLanguage) => Ok(()),
        Reply::Rejected(Rejection::LanguageChanged { version }) => Err(language_changed(
            format!("the language {name} has version {version}; look at it and decide again"),
            *version,
        )),
        Reply::Rejected(Rejection::NameTaken { word, language }) => Err(name_taken(word, language)),
        Reply::Rejected(Rejection::TooManyLanguages { limit }) => Err(ApiError::new(
            ErrorType::TooManyLanguages,
            format!("{limit} languages are set, which is the most; remove one first"),
        )
        .with("limit", *limit)),
        other => Err(ApiError::new(
            ErrorType::Internal,
            format!("the ledger answered with {other:?}"),
        )),
    }
}

/// Proposes the change of a language, and waits until this node has applied it.
async fn propose(app: &App, name: &str, command: Command) -> Result<Reply, ApiError> {
    let deadline = Instant::now() + DEADLINE;
    let proposed = app.consensus.propose(command, deadline.into()).await;
    let reply = proposed.map_err(|error| match error {
        ProposeError::Unavailable => ApiError::from(Error::NoLeader),
        ProposeError::Stopped => Error::Stopped.into(),
        ProposeError::Unknown => ApiError::new(
            ErrorType::Unconfirmed,
            "whether the request was taken is not known; look at the language, or send it again",
        )
        .retry(),
    })?;
    check_reply(name, &reply)?;
    // The response and the next request to this node must see the change.
    let deadline = Instant::now() + DEADLINE;
    let caught_up = app.consensus.linearize(deadline.into()).await;
    caught_up.map_err(|_| Error::NoLeader)?;
    let read = app.languages.changed(&app.consensus).await;
    read.map_err(Error::from)?;
    Ok(reply)
}

/// Returns the response to a change. It waits until every live node has the language or has failed
/// to get it, for at most `patience`.
async fn respond_when_ready(
    app: &App,
    name: &str,
    status: StatusCode,
    patience: Option<Duration>,
) -> Result<Response, ApiError> {
    let deadline = Instant::now() + patience.unwrap_or_default();
    loop {
        let reports = node_reports(app, true).await;
        let now = app.languages.current();
        let Some(known) = now.all().find(|known| known.language.name == name) else {
            // An admin has removed it through another node.
            return Ok(StatusCode::NO_CONTENT.into_response());
        };
        let nodes = super::on_nodes(known, &reports);
        let is = |node: &LanguageNode, state| node.state == state;
        let needs = known.needs();
        // The image is present on every node, and the ledger records that every node can run the
        // language.
        let ready = nodes.iter().all(|node| is(node, ImageState::Present))
            && now.runners(&needs).count() == now.nodes().count();
        let settled = ready
            || nodes
                .iter()
                .all(|node| is(node, ImageState::Present) || is(node, ImageState::Failed))
                && nodes.iter().any(|node| is(node, ImageState::Failed));
        if settled || Instant::now() >= deadline {
            let body = Language {
                ready: Some(ready),
                ..super::shown(app, &now, known, &reports)
            };
            let mut response = answer(known, body);
            *response.status_mut() = status;
            return Ok(response);
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY.min(deadline.saturating_duration_since(Instant::now()))) => {}
            () = app.closing.cancelled() => {
                return Err(ApiError::new(ErrorType::NodeEnding,
                    format!("the language {name} is set; ask another node how far it is"),
                )
                .retry());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::fuzz;

    fn definition() -> Value {
        json!({
            "name": "a", "image": "alpine:3", "pin": true, "source": "main.a", "run": ["a", "{source}"], "compile": ["b"],
            "env": { "A": "1" }, "aliases": ["b"], "title": "A", "extensions": ["a"], "limits": { "cpu_ms": 1000 },
            "compile_limits": { "cpu_ms": 1000 }, "example": "1", "version_command": ["a", "-v"], "disabled": true,
        })
    }

    proptest! {
        #[test]
        fn any_definition_is_valid_or_explained(
            put in fuzz::bodies(&definition(), fuzz::NAMES),
            patch in fuzz::bodies(&json!({ "disabled": true }), fuzz::NAMES),
            headers in fuzz::headers(&["if-match", "if-none-match"]),
            name in prop_oneof![Just("a".to_owned()), any::<String>()],
        ) {
            let most = fuzz::rules().ceilings.limits;
            match body::json::<DefinitionRequest>(&put).and_then(|request| request.check(name, &most)) {
                Ok(language) => {
                    prop_assert!(language.limits.cpu_ms <= most.cpu_ms);
                    prop_assert!(!language.run.is_empty());
                }
                Err(problem) => fuzz::assert_actionable(&problem),
            }
            if let Err(problem) = body::json::<LanguageChange>(&patch) {
                fuzz::assert_actionable(&problem);
            }
            if let Err(problem) = Precondition::of(&headers) {
                fuzz::assert_actionable(&problem);
            }
        }
    }

    #[test]
    fn invalid_definitions_are_named() {
        let check = |name: &str, definition: &Value| {
            let request: DefinitionRequest = body::json(definition.to_string().as_bytes())?;
            request.check(name.to_owned(), &fuzz::rules().ceilings.limits)
        };
        for (field, value) in [
            ("image", json!(7)),
            ("image", json!("../containers/json")),
            ("image", json!("a".repeat(300))),
            ("source", json!("../x")),
            ("source", json!("")),
            ("run", json!([])),
            ("run", json!(["bash", "{compile_args}"])),
            ("run", json!("bash x")),
            ("run", json!(vec!["x"; 65])),
            ("run", json!(["x".repeat(5000)])),
            ("compile", json!(["{compile_args}", "{source}"])),
            ("compile", json!(["cc", "-x{compile_args}", "{source}"])),
            ("compile", json!(["cc", "{compile_args}", "{compile_args}"])),
            ("compile", json!([])),
            ("compile", json!(["a\u{0}"])),
            ("version_command", json!([""])),
            ("aliases", json!(["UPPER"])),
            ("aliases", json!(["a@1"])),
            ("aliases", json!(vec!["x"; 17])),
            ("title", json!("t".repeat(300))),
            ("extensions", json!([".py"])),
            ("env", json!([])),
            ("env", json!({ "A=B": "x" })),
            ("limits", json!({ "cpu_ms": 0 })),
            ("limits", json!({ "memory_kb": u64::MAX })),
            ("limits", json!({ "processes": 5_000_000_000_u64 })),
            ("limits", json!({ "wall_ms": -1 })),
            ("limits", json!({ "wall_ms": "5" })),
            ("compile_limits", json!({ "cpu_ms": 900_000 })),
            ("example", json!("e".repeat(20_000))),
            ("disabled", json!("yes")),
            ("pin", json!(1)),
            ("name", json!("other")),
            ("colour", json!("red")),
            ("source", Value::Null),
        ] {
            // An error inside an object names the member as well.
            let member = value.as_object().and_then(|object| object.keys().next());
            let named = match member {
                Some(member) => format!("{field}.{member}"),
                None => field.to_owned(),
            };
            let mut changed = definition();
            changed[field] = value;
            let problem = check("a", &changed).unwrap_err();
            fuzz::assert_actionable(&problem);
            let said = problem.to_json()["field"].to_string();
            assert!(said.starts_with(&format!("\"{named}")), "{named}: {said}");
        }
        for missing in ["image", "source", "run"] {
            let mut changed = definition();
            changed.as_object_mut().unwrap().remove(missing);
            fuzz::assert_names(check("a", &changed), missing, &missing);
        }
        for name in ["UPPER", "a b", "a@1", &"n".repeat(41), "\0"] {
            let mut unnamed = definition();
            unnamed.as_object_mut().unwrap().remove("name");
            fuzz::assert_names(check(name, &unnamed), "name", &name);
        }
    }

    #[test]
    fn rejects_languages_while_nodes_are_older() {
        let current = || NodeReport::Reports(Vec::new());
        let nodes = |reports: Vec<NodeReport>| NodeReports::new((1..).zip(reports).collect());
        check_versions(&nodes(vec![current(), NodeReport::Silent])).unwrap();
        let older = nodes(vec![current(), NodeReport::Older, NodeReport::Older]);
        let problem = check_versions(&older).unwrap_err().to_json();
        assert_eq!(problem["type"], "urn:quorun:error:older-nodes");
        assert_eq!(problem["nodes"], json!([2, 3]));
    }

    #[test]
    fn explains_ledger_rejections() {
        check_reply("a", &Reply::LanguageSet { version: 3 }).unwrap();
        for (rejection, kind, member, value) in [
            (
                Rejection::LanguageChanged { version: 3 },
                "language-changed",
                "version",
                json!(3),
            ),
            (
                Rejection::TooManyLanguages { limit: 256 },
                "too-many-languages",
                "limit",
                json!(256),
            ),
            (
                Rejection::NameTaken {
                    word: "b".to_owned(),
                    language: "c".to_owned(),
                },
                "name-taken",
                "language",
                json!("c"),
            ),
            (Rejection::UnknownNode, "internal", "status", json!(500)),
        ] {
            let problem = check_reply("a", &Reply::Rejected(rejection))
                .unwrap_err()
                .to_json();
            assert_eq!(problem["type"], format!("urn:quorun:error:{kind}"));
            assert_eq!(problem[member], value, "{problem}");
        }
    }

    #[test]
    fn unchanged_definition_is_valid() {
        let request: DefinitionRequest = body::json(definition().to_string().as_bytes()).unwrap();
        request
            .check("a".to_owned(), &fuzz::rules().ceilings.limits)
            .unwrap();
    }
}
