//! A run in a container: its file calls, then its `command` or its `code`, then the checkpoint.
//!
//! The checkpoint is committed with the run's result. A run that a client cancels has ended in the
//! ledger before, so its writes are committed only with the session's next checkpoint.

mod code;
mod command;
mod input;
mod launch;

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorun_judge::Task;
use quorun_ledger::session::SessionSettings;
use quorun_model::action;
use quorun_model::action::{Action, Command, Mode, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::job::{JobResult, Outcome, Verdict};
use quorun_sandbox::attempt::deadline::Step;
use quorun_sandbox::attempt::input::Interaction;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::attempt::sockets::REFUSED_SOCKET;
use quorun_sandbox::containers::{DISK_TIMEOUT, cause};
use quorun_sandbox::types::ContainerSize;
use tokio_util::sync::CancellationToken;

use self::input::Typing;
use super::container::Container;
use super::end_reason::EndReason;
use super::limits::NO_NETWORK;
use super::loss::Loss;
use super::notice::Notice;
use super::printed::{Excess, Printed};
use super::ready::Waited;
use super::report::RunReport;
use super::saving::{Omission, Snapshot};
use super::supervision::Supervision;
use super::uploads::Upload;
use super::verdict::exited;

const NOT_READY_ADVICE: &str = ". This run has not started. Until the next restore, further runs do not wait: read /tmp/start-*.log, and repair the server or change `start` and `ready`";

/// A run with its place in the session.
#[derive(Clone, Copy, Debug)]
pub struct AssignedRun<'a> {
    /// Its job. Processes get the variables of the task's language as they are.
    pub task: &'a Task,
    /// Its file calls, and its command or code.
    pub spec: &'a RunSpec,
    /// Settings of the session.
    pub settings: &'a SessionSettings,
    /// Their version.
    pub version: u64,
    /// Its number.
    pub number: u32,
    /// True if the session's checkpoint can have writes of an earlier attempt.
    pub is_partly_saved: bool,
    /// True if the ledger can have uploads as segments.
    pub may_share_uploads: bool,
}

/// End of a run.
#[derive(Debug)]
pub struct RunOutcome {
    /// Result of its job.
    pub result: JobResult,
    /// Further facts about it for clients.
    pub report: RunReport,
    /// State after it, or the reason why that is lost.
    pub checkpoint: Result<Checkpoint, String>,
}

/// The parts of a [`RunOutcome`] that depend on how the run has ended.
struct Conclusion {
    outcome: Outcome,
    checkpoint: Result<Checkpoint, String>,
}

struct Run<'a> {
    container: &'a Arc<Container>,
    assigned: AssignedRun<'a>,
    supervision: Supervision<'a>,
    /// Set if the run is interactive, until its command takes it.
    typing: Option<Typing>,
    report: RunReport,
    /// Large contents that its calls have written.
    uploads: Vec<Upload>,
    /// True if the kernel has found no way to another host while its process ran.
    has_missed_network: bool,
}

impl Container {
    /// Carries out a run.
    ///
    /// # Errors
    /// Returns an error if the container has broken, or was stopped under a run that a client waits for.
    /// The ledger then decides whether another container repeats the run.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        assigned: AssignedRun<'a>,
        (log, interaction): (OutputLog, Option<Interaction>),
        cancel: &'a CancellationToken,
    ) -> BoxFuture<'a, io::Result<RunOutcome>> {
        Box::pin(async move {
            if self.has_stopped().await {
                return Err(io::Error::other(
                    "the session's container was being stopped",
                ));
            }

            let mut run = Run::new(self, assigned, log, interaction, cancel);
            let Conclusion {
                outcome,
                checkpoint,
            } = match run.execute_and_save().await {
                Ok(conclusion) => conclusion,
                Err(error) => run.conclude_without_container(error)?,
            };

            let (output, gaps) = run.supervision.printed.finish(&assigned.task.files).await;
            if gaps != [0; 2] {
                run.report.gaps = Some(gaps);
            }
            Ok(RunOutcome {
                result: JobResult { outcome, output },
                report: run.report,
                checkpoint,
            })
        })
    }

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

