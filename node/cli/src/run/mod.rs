//! The `quorun run` command.

pub(crate) mod attach;
mod case_details;
pub mod cases;
mod class;
mod difference;
mod doubt;
mod end_of_input;
mod file_name;
mod file_watcher;
pub(crate) mod function_tests;
mod grader;
mod handin;
mod handin_language;
pub(crate) mod input;
pub(crate) mod job;
mod layout;
mod litter;
pub(crate) mod outputs;
pub(crate) mod package;
pub(crate) mod test_files;
mod unchecked;
mod unfinished_jobs;
mod unit_files;
pub(crate) mod validation;
pub(crate) mod visibility;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::event::{OutputEvent, ReplacedEvent};
use quorun_api::job::Job;
use quorun_api::problem::Problem;
use quorun_api::words::Stream;
use quorun_client::error::{self as errors, ErrorResponse};
use quorun_client::target::Target;
use quorun_client::{self as client, Client, IDEMPOTENCY_KEY};
use serde_json::{Value, json};

use super::outcome::{self, SIGNALLED, narrow};
use super::pages::problem_path;
use super::stream::{Event, Events};
use super::system::{self, Signal, Signals};
use super::text_files::TextArgs;
use super::uploads::Uploads;
use super::{NOT_RUN, out, printable};
use attach::AttachOptions;
use class::course::Course;
use class::options::ClassArgs;
use file_watcher::FileWatcher;
use grader::Grader;
use input::{Input, StdinReader};
use job::Languages;
use test_files::{Purpose, TestArgs};

pub use unfinished_jobs::{UnfinishedJobs, submit_and_wait, until_interrupted};

/// Run a program on a cluster.
#[derive(Args, Clone, Debug, Default)]
#[command(group(clap::ArgGroup::new("judged").multiple(true)
    .args(["tests", "unit_tests", "hidden_tests", "problem", "starter"])
    .conflicts_with_all(["stdin", "interactive", "output"])))]
