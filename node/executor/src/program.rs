//! A program on its way through sandboxes. It is compiled once, and every run starts from the
//! content that the box had after that.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorun_languages::runtime_errors;
use quorun_ledger::job::{Compile, JobResult, Limits, Verdict};
use quorun_ledger::{Content, SourceFile};
use quorun_warden::protocol::{Collect, End, Program as BoxContent, Run, largest_stdin_file};
use tokio_util::sync::CancellationToken;

use crate::artefacts::{self, Artefact, ArtefactKey};
use crate::input::Input;
use crate::output_log::OutputLog;
use crate::pool::DiscardReason;
use crate::task::{self, Task};
use crate::warden_client::{Interrupted, Link, NotReusable, SandboxError, Transcript};
use crate::{files, text, verdict};

/// Time that a sandbox has in addition to the limits of a job's steps before it is considered hung.
/// It allows for a very busy machine, and for the time that the warden waits for processes that do
/// not die.
pub(crate) const GRACE: Duration = Duration::from_secs(20);

/// A program and the current state of its sandbox.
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
    /// Number of runs that began in an interpreter started in advance. `None` disables this
    /// feature.
    zygotes: Option<&'a AtomicU64>,
    /// Number of runs whose program was forked from a template. `None` disables templates.
    forks: Option<&'a AtomicU64>,
    compile: Option<Compile>,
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
    pub(crate) further: bool,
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
            zygotes: None,
            forks: None,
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

    /// Starts interpreters in advance if `zygotes` is set. It counts those that are used.
    pub(crate) fn with_zygotes(mut self, zygotes: Option<&'a AtomicU64>) -> Self {
        self.zygotes = zygotes;
        self
    }

    /// Forks the program from a template if `forks` is set. It counts the forks.
    pub(crate) fn with_templates(mut self, forks: Option<&'a AtomicU64>) -> Self {
        self.forks = forks;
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
    pub(crate) async fn run(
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
        let content = match input.take_pipes().map(|pipes| link.send_pipes(&pipes)) {
            Some(Err(error)) => Err(error),
            _ => self.load_box(params.further, link).await,
        };
        let content = content.map_err(|cause| Interrupted {
            cause,
            started: false,
        })?;
        let timeout = run_timeout(self.task, &limits);
        let run = self.request(params, content, input);
        let transcript = link
            .run(run, &self.task.files, output, input, cancel, timeout)
            .await?;
        if let (Some(used), true) = (self.zygotes, transcript.zygote) {
            used.fetch_add(1, Ordering::Relaxed);
        }
        if let (Some(forks), true) = (self.forks, transcript.forked) {
            forks.fetch_add(1, Ordering::Relaxed);
        }
        self.record(&transcript);
        Ok(transcript)
    }

    fn record(&mut self, transcript: &Transcript) {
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
        further: bool,
        link: &mut Link,
    ) -> Result<BoxContent, SandboxError> {
        if self.held {
            return Ok(BoxContent::Held);
        }
        let Some(archive) = &self.archive else {
            return Ok(task::source(self.task));
        };
        link.load(archive).await?;
        self.held = further && archive.len() as u64 <= artefacts::largest(self.task);
        Ok(if self.held {
            BoxContent::Held
        } else {
            BoxContent::Loaded
        })
    }

    fn request(&mut self, params: RunParams, content: BoxContent, input: &mut Input) -> Run {
        let RunParams {
            stdin,
            limits,
            args,
            compared,
            data,
            further,
            collect,
        } = params;
        let from_source = matches!(content, BoxContent::Files(_));
        let mut run = task::request(self.task, &limits, content);
        run.collect = collect.unwrap_or(run.collect);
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
            announced.extend(task::stored_sources(self.task));
            let artefact = run.compile.is_some() && self.key.is_some();
            // Large files that need no compiler are sent again for each run.
            let further =
                further && (run.compile.is_some() || task::stored_sources(self.task).is_empty());
            run.hold = (artefact || further).then(|| artefacts::largest(self.task));
        } else {
            run.compile = None;
        }
        input.announce(files, announced);
        let stored = data.iter().filter_map(|file| file.content.stored());
        input.announce(files, stored.copied().collect());
        run.data = data
            .iter()
            .map(|file| files::announced(&file.name, &file.content))
            .collect();
        run.close_stdin = !input.is_open();
        if let Some(step) = &mut run.run {
            step.argv.extend(args);
            if let Some(compared) = compared {
                step.limits.stdout_bytes = compared;
                step.limits.printed_bytes = step.limits.printed_bytes.max(compared);
            }
            run.template = self
                .forks
                .and_then(|_| task::template(self.task, &step.limits));
            run.zygote = self
                .zygotes
                // An interpreter started in advance has pipes for its output and a file as its
                // stdin. It therefore cannot serve a job with a terminal or interactive stdin.
                .filter(|_| run.terminal.is_none() && run.close_stdin)
                // Where there are templates, a job that has none wants or needs a start of its own.
                .filter(|_| {
                    self.forks.is_none()
                        || (self.task.language.preload.is_empty()
                            && !self.task.spec.fresh_interpreter)
                })
                .and_then(|_| task::zygote(self.task, step));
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
            ..task::request(self.task, &limits, task::source(self.task))
        };
        self.enter_sandbox();
        self.not_held = None;
        let timeout = run_timeout(self.task, &limits);
        let mut input = Input::none();
        input.announce(&self.task.files, task::stored_sources(self.task));
        let transcript = link
            .run(run, &self.task.files, output, &mut input, cancel, timeout)
            .await?;
        self.record(&transcript);
        Ok(transcript)
    }

    /// Fetches the program from the sandbox in which it was compiled. Returns the artefact to
    /// cache, if there is one. The inner result holds the reason if the program cannot be
    /// transferred.
    pub(crate) async fn fetch_program(
        &mut self,
        link: &mut Link,
    ) -> Result<Result<Option<(ArtefactKey, Artefact)>, String>, SandboxError> {
        if let Some(reason) = self.not_held.take() {
            return Ok(Err(reason));
        }
        let archive = link.fetch(artefacts::largest_apart(self.task)).await?;
        self.held = false;
        let most = task::box_bytes(self.task.spec.limits.memory_kb);
        if archive.len() as u64 > most {
            return Ok(Err(format!("the files take more than {} KiB", most / 1024)));
        }
        self.archive = Some(archive.clone());
        Ok(Ok(match (self.key, &self.compile) {
            (Some(key), Some(compile)) if !self.cached && !compile.truncated => {
                self.cached = true;
                let compile = compile.clone();
                Some((key, Artefact { compile, archive }))
            }
            _ => None,
        }))
    }

    /// Returns a copy of the program for another sandbox, and the artefact to cache, if there is one.
    /// The current sandbox must be clean. Returns `None` if the program must be compiled first.
    pub(crate) async fn share(
        &mut self,
        link: &mut Link,
    ) -> Result<Option<(Self, Option<(ArtefactKey, Artefact)>)>, SandboxError> {
        if self.is_source() {
            return Ok(None);
        }
        let held = self.held && self.archive.is_none() && self.task.language.compile.is_some();
        let artefact = match held {
            true => self.fetch_program(link).await?.ok().flatten(),
            false => None,
        };
        let copy = Self {
            archive: self.archive.clone(),
            // Only one of them is cached.
            cached: true,
            compile: self.compile.clone(),
            ..Self::new(self.task, None, None)
        };
        let copy = copy.with_zygotes(self.zygotes).with_templates(self.forks);
        Ok(Some((copy, artefact)))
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
        if outcome.verdict != Verdict::RuntimeError || self.out_of_memory {
            return Ok(false);
        }
        let Task { language, spec, .. } = self.task;
        let check =
            runtime_errors::syntax_check(language, spec, outcome, &output.stdout, &output.stderr);
        let Some(argv) = check else {
            return Ok(false);
        };
        let broken = |cause| Interrupted {
            cause,
            started: false,
        };
        if !self.wait_until_clean(link).await.map_err(broken)? {
            self.unclean = true;
            return Ok(false);
        }
        let content = self.load_box(true, link).await.map_err(broken)?;
        // The check has the time limits of the compile step, not those of the program.
        let times = self.task.language.compile_limits;
        let limits = Limits {
            cpu_ms: times.cpu_ms,
            wall_ms: times.wall_ms,
            ..self.task.spec.limits
        };
        let mut input = Input::none();
        if matches!(content, BoxContent::Files(_)) {
            input.announce(&self.task.files, task::stored_sources(self.task));
        }
        let mut run = task::request(self.task, &limits, content);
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
    pub(crate) fn result(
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
    pub(crate) fn compile(&self) -> Option<&Compile> {
        self.compile.as_ref()
    }

    /// Waits until the sandbox is clean after a run. Returns `false` if further runs need a fresh
    /// one.
    pub(crate) async fn wait_until_clean(&mut self, link: &mut Link) -> Result<bool, SandboxError> {
        if self.unclean {
            return Ok(false);
        }
        let clean = link.clean().await?;
        self.worn = matches!(clean, Err(NotReusable::Worn));
        if clean.is_ok() && !self.out_of_memory {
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
    pub(crate) fn discard(&self) -> DiscardReason {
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
        match (self.key, &self.compile) {
            // A report that was truncated to this job's limit is not cached, because another job
            // may have a higher limit.
            (Some(key), Some(compile)) if !self.cached && !compile.truncated => {
                ArchiveAction::Fetch {
                    key,
                    compile: compile.clone(),
                    limit: artefacts::largest(self.task),
                }
            }
            _ => ArchiveAction::Forget,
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
        let mut task = task::tests::task(Limits::default());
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
            let compile = program.compile.clone().unwrap();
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
