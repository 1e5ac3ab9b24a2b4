//! Runs as jobs with a request in a file.

use std::collections::BTreeMap;

use quorun_executor::kernel::{MAIN, REQUEST, RESULT};
use quorun_ledger::action::{
    Action, Code, Command, Context, FileAction, FileCall, Input, Mode, Program, Provider, RunSpec,
};
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Commands, Content, JobSpec, SourceFile};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::files::{self, Files};

/// File with the standard input.
const STDIN: &str = "__session__/stdin";

/// Content of the file [`REQUEST`], in JSON.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Request {
    language: String,
    /// The [key](Context::key) of the context.
    context: String,
    reset: bool,
    code: Option<String>,
    command: Option<String>,
    argv: Vec<String>,
    user: Option<String>,
    /// `.` for the folder of the session.
    cwd: String,
    initial_cwd: bool,
    /// Variables of the session and of the run.
    env: BTreeMap<String, String>,
    /// The session's values of those that the run sets. The second release does not tell them apart.
    replaced_env: Option<BTreeMap<String, Option<String>>>,
    background: bool,
    /// Tells [`Mode::Unknown`] from the background. Released versions ignore it.
    may_be_awaited: bool,
    wakes: bool,
    interactive: bool,
    tag: Option<String>,
    /// Files of the job to write, and paths to remove, before the calls.
    new: Vec<String>,
    removed: Vec<String>,
    /// The content of each is the job's file with its [`content_name`].
    calls: Vec<FileCall>,
}

fn content_name(call: usize) -> String {
    format!("__session__/content/{call}")
}

/// Gives the job of a run this form. Its code or its command must be inline.
pub(in crate::sessions) fn encode(spec: &mut JobSpec, settings: &SessionSettings) {
    let Some(mut run) = spec.run.take() else {
        return;
    };
    let text = |content: &Content| String::from_utf8_lossy(content.inline()).into_owned();
    let mut file = |name: String, content| spec.files.push(SourceFile { name, content });
    for (n, call) in run.calls.iter_mut().enumerate() {
        file(content_name(n), std::mem::take(&mut call.content));
    }
    let replaced = run.env.keys();
    let replaced = replaced.map(|name| (name.clone(), settings.env.get(name).cloned()));
    let mut request = Request {
        language: run.language(&settings.language).to_owned(),
        background: run.mode() != Mode::Foreground,
        may_be_awaited: run.mode() == Mode::Unknown,
        interactive: run.input() != Input::Closed,
        replaced_env: Some(replaced.collect()),
        env: settings.env.clone().into_iter().chain(run.env).collect(),
        cwd: run.cwd.unwrap_or_else(|| ".".to_owned()),
        user: run.user,
        calls: run.calls,
        ..Request::default()
    };
    match run.action {
        Action::Files => {}
        Action::Wake => request.wakes = true,
        Action::Reset(context) => {
            request.context = context.key();
            request.reset = true;
        }
        Action::Code(code) => {
            request.context = code.context.key();
            request.code = Some(text(&code.source));
            request.initial_cwd = code.is_initial_cwd;
            file(STDIN.to_owned(), code.stdin);
        }
        Action::Command(command) => {
            match &command.program {
                Program::Shell(line) => request.command = Some(text(line)),
                Program::Argv(words) => {
                    request.argv = text(words).split('\0').map(str::to_owned).collect();
                }
            }
            request.tag = command.tag;
            file(STDIN.to_owned(), command.stdin);
        }
    }
    let request = serde_json::to_vec(&request).unwrap_or_default();
    file(REQUEST.to_owned(), request.into());
    REQUEST.clone_into(&mut spec.entrypoint);
    spec.outputs = vec![RESULT.to_owned()];
    spec.language = run.provider.language;
    spec.commands = run.provider.is_named.then(|| {
        let run = ["python3", "-Bu", MAIN].map(str::to_owned).into();
        Box::new(Commands { compile: None, run })
    });
}

fn file_of(spec: &JobSpec, name: &str) -> Content {
    let file = spec.files.iter().find(|file| file.name == name);
    file.map(|file| file.content.clone()).unwrap_or_default()
}

/// Reads the request of a run. Returns `None` if it is damaged.
pub(super) async fn read<T: DeserializeOwned>(
    files: &Files,
    spec: &JobSpec,
) -> Result<Option<T>, files::Error> {
    let bytes = files.read(&file_of(spec, REQUEST)).await?;
    Ok(serde_json::from_slice(&bytes).ok())
}

