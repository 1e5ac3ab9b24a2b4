//! Steps: what a client wants a run to do, and the job that this becomes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorun_api::attach::Terminal;
use quorun_api::submission::LimitsRequest;
use quorun_executor::kernel::{self, PARTS, REQUEST, RESULT, STATE, STDIN};
use quorun_executor::machines::protocol::{FileAction, FileCall, HOME, USER};
use quorun_executor::machines::{Request, content_name};
use quorun_executor::own_images;
use quorun_ledger::session::{RunId, SessionLimits, SessionSettings};
use quorun_ledger::{Commands, IdempotencyKey, JobSpec};
use serde_json::Value;

use super::checkpoint::Origin;
use super::{Error, Sessions, User, chains};
use crate::jobs;
use crate::submission::{self, Data, Draft, DraftFile, Invalid, limit};

/// Languages of sessions. The first one is the default.
pub const LANGUAGES: [&str; 4] = ["python", "javascript", "bash", "typescript"];
/// Label of all jobs of sessions.
pub(super) const LABEL: &str = "session";
/// Maximum length of a context's name, in bytes.
const MAX_CONTEXT: usize = 128;
/// Memory of a session that asks for none, in KiB, unless the node allows less.
const MEMORY_KB: u64 = 1 << 20;
/// Longest time that a command can ask for, in milliseconds. It is that of one in the background.
const LONGEST_MS: u64 = 365 * 24 * 3_600_000;

/// Work that a run does in its session.
#[derive(Clone, Default)]
pub struct Step {
    /// Code to run. Without it and a command, only the files change.
    pub code: Option<String>,
    /// Language of the code, if it is not that of the session.
    pub language: Option<String>,
    /// Name of the code's variables, if they are not those that its language has otherwise.
    pub context: Option<String>,
    /// Removes these variables first.
    pub reset: bool,
    /// Command for the shell.
    pub command: Option<String>,
    /// Program and arguments, in place of a command.
    pub argv: Vec<String>,
    /// User of the command and of the files, if it is not that of the session.
    pub user: Option<String>,
    /// The command has no time limits unless it asks for them, and keeps more output.
    pub background: bool,
    /// Terminal of the command, which makes it interactive.
    pub terminal: Option<Terminal>,
    /// Name by which a client finds the command.
    pub tag: Option<String>,
    /// Calls that change files before the command or the code, each with its content.
    pub calls: Vec<(FileCall, Option<Data>)>,
    /// The run only gives the session a machine.
    pub wakes: bool,
    /// The run takes its turn among those with code.
    pub ordered: bool,
    /// Standard input.
    pub stdin: Option<String>,
    /// Accepts more input while it runs.
    pub interactive: bool,
    /// Folder in which the run begins, if it is not that of the session.
    pub cwd: Option<String>,
    /// True if `cwd` is the folder in which the context begins, and which its code can leave for good.
    pub is_initial_cwd: bool,
    /// Environment variables in addition to those of the session.
    pub env: BTreeMap<String, String>,
    /// Files to add first.
    pub files: Vec<DraftFile>,
    /// Paths to remove first.
    pub removed: Vec<String>,
    /// Limits that replace those of the session.
    pub limits: LimitsRequest,
    /// Checkpoint to begin with, if it is not that of the last run.
    pub from: Option<Origin>,
    /// Key by which the client repeats the request.
    pub key: Option<IdempotencyKey>,
    /// No other node repeats the run if its node dies after it was accepted.
    pub once: bool,
}

impl Step {
    /// Returns whether the run must follow the last one of its kind.
    pub(super) const fn is_ordered(&self) -> bool {
        self.ordered || self.code.is_some() || self.reset || self.from.is_some()
    }

    pub(super) const fn has_command(&self) -> bool {
        self.command.is_some() || !self.argv.is_empty()
    }

