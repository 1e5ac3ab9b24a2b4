//! `quorun eval`: sends a file of samples and a file of problems to `POST /v1/scores`, and collects
//! the results. What a problem means is decided on the node.

mod recognition;
mod records;
mod results;
mod scoring;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use futures::future::{LocalBoxFuture, try_join_all};
use futures::{TryStreamExt as _, stream};
use indicatif::ProgressBar;
use quorun_api::score::{MAX_ANSWER, MAX_ANSWERS, Score, Scores};
use quorun_api::words::{AnswerKind, RowFault, ScoreReason};
use quorun_client::Client;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::target::Target;
use quorun_text::python_json;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use self::recognition::Recognized;
use self::records::Record;
use self::results::{Counts, Results, Scored};
use crate::text_files::TextArgs;
use crate::{progress, run};

/// Minimum number of requests among which `--concurrency` is divided. A slow sample holds up only those
/// of its own request.
const MIN_REQUESTS: usize = 8;

/// Arguments of `quorun eval`.
#[derive(Args, Debug)]
pub struct EvalArgs {
    /// Samples in JSON Lines, each with `task_id` and `completion` or `solution`
    #[arg(value_name = "FILE")]
    samples: PathBuf,
    /// Problems of a benchmark or data set, such as HumanEval or LiveCodeBench [default: the samples' file]
    #[arg(long, value_name = "FILE")]
    problems: Option<PathBuf>,
    /// Score the benchmark's reference solutions. FILE then contains problems instead of samples
    #[arg(long, conflicts_with = "problems")]
    reference: bool,
    /// List the unreliable problems in FILE: those whose reference solution fails, or whose tests
    /// pass without a solution
    #[arg(long, conflicts_with_all = ["problems", "reference", "k"])]
    check: bool,
    /// Treat each sample as plain code, instead of extracting the code from Markdown fences
    #[arg(long)]
    no_markdown: bool,
    /// Count failed samples even if the problem's reference solution fails too, or a library is
    /// missing
    #[arg(long, conflicts_with = "check")]
    trust_tests: bool,
    /// Compare outputs as the benchmark's own grader does, to repeat published figures. Some wrong
    /// samples then pass
    #[arg(long)]
    lenient: bool,
    /// File for the result of each sample. Samples that already have a result in it are skipped
    /// [default: FILE.results.jsonl]
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Values of k for pass@k (comma-separated) [default: 1, and 10 and 100 with enough samples]
    #[arg(short, long, value_delimiter = ',')]
    k: Vec<NonZeroUsize>,
    /// Language for problems that do not specify one, or a Python variant such as python-data
    #[arg(long, value_name = "NAME", default_value = "python")]
    lang: String,
    /// Resource limit of each test, for example memory_kb=1048576 [default: cpu_ms=10000]
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Maximum number of samples in progress at once
    #[arg(long, value_name = "N", default_value = "32")]
    concurrency: NonZeroUsize,
    #[command(flatten)]
    text: TextArgs,
    /// Cluster to talk to.
    #[command(flatten)]
    target: Target,
}

struct Sample {
    line: usize,
    /// Place among the samples of its problem.
    number: usize,
    kind: AnswerKind,
    /// It is empty if the problem's own solution is judged.
    code: String,
    /// Digest of all that decides its result. It is empty until its problem is read.
    key: String,
}

/// A problem that has samples.
struct Task {
    id: String,
    /// Line of the problem in its file.
    line: usize,
    row: Value,
    samples: Vec<Sample>,
}

struct Evaluation<'a> {
    args: &'a EvalArgs,
    client: Client,
    /// Fields that all requests have.
    options: Value,
    /// One permit for each sample that can be in progress.
    turns: Semaphore,
    results: Results,
    bar: ProgressBar,
    /// Lines of the samples that have no result, and broken lines.
    not_scored: RefCell<Vec<usize>>,
    /// Keys of the results that say nothing, because their problem cannot be passed here.
    withdrawn: RefCell<Vec<String>>,
    recognized: RefCell<Recognized>,
    /// Lines of the problems that were checked, each with the reason why it cannot be trusted.
    checked: RefCell<BTreeMap<usize, Option<String>>>,
    /// True if a solution or a sample has passed.
    has_passed: Cell<bool>,
}

