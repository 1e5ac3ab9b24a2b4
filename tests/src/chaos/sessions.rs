//! Sessions in a chaos run. Two clients compete for each session, and repeat every request with
//! its key until they have an answer.
//!
//! A run prints the name that the run before it has left in a variable and in a file, and leaves
//! its own. The names must form one chain.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};

use super::caller::Caller;
use super::cluster::ChaosCluster;
use super::commands;
use super::history::Invariant;
use super::workload::{has_given_up, short, was_cut_short};

/// Code that ends each run, one for each session. The second has a variable that cannot be saved,
/// and the state of the third is often a stored file.
const ENDINGS: [&str; 3] = [
    "",
    "lock = threading.Lock()",
    "pad = os.urandom(random.choice([0, 40_000]))",
];
/// Retention of these sessions, by which they differ from those of other clients.
const TTL_S: u64 = 100_000;
/// Name that the first run finds.
const NO_NAME: &str = "-";

/// Numbers of answered runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionStats {
    /// Runs of code.
    pub runs: usize,
    /// Commands whose files were saved.
    pub commands: usize,
    /// Runs that began with a saved state instead of a waiting interpreter.
    pub restored: usize,
}

/// The name of a run, and its answer.
type Run = (String, Value);

struct Clients<'a>(Caller<'a>);

/// Uses the sessions until `stop` is set, and checks them.
pub async fn run(cluster: &ChaosCluster, seed: u64, stop: &AtomicBool) -> SessionStats {
    let clients = Clients(Caller::new(cluster, stop));
    let mut random = fastrand::Rng::with_seed(seed);
    let commands = Box::pin(commands::run(clients.0, random.fork()));
    let sessions = ENDINGS.iter().enumerate();
    let sessions = sessions.map(|(n, ending)| clients.session(n, ending, random.fork()));
    let (sessions, commands) = tokio::join!(join_all(sessions), commands);
    let runs: Vec<Run> = sessions.into_iter().flatten().flatten().collect();
    if let Some(listed) = clients.0.get("/v1/sessions").await {
        let all = listed["sessions"].as_array().into_iter().flatten();
        if all.filter(|shown| shown["ttl_s"] == TTL_S).count() != ENDINGS.len() {
            let what = format!("{} sessions were created: {listed}", ENDINGS.len());
            cluster.history.violated(Invariant::I2, what);
        }
    }
    let count = |is: fn(&Value) -> bool| runs.iter().filter(|(_, shown)| is(shown)).count();
    SessionStats {
        runs: runs.len(),
        commands: commands.unwrap_or_default(),
        restored: count(|shown| !shown["restored"].is_null()),
    }
}

