//! A run in a machine: its file calls, then its command or its code, then the checkpoint.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_languages::features::Feature;
use quorun_ledger::action::{self, Action, Code, Command, Context, Mode, RunSpec};
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::job::{JobResult, Limits, Outcome, Party, Reason, Terminal, Verdict};
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Content, JobId};
use quorun_warden::protocol::build::DESCRIBE_IMAGE;
use quorun_warden::protocol::channels::{PIECE, Sender};
use quorun_warden::protocol::machine::{
    FileAction, FileCall, Input, Launch, ProcessLimits, Program, USER,
};
use serde_json::{Map, Value, json};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::cells::{Variables, WaitingKernel, changed_variables};
use super::machine::{DISK_TIMEOUT, Machine, Snapshot, cause};
use super::printed::{Excess, Printed};
use super::process::{Process, Supervision, exited};
use super::ready::Waited;
use super::report::RunReport;
use crate::abilities::REFUSED_SOCKET;
use crate::attempt::deadline::Step;
use crate::attempt::input::{Interaction, window_size};
use crate::attempt::output_log::{OutputLog, Stream};
use crate::backends::types::MachineSize;
use crate::running::task::Task;

/// Variables that Quorun adds to those of an image, unless the session sets them.
const VARIABLES: [(&str, &str); 2] = [("PYTHONUNBUFFERED", "1"), ("MPLBACKEND", "Agg")];
/// Further ones on which the installations of released clients rely, in any image.
const INSTALLER_VARIABLES: [(&str, &str); 2] = [
    ("DEBIAN_FRONTEND", "noninteractive"),
    ("PIP_BREAK_SYSTEM_PACKAGES", "1"),
];

const NOT_READY_ADVICE: &str = ". This run has not started. Until the next restore, further runs do not wait: read /tmp/start-*.log, and repair the server or change `start` and `ready`";
const WITHOUT_VARIABLES: &str =
    "the run was ended before it could save its variables; its files are saved";

/// A run with its place in the session.
#[derive(Clone, Copy, Debug)]
pub struct Work<'a> {
    /// Its job. Processes get the variables of the task's language as they are.
    pub task: &'a Task,
    /// What it does.
    pub spec: &'a RunSpec,
    /// Settings of the session.
    pub settings: &'a SessionSettings,
    /// Their version.
    pub version: u64,
    /// Its number.
    pub number: u32,
    /// True if the session's checkpoint can have writes of an earlier attempt.
    pub is_partly_saved: bool,
}

/// End of a run.
#[derive(Debug)]
pub struct RunOutcome {
    /// Result of its job.
    pub result: JobResult,
    /// What else clients learn of it.
    pub report: RunReport,
    /// State after it, or the reason why that is lost.
    pub checkpoint: Result<Checkpoint, String>,
}

