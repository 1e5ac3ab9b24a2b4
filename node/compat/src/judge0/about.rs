//! What Judge0 tells about itself: languages, statuses, settings and the host.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use quorun_engine::clock::now_ms;
use quorun_engine::jobs::Jobs;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_http::access::Caller;
use quorun_http::app::{App, Options};
use quorun_http::error::{ApiError, ErrorType};
use quorun_http::render::json::Json;
use quorun_http::render::values::time;
use quorun_model::Job;
use serde_json::{Map, Value, json};

use super::all;
use super::limits::SETTINGS;
use super::statuses::STATUSES;
use super::submission::{self, LANGUAGE_ID, kept};
use crate::Answer;
use crate::languages::LANGUAGES;

/// Version whose API this is. The official client looks up its language ids by it.
const VERSION: &str = "1.13.1";
/// Highest language id of that version. Higher ones, of later versions, are accepted as well.
const LAST_ID: u64 = 89;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

pub fn routes() -> Router<App> {
    Router::new()
        .route("/languages", get(languages))
        .route("/languages/all", get(all_languages))
        .route("/languages/{id}", get(language))
        .route("/statuses", get(statuses))
        .route("/system_info", get(system_info))
        .route("/config_info", get(config_info))
        .route("/statistics", get(statistics))
        .route("/workers", get(workers))
        .route("/about", get(about))
        .route("/version", get(async || VERSION))
        .route(
            "/isolate",
            get(async || concat!("Quorun ", env!("CARGO_PKG_VERSION"))),
        )
        .route(
            "/license",
            get(async || include_str!("../../../../LICENSE")),
        )
}

/// Returns the id and the name of each language of the cluster, sorted by name.
fn known(registry: &LanguageRegistry) -> Vec<(u64, String)> {
    let current = registry.current();
    let known = LANGUAGES.iter().filter_map(|names| {
        let known = names.offered(&current)?;
        Some(
            names
                .judge0
                .iter()
                .map(|id| (*id, names.judge0_name(known))),
        )
    });
    let mut known: Vec<_> = known.flatten().collect();
    known.sort_by(|(a, x), (b, y)| (x, a).cmp(&(y, b)));
    known
}

async fn languages(State(registry): State<LanguageRegistry>) -> Response {
    let known = known(&registry)
        .into_iter()
        .filter(|(id, _)| *id <= LAST_ID);
    let known: Vec<Value> = known
        .map(|(id, name)| json!({ "id": id, "name": name }))
        .collect();
    Json(known).into_response()
}

async fn all_languages(State(registry): State<LanguageRegistry>) -> Response {
    let known = known(&registry)
        .into_iter()
        .map(|(id, name)| (name, id, false));
    let archived = submission::archived().map(|(id, name)| (name.to_owned(), id, true));
    let mut all: Vec<_> = known.chain(archived).collect();
    all.sort();
    let all = all
        .into_iter()
        .map(|(name, id, archived)| json!({ "id": id, "name": name, "is_archived": archived }));
    Json(all.collect::<Vec<_>>()).into_response()
}

async fn language(State(registry): State<LanguageRegistry>, Path(id): Path<String>) -> Answer {
    let current = registry.current();
    let id: Option<u64> = id.parse().ok();
    if let Some((id, name)) = submission::archived().find(|(old, _)| Some(*old) == id) {
        return Ok(Json(json!({
            "id": id, "name": name, "is_archived": true,
            "source_file": null, "compile_cmd": null, "run_cmd": null,
        }))
        .into_response());
    }
    let found = id.and_then(|id| submission::language(id, &current));
    let Some((names, known)) = found else {
        return Err(ApiError::new(ErrorType::UnknownLanguage, "there is no such language").into());
    };
    let own = id.and_then(|id| names.commands(id, &known.language));
    let (compile, run) = match &own {
        Some(own) => (&own.compile, &own.run),
        None => (&known.language.compile, &known.language.run),
    };
    let command_line = |command: &[String]| {
        let command = command
            .iter()
            .map(|word| word.replace("{sources}", "{source}"))
            .map(|word| word.replace("{source}", &names.source));
        command
            .filter(|word| !word.starts_with('{'))
            .collect::<Vec<_>>()
            .join(" ")
    };
    Ok(Json(json!({
        "id": id,
        "name": names.judge0_name(known),
        "is_archived": false,
        "source_file": Some(&names.source).filter(|name| !name.is_empty()),
        "compile_cmd": compile.as_deref().map(command_line),
        "run_cmd": command_line(run),
    }))
    .into_response())
}

async fn statuses() -> Response {
    let statuses = STATUSES.iter();
    let statuses = statuses.map(|(id, text)| json!({ "id": id, "description": text }));
    Json(statuses.collect::<Vec<_>>()).into_response()
}