pub struct RunArgs {
    /// Program file, or - for stdin. If there are several files, the first is the program and the
    /// others are placed beside it (with --each, each file is a separate program)
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Language of the program [default: from the first file's extension]
    #[arg(long, value_name = "NAME")]
    lang: Option<String>,
    /// File to use as the program's input, or - to read all of stdin [default: stdin if it is a
    /// pipe, file or socket; otherwise empty]
    #[arg(long, value_name = "FILE")]
    stdin: Option<PathBuf>,
    /// Environment variable of the program; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Resource limit of the program, such as wall_ms=10000; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Extra compiler argument, such as -DALL_TESTS; repeatable
    #[arg(long, value_name = "WORD", allow_hyphen_values = true)]
    compile_arg: Vec<String>,
    /// Label of the job, for `quorun jobs --label`; repeatable
    #[arg(long, value_name = "TEXT")]
    label: Vec<String>,
    /// End user on whose behalf the job runs
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Run only on a node with this label, such as gpu or 'memory>=32g'; repeatable
    #[arg(long, value_name = "LABEL")]
    require: Vec<String>,
    /// Environment with the packages that the program needs; see `quorun env build`
    #[arg(long, value_name = "NAME", conflicts_with = "problem")]
    environment: Option<String>,
    /// Allow network access to this host, such as pypi.org or '*.example.com'; repeatable
    #[arg(long, value_name = "HOST")]
    network: Vec<String>,
    /// Connect this terminal to the program, to type its input while it runs
    #[arg(long, short, conflicts_with_all = ["watch", "json"])]
    interactive: bool,
    #[command(flatten)]
    tests: TestArgs,
    /// Judge the program against a stored problem; OWNER/NAME for one that is shared with you
    #[arg(long, value_name = "NAME", conflicts_with = "test_files")]
    problem: Option<String>,
    /// With --problem: run only the sample tests, without recording a score
    #[arg(long, requires = "problem")]
    samples: bool,
    /// With --problem: run your own test case, without recording a score. Pass the program's input,
    /// or for a function its arguments, such as '[2,7], 9'; repeatable
    #[arg(long, value_name = "INPUT", requires = "problem", allow_hyphen_values = true,
        conflicts_with_all = ["samples", "each", "test_files"])]
    case: Vec<String>,
    /// Judge each file, directory or archive separately, or each student in an export from a
    /// learning platform. Exits with 1 if a program fails, 3 if all fail in the same way, and 125
    /// if one could not be judged
    #[arg(long, requires = "judged", conflicts_with = "watch")]
    each: bool,
    #[command(flatten)]
    class: ClassArgs,
    /// With --each: file or directory of a reference solution, which must pass before any
    /// submission is judged; repeatable
    #[arg(
        long,
        value_name = "PATH",
        requires = "each",
        conflicts_with = "problem"
    )]
    solution: Vec<PathBuf>,
    /// Add this file, or the contents of this directory, to the program. Files with the same names
    /// are replaced; repeatable
    #[arg(long, value_name = "PATH")]
    with: Vec<PathBuf>,
    /// With --each: name of the file to run, if a submission contains it [default: detected from
    /// the file contents]
    #[arg(long, value_name = "NAME", requires = "each")]
    entrypoint: Option<PathBuf>,
    /// The files of the course, if its starter is given.
    #[arg(skip)]
    course: Option<Course>,
    /// True if unit tests load the program.
    #[arg(skip)]
    is_library: bool,
    /// Paths at which the unit tests of `problem` expect the program's files.
    #[arg(skip)]
    layout: Vec<String>,
    /// True if `case` has the arguments of a function.
    #[arg(skip)]
    is_function: bool,
    /// Write the files that the program creates into this directory
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Only write files with this name or matching this pattern, such as '*.png'; repeatable
    /// [default: all]
    #[arg(long, value_name = "PATTERN", requires = "output")]
    outputs: Vec<String>,
    /// Run the program again whenever a file changes
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    text: TextArgs,
    #[command(flatten)]
    target: Target,
    /// Arguments of the program
    #[arg(last = true)]
    args: Vec<String>,
}

impl RunArgs {
    /// Returns whether `--entrypoint` names this file of the job.
    fn starts_with(&self, file: &std::path::Path) -> bool {
        self.entrypoint
            .as_ref()
            .is_some_and(|name| name.ends_with(file))
    }

