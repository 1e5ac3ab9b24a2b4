//! `GET /v1/queue`: waiting jobs, their waiting time, and the throughput.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use quorun_engine::clock::now_ms;
use quorun_engine::jobs::throughput::WINDOW_S;
use quorun_engine::jobs::{Jobs, wait_estimate};
use quorun_engine::submission::Submissions;
use quorun_model::{Priority, QueueSize};
use serde::Serialize;
use utoipa::ToSchema;

use crate::access::Caller;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::values::whole_ms;
use crate::request::query::{Parameters, RawQuery, allows_stale};
use crate::request::schemas;

/// State of the queue.
#[derive(Debug, Serialize, ToSchema)]
pub struct Queue {
    /// Number of waiting jobs.
    jobs: u64,
    /// Stored size of the waiting jobs.
    bytes: u64,
    limit: QueueLimit,
    /// Number of running jobs.
    running: u64,
    slots: Slots,
    priorities: Levels,
    /// Waiting jobs by language. Languages without waiting jobs are omitted.
    #[schema(value_type = BTreeMap<String, Figures>)]
    languages: BTreeMap<String, Figures>,
    throughput: Throughput,
}

/// Maximum number and stored size of waiting jobs.
#[derive(Debug, Serialize, ToSchema)]
pub struct QueueLimit {
    jobs: u64,
    bytes: u64,
}

/// Number of jobs that can run at one time, on the nodes that accept jobs.
#[derive(Debug, Serialize, ToSchema)]
pub struct Slots {
    all: u64,
    free: u64,
}

/// State of the queue by priority.
#[derive(Debug, Serialize, ToSchema)]
pub struct Levels {
    high: Level,
    normal: Level,
    low: Level,
}

/// State of one priority of the queue.
#[derive(Debug, Serialize, ToSchema)]
pub struct Level {
    /// Number of waiting jobs.
    jobs: u64,
    /// Stored size of the waiting jobs.
    bytes: u64,
    /// Waiting time of the oldest job; null if no job waits.
    #[schema(required = true)]
    oldest_wait_ms: Option<u64>,
    /// Maximum number of jobs that would start before a new job of yours with this priority.
    ahead: u64,
    /// Estimated waiting time of that new job; null if unknown.
    #[schema(required = true)]
    wait_estimate_ms: Option<u64>,
}

/// Number of waiting jobs and their stored size.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = QueueFigures)]
pub struct Figures {
    jobs: u64,
    bytes: u64,
}

/// Throughput of the cluster, as observed by this node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Throughput {
    started_per_s: f64,
    finished_per_s: f64,
    /// Length of the observed period, in seconds.
    over_s: u64,
}

/// Get the state of the queue
#[utoipa::path(
    get, path = "/v1/queue", operation_id = "get_queue", tag = "jobs",
    description = "Returns the number of queued jobs, their waiting time, and the throughput.",
    params(("consistency" = Option<schemas::Consistency>, Query, description = "Consistency of the read")),
    responses((status = 200, description = "The queue", body = Queue, example = json!({
        "jobs": 1, "bytes": 90, "limit": { "jobs": 100_000, "bytes": 1_073_741_824 }, "running": 6,
        "slots": { "all": 6, "free": 0 },
        "priorities": {
            "high": { "jobs": 1, "bytes": 90, "oldest_wait_ms": 12, "ahead": 1, "wait_estimate_ms": 90 },
            "normal": { "jobs": 0, "bytes": 0, "oldest_wait_ms": null, "ahead": 1, "wait_estimate_ms": 90 },
            "low": { "jobs": 0, "bytes": 0, "oldest_wait_ms": null, "ahead": 1, "wait_estimate_ms": 90 },
        },
        "languages": { "python": { "jobs": 1, "bytes": 90 } },
        "throughput": { "started_per_s": 22.4, "finished_per_s": 22.1, "over_s": 60 },
    }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn show(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Json<Queue>, ApiError> {
    let parameters = Parameters::new(query)?;
    let stale = allows_stale(&parameters)?;
    let owner = caller.owner().map(|owner| owner.name);
    let queue = jobs.queue(owner, stale).await?;
    let counters = &queue.counters;
    let now = now_ms();
    let level = |level: Priority| {
        let QueueSize { jobs, bytes } = counters.waiting(level);
        let oldest = queue.oldest[level as usize];
        let ahead = queue.ahead[level as usize];
        // A job that finds a free slot does not wait.
        let estimate = if ahead == 0 && queue.free > 0 {
            Some(Duration::ZERO)
        } else {
            wait_estimate(ahead, queue.rates)
        };
        Level {
            jobs,
            bytes,
            oldest_wait_ms: oldest.map(|submitted| now.saturating_sub(submitted)),
            ahead,
            wait_estimate_ms: estimate.map(whole_ms),
        }
    };
    let languages = counters.languages.iter().map(|(name, waiting)| {
        let QueueSize { jobs, bytes } = *waiting;
        (name.clone(), Figures { jobs, bytes })
    });
    let bound = submissions.ceilings().queue;
    let per_s = |rate: f64| (rate * 100.0).round() / 100.0;
    Ok(Json(Queue {
        jobs: counters.queued,
        bytes: counters.queued_bytes,
        limit: QueueLimit {
            jobs: bound.jobs,
            bytes: bound.bytes,
        },
        running: counters.running,
        slots: Slots {
            all: queue.slots,
            free: queue.free,
        },
        priorities: Levels {
            high: level(Priority::High),
            normal: level(Priority::Normal),
            low: level(Priority::Low),
        },
        languages: languages.collect(),
        throughput: Throughput {
            started_per_s: per_s(queue.rates.started),
            finished_per_s: per_s(queue.rates.finished),
            over_s: WINDOW_S,
        },
    }))
}