/// Scores the samples. The exit code is 1 if any of them could not be scored, if a reference
/// solution fails, if a check has found a problem that cannot be trusted, or if nothing has passed.
pub fn eval(args: EvalArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let limits = run::job::limits(&args.limit)?;
        let samples = records::read(&args.samples, args.text).map_err(|error| usage(&error))?;
        let problems = records::read(args.problems(), args.text).map_err(|error| usage(&error))?;
        let path = args
            .results
            .clone()
            .unwrap_or_else(|| args.samples.with_added_extension("results.jsonl"));
        let results = Results::open(&path).with_context(|| path.display().to_string())?;
        let mut evaluation = Evaluation {
            args: &args,
            options: json!({
                "language": args.lang, "markdown": !args.no_markdown, "lenient": args.lenient, "binary": true,
                "job": { "limits": limits, "labels": ["eval"] },
            }),
            turns: Semaphore::new(args.concurrency.get().min(Semaphore::MAX_PERMITS)),
            client,
            results,
            bar: progress::counter("samples"),
            not_scored: RefCell::default(),
            withdrawn: RefCell::default(),
            recognized: RefCell::default(),
            checked: RefCell::default(),
            has_passed: Cell::new(false),
        };

        let mut samples = evaluation.by_problem(samples)?;
        anyhow::ensure!(
            !samples.is_empty(),
            "{} has no samples",
            args.samples.display()
        );
        let all = evaluation.score_all(problems, &mut samples).await;
        evaluation.bar.finish_and_clear();
        let (mut all, without_samples) = all?;
        for (id, samples) in &samples {
            evaluation.leave_out(
                samples,
                &format!("{} has no problem {id}", args.problems().display()),
            );
        }

        let recognized = evaluation.recognized.take();
        recognized.print();
        let has_evidence = evaluation.has_passed.get() || all.iter().any(|scored| scored.passed);
        for scored in &mut all {
            scored.confirmed &= has_evidence;
        }

        let not_scored = evaluation.not_scored.take();
        let checked = evaluation.checked.take();
        let has_results = !all.is_empty() || !checked.is_empty();
        let is_complete = not_scored.is_empty() && has_results;
        let mut is_good = is_complete && (has_evidence || args.trust_tests);
        if args.reference {
            for scored in all.iter().filter(|scored| !scored.passed) {
                let detail = scored.message.as_ref().unwrap_or(&scored.verdict);
                let message = format!("its solution fails: {detail}");
                eprintln!("{}", records::at(&args.samples, scored.line, message));
                is_good = false;
            }
        }
        if args.check {
            is_good &= args.report_check(checked, all.len(), &not_scored, has_evidence);
        } else {
            args.report(&all, not_scored.len(), without_samples);
        }

        for key in evaluation.withdrawn.take() {
            evaluation.results.earlier.remove(&key);
        }
        evaluation.results.finish(all.clone(), is_complete)?;
        eprintln!("results are in {}", path.display());
        if !has_evidence && has_results {
            recognized.warn_of_no_pass(&all, args.check);
        }
        Ok(ExitCode::from(u8::from(!is_good)))
    })
}

impl EvalArgs {
    fn problems(&self) -> &PathBuf {
        self.problems.as_ref().unwrap_or(&self.samples)
    }

    /// Returns the id of the problem that a record belongs to. Only samples need one, and a check
    /// takes each line by itself.
    fn task(&self, record: &Value, line: usize) -> Result<String, String> {
        match records::task(record) {
            Ok(id) if !self.check => Ok(id),
            Err(reason) if !self.check && !self.reference => Err(reason),
            _ => Ok(format!("line {line}")),
        }
    }

