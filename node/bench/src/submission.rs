//! Submits a job and follows it to its end, through any node that answers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, StatusCode};
use quorun_api::job::Job;

use super::client::{LONGEST_PAUSE, Nodes, SLACK};
use super::connections::RequestError;
use super::job::Finished;
use super::workload::PreparedJob;

/// Maximum time for which one request waits for a job, in seconds.
const WAIT_S: u64 = 60;
/// First pause before another node is asked.
const PAUSE: Duration = Duration::from_millis(5);

/// Outcome of a submission.
#[derive(Debug)]
pub enum SubmissionOutcome {
    /// The job has finished.
    Finished(Finished),
    /// The job was accepted, and its end was not awaited.
    Accepted(uuid::Uuid),
    /// A node rejected the request with status 429.
    Refused {
        /// Time to wait before the next submission.
        retry_after: Duration,
    },
    /// No answer told the result of the job.
    GaveUp {
        /// Id of the job, if it is known to be accepted.
        job: Option<uuid::Uuid>,
    },
}

/// Submission with its outcome and its errors.
#[derive(Debug)]
pub struct Submission {
    /// Outcome of the submission.
    pub outcome: SubmissionOutcome,
    /// Time at which the request was sent whose response first confirmed the job.
    pub accepted_by: Option<Instant>,
    /// Number of errors by kind, with an example of each.
    pub errors: BTreeMap<String, (u64, String)>,
}

/// Parameters of a submission.
#[derive(Clone, Copy, Debug)]
pub struct SubmitOptions {
    /// Index of the node that is asked first.
    pub first: usize,
    /// True to wait until the job has finished.
    pub end: bool,
    /// Time limit for the whole submission, retries included.
    pub timeout: Duration,
}

