//! `quorun eval`: scores a file of samples against a file of problems.

mod forms;
mod records;
mod results;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;

use anyhow::Context as _;
use clap::Args;
use futures::future::LocalBoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use indicatif::ProgressBar;
use quorun_api::job::Job;
use quorun_api::words::Verdict;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::target::Target;
use quorun_client::{Client, IDEMPOTENCY_KEY};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use self::forms::{Code, Problem};
use self::records::Record;
use self::results::{Counts, Results, Scored};
use crate::uploads::Uploads;
use crate::{progress, retry, run};

/// Default CPU time of a test, in milliseconds. One test of EvalPlus has hundreds of calls.
const CPU_MS: u64 = 10_000;

/// Arguments of `quorun eval`.
#[derive(Args, Debug)]
pub struct EvalArgs {
    /// Samples in JSON Lines, each with `task_id` and `completion` or `solution`
    #[arg(value_name = "FILE")]
    samples: PathBuf,
    /// Problems of HumanEval, MBPP, EvalPlus, BigCodeBench or LiveCodeBench [default: the samples' file]
    #[arg(long, value_name = "FILE")]
    problems: Option<PathBuf>,
    /// Score the benchmark's own solutions: FILE has the problems
    #[arg(long, conflicts_with = "problems")]
    reference: bool,
    /// Result of each sample. Samples that have one there are not run again [default: FILE.results.jsonl]
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Values of k for pass@k (comma-separated) [default: 1, and 10 and 100 with enough samples]
    #[arg(short, long, value_delimiter = ',')]
    k: Vec<NonZeroUsize>,
    /// Language that runs the samples, such as python-data
    #[arg(long, value_name = "NAME", default_value = "python")]
    lang: String,
    /// Limit of each test, for example memory_kb=1048576 [default: cpu_ms=10000]
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Number of samples that are unfinished at a time
    #[arg(long, value_name = "N", default_value = "32")]
    concurrency: NonZeroUsize,
    /// Cluster to talk to.
    #[command(flatten)]
    target: Target,
}

struct Sample {
    line: usize,
    /// Place among the samples of its problem.
    number: usize,
    code: Code,
}

/// A problem whose samples are being scored.
struct Prepared {
    id: String,
    problem: Problem,
    /// Key of the result of each sample.
    keys: Vec<String>,
}

struct Evaluation<'a> {
    args: &'a EvalArgs,
    client: Client,
    limits: Map<String, Value>,
    results: Results,
    bar: ProgressBar,
    /// Number of samples and broken lines that have no result.
    not_scored: Cell<usize>,
}

/// Scores the samples. The exit code is 1 if any of them could not be scored.
pub fn eval(args: EvalArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let mut limits = run::job::limits(&args.limit)?;
        limits.entry("cpu_ms").or_insert(CPU_MS.into());
        let samples = records::read(&args.samples).map_err(|error| usage(&error))?;
        let problems = records::read(args.problems()).map_err(|error| usage(&error))?;
        let path = args
            .results
            .clone()
            .unwrap_or_else(|| args.samples.with_added_extension("results.jsonl"));
        let results = Results::open(&path).with_context(|| path.display().to_string())?;
        let evaluation = Evaluation {
            args: &args,
            limits,
            client,
            results,
            bar: progress::counter("samples"),
            not_scored: Cell::new(0),
        };
        let mut samples = evaluation.by_problem(samples)?;
        anyhow::ensure!(
            !samples.is_empty(),
            "{} has no samples",
            args.samples.display()
        );
        let all = evaluation.score_all(problems, &mut samples).await;
        evaluation.bar.finish_and_clear();
        let (all, without_samples) = all?;
        for (id, samples) in &samples {
            evaluation.leave_out(
                samples,
                &format!("{} has no problem {id}", args.problems().display()),
            );
        }
        let not_scored = evaluation.not_scored.get();
        args.report(&all, not_scored, without_samples);
        let is_complete = not_scored == 0 && !all.is_empty();
        evaluation.results.finish(all, is_complete)?;
        eprintln!("results are in {}", path.display());
        Ok(ExitCode::from(u8::from(!is_complete)))
    })
}

