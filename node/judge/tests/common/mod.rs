//! Helpers shared by the tests of all executors: languages, tasks, and the start of a judge.

#![allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    clippy::expect_used,
    clippy::unwrap_used
)]

pub mod docker;

use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorun_judge::{JobStreams, Judge, Task, Work};
use quorun_model::job::{
    JobId, JobResult, JobSpec, Limits, SourceFile, StepLimits, TestCase, Verdict,
};
use quorun_model::language::Language;
use quorun_model::{Content, Executor};
use quorun_sandbox::{Chunk, Health, JobFiles, Labels, LogChunk, Options, OutputReader};
use tokio_util::sync::CancellationToken;

/// Image of the Docker tests.
pub const IMAGE: &str = match option_env!("QUORUN_TEST_IMAGE") {
    Some(image) => image,
    None => concat!("quorun/sandbox:", env!("CARGO_PKG_VERSION")),
};

/// Timeout for all operations. It is so long that only a hang reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns a language with these commands.
pub fn language(name: &str, compile: Option<&[&str]>, run: &[&str]) -> Language {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Language {
        name: name.to_owned(),
        aliases: Vec::new(),
        title: name.to_owned(),
        image: IMAGE.to_owned(),
        source: "main".to_owned(),
        compile: compile.map(words),
        run: words(run),
        env: BTreeMap::new(),
        zygote: BTreeMap::new(),
        preload: Vec::new(),
        extensions: Vec::new(),
        limits: limits(),
        compile_limits: StepLimits {
            cpu_ms: 20_000,
            wall_ms: 60_000,
        },
        example: String::new(),
        version_command: None,
        requires: Vec::new(),
        network: Vec::new(),
    }
}

/// Returns limits that are generous, so that a busy host does not change a verdict.
pub fn limits() -> Limits {
    Limits {
        cpu_ms: 20_000,
        wall_ms: 60_000,
        memory_kb: 256 << 10,
        processes: 64,
        output_kb: 400,
        ..Limits::default()
    }
}

/// Modules of Python's template, as in the standard languages.
pub const PRELOAD: [&str; 15] = [
    "traceback",
    "re",
    "random",
    "heapq",
    "bisect",
    "string",
    "datetime",
    "json",
    "typing",
    "dataclasses",
    "threading",
    "decimal",
    "copy",
    "numpy for numpy pandas scipy matplotlib",
    "numpy.random for numpy pandas scipy matplotlib",
];

pub fn python() -> Language {
    let python = waiting(
        language("python", None, &["python3", "{source}"]),
        "PYTHONPATH",
        "/usr/local/lib/quorun/zygote/python",
    );
    Language {
        preload: PRELOAD.map(str::to_owned).to_vec(),
        ..python
    }
}

/// Adds the environment variable with which the language's interpreter waits as a template.
fn waiting(mut language: Language, variable: &str, value: &str) -> Language {
    language.zygote.insert(variable.into(), value.into());
    language
}

pub fn bash() -> Language {
    language("bash", None, &["bash", "{source}"])
}

pub fn perl() -> Language {
    language("perl", None, &["perl", "{source}"])
}

pub fn node() -> Language {
    language("javascript", None, &["node", "{source}"])
}

pub fn c() -> Language {
    language(
        "c",
        Some(&["gcc", "-x", "c", "-o", "program", "{source}"]),
        &["./program"],
    )
}

/// Returns the size of a terminal that never changes.
pub fn no_size() -> tokio::sync::watch::Receiver<quorun_model::job::Terminal> {
    let size = quorun_model::job::Terminal {
        rows: 24,
        columns: 80,
    };
    tokio::sync::watch::channel(size).1
}

/// Returns a task that runs this source. Tests adjust it as needed.
pub fn task(language: Language, source: impl Into<Bytes>) -> Task {
    Task {
        job: JobId::new(uuid::Uuid::now_v7()),
        attempt: 1,
        work: Work::Plain,
        spec: JobSpec {
            language: language.name.clone(),
            definition: None,
            files: vec![SourceFile {
                name: "main".to_owned(),
                content: Content::Inline(source.into()),
                executable: false,
            }],
            entrypoint: "main".to_owned(),
            stdin: Content::default(),
            tests: Vec::new(),
            interactive: false,
            terminal: None,
            stop_on_failure: false,
            args: Vec::new(),
            env: BTreeMap::new(),
            limits: limits(),
            labels: Vec::new(),
            isolation_key: None,
            owner: None,
            retention_ms: 0,
            max_attempts: 3,
            ..JobSpec::default()
        },
        checker: None,
        grader: None,
        solution: None,
        files: JobFiles::default(),
        network: None,
        language,
    }
}

/// Runs a task without following its output.
pub async fn run(judge: &Judge, task: Task) -> JobResult {
    tokio::time::timeout(
        TIMEOUT,
        judge.execute(
            with_work(task),
            JobStreams::default(),
            CancellationToken::new(),
        ),
    )
    .await
    .expect("the job came to an end")
    .expect("the executor is available")
}

/// Runs a task that the judge must give back, and returns the reason.
pub async fn given_back(judge: &Judge, task: Task) -> String {
    let run = judge.execute(
        with_work(task),
        JobStreams::default(),
        CancellationToken::new(),
    );
    let ended = tokio::time::timeout(TIMEOUT, run).await;
    ended
        .expect("the job came to an end")
        .expect_err("it has no result")
        .reason
}

