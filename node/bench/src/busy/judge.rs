//! Client of the reference judge, `judge.py`.

use std::path::Path;

use anyhow::Context;
use serde_json::{Value, json};

use super::TIMEOUT;
use super::rows::{Case, Problem, Row};
use crate::reference::Container;

const SCRIPT: &str = include_str!("judge.py");

/// Judge in a container, with or without isolate.
pub(super) struct ReferenceJudge(Container);

impl ReferenceJudge {
    /// Starts the plain judge, and a second one if there is an `isolate`.
    pub(super) fn start_all(
        image: &str,
        isolate: Option<&Path>,
        workers: usize,
    ) -> anyhow::Result<Vec<Self>> {
        let command = ["python3", "-c", SCRIPT, &workers.to_string()];
        let containers = Container::start_all(image, isolate, &command)?;
        Ok(containers.into_iter().map(Self).collect())
    }

    pub(super) async fn store(&mut self, problem: Problem, cases: &[Case]) -> anyhow::Result<()> {
        self.send(&store_request(problem, cases), problem.name())
            .await
    }

    /// Runs one case, which loads the toolchain into the page cache.
    pub(super) async fn warm_up(&mut self, row: &Row) -> anyhow::Result<()> {
        self.send(&judge_request(row, 1, 1), row.name).await
    }

    /// Judges `count` new submissions. Returns an error if any output is wrong.
    pub(super) async fn judge(&mut self, row: &Row, count: usize) -> anyhow::Result<()> {
        let cases = row.problem.case_lines().len();
        self.send(&judge_request(row, count, cases), row.name).await
    }

    async fn send(&mut self, request: &Value, subject: &str) -> anyhow::Result<()> {
        let response = self.0.request(&format!("{request}\n"), TIMEOUT).await;
        response.with_context(|| format!("{} has failed for {subject}", self.0.name()))?;
        Ok(())
    }
}

fn store_request(problem: Problem, cases: &[Case]) -> Value {
    json!({ "store": { "problem": problem.name(), "cases": cases } })
}

fn judge_request(row: &Row, count: usize, cases: usize) -> Value {
    let sources: Vec<_> = (0..count).map(|_| row.solution.unseen()).collect();
    json!({ "judge": {
        "problem": row.problem.name(),
        "cases": cases,
        "file": row.solution.file,
        "compile": row.solution.compile,
        "run": row.solution.run,
        "sources": sources,
    } })
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::busy::rows::ROWS;

    #[test]
    fn wrong_output_ends_the_judge() {
        let row = &ROWS[0];
        let mut cases = row.problem.generate();
        cases[2].expected += "1\n";
        let mut judge = Command::new("python3")
            .args(["-c", SCRIPT, "2"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        for request in [
            store_request(row.problem, &cases),
            judge_request(row, 3, 2),
            judge_request(row, 1, 3),
        ] {
            writeln!(judge.stdin.as_mut().unwrap(), "{request}").unwrap();
        }

        let output = judge.wait_with_output().unwrap();
        assert_eq!(output.stdout, b"ok\nok\n", "{output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(stderr, "main.c: wrong answer for case 3 of tiny\n");
    }
}