impl<'a> Run<'a> {
    fn new(
        container: &'a Arc<Container>,
        assigned: AssignedRun<'a>,
        log: OutputLog,
        interaction: Option<Interaction>,
        cancel: &'a CancellationToken,
    ) -> Self {
        let limits = assigned.task.spec.limits;
        let excess = if assigned.spec.truncates_output {
            Excess::Truncate
        } else if assigned.spec.mode() == Mode::Foreground {
            Excess::Kill
        } else {
            Excess::Keep(&container.output_room)
        };

        let mut signals = None;
        let mut typing = None;
        if let Some(interaction) = interaction {
            signals = Some(interaction.signals);
            if assigned.spec.input() != action::Input::Closed {
                typing = Some(Typing {
                    stdin: interaction.stdin,
                    sizes: interaction.sizes,
                });
            }
        }

        Self {
            container,
            assigned,
            supervision: Supervision {
                limits,
                millicpus: assigned.settings.limits.given_millicpus(),
                printed: Printed::new(log, limits.output_kb, excess),
                signals,
                cancel,
            },
            typing,
            report: RunReport::default(),
            uploads: Vec::new(),
            has_missed_network: false,
        }
    }

    /// Does the work, and makes a checkpoint. An error means that the container has ended or broken.
    async fn execute_and_save(&mut self) -> io::Result<Conclusion> {
        let executed = self.execute().await;
        // The signal of an orderly stop has decided the outcome, so that does not count.
        let has_stopped = self.container.has_stopped().await;
        let outcome = executed?;
        if has_stopped {
            return Err(io::Error::other("the session's container was stopped"));
        }

        let uploads = std::mem::take(&mut self.uploads);
        let checkpoint = match self.container.snapshot(uploads).await {
            Ok(snapshot) => Ok(self.report_omission(snapshot)),
            Err(error) if self.container.handle.connection.has_ended() => return Err(error),
            // A limit of the disk, for example. Another attempt would fare no better.
            Err(error) => Err(error.to_string()),
        };
        Ok(Conclusion {
            outcome,
            checkpoint,
        })
    }

    /// Concludes a run whose container is gone. An error gives the run back to the ledger.
    fn conclude_without_container(&mut self, error: io::Error) -> io::Result<Conclusion> {
        let container = self.container;
        let spec = self.assigned.spec;
        let Some(reason) = container.state().ended.clone() else {
            // The node has not ended the container, so it has broken.
            return Err(cause(error, &container.handle.closing));
        };
        if spec.mode() == Mode::Foreground && reason == EndReason::NodeLeaves {
            return Err(io::Error::other(reason.to_string()));
        }

        let last_checkpoint = container.saved_at_stop();
        if last_checkpoint.is_some() && matches!(spec.action, Action::Code(_)) {
            self.report.replace_unsaved(Loss::of_ended_kernel());
        }

        let message = reason.to_string();
        Ok(Conclusion {
            outcome: Outcome::without_run(Verdict::Cancelled, &message),
            checkpoint: last_checkpoint.ok_or(message),
        })
    }

    async fn execute(&mut self) -> io::Result<Outcome> {
        let container = self.container;
        let AssignedRun {
            spec,
            settings,
            version,
            number,
            ..
        } = self.assigned;
        let is_creation = number == 0;

        container.configure(version, settings).await?;
        // A daemon that this run starts would count as a process of the entrypoint.
        container.observe_entrypoint().await;
        let notice = self.note_beginning();

        for call in &spec.calls {
            let outcome = self.call_file(call).await?;
            if outcome.verdict != Verdict::Accepted {
                return Ok(outcome);
            }
        }

        // The first run in a container starts the servers.
        let mut refusals = Vec::new();
        let started = container
            .started
            .get_or_try_init(|| self.start_servers(&mut refusals));
        started.await?;
        for refusal in refusals {
            let outcome = self.refuse(&refusal);
            // A later run goes on, because it must be able to mend the cause.
            if is_creation {
                return Ok(outcome);
            }
        }

        if matches!(spec.action, Action::Files | Action::Wake) {
            // The creation of a session shows that its user, its directory and a shell exist.
            let is_custom =
                settings.image.is_some() || settings.user.is_some() || settings.cwd.is_some();
            if is_creation && is_custom {
                return self.run_command(&Command::shell(":")).await;
            }
            return Ok(exited(0));
        }

        if !matches!(spec.action, Action::Reset(_))
            && let Some(failure) = self.wait_until_ready().await?
        {
            return Ok(failure);
        }

        let outcome = self.act().await?;
        if let Some(notice) = notice {
            self.report_restore(notice);
        }
        self.report_limits().await?;
        Ok(outcome)
    }