    fn report(&self, all: &[Scored], not_scored: usize, without_samples: usize) {
        let counts = Counts::of(all);
        let (samples, problems) = (all.len(), counts.problems());
        let passed = all.iter().filter(|scored| scored.passed).count();
        let mut reasons = BTreeMap::<&str, usize>::new();
        for scored in all.iter().filter(|scored| !scored.passed) {
            *reasons.entry(&scored.verdict).or_default() += 1;
        }
        let mut summary = json!({
            "samples": samples, "passed": passed, "problems": problems, "not_scored": not_scored,
            "problems_without_samples": without_samples, "failed": reasons,
        });
        let mut text = format!("{passed} of {samples} samples passed, for {problems} problems\n");
        if !reasons.is_empty() {
            let counts = reasons.iter().map(|(why, count)| format!("{count} {why}"));
            text += &format!("failed: {}\n", Vec::from_iter(counts).join(", "));
        }
        for (count, what) in [
            (not_scored, "samples not scored"),
            (without_samples, "problems without samples"),
        ] {
            if count > 0 {
                text += &format!("{what}: {count}\n");
            }
        }

        let plain = all.iter().filter(|scored| scored.plain_assertions);
        let plain = Vec::from_iter(BTreeSet::from_iter(
            plain.map(|scored| scored.task_id.as_str()),
        ));
        if !plain.is_empty() {
            text += &format!("problems with plain assertions: {}\n", plain.join(", "));
            summary["plain_assertions"] = plain.into();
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

    /// Lists the problems that cannot be trusted, and returns whether there is none.
    fn report_check(
        &self,
        mut checked: BTreeMap<usize, Option<String>>,
        solutions: usize,
        not_scored: &[usize],
        has_evidence: bool,
    ) -> bool {
        let unscored = |line: &usize| (*line, Some("it cannot be scored".to_owned()));
        checked.extend(not_scored.iter().map(unscored));
        let problems = checked.len();
        let doubts = checked
            .into_iter()
            .filter_map(|(line, doubt)| Some((line, doubt?)));
        let doubts = BTreeMap::from_iter(doubts);

        if self.target.json {
            let summary = json!({
                "problems": problems, "solutions": solutions, "untrusted": doubts, "has_passed": has_evidence,
            });
            println!("{summary}");
        } else {
            for (line, doubt) in &doubts {
                println!("{}", records::at(&self.samples, *line, doubt));
            }
            let trusted = problems - doubts.len();
            let finding = match has_evidence {
                true => "can be trusted",
                false => "reject an empty program, but none is known to accept a right one",
            };
            println!(
                "{trusted} of {problems} problems {finding}; {solutions} have run a solution of their own"
            );
        }
        doubts.is_empty()
    }
}

impl Evaluation<'_> {
    fn skip_line(&self, line: usize, reason: &str) {
        self.not_scored.borrow_mut().push(line);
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
            let codes = |value: &Value| match (self.args.check, self.args.reference) {
                (true, _) => Ok((AnswerKind::Check, vec![String::new()])),
                (false, true) => Ok((AnswerKind::Reference, vec![String::new()])),
                (false, false) => records::samples(value),
            };
            match value.and_then(|value| Ok((self.args.task(&value, line)?, codes(&value)?))) {
                Ok((id, (kind, codes))) => {
                    self.bar.inc_length(codes.len() as u64);
                    let samples = all.entry(id).or_default();
                    for mut code in codes {
                        // The node refuses the rest unread, and a request could not hold it.
                        code.truncate(code.ceil_char_boundary(MAX_ANSWER + 1));
                        samples.push(Sample {
                            line,
                            number: samples.len(),
                            kind,
                            code,
                            key: String::new(),
                        });
                    }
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
        let mut identified = |value: Value, line| match self.args.task(&value, line)? {
            id if seen.insert(id.clone()) => Ok((id, value)),
            id => Err(format!("left out: an earlier problem has the id {id}")),
        };
        let wanted = stream::iter(problems).try_filter_map(|Record { line, value }| {
            let found = match value.and_then(|value| identified(value, line)) {
                Ok((id, value)) => {
                    without_samples += usize::from(is_own_file && !samples.contains_key(&id));
                    samples.remove(&id).map(|samples| Task {
                        id,
                        line,
                        row: value,
                        samples,
                    })
                }
                Err(reason) if is_own_file => {
                    self.bar.suspend(|| {
                        eprintln!("{}", records::at(self.args.problems(), line, reason));
                    });
                    None
                }
                Err(_) => None,
            };
            std::future::ready(Ok(found.map(|task| self.score_task(task))))
        });
        let scores = wanted.try_buffer_unordered(self.args.concurrency.get());
        let all: Vec<_> = scores.try_collect().await?;
        Ok((all.into_iter().flatten().collect(), without_samples))
    }

    /// Returns the results of the samples of a problem. Those that an earlier run has settled are not
    /// sent again.
    async fn score_task(&self, mut task: Task) -> anyhow::Result<Vec<Scored>> {
        let text = python_json::text(&task.row.take());
        let sha256 = hex::encode(Sha256::digest(&text));
        self.set_keys(&mut task, &sha256);

        let mut all = Vec::new();
        task.samples.retain(|sample| {
            let earlier = self.results.earlier.get(&sample.key);
            let is_settled =
                |scored: &&Scored| scored.passed || scored.confirmed || self.args.trust_tests;
            let Some(scored) = earlier.filter(is_settled).filter(|_| !self.args.check) else {
                return true;
            };
            all.push(Scored {
                line: sample.line,
                sample: sample.number,
                ..scored.clone()
            });
            false
        });
        self.bar.inc(all.len() as u64);
        if task.samples.is_empty() {
            return Ok(all);
        }

        let has_passed = all.iter().any(|scored| scored.passed);
        match self.send(&task, text, &sha256, has_passed).await {
            Ok(results) => all.extend(results),
            // Only a row can be too large.
            Err(error)
                if error
                    .downcast_ref::<ErrorResponse>()
                    .is_some_and(|refused| refused.is("too-large")) =>
            {
                self.leave_out(
                    &task.samples,
                    &self.about_problem(&task, &format!("{error:#}")),
                );
            }
            Err(error) => return Err(error),
        }
        Ok(all)
    }

    fn set_keys(&self, task: &mut Task, sha256: &str) {
        let of_task = Sha256::new_with_prefix(format!("{:?} {sha256} {}", task.id, self.options));
        let mut repeats = BTreeMap::new();
        for sample in &mut task.samples {
            let digest = of_task.clone().chain_update(format!("{} ", sample.kind));
            let digest = digest.chain_update(&sample.code).finalize();
            let repeat = repeats
                .entry(digest)
                .and_modify(|count| *count += 1)
                .or_insert(0);
            sample.key = format!("{}-{repeat}", hex::encode(&digest[..16]));
        }
    }

    /// Sends the samples of a problem in several requests, and returns the results.
    async fn send(
        &self,
        task: &Task,
        row: String,
        sha256: &str,
        mut has_passed: bool,
    ) -> anyhow::Result<Vec<Scored>> {
        let row = &scoring::row_field(&self.client, row, sha256).await?;
        let is_recognized = &Cell::new(false);
        let score = async |samples: &[Sample], has_passed: bool| {
            let scores = self.request(row, samples, has_passed).await?;
            if let Some(format) = &scores.format
                && !is_recognized.replace(true)
            {
                self.recognized
                    .borrow_mut()
                    .add(format, &scores.ignored_columns);
            }
            let results = match scores.bad_row {
                Some(_) => Vec::new(),
                None => self.record(task, samples, &scores)?,
            };
            anyhow::Ok((scores, results))
        };

        let batches = self.batches(&task.samples);
        let responses =
            try_join_all(batches.iter().map(|samples| score(samples, has_passed))).await?;
        has_passed |= responses.iter().any(|(scores, _)| scores.passed);
        self.has_passed.set(self.has_passed.get() || has_passed);

        let mut all = Vec::new();
        for (samples, (mut scores, mut results)) in batches.into_iter().zip(responses) {
            // A pass in another request makes these failures count. Their jobs do not run again.
            if scores.bad_row.is_some() && has_passed {
                (scores, results) = score(samples, true).await?;
            }
            if let Some(bad_row) = scores.bad_row {
                let reason = match bad_row.fault {
                    RowFault::Unreadable => self.about_problem(task, &bad_row.message),
                    RowFault::Unpassable if !self.args.check => {
                        format!(
                            "{}; --trust-tests counts the sample as failed",
                            bad_row.message
                        )
                    }
                    _ => bad_row.message,
                };
                self.leave_out(samples, &reason);
                self.bar.inc(samples.len() as u64);
                let keys = samples.iter().map(|sample| sample.key.clone());
                self.withdrawn.borrow_mut().extend(keys);
            }
            all.extend(results);
        }
        Ok(all)
    }

    /// Divides samples among requests. Those of one have the same kind, and fit into its body.
    fn batches<'s>(&self, samples: &'s [Sample]) -> Vec<&'s [Sample]> {
        let most = (self.args.concurrency.get() / MIN_REQUESTS).clamp(1, MAX_ANSWERS);
        let is_small = |sample: &Sample| sample.code.len() <= MAX_ANSWER / most;
        let alike = samples.chunk_by(|a, b| a.kind == b.kind && is_small(a) && is_small(b));
        alike.flat_map(|samples| samples.chunks(most)).collect()
    }

    async fn request(
        &self,
        row: &Value,
        samples: &[Sample],
        has_passed: bool,
    ) -> anyhow::Result<Scores> {
        let _turns = self.turns.acquire_many(samples.len() as u32).await?;
        let first = &samples[0];
        let mut request = row.clone();
        for (name, value) in self.options.as_object().into_iter().flatten() {
            request[name] = value.clone();
        }
        request["kind"] = json!(first.kind);
        request["trust_tests"] = self.args.trust_tests.into();
        request["passed_before"] = has_passed.into();
        if !self.args.check && !self.args.reference {
            request["answers"] = samples.iter().map(|sample| sample.code.as_str()).collect();
        }
        scoring::scores(
            &self.client,
            &request,
            &format!("eval-{}-{}", self.results.id, first.key),
        )
        .await
    }

    /// Writes the results that a response has, and reports the samples without one.
    fn record(
        &self,
        task: &Task,
        samples: &[Sample],
        scores: &Scores,
    ) -> anyhow::Result<Vec<Scored>> {
        self.bar.inc(samples.len() as u64);
        if self.args.check {
            self.checked
                .borrow_mut()
                .insert(task.line, scores.doubt.clone());
        }

        let mut results = Vec::new();
        for (sample, score) in samples.iter().zip(&scores.scores) {
            let Score {
                reason, message, ..
            } = score;
            let Some(earned) = score.score else {
                let message = message.as_deref().unwrap_or_default();
                self.skip_line(sample.line, &format!("{reason}: {message}"));
                continue;
            };
            let passed = earned >= 1.0;
            let is_tried = !(self.args.trust_tests || self.args.check || self.args.reference);
            let scored = Scored {
                line: sample.line,
                sample: sample.number,
                task_id: task.id.clone(),
                passed,
                verdict: match reason {
                    // A checker can accept an output with a part of its points.
                    ScoreReason::Accepted if !passed => ScoreReason::WrongAnswer.to_string(),
                    reason => reason.to_string(),
                },
                message: message.clone(),
                job: score.job.map(|job| job.to_string()).unwrap_or_default(),
                key: sample.key.clone(),
                confirmed: is_tried && !passed,
                plain_assertions: score.plain_assertions,
                isolated: score.isolated,
            };
            self.results.append(&scored)?;
            results.push(scored);
        }
        Ok(results)
    }

    /// Adds the place of a problem to a message, if problems have a file of their own.
    fn about_problem(&self, task: &Task, message: &str) -> String {
        match &self.args.problems {
            Some(path) => records::at(path, task.line, message),
            None if self.args.check || self.args.reference => message.to_owned(),
            None => about_own_tests(message),
        }
    }
}

/// Adds a hint to the message about a sample that was taken for its own problem, but has no tests.
fn about_own_tests(message: &str) -> String {
    match message.ends_with("no test cases") {
        true => format!("{message}; name the file that has them with --problems"),
        false => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_without_tests_gets_a_hint() {
        assert!(about_own_tests("there are no test cases").ends_with("--problems"));
        assert_eq!(about_own_tests("it is no JSON"), "it is no JSON");
    }
}
