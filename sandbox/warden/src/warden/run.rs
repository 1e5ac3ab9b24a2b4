//! A run from [`Request::Run`](quorun_warden::protocol::Request::Run) to [`Event::Clean`]: its
//! steps, and the files in its box.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Instant;

use quorun_warden::protocol::{
    self, End, Event, LimitHit, Program, Report, Run, Step, StepKind, Stream, WindowSize, native,
};

use super::arriving::Next;
use super::{Job, Warden, templates};
use crate::files::{self, ActingAs, Incomplete, WriteError};
use crate::pattern;
use crate::processes::{self, Reap, is_among};
use crate::spawn::{self, SpawnContext, SpawnError};
use crate::stdin_buffer::StdinBuffer;
use crate::stdin_file::{self, StdinFile};
use crate::step::{RunningStep, StartCounters};
use crate::supervision;
use crate::template::Template;
use crate::user::User;

impl Warden {
    /// Sets up a job and writes its program into the box. Its first step starts when all files have
    /// arrived.
    pub(super) fn start(&mut self, run: Run) -> io::Result<()> {
        if self.sending.is_some() {
            return Err(io::Error::other("told to run before what is held was sent"));
        }
        self.loading = false;
        if let Some(confinement) = &mut self.confinement {
            confinement.note_job();
        }

        let forked = self.prepare_template(&run)?;
        let input = if stdin_file::is_file(&run) {
            let is_named = self.options.uids.is_some() && stdin_file::can_be_named(&run);
            Some(StdinFile::new(is_named)?)
        } else {
            None
        };
        let user = self.take_user();

        let Run {
            program,
            compile,
            hold,
            data,
            run,
            collect,
            mut stdin,
            stdin_rest,
            close_stdin,
            terminal,
            template: _,
            is_series,
        } = run;
        let first_input = is_series.then(|| std::mem::take(&mut stdin));

        // Files whose remaining bytes the node sends after this request.
        let mut incomplete = Vec::new();
        if let Some(input) = &input {
            let file = input.fill(&stdin)?;
            stdin = Vec::new();
            if stdin_rest == 0 {
                input.seal()?;
            } else {
                incomplete.push(Incomplete {
                    file,
                    name: "stdin".to_owned(),
                    rest: stdin_rest,
                });
            }
        } else if stdin_rest > 0 {
            return Err(io::Error::other(
                "the rest of stdin is too large for a file",
            ));
        }

        // With namespaces, this gives the box its size.
        if let Some(step) = compile.as_ref().or(run.as_ref()) {
            self.limit_programs(step);
        }

        if matches!(program, Program::Files(_)) {
            self.drop_archive();
        }
        self.job = Some(Job {
            user,
            run,
            interactive: !close_stdin,
            is_repeated: matches!(program, Program::Held),
            terminal,
            hold,
            data,
            collect,
            input,
            pipes: std::mem::take(&mut self.pipes).try_into().ok(),
            reports_busy: false,
            reports_stdout_closed: false,
            before: pattern::Found::new(),
            stdin: StdinBuffer::new(stdin, close_stdin, terminal.is_some()),
            active: None,
            forked,
            arriving: None,
            first_input,
            series: None,
            is_paused: false,
            cancelled: false,
        });

        match self.fill_box(user, &program) {
            Ok(files) => incomplete.extend(files),
            Err(error) => return self.reject_files(error),
        }
        if matches!(program, Program::Loaded) {
            self.drop_archive();
        }

        // The files are no longer needed. The program's measured memory starts from what the warden
        // has at the fork.
        drop(program);
        self.receive_files(incomplete, Next::Steps(compile.map(Box::new)))
    }

    /// Writes the program's files, or restores them from the archive. Returns those that are still
    /// incomplete.
    fn fill_box(
        &mut self,
        user: Option<User>,
        program: &Program,
    ) -> Result<Vec<Incomplete>, WriteError> {
        let _acting = ActingAs::new(user)
            .map_err(|error| WriteError::Sandbox(format!("becoming the job's user: {error}")))?;
        match (program, &mut self.held) {
            (Program::Files(files), _) => files::write(&self.options.work, files),
            (Program::Held | Program::Loaded, Some(held)) => {
                held.restore(&self.options.work)?;
                Ok(Vec::new())
            }
            (Program::Held | Program::Loaded, None) => Err(WriteError::Sandbox(
                "there is no archive to start from".into(),
            )),
        }
    }

    /// Ends the run because its files could not be written into the box.
    pub(super) fn reject_files(&mut self, error: WriteError) -> io::Result<()> {
        let (message, submission) = match error {
            WriteError::Submission(message) => (message, true),
            WriteError::Sandbox(message) => (message, false),
        };
        self.finish(End::Failed {
            message,
            submission,
        })
    }