    async fn report_limits(&mut self) -> io::Result<()> {
        let forget = self.reaches_client();
        let limits = self.container.limits_reached(&self.assigned, forget);
        self.report.limits_reached = limits.await?;
        Ok(())
    }

    /// Returns whether a client gets the report. The results of other runs may never be read.
    fn reaches_client(&self) -> bool {
        let AssignedRun { spec, number, .. } = self.assigned;
        number > 0
            && spec.mode() != Mode::Background
            && !matches!(spec.action, Action::Reset(_))
            && !self.supervision.cancel.is_cancelled()
    }

    /// Counts the run among those that the next checkpoint includes. Returns the notice of the
    /// container's restore, if the run must report that.
    fn note_beginning(&self) -> Option<Notice> {
        let mut state = self.container.state();
        state.last_run = state.last_run.max(Some(self.assigned.number));

        let notice = state.notice.as_ref()?;
        let was_under_way = self.assigned.task.attempt > 1;
        if notice.is_shown && !was_under_way {
            return None;
        }
        Some(notice.clone())
    }

    /// Waits for the session's servers. Returns the outcome of the run if it cannot begin.
    async fn wait_until_ready(&mut self) -> io::Result<Option<Outcome>> {
        let cancel = self.supervision.cancel;
        let waited = cancel.run_until_cancelled(self.container.ready_for_run());
        let mut reason = match waited.await.transpose()? {
            None => return Ok(Some(Outcome::without_run(Verdict::Cancelled, "cancelled"))),
            Some(Waited::Ready) => return Ok(None),
            Some(Waited::NotReady(reason)) => reason,
        };

        // A session whose creation fails is removed, so only this message can name the cause.
        self.report_limits().await?;
        for limit in &self.report.limits_reached {
            reason = format!("{reason}; {}", limit.text);
        }
        let advice = if self.assigned.number == 0 {
            ""
        } else {
            NOT_READY_ADVICE
        };
        let message = format!("the session is not ready: {reason}{advice}");
        self.report.not_ready = true;
        Ok(Some(self.refuse(&message)))
    }

    /// Runs the command or the code.
    async fn act(&mut self) -> io::Result<Outcome> {
        let container = self.container;
        let size = ContainerSize::of(&self.assigned.task.spec.limits, self.supervision.millicpus);
        if let Err(error) = container.resize(size).await {
            return Ok(self.refuse(&error.to_string()));
        }

        let connections_before = container.state().refused_connections;
        let sockets_before = container.state().refused_sockets;
        let mut outcome = match &self.assigned.spec.action {
            Action::Command(command) => self.run_command(command).await?,
            Action::Code(code) => self.run_in_kernel(&code.context, Some(code)).await?,
            Action::Reset(context) => self.run_in_kernel(context, None).await?,
            Action::Files | Action::Wake => exited(0),
        };

        // The program's own error would not say that the sandbox has refused something.
        if outcome.verdict != Verdict::Accepted && outcome.message.is_none() {
            let state = container.state();
            if state.refused_sockets > sockets_before {
                outcome.message = Some(REFUSED_SOCKET.to_owned());
            } else if self.has_missed_network || state.refused_connections > connections_before {
                outcome.message = Some(NO_NETWORK.to_owned());
            }
        }
        Ok(outcome)
    }

    /// Adds the notice of a restore to the report. Once a client has got it, later runs leave it out.
    fn report_restore(&mut self, notice: Notice) {
        let container = self.container;
        let is_entrypoint_repeated = container.state().entrypoint.is_repeated();
        notice.add_to_report(
            &mut self.report,
            &self.assigned,
            container.image(),
            is_entrypoint_repeated,
        );

        let mut state = container.state();
        if self.reaches_client()
            && !state.is_stopping
            && let Some(notice) = &mut state.notice
        {
            notice.is_shown = true;
        }
    }

    /// Names what a checkpoint lacks, and returns it. The ledger would take the container from a run that
    /// ends without one.
    fn report_omission(&mut self, snapshot: Snapshot) -> Checkpoint {
        // An upload with `not_saved` fails, which the long paths of a program must not cause.
        let is_program = matches!(
            self.assigned.spec.action,
            Action::Command(_) | Action::Code(_)
        );
        match snapshot.omission {
            Some(Omission::AllChanges(loss)) => self.report.replace_unsaved(loss),
            Some(Omission::LongPaths(loss)) if is_program => self.report.add_unsaved(loss),
            Some(Omission::LongPaths(_)) | None => {}
        }
        snapshot.checkpoint
    }
}
