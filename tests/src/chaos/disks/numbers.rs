//! Commands that each append their own number to one file, through the native API, E2B's and MCP.
//!
//! | answer | the number is in the file |
//! | --- | --- |
//! | success | once |
//! | success with `"repeat": true` and `restored.changed` | once for each attempt at most, and at least once |
//! | success with `not_saved`, and no command beside it | not at all |
//! | any other, or none | at most once; with `"repeat": true`, once for each attempt at most |
//!
//! Some commands are cancelled or purged, which must not change this for the others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Disks, apis, record, settle};
use crate::chaos::caller::{Caller, Request, job_of, path_of};
use crate::chaos::cluster::TWIN;
use crate::chaos::history::Invariant;
use crate::chaos::workload::{PAUSE, short, was_cut_short};

/// Number of commands that each client sends to a session.
const COMMANDS: usize = 8;
/// Number of attempts after which a cluster gives up a run.
const ATTEMPTS: usize = 3;
/// Time after a fault in which it can still keep a run from being saved.
const AFTER_FAULT: Duration = Duration::from_secs(15);
/// Time that a busy node takes to end a cancelled run, and to remove content once it may.
const SWEEP_LAG: Duration = Duration::from_secs(10);
/// Answer of a command that is under way.
const NO_ANSWER: &str = "none";

/// Way in which a command is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Native,
    E2b,
    Mcp,
    Repeated,
    NotRepeated,
    /// The client cancels it after a moment, or when the faults are over.
    Cancelled(Duration),
    /// The client purges it after the next run.
    Purged,
}

impl Way {
    const APIS: [Self; 3] = [Self::Native, Self::E2b, Self::Mcp];

    fn draw(random: &mut fastrand::Rng) -> Self {
        match random.usize(..10) {
            0 => Self::Repeated,
            1 => Self::NotRepeated,
            2 => Self::Cancelled(Duration::from_millis(random.u64(..600))),
            3 => Self::Purged,
            n => Self::APIS[n % Self::APIS.len()],
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Native => "by native",
            Self::E2b => "by E2B",
            Self::Mcp => "by MCP",
            Self::Repeated => "with repeat: true",
            Self::NotRepeated => "with repeat: false",
            Self::Cancelled(_) => "of a cancelled run",
            Self::Purged => "of a purged run",
        }
    }

    /// Returns how often a command without a successful answer may have acted.
    const fn unanswered(self) -> RangeInclusive<usize> {
        match self {
            Self::Repeated => 0..=ATTEMPTS,
            _ => 0..=1,
        }
    }

    /// Returns how often a command with this result must have acted.
    fn answered(self, shown: &Value, is_alone: bool) -> RangeInclusive<usize> {
        let changed = shown["restored"]["changed"].as_array();
        let is_told = self == Self::Repeated && changed.is_some_and(|changed| !changed.is_empty());
        let attempts = shown["attempts"].as_u64().unwrap_or_default();
        match (shown["verdict"] == "accepted", shown["not_saved"].is_null()) {
            (true, true) if is_told => 1..=attempts as usize,
            (true, true) => 1..=1,
            // The timer can have saved a command of E2B, which is in the background.
            (true, false) if is_alone && self != Self::E2b => 0..=0,
            _ => self.unanswered(),
        }
    }
}

/// A command that was sent.
#[derive(Clone, Debug)]
struct Sent {
    way: Way,
    /// How often its number must be in the file.
    times: RangeInclusive<usize>,
    /// Its answer, for the message of a violation.
    answer: String,
}

/// A session with numbers. Its clones share the commands.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) path: String,
    setting: Setting,
    /// File outside the session, in which the commands note their starts. Containers lack it.
    starts: PathBuf,
    /// The commands by their numbers.
    sent: Arc<Mutex<Vec<Sent>>>,
    /// Of a backup: the commands as they were known when it began.
    before: Vec<Sent>,
}

/// Circumstances of a session's commands, as the report names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    Alone,
    SideBySide,
    Sweep,
    Backup,
}

impl Setting {
    const fn name(self) -> &'static str {
        match self {
            Self::Alone => "alone",
            Self::SideBySide => "side by side",
            Self::Sweep => "across a sweep",
            Self::Backup => "after a backup",
        }
    }
}