struct Run<'a> {
    machine: &'a Machine,
    work: Work<'a>,
    supervision: Supervision<'a>,
    /// Further input and new sizes of the terminal, if the run is interactive.
    typing: Option<(mpsc::Receiver<Bytes>, watch::Receiver<Terminal>)>,
    report: RunReport,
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
    /// Carries out a run.
    ///
    /// # Errors
    /// Returns an error if the machine has broken, or was stopped under a run that a client waits for.
    /// The ledger then decides whether another machine repeats the run.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        work: Work<'a>,
        (log, interaction): (OutputLog, Option<Interaction>),
        cancel: &'a CancellationToken,
    ) -> BoxFuture<'a, io::Result<RunOutcome>> {
        Box::pin(async move {
            if self.has_stopped().await {
                return Err(io::Error::other("the session's machine was being stopped"));
            }
            let limits = work.task.spec.limits;
            let (signals, typing) = interaction
                .map(|all| (all.signals, (all.stdin, all.sizes)))
                .unzip();
            let is_awaited = work.spec.mode() == Mode::Foreground;
            let excess = if work.spec.truncates_output {
                Excess::Truncate
            } else if is_awaited {
                Excess::Kill
            } else {
                Excess::Keep(&self.output_room)
            };
            let mut run = Run {
                machine: self,
                work,
                supervision: Supervision {
                    limits,
                    millicpus: work.settings.limits.given_millicpus(),
                    printed: Printed::new(log, limits.output_kb, excess),
                    signals,
                    cancel,
                },
                typing: typing.filter(|_| work.spec.input() != action::Input::Closed),
                report: RunReport::default(),
            };
            let executed = run.execute().await;
            let has_stopped = self.has_stopped().await;
            let saved = match executed {
                Ok(_) if has_stopped => Err(io::Error::other("the session's machine was stopped")),
                Ok(outcome) => match self.snapshot().await {
                    Err(error) if self.container.connection.has_ended() => Err(error),
                    Err(error) => Ok((outcome, Err(error.to_string()))),
                    Ok(snapshot) => Ok((outcome, Ok(run.report_omission(snapshot)))),
                },
                Err(error) => Err(error),
            };
            let ended = self.state().ended.clone();
            let (outcome, checkpoint) = match (saved, ended) {
                (Ok(saved), _) => saved,
                (Err(_), Some(reason)) if is_awaited && reason == Self::NODE_LEAVES => {
                    return Err(io::Error::other(reason));
                }
                (Err(_), Some(reason)) => {
                    let outcome = Outcome::without_run(Verdict::Cancelled, &reason);
                    let last = self.saved_at_stop();
                    if last.is_some() && matches!(work.spec.action, Action::Code(_)) {
                        run.report.not_saved = Some(WITHOUT_VARIABLES.to_owned());
                    }
                    (outcome, last.ok_or(reason))
                }
                (Err(error), None) => return Err(cause(error, &self.container.closing)),
            };
            let (output, gaps) = run.supervision.printed.finish(&work.task.files).await;
            run.report.gaps = (gaps != [0; 2]).then_some(gaps);
            Ok(RunOutcome {
                result: JobResult { outcome, output },
                report: run.report,
                checkpoint,
            })
        })
    }

    /// Reason for the [end](Self::end) of a machine after which runs that clients wait for are given back.
    pub const NODE_LEAVES: &str = "the session's node is drained or stops, or is sick";

    /// Returns whether its processes were told to end. If so, waits until it has ended.
    pub async fn has_stopped(&self) -> bool {
        if !self.state().is_stopping {
            return false;
        }
        let _step = Step::begin(3 * DISK_TIMEOUT);
        self.ended().cancelled().await;
        true
    }
}

