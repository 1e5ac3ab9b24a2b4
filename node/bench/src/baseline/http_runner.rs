//! Other systems that run programs on request over HTTP: go-judge and Piston.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use url::Url;

use super::super::client::Nodes;
use super::runners::{Interpreter, PRINT_INTERPRETER};

/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit of a program. go-judge has no default.
const LIMIT: Duration = Duration::from_secs(30);
/// Memory limit of a program, as for `docker run`. go-judge has no default.
const MEMORY_BYTES: u64 = 256 << 20;
/// Maximum number of processes and threads of a program. go-judge has no default.
const PROCESSES: u64 = 64;
/// Maximum size of the output.
const OUTPUT_BYTES: u64 = 1 << 20;
/// Path of Piston's API, if the URL has none.
const PISTON_PATH: &str = "/api/v2";

/// API of a runner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunnerApi {
    /// REST API of go-judge.
    GoJudge,
    /// API of Piston, version 2.
    Piston,
}

impl RunnerApi {
    const ALL: [Self; 2] = [Self::GoJudge, Self::Piston];

    const fn name(self) -> &'static str {
        match self {
            Self::GoJudge => "go-judge",
            Self::Piston => "piston",
        }
    }
}

/// API and URL of a runner, as in `go-judge=http://127.0.0.1:5050`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunnerAddress {
    api: RunnerApi,
    url: Url,
}

impl FromStr for RunnerAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let example = "for example go-judge=http://127.0.0.1:5050";
        let (name, url) = text
            .split_once('=')
            .ok_or_else(|| format!("it should be an API and a URL, {example}"))?;
        let api = RunnerApi::ALL.into_iter().find(|api| api.name() == name);
        let api = api.ok_or_else(|| {
            let names = RunnerApi::ALL.map(RunnerApi::name).join(", ");
            format!("there is no API \"{name}\"; there are {names}")
        })?;
        let url = Url::parse(url).ok();
        let url = url.filter(|url| url.scheme() == "http" && url.has_host());
        let url = url.ok_or_else(|| format!("the URL should begin with http://, {example}"))?;
        Ok(Self { api, url })
    }
}

impl fmt::Display for RunnerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.url.as_str().trim_end_matches('/');
        write!(f, "{} at {url}", self.api.name())
    }
}

/// Runner that is asked over HTTP, with the same client as the cluster.
#[derive(Debug)]
pub struct HttpRunner {
    /// API and URL of the runner.
    pub address: RunnerAddress,
    /// Python interpreter of the runner.
    pub interpreter: Interpreter,
    client: RunnerClient,
}

impl HttpRunner {
    /// Connects to a runner, and asks it for its Python interpreter. go-judge starts `python`;
    /// Piston has interpreters of its own.
    pub async fn new(address: RunnerAddress, python: &str) -> anyhow::Result<Self> {
        let client = RunnerClient {
            // The runner is no node of the cluster, so it must not see the cluster's token.
            server: Nodes::without_token(address.url.as_str())?,
            path: address.url.path().trim_end_matches('/').to_owned(),
            api: address.api,
            python: python.to_owned(),
        };
        let printed = client.run(PRINT_INTERPRETER).await;
        let interpreter = printed.and_then(|printed| Interpreter::parse(&printed));
        Ok(Self {
            interpreter: interpreter.with_context(|| address.to_string())?,
            address,
            client,
        })
    }

    /// Runs a program and returns its output.
    pub async fn run(&self, program: &str) -> anyhow::Result<String> {
        let printed = self.client.run(program).await;
        printed.with_context(|| self.address.to_string())
    }
}

#[derive(Debug)]
struct RunnerClient {
    server: Nodes,
    path: String,
    api: RunnerApi,
    python: String,
}

impl RunnerClient {
    async fn run(&self, program: &str) -> anyhow::Result<String> {
        match self.api {
            RunnerApi::GoJudge => {
                let path = format!("{}/run", self.path);
                let body = go_judge_request(&self.python, program);
                let results: [GoJudgeResult; 1] = self.post(&path, &body).await?;
                let [result] = results;
                result.stdout()
            }
            RunnerApi::Piston => {
                let path = match self.path.as_str() {
                    "" => PISTON_PATH,
                    path => path,
                };
                let answer: PistonAnswer = self
                    .post(&format!("{path}/execute"), &piston_request(program))
                    .await?;
                answer.run.stdout()
            }
        }
    }

