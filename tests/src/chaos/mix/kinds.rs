//! The requests and the right result of each kind of job.

use std::time::Instant;

use reqwest::Method;
use serde_json::{Value, json};

use super::job::{Ending, JobClient, id_of};
use super::plan::JobKind;
use super::scripts::{Pair, Program, SECOND_PASS};
use super::server::{Reply, Server};
use crate::chaos::caller::{Caller, Request};
use crate::chaos::history::Invariant;

/// Number of bytes that make a file too large for a result.
const PADDING: usize = 100_000;

/// Returns from the function unless a job has the right result so far.
macro_rules! verified {
    ($ending:expr) => {
        match $ending? {
            Ending::Verified => {}
            other => return Some(other),
        }
    };
}

impl JobClient<'_> {
    /// Carries out the plan.
    pub(super) async fn run(self, server: &Server) -> Option<Ending> {
        match self.plan.kind {
            JobKind::Cases
            | JobKind::Checker
            | JobKind::Interactor
            | JobKind::Passes
            | JobKind::Parallel => Box::pin(self.judged()).await,
            JobKind::Attached => Box::pin(self.attached()).await,
            JobKind::StoredFiles => Box::pin(self.stored_files()).await,
            JobKind::Network => Box::pin(self.network(server)).await,
            JobKind::Session => Box::pin(self.session()).await,
            JobKind::Rejudging => Box::pin(self.rejudging()).await,
        }
    }

    /// Returns the inputs of the test cases.
    fn inputs(self) -> impl Iterator<Item = u64> {
        let cases = match self.plan.kind {
            JobKind::Parallel => 5,
            _ => 2,
        };
        (self.plan.number..).take(cases)
    }

    /// Returns the test cases, the judge and the limits, for a job or a problem.
    fn judging(self) -> Value {
        let mut fields = match self.plan.pair() {
            Some(pair) => pair.judging(self.plan.kind == JobKind::Passes),
            None => json!({ "limits": self.plan.program.limits() }),
        };
        let case = |n| json!({ "stdin": format!("{n}\n"), "expected": format!("{}\n", n * 2) });
        fields["tests"] = self.inputs().map(case).collect();
        if self.plan.kind == JobKind::Parallel {
            fields["parallel"] = json!(3);
        }
        fields
    }

    /// Checks a finished job with test cases.
    fn check_cases(self, shown: &Value) -> Option<Ending> {
        let compared = self.plan.program.compared();
        let verdict = self.plan.pair().map_or(compared, Pair::verdict);
        verified!(self.ending(shown, verdict));
        for (index, input) in self.inputs().enumerate() {
            let case = &shown["tests"][index];
            let what = format!("case {index} should be {verdict}");
            self.expect(case["verdict"] == verdict, &what, case)?;
            if verdict == "internal_error" {
                // The failure of the judge ends the job.
                let message = case["message"].as_str().unwrap_or_default();
                let blamed = ["the checker", "the interactor"].map(|role| message.contains(role));
                return self.expect(blamed.contains(&true), "its judge should fail", case);
            }
            if self.plan.kind == JobKind::Passes && verdict == "accepted" {
                let second = (input + SECOND_PASS).to_string();
                self.expect(case["team_message"] == second, "a pass is missing", case)?;
            }
        }
        Some(Ending::Verified)
    }

    /// Checks a finished job without test cases, whose program has read `input`.
    fn check_output(self, shown: &Value, input: u64) -> Option<Ending> {
        verified!(self.ending(shown, self.plan.program.verdict()));
        let stdout = self.plan.program.stdout(input);
        let holds = stdout.as_ref().is_none_or(|text| shown["stdout"] == *text);
        self.expect(holds, &format!("it should print {stdout:?}"), shown)
    }

    async fn judged(self) -> Option<Ending> {
        let mut body = self.judging();
        body["source"] = json!(self.plan.program.source());
        let id = self.submit(body).await?;
        self.check_cases(&self.follow(&id).await?)
    }

    async fn attached(self) -> Option<Ending> {
        let (program, input) = (self.plan.program, self.plan.number);
        let body =
            json!({ "source": program.source(), "interactive": true, "limits": program.limits() });
        let id = self.submit(body).await?;
        let shown = tokio::select! {
            shown = self.follow(&id) => shown?,
            never = self.plan.attacher.run(self.caller, &id, input) => never,
        };
        // The input ends if no client reaches the program for ten seconds.
        let without_input = program.stdout(0).filter(|text| shown["stdout"] == *text);
        if without_input.is_some() && without_input != program.stdout(input) {
            return Some(Ending::Disrupted);
        }
        self.check_output(&shown, input)
    }

    /// Runs a program that reads a stored file as its stdin and as a file, and writes another one.
    async fn stored_files(self) -> Option<Ending> {
        let (program, input) = (self.plan.program, self.plan.number);
        let content = format!("{input}\n{}", " ".repeat(PADDING));
        let request = Request::new(Method::POST, "/v1/files", &[200, 201]);
        let stored = self.caller.send(request.body(&content)).await?.json();
        let source = format!("cat data data > twice\n{}", program.source());
        let body = json!({
            "files": [
                { "name": "main.sh", "content": source },
                { "name": "data", "sha256": stored["sha256"] },
            ],
            "stdin_sha256": stored["sha256"],
            "outputs": ["twice"],
            "limits": program.limits(),
        });
        let id = self.submit(body).await?;
        let shown = self.follow(&id).await?;
        verified!(self.check_output(&shown, input));
        if program == Program::Sleeps {
            // Its time may have ended before it wrote the file.
            return Some(Ending::Verified);
        }
        let file = &shown["files"][0];
        let Some(hash) = file["sha256"].as_str() else {
            let has_reason = file["not_stored"].is_string();
            self.expect(has_reason, "its output file is missing", &shown)?;
            return Some(Ending::Disrupted);
        };
        let path = format!("/v1/files/{hash}");
        let request = Request::new(Method::GET, &path, &[200]);
        let written = self.caller.send(request).await?.text();
        self.expect(
            written == content.repeat(2),
            "its output file differs",
            &shown,
        )
    }

    async fn network(self, server: &Server) -> Option<Ending> {
        let (program, reply) = (self.plan.program, self.plan.reply);
        let body = json!({
            "source": server.fetch(reply, self.plan.number) + &program.source(),
            "network": [server.host()],
            "limits": program.limits(),
        });
        let id = self.submit(body).await?;
        let input = match reply {
            Reply::Closes => 0,
            _ => self.plan.number,
        };
        self.check_output(&self.follow(&id).await?, input)
    }

    /// Runs the program as a command in a new session. The session must work afterwards.
    async fn session(self) -> Option<Ending> {
        let (caller, name) = (self.caller, self.plan.name());
        let settings = json!({ "language": "bash", "limits": Program::Right.limits() });
        let created = caller.post("/v1/sessions", &name, &settings).await?;
        let session = format!("/v1/sessions/{}", id_of(&created));
        let (first, shown) = self.command(&session, self.plan.program, true).await?;
        let ending = self.check_output(&shown, self.plan.number)?;
        let (second, shown) = self.command(&session, Program::Right, false).await?;
        if self.ending(&shown, "accepted")? == Ending::Verified {
            let stdout = Program::Right.stdout(self.plan.number);
            let holds = second == first + 1 && shown["stdout"] == json!(stdout);
            self.expect(holds, "the next run is wrong", &shown)?;
        }
        caller.delete(&session).await?;
        Some(ending)
    }

    /// Runs a command in a session. Returns the number and the result of the run.
    async fn command(self, session: &str, program: Program, first: bool) -> Option<(u64, Value)> {
        let body = json!({
            "command": program.source(),
            "stdin": format!("{}\n", self.plan.number),
            "limits": program.limits(),
        });
        let (path, key) = (format!("{session}/runs?wait=0"), format!("first-{first}"));
        let request = Request::new(Method::POST, &path, &[200, 202]);
        let run = self
            .caller
            .send(request.key(&key).body(&body))
            .await?
            .json();
        match first {
            true => self.follow(id_of(&run)).await?,
            false => self.finished(id_of(&run)).await?,
        };
        let number = run["run"].as_u64().unwrap_or_default();
        let shown = self.caller.get(&format!("{session}/runs/{number}")).await?;
        Some((number, shown))
    }

    /// Judges a submission to a stored problem twice. A cancellation removes the rejudging.
    async fn rejudging(self) -> Option<Ending> {
        let (caller, name) = (self.caller, self.plan.name());
        let problem = format!("/v1/problems/{name}");
        let request = Request::new(Method::PUT, &problem, &[200, 201]);
        caller.send(request.body(&self.judging())).await?;
        let body = json!({ "problem": name, "source": self.plan.program.source() });
        let old = self.submit(body).await?;
        self.check_cases(&self.finished(&old).await?)?;

        let request = Request::new(Method::POST, "/v1/rejudgings", &[201]);
        let created = caller.send(request.body(&json!({ "ids": [old] }))).await?;
        let rejudging = format!("/v1/rejudgings/{}", id_of(&created.json()));
        let ending = match self.plan.cancellation {
            Some(cancellation) => {
                tokio::time::sleep(cancellation.delay).await;
                Ending::Cancelled
            }
            None => self.apply(&rejudging, &old).await?,
        };
        caller.delete(&rejudging).await?;
        caller.delete(&problem).await?;
        Some(ending)
    }

    /// Checks the new result of the only job of a rejudging, and makes it count.
    async fn apply(self, rejudging: &str, old: &str) -> Option<Ending> {
        let caller = self.caller;
        reaches(caller, rejudging, "ready").await?;
        let page = caller.get(&format!("{rejudging}/jobs")).await?;
        let is_one = page["jobs"].as_array().map(Vec::len) == Some(1);
        self.expect(is_one, "one job should be judged again", &page)?;
        let new = id_of(&page["jobs"][0]["after"]);
        let judged = self.finished(new).await?;
        let ending = self.check_cases(&judged)?;
        let path = format!("{rejudging}/apply");
        caller
            .send(Request::new(Method::POST, &path, &[200]))
            .await?;
        reaches(caller, rejudging, "applied").await?;
        let shown = caller.get(&format!("/v1/jobs/{old}")).await?;
        let counts = (judged["verdict"] != "internal_error").then_some(new);
        let holds = shown["replaced_by"]["id"].as_str() == counts;
        self.expect(holds, &format!("replaced_by should be {counts:?}"), &shown)?;
        Some(ending)
    }
}

/// Waits until a rejudging is in a state.
async fn reaches(caller: Caller<'_>, rejudging: &str, state: &str) -> Option<()> {
    let (path, mut since) = (format!("{rejudging}?wait=2"), Instant::now());
    loop {
        let shown = caller.get(&path).await?;
        if shown["state"] == state {
            return Some(());
        }
        if !caller.may_wait(&mut since) {
            let what = format!("a rejudging does not become {state}: {shown}");
            return caller.violated(Invariant::I14, what);
        }
    }
}

/// Waits for the rejudgings that requests without an answer have created.
pub(super) async fn await_other_rejudgings(caller: Caller<'_>) -> Option<()> {
    let listed = caller.get("/v1/rejudgings").await?;
    for rejudging in listed["rejudgings"].as_array()? {
        if rejudging["state"] == "selecting" || rejudging["state"] == "judging" {
            let path = format!("/v1/rejudgings/{}", id_of(rejudging));
            reaches(caller, &path, "ready").await?;
        }
    }
    Some(())
}