async fn about() -> Response {
    Json(json!({
        "version": VERSION,
        "homepage": "",
        "source_code": "",
        "maintainer": concat!("Quorun ", env!("CARGO_PKG_VERSION")),
    }))
    .into_response()
}

async fn system_info() -> Response {
    let memory = tokio::fs::read_to_string("/proc/meminfo")
        .await
        .unwrap_or_default();
    let of = |name: &str| {
        let line = memory.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        format!("{}Mi", kib.unwrap_or_default() >> 10)
    };
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    Json(json!({
        "Architecture": std::env::consts::ARCH,
        "CPU(s)": cpus.to_string(),
        "Mem": of("MemTotal:"),
        "Swap": of("SwapTotal:"),
    }))
    .into_response()
}

async fn config_info(State(options): State<Arc<Options>>) -> Response {
    let mut config = Map::new();
    for setting in &SETTINGS {
        config.insert(setting.name.to_owned(), setting.number(setting.default));
        config.insert(setting.most_name.to_owned(), setting.number(setting.most));
    }
    let others = json!({
        "maintenance_mode": false,
        "enable_wait_result": true,
        "enable_compiler_options": true,
        "allowed_languages_for_compile_options": [],
        "enable_command_line_arguments": true,
        "enable_submission_delete": options.access.tokens.is_some(),
        "enable_callbacks": true,
        "callbacks_max_tries": 8,
        "callbacks_timeout": 10.0,
        "enable_additional_files": true,
        "max_queue_size": options.ceilings.queue.jobs,
        "enable_per_process_and_thread_time_limit": false,
        "allow_enable_per_process_and_thread_time_limit": true,
        "enable_per_process_and_thread_memory_limit": false,
        "allow_enable_per_process_and_thread_memory_limit": true,
        "redirect_stderr_to_stdout": false,
        "max_extract_size": 10_240,
        "enable_batched_submissions": true,
        "max_submission_batch_size": options.judge0_max_batch,
        "submission_cache_duration": 0.0,
        "use_docs_as_homepage": false,
        "allow_enable_network": false,
        "enable_network": false,
    });
    if let Value::Object(others) = others {
        config.extend(others);
    }
    Json(config).into_response()
}

async fn workers(State(jobs): State<Jobs>) -> Answer {
    let queue = jobs.queue(None, true).await?;
    let working = queue.slots.saturating_sub(queue.free);
    Ok(Json(json!([{
        "queue": VERSION,
        "size": queue.counters.queued,
        "available": queue.slots,
        "idle": queue.free,
        "working": working,
        "paused": 0,
        "failed": 0,
    }]))
    .into_response())
}

async fn statistics(
    State(service): State<Jobs>,
    State(registry): State<LanguageRegistry>,
    Extension(caller): Extension<Caller>,
) -> Answer {
    let jobs = all(&service, &caller).await?;
    let now = now_ms();
    let day = |time_ms: u64| time(time_ms)[..10].to_owned();
    let mut days: BTreeMap<String, u64> = (0..30).map(|n| (day(now - n * DAY_MS), 0)).collect();
    for job in &jobs {
        if let Some(count) = days.get_mut(&day(job.submitted_ms)) {
            *count += 1;
        }
    }
    let count =
        |of: &dyn Fn(&Job) -> Option<u64>, name: &dyn Fn(u64) -> Option<String>, what: &str| {
            let mut counts = BTreeMap::<u64, u64>::new();
            jobs.iter()
                .filter_map(of)
                .for_each(|id| *counts.entry(id).or_default() += 1);
            let counts = counts.into_iter();
            let counts = counts
                .map(|(id, count)| json!({ what: { "id": id, "name": name(id) }, "count": count }));
            counts.collect::<Vec<Value>>()
        };
    let current = registry.current();
    let language =
        |id| submission::language(id, &current).map(|(names, known)| names.judge0_name(known));
    let status = |id| {
        STATUSES
            .iter()
            .find(|(own, _)| *own == id)
            .map(|(_, text)| (*text).to_owned())
    };
    let bytes = jobs.iter().map(|job| job.weight).sum::<u64>();
    Ok(Json(json!({
        "created_at": time(now),
        "cached_until": time(now),
        "submissions": {
            "total": jobs.len(),
            "today": days.get(&day(now)),
            "last_30_days": days,
        },
        "languages": count(&|job| kept(&job.labels, LANGUAGE_ID)?.parse().ok(), &language, "language"),
        "statuses": count(&|job| Some(super::statuses::status(job)), &status, "status"),
        "database": { "size_pretty": format!("{} MB", bytes >> 20), "size_in_bytes": bytes },
    }))
    .into_response())
}