    pub(super) const fn is_empty(&self) -> bool {
        !(self.has_command() || self.code.is_some() || self.reset || self.wakes)
            && self.files.is_empty()
            && self.removed.is_empty()
            && self.calls.is_empty()
    }

    fn check(&self) -> Result<(), Invalid> {
        let context = self.context.as_ref().map_or(0, String::len);
        if context > MAX_CONTEXT {
            return Err(Invalid::too_long("context", context, MAX_CONTEXT, "bytes"));
        }
        if let Some(n) = self
            .files
            .iter()
            .position(|file| file.name.starts_with("__session__"))
        {
            let field = format!("files[{n}].name");
            return Err(Invalid::new(
                &field,
                format!("{field}: names that begin with __session__ are reserved"),
            ));
        }
        for (field, is_used) in [
            ("background", self.background),
            ("terminal", self.terminal.is_some()),
            ("interactive", self.interactive),
            ("user", self.user.is_some() && self.code.is_some()),
        ] {
            if is_used && !self.has_command() {
                return Err(Invalid::new(
                    field,
                    format!("{field} applies only to a command"),
                ));
            }
        }
        submission::variables(&self.env)
    }

    /// Returns the step as an older node can carry it out, if it can.
    fn for_older_nodes(&self) -> Option<Self> {
        let mut step = Self {
            background: false,
            ..self.clone()
        };
        let quoted = |word: &str| format!("'{}'", word.replace('\'', r"'\''"));
        let at_home = |path: &str| {
            let path = Path::new(HOME).join(path);
            Some(
                path.strip_prefix(HOME)
                    .or_else(|_| path.strip_prefix("/box"))
                    .ok()?
                    .display()
                    .to_string(),
            )
        };
        if !step.argv.is_empty() {
            step.command =
                Some(Vec::from_iter(step.argv.drain(..).map(|word| quoted(&word))).join(" "));
        }
        step.cwd = step
            .cwd
            .map(|cwd| at_home(&cwd).unwrap_or(cwd))
            .filter(|cwd| !cwd.is_empty());
        for (call, content) in std::mem::take(&mut step.calls) {
            let path = at_home(&call.path)?;
            match call.action {
                FileAction::Write { mode: None, .. } | FileAction::Replace => {
                    step.files.push(DraftFile::new(&path, content?));
                }
                FileAction::Remove => step.removed.push(path),
                FileAction::MakeFolder => {
                    step.command = Some(format!("mkdir -p -- {}", quoted(&path)));
                }
                FileAction::Move(to) => {
                    step.command = Some(format!(
                        r#"to={}; mkdir -p -- "$(dirname -- "$to")" && mv -T -- {} "$to""#,
                        quoted(&at_home(&to)?),
                        quoted(&path)
                    ));
                }
                _ => return None,
            }
        }
        (step.terminal.is_none() && step.user.as_ref().is_none_or(|user| user == USER))
            .then_some(step)
    }
}

