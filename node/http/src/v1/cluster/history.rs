//! `GET /v1/cluster/history`: throughput and latency of the last hour.

use axum::extract::State;
use quorun_api::cluster::{History, HistoryMinute};
use quorun_engine::clock::now_ms;
use quorun_engine::monitoring::history;

use crate::render::json::Json;
use crate::render::values::time;

/// Get the throughput and latency of the last hour
#[utoipa::path(
    get, path = "/v1/cluster/history", operation_id = "get_history", tag = "cluster",
    description = "By minute, for the jobs of all nodes, as this node has observed them since its start. If many jobs finish, the latency is that of a sample.",
    responses((status = 200, description = "The history", body = History, example = json!({
        "minutes": [{ "at": "2026-01-01T00:00:00.000Z", "finished": 1260, "median_ms": 41, "p95_ms": 118 }],
    }))),
)]
pub async fn show(State(history): State<history::History>) -> Json<History> {
    let minutes = history.minutes(now_ms());
    let minutes = minutes.iter().map(|minute| HistoryMinute {
        at: time(minute.start_ms),
        finished: minute.finished,
        median_ms: minute.latency_ms(0.5),
        p95_ms: minute.latency_ms(0.95),
    });
    Json(History {
        minutes: minutes.collect(),
    })
}
