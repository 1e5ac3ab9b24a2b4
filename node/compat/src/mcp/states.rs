//! The tools that begin a session, copy it, and take it back to an earlier state.

use quorun_http::error::ApiError;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::Session;
use quorun_model::IdempotencyKey;
use quorun_model::action::{Action, RunSpec};
use quorun_sessions::{Error, RunPlan, Source};
use serde_json::{Value, json};

use super::results::text;

/// Number of runs that a model gets in a list, and of the characters that describe each.
const LISTED_RUNS: u32 = 30;
const SHOWN: usize = 100;

/// A call of one of these tools.
pub struct States<'a> {
    pub client: &'a SessionClient,
    pub key: Option<IdempotencyKey>,
}

impl States<'_> {
    pub async fn create(
        self,
        language: Option<String>,
        environment: Option<&str>,
    ) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = self.client;
        let mut settings = sessions.default_settings();
        settings.language = language.unwrap_or(settings.language);
        settings.network.clone_from(&sessions.policy().network);
        settings.labels = vec!["mcp".to_owned()];

        let first = RunPlan::default();
        let session = match environment {
            None => sessions.create(user, settings, first).await?,
            Some(name) => {
                let environments = sessions.environments();
                let point = environments.starting_point(&user.principal, name).await?;
                environments
                    .create_session(user, point, settings, first)
                    .await?
            }
        };
        Ok(created(&session))
    }

    pub async fn fork(self, id: &str, run: Option<u32>) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = self.client;
        Ok(created(
            &sessions.fork(user, id, run, self.key, &|_| {}).await?,
        ))
    }

    pub async fn rewind(self, id: &str, run: u32) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = self.client;
        sessions.rewind(user, id, run, self.key).await?;
        let done =
            format!("the files and variables are those after run {run}; processes have ended");
        Ok(text(&done, false))
    }

    /// Lists the last runs up to the one with this number.
    pub async fn list_runs(self, id: &str, until: Option<u32>) -> Result<Value, ApiError> {
        let SessionClient { sessions, user, .. } = self.client;
        let session = sessions.get(&user.principal, id).await?;
        let last = until.unwrap_or(u32::MAX).min(session.last_run);
        let first = last.saturating_sub(LISTED_RUNS - 1);

        let mut lines = Vec::new();
        if first > 0 {
            lines.push(format!("[for earlier runs, set run to {}]", first - 1));
        }
        for number in first..=last {
            let work = match sessions.run_of(&session, "run", number).await {
                Ok(_) if number == 0 => "the start of the session".to_owned(),
                Ok(run) => describe(&sessions.source(run).await?),
                Err(Error::Invalid(_)) => "expired".to_owned(),
                Err(error) => return Err(error.into()),
            };
            lines.push(format!("run {number}: {work}"));
        }
        Ok(text(&lines.join("\n"), false))
    }
}

fn created(session: &Session) -> Value {
    let id = session.id;
    let mut result = text(&format!("session_id: {id}"), false);
    result["structuredContent"] = json!({ "session_id": id });
    result
}

/// Returns a line about what a run has done.
fn describe(source: &Source) -> String {
    let RunSpec { action, calls, .. } = &source.spec;
    let (kind, subject) = match (action, calls.first()) {
        (Action::Command(_), _) => ("command", source.text.as_str()),
        (Action::Code(_), _) => ("code", source.text.as_str()),
        (Action::Files, Some(call)) => ("change of", call.path.as_str()),
        (Action::Files | Action::Wake | Action::Reset(_), _) => {
            return "rewind or restore".to_owned();
        }
    };
    let more = subject.chars().nth(SHOWN).map_or("", |_| "…");
    let beginning = format!("{subject:.SHOWN$}");
    format!("{kind} {beginning:?}{more}")
}
