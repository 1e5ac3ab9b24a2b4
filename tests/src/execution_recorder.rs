//! Records executions independently of the cluster.
//!
//! The process executor does not isolate, so a program can append to a file of the test and wait
//! until the test lets it continue. Tests can therefore verify what the cluster reports about
//! executions.

use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::eventually;

/// A file that programs append to, and a gate that they wait at.
#[derive(Debug)]
pub struct ExecutionRecorder {
    directory: TempDir,
}

/// Records its process and name, waits at the gate, and prints both.
const GATED: &str = r#"
echo "$$ $NAME" >> "$WITNESS"
while [ ! -e "$GATE" ]; do sleep 0.05; done
echo "$NAME by $$"
"#;

/// Records its process and name, takes a second, and prints its name.
const ONE_SECOND: &str = r#"
echo "$$ $NAME" >> "$WITNESS"
sleep 1
echo "$NAME"
"#;

/// One execution of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Execution {
    /// Process id.
    pub pid: i32,
    /// Name that the test gave to the program.
    pub name: String,
}

impl Execution {
    /// Returns whether the process still exists.
    #[must_use]
    pub fn lives(&self) -> bool {
        rustix::process::Pid::from_raw(self.pid)
            .is_some_and(|pid| rustix::process::test_kill_process(pid).is_ok())
    }
}

impl ExecutionRecorder {
    /// Creates a recorder without executions and with a closed gate.
    ///
    /// # Panics
    /// Panics if the directory cannot be created.
    #[must_use]
    pub fn new() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("quorun-witness-")
            .tempdir()
            .expect("a directory for the witness");
        Self { directory }
    }

    fn lines(&self) -> PathBuf {
        self.directory.path().join("lines")
    }

    /// Returns the file whose existence opens the gate.
    #[must_use]
    pub fn gate(&self) -> PathBuf {
        self.directory.path().join("gate")
    }

    /// Opens the gate for all programs that wait there, now or later.
    ///
    /// # Panics
    /// Panics if the file cannot be written.
    pub fn open_gate(&self) {
        std::fs::write(self.gate(), "").expect("open the gate");
    }

    /// Returns a job that runs until the gate is open, and then prints `NAME by PID`.
    #[must_use]
    pub fn gated(&self, name: &str) -> Value {
        self.job(GATED, name)
    }

    /// Returns a job that takes a second and prints its name.
    #[must_use]
    pub fn one_second(&self, name: &str) -> Value {
        self.job(ONE_SECOND, name)
    }

    fn job(&self, source: &str, name: &str) -> Value {
        json!({
            "language": "bash",
            "source": source,
            "env": { "WITNESS": self.lines(), "GATE": self.gate(), "NAME": name },
            // The highest limits that the API accepts, because the host may be busy.
            "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
        })
    }

    /// Returns all executions so far, in the order of their start.
    #[must_use]
    pub fn executions(&self) -> Vec<Execution> {
        let text = std::fs::read_to_string(self.lines()).unwrap_or_default();
        text.lines()
            .filter_map(|line| {
                let (pid, name) = line.split_once(' ')?;
                Some(Execution {
                    pid: pid.parse().ok()?,
                    name: name.to_owned(),
                })
            })
            .collect()
    }

    /// Returns the executions of one program.
    #[must_use]
    pub fn executions_of(&self, name: &str) -> Vec<Execution> {
        let mut all = self.executions();
        all.retain(|execution| execution.name == name);
        all
    }

    /// Waits until a program has been started `count` times.
    pub async fn began(&self, name: &str, count: usize) -> Vec<Execution> {
        eventually(
            &format!("program {name} is begun {count} times"),
            async || {
                let all = self.executions_of(name);
                if all.len() >= count {
                    Ok(all)
                } else {
                    Err(format!("{all:?}"))
                }
            },
        )
        .await
    }
}

impl Default for ExecutionRecorder {
    fn default() -> Self {
        Self::new()
    }
}