/// Runs a task repeatedly until its artefact is cached. The artefact is only fetched after the job
/// has its result.
pub async fn until_cached(judge: &Judge, task: Task) -> JobResult {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let result = run(judge, task.clone()).await;
        if result.output.compile.as_ref().is_some_and(|c| c.cached) {
            return result;
        }
        assert!(tokio::time::Instant::now() < deadline, "never cached");
    }
}

/// Returns test cases with these inputs and expected outputs.
pub fn cases(cases: &[(&str, Option<&str>)]) -> Vec<TestCase> {
    cases
        .iter()
        .map(|(stdin, expected)| TestCase {
            stdin: (*stdin).to_owned().into(),
            expected: expected.map(|text| text.to_owned().into()),
            ..TestCase::default()
        })
        .collect()
}

/// Returns the streams of a job, and a reader of its output from the beginning.
pub fn followed() -> (JobStreams, OutputReader) {
    let streams = JobStreams::default();
    let reader = streams.output.read([0, 0], 0);
    (streams, reader)
}

/// Waits for the next output of a job without test cases. Returns `None` once the job has ended.
pub async fn next_output(reader: &mut OutputReader) -> Option<Chunk> {
    match reader.next().await? {
        LogChunk::Output(chunk) => Some(chunk),
        LogChunk::Case(case) => panic!("{case:?}"),
    }
}

/// Runs a task and collects the output that is available while it runs.
pub async fn run_watched(judge: &Judge, task: Task) -> (JobResult, Vec<Chunk>) {
    let (streams, mut reader) = followed();
    let collect = async {
        let mut all = Vec::new();
        while let Some(chunk) = next_output(&mut reader).await {
            all.push(chunk);
        }
        all
    };
    let job = judge.execute(with_work(task), streams, CancellationToken::new());
    let (result, chunks) = tokio::time::timeout(TIMEOUT, async { tokio::join!(job, collect) })
        .await
        .expect("the job came to an end");
    (result.expect("the executor is available"), chunks)
}

/// Formats everything in a result that must not depend on how the interpreter was started.
pub fn seen(result: &JobResult) -> String {
    let outcome = &result.outcome;
    let files = result.output.files.iter();
    let files: String = files
        .map(|file| {
            let content = String::from_utf8_lossy(&file.content);
            format!("\n--- {}, {:?}\n{content}", file.name, file.missing)
        })
        .collect();
    format!(
        "{:?}, exit code {:?}, signal {:?}, {:?}\n--- stdout, truncated: {}\n{}\n--- stderr, truncated: {}\n{}{files}",
        outcome.verdict,
        outcome.exit_code,
        outcome.signal,
        outcome.message,
        result.output.stdout_truncated,
        String::from_utf8_lossy(&result.output.stdout),
        result.output.stderr_truncated,
        String::from_utf8_lossy(&result.output.stderr),
    )
}

/// Returns a text without memory addresses, which differ from run to run.
pub fn without_addresses(text: &str) -> String {
    let mut parts = text.split("0x");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain += "0x…";
        plain += part.trim_start_matches(|c: char| c.is_ascii_hexdigit());
    }
    plain
}

/// Asserts that a job was accepted and printed `expected`.
#[track_caller]
pub fn assert_prints(result: &JobResult, expected: &[u8]) {
    assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
    assert_eq!(
        String::from_utf8_lossy(&result.output.stdout),
        String::from_utf8_lossy(expected)
    );
    assert_eq!(result.output.stdout, expected);
}

/// Returns the settings of a test's executor.
pub fn options(kind: Executor, data_dir: PathBuf) -> Options {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let labels = Labels {
        cluster: format!("test-{}", std::process::id()),
        node: NEXT.fetch_add(1, Ordering::Relaxed),
        incarnation: 7,
    };
    quorun_harness::record_cluster(&labels.cluster);
    quorun_sandbox::provide_warden(&quorun_embedded::WARDEN);
    Options {
        images: vec![(IMAGE.to_owned(), 256 << 10)],
        ..Options::new(kind, 1, labels, data_dir)
    }
}

/// Starts a judge and runs a test with it once it is ready. The judge is shut down whatever
/// the result of the test.
pub fn with_judge<F>(options: Options, test: impl FnOnce(Judge) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    log();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let (judge, upkeep) = quorun_judge::start(options).expect("an executor");
        let upkeep = tokio::spawn(upkeep);
        ready(&judge).await;
        let result = tokio::spawn(test(judge.clone())).await;
        tokio::time::timeout(TIMEOUT, judge.shutdown())
            .await
            .expect("the executor shuts down");
        upkeep.await.expect("the upkeep ends by itself");
        if let Err(panic) = result {
            std::panic::resume_unwind(panic.into_panic());
        }
    });
}

/// Waits until jobs can run.
pub async fn ready(judge: &Judge) {
    let mut health = judge.health();
    tokio::time::timeout(TIMEOUT, health.wait_for(|health| *health == Health::Ready))
        .await
        .expect("the executor gets ready")
        .expect("the executor lives");
}

/// Waits until the number of sandboxes in each state is as wanted. Polls, because there is no
/// notification of every change.
pub async fn sandboxes(judge: &Judge, wanted: impl Fn(&BTreeMap<String, u64>) -> bool) {
    let wait = async {
        while !wanted(&judge.sandboxes()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait)
        .await
        .unwrap_or_else(|_| panic!("sandboxes: {:?}", judge.sandboxes()));
}

fn log() {
    let _ = tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_test_writer()
        .try_init();
}

/// Sets the kind of work that follows from what a test has put into a task, as a worker does.
pub fn with_work(mut task: Task) -> Task {
    task.work = Work::of(&task.spec);
    task
}
