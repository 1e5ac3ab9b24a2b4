//! Measures the processor time of Python programs with and without a template. Both kinds take
//! turns in the same sandboxes, whose processor time includes the warden and the template.
//!
//! ```text
//! cargo run -p quorun-executor --example forks [-- ROUNDS]
//! ```

#![allow(clippy::unwrap_used, missing_docs)]

#[path = "../tests/common/mod.rs"]
mod common;

use std::fs::read_to_string;

use common::docker::{containers, docker, with_labels};
use quorun_executor::{Executor, Labels};

/// Number of programs in one measurement.
const EACH: u32 = 20;

const PROGRAMS: [(&str, &str); 3] = [
    ("hello", "print('hello')"),
    (
        "json, re, random",
        "import json, re, random; print('hello')",
    ),
    ("numpy", "import numpy; print('hello')"),
];

/// Returns the processor time of a process and its sandbox, in milliseconds.
fn usage_of(pid: &str) -> f64 {
    let groups = read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let old = groups.lines().find_map(|line| line.split_once("cpuacct:"));
    if let Some((_, path)) = old {
        let usage = read_to_string(format!("/sys/fs/cgroup/cpuacct{path}/cpuacct.usage")).unwrap();
        return usage.trim().parse::<f64>().unwrap() / 1e6;
    }
    let path = groups.trim().trim_start_matches("0::");
    let usage = read_to_string(format!("/sys/fs/cgroup{path}/cpu.stat")).unwrap();
    let usage = usage
        .lines()
        .next()
        .unwrap()
        .trim_start_matches("usage_usec ");
    usage.parse::<f64>().unwrap() / 1e3
}

/// Returns the processor time of all sandboxes since their start, in milliseconds.
fn usage(labels: &Labels) -> f64 {
    let pid = |id: &String| docker(&["inspect", "--format", "{{.State.Pid}}", id]);
    let sandboxes = containers(labels);
    let pids = sandboxes.iter().map(pid);
    // One that is being created has no process yet.
    let running = pids.filter(|pid| pid != "0");
    running.map(|pid| usage_of(&pid)).sum()
}

/// Returns the processor time of one program in milliseconds.
async fn cost(executor: &Executor, labels: &Labels, source: &'static str, fresh: bool) -> f64 {
    let mut task = common::task(common::python(), source);
    task.spec.fresh_interpreter = fresh;
    // There may be two sandboxes, which take turns.
    for _ in 0..2 {
        common::run(executor, task.clone()).await;
    }
    let before = usage(labels);
    for _ in 0..EACH {
        common::assert_prints(&common::run(executor, task.clone()).await, b"hello\n");
    }
    (usage(labels) - before) / f64::from(EACH)
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn main() {
    let rounds = std::env::args().nth(1);
    let rounds: usize = rounds.map_or(9, |text| text.parse().unwrap());
    with_labels(
        |options| options.max_jobs_per_sandbox = Some(u32::MAX),
        move |executor, labels| async move {
            println!("{:18} {:>8} {:>8}", "ms", "started", "forked");
            for (name, source) in PROGRAMS {
                let (mut started, mut forked) = (Vec::new(), Vec::new());
                for _ in 0..rounds {
                    started.push(cost(&executor, &labels, source, true).await);
                    forked.push(cost(&executor, &labels, source, false).await);
                }
                let (started, forked) = (median(&mut started), median(&mut forked));
                println!("{name:18} {started:8.2} {forked:8.2}");
            }
        },
    );
}