impl EvalArgs {
    fn problems(&self) -> &PathBuf {
        self.problems.as_ref().unwrap_or(&self.samples)
    }

    fn report(&self, all: &[Scored], not_scored: usize, without_samples: usize) {
        let counts = Counts::of(all);
        let (samples, problems) = (all.len(), counts.problems());
        let passed = all.iter().filter(|scored| scored.passed).count();
        let mut summary = json!({
            "samples": samples, "passed": passed, "problems": problems, "not_scored": not_scored,
            "problems_without_samples": without_samples,
        });
        let mut text = format!("{passed} of {samples} samples passed, for {problems} problems\n");
        for (count, what) in [
            (not_scored, "samples not scored"),
            (without_samples, "problems without samples"),
        ] {
            if count > 0 {
                text += &format!("{what}: {count}\n");
            }
        }
        let usual = [1, 10, 100]
            .into_iter()
            .filter(|k| self.k.is_empty() && !counts.pass_at(*k).is_null());
        for k in self.k.iter().map(|k| k.get()).chain(usual) {
            let chance = counts.pass_at(k);
            text += &match chance.as_f64() {
                Some(chance) => format!("pass@{k}: {chance:.4}\n"),
                None => format!("pass@{k}: needs {k} samples of each problem\n"),
            };
            summary[format!("pass@{k}")] = chance;
        }
        match self.target.json {
            true => println!("{summary}"),
            false => print!("{text}"),
        }
    }
}

