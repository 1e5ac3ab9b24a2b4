//! A program on its way through sandboxes. It is compiled once, and every run starts from the
//! content that the box had after that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorun_languages::{Family, runtime_errors};
use quorun_model::job::{Compile, JobResult, Limits, Verdict};
use quorun_model::{Content, Language, SourceFile};
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::attempt::{files, text};
use quorun_sandbox::directories::box_bytes;
use quorun_sandbox::pool::DiscardReason;
use quorun_sandbox::warden_client::{Cleanup, Interrupted, Link, SandboxError, Start, Transcript};
use quorun_warden::protocol::{Collect, End, Program as BoxContent, Run, largest_stdin_file};
use tokio_util::sync::CancellationToken;

use crate::running::artefacts::{self, Artefact, ArtefactKey};
use crate::running::task::Task;
use crate::running::work::Work;
use crate::running::{request, verdict};

/// Time that a sandbox has in addition to the limits of a job's steps before it is considered hung.
/// It allows for a very busy host, and for the time that the warden waits for processes that do
/// not die.
pub(crate) const GRACE: Duration = Duration::from_secs(20);

// The warden must give up on a hanging template first, or no program would ever start plainly.
const _: () = assert!(quorun_warden::protocol::TEMPLATE_TIMEOUT_S < GRACE.as_secs());

/// A program and the current state of its sandbox.
///
/// Before the first of several runs, the warden takes an archive of the box, which has the sources and
/// the compiler's results. It *holds* that archive, and each further run starts from it in a wiped
/// box. The node fetches a copy only for the compiler cache, or for another sandbox.
#[derive(Clone, Debug)]
pub(crate) struct JobProgram<'a> {
    task: &'a Task,
    /// Key under which the artefact is cached, if it is to be.
    key: Option<ArtefactKey>,
    /// Archive of the box after the compile step, if the node has a copy.
    archive: Option<Bytes>,
    /// The current sandbox's warden holds the archive.
    held: bool,
    /// Reason why the current sandbox's warden does not hold the archive, although further runs
    /// need it.
    not_held: Option<String>,
    /// The artefact is already in this node's cache.
    cached: bool,
    /// The current sandbox ran out of memory.
    out_of_memory: bool,
    /// The current sandbox could not be cleaned.
    unclean: bool,
    /// Whether the warden has reported the current sandbox as worn.
    worn: bool,
    /// `None` for a checker, which always starts cold.
    warm_starts: Option<&'a WarmStarts>,
    compile: Option<Compile>,
}

/// The templates that spare programs the start of their interpreter.
#[derive(Debug)]
pub(crate) struct WarmStarts {
    /// Number of programs that were forked from a template, or `None` if that is switched off.
    pub(crate) forks: Option<AtomicU64>,
    /// `false` if the interpreters are the host's own. The node then brings a hook for Python.
    pub(crate) has_hooks: bool,
    /// The `run` commands with which that hook has failed its trial.
    pub(crate) unfit: Mutex<BTreeSet<Vec<String>>>,
    /// `true` once the host's Python is known to have changed. Templates would keep its old state.
    pub(crate) has_changed_python: AtomicBool,
}

impl WarmStarts {
    /// Returns whether the node's own hook serves a language.
    pub(crate) fn has_own_hook(&self, language: &Language) -> bool {
        let unfit = self.unfit.lock().unwrap_or_else(PoisonError::into_inner);
        !self.has_hooks
            && !self.has_changed_python.load(Ordering::Relaxed)
            && Family::of(language) == Some(Family::Python)
            && !unfit.contains(&language.run)
    }

    /// Lets the programs of a language start plainly from now on.
    pub(crate) fn withdraw_own_hook(&self, language: &Language) {
        let mut unfit = self.unfit.lock().unwrap_or_else(PoisonError::into_inner);
        unfit.insert(language.run.clone());
    }

    /// Asks the warden for the template that suits a run.
    fn add_to_request(&self, task: &Task, run: &mut Run) {
        let Some(step) = &run.run else { return };
        if self.forks.is_some() && self.has_hooks {
            run.template = request::template(task, &step.limits, &task.language.zygote);
        } else if self.forks.is_some() && self.has_own_hook(&task.language) {
            run.template = request::template(task, &step.limits, &BTreeMap::new());
        }
    }