impl Run<'_> {
    async fn execute(&mut self) -> io::Result<Outcome> {
        let machine = self.machine;
        let Work {
            spec,
            settings,
            number,
            ..
        } = self.work;
        machine.configure(self.work.version, settings).await?;
        // A daemon that this run starts would count as a process of the entrypoint.
        machine.observe_entrypoint().await;
        let notice = {
            let mut state = machine.state();
            state.last_run = state.last_run.max(Some(number));
            let was_under_way = self.work.task.attempt > 1;
            let notice = state.notice.as_ref();
            notice
                .filter(|notice| !notice.is_shown || was_under_way)
                .cloned()
        };
        for call in &spec.calls {
            let outcome = self.call(call).await?;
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
            if number == 0 {
                return Ok(outcome);
            }
        }
        if matches!(spec.action, Action::Files | Action::Wake) {
            // The creation of a session shows that it has its user and a shell.
            let has_own =
                settings.image.is_some() || settings.user.is_some() || settings.cwd.is_some();
            return match number == 0 && has_own {
                true => self.command(&Command::shell(":")).await,
                false => Ok(exited(0)),
            };
        }
        if !matches!(spec.action, Action::Reset(_))
            && let Some(failure) = self.wait_until_ready().await?
        {
            return Ok(failure);
        }
        let outcome = self.act().await?;
        if let Some(notice) = notice {
            let own_run = self.work.is_partly_saved.then_some(number);
            let of_kernel = self.report.restored.take();
            let is_repeated = machine.state().entrypoint.is_repeated();
            self.report.restored =
                Some(notice.render(of_kernel, machine.image(), own_run, is_repeated));
            // Nobody may read the results of the other runs.
            let is_answer = number > 0
                && spec.mode() != Mode::Background
                && !matches!(spec.action, Action::Reset(_))
                && !self.supervision.cancel.is_cancelled();
            let mut state = machine.state();
            if is_answer
                && !state.is_stopping
                && let Some(notice) = &mut state.notice
            {
                notice.is_shown = true;
            }
        }
        Ok(outcome)
    }

    /// Names what a checkpoint lacks, and returns it. The ledger would take the machine from a run that
    /// ends without one.
    fn report_omission(&mut self, snapshot: Snapshot) -> Checkpoint {
        // An upload with `not_saved` fails, which the long paths of a program must not cause.
        let is_program = matches!(self.work.spec.action, Action::Command(_) | Action::Code(_));
        if let Some(omission) = snapshot.omission
            && (is_program || snapshot.is_postponed)
        {
            self.report.not_saved = Some(match &self.report.not_saved {
                Some(of_variables) if !snapshot.is_postponed => {
                    format!("{of_variables}; {omission}")
                }
                _ => omission,
            });
        }
        snapshot.checkpoint
    }

    /// Waits for the session's servers. Returns the outcome of the run if it cannot begin.
    async fn wait_until_ready(&mut self) -> io::Result<Option<Outcome>> {
        let cancel = self.supervision.cancel;
        let waited = cancel.run_until_cancelled(self.machine.ready_for_run());
        let reason = match waited.await.transpose()? {
            None => return Ok(Some(Outcome::without_run(Verdict::Cancelled, "cancelled"))),
            Some(Waited::Ready) => return Ok(None),
            Some(Waited::NotReady(reason)) => reason,
        };

        // A session whose creation fails is removed.
        let advice = if self.work.number == 0 {
            ""
        } else {
            NOT_READY_ADVICE
        };
        let message = format!("the session is not ready: {reason}{advice}");
        self.report.not_ready = true;
        Ok(Some(self.refused(&message)))
    }

    /// Runs the command or the code.
    async fn act(&mut self) -> io::Result<Outcome> {
        let machine = self.machine;
        let millicpus = self.work.settings.limits.given_millicpus();
        let size = MachineSize::of(&self.work.task.spec.limits, millicpus);
        if let Err(error) = machine.resize(size).await {
            return Ok(self.refused(&error.to_string()));
        }
        let refused = machine.state().refused_connections;
        let refused_sockets = machine.state().refused_sockets;
        let mut outcome = match &self.work.spec.action {
            Action::Command(command) => self.command(command).await?,
            Action::Code(code) => self.in_kernel(&code.context, Some(code)).await?,
            Action::Reset(context) => self.in_kernel(context, None).await?,
            Action::Files | Action::Wake => exited(0),
        };
        if outcome.verdict != Verdict::Accepted && machine.state().refused_sockets > refused_sockets
        {
            outcome
                .message
                .get_or_insert_with(|| REFUSED_SOCKET.to_owned());
        }
        if outcome.verdict != Verdict::Accepted && machine.state().refused_connections > refused {
            let hint =
                "a program may have tried to reach another host, but the session has no `network`";
            outcome.message.get_or_insert_with(|| hint.to_owned());
        }
        Ok(outcome)
    }

    async fn text(&self, content: &Content) -> io::Result<String> {
        let bytes = self.work.task.files.read(content).await;
        String::from_utf8(bytes.map_err(io::Error::other)?.into()).map_err(io::Error::other)
    }

    /// Describes a process with the settings of the session.
    fn launch(&self, program: Program) -> Launch {
        let Work {
            task,
            spec,
            settings,
            ..
        } = self.work;
        let limits = &task.spec.limits;
        let user = settings.user.as_deref().unwrap_or(USER);
        // Code, builds and the sandboxes of other APIs have no counterpart in `docker run`.
        let adds_variables = settings.has_variables_of(&spec.provider)
            || matches!(program, Program::Kernel)
            || settings.is_build
            || settings.data.is_some();
        let processors = settings.limits.processors().to_string();
        let mut added: Vec<(&str, &str)> = Vec::new();
        if adds_variables || !settings.image_permissions {
            added.extend(INSTALLER_VARIABLES);
        }
        if adds_variables {
            added.extend(VARIABLES);
            // `os.cpu_count` ignores the affinity.
            added.push(("PYTHON_CPU_COUNT", &processors));
        }
        Launch {
            cwd: settings.cwd.clone().unwrap_or_default(),
            env: added
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .chain(self.machine.state().proxy_variables.clone())
                .chain(task.language.env.clone())
                .chain(settings.env.clone())
                .collect(),
            limits: ProcessLimits {
                open_files: Some(limits.open_files.into()),
                file_bytes: limits.file_kb.map(|size| size << 10),
                stack_bytes: Some(limits.stack_kb << 10),
            },
            adds_variables,
            state_owner: settings.image_permissions.then(|| user.to_owned()),
            ..Launch::new(program, user)
        }
    }

    async fn start(&self, launch: Launch) -> io::Result<Result<Process, String>> {
        let started = Process::start(&self.machine.container.connection, launch).await?;
        Ok(started.inspect(|process| self.machine.state().entrypoint.note_leader(process.pid)))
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
        let shell = self.launch(Program::Shell(String::new()));
        self.machine.readiness.begin(self.work.settings, shell);

        let start = &self.work.settings.start;
        let entrypoint = self.machine.state().entrypoint.position(start);
        for (n, command) in start.iter().enumerate() {
            let is_entrypoint = entrypoint == Some(n);
            if is_entrypoint && !self.machine.state().entrypoint.begin() {
                continue;
            }

            // The log may be another user's, from an environment. With `fs.protected_regular`, root
            // can remove it, but not overwrite it. A link there must not be followed.
            let log = format!("\"${{TMPDIR:-/tmp}}/start-{n}.log\"");
            let command = format!(
                "[ -O {log} ] && [ ! -L {log} ] || {{ rm -f {log}; set -C; }}; exec < /dev/null > {log} 2>&1; set +C; {command}"
            );
            let started = self.start(self.launch(Program::Shell(command))).await?;
            let Ok(process) =
                started.map_err(|reason| refusals.push(format!("start[{n}]: {reason}")))
            else {
                continue;
            };
            if is_entrypoint {
                self.machine.state().entrypoint.watch(process);
                continue;
            }
            tokio::spawn(async move {
                let mut process = process;
                while process.output.bytes().await.is_some() {}
            });
        }
        Ok(())
    }

    async fn call(&mut self, call: &action::FileCall) -> io::Result<Outcome> {
        let Work { spec, settings, .. } = self.work;
        let user = spec.user.as_ref().or(settings.user.as_ref());
        let program = Program::File(FileCall {
            path: call.path.clone(),
            action: for_warden(call.action.clone()),
        });
        let launch = Launch::new(program, user.map_or(USER, String::as_str));
        let mut process = match self.start(launch).await? {
            Ok(process) => process,
            Err(reason) => return Ok(self.refused(&reason)),
        };
        let limits = self.supervision.limits;
        let most = DISK_TIMEOUT.as_millis() as u64;
        self.supervision.limits = Limits {
            cpu_ms: most,
            wall_ms: most,
            ..limits
        };
        let content = vec![call.content.clone()];
        let (outcome, _) = self
            .follow(&mut process, content, Input::Data, None)
            .await?;
        self.supervision.limits = limits;
        self.report.errno = outcome.exit_code.filter(|code| *code != 0);
        Ok(outcome)
    }

    async fn command(&mut self, command: &Command) -> io::Result<Outcome> {
        let Work { task, spec, .. } = self.work;
        let program = match &command.program {
            action::Program::Shell(text) => Program::Shell(self.text(text).await?),
            action::Program::Argv(words) => {
                let words = self.text(words).await?;
                if words == DESCRIBE_IMAGE {
                    let json = self.machine.image_configuration().await?;
                    self.supervision.printed.push(Stream::Stdout, &json);
                    return Ok(exited(0));
                }
                Program::Argv(words.split('\0').map(str::to_owned).collect())
            }
        };
        let mut launch = self.launch(program);
        launch.follows_cells = spec.user.as_ref().is_none_or(|user| *user == launch.user);
        launch.user = spec.user.clone().unwrap_or(launch.user);
        if let Some(cwd) = spec.cwd.as_ref().filter(|cwd| *cwd != ".") {
            let cwd = std::path::Path::new(&launch.cwd).join(cwd);
            launch.cwd = cwd.display().to_string();
        }
        launch.own_env = spec.env.clone().into_iter().collect();
        launch.has_input = command.input != action::Input::Closed || command.stdin.size() > 0;
        if let action::Input::Terminal(size) = command.input {
            launch.terminal = Some(window_size(size));
        }
        let mut process = match self.start(launch).await? {
            Ok(process) => process,
            Err(reason) => return Ok(self.refused(&reason)),
        };
        self.report.pid = Some(process.pid);
        let pids = &self.machine.pids;
        pids.send_modify(|pids| pids.extend([(task.job, process.pid)]));
        let _listed = Listed(self.machine, task.job);
        let typing = self.typing.take();
        let stdin = vec![command.stdin.clone()];
        let (outcome, _) = self
            .follow(&mut process, stdin, Input::Data, typing)
            .await?;
        Ok(outcome)
    }

    /// Has the kernel run code. Without code, it removes the variables of the context.
    async fn in_kernel(&mut self, context: &Context, code: Option<&Code>) -> io::Result<Outcome> {
        let machine = self.machine;
        let Work { spec, number, .. } = self.work;
        let source = match code {
            Some(code) => Some(self.text(&code.source).await?),
            None => None,
        };
        let stdin = code.map(|code| code.stdin.clone()).unwrap_or_default();
        let launch = self.launch(Program::Kernel);
        let limits = launch.limits;
        let mut place = machine.kernel.lock().await;
        let waiting = match place.take().filter(|kernel| kernel.limits == limits) {
            Some(kernel) => kernel.wake().await,
            None => None,
        };
        let session_env = Variables::from_iter(launch.env.clone());
        let (mut kernel, printed, first_env) = match waiting {
            Some(waiting) => waiting,
            None => match self.start(launch).await? {
                Ok(kernel) => (kernel, Vec::new(), session_env.clone()),
                Err(reason) => return Ok(self.refused(&reason)),
            },
        };
        for (stream, bytes) in printed {
            self.supervision.printed.push(stream.into(), &bytes);
        }

        let mut env = changed_variables(&first_env, session_env);
        env.extend(spec.env.clone());
        let request = json!({
            "language": context.language, "context": context.key(), "reset": code.is_none(),
            "code": source, "run": number, "cwd": spec.cwd.as_deref().unwrap_or("."),
            "initial_cwd": code.is_some_and(|code| code.is_initial_cwd), "env": env,
            "stdin": stdin.size(),
        });
        let input = vec![format!("{request}\n").into(), stdin];
        let (mut outcome, report) = self
            .follow(&mut kernel, input, Input::Control, None)
            .await?;
        let is_unstarted = match &report {
            Some(report) => report.contains_key("unstarted"),
            None => {
                !kernel.has_begun_code
                    && outcome.cause() == Some(Party::Program.failed(Reason::ExitCode))
            }
        };
        if is_unstarted {
            let needs = Feature::needs_of_cells(context.language.as_deref().unwrap_or_default());
            let message = format!(
                "the interpreter has not reached the code, and stderr says why; cells need {needs}"
            );
            outcome.fail(Party::Cluster.failed(Reason::NotStarted), message);
        }

        let Some(report) = report else {
            self.report.not_saved = Some(WITHOUT_VARIABLES.to_owned());
            return Ok(outcome);
        };
        machine.state().inexact = report.get("unsaved") == Some(&Value::Bool(true));
        // Code can write anything to the kernel's socket.
        self.report = match serde_json::from_value(report.into()) {
            Ok(report) => RunReport {
                pid: None,
                errno: None,
                ..report
            },
            Err(error) => RunReport {
                not_saved: Some(format!(
                    "its results cannot be read: {:.200}",
                    error.to_string()
                )),
                ..RunReport::default()
            },
        };
        *place = Some(WaitingKernel::new(kernel, limits, first_env));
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
        let input = Arc::clone(&process.input);
        let files = &self.work.task.files;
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
        let before = process.used;
        let ended = tokio::select! {
            ended = process.follow(&mut self.supervision) => ended,
            failed = feeding => failed,
        };
        if process.used.refused_sockets > before.refused_sockets {
            self.machine.state().refused_sockets += 1;
        }
        if process.used.unreached > before.unreached && self.work.settings.network.is_empty() {
            self.machine.state().refused_connections += 1;
        }
        ended
    }
}

fn for_warden(action: action::FileAction) -> FileAction {
    match action {
        action::FileAction::Write { mode, attributes } => FileAction::Write { mode, attributes },
        action::FileAction::Replace => FileAction::Replace,
        action::FileAction::MakeFolder => FileAction::MakeFolder,
        action::FileAction::Link(target) => FileAction::Link(target),
        action::FileAction::Move(to) => FileAction::Move(to),
        action::FileAction::Remove => FileAction::Remove,
        action::FileAction::Each(action) => FileAction::Each(Box::new(for_warden(*action))),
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
