//! Execution of jobs that refer to stored files or have a network or an environment, and of the runs
//! of sessions.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_judge::{JobStreams, Judge, Task, Work};
use quorun_model::{FileHash, JobResult, JobSpec, Notice, Outcome, Output, Verdict};
use quorun_sandbox::containers::JobLayer;
use quorun_sandbox::deadline::Step;
use quorun_sandbox::{JobFiles, OutputStore, StoredFile, StoredFiles};
use tokio_util::sync::CancellationToken;

use crate::files::{Content, Error, Files, StorageWatch};
use crate::network::{JobNetwork, Proxy};
use crate::problems::Problems;
use crate::session_host::{NoLayer, SessionHost};
use crate::worker::{JobRunner, NotRun};

/// Judge whose jobs can refer to stored files and have a network.
pub struct JudgeWithFiles {
    /// Runs the jobs.
    pub judge: Judge,
    /// The cluster's files.
    pub files: Files,
    /// Source of the files that this node lacks.
    pub storage: StorageWatch,
    /// Problems that jobs refer to.
    pub problems: Problems,
    /// Network of jobs that have one.
    pub proxy: Proxy,
    /// Containers of sessions.
    pub host: Arc<dyn SessionHost>,
}

impl JobRunner for JudgeWithFiles {
    fn load_stored_parts<'a>(&'a self, spec: &'a mut JobSpec) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            // The manifest may be in memory although its file is lost.
            if let Some(problem) = &spec.problem
                && let Err(error) = self.download_file(problem.manifest.hash).await
                && error.is_outage()
            {
                return Err(error);
            }

            self.host.convert_released(spec).await?;
            self.problems.complete(spec).await
        })
    }

    fn doubt(&self) {
        self.judge.doubt();
    }

    fn image_of_container(&self, session: uuid::Uuid) -> Option<String> {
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

    fn execute_task(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>> {
        Box::pin(async move {
            // The judge reports a cancellation.
            if let Some(Err(UnreadFile { field, error })) = cancel
                .run_until_cancelled(self.fetch_files(&mut task))
                .await
            {
                return match error {
                    Error::NotFound(_) => {
                        Ok(JobResult::internal_error(format!("{field}: {error}")))
                    }
                    _ => Err(NotRun::reading(&field, &error)),
                };
            }
            let inputs = self.attach_files(&mut task);

            match task.work {
                Work::SessionRun => self.host.execute(task, streams, cancel).await,
                Work::Plain | Work::Interactive | Work::Cases(_) | Work::UnitTests => {
                    self.execute_in_sandbox(task, inputs.as_deref(), streams, cancel)
                        .await
                }
            }
        })
    }
}

impl JudgeWithFiles {
    /// Executes a job in a sandbox, with its environment and its network.
    async fn execute_in_sandbox(
        &self,
        mut task: Task,
        inputs: Option<&OpenedFiles>,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> Result<JobResult, NotRun> {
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
        let network = self.attach_network(&mut task);

        let unchecked = unchecked_cases(&task.spec);
        let checks_nothing = checks_nothing(&task.spec);
        let is_repeatable = task.spec.max_attempts > 1;
        let result = self.judge.execute(task, streams, cancel).await;

        // A job that an outage of the storage has spoiled waits for it, unless it must not run twice.
        let may_wait = match &result {
            Ok(result) => is_repeatable && result.outcome.verdict == Verdict::InternalError,
            Err(_) => true,
        };
        if may_wait && let Some(reason) = inputs.and_then(|inputs| inputs.outage.get()) {
            return Err(NotRun::Storage(reason.clone()));
        }
        if let (Some(layer), Err(_)) = (&layer, &result) {
            self.judge.containers().forget_if_removed(layer).await;
        }

        let mut result = result?;
        result.outcome.unchecked = checks_nothing;
        if let Some(notice) = layer.as_ref().and_then(JobLayer::notice) {
            result.outcome.add_notice(notice.clone());
        }
        if let Some(notice) = unchecked {
            result.outcome.add_notice(notice);
        }
        if let Some(network) = network {
            result.output.network = network.connections();
        }
        Ok(result)
    }

    /// Lets a task read its stored files and store its outputs. Returns the former, if it has any.
    fn attach_files(&self, task: &mut Task) -> Option<Arc<OpenedFiles>> {
        let spec = &task.spec;
        let mut inputs = None;
        if spec.stored_files().next().is_some() {
            inputs = Some(Arc::new(OpenedFiles {
                storage: self.storage.clone(),
                outage: OnceLock::new(),
                are_test_data: !spec.tests.is_empty(),
            }));
        }

        let mut outputs = None;
        if task.work == Work::SessionRun || !spec.outputs.is_empty() || spec.collects_answers {
            let owner = spec.owner_name().unwrap_or_default().to_owned();
            outputs = Some(Arc::new(self.files.outputs(owner)) as Arc<dyn OutputStore>);
        }

        let stored = inputs.clone().map(|inputs| inputs as Arc<dyn StoredFiles>);
        task.files = JobFiles::new(stored, outputs);
        inputs
    }

    /// Connects a task to the proxy, if its job has a network.
    fn attach_network(&self, task: &mut Task) -> Option<JobNetwork> {
        let network = self.proxy.of_job(&task.spec)?;
        for (name, value) in network.variables() {
            task.language.env.entry(name).or_insert(value);
        }
        task.network = Some(network.for_sandbox());
        Some(network)
    }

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
        task.enter(&layer);
        Ok(Some(layer))
    }

    /// Brings a file to this node.
    async fn download_file(&self, hash: FileHash) -> Result<(), Error> {
        let _step = Step::brief();
        self.storage.open(hash).await.map(drop)
    }

    /// Checks that the job's owner still has its files, and brings them to this node.
    async fn fetch_files(&self, task: &mut Task) -> Result<(), UnreadFile> {
        if task.spec.stored_files().next().is_none() {
            return Ok(());
        }

        // A submission to a shared problem has no stored files of its own.
        let owner = task.spec.owner_of_tests().to_owned();
        let is_run = task.work == Work::SessionRun;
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
                self.download_file(stored.hash).await
            };
            check.await.map_err(|error| UnreadFile { field, error })?;
        }
        Ok(())
    }
}

/// Returns a notice if a job has cases from its problem that accept any answer.
fn unchecked_cases(spec: &JobSpec) -> Option<Notice> {
    if spec.problem.is_none() || spec.has_custom_tests() {
        return None;
    }
    let count = u32::try_from(spec.unchecked().len()).ok()?;
    (count > 0).then_some(Notice::CasesUnchecked { count })
}

/// Returns whether a job brings its own test cases, and each of them accepts any answer.
fn checks_nothing(spec: &JobSpec) -> bool {
    let has_own_cases =
        !spec.tests.is_empty() && (spec.problem.is_none() || spec.has_custom_tests());
    has_own_cases
        && spec.solution.is_none()
        && spec.grader.is_none()
        && spec.tests.iter().all(|case| {
            spec.checker.accepts_anything(case)
                || spec.checker_needs_expected && case.expected.is_none()
        })
}

/// A stored file of a job that could not be brought to this node.
struct UnreadFile {
    /// Field of the submission that refers to it.
    field: String,
    error: Error,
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
