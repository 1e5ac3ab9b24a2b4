//! Execution of jobs that refer to stored files or have a network or an environment, and of the runs
//! of sessions.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_executor::deadline::Step;
use quorun_executor::machines::JobLayer;
use quorun_executor::{Executor, JobFiles, JobStreams, OutputStore, StoredFile, StoredFiles, Task};
use quorun_ledger::{FileHash, JobResult, JobSpec, Outcome, Output, Verdict};
use tokio_util::sync::CancellationToken;

use crate::files::{Content, Error, Files, StorageWatch};
use crate::network::{JobNetwork, Proxy};
use crate::problems::Problems;
use crate::session_host::{NoLayer, SessionHost};
use crate::worker::{JobExecutor, NotRun};

/// Executor whose jobs can refer to stored files and have a network.
pub struct ExecutorWithFiles {
    /// Runs the jobs.
    pub executor: Executor,
    /// The cluster's files.
    pub files: Files,
    /// Source of the files that this node lacks.
    pub storage: StorageWatch,
    /// Problems that jobs refer to.
    pub problems: Problems,
    /// Network of jobs that have one.
    pub proxy: Proxy,
    /// Machines of sessions.
    pub host: Arc<dyn SessionHost>,
}

impl JobExecutor for ExecutorWithFiles {
    fn complete<'a>(&'a self, spec: &'a mut JobSpec) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            // The manifest may be in memory although its file is lost.
            if let Some(problem) = &spec.problem
                && let Err(error) = self.download(problem.manifest.hash).await
                && error.is_outage()
            {
                return Err(error);
            }
            self.host.convert_released(spec).await?;
            self.problems.complete(spec).await
        })
    }

    fn doubt(&self) {
        self.executor.doubt();
    }

    fn image_of_machine(&self, session: uuid::Uuid) -> Option<String> {
        self.host.image_of(session)
    }

    fn store_outputs<'a>(
        &'a self,
        result: &'a mut JobResult,
        limit: Duration,
    ) -> BoxFuture<'a, Result<u64, Error>> {
        self.files.store_outputs(result, limit)
    }

    fn report_within(&self) -> Duration {
        self.files.report_within()
    }

    fn execute(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>> {
        Box::pin(async move {
            let refers_to_files = task.spec.stored_files().next().is_some();
            if refers_to_files {
                let found = tokio::select! {
                    found = self.find(&mut task) => found,
                    // The executor reports the cancellation.
                    () = cancel.cancelled() => Ok(()),
                };
                match found {
                    Ok(()) => {}
                    Err((field, error @ Error::NotFound(_))) => {
                        return Ok(JobResult::internal_error(format!("{field}: {error}")));
                    }
                    Err((field, error)) => return Err(NotRun::reading(&field, &error)),
                }
            }

            let opened = refers_to_files.then(|| {
                Arc::new(OpenedFiles {
                    storage: self.storage.clone(),
                    outage: OnceLock::new(),
                    are_test_data: !task.spec.tests.is_empty(),
                })
            });
            let stored = opened.clone().map(|opened| opened as Arc<dyn StoredFiles>);
            let mut outputs = None;
            if !task.spec.outputs.is_empty()
                || task.spec.session.is_some()
                || task.spec.collects_answers
            {
                let owner = task.spec.owner_name().unwrap_or_default().to_owned();
                outputs = Some(Arc::new(self.files.outputs(owner)) as Arc<dyn OutputStore>);
            }
            task.files = JobFiles::new(stored, outputs);

            if task.spec.session.is_some() {
                return self.host.execute(task, streams, cancel).await;
            }

            let layer = tokio::select! {
                biased;
                entered = self.enter_environment(&mut task) => match entered {
                    Ok(layer) => layer,
                    Err(NoLayer::Unusable(reason)) => return Ok(JobResult::internal_error(reason)),
                    Err(NoLayer::NotHere(not_run)) => return Err(not_run),
                },
                () = cancel.cancelled() => return Ok(JobResult {
                    outcome: Outcome::without_run(Verdict::Cancelled, "cancelled before it ran"),
                    output: Output::default(),
                }),
            };

            let network = self.proxy.of_job(&task.spec);
            for (name, value) in network.iter().flat_map(JobNetwork::variables) {
                task.language.env.entry(name).or_insert(value);
            }
            task.network = network.as_ref().map(JobNetwork::for_executor);

            let is_repeatable = task.spec.max_attempts > 1;
            let result = self.executor.execute(task, streams, cancel).await;
            let has_failed = |result: &JobResult| result.outcome.verdict == Verdict::InternalError;
            if let Some(reason) = opened.as_ref().and_then(|opened| opened.outage.get())
                && result
                    .as_ref()
                    .map_or(true, |r| is_repeatable && has_failed(r))
            {
                return Err(NotRun::Storage(reason.clone()));
            }

            if let (Some(layer), Err(_)) = (&layer, &result) {
                self.executor.machines().forget_if_removed(layer).await;
            }
            let mut result = result?;
            if let Some(notice) = layer.as_ref().and_then(JobLayer::notice) {
                result.outcome.add_notice(notice.clone());
            }
            if let Some(network) = network {
                result.output.network = network.connections();
            }
            Ok(result)
        })
    }
}

