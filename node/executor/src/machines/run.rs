//! A run in a machine: its file calls, then its command or its code, then the checkpoint.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::job::{JobResult, Limits, Outcome, Party, Reason, Terminal, Verdict};
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Content, JobId};
use quorun_warden::protocol::channels::{PIECE, Sender};
use quorun_warden::protocol::machine::{
    FileAction, FileCall, Input, Launch, ProcessLimits, Program, USER,
};
use serde_json::{Map, Value, json};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::cells::WaitingKernel;
use super::machine::{DISK_TIMEOUT, Machine, cause};
use super::printed::Printed;
use super::process::{Process, Supervision, exited};
use super::request::{Request, content_name};
use crate::backend_types::MachineSize;
use crate::input::{Interaction, window_size};
use crate::kernel::STDIN;
use crate::output_log::{OutputLog, Stream};
use crate::task::Task;

/// Variables of all processes, unless the session sets them.
const VARIABLES: [(&str, &str); 6] = [
    ("DEBIAN_FRONTEND", "noninteractive"),
    ("PIP_BREAK_SYSTEM_PACKAGES", "1"),
    ("PYTHONUNBUFFERED", "1"),
    ("MPLBACKEND", "Agg"),
    ("no_proxy", "localhost,127.0.0.1,::1,0.0.0.0,sandbox"),
    ("NO_PROXY", "localhost,127.0.0.1,::1,0.0.0.0,sandbox"),
];

/// End of a run.
#[derive(Debug)]
pub struct Ran {
    /// Result of its job.
    pub result: JobResult,
    /// What else clients learn of it, which becomes the file [`RESULT`](crate::kernel::RESULT).
    pub report: Map<String, Value>,
    /// State after it, or the reason why that is lost.
    pub checkpoint: Result<Checkpoint, String>,
}

struct Run<'a> {
    machine: &'a Machine,
    task: &'a Task,
    request: &'a Request,
    settings: &'a SessionSettings,
    supervision: Supervision<'a>,
    /// Further input and new sizes of the terminal, if the run is interactive.
    typing: Option<(mpsc::Receiver<Bytes>, watch::Receiver<Terminal>)>,
    report: Map<String, Value>,
}

/// Entry of a run among the machine's processes.
struct Listed<'a>(&'a Machine, JobId);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0
            .pids
            .send_if_modified(|pids| pids.remove(&self.1).is_some());
    }
}

impl Machine {
    /// Carries out a run. Its processes get the variables of the task's language as they are.
    ///
    /// # Errors
    /// Returns an error if the machine has broken. The run can be repeated in another one.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        task: &'a Task,
        request: &'a Request,
        settings: &'a SessionSettings,
        (log, interaction): (OutputLog, Option<Interaction>),
        cancel: &'a CancellationToken,
    ) -> BoxFuture<'a, io::Result<Ran>> {
        Box::pin(async move {
            let limits = task.spec.limits;
            let (signals, typing) = interaction
                .map(|all| (all.signals, (all.stdin, all.sizes)))
                .unzip();
            let printed = Printed::new(
                log,
                limits.output_kb,
                request.background.then_some(&self.output_room),
            );
            let supervision = Supervision {
                limits,
                printed,
                signals,
                cancel,
            };
            let report =
                Map::from_iter(["display", "error"].map(|name| (name.to_owned(), json!([]))));
            let mut run = Run {
                machine: self,
                task,
                request,
                settings,
                supervision,
                typing: typing.filter(|_| request.interactive),
                report,
            };
            let saved = match run.execute().await {
                Ok(outcome) => match self.save().await {
                    Err(error) if self.container.connection.has_ended() => Err(error),
                    checkpoint => Ok((outcome, checkpoint.map_err(|error| error.to_string()))),
                },
                Err(error) => Err(error),
            };
            let (outcome, checkpoint) = saved.or_else(|error| {
                let reason = self.state().ended.clone();
                let reason = reason.ok_or_else(|| cause(error, &self.container.closing))?;
                io::Result::Ok((
                    Outcome::without_run(Verdict::Cancelled, &reason),
                    Err(reason),
                ))
            })?;
            let output = run.supervision.printed.finish(&self.files).await;
            Ok(Ran {
                result: JobResult { outcome, output },
                report: run.report,
                checkpoint,
            })
        })
    }
}