    fn count_run(&self, transcript: &Transcript) {
        if let Some(forks) = &self.forks
            && transcript.forked
        {
            forks.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Whether a compiled program has been brought from its sandbox to the node.
#[derive(Debug)]
pub(crate) enum Transfer {
    Done,
    /// The warden could not archive it, or it is too large. The text says why.
    Impossible(String),
}

/// Parameters of a single run.
#[derive(Debug)]
pub(crate) struct RunParams {
    /// The program's stdin.
    pub(crate) stdin: Content,
    /// Limits of this run. The compile step uses those of the task.
    pub(crate) limits: Limits,
    /// Arguments that follow those of the task.
    pub(crate) args: Vec<String>,
    /// Number of bytes of stdout that are compared, or `None` if it is not compared.
    pub(crate) compared: Option<u64>,
    /// Files that exist only during this run.
    pub(crate) data: Vec<SourceFile>,
    /// Files to collect in place of those of the task.
    pub(crate) collect: Option<Collect>,
    /// Other runs follow.
    pub(crate) has_further_runs: bool,
    /// The run is a case of a [series](quorun_warden::protocol::series): of the paused one if there is
    /// one, and else of a new one. Its stdin must be inline.
    pub(crate) is_series: bool,
}

impl RunParams {
    /// Returns the parameters of a last run that adds nothing to its task.
    pub(crate) const fn new(stdin: Content, limits: Limits) -> Self {
        Self {
            stdin,
            limits,
            args: Vec::new(),
            compared: None,
            data: Vec::new(),
            collect: None,
            has_further_runs: false,
            is_series: false,
        }
    }
}

/// Action to take on the archive that a warden holds once its sandbox is clean.
#[derive(Debug)]
pub(crate) enum ArchiveAction {
    /// The warden holds no archive.
    Nothing,
    /// The archive is no longer needed.
    Forget,
    /// The archive belongs to an artefact that is to be cached.
    Fetch {
        key: ArtefactKey,
        compile: Compile,
        limit: u64,
    },
}

impl<'a> JobProgram<'a> {
    /// Creates the program of a task, from its source or from an artefact. `key` is the key under
    /// which a new artefact is cached.
    pub(crate) fn new(
        task: &'a Task,
        key: Option<ArtefactKey>,
        artefact: Option<Artefact>,
    ) -> Self {
        let cached = artefact.is_some();
        let (compile, archive) = artefact
            .map(|Artefact { compile, archive }| (adapted_report(compile, task), archive))
            .unzip();
        Self {
            task,
            key,
            archive,
            held: false,
            not_held: None,
            cached,
            out_of_memory: false,
            unclean: false,
            worn: false,
            warm_starts: None,
            compile,
        }
    }

    /// Creates the program of a task from an artefact that was just compiled for it.
    pub(crate) fn compiled(task: &'a Task, artefact: Artefact) -> Self {
        let mut program = Self::new(task, None, Some(artefact));
        program
            .compile
            .iter_mut()
            .for_each(|compile| compile.cached = false);
        program
    }

    /// Lets the program begin in an interpreter that is already waiting.
    pub(crate) fn with_warm_starts(mut self, warm_starts: &'a WarmStarts) -> Self {
        self.warm_starts = Some(warm_starts);
        self
    }

    pub(crate) fn task(&self) -> &'a Task {
        self.task
    }

    /// Moves the program to a clean sandbox.
    pub(crate) fn enter_sandbox(&mut self) {
        self.held = false;
        self.out_of_memory = false;
        self.unclean = false;
        self.worn = false;
    }

    /// Performs one run in the current sandbox.
    pub(crate) async fn run_in_sandbox(
        &mut self,
        mut params: RunParams,
        link: &mut Link,
        output: &OutputLog,
        input: &mut Input,
        cancel: &CancellationToken,
    ) -> Result<Transcript, Interrupted> {
        let inlined = self.task.files.inline_if_small(&mut params.stdin);
        cancel.run_until_cancelled(inlined).await;

        let limits = params.limits;
        let start = if params.is_series
            && link.can_resume()
            && let Some(stdin) = params.stdin.inline()
        {
            Start::NextCase {
                stdin: stdin.to_vec(),
                collect: params.collect.unwrap_or_default(),
            }
        } else {
            let content = match input.take_pipes().map(|pipes| link.send_pipes(&pipes)) {
                Some(Err(error)) => Err(error),
                _ => self.load_box(params.has_further_runs, link).await,
            };
            let content = content.map_err(Interrupted::before_start)?;
            self.build_request(params, content, input).into()
        };

        let timeout = run_timeout(self.task, &limits);
        let transcript = link
            .run(start, &self.task.files, output, input, cancel, timeout)
            .await?;

        if let Some(warm_starts) = self.warm_starts {
            warm_starts.count_run(&transcript);
        }
        self.track_sandbox(&transcript);
        Ok(transcript)
    }

    fn track_sandbox(&mut self, transcript: &Transcript) {
        match &transcript.held {
            Some(Ok(())) => self.held = true,
            Some(Err(reason)) => self.not_held = Some(reason.clone()),
            None => {}
        }
        self.out_of_memory = verdict::ran_out_of_memory(transcript);
    }

    /// Returns the initial content of the box for the next run. The warden keeps an archive only if
    /// another run follows and the archive takes little of the program's memory.
    async fn load_box(
        &mut self,
        has_further_runs: bool,
        link: &mut Link,
    ) -> Result<BoxContent, SandboxError> {
        if self.held {
            return Ok(BoxContent::Held);
        }
        let Some(archive) = &self.archive else {
            return Ok(request::source(self.task));
        };
        link.load(archive).await?;
        self.held = has_further_runs && archive.len() as u64 <= artefacts::largest(self.task);
        Ok(if self.held {
            BoxContent::Held
        } else {
            BoxContent::Loaded
        })
    }

    fn build_request(&mut self, params: RunParams, content: BoxContent, input: &mut Input) -> Run {
        let RunParams {
            stdin,
            limits,
            args,
            compared,
            data,
            has_further_runs,
            collect,
            is_series,
        } = params;
        let from_source = matches!(content, BoxContent::Files(_));
        let mut run = request::compile_and_run(self.task, &limits, content);
        run.collect = collect.unwrap_or(run.collect);
        run.is_series = is_series;

        // Stored files are only announced. The warden asks for their content in this order.
        let files = &self.task.files;
        input.restart();
        let mut announced = Vec::new();
        match stdin {
            Content::Inline(stdin) => run.stdin = stdin.into(),
            Content::Stored(stdin) if stdin.size <= largest_stdin_file(limits.memory_kb) => {
                run.stdin_rest = stdin.size;
                announced.push(stdin);
            }
            Content::Stored(stdin) => input.set_stdin(files, stdin),
        }
        if from_source {
            announced.extend(request::stored_sources(self.task));
            let artefact = run.compile.is_some() && self.key.is_some();
            // Large files that need no compiler are sent again for each run.
            let has_further_runs = has_further_runs
                && (run.compile.is_some() || request::stored_sources(self.task).is_empty());
            run.hold = (artefact || has_further_runs).then(|| artefacts::largest(self.task));
        } else {
            run.compile = None;
        }
        input.announce(files, announced);
        let stored = data.iter().filter_map(|file| file.content.stored());
        input.announce(files, stored.copied().collect());
        run.data = data.iter().map(files::announced).collect();

        run.close_stdin = !input.is_open();
        if let Some(step) = &mut run.run {
            step.argv.extend(args);
            if let Some(compared) = compared {
                step.limits.stdout_bytes = compared;
                step.limits.printed_bytes = step.limits.printed_bytes.max(compared);
            }
        }
        if let Some(warm_starts) = self.warm_starts {
            warm_starts.add_to_request(self.task, &mut run);
        }
        run
    }

    /// Returns whether the program must be compiled before it can run.
    pub(crate) fn is_source(&self) -> bool {
        self.archive.is_none() && !self.held && self.task.language.compile.is_some()
    }

    /// Returns whether the initial content of the box is lost, so that the next run cannot start
    /// from it.
    pub(crate) fn is_lost(&self) -> bool {
        self.not_held.is_some() && !self.held && self.archive.is_none()
    }

    /// Compiles the program in a sandbox in which it does not run.
    pub(crate) async fn compile_apart(
        &mut self,
        link: &mut Link,
        output: &OutputLog,
        cancel: &CancellationToken,
    ) -> Result<Transcript, Interrupted> {
        let limits = self.task.spec.limits;
        let run = Run {
            run: None,
            collect: Collect::default(),
            terminal: None,
            hold: Some(artefacts::largest_apart(self.task)),
            ..request::compile_and_run(self.task, &limits, request::source(self.task))
        };
        self.enter_sandbox();
        self.not_held = None;
        let timeout = run_timeout(self.task, &limits);
        let mut input = Input::none();
        input.announce(&self.task.files, request::stored_sources(self.task));
        let transcript = link
            .run(run, &self.task.files, output, &mut input, cancel, timeout)
            .await?;
        self.track_sandbox(&transcript);
        Ok(transcript)
    }

    /// Fetches the program from the sandbox in which it was compiled.
    pub(crate) async fn fetch_program(
        &mut self,
        link: &mut Link,
    ) -> Result<Transfer, SandboxError> {
        if let Some(reason) = self.not_held.take() {
            return Ok(Transfer::Impossible(reason));
        }
        let archive = link.fetch(artefacts::largest_apart(self.task)).await?;
        self.held = false;

        let capacity = box_bytes(self.task.spec.limits.memory_kb);
        if archive.len() as u64 > capacity {
            let reason = format!("the files take more than {} KiB", capacity / 1024);
            return Ok(Transfer::Impossible(reason));
        }
        self.archive = Some(archive);
        Ok(Transfer::Done)
    }

    /// Returns the fetched program as an artefact, if the compiler cache is still to get it.
    pub(crate) fn take_artefact(&mut self) -> Option<(ArtefactKey, Artefact)> {
        let (key, compile) = self.cache_entry()?;
        let archive = self.archive.clone()?;
        self.cached = true;
        Some((key, Artefact { compile, archive }))
    }

    /// Returns the key and the compiler's report, if the program is to be cached. A report that was
    /// cut to this job's limit rules that out, because another job may have a higher limit.
    fn cache_entry(&self) -> Option<(ArtefactKey, Compile)> {
        let compile = self.compile.as_ref()?;
        if self.cached || compile.truncated {
            return None;
        }
        Some((self.key?, compile.clone()))
    }

    /// Returns a copy of the program for another sandbox, or `None` if it must be compiled first. The
    /// current sandbox must be clean.
    pub(crate) async fn copy_out(&mut self, link: &mut Link) -> Result<Option<Self>, SandboxError> {
        if self.is_source() {
            return Ok(None);
        }
        if self.held && self.archive.is_none() && self.task.language.compile.is_some() {
            // If the transfer is impossible, the copy is compiled again.
            self.fetch_program(link).await?;
        }

        Ok(Some(Self {
            archive: self.archive.clone(),
            compile: self.compile.clone(),
            warm_starts: self.warm_starts,
            ..Self::new(self.task, None, None)
        }))
    }

    /// Returns whether a run ended because the interpreter could not parse the program. If the
    /// output suggests it, the interpreter checks the syntax without running any of the program.
    pub(crate) async fn has_syntax_error(
        &mut self,
        result: &JobResult,
        link: &mut Link,
        cancel: &CancellationToken,
    ) -> bool {
        // A failed syntax check does not affect the result of the run.
        match self.ask_interpreter(result, link, cancel).await {
            Ok(answer) => answer,
            Err(_) => {
                self.unclean = true;
                false
            }
        }
    }

    async fn ask_interpreter(
        &mut self,
        result: &JobResult,
        link: &mut Link,
        cancel: &CancellationToken,
    ) -> Result<bool, Interrupted> {
        let JobResult { outcome, output } = result;
        // Each unit test reports a syntax error of the submission itself.
        let is_report = self.task.work == Work::UnitTests;
        if outcome.verdict != Verdict::RuntimeError || self.out_of_memory || is_report {
            return Ok(false);
        }
        let Task { language, spec, .. } = self.task;
        let check =
            runtime_errors::syntax_check(language, spec, outcome, &output.stdout, &output.stderr);
        let Some(argv) = check else {
            return Ok(false);
        };

        if !self
            .wait_until_clean(link)
            .await
            .map_err(Interrupted::before_start)?
        {
            self.unclean = true;
            return Ok(false);
        }
        let content = self
            .load_box(true, link)
            .await
            .map_err(Interrupted::before_start)?;

        // The check has the time limits of the compile step, not those of the program.
        let times = self.task.language.compile_limits;
        let limits = Limits {
            cpu_ms: times.cpu_ms,
            wall_ms: times.wall_ms,
            ..self.task.spec.limits
        };
        let mut input = Input::none();
        if matches!(content, BoxContent::Files(_)) {
            input.announce(&self.task.files, request::stored_sources(self.task));
        }
        let mut run = request::compile_and_run(self.task, &limits, content);
        run.collect = Collect::default();
        run.terminal = None;
        if let Some(step) = &mut run.run {
            step.argv = argv;
        }

        let output = OutputLog::default();
        let timeout = run_timeout(self.task, &limits);
        let ran = link.run(run, &self.task.files, &output, &mut input, cancel, timeout);
        let transcript = ran.await?;
        self.out_of_memory = verdict::ran_out_of_memory(&transcript);
        Ok(match transcript.end {
            End::Ran(report) => {
                report.limit.is_none() && report.exit_code.is_some_and(|code| code != 0)
            }
            _ => false,
        })
    }

    /// Returns the result of one run.
    pub(crate) fn read_result(
        &mut self,
        limits: &Limits,
        transcript: Transcript,
        stdout: Bytes,
        stderr: Bytes,
    ) -> JobResult {
        let mut result = verdict::result(self.task, limits, transcript, stdout, stderr);
        // The first compile step is reported, even if a later sandbox had to compile again.
        if self.compile.is_none() {
            self.compile = result.output.compile.take();
        }
        result.output.compile = self.compile.clone();
        result
    }

    /// Returns the report of the compile step, if there is one yet.
    pub(crate) fn compile_report(&self) -> Option<&Compile> {
        self.compile.as_ref()
    }

    /// Waits until the sandbox is clean after a run. Returns `false` if further runs need a fresh
    /// one.
    pub(crate) async fn wait_until_clean(&mut self, link: &mut Link) -> Result<bool, SandboxError> {
        if self.unclean {
            return Ok(false);
        }
        let cleanup = link.wait_for_cleanup().await?;
        self.worn = matches!(cleanup, Cleanup::Worn);
        if matches!(cleanup, Cleanup::Clean) && !self.out_of_memory {
            return Ok(true);
        }

        // If this fails, the program is compiled again in the next sandbox.
        if self.archive.is_none() && self.held {
            self.archive = link.fetch(artefacts::largest(self.task)).await.ok();
        }
        self.held = false;
        Ok(false)
    }

    /// Returns the reason for discarding the current sandbox.
    pub(crate) fn discard_reason(&self) -> DiscardReason {
        if self.out_of_memory {
            DiscardReason::OutOfMemory
        } else if self.worn {
            DiscardReason::Worn
        } else {
            DiscardReason::Unclean
        }
    }

    /// Returns whether the current sandbox must not be reused, whatever its warden reports.
    pub(crate) fn must_discard(&self) -> bool {
        self.out_of_memory || self.unclean
    }

    /// Returns what to do with the archive that the current sandbox's warden holds after the last
    /// run.
    pub(crate) fn archive_action(&self) -> ArchiveAction {
        if !self.held {
            return ArchiveAction::Nothing;
        }
        match self.cache_entry() {
            Some((key, compile)) => ArchiveAction::Fetch {
                key,
                compile,
                limit: artefacts::largest(self.task),
            },
            None => ArchiveAction::Forget,
        }
    }
}

/// Adapts a cached compile report to another job by truncating it to that job's limit.
fn adapted_report(mut compile: Compile, task: &Task) -> Compile {
    let cap =
        usize::try_from(task.spec.limits.output_kb.saturating_mul(1024)).unwrap_or(usize::MAX);
    for text in [&mut compile.stdout, &mut compile.stderr] {
        if let Some(beginning) = text.get(..cap)
            && text.len() > cap
        {
            compile.truncated = true;
            text.truncate(text::complete_len(beginning));
        }
    }
    compile.cached = true;
    compile
}

/// Returns the maximum time that a sandbox may take for a run with these limits.
fn run_timeout(task: &Task, limits: &Limits) -> Duration {
    let compile = match task.language.compile {
        Some(_) => task.language.compile_limits.wall_ms,
        None => 0,
    };
    Duration::from_millis(compile.saturating_add(limits.wall_ms)).saturating_add(GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_compiler_output_is_cut_to_job_limit() {
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.limits.output_kb = 1;
        let key = ArtefactKey::of(&task, "image");
        let artefact = |length| Artefact {
            compile: Compile {
                stderr: vec![b'w'; length].into(),
                ..Compile::default()
            },
            archive: Bytes::new(),
        };
        for (length, truncated) in [(1024, false), (1025, true)] {
            let program = JobProgram::new(&task, Some(key), Some(artefact(length)));
            let compile = program.compile.unwrap();
            assert_eq!((compile.stderr.len(), compile.truncated), (1024, truncated));
            assert!(compile.cached);
            let mut fresh = JobProgram::new(&task, Some(key), None);
            fresh.held = true;
            fresh.compile = Some(compile);
            let cached = matches!(fresh.archive_action(), ArchiveAction::Fetch { .. });
            assert_eq!(cached, !truncated);
        }
    }
}