impl Evaluation<'_> {
    fn skip_line(&self, line: usize, reason: &str) {
        self.not_scored.update(|count| count + 1);
        let message = records::at(
            &self.args.samples,
            line,
            format_args!("not scored: {reason}"),
        );
        self.bar.suspend(|| eprintln!("{message}"));
    }

    fn leave_out(&self, samples: &[Sample], reason: &str) {
        samples
            .iter()
            .for_each(|sample| self.skip_line(sample.line, reason));
    }

    fn by_problem(
        &self,
        records: impl Iterator<Item = anyhow::Result<Record>>,
    ) -> anyhow::Result<BTreeMap<String, Vec<Sample>>> {
        let mut all = BTreeMap::<String, Vec<Sample>>::new();
        for record in records {
            let Record { line, value } = record?;
            match value.and_then(|value| {
                Ok((
                    records::task(&value)?,
                    forms::samples(&value, self.args.reference)?,
                ))
            }) {
                Ok((id, codes)) => {
                    self.bar.inc_length(codes.len() as u64);
                    let samples = all.entry(id).or_default();
                    samples.extend((samples.len()..).zip(codes).map(|(number, code)| Sample {
                        line,
                        number,
                        code,
                    }));
                }
                Err(reason) => self.skip_line(line, &reason),
            }
        }
        Ok(all)
    }

    /// Removes and scores the samples of each problem. Also returns the number of problems without any.
    async fn score_all(
        &self,
        problems: impl Iterator<Item = anyhow::Result<Record>>,
        samples: &mut BTreeMap<String, Vec<Sample>>,
    ) -> anyhow::Result<(Vec<Scored>, usize)> {
        let (mut without_samples, is_own_file) = (0, self.args.problems.is_some());
        let mut seen = BTreeSet::new();
        let mut identified = |value: Value| match records::task(&value)? {
            id if seen.insert(id.clone()) => Ok((id, value)),
            id => Err(format!("left out: an earlier problem has the id {id}")),
        };
        let wanted = stream::iter(problems).try_filter_map(|Record { line, value }| {
            let found = match value.and_then(&mut identified) {
                Ok((id, value)) => {
                    without_samples += usize::from(is_own_file && !samples.contains_key(&id));
                    samples
                        .remove(&id)
                        .map(|samples| (id, line, value, samples))
                }
                Err(reason) if is_own_file => {
                    self.bar.suspend(|| {
                        eprintln!("{}", records::at(self.args.problems(), line, reason));
                    });
                    None
                }
                Err(_) => None,
            };
            async move {
                let Some((id, line, value, samples)) = found else {
                    return Ok(None);
                };
                match self.prepare(id, &value, &samples).await {
                    Ok(problem) => {
                        let scores = samples
                            .into_iter()
                            .map(move |sample| self.score(Rc::clone(&problem), sample));
                        Ok(Some(stream::iter(scores).map(anyhow::Ok)))
                    }
                    Err(error) => {
                        self.leave_out(
                            &samples,
                            &records::at(self.args.problems(), line, format_args!("{error:#}")),
                        );
                        Ok(None)
                    }
                }
            }
        });
        let scores = wanted
            .try_flatten()
            .try_buffer_unordered(self.args.concurrency.get());
        let all: Vec<_> = scores.inspect(|_| self.bar.inc(1)).try_collect().await?;
        Ok((all.into_iter().flatten().collect(), without_samples))
    }

    async fn prepare(
        &self,
        id: String,
        record: &Value,
        samples: &[Sample],
    ) -> anyhow::Result<Rc<Prepared>> {
        let mut problem = Problem::read(record)?;
        let job = &mut problem.job;
        job["language"] = self.args.lang.as_str().into();
        job["limits"] = self.limits.clone().into();
        job["stop_on_failure"] = true.into();
        job["labels"] = json!(["eval"]);
        let digest = Sha256::new_with_prefix(format!("{id:?}{job}"));
        let mut repeats = BTreeMap::new();
        let keys = Vec::from_iter(samples.iter().map(|sample| {
            let digest = digest
                .clone()
                .chain_update(problem.source(&sample.code))
                .finalize();
            let repeat = repeats
                .entry(digest)
                .and_modify(|count| *count += 1)
                .or_insert(0);
            format!("{digest:.32x}-{repeat}")
        }));
        if !keys
            .iter()
            .all(|key| self.results.earlier.contains_key(key))
        {
            Uploads::new(&self.client)
                .replace_large(&mut problem.job)
                .await?;
        }
        Ok(Rc::new(Prepared { id, problem, keys }))
    }

    /// Returns the result of a sample, or `None` if the cluster cannot judge this one.
    async fn score(
        &self,
        prepared: Rc<Prepared>,
        sample: Sample,
    ) -> anyhow::Result<Option<Scored>> {
        let Sample { line, number, code } = sample;
        let key = prepared.keys[number].clone();
        if let Some(scored) = self.results.earlier.get(&key) {
            return Ok(Some(Scored {
                line,
                sample: number,
                ..scored.clone()
            }));
        }
        let mut request = prepared.problem.job.clone();
        request["source"] = prepared.problem.source(&code).into();
        let job = match self.run(&request, &key).await {
            Ok(job) => job,
            Err(error) if is_of_sample(&error) => {
                self.skip_line(line, &error.to_string());
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let verdict = job.verdict.unwrap_or_default();
        if matches!(verdict, Verdict::Cancelled | Verdict::InternalError) {
            self.skip_line(
                line,
                &format!("{verdict}: {}", job.message.unwrap_or_default()),
            );
            return Ok(None);
        }
        let detail = job
            .tests
            .iter()
            .flatten()
            .find_map(|test| test.message.clone().flatten());
        let scored = Scored {
            line,
            sample: number,
            task_id: prepared.id.clone(),
            passed: verdict == Verdict::Accepted,
            verdict: verdict.to_string(),
            message: detail.or(job.message),
            job: job.id.to_string(),
            key,
        };
        self.results.append(&scored)?;
        Ok(Some(scored))
    }

    async fn run(&self, request: &Value, key: &str) -> anyhow::Result<Job> {
        let key = format!("eval-{}-{key}", self.results.id);
        let headers = [(IDEMPOTENCY_KEY, key.as_str())];
        let body = retry::ask(
            &self.client,
            Method::POST,
            "/v1/jobs?wait=30",
            Some(request),
            &headers,
        )
        .await?;
        Ok(retry::finished(&self.client, body).await?.1)
    }
}

/// Returns whether an error concerns one sample or its problem, so that the others can be scored.
fn is_of_sample(error: &anyhow::Error) -> bool {
    let field = error
        .downcast_ref()
        .and_then(ErrorResponse::field)
        .unwrap_or_default();
    ["source", "body", "tests", "setup", "function"]
        .iter()
        .any(|own| field.starts_with(own))
}