    async fn post<T: DeserializeOwned>(&self, path: &str, body: &Value) -> anyhow::Result<T> {
        let body = body.to_string().into();
        let sent = self
            .server
            .send(0, Method::POST, path, None, body, REQUEST_TIMEOUT)
            .await;
        let answer = sent.map_err(|error| anyhow!("{}: {}", error.kind(), error.text()))?;
        let text = String::from_utf8_lossy(&answer.body);
        ensure!(
            answer.status.is_success(),
            "{path} answered {}: {}",
            answer.status,
            text.trim()
        );
        serde_json::from_str(&text)
            .with_context(|| format!("{path} answered something else than expected: {text}"))
    }
}

/// Returns the body of `POST /run`. The interpreter gets the program on its command line, like a
/// bare one.
fn go_judge_request(python: &str, program: &str) -> Value {
    let output = |name| json!({ "name": name, "max": OUTPUT_BYTES });
    let ns = u64::try_from(LIMIT.as_nanos()).unwrap_or(u64::MAX);
    json!({ "cmd": [{
        "args": [python, "-c", program],
        "env": ["PATH=/usr/local/bin:/usr/bin:/bin"],
        "files": [{ "content": "" }, output("stdout"), output("stderr")],
        "cpuLimit": ns,
        "clockLimit": ns,
        "memoryLimit": MEMORY_BYTES,
        "procLimit": PROCESSES,
    }] })
}

/// Result of a command of go-judge.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct GoJudgeResult {
    status: String,
    exit_status: i64,
    #[serde(default)]
    error: String,
    /// Contents of the collected files, by name.
    #[serde(default)]
    files: BTreeMap<String, String>,
}

impl GoJudgeResult {
    fn stdout(mut self) -> anyhow::Result<String> {
        ensure!(
            self.status == "Accepted",
            "the program ended with \"{}\" ({}): {}{}",
            self.status,
            self.exit_status,
            self.error,
            self.files.get("stderr").map_or("", |text| text.trim())
        );
        self.files.remove("stdout").context("no stdout")
    }
}

/// Returns the body of `POST /execute`. Without limits, Piston applies its own.
fn piston_request(program: &str) -> Value {
    json!({
        "language": "python",
        "version": "3.x",
        "files": [{ "name": "main.py", "content": program }],
    })
}

/// Answer of Piston.
#[derive(Debug, Deserialize)]
struct PistonAnswer {
    run: PistonStage,
}

#[derive(Debug, Deserialize)]
struct PistonStage {
    stdout: String,
    stderr: String,
    /// Exit code, or `None` if a signal ended the program.
    code: Option<i64>,
    signal: Option<String>,
    /// Reason for a failure. Versions before 3.1 have none.
    message: Option<String>,
}

impl PistonStage {
    fn stdout(self) -> anyhow::Result<String> {
        // A program whose output was cut off may have the exit code 0.
        ensure!(
            self.code == Some(0) && self.signal.is_none() && self.message.is_none(),
            "the program failed (exit code {:?}, signal {:?}): {} {}",
            self.code,
            self.signal,
            self.message.as_deref().unwrap_or("no message;"),
            self.stderr.trim()
        );
        Ok(self.stdout)
    }
}