/// Submits one job, and waits for its end if `wanted.end` is set. After a lost connection or status
/// 503, asks the next node with the same idempotency key. Status 429 is a rejection only if no
/// request before it can have been accepted.
pub async fn submit(
    nodes: &Nodes,
    job: &PreparedJob,
    key: &str,
    wanted: SubmitOptions,
) -> Submission {
    let deadline = Instant::now() + wanted.timeout;
    let mut known: Option<uuid::Uuid> = None;
    // True if a request without an answer may have been accepted.
    let mut unclear = false;
    let mut accepted_by = None;
    let mut errors = BTreeMap::new();
    let mut note = |kind: String, text: &str| {
        let (count, _) = errors.entry(kind).or_insert_with(|| (0, text.to_owned()));
        *count += 1;
    };
    let mut node = wanted.first;
    let mut pause = PAUSE;
    let outcome = loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break SubmissionOutcome::GaveUp { job: known };
        }
        let wait_s = left.as_secs().clamp(1, WAIT_S);
        let sent_at = Instant::now();
        let timeout = left.min(Duration::from_secs(wait_s) + SLACK);
        let answer = match known {
            None => {
                let path = if wanted.end {
                    format!("/v1/jobs?wait={wait_s}")
                } else {
                    "/v1/jobs".to_owned()
                };
                let body = job.body.clone();
                let sent = nodes.send(node, Method::POST, &path, Some(key), body, timeout);
                sent.await
            }
            Some(id) => {
                let path = format!("/v1/jobs/{id}?wait={wait_s}");
                let sent = nodes.send(node, Method::GET, &path, None, Bytes::new(), timeout);
                sent.await
            }
        };
        match answer {
            Ok(answer) if answer.status.is_success() => {
                let answered: Job = match serde_json::from_slice(&answer.body) {
                    Ok(answered) => answered,
                    Err(error) => {
                        note("not a job".to_owned(), &error.to_string());
                        break SubmissionOutcome::GaveUp { job: known };
                    }
                };
                let id = answered.id;
                known = Some(id);
                accepted_by.get_or_insert(sent_at);
                if !wanted.end {
                    break SubmissionOutcome::Accepted(id);
                }
                if let Some(finished) = Finished::of(answered) {
                    break SubmissionOutcome::Finished(finished);
                }
                // The wait timed out, or the node is shutting down. Ask the next node.
            }
            Ok(answer) if answer.status == StatusCode::TOO_MANY_REQUESTS => {
                let (kind, detail) = answer.problem();
                note(kind, &detail);
                let retry_after = Duration::from_secs(answer.retry_after.unwrap_or(1));
                if known.is_none() && !unclear {
                    break SubmissionOutcome::Refused { retry_after };
                }
                tokio::time::sleep(retry_after.min(left)).await;
            }
            Ok(answer) => {
                let (kind, detail) = answer.problem();
                unclear |= kind.ends_with("unconfirmed");
                note(kind, &format!("{}: {detail}", nodes.url(node)));
                if answer.status != StatusCode::SERVICE_UNAVAILABLE {
                    break SubmissionOutcome::GaveUp { job: known };
                }
            }
            Err(lost) => {
                unclear |= !matches!(lost, RequestError::NotSent(_));
                note(lost.kind().to_owned(), lost.text());
            }
        }
        node += 1;
        if sent_at.elapsed() < Duration::from_secs(1) {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    };
    Submission {
        outcome,
        accepted_by,
        errors,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    use axum::routing::post;
    use quorun_api::words::JobState;
    use tokio::io::AsyncReadExt as _;

    use super::super::client::tests::node;
    use super::super::workload::{JobGenerator, SampleProgram, Workload};
    use super::*;

    /// One node is down, and the other one has no quorum at first. The job succeeds, and every
    /// request has the same key.
    #[tokio::test]
    async fn retry_uses_same_idempotency_key() {
        let keys = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&keys);
        let app = axum::Router::new().route(
            "/v1/jobs",
            post(move |headers: http::HeaderMap| async move {
                let mut seen = seen.lock().unwrap();
                seen.push(headers["idempotency-key"].clone());
                match seen.len() {
                    1 => (
                        StatusCode::SERVICE_UNAVAILABLE,
                        r#"{"type":"urn:quorun:error:no-quorum"}"#.to_owned(),
                    ),
                    _ => (StatusCode::OK, finished_job()),
                }
            }),
        );
        let (url, _) = node(app).await;
        // No process listens on this port any more.
        let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dead = format!("http://{}", gone.local_addr().unwrap());
        drop(gone);
        let nodes = Nodes::new(&[dead, url]).unwrap();
        let job = JobGenerator::new(Workload::only(SampleProgram::Hello), 1, "run".into()).job(0);
        let wanted = SubmitOptions {
            first: 0,
            end: true,
            timeout: Duration::from_secs(60),
        };
        let sent = submit(&nodes, &job, "key-1", wanted).await;
        assert!(
            matches!(sent.outcome, SubmissionOutcome::Finished(_)),
            "{sent:?}"
        );
        let errors: Vec<_> = sent
            .errors
            .iter()
            .map(|(kind, (n, _))| (&**kind, *n))
            .collect();
        assert_eq!(errors, [("503 no-quorum", 1), ("no connection", 2)]);
        assert_eq!(*keys.lock().unwrap(), ["key-1", "key-1"]);
    }

    fn finished_job() -> String {
        let job = Job {
            state: JobState::Finished,
            ..Job::default()
        };
        serde_json::to_string(&job).unwrap()
    }

    /// The first node loses the connection after it has read the request, so it may have accepted
    /// the job. The second one is busy at first.
    #[tokio::test]
    async fn busy_node_is_no_rejection_after_lost_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let losing = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let _ = stream.read(&mut [0; 1]).await;
            }
        });
        let asked = Arc::new(AtomicUsize::new(0));
        let app = axum::Router::new().route(
            "/v1/jobs",
            post(move || async move {
                match asked.fetch_add(1, Ordering::Relaxed) {
                    0 => {
                        let soon = [(http::header::RETRY_AFTER, "0")];
                        (StatusCode::TOO_MANY_REQUESTS, soon, "{}".to_owned())
                    }
                    _ => {
                        let soon = [(http::header::RETRY_AFTER, "")];
                        (StatusCode::OK, soon, finished_job())
                    }
                }
            }),
        );
        let (url, _) = node(app).await;
        let nodes = Nodes::new(&[losing, url]).unwrap();
        let job = JobGenerator::new(Workload::only(SampleProgram::Hello), 1, "run".into()).job(0);
        let wanted = SubmitOptions {
            first: 0,
            end: true,
            timeout: Duration::from_secs(60),
        };
        let sent = submit(&nodes, &job, "key", wanted).await;
        assert!(
            matches!(sent.outcome, SubmissionOutcome::Finished(_)),
            "{sent:?}"
        );
        assert_eq!(sent.errors["429"].0, 1);
    }

    #[tokio::test]
    async fn permanent_errors_are_not_retried() {
        let refuse = |status: StatusCode| {
            axum::Router::new().route("/v1/jobs", post(move || async move { (status, "{}") }))
        };
        let job = JobGenerator::new(Workload::only(SampleProgram::Hello), 1, "run".into()).job(0);
        let wanted = SubmitOptions {
            first: 0,
            end: true,
            timeout: Duration::from_secs(60),
        };
        let (url, _) = node(refuse(StatusCode::TOO_MANY_REQUESTS)).await;
        let sent = submit(&Nodes::new(&[url]).unwrap(), &job, "key", wanted).await;
        assert!(
            matches!(sent.outcome, SubmissionOutcome::Refused { .. }),
            "{sent:?}"
        );
        let (url, _) = node(refuse(StatusCode::INTERNAL_SERVER_ERROR)).await;
        let sent = submit(&Nodes::new(&[url]).unwrap(), &job, "key", wanted).await;
        assert!(
            matches!(sent.outcome, SubmissionOutcome::GaveUp { job: None }),
            "{sent:?}"
        );
        assert_eq!(sent.errors["500"].0, 1);
    }
}
