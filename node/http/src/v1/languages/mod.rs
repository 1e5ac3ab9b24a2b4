//! `/v1/languages`: the languages of the cluster, with the limits of each and its state on every
//! node.
//!
//! All clients may read them. The calls that change them are for admins and are in `languages_set`.

pub(crate) mod change;
pub(crate) mod definition;
pub(crate) mod precondition;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures::future::join_all;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use quorun_api::language::{CompileLimits, Language, LanguageLimits, LanguageList, LanguageNode};
use quorun_api::words::{ImageState, Origin};
use quorun_engine::jobs::Error;
use quorun_engine::language_registry::{RegisteredLanguage, Snapshot};
use quorun_ledger::{Limits, NodeId};
use quorun_proto::v1::Blank;
use serde::Deserialize;
use serde::de::IntoDeserializer;
use serde::de::value::StrDeserializer;
use serde_json::{Value, json};
use tonic::Code;

use crate::app::App;
use crate::app::language_reports::{NodeReport, NodeReports};
use crate::error::{ApiError, ErrorType};
use crate::render::etag;
use crate::render::json::{Json, text};
use crate::render::values::time;
use crate::request::path_parameters::path;

/// Maximum time for a node to report the state of its languages.
const PATIENCE: Duration = Duration::from_secs(2);
/// Time for which the reports are cached, so that many requests do not each query all nodes.
const FRESH: Duration = Duration::from_secs(1);
/// Maximum time for which a response waits for the version of a language that is not known yet.
const VERSION: Duration = Duration::from_secs(10);

/// Queries all nodes that are not lost, unless the cached reports are recent enough. With `fresh`,
/// the query must have begun after this call.
pub async fn node_reports(app: &App, fresh: bool) -> NodeReports {
    let called = Instant::now();
    let mut cache = app.language_reports.lock().await;
    // The age counts from the end of the query. With a node that hangs, a query takes longer than
    // `FRESH`, and each of many requests would otherwise start another one.
    if let Some((began, ended, reports)) = &*cache
        && (*began >= called || !fresh && ended.elapsed() < FRESH)
    {
        return Arc::clone(reports);
    }
    let began = Instant::now();
    let own = app.options.id;
    let now = app.languages.current();
    let others = now.nodes().filter(|id| *id != own);
    let asked = others.map(async |id| (id, ask(app, id).await));
    let mut reports: BTreeMap<_, _> = join_all(asked).await.into_iter().collect();
    reports.insert(own, NodeReport::Reports(app.images.report()));
    let reports = Arc::new(reports);
    *cache = Some((began, Instant::now(), Arc::clone(&reports)));
    reports
}

async fn ask(app: &App, id: NodeId) -> NodeReport {
    let Some(mut client) = app.consensus.peer(id) else {
        return NodeReport::Silent;
    };
    match tokio::time::timeout(PATIENCE, client.languages(Blank {})).await {
        Ok(Ok(reply)) => NodeReport::Reports(reply.into_inner().languages),
        Ok(Err(status)) if status.code() == Code::Unimplemented => NodeReport::Older,
        Ok(Err(_)) | Err(_) => NodeReport::Silent,
    }
}

/// Returns the error for a rejected submission.
///
/// If no node can run the language, this asks the nodes whether that may change soon. Without that,
/// a client that follows `Retry-After` could retry forever.
pub async fn rejection(app: &App, error: Error) -> ApiError {
    if let Error::LanguageNotReady(language) = &error {
        let reports = node_reports(app, false).await;
        let current = app.languages.current();
        let known = current.all().find(|k| k.language.name == *language);
        // A node that is only away for a while may bring the language back.
        let known = known.filter(|known| !current.may_come_back(&known.needs()));
        if let Some(problem) = known.and_then(|known| unavailable(known, &reports)) {
            return problem;
        }
    }
    error.into()
}