/// Gives the job of a run its [`RunSpec`], unless it has one or its request is damaged.
pub(crate) async fn decode(files: &Files, spec: &mut JobSpec) -> Result<(), files::Error> {
    if spec.session.is_some()
        && spec.run.is_none()
        && let Some(request) = read(files, spec).await?
    {
        convert(request, spec);
    }
    Ok(())
}

fn convert(mut request: Request, spec: &mut JobSpec) {
    let written = request.new.iter().map(|name| FileCall {
        content: file_of(spec, name),
        ..FileCall::new(name, FileAction::Replace)
    });
    let removed = request.removed.iter();
    let removed = removed.map(|path| FileCall::new(path, FileAction::Remove));
    let others = request.calls.iter().enumerate().map(|(n, call)| FileCall {
        content: file_of(spec, &content_name(n)),
        ..call.clone()
    });
    if let Some(own) = &request.replaced_env {
        request.env.retain(|name, _| own.contains_key(name));
    }
    let run = RunSpec {
        calls: written.chain(removed).chain(others).collect(),
        action: action(&request, spec),
        user: request.user,
        cwd: Some(request.cwd).filter(|cwd| cwd != "."),
        env: request.env,
        provider: Provider {
            language: spec.language.clone(),
            is_named: spec.commands.is_some(),
        },
        ..RunSpec::default()
    };
    run.language(&request.language)
        .clone_into(&mut spec.language);
    spec.run = Some(Box::new(run));
}

fn action(request: &Request, spec: &JobSpec) -> Action {
    let name = request.context.split_once('/').unwrap_or_default().1;
    let context = Context {
        language: Some(request.language.clone()),
        name: name.to_owned(),
    };
    let stdin = file_of(spec, STDIN);
    let command = match (&request.command, &request.code) {
        _ if !request.argv.is_empty() => Command::argv(&request.argv),
        (Some(line), _) => Command::shell(line.clone()),
        (None, Some(source)) => {
            return Action::Code(Code {
                context,
                source: source.clone().into(),
                stdin,
                is_initial_cwd: request.initial_cwd,
            });
        }
        (None, None) if request.reset => return Action::Reset(context),
        (None, None) if request.wakes => return Action::Wake,
        (None, None) => return Action::Files,
    };
    Action::Command(Command {
        stdin,
        input: match spec.terminal {
            Some(size) => Input::Terminal(size),
            None if request.interactive => Input::Pipe,
            None => Input::Closed,
        },
        mode: match (request.background, request.may_be_awaited) {
            (false, _) => Mode::Foreground,
            (true, false) => Mode::Background,
            (true, true) => Mode::Unknown,
        },
        tag: request.tag.clone(),
        ..command
    })
}

#[cfg(test)]
mod tests {
    use quorun_ledger::Terminal;

    use super::*;

    #[test]
    fn every_action_survives_the_released_form() {
        let context = Context {
            language: Some("javascript".to_owned()),
            name: "a/b".to_owned(),
        };
        let size = Terminal {
            rows: 2,
            columns: 3,
        };
        let actions = [
            Action::Files,
            Action::Wake,
            Action::Reset(context.clone()),
            Action::Code(Code {
                context,
                source: "1".into(),
                stdin: "in".into(),
                is_initial_cwd: true,
            }),
            Action::Command(Command::shell("ls")),
            Action::Command(Command {
                input: Input::Terminal(size),
                mode: Mode::Unknown,
                tag: Some("tag".to_owned()),
                ..Command::argv(&["ls".to_owned(), String::new()])
            }),
        ];
        let settings = SessionSettings {
            language: "python".to_owned(),
            env: [("OF_SESSION".to_owned(), "1".to_owned())].into(),
            ..SessionSettings::default()
        };
        for action in actions {
            let run = RunSpec {
                calls: vec![FileCall {
                    content: "text".into(),
                    ..FileCall::new("a", FileAction::Replace)
                }],
                cwd: Some("/tmp".to_owned()),
                env: [("OWN".to_owned(), "2".to_owned())].into(),
                provider: Provider {
                    language: "data".to_owned(),
                    is_named: true,
                },
                ..RunSpec::from(action)
            };
            let mut spec = JobSpec {
                terminal: (run.input() != Input::Closed).then_some(size),
                run: Some(Box::new(run.clone())),
                ..JobSpec::default()
            };
            encode(&mut spec, &settings);
            assert_eq!((&*spec.language, &spec.run), ("data", &None));
            let request = serde_json::from_slice(file_of(&spec, REQUEST).inline()).unwrap();
            convert(request, &mut spec);
            assert_eq!(spec.language, run.language("python"));
            assert_eq!(spec.run, Some(Box::new(run)));
        }
    }
}
