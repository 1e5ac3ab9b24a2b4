//! What a run does in its session. A handler builds these types, the ledger stores them, and the
//! session's container carries them out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Terminal;
use crate::codec::is_default;
use crate::content::Content;

/// Work of a run. The default does nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunSpec {
    /// Changes to files, which precede the action.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<FileCall>,
    /// The action.
    pub action: Action,
    /// User of the calls and of a command, if it is not that of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Directory in which the run begins, if it is not that of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cwd: Option<String>,
    /// Environment variables in addition to those of the session.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Rule for a further attempt after the loss of its container.
    #[serde(skip_serializing_if = "is_default")]
    pub repeat: Repeat,
    /// True if long output loses its middle, and does not end the run.
    #[serde(skip_serializing_if = "is_default")]
    pub truncates_output: bool,
    /// Source of the session's image. The accepting node fills it in.
    pub provider: Provider,
}

/// Action of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Only makes the calls about files.
    #[default]
    Files,
    /// Gives the session a container, which stays for a call that follows.
    Wake,
    /// Runs code in the kernel.
    Code(Code),
    /// Removes the variables of a context.
    Reset(Context),
    /// Starts a process, and follows it to its end.
    Command(Command),
}

/// Code for the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Code {
    /// Variables that it works with.
    pub context: Context,
    /// Its text.
    pub source: Content,
    /// Its standard input.
    #[serde(skip_serializing_if = "Content::is_nothing")]
    pub stdin: Content,
    /// True if the run's `cwd` is only where the context begins, so that code can leave it for good.
    #[serde(skip_serializing_if = "is_default")]
    pub is_initial_cwd: bool,
}

/// A set of variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Context {
    /// Language of its code. The accepting node replaces `None` with that of the session.
    pub language: Option<String>,
    /// Its name among those of the language; empty for the usual one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
}

impl Context {
    /// Returns the name by which the kernel knows it.
    #[must_use]
    pub fn key(&self) -> String {
        let language = self.language.as_deref().unwrap_or_default();
        format!("{language}/{}", self.name)
    }
}

/// A process to start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Command {
    /// What it runs.
    pub program: Program,
    /// Beginning of its standard input.
    #[serde(skip_serializing_if = "Content::is_nothing")]
    pub stdin: Content,
    /// Further input.
    #[serde(skip_serializing_if = "is_default")]
    pub input: Input,
    /// Whether a client waits for its end.
    #[serde(skip_serializing_if = "is_default")]
    pub mode: Mode,
    /// Name by which a client finds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
}

impl Command {
    /// Describes a command for the shell that a client waits for.
    pub fn shell(text: impl Into<Content>) -> Self {
        Self {
            program: Program::Shell(text.into()),
            ..Self::default()
        }
    }

    /// Describes a program with arguments that a client waits for. No word may have a null byte.
    #[must_use]
    pub fn argv(words: &[String]) -> Self {
        Self {
            program: Program::Argv(words.join("\0").into()),
            ..Self::default()
        }
    }
}

/// What a [`Command`] runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Program {
    /// A text for the shell.
    Shell(Content),
    /// A program and its arguments, with null bytes between them.
    Argv(Content),
}

impl Default for Program {
    fn default() -> Self {
        Self::Shell(Content::default())
    }
}

/// Input that a [`Command`] gets while it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Input {
    /// None.
    #[default]
    Closed,
    /// What clients send, through a pipe.
    Pipe,
    /// What clients type, in a terminal of this size.
    Terminal(Terminal),
}

/// Whether a client waits for the end of a [`Command`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// It does.
    #[default]
    Foreground,
    /// It does not. The command has no time limits but its own, and keeps more output.
    Background,
    /// The API does not say. The command runs as in the background, but its end is an answer.
    Unknown,
}

/// When a run whose container was lost gets another attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Repeat {
    /// Never.
    Never,
    /// If the session's checkpoint has none of its writes.
    #[default]
    IfUnsaved,
    /// Also on top of its own writes.
    Always,
}

/// The language whose nodes can host a session. It also has the default limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Provider {
    /// Name of the language.
    pub language: String,
    /// True if the session names an image, and that is the language's.
    #[serde(skip_serializing_if = "is_default")]
    pub is_named: bool,
}