impl Sessions {
    /// Returns the job that carries out a step, without its place in the session.
    pub(super) async fn job_of(
        &self,
        user: &User,
        id: RunId,
        settings: &SessionSettings,
        step: &Step,
        is_chain: bool,
    ) -> Result<JobSpec, Error> {
        step.check()?;
        self.check_account(user, settings, step.user.as_deref())?;
        let older = is_chain
            .then(|| step.for_older_nodes().ok_or(jobs::Error::OlderNodes))
            .transpose()?;
        let (in_background, step) = (step.background, older.as_ref().unwrap_or(step));
        let mut draft = self.draft(id, settings, step, is_chain)?;
        let (asked, most) = (draft.limits.clone(), self.most_limits());
        if step.code.is_none() {
            // The session's own times are for runs that a client waits for.
            let asked = if in_background { &step.limits } else { &asked };
            let usual = if in_background {
                LONGEST_MS
            } else {
                most.wall_ms
            };
            let wall_ms = limit(
                "wall_ms",
                asked.wall_ms,
                usual.max(asked.cpu_ms.unwrap_or(0)),
                1,
                LONGEST_MS,
            )?;
            (draft.limits.cpu_ms, draft.limits.wall_ms) = (
                Some(limit("cpu_ms", asked.cpu_ms, LONGEST_MS, 1, LONGEST_MS)?),
                Some(wall_ms),
            );
        } else {
            // They can be above what code may have.
            let own = |time: Option<u64>, most: u64| time.map(|time| time.min(most));
            draft.limits.cpu_ms = step.limits.cpu_ms.or(own(asked.cpu_ms, most.cpu_ms));
            draft.limits.wall_ms = step.limits.wall_ms.or(own(asked.wall_ms, most.wall_ms));
        }
        let times = draft
            .limits
            .cpu_ms
            .zip(draft.limits.wall_ms)
            .filter(|_| step.code.is_none());
        if let Some((cpu_ms, wall_ms)) = times {
            (draft.limits.cpu_ms, draft.limits.wall_ms) = (
                Some(cpu_ms.min(most.cpu_ms)),
                Some(wall_ms.min(most.wall_ms)),
            );
        }
        let mut spec = self
            .node
            .submissions
            .prepare(&user.principal, draft)
            .await?;
        if !is_chain {
            let limits = &mut spec.limits;
            (limits.cpu_ms, limits.wall_ms) = times.unwrap_or((limits.cpu_ms, limits.wall_ms));
            limits.memory_kb = asked
                .memory_kb
                .unwrap_or(MEMORY_KB.min(most.memory_kb).max(limits.memory_kb));
            limits.processes = asked.processes.map_or(most.processes, |_| limits.processes);
            limits.open_files = asked
                .open_files
                .map_or(most.open_files, |_| limits.open_files);
            limits.file_kb = asked.file_kb;
        }
        if step.once {
            spec.max_attempts = 1;
        }
        Ok(spec)
    }

    fn draft(
        &self,
        id: RunId,
        settings: &SessionSettings,
        step: &Step,
        is_chain: bool,
    ) -> Result<Draft, Error> {
        let language = step.language.as_ref().unwrap_or(&settings.language);
        if !LANGUAGES.contains(&language.as_str()) {
            return Err(Invalid::no_such("language", language, &LANGUAGES.join(", ")).into());
        }
        if is_chain && language == "typescript" && step.code.is_some() {
            return Err(jobs::Error::OlderNodes.into());
        }
        submission::variables(&settings.env)?;
        let interactive = step.interactive || step.terminal.is_some();
        let request = Request {
            language: language.clone(),
            context: format!("{language}/{}", step.context.as_deref().unwrap_or_default()),
            reset: step.reset,
            code: step.code.clone(),
            command: step.command.clone(),
            argv: step.argv.clone(),
            user: step.user.clone(),
            cwd: step.cwd.clone().unwrap_or_else(|| ".".to_owned()),
            initial_cwd: step.is_initial_cwd,
            env: settings
                .env
                .clone()
                .into_iter()
                .chain(step.env.clone())
                .collect(),
            replaced_env: Some(
                step.env
                    .keys()
                    .map(|name| (name.clone(), settings.env.get(name).cloned()))
                    .collect(),
            ),
            interactive,
            background: step.background,
            wakes: step.wakes,
            tag: step.tag.clone(),
            run: id.number,
            new: step.files.iter().map(|file| file.name.clone()).collect(),
            removed: step.removed.clone(),
            calls: step.calls.iter().map(|(call, _)| call.clone()).collect(),
            settings: if is_chain {
                chains::in_request(settings)
            } else {
                Value::Null
            },
        };
        // The client's files come first, so that errors have their numbers.
        let mut files = step.files.clone();
        files.push(DraftFile::spill(
            REQUEST,
            serde_json::to_vec(&request).unwrap_or_default(),
        ));
        files.extend(
            step.stdin
                .clone()
                .map(|stdin| DraftFile::spill(STDIN, stdin)),
        );
        files.extend(
            step.calls
                .iter()
                .enumerate()
                .filter_map(|(n, (_, content))| {
                    Some(DraftFile::new(content_name(n), content.clone()?))
                }),
        );
        let mut labels = vec![LABEL.to_owned(), format!("{LABEL}:{}", id.session)];
        labels.extend(settings.labels.iter().cloned());
        let (language, commands) = self.language_of(settings.image.as_deref(), is_chain)?;
        Ok(Draft {
            language,
            commands,
            files,
            entrypoint: Some(REQUEST.to_owned()),
            limits: combined(&settings.limits, &step.limits),
            outputs: vec![RESULT.to_owned(), STATE.to_owned(), format!("{PARTS}*")],
            interactive,
            terminal: step.terminal,
            retention_s: Some(settings.retention_ms / 1000),
            labels,
            network: settings.network.clone(),
            ..Draft::default()
        })
    }