/// Uses one sandbox after another. The last one begins after the faults.
pub(super) async fn run(
    caller: Caller<'_>,
    disks: &Disks,
    mut random: fastrand::Rng,
) -> Option<()> {
    // E2B's API does not wait until a new cluster has containers.
    caller
        .delete(&caller.session("machines", &[]).await?)
        .await?;
    for round in 1.. {
        let is_last = caller.is_over();
        let is_alone = round % 4 == 0 && !is_last;
        // It must outlast the jumps of the clocks.
        let body = json!({ "timeout": 86_400 });
        let request = Request::new(Method::POST, "/e2b/v2/sandboxes", &[201]);
        let path = path_of(&caller.send(request.body(&body)).await?.json()["sandboxID"]);
        let session = Session::new(
            caller,
            path,
            if is_alone {
                Setting::Alone
            } else {
                Setting::SideBySide
            },
        );
        *disks.numbers.lock().await = Some(session.clone());
        let clients = Way::APIS
            .iter()
            .take(if is_alone { 1 } else { Way::APIS.len() });
        join_all(clients.map(|first| session.client(caller, *first, random.fork()))).await;
        disks.numbers.lock().await.take();
        session.finish(caller).await;
        caller.delete(&session.path).await?;
        if is_last {
            break;
        }
    }
    Some(())
}

/// Cancels a run beside a command that then outlasts the sweep, again and again. No other run ends
/// meanwhile, so nothing commits what the cancelled run has written.
pub(super) async fn outlast_sweeps(caller: Caller<'_>, sweep: Duration) -> Option<()> {
    let mut round = 0;
    while !caller.is_over() {
        round += 1;
        let path = caller.session(&format!("sweep-{round}"), &[]).await?;
        let session = Session::new(caller, path, Setting::Sweep);
        let long = sweep + SWEEP_LAG;
        tokio::join!(
            // Only the end of the faults cancels it.
            session.append(caller, Way::Cancelled(100 * long), long),
            session.append(caller, Way::Cancelled(Duration::ZERO), long),
        );
        session.check(caller).await;
        caller.delete(&session.path).await?;
    }
    Some(())
}

impl Session {
    fn new(caller: Caller<'_>, path: String, setting: Setting) -> Self {
        let starts = caller
            .cluster
            .directory()
            .join(format!("starts{}", path.replace('/', "-")));
        Self {
            path,
            setting,
            starts,
            sent: Arc::default(),
            before: Vec::new(),
        }
    }