    /// Finds out how the tests use the program.
    async fn inspect_tests(&mut self, client: &Client) -> anyhow::Result<()> {
        let Some(name) = &self.problem else {
            self.is_library = self.tests.has_unit_tests();
            return Ok(());
        };
        let query = if self.case.is_empty() {
            ""
        } else {
            "include=content"
        };
        let path = problem_path(name, query);
        match client.ask::<Value>(Method::GET, &path, None).await {
            Ok(problem) => {
                self.is_library = problem["tests"] == 0;
                self.layout = layout::paths(&problem["layout"]);
                self.is_function = function_tests::are_in(&problem["content"]);
            }
            // The submission reports a problem that does not exist.
            Err(_) if self.case.is_empty() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the test case for a value of `--case`.
    fn custom_test(&self, input: &str) -> anyhow::Result<Value> {
        if !self.is_function {
            let lines = input.strip_suffix('\n').unwrap_or(input);
            return Ok(json!({ "stdin": format!("{lines}\n") }));
        }

        // As text, numbers keep all their digits.
        let arguments = format!("[{input}]");
        if serde_json::from_str::<serde::de::IgnoredAny>(&arguments).is_err() {
            return Err(errors::usage(&anyhow!(
                "--case {input}: it should be comma-separated JSON values, such as '[2,7], \"text\"'"
            )));
        }
        Ok(json!({ "stdin": arguments }))
    }

    fn is_judged(&self) -> bool {
        self.problem.is_some() || self.tests.paths().next().is_some()
    }

    /// Returns the members of a submission that say how it is judged, or null.
    fn judging(&self) -> anyhow::Result<Value> {
        match &self.problem {
            Some(name) if !self.case.is_empty() => {
                let tests = self.case.iter().map(|input| self.custom_test(input));
                let tests: Value = tests.collect::<anyhow::Result<_>>()?;
                Ok(json!({ "problem": name, "custom_tests": tests }))
            }
            Some(name) if self.samples => Ok(json!({ "problem": name, "samples_only": true })),
            Some(name) => Ok(json!({ "problem": name })),
            None if self.each => self.tests.read(Purpose::Class, &Value::Null, self.text),
            None => self
                .tests
                .read(Purpose::OwnProgram, &Value::Null, self.text),
        }
    }
}

/// Result of a run.
#[derive(Clone, Copy, Debug)]
struct RunExit {
    code: u8,
    /// True if a signal to this process ended the run.
    interrupted: bool,
}

impl From<u8> for RunExit {
    fn from(code: u8) -> Self {
        Self {
            code,
            interrupted: false,
        }
    }
}

/// Runs the program, streams its output, and exits with its exit code.
pub fn run(mut args: RunArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        args.files = system::expand_wildcards(&args.files).into_owned();
        input::check(&args)?;
        if let Some(starter) = &args.class.starter {
            let course = Course::read(starter, &args.solution, &mut args.tests);
            args.course = Some(course.map_err(|error| errors::usage(&error))?);
        }
        args.inspect_tests(&client).await?;
        if let Some(directory) = &args.output {
            // Before the program runs, not after it.
            outputs::prepare(directory)?;
        }
        let ended = if args.each {
            class::judge(&client, &args).await?
        } else if args.watch {
            run_on_change(&client, &args).await?
        } else {
            run_once(&client, &args, &UnfinishedJobs::default(), None).await?
        };
        Ok(ExitCode::from(ended.code))
    })
}

/// Runs the program once. `read` is its stdin, if the caller has read that already.
async fn run_once(
    client: &Client,
    args: &RunArgs,
    unfinished: &UnfinishedJobs,
    read: Option<&[u8]>,
) -> anyhow::Result<RunExit> {
    let ended = Box::pin(run_job(client, args, unfinished, read)).await;
    if ended
        .as_ref()
        .is_err_and(|error| error.is::<out::ReaderGone>())
    {
        // A local program would be ended by SIGPIPE at its next output, so cancel the job.
        unfinished.cancel(client).await;
    }
    ended
}

