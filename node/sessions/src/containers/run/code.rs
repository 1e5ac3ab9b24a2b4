//! A run's code. The kernel runs it, saves its variables as files, and stays for the next code.

use std::io;

use quorun_languages::features::Feature;
use quorun_model::action::{Code, Context};
use quorun_model::job::{Outcome, Party, Reason};
use quorun_warden::protocol::container::Program;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::input::ProcessInput;
use super::{AssignedRun, Run};
use crate::containers::cells::{Kernel, Variables, WaitingKernel, changed_variables};
use crate::containers::loss::{Loss, LossKind};
use crate::containers::process::Start;
use crate::containers::report::{CodeError, Restored, RichResult};
use crate::containers::supervision::Followed;

/// The part of a run's report that comes from the kernel. Code can write anything to its socket.
#[derive(Default, Deserialize)]
#[serde(default)]
struct KernelReport {
    display: Vec<RichResult>,
    value: Option<usize>,
    error: Vec<CodeError>,
    restored: Option<Restored>,
    /// Reason why the variables are not saved.
    not_saved: Option<String>,
}

impl Run<'_> {
    /// Has the kernel run code. Without code, it removes the variables of the context.
    pub(super) async fn run_in_kernel(
        &mut self,
        context: &Context,
        code: Option<&Code>,
    ) -> io::Result<Outcome> {
        let container = self.container;
        let AssignedRun { spec, number, .. } = self.assigned;
        let source = match code {
            Some(code) => Some(self.read_text(&code.source).await?),
            None => None,
        };
        let stdin = code.map(|code| code.stdin.clone()).unwrap_or_default();
        let launch = self.describe_launch(Program::Kernel);
        let session_variables = Variables::from_iter(launch.env.clone());

        // A process keeps the limits of its start. For other ones, a new kernel loads the variables.
        let mut place = container.kernel.lock().await;
        let woken = match place.take() {
            Some(waiting) if waiting.limits == launch.limits => waiting.wake().await,
            _ => None,
        };
        let limits = launch.limits;
        let mut kernel = match woken {
            Some(kernel) => kernel,
            None => match container.start_process(launch).await? {
                Start::Running(process) => Kernel::new(process, session_variables.clone()),
                Start::Refused(reason) => return Ok(self.refuse(&reason)),
            },
        };
        for (stream, bytes) in std::mem::take(&mut kernel.backlog) {
            self.supervision.printed.push(stream.into(), &bytes);
        }

        let mut variables = changed_variables(&kernel.first_variables, session_variables);
        variables.extend(spec.env.clone());
        let request = json!({
            "language": context.language,
            "context": context.key(),
            "reset": code.is_none(),
            "code": source,
            "run": number,
            "cwd": spec.cwd.as_deref().unwrap_or("."),
            "initial_cwd": code.is_some_and(|code| code.is_initial_cwd),
            "env": variables,
            "stdin": stdin.size(),
        });
        let input = ProcessInput::for_kernel(&request, stdin);
        let mut followed = self.feed_and_follow(&mut kernel.process, input).await?;
        if has_failed_to_start(&kernel, &followed) {
            blame_interpreter(&mut followed.outcome, context);
        }

        match followed.report {
            Some(report) => {
                self.take_kernel_report(report);
                *place = Some(WaitingKernel::new(kernel, limits));
            }
            None => self.report.add_unsaved(Loss::of_ended_kernel()),
        }
        Ok(followed.outcome)
    }

    fn take_kernel_report(&mut self, report: Map<String, Value>) {
        self.container.state().inexact = report.get("unsaved") == Some(&Value::Bool(true));

        let of_kernel: KernelReport = match serde_json::from_value(report.into()) {
            Ok(report) => report,
            Err(error) => {
                let text = format!("its results cannot be read: {:.200}", error.to_string());
                let loss = LossKind::ResultsNotSaved.with_text(text);
                return self.report.add_unsaved(loss);
            }
        };
        self.report.results = of_kernel.display;
        self.report.value = of_kernel.value;
        self.report.errors = of_kernel.error;

        if let Some(restored) = &of_kernel.restored {
            let names = [&restored.lost[..], &restored.changed].concat();
            if !names.is_empty() {
                let loss = LossKind::VariablesChanged
                    .with_text(format!("variables: {}", names.join(", ")));
                self.report.losses.push(loss);
            }
        }
        self.report.restored = of_kernel.restored;
        if let Some(reason) = of_kernel.not_saved {
            let loss = LossKind::VariablesNotSaved.with_text(reason);
            self.report.add_unsaved(loss);
        }
    }
}

/// Returns whether the kernel, or the interpreter that it needs, has failed before any code.
fn has_failed_to_start(kernel: &Kernel, followed: &Followed) -> bool {
    if let Some(report) = &followed.report {
        return report.contains_key("unstarted");
    }
    let has_exited = followed.outcome.cause() == Some(Party::Program.failed(Reason::ExitCode));
    has_exited && !kernel.process.has_begun_code
}

fn blame_interpreter(outcome: &mut Outcome, context: &Context) {
    let needs = Feature::needs_of_cells(context.language.as_deref().unwrap_or_default());
    let message = format!(
        "the interpreter has not reached the code, and stderr says why; cells need {needs}"
    );
    outcome.fail(Party::Cluster.failed(Reason::NotStarted), message);
}