/// Repeats `work` with concurrent clients for `time`. Returns the number of runs per second.
pub async fn rate<W: Future<Output = anyhow::Result<()>>>(
    clients: usize,
    time: Duration,
    work: impl Fn() -> W,
) -> anyhow::Result<f64> {
    let begin = Instant::now();
    let client = async || {
        let mut done: u32 = 0;
        loop {
            work().await?;
            done += 1;
            if begin.elapsed() >= time {
                return anyhow::Ok(done);
            }
        }
    };
    let done = futures::future::try_join_all((0..clients).map(|_| client())).await?;
    let took = begin.elapsed().as_secs_f64();
    Ok(f64::from(done.into_iter().sum::<u32>()) / took)
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output, Stdio};

    use axum::body::Bytes;
    use axum::routing::post;
    use axum::{Json, Router};
    use http::{HeaderMap, StatusCode, header};

    use super::super::super::client::tests::node;
    use super::super::runners::{BareInterpreter, InterpreterSource};
    use super::*;

    type Reply = (StatusCode, Json<Value>);

    fn run(command: &mut Command) -> Output {
        command.stdin(Stdio::null()).output().unwrap()
    }

    fn text(bytes: &[u8]) -> String {
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    /// Request of go-judge, with the members that the tests use. Zero limits are not defaults: they
    /// are exceeded by every program.
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct JudgeRequest {
        cmd: Vec<JudgeCommand>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "camelCase")]
    struct JudgeCommand {
        args: Vec<String>,
        #[serde(default)]
        env: Vec<String>,
        #[serde(default)]
        files: Vec<JudgeFile>,
        #[serde(default)]
        cpu_limit: u64,
        #[serde(default)]
        clock_limit: u64,
        #[serde(default)]
        memory_limit: u64,
        #[serde(default)]
        proc_limit: u64,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct JudgeFile {
        content: Option<String>,
        name: Option<String>,
        max: Option<usize>,
    }

    /// Answers as go-judge does, and runs the command with the environment of the request alone.
    async fn judge(body: Bytes) -> Reply {
        let refused = |text: &str| (StatusCode::BAD_REQUEST, Json(text.into()));
        let request: JudgeRequest = match serde_json::from_slice(&body) {
            Ok(request) => request,
            Err(error) => return refused(&error.to_string()),
        };
        let [command] = &request.cmd[..] else {
            return refused("no cmd provided");
        };
        let valid = |file: &JudgeFile| {
            file.content.is_some() || (file.name.is_some() && file.max.is_some())
        };
        if !command.files.iter().all(valid) {
            return refused("file type is not valid for cmd");
        }
        let ended = |status: &str, code: Option<i32>, files: Value| {
            let result = json!({
                "status": status, "exitStatus": code.unwrap_or(9), "time": 1, "memory": 1,
                "runTime": 1, "files": files,
            });
            (StatusCode::OK, Json(json!([result])))
        };
        // Without a clock limit, the CPU limit is used for it.
        if command.cpu_limit == 0 {
            return ended("Time Limit Exceeded", None, json!({}));
        }
        assert!(command.clock_limit >= command.cpu_limit);
        if command.memory_limit == 0 {
            return ended("Memory Limit Exceeded", None, json!({}));
        }
        if command.proc_limit == 0 || !command.args[0].starts_with('/') {
            return ended("Internal Error", None, json!({}));
        }
        let environment = command.env.iter().map(|one| one.split_once('=').unwrap());
        let mut program = Command::new(&command.args[0]);
        let output = run(program
            .args(&command.args[1..])
            .env_clear()
            .envs(environment));
        let mut status = match output.status.code() {
            Some(0) => "Accepted",
            Some(_) => "Nonzero Exit Status",
            None => "Signalled",
        };
        // The position of a file is its descriptor.
        let mut files = BTreeMap::new();
        for (file, bytes) in command.files[1..]
            .iter()
            .zip([&output.stdout, &output.stderr])
        {
            let (name, max) = (file.name.as_ref().unwrap(), file.max.unwrap());
            if bytes.len() > max {
                status = "Output Limit Exceeded";
            }
            files.insert(name, text(&bytes[..bytes.len().min(max)]));
        }
        ended(status, output.status.code(), json!(files))
    }

    /// Answers as Piston does, with its default limit for the output.
    async fn piston(headers: HeaderMap, body: Bytes) -> Reply {
        const OUTPUT: usize = 1024;
        let refused = |status, text: &str| (status, Json(json!({ "message": text })));
        let kind = headers.get(header::CONTENT_TYPE);
        if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json")) {
            let text = "requests must be of type application/json";
            return refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, text);
        }
        assert!(!headers.contains_key(header::AUTHORIZATION));
        let body: Value = serde_json::from_slice(&body).unwrap();
        for (valid, error) in [
            (
                body["language"].is_string(),
                "language is required as a string",
            ),
            (
                body["version"].is_string(),
                "version is required as a string",
            ),
            (body["files"].is_array(), "files is required as an array"),
            (
                body["files"][0]["content"].is_string(),
                "files[0].content is required as a string",
            ),
            (
                body["language"] == "python" && body["version"] == "3.x",
                "runtime is unknown",
            ),
        ] {
            if !valid {
                return refused(StatusCode::BAD_REQUEST, error);
            }
        }
        let source = body["files"][0]["content"].as_str().unwrap();
        let output = run(Command::new("python3").args(["-c", source]));
        let code = output.status.code();
        let (mut stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        let (mut code, mut signal, mut message) = match code {
            Some(0) => (code, None, None),
            _ => (
                code,
                None,
                Some(format!("Exited with error status {code:?}")),
            ),
        };
        if stdout.len() > OUTPUT {
            (code, signal) = (None, Some("SIGKILL"));
            message = Some("stdout length exceeded".to_owned());
            stdout.clear();
        }
        let run = json!({
            "output": format!("{stdout}{stderr}"), "stdout": stdout, "stderr": stderr,
            "code": code, "signal": signal, "message": message, "status": null,
            "cpu_time": 1, "wall_time": 1, "memory": 1,
        });
        let answer = json!({ "language": "python", "version": "3.12.0", "run": run });
        (StatusCode::OK, Json(answer))
    }

    async fn runner(
        api: &str,
        app: Router,
        path: &str,
        python: &str,
    ) -> anyhow::Result<HttpRunner> {
        let (url, _) = node(app).await;
        let address: RunnerAddress = format!("{api}={url}{path}").parse().unwrap();
        HttpRunner::new(address, python).await
    }

    fn python() -> Interpreter {
        let who = Interpreter {
            path: String::new(),
            version: String::new(),
        };
        let bare = BareInterpreter::find(InterpreterSource::Host, &who, "", "python3");
        bare.unwrap().who
    }

    #[tokio::test]
    async fn go_judge_runs_programs() {
        let python = python();
        let app = || Router::new().route("/run", post(judge));
        let judge = runner("go-judge", app(), "", &python.path).await.unwrap();
        assert_eq!(judge.interpreter, python);
        assert_eq!(judge.run("print('hello')").await.unwrap(), "hello\n");
        let failed = judge.run("import missing").await.unwrap_err();
        let failed = format!("{failed:#}");
        for words in [
            "go-judge at http://",
            "Nonzero Exit Status",
            "No module named",
        ] {
            assert!(failed.contains(words), "{failed}");
        }
        let long = format!("print('x' * {OUTPUT_BYTES})");
        let long = format!("{:#}", judge.run(&long).await.unwrap_err());
        assert!(long.contains("Output Limit Exceeded"), "{long}");
        let app = Router::new().nest("/judge", app());
        runner("go-judge", app, "/judge/", &python.path)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn piston_runs_programs() {
        let app = |path| Router::new().route(path, post(piston));
        let usual = runner("piston", app("/api/v2/execute"), "", "/no/python").await;
        let usual = usual.unwrap();
        assert_eq!(usual.interpreter, python());
        assert_eq!(usual.run("print('hello')").await.unwrap(), "hello\n");
        let failed = format!("{:#}", usual.run("import missing").await.unwrap_err());
        assert!(failed.contains("No module named"), "{failed}");
        let long = format!("{:#}", usual.run("print('x' * 2000)").await.unwrap_err());
        assert!(long.contains("stdout length exceeded"), "{long}");
        let app = app("/api/v2/piston/execute");
        runner("piston", app, "/api/v2/piston", "").await.unwrap();
    }

    #[tokio::test]
    async fn wrong_servers_are_reported() {
        let app = || Router::new().route("/run", post(async || "[]"));
        let empty = runner("go-judge", app(), "", "/bin/true")
            .await
            .unwrap_err();
        assert!(format!("{empty:#}").contains("something else"), "{empty:#}");
        let other = runner("piston", app(), "", "").await.unwrap_err();
        assert!(format!("{other:#}").contains("404"), "{other:#}");
    }

    #[test]
    fn addresses_are_parsed() {
        let address: RunnerAddress = "piston=http://host:2000/".parse().unwrap();
        assert_eq!(address.to_string(), "piston at http://host:2000");
        for (wrong, words) in [
            ("http://host", "an API and a URL"),
            ("judge0=http://host", "there are go-judge, piston"),
            ("piston=host:2000", "should begin with http://"),
            ("piston=https://host", "should begin with http://"),
        ] {
            let error = wrong.parse::<RunnerAddress>().unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[tokio::test]
    async fn rate_sums_all_clients() {
        let together = tokio::sync::Barrier::new(3);
        let work = || async {
            together.wait().await;
            Ok(())
        };
        // Each client runs once: the barrier opens only for all three.
        let rate_of = rate(3, Duration::ZERO, work).await.unwrap();
        assert!(rate_of > 0.0, "{rate_of}");
        let broken = || async { Err(anyhow!("broken")) };
        assert!(rate(2, Duration::from_secs(60), broken).await.is_err());
    }
}