    /// Writes the files that the compile step must not see.
    fn add_data(
        &self,
        user: Option<User>,
        data: &[protocol::File],
    ) -> Result<Vec<Incomplete>, WriteError> {
        let _acting = ActingAs::new(user)
            .map_err(|error| WriteError::Sandbox(format!("becoming the job's user: {error}")))?;
        files::write(&self.options.work, data)
    }

    /// Prepares the box for the run step, after the compile step if there is one.
    pub(super) fn start_run(&mut self) -> io::Result<()> {
        let Some(job) = &mut self.job else {
            return Ok(());
        };
        let (user, hold) = (job.user, job.hold.take());
        let data = std::mem::take(&mut job.data);

        // The archive comes first, so that later runs do not find the data of this one.
        if let Some(limit) = hold {
            self.make_archive(user, limit)?;
        }

        if data.is_empty() {
            return self.start_program();
        }
        match self.add_data(user, &data) {
            Ok(files) => {
                // Free the files before the fork, because the program's measured memory includes
                // what it inherits.
                drop(data);
                self.receive_files(files, Next::Program)
            }
            Err(error) => self.reject_files(error),
        }
    }

    /// Starts the run step, or ends a job that only compiles.
    pub(super) fn start_program(&mut self) -> io::Result<()> {
        let Some(job) = &self.job else {
            return Ok(());
        };
        let (step, user) = (job.run.clone(), job.user);
        let Some(step) = step else {
            return self.finish(End::Compiled);
        };

        if let Err(error) = self.create_series() {
            return self.reject_files(files::write_error("stdin", &error));
        }

        // Patterns collect only new and changed files, so note those that match already.
        if let Some(job) = &mut self.job {
            let names = job.collect.names.iter();
            let patterns: Vec<_> = names.filter(|name| protocol::is_pattern(name)).collect();
            if !patterns.is_empty() {
                let _acting = ActingAs::new(user)?;
                job.before = patterns
                    .into_iter()
                    .flat_map(|pattern| pattern::find(&self.options.work, pattern))
                    .collect();
            }
        }

        self.start_step(StepKind::Run, &step)
    }

    /// Starts the process of a step: forks a template, or spawns a new one.
    pub(super) fn start_step(&mut self, kind: StepKind, step: &Step) -> io::Result<()> {
        self.limit_programs(step);

        let mut counters = StartCounters::now(&self.meters);
        let Some(job) = &self.job else {
            return Ok(());
        };
        let should_fork = job.forked && kind == StepKind::Run;
        let fork = if should_fork { self.fork(step)? } else { None };
        let forked = fork.is_some();
        if should_fork && !forked {
            self.disable_templates("does not fork")?;
            self.end_all()?;
            // The step is not charged for the cleanup.
            counters = StartCounters::now(&self.meters);
        }

        let Some(job) = &self.job else {
            return Ok(());
        };
        let started = match fork {
            Some(program) => Ok(program),
            None => {
                let terminal = job.terminal.filter(|_| kind == StepKind::Run);
                let streams = match kind {
                    StepKind::Run => job.streams()?,
                    StepKind::Compile => [None, None],
                };
                let context =
                    self.spawn_context(job.user, &streams, job.stdin.buffered(), terminal);
                spawn::spawn(&context, step, &[])
            }
        };

        let Some(job) = &mut self.job else {
            return Ok(());
        };
        job.pipes.take_if(|_| kind == StepKind::Run);
        match started {
            Ok(program) => {
                let stdin = match kind {
                    StepKind::Compile => StdinBuffer::new(Vec::new(), true, false),
                    StepKind::Run => std::mem::take(&mut job.stdin),
                };
                let limits = step.limits;
                let active =
                    RunningStep::new(kind, limits, program, &counters, &self.meters, stdin);
                let active = job.active.insert(active);
                if !job.interactive && job.terminal.is_none() {
                    active.stdout.read_in_batches();
                }
                if job.cancelled {
                    active.stop(LimitHit::Cancelled, &self.meters);
                }
                self.send(&Event::Started { step: kind, forked })
            }
            Err(SpawnError::Start(error)) => {
                let report = Report {
                    start_error: Some(error),
                    ..Report::default()
                };
                self.finish_step(kind, report)
            }
            Err(SpawnError::Sandbox(message)) => self.finish(End::Failed {
                message,
                submission: false,
            }),
        }
    }

    /// Gives a supervisor the limits that a container would have for a step.
    fn limit_programs(&self, step: &Step) {
        // A fork begins with the memory of its template.
        let inherited_kb = self.templates.last().map_or(0, Template::memory_bytes) >> 10;
        supervision::limit(Some(supervision::Size {
            memory_kb: step.limits.memory_kb + inherited_kb,
            tasks: step.limits.processes.into(),
            disk_kb: Some(step.limits.memory_kb),
        }));
    }