/// Returns an error if every node that is not lost has reported that it cannot get the language.
/// Returns `None` if a node has it, is pulling it, has not looked for it yet or does not answer.
fn unavailable(
    known: &RegisteredLanguage,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Option<ApiError> {
    let name = known.language.name.as_str();
    let nodes = on_nodes(known, reports);
    let failed = |node: &LanguageNode| node.state == ImageState::Failed;
    if nodes.is_empty() || !nodes.iter().all(failed) {
        return None;
    }
    let reasons = nodes.iter().map(|node| {
        let reason = node.reason.as_deref().unwrap_or("it does not say why");
        format!("node {}: {reason}", node.node)
    });
    let reasons: Vec<String> = reasons.collect();
    let nodes: Vec<Value> = nodes
        .iter()
        .map(|node| json!({ "node": node.node, "reason": node.reason }))
        .collect();
    Some(
        ApiError::new(
            ErrorType::LanguageUnavailable,
            format!("no node has the language {name}: {}", reasons.join("; ")),
        )
        .with("field", "language")
        .with("language", name)
        .with("nodes", nodes),
    )
}

/// Returns a language as an example for the OpenAPI document.
pub fn example() -> Language {
    let list = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Language {
        aliases: list(&["lua5"]),
        changed_at: Some("2026-01-01T00:00:00.000Z".to_owned()),
        example: "print(\"hello\")".to_owned(),
        extensions: list(&["lua"]),
        image: "nickblah/lua:5.4".to_owned(),
        installed_version: Some("Lua 5.4.7".to_owned()),
        limits: LanguageLimits {
            cpu_ms: 2000,
            file_kb: 65_536,
            memory_kb: 131_072,
            open_files: 256,
            output_kb: 400,
            processes: 64,
            stack_kb: 65_536,
            wall_ms: 5000,
        },
        name: "lua".to_owned(),
        nodes: vec![LanguageNode {
            image_id: Some(Some("sha256:0a1b".to_owned())),
            node: 1,
            state: ImageState::Present,
            version: Some(Some("Lua 5.4.7".to_owned())),
            ..LanguageNode::default()
        }],
        offered: true,
        origin: Origin::Cluster,
        run: list(&["lua", "{source}"]),
        source: "main.lua".to_owned(),
        title: "lua".to_owned(),
        version: 1,
        version_command: Some(list(&["lua", "-v"])),
        ..Language::default()
    }
}

/// Returns the example language as in the response to a change.
pub fn example_of_change() -> Language {
    Language {
        ready: Some(true),
        ..example()
    }
}

/// List languages
#[utoipa::path(
    get, path = "/v1/languages", operation_id = "list_languages", tag = "languages",
    description = "What can be run, on which nodes, with limits and an example for each.",
    responses((status = 200, description = "All of them", body = LanguageList, example = json!({ "languages": [example()] }))),
)]
pub async fn list(State(app): State<App>) -> Json<LanguageList> {
    app.images.determine_versions();
    let reports = node_reports(&app, false).await;
    let now = app.languages.current();
    let languages = now.all().map(|known| shown(&app, &now, known, &reports));
    Json(LanguageList {
        languages: languages.collect(),
    })
}

/// Get a language
#[utoipa::path(
    get, path = "/v1/languages/{name}", operation_id = "get_language", tag = "languages",
    description = "With what its image says of its version; waits up to 10 s for that if nobody has asked for it before.",
    params(
        ("name" = String, Path, description = "Its name, or an alias"),
        ("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier answer"),
    ),
    responses(
        (status = 200, description = "The language", body = Language,
            headers(("ETag" = String, description = "Changes with the answer; for `If-Match`, its version counts")), example = json!(example())),
        (status = 304, description = "It has not changed, and stands on all nodes as it did"),
    ),
    extensions(("x-problems" = json!(["unknown-language"]))),
)]
pub async fn get(
    State(app): State<App>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path(name)?;
    let rules = app.rules();
    let known = rules.known(&name)?;
    // If this node is busy or cannot run the language, the other nodes report the version.
    let _ = tokio::time::timeout(VERSION, app.images.version(known)).await;
    let reports = node_reports(&app, true).await;
    let now = app.languages.current();
    let known = now.find(&known.language.name).unwrap_or(known);
    let shown = shown(&app, &now, known, &reports);
    let tag = etag::of_version(known.version, text(&shown).as_bytes());
    let is_known = etag::is_known(&tag, &headers);
    let tag = [(header::ETAG, tag)];
    Ok(if is_known {
        (StatusCode::NOT_MODIFIED, tag).into_response()
    } else {
        (tag, Json(shown)).into_response()
    })
}

