//! Runs as jobs with a request in a file.

use std::collections::BTreeMap;

use quorun_engine::files::{self, Files};
use quorun_model::action::{
    Action, Code, Command, Context, FileAction, FileCall, Input, Mode, Provider, RunSpec,
};
use quorun_model::{Content, JobSpec};
use quorun_sandbox::kernel::REQUEST;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// File with the standard input.
const STDIN: &str = "__session__/stdin";

/// Content of the file [`REQUEST`], in JSON.
#[derive(Default, Deserialize)]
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
    /// `.` for the directory of the session.
    cwd: String,
    initial_cwd: bool,
    /// Variables of the session and of the run.
    env: BTreeMap<String, String>,
    /// The session's values of those that the run sets. The second release does not tell them apart.
    replaced_env: Option<BTreeMap<String, Option<String>>>,
    background: bool,
    /// Tells [`Mode::Unknown`] from the background.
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

fn file_of(spec: &JobSpec, name: &str) -> Content {
    let file = spec.files.iter().find(|file| file.name == name);
    file.map(|file| file.content.clone()).unwrap_or_default()
}

/// Reads the request of a run. Returns `None` if it is damaged.
pub(crate) async fn read<T: DeserializeOwned>(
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
    if let Some(replaced) = &request.replaced_env {
        request.env.retain(|name, _| replaced.contains_key(name));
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
    use quorun_model::{Commands, SourceFile, Terminal};
    use serde_json::json;

    use super::*;

    #[test]
    fn every_action_is_read_from_the_released_form() {
        let context = Context {
            language: Some("javascript".to_owned()),
            name: "a/b".to_owned(),
        };
        let size = Terminal {
            rows: 2,
            columns: 3,
        };
        let code = Code {
            context: context.clone(),
            source: "1".into(),
            stdin: "in".into(),
            is_initial_cwd: true,
        };
        let shell = Command {
            stdin: "in".into(),
            ..Command::shell("ls")
        };
        let argv = Command {
            stdin: "in".into(),
            input: Input::Terminal(size),
            mode: Mode::Unknown,
            tag: Some("tag".to_owned()),
            ..Command::argv(&["ls".to_owned(), String::new()])
        };
        let actions = [
            (Action::Files, json!({})),
            (Action::Wake, json!({ "wakes": true })),
            (Action::Reset(context), json!({ "reset": true })),
            (
                Action::Code(code),
                json!({ "code": "1", "initial_cwd": true }),
            ),
            (Action::Command(shell), json!({ "command": "ls" })),
            (
                Action::Command(argv),
                json!({ "argv": ["ls", ""], "tag": "tag", "background": true, "may_be_awaited": true }),
            ),
        ];
        for (action, mut request) in actions {
            let call = FileCall::new("a", FileAction::Replace);
            request["language"] = json!("javascript");
            request["context"] = json!("javascript/a/b");
            request["cwd"] = json!("/tmp");
            request["env"] = json!({ "OF_SESSION": "1", "OWN": "2" });
            request["replaced_env"] = json!({ "OWN": null });
            request["calls"] = json!([call]);
            let expected = RunSpec {
                calls: vec![FileCall {
                    content: "text".into(),
                    ..call
                }],
                cwd: Some("/tmp".to_owned()),
                env: [("OWN".to_owned(), "2".to_owned())].into(),
                provider: Provider {
                    language: "data".to_owned(),
                    is_named: true,
                },
                ..RunSpec::from(action)
            };
            let file = |name: &str, content: &'static str| SourceFile {
                name: name.to_owned(),
                content: content.into(),
                executable: false,
            };
            let mut spec = JobSpec {
                language: "data".to_owned(),
                files: vec![
                    file("__session__/content/0", "text"),
                    file("__session__/stdin", "in"),
                ],
                commands: Some(Box::new(Commands {
                    compile: None,
                    run: Vec::new(),
                })),
                terminal: (expected.input() != Input::Closed).then_some(size),
                ..JobSpec::default()
            };

            convert(
                serde_json::from_str(&request.to_string()).unwrap(),
                &mut spec,
            );
            assert_eq!(spec.language, expected.language("javascript"));
            assert_eq!(spec.run, Some(Box::new(expected)));
        }
    }
}