    fn sent(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the session as a backup that begins now must have it.
    pub(super) fn so_far(&self) -> Self {
        Self {
            before: self.sent().clone(),
            ..self.clone()
        }
    }

    /// Returns whether a command is under way although a later one was saved.
    pub(super) fn is_half_saved(&self) -> bool {
        let sent = self.sent();
        let mut later = sent.iter().skip_while(|sent| sent.answer != NO_ANSWER);
        later.any(|sent| *sent.times.start() > 0)
    }

    async fn client(
        &self,
        caller: Caller<'_>,
        first: Way,
        mut random: fastrand::Rng,
    ) -> Option<()> {
        let mut way = first;
        for _ in 0..COMMANDS {
            let millis = match random.u8(..10) {
                _ if caller.is_over() => 0,
                // The timer saves a command in the background after 5 s.
                0..4 if way == Way::E2b && self.setting == Setting::Alone => 7000,
                0..4 => 0,
                4..7 => random.u64(300..1500),
                // Others are saved meanwhile, and with them its number.
                _ => random.u64(2000..4000),
            };
            self.append(caller, way, Duration::from_millis(millis))
                .await?;
            caller.pause(Duration::from_millis(random.u64(..600))).await;
            if caller.is_over() {
                break;
            }
            way = Way::draw(&mut random);
        }
        Some(())
    }

    /// Sends a command that appends the next number and then goes on for some time.
    async fn append(&self, caller: Caller<'_>, way: Way, time: Duration) -> Option<()> {
        let number = {
            let mut sent = self.sent();
            sent.push(Sent {
                way,
                times: way.unanswered(),
                answer: NO_ANSWER.to_owned(),
            });
            sent.len() - 1
        };
        let first = match way {
            Way::NotRepeated if !caller.cluster.has_sandboxes() => {
                format!("echo {number} $PWD >> '{}';", self.starts.display())
            }
            // Its checkpoint needs a stored file.
            Way::Cancelled(_) => format!("head -c 40000 /dev/urandom > {number}.data;"),
            // A purge frees the key, so a request that a paused node has held makes another run.
            Way::Purged => format!("grep -qsx {number} numbers ||"),
            _ => String::new(),
        };
        let command = format!(
            "{first} echo {number} >> numbers; sleep {}; echo {number}",
            time.as_secs_f64()
        );
        let began = Instant::now();
        let shown = match way {
            Way::E2b | Way::Mcp => self.send_foreign(caller, way, number, &command).await?,
            _ => self.send_native(caller, way, number, &command).await?,
        };
        {
            let sent = &mut self.sent()[number];
            sent.times = way.answered(&shown, self.setting == Setting::Alone);
            sent.answer = summary(&shown);
        }
        if shown["verdict"] == "accepted" {
            let history = &caller.cluster.history;
            let result = check_saved(&shown, history.is_calm(began, AFTER_FAULT));
            let kind = format!("not_saved of a command, {}", self.setting.name());
            history.checked(Invariant::I18, &kind, result);
        }
        if way == Way::Purged {
            caller.insist(&self.path, "true").await?;
            purge(caller, &shown).await?;
        }
        Some(())
    }

    async fn send_native(
        &self,
        caller: Caller<'_>,
        way: Way,
        number: usize,
        command: &str,
    ) -> Option<Value> {
        let key = number.to_string();
        let mut body = json!({ "command": command, "limits": { "wall_ms": 3_600_000 } });
        if matches!(way, Way::Repeated | Way::NotRepeated) {
            body["repeat"] = json!(way == Way::Repeated);
        }
        if let Way::Cancelled(delay) = way {
            let path = format!("{}/runs?wait=0", self.path);
            let request = Request::new(Method::POST, &path, &[200, 202]);
            let job = job_of(&caller.send(request.key(&key).body(&body)).await?.json());
            let due = async {
                let file = format!("{}/files/numbers", self.path);
                // The cancellation must find something to save.
                while self.setting == Setting::Sweep && !caller.is_over() {
                    let found = caller
                        .send(Request::new(Method::GET, &file, &[200, 404]))
                        .await?;
                    if found.text().lines().any(|line| line == key) {
                        break;
                    }
                    tokio::time::sleep(PAUSE).await;
                }
                caller.pause(delay).await;
                Some(())
            };
            tokio::select! {
                ended = caller.run(&self.path, &key, &body) => drop(ended?),
                Some(()) = due => drop(caller.send(Request::new(Method::DELETE, &job, &[200, 409])).await?),
            }
        }
        let shown = caller.run(&self.path, &key, &body).await?;
        let is_explained = shown["verdict"] == "accepted" || was_cut_short(&shown);
        let result = is_explained.then_some(()).ok_or_else(|| short(&shown));
        let kind = format!("answer {}", ending(&shown));
        caller
            .cluster
            .history
            .checked(Invariant::I17, &kind, result);
        Some(shown)
    }

    /// Returns what the client knows of its command, in the fields of the native API.
    async fn send_foreign(
        &self,
        caller: Caller<'_>,
        way: Way,
        number: usize,
        command: &str,
    ) -> Option<Value> {
        let id = self.path.rsplit('/').next()?;
        let reply = match way {
            Way::E2b => apis::e2b(caller, id, command).await,
            _ => apis::mcp(caller, id, command).await,
        };
        let ending = if reply.has_succeeded {
            "accepted"
        } else {
            "failed or unknown"
        };
        let kind = format!("answer {ending}, {}", way.name());
        caller
            .cluster
            .history
            .checked(Invariant::I17, &kind, Ok(()));
        let mut shown = json!({ "verdict": ending, "message": reply.notes });
        // Notes are written for people. The record of the run has what they may be about.
        if reply.has_succeeded && !reply.notes.is_empty() {
            let last = caller.get(&self.path).await?["run"].as_u64()?;
            for run in (1..=last).rev() {
                let record = record(caller, &self.path, run).await?;
                if record["stdout"] == format!("{number}\n") {
                    shown["not_saved"] = record["not_saved"].clone();
                    break;
                }
            }
        }
        Some(shown)
    }

    /// Reads the file. Returns the run that has done so, and how often each line is there.
    async fn read(&self, caller: Caller<'_>) -> Option<(Value, BTreeMap<String, usize>)> {
        let shown = caller
            .insist(&self.path, "touch numbers; cat numbers")
            .await?;
        let mut found = BTreeMap::new();
        for line in shown["stdout"].as_str()?.lines() {
            *found.entry(line.to_owned()).or_default() += 1;
        }
        Some((shown, found))
    }

    /// Compares the file with the answers. Returns what [`Self::read`] does.
    async fn check(&self, caller: Caller<'_>) -> Option<(Value, BTreeMap<String, usize>)> {
        let (shown, found) = self.read(caller).await?;
        let history = &caller.cluster.history;
        let mut others = found.clone();
        for (number, sent) in self.sent().iter().enumerate() {
            let count = others.remove(&number.to_string()).unwrap_or_default();
            let (invariant, word) = match *sent.times.end() {
                0 => (Invariant::I18, "SAVED, although its answer denies it"),
                most if count > most => (Invariant::I17, "there TWICE or more"),
                _ => (Invariant::I13, "LOST"),
            };
            let what = || {
                format!(
                    "{number} is {word} in {}; its answer: {}",
                    self.path, sent.answer
                )
            };
            let result = sent.times.contains(&count).then_some(()).ok_or_else(what);
            let kind = match self.setting {
                Setting::Sweep | Setting::Backup => format!("number {}", self.setting.name()),
                setting => format!("number {}, {}", sent.way.name(), setting.name()),
            };
            history.checked(invariant, &kind, result);
        }
        if !others.is_empty() {
            history.violated(
                Invariant::I17,
                format!("nobody has written {others:?} in {}", self.path),
            );
        }
        Some((shown, found))
    }

    /// Checks the session at its end, and again after its last run is purged.
    async fn finish(&self, caller: Caller<'_>) -> Option<()> {
        let (last, before) = self.check(caller).await?;
        let history = &caller.cluster.history;
        let starts = std::fs::read_to_string(&self.starts).unwrap_or_default();
        for (number, sent) in self.sent().iter().enumerate() {
            if sent.way == Way::NotRepeated && !caller.cluster.has_sandboxes() {
                let is_own =
                    |line: &&str| line.starts_with(&format!("{number} ")) && !line.contains(TWIN);
                let count = starts.lines().filter(is_own).count();
                let what = || format!("{number} was started {count} times: {}", sent.answer);
                history.checked(
                    Invariant::I17,
                    "starts with repeat: false",
                    (count <= 1).then_some(()).ok_or_else(what),
                );
            }
        }

        purge(caller, &last).await?;
        let session = caller
            .send(Request::new(Method::GET, &self.path, &[200, 404]))
            .await?;
        let result = if session.status == 404 {
            Err(format!("{} is GONE", self.path))
        } else {
            // A command with an unknown outcome can still add its number.
            let (_, after) = self.read(caller).await?;
            let is_kept = before
                .iter()
                .all(|(line, count)| after.get(line) >= Some(count));
            is_kept
                .then_some(())
                .ok_or_else(|| format!("{before:?} has become {after:?}"))
        };
        history.checked(Invariant::I18, "purge of the last run", result);
        Some(())
    }

    /// Checks the session in a cluster that was restored from a backup.
    pub(super) async fn check_backup(self, caller: Caller<'_>) -> Option<()> {
        settle(caller, &self.path).await?;
        // Later answers are about the other cluster.
        let later = self.sent().clone().into_iter().skip(self.before.len());
        let later = later.map(|sent| Sent {
            times: sent.way.unanswered(),
            ..sent
        });
        let sent = self.before.iter().cloned().chain(later).collect();
        let restored = Self {
            setting: Setting::Backup,
            sent: Arc::new(Mutex::new(sent)),
            ..self
        };
        restored.check(caller).await.map(drop)
    }
}

async fn purge(caller: Caller<'_>, run: &Value) -> Option<()> {
    caller.delete(&format!("{}?purge=true", job_of(run))).await
}

/// Returns the fields of an answer that say how often its command has acted.
fn summary(shown: &Value) -> String {
    let fields = [
        "run",
        "verdict",
        "attempts",
        "message",
        "not_saved",
        "restored",
    ];
    fields
        .map(|field| format!("{field} {}", shown[field]))
        .join(", ")
}

/// Describes the end of a run in a few words, by which the report counts it.
fn ending(shown: &Value) -> String {
    let word = shown["cause"]["reason"]
        .as_str()
        .or(shown["verdict"].as_str());
    let again = if shown["attempts"].as_u64() > Some(1) {
        ", repeated"
    } else {
        ""
    };
    let unsaved = if shown["not_saved"].is_null() {
        ""
    } else {
        ", not saved"
    };
    format!("{}{again}{unsaved}", word.unwrap_or_default())
}

/// Checks that a command which has succeeded was saved, unless a fault can have prevented that.
fn check_saved(shown: &Value, is_calm: bool) -> Result<(), String> {
    match shown["not_saved"].as_str() {
        // No fault takes a file from a node that runs.
        Some(why) if why.contains("no node has the content") => {
            Err(format!("its files were SWEPT: {}", summary(shown)))
        }
        Some(_) if is_calm => Err(format!("no fault explains it: {}", summary(shown))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_and_a_notice_permit_acting_twice() {
        let silent = json!({ "verdict": "accepted", "attempts": 2, "restored": { "changed": [] } });
        let mut told = silent.clone();
        told["restored"]["changed"] = json!(["an earlier attempt"]);
        assert_eq!(Way::Repeated.answered(&told, false), 1..=2);
        assert_eq!(Way::Repeated.answered(&silent, false), 1..=1);
        assert_eq!(Way::Native.answered(&told, false), 1..=1);
        let failed = json!({ "verdict": "internal_error", "attempts": 2 });
        assert_eq!(Way::Native.answered(&failed, false), 0..=1);
    }
}