impl Clients<'_> {
    /// Creates a session, uses it, and checks its runs. Returns `None` if a request has failed.
    async fn session(&self, n: usize, ending: &str, mut random: fastrand::Rng) -> Option<Vec<Run>> {
        let name = format!("session-{n}");
        let body = json!({
            "files": [{ "name": "last", "content": NO_NAME }],
            "ttl_s": TTL_S,
            // The host may be busy.
            "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
        });
        let created = self.0.post("/v1/sessions", &name, &body);
        let path = format!("/v1/sessions/{}", created.await?["id"].as_str()?);
        let clients = ["a", "b"]
            .map(|client| self.client(&path, format!("{name}{client}"), ending, random.fork()));
        let runs: Option<Vec<_>> = join_all(clients).await.into_iter().collect();
        let mut runs = runs?.concat();
        runs.sort_by_key(|(_, shown)| shown["run"].as_u64());

        let violated = |what| self.0.cluster.history.violated(Invariant::I13, what);
        if let Err(what) = check(&runs) {
            violated(what);
        }
        if runs.iter().all(|(_, shown)| !shown["not_saved"].is_null()) {
            violated(format!("{name} has never been saved"));
        }
        let last = self.0.get(&path).await?;
        if last["run"] != runs.len() {
            violated(format!("{name} has answered {} runs: {last}", runs.len()));
        }
        for (name, first) in &runs {
            let path = format!("{path}/runs/{}", first["run"]);
            let now = self.0.get(&path).await?;
            if ["id", "verdict", "stdout"]
                .iter()
                .any(|f| now[f] != first[f])
            {
                violated(format!("{name} was {} and is {now}", short(first)));
            }
        }
        Some(runs)
    }

    /// Sends runs one after another. The last one begins after the faults.
    async fn client(
        &self,
        session: &str,
        client: String,
        ending: &str,
        mut random: fastrand::Rng,
    ) -> Option<Vec<Run>> {
        let (path, mut runs) = (format!("{session}/runs?wait=3"), Vec::new());
        loop {
            let is_last = self.0.is_over();
            let name = format!("{client}-{}", runs.len());
            // A fault then finds some runs with changes that are not saved yet.
            let seconds = if random.u8(..10) == 0 { 0.3 } else { 0.0 };
            let code = format!(
                "import os, pathlib, random, threading, time\n\
                 print(globals().get('last', '{NO_NAME}'), pathlib.Path('last').read_text())\n\
                 last = '{name}'\n\
                 pathlib.Path('last').write_text(last)\n\
                 time.sleep({seconds})\n\
                 {ending}"
            );
            let body = json!({ "code": code });
            let shown = self.0.post(&path, &name, &body).await?;
            runs.push((name, shown));
            if is_last {
                return Some(runs);
            }
            tokio::time::sleep(Duration::from_millis(random.u64(..1000))).await;
        }
    }
}

/// Checks that the runs of a session, ordered by their numbers, continue one another.
fn check(runs: &[Run]) -> Result<(), String> {
    // More than one after a run that was cut short.
    let mut last = vec![NO_NAME];
    for ((name, shown), number) in runs.iter().zip(1..) {
        if shown["run"] != number {
            return Err(format!("{name} should be run {number}: {shown}"));
        }
        if has_given_up(shown) {
            continue;
        }
        if was_cut_short(shown) {
            // It can have been saved at any point, also while its file was empty.
            last.extend([name.as_str(), ""]);
            continue;
        }
        let line = shown["stdout"]
            .as_str()
            .and_then(|stdout| stdout.strip_suffix('\n'));
        let found = line.and_then(|line| line.split_once(' '));
        let continues =
            found.is_some_and(|(variable, file)| last.contains(&variable) && last.contains(&file));
        if shown["verdict"] != "accepted" || !continues {
            return Err(format!("{name} does not continue {last:?}: {shown}"));
        }
        if shown["not_saved"].is_null() {
            last = vec![name];
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(name: &str, number: u32, stdout: &str) -> Run {
        let shown = json!({ "run": number, "verdict": "accepted", "stdout": stdout });
        (name.to_owned(), shown)
    }

    #[test]
    fn runs_must_form_a_chain() {
        let after_a = |second| check(&[run("a", 1, "- -\n"), second]);
        assert_eq!(after_a(run("b", 2, "a a\n")), Ok(()));
        for (fault, number, stdout) in [
            ("the variable is lost", 2, "- a\n"),
            ("the file is lost", 2, "a -\n"),
            ("a discarded attempt has left a trace", 2, "b b\n"),
            ("two runs have one number", 1, "a a\n"),
            ("a request has made two runs", 3, "a a\n"),
        ] {
            assert!(after_a(run("b", number, stdout)).is_err(), "{fault}");
        }
        let mut cut = run("a", 1, "");
        cut.1["verdict"] = json!("internal_error");
        assert!(check(&[cut.clone()]).is_err(), "it names no cause");
        cut.1["cause"] = json!({ "party": "cluster", "reason": "interrupted" });
        assert_eq!(check(&[cut.clone(), run("b", 2, "- a\n")]), Ok(()));
        assert!(check(&[cut, run("b", 2, "b b\n")]).is_err());
        let mut unsaved = run("a", 1, "- -\n");
        unsaved.1["not_saved"] = json!("no copies");
        assert_eq!(check(&[unsaved, run("b", 2, "- -\n")]), Ok(()));
    }
}
