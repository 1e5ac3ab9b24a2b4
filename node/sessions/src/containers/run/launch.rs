//! The start of a run's processes, with the user, directory and variables of their session.

use std::io;

use quorun_model::job::{Outcome, Party, Reason};
use quorun_sandbox::attempt::output_log::Stream;
use quorun_warden::protocol::container::{Launch, ProcessLimits, Program, USER};

use super::{AssignedRun, Run};
use crate::containers::process::{Process, Start};

/// Variables that Quorun adds to those of an image, unless the session sets them.
const VARIABLES: [(&str, &str); 2] = [("PYTHONUNBUFFERED", "1"), ("MPLBACKEND", "Agg")];
/// Variables with which `apt-get` and `pip` install packages without a question or a refusal.
const INSTALLER_VARIABLES: [(&str, &str); 2] = [
    ("DEBIAN_FRONTEND", "noninteractive"),
    ("PIP_BREAK_SYSTEM_PACKAGES", "1"),
];

impl Run<'_> {
    /// Describes a process with the settings of the session.
    pub(super) fn describe_launch(&self, program: Program) -> Launch {
        let AssignedRun {
            task,
            spec,
            settings,
            ..
        } = self.assigned;
        let limits = &task.spec.limits;
        let user = settings.user.as_deref().unwrap_or(USER);

        // Code, builds and the sandboxes of other APIs have no counterpart in `docker run`.
        let adds_variables = settings.has_variables_of(&spec.provider)
            || matches!(program, Program::Kernel)
            || settings.is_build
            || settings.data.is_some();
        let mut launch = Launch {
            cwd: settings.cwd.clone().unwrap_or_default(),
            env: self.list_variables(adds_variables),
            limits: ProcessLimits {
                open_files: Some(limits.open_files.into()),
                file_bytes: limits.file_kb.map(|size| size << 10),
                stack_bytes: Some(limits.stack_kb << 10),
            },
            adds_variables,
            ..Launch::new(program, user)
        };

        if settings.image_permissions {
            launch.state_owner = Some(user.to_owned());
        }
        launch
    }

    /// Returns the variables of a process. Later ones replace earlier ones.
    fn list_variables(&self, adds_variables: bool) -> Vec<(String, String)> {
        let AssignedRun { task, settings, .. } = self.assigned;
        let to_owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());

        let mut variables = Vec::new();
        if adds_variables || !settings.image_permissions {
            variables.extend(INSTALLER_VARIABLES.map(to_owned));
        }
        if adds_variables {
            variables.extend(VARIABLES.map(to_owned));
            // `os.cpu_count` ignores the affinity.
            let processors = settings.limits.processors().to_string();
            variables.push(("PYTHON_CPU_COUNT".to_owned(), processors));
        }

        variables.extend(self.container.state().proxy_variables.clone());
        variables.extend(task.language.env.clone());
        variables.extend(settings.env.clone());
        variables
    }

    /// Prints why the run cannot begin, and returns its outcome.
    pub(super) fn refuse(&mut self, reason: &str) -> Outcome {
        let line = format!("{reason}\n");
        self.supervision
            .printed
            .push(Stream::Stderr, line.as_bytes());
        Outcome {
            exit_code: Some(1),
            ..Outcome::failed(Party::Program.failed(Reason::NotStarted), reason)
        }
    }

    /// Starts the session's `start` commands, and adds to `refusals` why some cannot start.
    pub(super) async fn start_servers(&self, refusals: &mut Vec<String>) -> io::Result<()> {
        let container = self.container;
        let settings = self.assigned.settings;
        let shell = self.describe_launch(Program::Shell(String::new()));
        container.readiness.begin(settings, shell);

        let entrypoint = container.state().entrypoint.position(&settings.start);
        for (index, command) in settings.start.iter().enumerate() {
            let is_entrypoint = entrypoint == Some(index);
            if is_entrypoint && !container.state().entrypoint.begin() {
                continue;
            }

            let launch = self.describe_launch(Program::Shell(redirect_to_log(command, index)));
            match container.start_process(launch).await? {
                Start::Refused(reason) => refusals.push(format!("start[{index}]: {reason}")),
                Start::Running(process) if is_entrypoint => {
                    container.state().entrypoint.watch(*process);
                }
                Start::Running(process) => drop(tokio::spawn(keep_alive(process))),
            }
        }
        Ok(())
    }
}

/// Returns a command that writes its output to the log with this number.
fn redirect_to_log(command: &str, index: usize) -> String {
    // The log may be another user's, from an environment. With `fs.protected_regular`, root can remove
    // it, but not overwrite it. A link there must not be followed.
    let log = format!("\"${{TMPDIR:-/tmp}}/start-{index}.log\"");
    format!(
        "[ -O {log} ] && [ ! -L {log} ] || {{ rm -f {log}; set -C; }}; exec < /dev/null > {log} 2>&1; set +C; {command}"
    )
}

/// Holds a process until it ends, because dropping it would kill it.
async fn keep_alive(mut process: Box<Process>) {
    while process.output.bytes().await.is_some() {}
}