impl Run<'_> {
    async fn execute(&mut self) -> io::Result<Outcome> {
        let (machine, request) = (self.machine, self.request);
        {
            let mut state = machine.state();
            state.last_run = state.last_run.max(Some(request.run));
        }
        let written = request.new.iter().map(|name| {
            (
                FileCall {
                    path: name.clone(),
                    action: FileAction::Replace,
                },
                name.clone(),
            )
        });
        let removed = request.removed.iter().map(|path| {
            (
                FileCall {
                    path: path.clone(),
                    action: FileAction::Remove,
                },
                String::new(),
            )
        });
        let others = request
            .calls
            .iter()
            .enumerate()
            .map(|(n, call)| (call.clone(), content_name(n)));
        for (call, content) in Vec::from_iter(written.chain(removed).chain(others)) {
            let outcome = self.call(call, self.file(&content)).await?;
            if outcome.verdict != Verdict::Accepted {
                return Ok(outcome);
            }
        }
        let mut refusals = Vec::new();
        machine
            .started
            .get_or_try_init(|| self.start_session(&mut refusals))
            .await?;
        for refusal in refusals {
            let outcome = self.refused(&refusal);
            // A later run must be able to mend the cause.
            if request.run == 0 {
                return Ok(outcome);
            }
        }
        let program = match &request.command {
            _ if !request.argv.is_empty() => Program::Argv(request.argv.clone()),
            Some(command) => Program::Shell(command.clone()),
            None if request.code.is_some() || request.reset => Program::Kernel,
            // The creation of a session shows that it has its user and a shell.
            None if request.run == 0
                && (self.settings.image.is_some()
                    || self.settings.user.is_some()
                    || self.settings.cwd.is_some()) =>
            {
                return self.command(Program::Shell(":".to_owned())).await;
            }
            None => return Ok(exited(0)),
        };
        if let Err(error) = machine
            .resize(MachineSize::of(&self.task.spec.limits))
            .await
        {
            return Ok(self.refused(&error.to_string()));
        }
        let refused = machine.state().refused_connections;
        let mut outcome = match program {
            Program::Kernel => self.code().await?,
            program => self.command(program).await?,
        };
        if outcome.verdict != Verdict::Accepted && machine.state().refused_connections > refused {
            let hint =
                "a program has tried to reach another host, but the session has no `network`";
            outcome.message.get_or_insert_with(|| hint.to_owned());
        }
        self.report_restore();
        Ok(outcome)
    }

    fn file(&self, name: &str) -> Content {
        self.task
            .spec
            .files
            .iter()
            .find(|file| file.name == name)
            .map(|file| file.content.clone())
            .unwrap_or_default()
    }

    /// Describes a process with the settings of the session.
    fn launch(&self, program: Program) -> Launch {
        let limits = &self.task.spec.limits;
        let usual = VARIABLES
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Launch {
            cwd: self.settings.cwd.clone().unwrap_or_default(),
            env: usual
                .chain(self.task.language.env.clone())
                .chain(self.request.session_env())
                .collect(),
            limits: ProcessLimits {
                open_files: Some(limits.open_files.into()),
                file_bytes: limits.file_kb.map(|size| size << 10),
                stack_bytes: Some(limits.stack_kb << 10),
            },
            ..Launch::new(program, self.settings.user.as_deref().unwrap_or(USER))
        }
    }

    async fn start(&self, launch: Launch) -> io::Result<Result<Process, String>> {
        Process::start(&self.machine.container.connection, launch).await
    }

    fn refused(&mut self, reason: &str) -> Outcome {
        self.supervision
            .printed
            .push(Stream::Stderr, format!("{reason}\n").as_bytes());
        Outcome {
            exit_code: Some(1),
            ..Outcome::failed(Party::Program.failed(Reason::NotStarted), reason)
        }
    }

    /// Starts the session's own commands. Each writes its output to a file.
    async fn start_session(&self, refusals: &mut Vec<String>) -> io::Result<()> {
        for (n, command) in self.settings.start.iter().enumerate() {
            let command =
                format!("exec < /dev/null > \"${{TMPDIR:-/tmp}}/start-{n}.log\" 2>&1; {command}");
            let started = self.start(self.launch(Program::Shell(command))).await?;
            let Ok(process) =
                started.map_err(|reason| refusals.push(format!("start[{n}]: {reason}")))
            else {
                continue;
            };
            tokio::spawn(async move {
                let mut process = process;
                while process.output.bytes().await.is_some() {}
            });
        }
        Ok(())
    }

    async fn call(&mut self, call: FileCall, content: Content) -> io::Result<Outcome> {
        let user = self
            .request
            .user
            .as_deref()
            .or(self.settings.user.as_deref())
            .unwrap_or(USER);
        let mut process = match self.start(Launch::new(Program::File(call), user)).await? {
            Ok(process) => process,
            Err(reason) => return Ok(self.refused(&reason)),
        };
        let (limits, most) = (self.task.spec.limits, DISK_TIMEOUT.as_millis() as u64);
        self.supervision.limits = Limits {
            cpu_ms: most,
            wall_ms: most,
            ..limits
        };
        let (outcome, _) = self
            .follow(&mut process, vec![content], Input::Data, None)
            .await?;
        self.supervision.limits = limits;
        self.report.extend(
            outcome
                .exit_code
                .filter(|code| *code != 0)
                .map(|errno| ("errno".to_owned(), errno.into())),
        );
        Ok(outcome)
    }

    async fn command(&mut self, program: Program) -> io::Result<Outcome> {
        let (request, mut launch) = (self.request, self.launch(program));
        launch.follows_cells = request
            .user
            .as_ref()
            .is_none_or(|user| *user == launch.user);
        launch.user = request.user.clone().unwrap_or(launch.user);
        if request.cwd != "." {
            launch.cwd = std::path::Path::new(&launch.cwd)
                .join(&request.cwd)
                .display()
                .to_string();
        }
        (launch.own_env, launch.terminal) =
            (request.own_env(), self.task.spec.terminal.map(window_size));
        let mut process = match self.start(launch).await? {
            Ok(process) => process,
            Err(reason) => return Ok(self.refused(&reason)),
        };
        self.report.insert("pid".to_owned(), process.pid.into());
        self.machine
            .pids
            .send_modify(|pids| pids.extend([(self.task.job, process.pid)]));
        let (_listed, typing) = (Listed(self.machine, self.task.job), self.typing.take());
        Ok(self
            .follow(&mut process, vec![self.file(STDIN)], Input::Data, typing)
            .await?
            .0)
    }

    async fn code(&mut self) -> io::Result<Outcome> {
        let (machine, request, launch) = (self.machine, self.request, self.launch(Program::Kernel));
        let (mut place, limits) = (machine.kernel.lock().await, launch.limits);
        let waiting = match place.take().filter(|kernel| kernel.limits == limits) {
            Some(kernel) => kernel.wake().await,
            None => None,
        };
        let (mut kernel, printed) = match waiting {
            Some(waiting) => waiting,
            None => match self.start(launch).await? {
                Ok(kernel) => (kernel, Vec::new()),
                Err(reason) => return Ok(self.refused(&reason)),
            },
        };
        for (stream, bytes) in printed {
            self.supervision.printed.push(stream.into(), &bytes);
        }
        let stdin = self.file(STDIN);
        let line = json!({
            "language": request.language, "context": request.context, "reset": request.reset, "code": request.code, "run": request.run,
            "cwd": request.cwd, "initial_cwd": request.initial_cwd, "env": request.own_env(), "stdin": stdin.size(),
        });
        let (outcome, report) = self
            .follow(
                &mut kernel,
                vec![Content::Inline(format!("{line}\n").into()), stdin],
                Input::Control,
                None,
            )
            .await?;
        let Some(report) = report else {
            self.report.insert(
                "not_saved".to_owned(),
                "the run was ended before it could save its variables; its files are saved".into(),
            );
            return Ok(outcome);
        };
        machine.state().inexact = report.get("unsaved") == Some(&Value::Bool(true));
        self.report.extend(report);
        *place = Some(WaitingKernel::new(kernel, limits));
        Ok(outcome)
    }

    /// Follows a process while it gets its input.
    async fn follow(
        &mut self,
        process: &mut Process,
        contents: Vec<Content>,
        message: fn(Vec<u8>) -> Input,
        typing: Option<(mpsc::Receiver<Bytes>, watch::Receiver<Terminal>)>,
    ) -> io::Result<(Outcome, Option<Map<String, Value>>)> {
        let (input, files) = (Arc::clone(&process.input), &self.task.files);
        // A process need not take all of it.
        let feeding = async {
            for content in contents {
                let mut pieces = files.pieces(content, 0);
                while let Some(piece) = pieces.next().await?
                    && input.send(&message(piece)).await.is_ok()
                {}
            }
            let _ = match typing {
                Some((stdin, sizes)) => pass_on(stdin, sizes, &input).await,
                None => input.send(&Input::End).await,
            };
            std::future::pending().await
        };
        tokio::select! {
            ended = process.follow(&mut self.supervision) => ended,
            failed = feeding => failed,
        }
    }

    /// Adds what the machine's restore has lost to what the kernel has said of the variables.
    fn report_restore(&mut self) {
        // The result of a cancelled run reaches nobody.
        let Some(base) = self
            .machine
            .state()
            .restored
            .take_if(|_| !self.supervision.cancel.is_cancelled())
        else {
            return;
        };
        let restored = self.report.entry("restored").or_insert(Value::Null);
        let mut changed = restored["changed"].as_array().cloned().unwrap_or_default();
        if !restored.is_object() {
            *restored = json!({ "files": true, "state": "full", "lost": [] });
            changed.extend(
                base.inexact
                    .then(|| "variables, which the next code of their context names".into()),
            );
        }
        changed.extend(
            (!base.image.is_empty() && base.image != self.machine.container.image)
                .then(|| "the image, which is another build".into()),
        );
        changed.extend(
            base.stopped.map(|reason| {
                format!("files that were written in the background: {reason}").into()
            }),
        );
        changed.extend(
            (self.task.attempt > 1 && base.run >= self.request.run).then(|| {
                "what an earlier attempt of this run has done, which was saved beside it".into()
            }),
        );
        if !changed.is_empty() || !base.processes.is_empty() {
            restored["state"] = "partial".into();
        }
        (
            restored["from_run"],
            restored["changed"],
            restored["processes"],
        ) = (base.run.into(), changed.into(), base.processes.into());
    }
}

/// Passes on what clients type, and the sizes of their terminal.
async fn pass_on(
    mut stdin: mpsc::Receiver<Bytes>,
    mut sizes: watch::Receiver<Terminal>,
    input: &Sender,
) -> io::Result<()> {
    loop {
        tokio::select! {
            biased;
            Ok(()) = sizes.changed() => {
                let size = window_size(*sizes.borrow_and_update());
                input.send(&Input::Resize(size)).await?;
            }
            bytes = stdin.recv() => {
                let Some(bytes) = bytes else { return input.send(&Input::End).await };
                for piece in bytes.chunks(PIECE) {
                    input.send(&Input::Data(piece.to_vec())).await?;
                }
            }
        }
    }
}