    /// Reaps ended processes, checks the limits, and starts the next step.
    pub(super) fn advance(&mut self) -> io::Result<()> {
        while let Some(job) = &mut self.job {
            let Some(active) = &mut job.active else {
                return Ok(());
            };
            loop {
                match processes::reap()? {
                    Reap::One(reaped) if is_among(reaped.pid, &self.meters.templates) => {
                        templates::forget(&mut self.templates, &mut self.meters, reaped.pid);
                        // It may have been the one for the next step.
                        job.forked = false;
                    }
                    Reap::One(reaped) => active.reaped(reaped, &self.meters),
                    Reap::Later => break,
                    Reap::Nobody => {
                        active.nobody_left();
                        break;
                    }
                }
            }

            let now = Instant::now();
            active.check(&self.meters, now);
            if job.is_paused || !active.is_over() && !active.is_stuck(now) {
                return Ok(());
            }

            // No process can write any more, so the pipes contain the rest of the output.
            self.forward_output(Stream::Stdout, usize::MAX)?;
            self.forward_output(Stream::Stderr, usize::MAX)?;
            let Some(active) = self.job.as_mut().and_then(|job| job.active.take()) else {
                return Ok(());
            };
            let (kind, report) = (active.kind, active.report(&self.meters));
            self.finish_step(kind, report)?;
        }

        // No job is running, but processes may be left from a job that could not be killed.
        loop {
            let reaped = match processes::reap()? {
                Reap::One(reaped) => reaped,
                Reap::Later | Reap::Nobody => return Ok(()),
            };
            if is_among(reaped.pid, &self.meters.templates) {
                templates::forget(&mut self.templates, &mut self.meters, reaped.pid);
                self.disable_templates("has ended by itself")?;
            } else if let Some(template) = self.templates.last_mut() {
                template.reaped(reaped.pid);
            }
        }
    }

    fn finish_step(&mut self, kind: StepKind, report: Report) -> io::Result<()> {
        // Asked before the cleanup, which frees the job's space.
        if report.exit_code != Some(0)
            && supervision::shares_host()
            && let Err(message) = native::check_directory(&self.options.work)
        {
            return self.finish(End::Failed {
                message,
                submission: false,
            });
        }

        match kind {
            StepKind::Run => {
                self.send_files()?;
                let has_succeeded = report.exit_code == Some(0) && report.limit.is_none();
                // A template is prepared for one fork in each run.
                let can_restart = |job: &Job| job.series.is_some() && !job.forked && !job.cancelled;
                if has_succeeded && self.job.as_ref().is_some_and(can_restart) {
                    return self.pause(report, self.processes_left().is_empty());
                }
                self.finish(End::Ran(report))
            }
            StepKind::Compile => {
                let compiled = report.exit_code == Some(0) && report.limit.is_none();
                self.send(&Event::CompileDone(report))?;
                if compiled {
                    if let Err(message) = self.wipe_other_directories() {
                        return self.finish(End::Failed {
                            message,
                            submission: false,
                        });
                    }
                    self.start_run()
                } else {
                    self.finish(End::NotCompiled)
                }
            }
        }
    }

    /// Reports how the job ended, and cleans up afterwards, so that the node does not wait for the
    /// cleanup. Between test cases both reports go together, which wakes the node only once.
    pub(super) fn finish(&mut self, end: End) -> io::Result<()> {
        let Some(job) = self.job.take() else {
            return Ok(());
        };
        // The job's limits do not apply to the upkeep of templates.
        supervision::limit(None);

        let has_succeeded = matches!(
            end,
            End::Ran(Report {
                exit_code: Some(0),
                limit: None,
                ..
            })
        );
        self.send(&Event::Done(end))?;
        if job.interactive || self.network.is_some() || !(job.is_repeated && has_succeeded) {
            self.out.flush()?;
        }

        // A run that has failed before its program has not used it.
        self.templates.iter_mut().for_each(Template::end_spare);
        let user = job.user;
        drop(job);
        self.close_network()?;
        self.clean_and_report(user)
    }

    /// Returns the next user of the range in turn, or `None` if jobs have no users of their own.
    fn take_user(&mut self) -> Option<User> {
        let range = self.options.uids.as_ref()?;
        let uid = self.next_uid?;
        let next = uid + 1;
        self.next_uid = Some(if range.contains(&next) {
            next
        } else {
            range.start
        });
        Some(User(uid))
    }

    pub(super) fn spawn_context<'a>(
        &'a self,
        user: Option<User>,
        [input, output]: &'a [Option<OwnedFd>; 2],
        buffered_input: &'a [u8],
        terminal: Option<WindowSize>,
    ) -> SpawnContext<'a> {
        SpawnContext {
            input: input.as_ref().map(AsFd::as_fd),
            output: output.as_ref().map(AsFd::as_fd),
            buffered_input,
            terminal,
            work: &self.options.work,
            tmp: &self.options.tmp,
            path: &self.options.path,
            image: &self.image,
            user,
            contained: self.options.contained,
            confinement: self.confinement.as_ref(),
            restriction: self.restriction.as_ref(),
        }
    }
}
