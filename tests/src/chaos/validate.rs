//! Validation of the chaos tests. The program is built with bugs that can be enabled. Each run
//! enables one bug, injects the faults that expose it, and must fail for the right reason. The same
//! run without the bug must pass.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::say;

/// A run that exposes one bug.
struct Scenario {
    /// Name of the bug in `QUORUN_BUG`.
    bug: &'static str,
    /// Bug that is enabled in the control run, which must pass.
    control: Option<&'static str>,
    /// Invariants of which at least one must be violated.
    breaks: &'static [&'static str],
    /// Jobs of the mix per second. They would occupy the slots that most scenarios count on.
    mix_rate: &'static str,
    /// Options of the run.
    args: &'static [&'static str],
}

const SCENARIOS: &[Scenario] = &[
    Scenario {
        bug: "ack_before_sync",
        control: None,
        // Lost jobs are missed or executed again. Not every failure falls between an answer and its
        // sync.
        breaks: &["I1", "I2", "I3", "I4", "I6", "I9"],
        mix_rate: "0",
        args: &[
            "--faults",
            "power-loss-all",
            "--minutes",
            "1.2",
            "--rate",
            "40",
            "--pause-ms",
            "4000",
        ],
    },
    Scenario {
        bug: "stale_attempt",
        control: None,
        breaks: &["I4"],
        mix_rate: "0",
        args: &[
            "--faults",
            "pause-follower",
            "--minutes",
            "2",
            "--rate",
            "1.4",
            "--pause-ms",
            "4000",
            "--long",
        ],
    },
    Scenario {
        bug: "skip_watermark",
        control: None,
        breaks: &["I12"],
        mix_rate: "0",
        args: &["--faults", "stale-log", "--minutes", "0.3", "--rate", "20"],
    },
    Scenario {
        bug: "assign_without_fence",
        // The control run has the same slow leader, which is harmless with the fence.
        control: Some("slow_assign"),
        breaks: &["I4"],
        mix_rate: "0",
        args: &[
            "--faults",
            "move-leader",
            "--minutes",
            "0.7",
            "--rate",
            "20",
            "--pause-ms",
            "300",
        ],
    },
    Scenario {
        bug: "unread_channel",
        control: None,
        breaks: &["I14"],
        mix_rate: "4",
        // A fault that kills a node would also end the attempts that have stalled there.
        args: &["--faults", "delay", "--minutes", "1.5", "--rate", "1"],
    },
];

/// Runs every scenario, or only that of one bug, with the bug and without. Returns whether all runs
/// had the expected result.
///
/// # Errors
/// Returns an error if the program cannot be built or run, or there is no such bug.
pub fn all(only: Option<&str>) -> Result<bool, String> {
    let chosen = SCENARIOS
        .iter()
        .filter(|scenario| only.is_none_or(|bug| bug == scenario.bug));
    let program = build()?;
    let mut sound = true;
    let mut lines = Vec::new();
    for scenario in chosen {
        let control = run(scenario, scenario.control, &program)?;
        let passed = control["passed"] == true;
        let with = run(scenario, Some(scenario.bug), &program)?;
        let broken = broken(&with);
        let found = scenario.breaks.iter().any(|name| broken.contains(*name));
        sound &= passed && found;
        let first = with["violations"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|violation| {
                scenario
                    .breaks
                    .contains(&violation["invariant"].as_str().unwrap_or_default())
            });
        let first = first.map_or("", |violation| {
            violation["what"].as_str().unwrap_or_default()
        });
        lines.push(format!(
            "{:<22} {} by {broken:?}; without it the run {}\n{:<22} {}",
            scenario.bug,
            if found { "FOUND" } else { "NOT FOUND" },
            if passed { "passes" } else { "FAILS" },
            "",
            first.chars().take(300).collect::<String>(),
        ));
    }
    if lines.is_empty() {
        return Err(format!(
            "there is no bug named {}",
            only.unwrap_or_default()
        ));
    }
    for line in lines {
        say(&line);
    }
    Ok(sound)
}

fn broken(report: &Value) -> BTreeSet<String> {
    let violations = report["violations"].as_array().into_iter().flatten();
    violations
        .filter_map(|violation| Some(violation["invariant"].as_str()?.to_owned()))
        .collect()
}

/// Builds the program with the bugs, and returns its path.
fn build() -> Result<PathBuf, String> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let target = workspace.join("target");
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(&workspace)
        .args(["build", "--locked", "--bin", "quorun"])
        .args(["--features", "quorun/bugs", "--target-dir"])
        .arg(&target)
        .status()
        .map_err(|error| format!("start cargo: {error}"))?;
    if !status.success() {
        return Err(format!("building quorun with its bugs: {status}"));
    }
    // Nobody must take it for the ordinary program.
    let program = target.join("debug/quorun-with-bugs");
    std::fs::copy(target.join("debug/quorun"), &program)
        .and_then(|_| std::fs::remove_file(target.join("debug/quorun")))
        .and_then(|()| program.canonicalize())
        .map_err(|error| format!("{}: {error}", program.display()))
}

/// Executes one run in its own process, because the program under test is a setting of the process.
/// Returns the report.
fn run(scenario: &Scenario, bug: Option<&str>, program: &Path) -> Result<Value, String> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let json = directory.path().join("report.json");
    let own = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(&own);
    command
        .env("QUORUN_BIN", program)
        .args(["--seed", "7", "--nodes", "3"])
        .args(["--mix-rate", scenario.mix_rate])
        .args(scenario.args)
        .args(["--until", &scenario.breaks.join(",")])
        .arg("--json")
        .arg(&json)
        .stdout(Stdio::null());
    if let Some(bug) = bug {
        command.args(["--env", &format!("QUORUN_BUG={bug}")]);
    }
    say(&format!(
        "--- {} with {}",
        scenario.bug,
        bug.unwrap_or("no bug")
    ));
    let status = command
        .status()
        .map_err(|error| format!("start {own:?} again: {error}"))?;
    let text = std::fs::read_to_string(&json).map_err(|error| {
        format!(
            "a run of {} has left no report ({status}): {error}",
            scenario.bug
        )
    })?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}