    /// Returns the language of the jobs in an image, which decides on their nodes. If the image is that
    /// of the language, it also returns the command with which an older node starts the kernel.
    fn language_of(
        &self,
        image: Option<&str>,
        is_chain: bool,
    ) -> Result<(String, Option<Commands>), Error> {
        let standard = (LANGUAGES[0].to_owned(), None);
        let Some(image) = image else {
            return Ok(standard);
        };
        let languages = self.node.languages.current();
        let offered = || {
            languages
                .find(LANGUAGES[0])
                .into_iter()
                .chain(languages.all())
                .filter(|known| !known.disabled && languages.is_offered(known))
        };
        // The node of a run decides whether it has the image of an earlier version.
        let current = own_images::current(image);
        let exact = offered().find(|known| known.image == image);
        if let Some(known) =
            exact.or_else(|| offered().find(|known| own_images::current(&known.image) == current))
        {
            let run = ["python3", "-Bu", kernel::MAIN].map(str::to_owned).into();
            return Ok((
                known.language.name.clone(),
                Some(Commands { compile: None, run }),
            ));
        }
        let is_allowed = |image: &str| self.node.policy.allows_image(image);
        if is_allowed(image) || is_allowed(&current) {
            return if is_chain {
                Err(jobs::Error::OlderNodes.into())
            } else {
                Ok(standard)
            };
        }
        let images: BTreeSet<&str> = offered()
            .map(|known| known.image.as_str())
            .chain(self.node.policy.images.iter().map(String::as_str))
            .collect();
        let should = format!(
            "the image of a language, or one that the operator allows with --session-images: {}",
            Vec::from_iter(images).join(", ")
        );
        Err(Invalid::no_such("image", image, &should).into())
    }
}

/// Returns the limits that a request asks for as those of a session.
#[must_use]
pub const fn session_limits(asked: &LimitsRequest) -> SessionLimits {
    SessionLimits {
        cpu_ms: asked.cpu_ms,
        wall_ms: asked.wall_ms,
        memory_kb: asked.memory_kb,
        processes: asked.processes,
        output_kb: asked.output_kb,
        open_files: asked.open_files,
        file_kb: asked.file_kb,
        stack_kb: asked.stack_kb,
        disk_mb: asked.disk_mb,
    }
}

/// Returns the limits of a run: those that it asks for, and otherwise those of the session.
fn combined(own: &SessionLimits, asked: &LimitsRequest) -> LimitsRequest {
    LimitsRequest {
        cpu_ms: asked.cpu_ms.or(own.cpu_ms),
        wall_ms: asked.wall_ms.or(own.wall_ms),
        memory_kb: asked.memory_kb.or(own.memory_kb),
        processes: asked.processes.or(own.processes),
        output_kb: asked.output_kb.or(own.output_kb),
        open_files: asked.open_files.or(own.open_files),
        file_kb: asked.file_kb.or(own.file_kb),
        stack_kb: asked.stack_kb.or(own.stack_kb),
        disk_mb: asked.disk_mb,
    }
}
