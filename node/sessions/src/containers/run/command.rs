//! A run's command and its file calls. Each is a process of its own.

use std::io;
use std::path::Path;

use quorun_model::action::Command;
use quorun_model::job::Outcome;
use quorun_model::{JobId, action};
use quorun_sandbox::attempt::deadline::Step;
use quorun_sandbox::attempt::input::window_size;
use quorun_sandbox::attempt::output_log::Stream;
use quorun_sandbox::containers::DISK_TIMEOUT;
use quorun_warden::protocol::build::DESCRIBE_IMAGE;
use quorun_warden::protocol::container::{FileAction, FileCall, Launch, Program, USER};

use super::input::ProcessInput;
use super::{AssignedRun, Run};
use crate::containers::container::Container;
use crate::containers::process::Start;
use crate::containers::uploads::Upload;
use crate::containers::verdict::exited;

impl Run<'_> {
    pub(super) async fn run_command(&mut self, command: &Command) -> io::Result<Outcome> {
        let program = match &command.program {
            action::Program::Shell(text) => Program::Shell(self.read_text(text).await?),
            action::Program::Argv(words) => {
                let words = self.read_text(words).await?;
                if words == DESCRIBE_IMAGE {
                    return self.print_image_configuration().await;
                }
                Program::Argv(words.split('\0').map(str::to_owned).collect())
            }
        };

        let launch = self.describe_command(program, command);
        let mut process = match self.container.start_process(launch).await? {
            Start::Running(process) => process,
            Start::Refused(reason) => return Ok(self.refuse(&reason)),
        };
        self.report.pid = Some(process.pid);
        let _entry = PidEntry::add(self.container, self.assigned.task.job, process.pid);

        let input = ProcessInput::stdin(command.stdin.clone(), self.typing.take());
        Ok(self.feed_and_follow(&mut process, input).await?.outcome)
    }

    /// Answers the command with which a build asks for what only the container engine knows.
    async fn print_image_configuration(&mut self) -> io::Result<Outcome> {
        let json = self.container.image_configuration().await?;
        self.supervision.printed.push(Stream::Stdout, &json);
        Ok(exited(0))
    }

    /// Describes a process with the settings of the session, and over them those of the run.
    fn describe_command(&self, program: Program, command: &Command) -> Launch {
        let spec = self.assigned.spec;
        let mut launch = self.describe_launch(program);

        // The variables that cells have set must not reach another user.
        launch.follows_cells = spec.user.as_ref().is_none_or(|user| *user == launch.user);
        if let Some(user) = &spec.user {
            launch.user.clone_from(user);
        }
        if let Some(cwd) = &spec.cwd
            && cwd != "."
        {
            launch.cwd = Path::new(&launch.cwd).join(cwd).display().to_string();
        }
        launch.own_env = spec.env.clone().into_iter().collect();

        launch.has_input = command.input != action::Input::Closed || command.stdin.size() > 0;
        if let action::Input::Terminal(size) = command.input {
            launch.terminal = Some(window_size(size));
        }
        launch
    }

    /// Carries out a file call as the run's user. The exit code of its process is an `errno`.
    pub(super) async fn call_file(&mut self, call: &action::FileCall) -> io::Result<Outcome> {
        let AssignedRun { spec, settings, .. } = self.assigned;
        let user = spec.user.as_ref().or(settings.user.as_ref());
        let program = Program::File(FileCall {
            path: call.path.clone(),
            action: convert_action(call.action.clone()),
        });
        let launch = Launch::new(program, user.map_or(USER, String::as_str));
        let mut process = match self.container.start_process(launch).await? {
            Start::Running(process) => process,
            Start::Refused(reason) => return Ok(self.refuse(&reason)),
        };

        let mut cutting = None;
        if self.assigned.may_share_uploads {
            cutting = Upload::begin_cutting(&self.assigned.task.files, call);
        }

        // The run's time limits are for its program.
        let run_limits = self.supervision.limits;
        let timeout_ms = DISK_TIMEOUT.as_millis() as u64;
        self.supervision.limits.cpu_ms = timeout_ms;
        self.supervision.limits.wall_ms = timeout_ms;
        let input = ProcessInput::stdin(call.content.clone(), None);
        let outcome = self.feed_and_follow(&mut process, input).await?.outcome;
        self.supervision.limits = run_limits;

        self.report.errno = outcome.exit_code.filter(|code| *code != 0);
        // Without its chunks, the checkpoint stores the content again.
        let _step = Step::begin(DISK_TIMEOUT);
        if let Some(cutting) = cutting
            && outcome.exit_code == Some(0)
            && let Ok(Ok(Ok(upload))) = tokio::time::timeout(DISK_TIMEOUT, cutting).await
        {
            self.uploads.push(upload);
        }
        Ok(outcome)
    }
}

/// Entry of a run among the container's [`pids`](Container::pids). Dropping it removes the entry.
struct PidEntry<'a> {
    container: &'a Container,
    job: JobId,
}

impl<'a> PidEntry<'a> {
    fn add(container: &'a Container, job: JobId, pid: i32) -> Self {
        container.pids.send_modify(|pids| {
            pids.insert(job, pid);
        });
        Self { container, job }
    }
}

impl Drop for PidEntry<'_> {
    fn drop(&mut self) {
        let pids = &self.container.pids;
        pids.send_if_modified(|pids| pids.remove(&self.job).is_some());
    }
}

fn convert_action(action: action::FileAction) -> FileAction {
    match action {
        action::FileAction::Write { mode, attributes } => FileAction::Write { mode, attributes },
        action::FileAction::Replace => FileAction::Replace,
        action::FileAction::MakeDirectory => FileAction::MakeDirectory,
        action::FileAction::Link(target) => FileAction::Link(target),
        action::FileAction::Move(to) => FileAction::Move(to),
        action::FileAction::Remove => FileAction::Remove,
        action::FileAction::Unpack => FileAction::Unpack,
        action::FileAction::Each(action) => FileAction::Each(Box::new(convert_action(*action))),
    }
}