async fn run_job(
    client: &Client,
    args: &RunArgs,
    unfinished: &UnfinishedJobs,
    read: Option<&[u8]>,
) -> anyhow::Result<RunExit> {
    let mut judging = args.judging()?;
    if let [path] = &args.files[..]
        && args.is_library
        && path.is_file()
        && layout::path_of_argument(path).contains('/')
    {
        return Box::pin(run_handin(client, args, &judging, unfinished)).await;
    }

    let languages = Languages::new();
    let uploads = Uploads::new(client);
    let (files, mut notes) = (job::named_files(&uploads, args).await?, Vec::new());
    let mut request = job::request(
        client, &uploads, args, files, &judging, &languages, &mut notes,
    )
    .await?;
    notes
        .iter()
        .for_each(|note| eprintln!("quorun: {}", printable::line(note)));
    let input = match read {
        Some(bytes) => Input::Whole(bytes.to_owned()),
        None => input::program_stdin(args).await?,
    };
    let streamed = matches!(input, Input::Streamed(_));
    let stdin = match input {
        Input::NotRead if args.interactive => Some(StdinReader::default()),
        Input::NotRead => None,
        Input::Whole(bytes) => {
            request["stdin_base64"] = BASE64.encode(bytes).into();
            None
        }
        Input::Streamed(stdin) => Some(stdin),
    };
    uploads.replace_large(&mut request).await?;
    drop(uploads);
    let id = if stdin.is_some() {
        start_interactive(client, &mut request).await?
    } else {
        client::success_body::<Job>(submit(client, &request).await?)
            .await?
            .id
            .to_string()
    };
    unfinished.ids().push(id.clone());
    let silent = args.target.json;
    let goes = async {
        let (body, signal) = match stdin {
            Some(stdin) => {
                let options = AttachOptions {
                    stdin,
                    streamed,
                    silent,
                };
                let job = attach::attach(client, &id, options).await?;
                if !silent && args.output.is_none() {
                    return Ok((job, None));
                }
                // The job at the end of an attachment lacks its output.
                let path = format!("/v1/jobs/{id}");
                (client.ask(Method::GET, &path, None).await?, None)
            }
            None => watch(client, &id, silent).await?,
        };
        let job: Job = client::parse(&body)?;
        if silent {
            out::write(format!("{body:#}\n").as_bytes())?;
        }
        anyhow::Ok((job, signal))
    };
    let (job, signal) = tokio::select! {
        ended = goes => ended?,
        never = unfinished.explain_wait(client), if !silent => match never {},
    };
    if silent {
        // The JSON has everything.
    } else if streamed || args.interactive {
        eprint!("{}", outcome::words(&job));
    } else {
        if args.problem.is_some() {
            // Only the cluster has the expected outputs.
            judging = client
                .ask(Method::GET, &format!("/v1/jobs/{id}?include=tests"), None)
                .await?;
        }
        finish(args, &request, &judging, &job)?;
    }
    let whole = match &args.output {
        Some(directory) => {
            let files = job.files.as_deref().unwrap_or_default();
            outputs::save(client, files, directory).await?
        }
        None => true,
    };
    Ok(match signal {
        Some(signal) => RunExit {
            code: narrow(SIGNALLED + signal),
            interrupted: true,
        },
        None if !whole => NOT_RUN.into(),
        None => outcome::code(&job).into(),
    })
}

/// Judges a single file in a directory as a hand-in, because its unit tests may need that directory.
async fn run_handin(
    client: &Client,
    args: &RunArgs,
    judging: &Value,
    unfinished: &UnfinishedJobs,
) -> anyhow::Result<RunExit> {
    let grader = Grader::new(client, args, judging).await?;
    let mut notes = Vec::new();
    let project = grader.project(grader.read(&args.files), &mut notes)?;
    let work = grader.judge(&project, None, unfinished);
    let result = match until_interrupted(client, unfinished, !args.target.json, work).await? {
        Ok(result) => result?,
        Err(code) => {
            return Ok(RunExit {
                code,
                interrupted: true,
            });
        }
    };

    for note in notes.iter().chain(&result.notes) {
        eprintln!("quorun: {}", printable::line(note));
    }
    if args.target.json {
        out::write(format!("{:#}\n", result.json).as_bytes())?;
    } else {
        show_end(&result.job, judging)?;
    }
    Ok(outcome::code(&result.job).into())
}

/// Prints how a job ended, and a hint if one applies.
fn finish(args: &RunArgs, request: &Value, judging: &Value, job: &Job) -> anyhow::Result<()> {
    if !args.case.is_empty() {
        eprint!("{}", printable::lines(&outcome::compiler(job)));
        eprint!("{}", outcome::notices_beside_message(job));
        // `judging` is the job with the inputs and expected outputs of its cases.
        let details = case_details::all(&client::parse(judging)?);
        return out::write((details + &cases::report(job, &[])).as_bytes());
    }

    if let ([judged, _, ..], true) = (&args.files[..], request["tests"].is_array()) {
        let judged = printable::line(&judged.display().to_string());
        eprintln!(
            "quorun: {judged} was judged, with the other files beside it; --each judges every file"
        );
    }
    if args.problem.is_some() || args.tests.accept_any_output {
        show_end(job, judging)?;
    } else {
        show_verdicts(job, judging, &unchecked::indices(judging))?;
    }
    let source = request["source"]
        .as_str()
        .or(request["files"][0]["content"].as_str());
    let nothing_typed = args.stdin.is_none() && std::io::stdin().is_terminal();
    let program = args
        .files
        .first()
        .filter(|file| nothing_typed && !input::is_stdin(file));
    if let Some(program) = program
        && end_of_input::is_why(job, source.unwrap_or_default())
    {
        let program = printable::line(&program.display().to_string());
        eprintln!(
            "quorun: the program tried to read input; to type it, use -i: quorun run -i {program}"
        );
    }
    Ok(())
}