/// A change to a path, which follows the permissions of the run's user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCall {
    /// The path. A relative one is below the home directory.
    pub path: String,
    /// The change.
    pub action: FileAction,
    /// Content of a file that is written.
    #[serde(default, skip_serializing_if = "Content::is_nothing")]
    pub content: Content,
}

impl FileCall {
    /// Describes a change that needs no content.
    pub fn new(path: impl Into<String>, action: FileAction) -> Self {
        Self {
            path: path.into(),
            action,
            content: Content::default(),
        }
    }
}

/// Change of a [`FileCall`]. Those that create something also create its parent directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileAction {
    /// Writes the content. It follows links, and an existing file keeps its owner.
    Write {
        /// Permissions, unless an existing file is to keep its own.
        mode: Option<u32>,
        /// Extended attributes in the namespace `user` that replace all others there.
        attributes: Option<Vec<(String, String)>>,
    },
    /// Like `Write`, but also writes a file that its owner has made read-only.
    Replace,
    /// Creates a directory. It is an error if the path exists.
    #[serde(rename = "make_folder")]
    MakeDirectory,
    /// Creates or replaces a symbolic link with this target.
    Link(String),
    /// Gives it this path.
    Move(String),
    /// Removes it with all that is in it, if it exists.
    Remove,
    /// Writes many files with this action. The content has the path and the bytes of each, and before
    /// each of these its size in four bytes, big-endian. The path of the call is not used.
    Each(Box<FileAction>),
    /// Unpacks the content, a tar archive, into this directory.
    Unpack,
}

impl From<Action> for RunSpec {
    fn from(action: Action) -> Self {
        Self {
            action,
            ..Self::default()
        }
    }
}

impl RunSpec {
    /// Returns its command, if that is its action.
    #[must_use]
    pub const fn command(&self) -> Option<&Command> {
        match &self.action {
            Action::Command(command) => Some(command),
            _ => None,
        }
    }

    /// Returns the language of its job, in a session with the language `usual`.
    #[must_use]
    pub fn language<'a>(&'a self, usual: &'a str) -> &'a str {
        match &self.action {
            Action::Code(Code { context, .. }) | Action::Reset(context) => {
                context.language.as_deref().unwrap_or(usual)
            }
            Action::Command(_) => "bash",
            Action::Files | Action::Wake => usual,
        }
    }

    /// Returns whether a client waits for its end.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.command().map(|own| own.mode).unwrap_or_default()
    }

    /// Returns the input that it gets while it runs.
    #[must_use]
    pub fn input(&self) -> Input {
        self.command().map(|own| own.input).unwrap_or_default()
    }

    /// Returns its code, or the [`Program`] of its command.
    #[must_use]
    pub const fn source(&self) -> Option<&Content> {
        match &self.action {
            Action::Code(Code { source, .. })
            | Action::Command(Command {
                program: Program::Shell(source) | Program::Argv(source),
                ..
            }) => Some(source),
            Action::Files | Action::Wake | Action::Reset(_) => None,
        }
    }

    /// Returns all its contents, those of the calls first.
    pub fn contents(&self) -> impl Iterator<Item = &Content> {
        let own = match &self.action {
            Action::Code(Code { source, stdin, .. })
            | Action::Command(Command {
                program: Program::Shell(source) | Program::Argv(source),
                stdin,
                ..
            }) => Some([source, stdin]),
            Action::Files | Action::Wake | Action::Reset(_) => None,
        };
        let written = self.calls.iter().map(|call| &call.content);
        written.chain(own.into_iter().flatten())
    }

    /// Like [`contents`](Self::contents), to change them.
    pub fn contents_mut(&mut self) -> impl Iterator<Item = &mut Content> {
        let own = match &mut self.action {
            Action::Code(Code { source, stdin, .. })
            | Action::Command(Command {
                program: Program::Shell(source) | Program::Argv(source),
                stdin,
                ..
            }) => Some([source, stdin]),
            Action::Files | Action::Wake | Action::Reset(_) => None,
        };
        let written = self.calls.iter_mut().map(|call| &mut call.content);
        written.chain(own.into_iter().flatten())
    }
}
