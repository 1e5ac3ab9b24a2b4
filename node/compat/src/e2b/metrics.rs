//! Resource usage of a sandbox. No history is kept, so an answer has at most the present measurement.

use std::time::{Duration, Instant};

use axum::extract::{Path, Query};
use axum::response::IntoResponse;
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::v1::sessions::SessionClient;
use quorun_model::action::Action;
use quorun_sessions::{Error, Status};
use serde::Deserialize;
use serde_json::json;

use super::Answer;
use super::state::{self, Found};

/// Time over which the use of the processor is measured.
const MEASURED: Duration = Duration::from_millis(200);
/// Time by which a range may have ended and still mean the present, in seconds.
const SLACK_S: u64 = 5;

/// A range of Unix seconds.
#[derive(Deserialize)]
pub struct Range {
    start: Option<u64>,
    end: Option<u64>,
}

/// Returns the state of a sandbox's container, which it restores if needed.
async fn status(client: &SessionClient, found: &Found) -> Result<Status, Error> {
    let SessionClient { sessions, user, .. } = client;
    if let Some(status) = sessions.status(&found.session).await? {
        return Ok(status);
    }
    sessions
        .apply(user, &found.id(), Action::Wake.into())
        .await?;
    sessions
        .status(&found.session)
        .await?
        .ok_or_else(|| Error::Container("it was parked again at once".to_owned()))
}

pub async fn show(
    client: SessionClient,
    Path(id): Path<String>,
    Query(range): Query<Range>,
) -> Answer {
    let found = state::known(&client, &id).await?;
    let now_s = client.sessions.time_ms() / 1000;
    let wanted = range.start.unwrap_or(0)..=range.end.unwrap_or(now_s).saturating_add(SLACK_S);
    if !wanted.contains(&now_s) || !found.is_running(&client) {
        return Ok(Json(json!([])).into_response());
    }
    let (before, began) = (status(&client, &found).await?, Instant::now());
    tokio::time::sleep(MEASURED).await;
    let now = status(&client, &found).await?;
    let cpu = Duration::from_micros(now.cpu_us.saturating_sub(before.cpu_us));
    let processors = found.session.settings.limits.processors();
    let measured = json!([{
        "timestamp": values::time(now_s * 1000), "timestampUnix": now_s,
        "cpuCount": processors, "cpuUsedPct": (100.0 * cpu.div_duration_f64(began.elapsed() * processors)).round(),
        "memUsed": now.memory_bytes, "memTotal": found.memory_mb() << 20, "memCache": 0,
        "diskUsed": now.disk_bytes, "diskTotal": found.disk_mb(&client) << 20,
    }]);
    Ok(Json(measured).into_response())
}