/// Runs the program now and after every change of a file, until it is interrupted.
async fn run_on_change(client: &Client, args: &RunArgs) -> anyhow::Result<RunExit> {
    // Stdin can be read only once, so all runs share its content.
    let read = match &args.stdin {
        Some(path) if input::is_stdin(path) => Some(input::read_all().await?),
        _ => None,
    };
    let stdin = args.stdin.iter().filter(|path| !input::is_stdin(path));
    let files = args
        .files
        .iter()
        .chain(stdin)
        .chain(args.tests.paths())
        .chain(&args.with);
    let mut watcher = FileWatcher::of(files.map(PathBuf::as_path))?;
    let mut signals = Signals::listen()?;
    loop {
        let unfinished = UnfinishedJobs::default();
        let ended = tokio::select! {
            ended = run_once(client, args, &unfinished, read.as_deref()) => Some(ended),
            () = watcher.next() => None,
        };
        match ended {
            None => {
                unfinished.cancel(client).await;
                eprintln!("quorun: changed, running again");
                continue;
            }
            Some(Ok(ended)) if ended.interrupted => return Ok(ended),
            Some(Ok(ended)) => eprintln!("quorun: ended with {}; waiting for a change", ended.code),
            Some(Err(error)) if error.is::<out::ReaderGone>() => return Err(error),
            // The next change may restore or correct the file.
            Some(Err(error)) if args.target.json => eprintln!("{}", errors::to_json(&error)),
            Some(Err(error)) => eprintln!("quorun: {error:#}; waiting for a change"),
        }
        tokio::select! {
            () = watcher.next() => eprintln!("quorun: changed, running again"),
            signal = signals.next() => {
                let code = narrow(SIGNALLED + signal.number());
                return Ok(RunExit { code, interrupted: true });
            }
        }
    }
}

/// Submits an interactive job. Unless the command line sets a wall time limit, the job gets
/// [`attach::WALL_MS`], or the cluster's maximum if that is lower.
async fn start_interactive(client: &Client, request: &mut Value) -> anyhow::Result<String> {
    attach::add_to(request);
    let asked = !request["limits"]["wall_ms"].is_null();
    if !asked {
        request["limits"]["wall_ms"] = attach::WALL_MS.into();
    }
    let (mut status, mut body) = client::read(submit(client, request).await?).await?;
    if !asked && !status.is_success() {
        let problem: Problem = client::parse(&body).unwrap_or_default();
        if problem.field.as_deref() == Some("limits.wall_ms") {
            request["limits"]["wall_ms"] = json!(problem.limit);
            (status, body) = client::read(submit(client, request).await?).await?;
        }
    }
    if !status.is_success() {
        return Err(ErrorResponse::new(status, body).into());
    }
    Ok(client::parse::<Job>(&body)?.id.to_string())
}

/// Submits a job with a new idempotency key, so that the request can be retried on another node.
async fn submit(client: &Client, request: &Value) -> anyhow::Result<client::Answer> {
    let key = uuid::Uuid::now_v7().to_string();
    let headers = [(IDEMPOTENCY_KEY, key.as_str())];
    client
        .send_with(Method::POST, "/v1/jobs", Some(request), &headers)
        .await
}

