//! `quorun eval`: scores a file of samples against a file of problems.

mod forms;
mod judge;
mod numbers;
mod problem;
mod recognition;
mod records;
mod results;
mod trial;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;

use anyhow::Context as _;
use clap::Args;
use futures::future::LocalBoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use quorun_client::Client;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::target::Target;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use self::judge::NotJudged;
use self::problem::{Code, Problem};
use self::recognition::Recognized;
use self::records::Record;
use self::results::{Counts, Results, Scored};
use self::trial::{Failures, Trial};
use crate::{progress, run};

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
    /// Cluster to talk to.
    #[command(flatten)]
    target: Target,
}

/// Programs with which `--check` tries each problem.
static CHECKED: [Code; 3] = [
    Code::Reference,
    Code::StandIn { is_equal: false },
    Code::StandIn { is_equal: true },
];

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
    /// Programs of each sample, and the key of its result.
    programs: Vec<(Vec<String>, String)>,
    /// Outcome of each sample that has ended.
    ended: RefCell<Vec<Option<Scored>>>,
}

struct Evaluation<'a> {
    args: &'a EvalArgs,
    client: Client,
    limits: Map<String, Value>,
    results: Results,
    bar: ProgressBar,
    /// Lines of the samples that have no result, and broken lines.
    not_scored: RefCell<Vec<usize>>,
    /// Keys of the results that say nothing, because their problem cannot be passed here.
    withdrawn: RefCell<Vec<String>>,
    recognized: RefCell<Recognized>,
    /// True if a solution has passed in the trial of a problem.
    has_passed: Cell<bool>,
}