/// Builds a response with the version of the language as its `ETag`.
pub fn answer(known: &RegisteredLanguage, body: Language) -> Response {
    let mut response = Json(body).into_response();
    if let Ok(tag) = HeaderValue::from_str(&format!("\"{}\"", known.version)) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

/// Returns the representation of a language.
pub fn shown(
    app: &App,
    now: &Snapshot,
    known: &RegisteredLanguage,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Language {
    let RegisteredLanguage {
        language,
        image,
        definition,
        version,
        changed_ms,
        disabled,
    } = known;
    let most = &app.options.ceilings.limits;
    let nodes = on_nodes(known, reports);
    let mut versions = nodes
        .iter()
        .filter_map(|node| node.version.clone().flatten());
    let installed = versions.next();
    let pinned = (language.image != *image).then(|| language.image.clone());
    Language {
        aliases: language.aliases.clone(),
        changed_at: changed_ms.map(time),
        compile: language.compile.clone(),
        compile_limits: language.compile.as_ref().map(|_| CompileLimits {
            cpu_ms: language.compile_limits.cpu_ms,
            wall_ms: language.compile_limits.wall_ms,
        }),
        compiled: language.compile.is_some(),
        disabled: *disabled,
        env: language.env.clone(),
        example: language.example.clone(),
        extensions: language.extensions.clone(),
        image: image.clone(),
        image_digest: pinned,
        installed_version: installed,
        limits: limits(&language.limits, most),
        name: language.name.clone(),
        network: language.network.clone(),
        nodes,
        offered: now.is_offered(known),
        origin: if definition.is_some() {
            Origin::Cluster
        } else {
            Origin::File
        },
        preload: language.preload.clone(),
        ready: None,
        requires: language.requires.clone(),
        run: language.run.clone(),
        source: language.source.clone(),
        title: language.title.clone(),
        version: *version,
        version_command: language.version_command.clone(),
        zygote: language.zygote.clone(),
    }
}

/// Returns the state of a language on each node.
pub fn on_nodes(
    known: &RegisteredLanguage,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<LanguageNode> {
    let needs = known.needs();
    let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let shown = reports.iter().map(|(node, report)| {
        let report = match report {
            NodeReport::Reports(reports) => reports
                .iter()
                .find(|report| report.needs == needs)
                .ok_or("it does not know this definition of the language"),
            NodeReport::Older => Err("its program is older than this question"),
            NodeReport::Silent => Err("it does not answer"),
        };
        match report {
            Ok(report) => LanguageNode {
                image_id: Some(some(&report.image_id)),
                node: *node,
                reason: some(&report.reason),
                state: image_state(&report.state),
                version: Some(some(&report.version)),
            },
            Err(reason) => LanguageNode {
                node: *node,
                reason: Some(reason.to_owned()),
                ..LanguageNode::default()
            },
        }
    });
    shown.collect()
}

/// Parses the state in a node's report.
fn image_state(word: &str) -> ImageState {
    let word: StrDeserializer<'_, serde::de::value::Error> = word.into_deserializer();
    ImageState::deserialize(word).unwrap_or_default()
}

/// Returns the default limits of a job, including those that the ledger omits because they are
/// usual.
fn limits(own: &Limits, most: &Limits) -> LanguageLimits {
    let room = quorun_executor::largest_file_kb(own.memory_kb);
    let file_kb = [own.file_kb, most.file_kb]
        .into_iter()
        .flatten()
        .fold(room, u64::min);
    LanguageLimits {
        cpu_ms: own.cpu_ms,
        file_kb,
        memory_kb: own.memory_kb,
        open_files: own.open_files.into(),
        output_kb: own.output_kb,
        processes: own.processes.into(),
        stack_kb: own.stack_kb.min(own.memory_kb),
        wall_ms: own.wall_ms,
    }
}
