//! Writers in the background of a session: SQLite in both journal modes, a mapped file, git, and on
//! request PostgreSQL. `writers.py` has them and their invariants.
//!
//! Commands ask for their counts of steps, and each answer is a checkpoint taken while they write. A
//! container that begins with a checkpoint must find all invariants true, and at least the steps that
//! were answered. The same check after `kill -9` shows that the invariants ask for no more than that.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Disks, settle};
use crate::chaos::caller::{Caller, path_of};
use crate::chaos::history::Invariant;

/// Number of forks in a session, and of commands before each.
const FORKS: usize = 6;
const COMMANDS: usize = 2;

/// A session with writers, after one of its runs.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) path: String,
    /// Argument of the script.
    postgres: String,
    run: Value,
    /// Steps of each writer that must survive.
    counts: BTreeMap<String, u64>,
}

/// Uses one session after another until the faults are over.
pub(super) async fn run(
    caller: Caller<'_>,
    disks: &Disks,
    mut random: fastrand::Rng,
) -> Option<()> {
    let files = [json!({ "name": "writers.py", "content": include_str!("writers.py") })];
    let postgres = disks.postgres.clone().unwrap_or_default();
    let mut round = 0;
    while !caller.is_over() {
        round += 1;
        let path = caller.session(&format!("writers-{round}"), &files).await?;
        let session = Session {
            path: path.clone(),
            postgres: postgres.display().to_string(),
            run: Value::Null,
            counts: BTreeMap::new(),
        };
        Box::pin(session.exercise(caller, disks, &mut random)).await;
        disks.writers.lock().await.take();
        caller.delete(&path).await?;
    }
    Some(())
}

impl Session {
    /// Forks the session while the writers run, then kills them and rewinds it. Ends early if the
    /// session itself is damaged.
    async fn exercise(
        mut self,
        caller: Caller<'_>,
        disks: &Disks,
        random: &mut fastrand::Rng,
    ) -> Option<()> {
        self.script(caller, "create").await?;
        self.script(caller, "start").await?;
        let mut earlier = Vec::new();
        while earlier.is_empty() || earlier.len() < FORKS && !caller.is_over() {
            for _ in 0..COMMANDS {
                caller
                    .pause(Duration::from_millis(random.u64(200..1500)))
                    .await;
                if !self.check(caller, "a restore").await? {
                    self.script(caller, "start").await?;
                }
                *disks.writers.lock().await = Some(self.clone());
            }
            let mut fork = self.go_back(caller, "fork", "run").await?;
            fork.check(caller, "a fork").await;
            caller.delete(&fork.path).await?;
            earlier.push(self.clone());
        }
        let killed = self.script(caller, "kill").await?;
        let event = if killed["stdout"] == "killed\n" {
            "kill -9"
        } else {
            "a restore"
        };
        self.check(caller, event).await?;

        disks.writers.lock().await.take();
        let mut rewound = random
            .choice(&earlier)?
            .go_back(caller, "rewind", "to")
            .await?;
        rewound.check(caller, "a rewind").await.map(drop)
    }

    async fn script(&self, caller: Caller<'_>, action: &str) -> Option<Value> {
        let command = format!("python3 writers.py {action} '{}'", self.postgres);
        caller.insist(&self.path, &command).await
    }

    /// Forks or rewinds the session to this run.
    async fn go_back(&self, caller: Caller<'_>, call: &str, field: &str) -> Option<Self> {
        let path = format!("{}/{call}", self.path);
        let key = format!("{path}-{}", self.run);
        let shown = caller
            .post(&path, &key, &json!({ field: self.run }))
            .await?;
        Some(Self {
            path: path_of(&shown["id"]),
            ..self.clone()
        })
    }

    /// Checks the session in a cluster that was restored from a backup.
    pub(super) async fn check_backup(mut self, caller: Caller<'_>) -> Option<bool> {
        settle(caller, &self.path).await?;
        // One of these runs may have started the writers.
        self.script(caller, "kill").await?;
        self.check(caller, "a backup").await
    }

    /// Checks the data, unless the writers still run. `event` is what can have ended them. Returns
    /// whether they run, or `None` after a violation.
    async fn check(&mut self, caller: Caller<'_>, event: &str) -> Option<bool> {
        let shown = self.script(caller, "check").await?;
        let stdout = shown["stdout"].as_str().unwrap_or_default();
        let found: Value = serde_json::from_str(stdout).unwrap_or_default();
        let (Some(counts), Some(damage)) =
            (found["counts"].as_object(), found["damage"].as_object())
        else {
            return caller.violated(Invariant::I13, format!("the check has no result: {shown}"));
        };
        let is_running = found["running"] == true;
        let mut is_whole = true;
        let damaged = damage.keys().filter(|name| !counts.contains_key(*name));
        for name in counts.keys().chain(damaged) {
            let count = found["counts"][name].as_u64().unwrap_or_default();
            let answered = self.counts.insert(name.clone(), count).unwrap_or_default();
            let (invariant, result) = match damage.get(name) {
                Some(what) => (Invariant::I16, Err(format!("TORN: {what}"))),
                None if count < answered => (
                    Invariant::I13,
                    Err(format!("LOST: {count} of {answered} steps")),
                ),
                None => (Invariant::I16, Ok(())),
            };
            is_whole &= result.is_ok();
            let kind = match is_running {
                true => format!("{name} while it runs"),
                false => format!("{name} after {event}"),
            };
            let result =
                result.map_err(|what| format!("{what}, in run {} of {}", shown["run"], self.path));
            caller.cluster.history.checked(invariant, &kind, result);
        }
        self.run = shown["run"].clone();
        is_whole.then_some(is_running)
    }
}