/// Scores the samples. The exit code is 1 if any of them could not be scored, if a reference
/// solution fails, if a check has found a problem that cannot be trusted, or if nothing has passed.
pub fn eval(args: EvalArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let limits = run::job::limits(&args.limit)?;
        let samples = records::read(&args.samples).map_err(|error| usage(&error))?;
        let problems = records::read(args.problems()).map_err(|error| usage(&error))?;
        let path = args
            .results
            .clone()
            .unwrap_or_else(|| args.samples.with_added_extension("results.jsonl"));
        let results = Results::open(&path).with_context(|| path.display().to_string())?;
        let mut evaluation = Evaluation {
            args: &args,
            limits,
            client,
            results,
            bar: progress::counter("samples"),
            not_scored: RefCell::default(),
            withdrawn: RefCell::default(),
            recognized: RefCell::default(),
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
        let has_evidence = evaluation.has_evidence(&all);
        for scored in &mut all {
            scored.confirmed &= has_evidence;
        }

        let not_scored = evaluation.not_scored.take();
        let is_complete = not_scored.is_empty() && !all.is_empty();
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
            is_good &= args.report_check(&all, &not_scored, has_evidence);
        } else {
            args.report(&all, not_scored.len(), without_samples);
        }

        for key in evaluation.withdrawn.take() {
            evaluation.results.earlier.remove(&key);
        }
        evaluation.results.finish(all.clone(), is_complete)?;
        eprintln!("results are in {}", path.display());
        if !has_evidence && !all.is_empty() {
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
    fn report_check(&self, all: &[Scored], not_scored: &[usize], has_evidence: bool) -> bool {
        let unscored = |line: &usize| (*line, "it cannot be scored".to_owned());
        let mut doubts = BTreeMap::from_iter(not_scored.iter().map(unscored));
        let mut results = Vec::from_iter(all);
        results.sort_by_key(|scored| scored.sample);
        for scored in results {
            let detail = scored.message.as_ref().unwrap_or(&scored.verdict);
            let doubt = match CHECKED.get(scored.sample) {
                Some(Code::Reference) if !scored.passed => format!("its solution fails: {detail}"),
                Some(Code::Reference) if scored.plain_assertions => {
                    "it has plain assertions, which an always equal program can pass".to_owned()
                }
                Some(Code::StandIn { is_equal }) if scored.passed => {
                    let kind = if *is_equal { "always equal" } else { "empty" };
                    format!("an {kind} program passes")
                }
                _ => continue,
            };
            doubts.entry(scored.line).or_insert(doubt);
        }
        let lines = all.iter().map(|scored| &scored.line).chain(not_scored);
        let problems = BTreeSet::from_iter(lines).len();
        let solutions = all.iter().filter(|scored| scored.sample == 0).count();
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
    /// Returns whether any solution or sample has passed.
    fn has_evidence(&self, all: &[Scored]) -> bool {
        let is_stand_in = |scored: &Scored| self.args.check && scored.sample > 0;
        let mut samples = all.iter().filter(|scored| !is_stand_in(scored));
        self.has_passed.get() || samples.any(|scored| scored.passed)
    }

    fn skip_line(&self, line: usize, reason: &str) {
        let is_repeated = self.not_scored.borrow().last() == Some(&line);
        self.not_scored.borrow_mut().push(line);
        if is_repeated && self.args.check {
            return;
        }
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
                (true, _) => Ok(CHECKED.to_vec()),
                (false, true) => Ok(vec![Code::Reference]),
                (false, false) => problem::samples(value),
            };
            match value.and_then(|value| Ok((self.args.task(&value, line)?, codes(&value)?))) {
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
        let mut identified = |value: Value, line| match self.args.task(&value, line)? {
            id if seen.insert(id.clone()) => Ok((id, value)),
            id => Err(format!("left out: an earlier problem has the id {id}")),
        };
        let wanted = stream::iter(problems).try_filter_map(|Record { line, value }| {
            let found = match value.and_then(|value| identified(value, line)) {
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
                            .map(move |sample| self.score_in_problem(Rc::clone(&problem), sample));
                        Ok(Some(stream::iter(scores).map(anyhow::Ok)))
                    }
                    Err(error) => {
                        let mut reason = format!("{error:#}");
                        if is_own_file {
                            reason = records::at(self.args.problems(), line, reason);
                        }
                        self.leave_out(&samples, &reason);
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
        let mut problem = forms::read(record, &self.args.lang, &self.limits)?;
        self.recognized
            .borrow_mut()
            .add(problem.format, &problem.ignored);
        anyhow::ensure!(
            !self.args.reference || !problem.solutions.is_empty(),
            "it has no solution of its own"
        );
        let mut digest = Sha256::new_with_prefix(format!("{id:?}{}", problem.start));
        for job in &mut problem.readings {
            job["labels"] = json!(["eval"]);
            digest.update(job.to_string());
        }
        let mut repeats = BTreeMap::new();
        let programs = Vec::from_iter(samples.iter().map(|sample| {
            let sources = problem.sources(&sample.code, !self.args.no_markdown);
            let digest = digest.clone().chain_update(sources.join("\0")).finalize();
            let repeat = repeats
                .entry(digest)
                .and_modify(|count| *count += 1)
                .or_insert(0);
            (sources, format!("{digest:.32x}-{repeat}"))
        }));
        let earlier = &self.results.earlier;
        let is_settled = |key: &String| {
            earlier
                .get(key)
                .is_some_and(|scored| !self.needs_trial(scored))
        };
        if !programs.iter().all(|(_, key)| is_settled(key)) {
            judge::prepare(&self.client, &mut problem).await?;
        }
        Ok(Rc::new(Prepared {
            id,
            problem,
            programs,
            ended: RefCell::default(),
        }))
    }

    /// Returns whether a result is a failure that may still be the fault of its problem.
    fn needs_trial(&self, scored: &Scored) -> bool {
        let is_expected = self.args.check && scored.sample > 0 && scored.fault.is_none();
        !(scored.passed || scored.confirmed || is_expected)
    }

    /// Scores a sample. The last one of a problem to end returns the results of all, unless the
    /// problem cannot be passed here.
    async fn score_in_problem(
        &self,
        prepared: Rc<Prepared>,
        sample: Sample,
    ) -> anyhow::Result<Vec<Scored>> {
        let scored = self.score(&prepared, sample).await?;
        prepared.ended.borrow_mut().push(scored);
        if prepared.ended.borrow().len() < prepared.programs.len() {
            return Ok(Vec::new());
        }

        let mut all = Vec::from_iter(prepared.ended.take().into_iter().flatten());
        let checks_prompt = self.args.check && prepared.problem.solutions.is_empty();
        if !checks_prompt && !all.iter().any(|scored| self.needs_trial(scored)) {
            return Ok(all);
        }
        all.sort_by_key(|scored| scored.sample);

        match Box::pin(self.try_problem(&prepared, &mut all)).await {
            Ok(()) => Ok(all),
            Err(error) if self.is_of_problem(&error, &prepared.problem) => {
                for scored in all {
                    self.skip_line(scored.line, &error.to_string());
                    self.withdrawn.borrow_mut().push(scored.key);
                }
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }

    /// Settles the failures among the results of a problem, or fails if the problem is broken.
    async fn try_problem(&self, prepared: &Prepared, results: &mut [Scored]) -> anyhow::Result<()> {
        let trial = Trial {
            client: &self.client,
            problem: &prepared.problem,
            jobs: format!("eval-{}", self.results.id),
            key: &prepared.programs[0].1,
            trusts_tests: self.args.trust_tests || self.args.check,
            scores_solutions: self.args.reference,
            is_check: self.args.check,
            has_passed: &self.has_passed,
        };
        if self.args.check {
            trial.try_prompt().await?;
        }
        if trial.decide(results).await? == Failures::NeedPlainAssertions {
            let plain = prepared.problem.with_plain_assertions();
            for scored in results.iter_mut().filter(|scored| self.needs_trial(scored)) {
                *scored = self
                    .judge(prepared, &plain, scored.line, scored.sample)
                    .await?;
            }
        }

        for scored in results {
            scored.confirmed |= !(scored.passed || trial.trusts_tests || trial.scores_solutions);
        }
        Ok(())
    }

    /// Returns the result of a sample, or `None` if the cluster cannot judge this one.
    async fn score(&self, prepared: &Prepared, sample: Sample) -> anyhow::Result<Option<Scored>> {
        let Sample { line, number, code } = sample;
        let (_, key) = &prepared.programs[number];
        if matches!(code, Code::Reference) && prepared.problem.solutions.is_empty() {
            return Ok(None);
        }
        let lacks_prompt = prepared.problem.lacks_prompt_of(&code);
        if let Some(scored) = self.results.earlier.get(key)
            && (scored.passed || !lacks_prompt)
        {
            return Ok(Some(Scored {
                line,
                sample: number,
                ..scored.clone()
            }));
        }

        let scored = match self.judge(prepared, &prepared.problem, line, number).await {
            // A whole program can be indented too, so only a failure counts against it.
            Ok(scored) if lacks_prompt && !scored.passed => {
                let reason = "the completion continues a function, but its problem has no `prompt`; give the whole program as `solution`";
                self.skip_line(line, reason);
                self.withdrawn.borrow_mut().push(key.clone());
                return Ok(None);
            }
            Ok(scored) => scored,
            Err(error) if self.is_of_problem(&error, &prepared.problem) => {
                self.skip_line(line, &error.to_string());
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        if scored.fault.is_none() {
            self.results.append(&scored)?;
        }
        Ok(Some(scored))
    }

    /// Runs the sample of this number against a form of its problem.
    async fn judge(
        &self,
        prepared: &Prepared,
        problem: &Problem,
        line: usize,
        number: usize,
    ) -> anyhow::Result<Scored> {
        let (sources, key) = &prepared.programs[number];
        let mode = if problem.is_plain() { "plain" } else { "eval" };
        let jobs = format!("{mode}-{}-{key}", self.results.id);
        let judged = judge::judge(&self.client, problem, sources, &jobs).await?;
        let is_sample = !self.args.check && !self.args.reference;
        if is_sample
            && judged.verdict == "compile_error"
            && let Some(reason) = sources
                .iter()
                .find_map(|source| problem.lacks_crate(source))
        {
            return Err(NotJudged(reason).into());
        }

        Ok(Scored {
            line,
            sample: number,
            task_id: prepared.id.clone(),
            passed: judged.has_passed(),
            verdict: judged.verdict,
            message: judged.message,
            job: judged.job,
            key: key.clone(),
            confirmed: false,
            plain_assertions: problem.is_plain(),
            fault: judged.fault,
        })
    }

    /// Returns whether an error concerns one problem and not the command line, so that the others can
    /// be scored.
    fn is_of_problem(&self, error: &anyhow::Error, problem: &Problem) -> bool {
        let Some(refused) = error.downcast_ref::<ErrorResponse>() else {
            return error.is::<NotJudged>();
        };
        let field = refused.field().unwrap_or_default();
        let is_option = match field.strip_prefix("limits.") {
            Some(limit) => self.limits.contains_key(limit),
            None => field == "language" && problem.language == self.args.lang,
        };
        !is_option && matches!(refused.status().as_u16(), 400 | 404 | 413 | 422)
    }
}