impl ExecutorWithFiles {
    /// Lets a task run in its environment, if it has one. The layer stays while the result exists.
    async fn enter_environment(&self, task: &mut Task) -> Result<Option<JobLayer>, NoLayer> {
        let Some(environment) = &task.spec.environment else {
            return Ok(None);
        };
        let name = &environment.name;
        let unusable = |reason: &str| {
            NoLayer::Unusable(format!("the environment {name:?} cannot be used: {reason}"))
        };
        let Some(build) = &environment.build else {
            return Err(unusable("it has been removed"));
        };

        let owner = task.spec.owner_of_tests();
        let layer = match self
            .host
            .job_layer(owner, build, &task.language.image)
            .await
        {
            Err(NoLayer::Unusable(reason)) => return Err(unusable(&reason)),
            provided => provided?,
        };
        layer.enter(task);
        Ok(Some(layer))
    }

    /// Brings a file to this node.
    async fn download(&self, hash: FileHash) -> Result<(), Error> {
        let _step = Step::brief();
        self.storage.open(hash).await.map(drop)
    }

    /// Checks that the job's owner still has its files, and brings them to this node. An error comes
    /// with the field that refers to the file.
    async fn find(&self, task: &mut Task) -> Result<(), (String, Error)> {
        // A submission to a shared problem has no stored files of its own.
        let owner = task.spec.owner_of_tests().to_owned();
        let is_run = task.spec.session.is_some();
        let mut found = std::collections::HashSet::new();
        for (field, stored) in task.spec.stored_files_mut() {
            if !found.insert(stored.hash) {
                continue;
            }
            let check = async {
                // The ledger keeps the state of a session for as long as its runs.
                if is_run {
                    self.files.peek(Some(&owner), stored.hash).await?;
                } else {
                    self.files.get(Some(&owner), stored.hash).await?;
                }
                self.download(stored.hash).await
            };
            check.await.map_err(|error| (field, error))?;
        }
        Ok(())
    }
}

/// The files of a job that have been found. One that has left the cache since is downloaded again.
struct OpenedFiles {
    storage: StorageWatch,
    /// Failure of the storage that the job has met.
    outage: OnceLock<String>,
    /// Further submissions will probably read the same files.
    are_test_data: bool,
}

impl StoredFiles for OpenedFiles {
    fn open(&self, hash: FileHash) -> BoxFuture<'_, Result<Box<dyn StoredFile>, String>> {
        Box::pin(async move {
            let opened = async {
                let mut content = self.storage.open(hash).await?;
                if self.are_test_data {
                    content.keep_in_memory().await?;
                }
                Ok(content)
            };
            let content = opened.await.map_err(|error: Error| {
                if error.is_outage() {
                    self.outage.get_or_init(|| error.to_string());
                }
                error.to_string()
            })?;
            Ok(Box::new(content) as Box<dyn StoredFile>)
        })
    }
}

impl StoredFiles for StorageWatch {
    fn open(&self, hash: FileHash) -> BoxFuture<'_, Result<Box<dyn StoredFile>, String>> {
        Box::pin(async move {
            let content = Self::open(self, hash)
                .await
                .map_err(|error| error.to_string())?;
            Ok(Box::new(content) as Box<dyn StoredFile>)
        })
    }
}

impl StoredFile for Content {
    fn read(&mut self, offset: u64) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move {
            let piece = Self::read(self, offset).await;
            piece.map_err(|error| error.to_string())
        })
    }
}
