//! Executor that runs nothing. It serves to measure the performance of the cluster around it.

use quorun_model::job::{JobResult, Outcome, Output, Verdict};

/// Message of every job, so that its result is not mistaken for a real one.
const MESSAGE: &str = "nothing was executed: the node has the no-op executor";

/// Returns the result of every attempt: accepted, without output.
pub(crate) fn result() -> JobResult {
    let mut outcome = Outcome::without_run(Verdict::Accepted, MESSAGE);
    outcome.exit_code = Some(0);
    JobResult {
        outcome,
        output: Output::default(),
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::job;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{Health, JobStreams, Kind, Labels, Options};

    #[tokio::test]
    async fn noop_accepts_jobs_without_sandbox() {
        let folder = tempfile::tempdir().unwrap();
        let labels = Labels {
            cluster: "noop".into(),
            node: 1,
            incarnation: 1,
        };
        let mut options = Options::new(Kind::Noop, 2, labels, folder.path().to_path_buf());
        options.images = vec![("image:1".into(), 1024)];
        let (executor, upkeep) = crate::start(options).unwrap();
        tokio::spawn(upkeep);
        let mut health = executor.health();
        health.wait_for(|h| *h == Health::Ready).await.unwrap();
        let task = crate::running::task::tests::task(job::Limits::default());
        let done = executor.execute(task, JobStreams::default(), CancellationToken::new());
        let done = done.await.unwrap();
        assert_eq!(done.outcome.verdict, Verdict::Accepted);
        assert_eq!(done.outcome.message.as_deref(), Some(MESSAGE));
        assert_eq!(done.output, Output::default());
        assert!(executor.sandboxes().values().all(|count| *count == 0));
        executor.shutdown().await;
    }
}
