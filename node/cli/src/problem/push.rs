//! `quorun problem push`.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use indicatif::ProgressBar;
use quorun_api::problems::Problem;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_client::{Client, RequestBody};
use quorun_problems::{Package, PackageFile};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::contents::Contents;
use super::request::{Overrides, request};
use super::{path, verify};
use crate::progress;
use crate::uploads::store;

/// Number of files that are stored at the same time.
const AT_ONCE: usize = 4;
/// Number of bytes that are sent at a time.
const PIECE: usize = 256 << 10;
/// CPU time with which the reference solutions run while the problem has no limit.
const TIMING_MS: u64 = 10_000;
/// Maximum of that time for all runs of a solution together: half of what a cluster with the default
/// settings permits. The validator may need the other half.
const ALL_TIMING_MS: u64 = 1_800_000;

/// Settings of a problem that its package does not have.
#[derive(Debug, clap::Args)]
pub struct PushOptions {
    /// CPU time for each test case. Without it, the package has a limit, or it follows from the
    /// reference solutions
    #[arg(long, value_name = "SECONDS")]
    time_limit: Option<f64>,
    /// Give a language more time, for example python=3
    #[arg(long, value_name = "LANGUAGE=FACTOR")]
    time_factor: Vec<String>,
    /// Run up to this many test cases of a submission at the same time
    #[arg(long, value_name = "CASES")]
    parallel: Option<u32>,
    /// Label that the nodes must have which judge submissions, such as gpu or 'memory>=32g';
    /// repeatable
    #[arg(long, value_name = "LABEL")]
    require: Vec<String>,
}

/// Imports a package as the problem `name`.
pub async fn push(
    package: Package,
    name: &str,
    options: &PushOptions,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let package = Arc::new(package);
    let limit = options.time_limit.or(package.settings.timing.limit_s);
    let mut settings = Overrides {
        cpu_ms: limit.map_or(Ok(TIMING_MS), milliseconds)?,
        time_factors: time_factors(&options.time_factor)?,
    };
    let mut contents = Contents::new(&package);
    let made = request(&package, &settings, &mut contents);
    let mut problem = made.map_err(|error| usage(&error))?;
    if !options.require.is_empty() {
        problem["requires"] = json!(options.require);
    }
    upload(&client, &package, &contents.stored).await?;
    if limit.is_none() {
        let cases = problem["tests"].as_array().map_or(0, Vec::len) as u64;
        let runs = cases * u64::from(package.settings.passes.unwrap_or(1));
        problem["limits"]["cpu_ms"] = TIMING_MS.min(ALL_TIMING_MS / runs.max(1)).into();
        let slowest = verify::slowest(&package, name, &client, &problem).await?;
        let seconds = package.settings.timing.infer(slowest);
        eprintln!("time limit: {seconds} s; the slowest accepted solution takes {slowest:.3} s");
        settings.cpu_ms = milliseconds(seconds)?;
        problem["limits"]["cpu_ms"] = settings.cpu_ms.into();
    }
    if let Some(parallel) = options.parallel {
        // The solutions above ran one case after the other, for exact times.
        problem["parallel"] = parallel.into();
    }
    let stored: Value = client
        .ask(Method::PUT, &path(name)?, Some(&problem))
        .await?;
    if target.json {
        println!("{stored:#}");
        return Ok(ExitCode::SUCCESS);
    }
    let stored: Problem = quorun_client::parse(&stored)?;
    println!("{name}: version {}, {} tests", stored.version, stored.tests);
    Ok(ExitCode::SUCCESS)
}

fn milliseconds(seconds: f64) -> anyhow::Result<u64> {
    let valid = seconds.is_finite() && seconds >= 0.001;
    ensure!(
        valid,
        usage(&anyhow!("a time limit of {seconds} s is too short"))
    );
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "saturates"
    )]
    Ok((seconds * 1000.0).round() as u64)
}

fn time_factors(words: &[String]) -> anyhow::Result<BTreeMap<String, f64>> {
    let factor = |word: &String| {
        let (language, number) = word.split_once('=')?;
        let number = number.parse().ok()?;
        Some((language.to_owned(), number)).filter(|_| !language.is_empty())
    };
    let factors = words.iter().map(|word| {
        factor(word).ok_or_else(|| {
            usage(&anyhow!(
                "--time-factor {word}: it should be LANGUAGE=FACTOR, such as python=3"
            ))
        })
    });
    factors.collect()
}

/// Stores the files that the cluster lacks, and shows the progress on a terminal.
async fn upload(
    client: &Client,
    package: &Arc<Package>,
    files: &BTreeMap<String, (PackageFile, u64)>,
) -> anyhow::Result<()> {
    let total = files.values().map(|(_, size)| size).sum();
    let bar = progress::bar(total);
    let uploads = files.iter().map(|(sha256, (file, size))| {
        let bar = &bar;
        async move {
            let sent = bar.clone();
            let open = || content(Arc::clone(package), file.clone(), sent.clone());
            bar.set_message(file.path.clone());
            let stored = store(client, sha256, *size, &open).await;
            let (_, was_sent) = stored.with_context(|| file.path.clone())?;
            if !was_sent {
                bar.inc(*size);
            }
            anyhow::Ok(())
        }
    });
    let stored = stream::iter(uploads)
        .buffer_unordered(AT_ONCE)
        .try_collect::<()>()
        .await;
    bar.finish_and_clear();
    stored
}

/// Returns the content of a file of the package, which is read while it is sent.
fn content(package: Arc<Package>, file: PackageFile, bar: ProgressBar) -> RequestBody {
    let (pieces, receiver) = mpsc::channel(2);
    tokio::task::spawn_blocking(move || {
        let mut writer = BufWriter::with_capacity(PIECE, Pieces { to: &pieces, bar });
        let copied = package.files.copy(&file, &mut writer);
        let copied = copied.and_then(|_| Ok(writer.flush()?));
        if let Err(error) = copied {
            // Without a receiver, the request has failed for another reason.
            let _ = pieces.blocking_send(Err(error.into()));
        }
    });
    StreamBody::new(ReceiverStream::new(receiver).map_ok(Frame::data)).boxed_unsync()
}

type Piece = Result<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// Writer into the body of a request.
struct Pieces<'a> {
    to: &'a mpsc::Sender<Piece>,
    bar: ProgressBar,
}

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.to.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        self.bar.inc(bytes.len() as u64);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
