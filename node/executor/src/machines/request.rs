//! The request of a run.

use std::collections::BTreeMap;

use quorun_warden::protocol::machine::FileCall;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Content of the file [`REQUEST`](crate::kernel::REQUEST), in JSON. Older nodes write and read it too.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Request {
    /// Language of the code.
    pub language: String,
    /// Name of the code's variables.
    pub context: String,
    /// Removes these variables first.
    pub reset: bool,
    /// Code to run.
    pub code: Option<String>,
    /// Command for the shell.
    pub command: Option<String>,
    /// Program and arguments, which take the place of the command.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
    /// User of the command and of the calls, if it is not that of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Folder in which the run begins; `.` for that of the session.
    pub cwd: String,
    /// True if the code can leave that folder for good.
    pub initial_cwd: bool,
    /// Environment variables of the session and of the run.
    pub env: BTreeMap<String, String>,
    /// The session's values of those that the run sets. An older node sets all with every run.
    pub replaced_env: Option<BTreeMap<String, Option<String>>>,
    /// True if the run accepts more input.
    pub interactive: bool,
    /// True if its output is no reason to end it.
    pub background: bool,
    /// True if a call to the machine follows the run, so that the machine must stay.
    pub wakes: bool,
    /// Name by which a client finds its process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// Number of the run.
    pub run: u32,
    /// Files of the job to write first.
    pub new: Vec<String>,
    /// Paths to remove then.
    pub removed: Vec<String>,
    /// Calls to make then. The content of each is the job's file with its [`content_name`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<FileCall>,
    /// Settings of a session without a record.
    pub settings: Value,
}

/// Returns the name of the file with the content for one of a request's calls.
#[must_use]
pub fn content_name(call: usize) -> String {
    format!("__session__/content/{call}")
}

impl Request {
    /// Returns the environment variables that apply only to this run.
    #[must_use]
    pub fn own_env(&self) -> Vec<(String, String)> {
        let is_own = |name: &String| {
            self.replaced_env
                .as_ref()
                .is_none_or(|own| own.contains_key(name))
        };
        self.env
            .clone()
            .into_iter()
            .filter(|(name, _)| is_own(name))
            .collect()
    }

    /// Returns those of the session.
    pub(super) fn session_env(&self) -> impl Iterator<Item = (String, String)> {
        self.env.iter().filter_map(|(name, value)| {
            let replaced = self.replaced_env.as_ref()?.get(name).cloned();
            Some((
                name.clone(),
                replaced.unwrap_or_else(|| Some(value.clone()))?,
            ))
        })
    }
}
