//! Commands of sessions in a chaos run: side by side, and beside one in the background.
//!
//! Each command writes a file, and prints the checksums of all. It must find the file of every
//! command that was answered before it was sent. So must a fork of the session, and the session
//! after a rewind.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::caller::{Caller, Request, path_of};
use super::history::Invariant;
use super::workload::{short, was_cut_short};

/// Number of commands that each client sends to a session.
const COMMANDS: usize = 5;
/// Command that keeps changing the disk.
const BACKGROUND: &str = "while sleep 0.5; do date >> log; done";

/// Uses one session after another until the faults are over. Returns the number of commands that
/// were saved, or `None` after a violation.
pub(super) async fn run(caller: Caller<'_>, mut random: fastrand::Rng) -> Option<usize> {
    let (mut round, mut saved) = (0, 0);
    while !caller.is_over() {
        round += 1;
        saved += session(caller, &format!("commands-{round}"), &mut random).await?;
    }
    Some(saved)
}

async fn session(caller: Caller<'_>, name: &str, random: &mut fastrand::Rng) -> Option<usize> {
    // A new cluster refuses `disk_mb` until its sessions have containers.
    let body = json!({ "language": "bash", "limits": { "disk_mb": 64 } });
    let created = caller.post("/v1/sessions", name, &body).await?;
    let session = Session::open(caller, &created, BTreeSet::new()).await?;
    let path = &session.path;
    let (runs, body) = (
        format!("{path}/runs"),
        json!({ "command": BACKGROUND, "background": true, "repeat": true }),
    );
    let request = Request::new(Method::POST, &runs, &[200, 202]);
    caller.send(request.key("background").body(&body)).await?;
    let clients = ["a", "b", "c"].map(|client| session.client(client, random.fork()));
    join_all(clients)
        .await
        .into_iter()
        .collect::<Option<()>>()?;

    // Even a run that has saved nothing has the state of those before it.
    let last = session.command("last", 0, 0.0).await?;
    let files = session.files.lock().await.clone();
    let removal = json!({ "command": "rm *.data" });
    caller.post(&runs, "removal", &removal).await?;
    for (call, field) in [("fork", "run"), ("rewind", "to")] {
        let (path, key) = (format!("{path}/{call}"), format!("{name}-{call}"));
        let shown = caller.post(&path, &key, &json!({ field: last })).await?;
        let restored = Session::open(caller, &shown, files.clone()).await?;
        restored.command(call, 0, 0.0).await?;
        caller.delete(&restored.path).await?;
    }
    Some(files.len())
}

struct Session<'a> {
    caller: Caller<'a>,
    path: String,
    /// Checksum, size and name of each file that must survive.
    files: Mutex<BTreeSet<String>>,
}

impl<'a> Session<'a> {
    /// Takes the answer to a creation, a fork or a rewind, whose run must have needed no node.
    async fn open(caller: Caller<'a>, shown: &Value, files: BTreeSet<String>) -> Option<Self> {
        let path = path_of(&shown["id"]);
        let run = caller.get(&format!("{path}/runs/{}", shown["run"])).await?;
        if run["verdict"] != "accepted" || run["attempts"] != 0 {
            let what = format!("a run of {path} should have ended in the ledger: {run}");
            return caller.violated(Invariant::I13, what);
        }
        let files = Mutex::new(files);
        Some(Self {
            caller,
            path,
            files,
        })
    }

    async fn client(&self, client: &str, mut random: fastrand::Rng) -> Option<()> {
        for n in 0..COMMANDS {
            // The large ones need a stored file, and others overtake the slow ones.
            let size = if random.u8(..4) == 0 { 40_000 } else { 100 };
            let seconds = if random.bool() { 0.3 } else { 0.0 };
            self.command(&format!("{client}{n}"), size, seconds).await?;
            tokio::time::sleep(Duration::from_millis(random.u64(..1500))).await;
        }
        Some(())
    }

    /// Runs a command and checks it. Returns the number of its run.
    async fn command(&self, name: &str, size: u32, seconds: f64) -> Option<Value> {
        let (file, path) = (format!("{name}.data"), format!("{}/runs?wait=3", self.path));
        let command =
            format!("head -c {size} /dev/urandom > {file}; sleep {seconds}; cksum *.data");
        let (body, before) = (
            json!({ "command": command }),
            self.files.lock().await.clone(),
        );
        let shown = self.caller.post(&path, name, &body).await?;
        match check(&file, &shown, &before) {
            Ok(saved) => self.files.lock().await.extend(saved.map(str::to_owned)),
            Err(what) => {
                let what = format!("command {name} of {} {what}: {}", self.path, short(&shown));
                return self.caller.violated(Invariant::I13, what);
            }
        }
        Some(shown["run"].clone())
    }
}

/// Checks that a command has found the files `before`. Returns the line of its own, if that is saved.
fn check<'a>(
    file: &str,
    shown: &'a Value,
    before: &BTreeSet<String>,
) -> Result<Option<&'a str>, String> {
    let is_saved = shown["not_saved"].is_null();
    if was_cut_short(shown) {
        return Ok(None);
    }
    let found = BTreeSet::from_iter(shown["stdout"].as_str().unwrap_or_default().lines());
    let own = found.iter().find(|line| line.ends_with(file)).copied();
    if shown["verdict"] != "accepted" || own.is_none() {
        return Err(format!("has failed ({})", shown["message"]));
    }
    match before.iter().find(|line| !found.contains(line.as_str())) {
        Some(line) => Err(format!("has LOST {line}")),
        None => Ok(own.filter(|_| is_saved)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answered_files_must_survive() {
        let before = BTreeSet::from(["1 9 a".to_owned()]);
        let shown = |stdout: &str| json!({ "verdict": "accepted", "stdout": stdout });
        for stdout in ["2 9 b\n", "7 9 a\n2 9 b\n", "1 9 a\n"] {
            assert!(check("b", &shown(stdout), &before).is_err(), "{stdout}");
        }
        let mut right = shown("1 9 a\n2 9 b\n");
        assert_eq!(check("b", &right, &before), Ok(Some("2 9 b")));
        right["not_saved"] = json!("no copies");
        assert_eq!(check("b", &right, &before), Ok(None));
    }
}