/// Follows a job until it finishes and prints its output. SIGINT and SIGTERM cancel the job.
/// Returns the job and the signal, if there was one.
pub async fn watch(client: &Client, id: &str, json: bool) -> anyhow::Result<(Value, Option<i32>)> {
    let mut signals = Signals::listen()?;
    let mut events = Events::of(client, id);
    let mut received = None;
    loop {
        let event = tokio::select! {
            event = events.next() => event?,
            signal = signals.next() => {
                cancel(client, id, &mut received, signal).await?;
                continue;
            }
        };
        let Some(event) = event else {
            bail!("the result of job {id} was not received; see: quorun logs {id}");
        };
        if event.name == "finished" {
            return Ok((event.data, received));
        }
        if !json {
            show(&event)?;
        }
    }
}

/// Like [`watch`], and says why the job waits if it stays in the queue.
pub async fn watch_from_queue(
    client: &Client,
    id: &str,
    json: bool,
) -> anyhow::Result<(Value, Option<i32>)> {
    let unfinished = UnfinishedJobs::default();
    unfinished.ids().push(id.to_owned());
    tokio::select! {
        ended = watch(client, id, json) => ended,
        never = unfinished.explain_wait(client), if !json => match never {},
    }
}

/// Cancels a job because of a signal. At the second signal, returns an error instead of waiting for
/// the job to finish.
async fn cancel(
    client: &Client,
    id: &str,
    received: &mut Option<i32>,
    signal: Signal,
) -> anyhow::Result<()> {
    if received.is_some() {
        bail!("interrupted before job {id} had ended");
    }
    *received = Some(signal.number());
    // The event stream reports the end of the job, whether it was cancelled or had already
    // finished.
    client
        .json(Method::DELETE, &format!("/v1/jobs/{id}"), None)
        .await
        .with_context(|| format!("job {id} could not be cancelled and may still be running"))?;
    Ok(())
}

/// Prints how a job ended: the table of its test cases if it has some, and what its own output does
/// not show. `judging` holds the test cases and the checker, as far as they are known.
pub fn show_end(job: &Job, judging: &Value) -> anyhow::Result<()> {
    show_verdicts(job, judging, &[])
}

/// Like [`show_end`]. The cases with the indices `unchecked` show their output, and are no passes.
fn show_verdicts(job: &Job, judging: &Value, unchecked: &[usize]) -> anyhow::Result<()> {
    if !outcome::is_judged(job) {
        eprint!("{}", outcome::words(job));
        return Ok(());
    }
    if let Some(framework) = &job.framework {
        eprintln!("quorun: framework: {}", printable::line(framework));
    }
    eprint!("{}", printable::lines(&outcome::compiler(job)));
    if let Some(call) = case_details::first_failed_call(job) {
        eprint!("{call}");
    } else {
        eprint!("{}", cases::failures(job));
        eprint!(
            "{}",
            cases::first_difference(job, judging).unwrap_or_default()
        );
    }
    eprint!("{}", outcome::notices_beside_message(job));
    out::write(
        (case_details::unchecked(job, unchecked) + &cases::report(job, unchecked)).as_bytes(),
    )
}

/// Prints an event other than the last one.
pub fn show(event: &Event) -> anyhow::Result<()> {
    match event.name.as_str() {
        "output" => print(&client::parse(&event.data)?),
        "test" => {
            eprintln!("{}", cases::line(&client::parse(&event.data)?));
            Ok(())
        }
        "replaced" => {
            let ReplacedEvent { attempt, by } = client::parse(&event.data)?;
            let attempt = attempt.unwrap_or_default();
            eprintln!(
                "quorun: attempt {attempt} is replaced; ignore its output, attempt {by} starts from the beginning"
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

fn print(event: &OutputEvent) -> anyhow::Result<()> {
    let bytes = match (&event.text, &event.base64) {
        (Some(text), _) => text.as_bytes().to_vec(),
        (None, Some(base64)) => BASE64.decode(base64).context("an output event")?,
        (None, None) => Vec::new(),
    };
    write(event.stream == Stream::Stderr, &bytes)
}

/// Writes a program's output to stdout or stderr.
pub fn write(stderr: bool, bytes: &[u8]) -> anyhow::Result<()> {
    if stderr {
        out::write_to_stderr(bytes)
    } else {
        out::write(bytes)
    }
}
