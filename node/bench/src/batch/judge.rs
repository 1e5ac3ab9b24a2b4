//! Client of the reference judge, `judge.py`.

use std::path::Path;

use anyhow::Context;
use serde_json::{Value, json};

use super::{Case, TIMEOUT};
use crate::reference::Container;
use crate::solution::Solution;

const SCRIPT: &str = include_str!("judge.py");

/// Judge in a container, with or without isolate.
pub struct ReferenceJudge(Container);

impl ReferenceJudge {
    pub fn start(image: &str, isolate: Option<&Path>, workers: usize) -> anyhow::Result<Self> {
        let command = ["python3", "-c", SCRIPT, &workers.to_string()];
        Container::start(image, isolate, &command).map(Self)
    }

    pub async fn store(&mut self, problem: &str, cases: &[Case]) -> anyhow::Result<()> {
        self.send(&store_request(problem, cases), problem).await
    }

    /// Runs one case, which loads the toolchain into the page cache.
    pub async fn warm_up(&mut self, problem: &str, solution: &Solution) -> anyhow::Result<()> {
        self.judge(problem, solution, 1, 1).await
    }

    /// Judges `count` new submissions with the first `cases`. Returns an error if any output is wrong.
    pub async fn judge(
        &mut self,
        problem: &str,
        solution: &Solution,
        count: usize,
        cases: usize,
    ) -> anyhow::Result<()> {
        let request = judge_request(problem, solution, count, cases);
        self.send(&request, &format!("{}/{problem}", solution.name))
            .await
    }

    async fn send(&mut self, request: &Value, subject: &str) -> anyhow::Result<()> {
        let response = self.0.request(&format!("{request}\n"), TIMEOUT).await;
        response.with_context(|| format!("{} has failed for {subject}", self.0.name()))?;
        Ok(())
    }
}

fn store_request(problem: &str, cases: &[Case]) -> Value {
    json!({ "store": { "problem": problem, "cases": cases } })
}

fn judge_request(problem: &str, solution: &Solution, count: usize, cases: usize) -> Value {
    let sources: Vec<_> = (0..count).map(|_| solution.unseen()).collect();
    json!({ "judge": {
        "problem": problem,
        "cases": cases,
        "file": solution.file,
        "compile": solution.compile,
        "run": solution.run,
        "sources": sources,
    } })
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::solution::solution;

    #[test]
    fn wrong_output_ends_the_judge() {
        let solution = solution!("solutions/sums" "c" "main.c" "//" "gcc -o main main.c" "./main");
        let cases = ["3\n", "3\n", "3\n1\n"].map(|expected| Case {
            input: "3\n".into(),
            expected: expected.into(),
        });
        let mut judge = Command::new("python3")
            .args(["-c", SCRIPT, "2"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        for request in [
            store_request("tiny", &cases),
            judge_request("tiny", &solution, 3, 2),
            judge_request("tiny", &solution, 1, 3),
        ] {
            writeln!(judge.stdin.as_mut().unwrap(), "{request}").unwrap();
        }

        let output = judge.wait_with_output().unwrap();
        assert_eq!(output.stdout, b"ok\nok\n", "{output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(stderr, "main.c: wrong answer for case 3 of tiny\n");
    }
}
