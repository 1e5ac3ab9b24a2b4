//! The validation of tests with a model solution and an empty submission, which the cluster makes when it
//! stores a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use http::{HeaderName, Method};
use quorun_api::job::Job;
use quorun_api::problems::{Problem, Validation};
use quorun_api::words::Party;
use quorun_api::yardstick::Yardstick;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::{Client, IDEMPOTENCY_KEY, parse, success_body};
use quorun_languages::frameworks::pairing::varying_names;
use serde_json::{Value, json};

use super::grader::{Graded, Grader, MAX_SUBMITTED};
use super::layout::Project;
use super::test_files::TestArgs;
use super::visibility::list;
use super::{RunArgs, UnfinishedJobs, cases, job, submit_and_wait};
use crate::retry::{ask, while_busy};
use crate::table::{cell, score, table};
use crate::text_files::{TextArgs, family_of};
use crate::{outcome, printable};

/// The path of a problem in the API, and how a request changes it.
pub struct Destination<'a> {
    pub path: &'a str,
    /// Header that names the version on which the request builds.
    pub precondition: Option<(HeaderName, &'a str)>,
    /// Content of the problem before the change, if the request is a patch.
    pub patched: Option<&'a Value>,
}

impl<'a> Destination<'a> {
    /// Returns the destination of a request that replaces whatever is there.
    pub const fn whole(path: &'a str) -> Self {
        Self {
            path,
            precondition: None,
            patched: None,
        }
    }

    pub async fn send(&self, client: &Client, body: &Value) -> anyhow::Result<Value> {
        let method = match self.patched {
            Some(_) => Method::PATCH,
            None => Method::PUT,
        };
        // With a key, the precondition does not fail a retry whose change is already there.
        let key = uuid::Uuid::now_v7().to_string();
        let mut headers = vec![(IDEMPOTENCY_KEY, key.as_str())];
        headers.extend(self.precondition.clone());
        success_body(
            client
                .send_with(method, self.path, Some(body), &headers)
                .await?,
        )
        .await
    }
}

/// Stores a problem, with the model solution in the files `solution`.
pub async fn store_problem(
    client: &Client,
    destination: &Destination<'_>,
    request: &Value,
    tests: &TestArgs,
    text: TextArgs,
    solution: &[PathBuf],
) -> anyhow::Result<Value> {
    // These decide how the solution is read, also if an edit does not send them again.
    let mut problem = request.clone();
    if let Some(stored) = destination.patched
        && !solution.is_empty()
    {
        for field in ["unit_tests", "languages"] {
            if request.get(field).is_none() {
                problem[field] = stored[field].clone();
            }
        }
    }

    let mut args = RunArgs {
        tests: tests.clone(),
        text,
        solution: solution.to_vec(),
        is_library: !problem["unit_tests"].is_null(),
        ..RunArgs::default()
    };
    if let Some([only]) = problem["languages"].as_array().map(Vec::as_slice) {
        args.lang = only.as_str().map(str::to_owned);
    }
    let grader = Grader::new(client, &args, &problem).await?;
    let mut sent = grader.sent.clone();
    if let Some(fields) = sent.as_object_mut() {
        fields.retain(|field, _| request.get(field).is_some());
    }

    let stored = store(&grader, destination, sent).await?;
    if grader.lacks_total() && stored["yardstick"].is_null() {
        let remedy = if solution.is_empty() {
            "give --solution or --total-points"
        } else {
            "their number varies; give --total-points"
        };
        eprintln!(
            "quorun: the problem has no list of its tests, so totals are unverified: {remedy}"
        );
    }
    Ok(stored)
}

/// Stores a problem. Its model solution is read and placed as a hand-in is.
async fn store(
    grader: &Grader<'_>,
    destination: &Destination<'_>,
    problem: Value,
) -> anyhow::Result<Value> {
    let Grader { client, args, .. } = grader;
    if args.solution.is_empty() {
        return destination.send(client, &problem).await;
    }

    let mut notes = Vec::new();
    let project = grader.solution(&mut notes).context("--solution")?;
    if !args.target.json {
        for note in notes {
            eprintln!("quorun: solution: {}", printable::line(&note));
        }
    }

    let store_from = async |root: &Path| -> anyhow::Result<Value> {
        let files = project.files_from(root, &mut Vec::new());
        let request = grader.request(files, &mut Vec::new()).await?;
        let mut problem = problem.clone();
        for member in ["language", "source", "files"] {
            if let Some(value) = request.get(member) {
                problem["solution"][member] = value.clone();
            }
        }
        if !args.compile_arg.is_empty() {
            problem["languages"] = json!([request["language"]]);
        }
        destination.send(client, &problem).await
    };
    // Tests that do not find the solution can also report nothing, and so seem broken.
    let may_be_misplaced = |result: &anyhow::Result<Value>| {
        is_refused(result, "solution") || is_refused(result, "unit_tests")
    };
    let first = store_from(&project.root).await;
    if may_be_misplaced(&first) {
        for root in &project.other_roots {
            let next = store_from(root).await;
            if !may_be_misplaced(&next) {
                return next;
            }
        }
    }
    first
}

fn is_refused(result: &anyhow::Result<Value>, field: &str) -> bool {
    let response = result.as_ref().err().and_then(|error| error.downcast_ref());
    response
        .and_then(ErrorResponse::field)
        .is_some_and(|name| name.starts_with(field))
}

/// What the hand-ins of a class, or else its solution, say about the task.
#[derive(Default)]
pub struct Survey {
    /// Number of hand-ins in each language.
    languages: BTreeMap<String, usize>,
    /// Paths that their files can have in their jobs. It stops growing once there are too many.
    paths: BTreeSet<String>,
}

impl Survey {
    pub fn add(&mut self, grader: &Grader<'_>, project: &Project) {
        if let Some((path, _)) = project.files.first()
            && let Ok(Some(language)) = job::find(grader.languages(), None, path)
        {
            *self.languages.entry(language.name.clone()).or_default() += 1;
        }
        if self.paths.len() > MAX_SUBMITTED {
            return;
        }
        for root in project.other_roots.iter().chain([&project.root]) {
            let paths = project.files.iter().map(|(path, _)| path);
            let inside = paths.filter_map(|path| path.strip_prefix(root).ok());
            self.paths.extend(inside.flat_map(job::name_of));
        }
    }

    /// Returns the language of most hand-ins.
    fn language<'a>(&'a self, grader: &'a Grader<'_>) -> Option<&'a str> {
        let most = self.languages.iter().max_by_key(|(_, count)| **count);
        let most = most.map(|(name, _)| name.as_str());
        grader.args.lang.as_deref().or(most)
    }
}

/// Tries the tests before a class is judged. Returns the job of the empty submission, if one ran.
pub async fn before_class(
    grader: &Grader<'_>,
    class: &Survey,
    unfinished: &UnfinishedJobs,
) -> anyhow::Result<Option<Job>> {
    let Grader { client, args, .. } = grader;
    let mut problem = grader.sent.clone();
    problem["limits"] = job::limits(&args.limit)?.into();
    problem["requires"] = json!(args.require);
    if let Some(name) = &args.environment {
        problem["environment"] = json!(name);
    }
    if !args.compile_arg.is_empty() {
        problem["compile_args"] = json!(args.compile_arg);
    }
    let mut included = Vec::new();
    for (name, content) in job::beside(&args.with)? {
        let path = Path::new(&name);
        let text = match family_of(path) {
            // A source in another language than the hand-ins' is data, so it is not refused here.
            Some(_) => args
                .text
                .source(path, &content, &mut Vec::new())
                .ok()
                .flatten(),
            None => None,
        };
        included.push(job::file(&name, &content, text.as_deref()));
    }
    problem["included"]["default"] = included.into();

    if args.solution.is_empty() {
        let Some(language) = class.language(grader) else {
            return Ok(None);
        };
        if grader.judging["unit_tests"].is_null() {
            return Ok(None);
        }
        problem["languages"] = json!([language]);
    }
    // Without a solution, the cluster stores no hidden files and no command whose tests it cannot list.
    let tests = &problem["unit_tests"];
    let needs_solution = !list(&tests["hidden_files"]).is_empty()
        || !tests["command"].is_null() && tests["success"].is_null();
    if !(args.env.is_empty() && args.args.is_empty() && args.network.is_empty())
        || needs_solution && args.solution.is_empty()
    {
        return try_with_jobs(grader, class, unfinished).await;
    }
    while_busy(async || grader.uploads.replace_large(&mut problem).await).await?;

    let path = format!("/v1/problems/temporary-{}", uuid::Uuid::now_v7());
    declare_files(&mut problem, args, class);
    let destination = Destination::whole(&path);
    let stored = while_busy(async || store(grader, &destination, problem.clone()).await);
    let stored: Problem = parse(&stored.await?)?;

    let removed = while_busy(async || {
        let answer = client.send(Method::DELETE, &path, None).await?;
        if !answer.status().is_success() {
            success_body::<Value>(answer).await?;
        }
        Ok(())
    });
    if removed.await.is_err() {
        eprintln!("quorun: the problem {} could not be removed", stored.name);
    }
    if let Some(yardstick) = stored.yardstick
        && !args.solution.is_empty()
    {
        grader.yardstick.get_or_init(|| yardstick);
    }
    show(client, stored.validation).await
}

/// Names the files of the class as those that students submit, so that a validation without a solution
/// can tell them from libraries.
fn declare_files(request: &mut Value, args: &RunArgs, class: &Survey) {
    let paths = &class.paths;
    if args.solution.is_empty()
        && args.is_library
        && request["unit_tests"]["submitted_files"].is_null()
        && paths.len() <= MAX_SUBMITTED
    {
        request["unit_tests"]["submitted_files"] = json!(paths);
    }
}

/// Tries tests that a problem cannot have, such as those that need variables, arguments or hosts.
async fn try_with_jobs(
    grader: &Grader<'_>,
    class: &Survey,
    unfinished: &UnfinishedJobs,
) -> anyhow::Result<Option<Job>> {
    let refusal = |mistake: &str, job: &Job| {
        let failure = cases::first_failure(job, grader.judging);
        if job
            .cause
            .as_ref()
            .is_some_and(|cause| cause.party == Party::Cluster)
        {
            return anyhow!("the cluster could not try the tests: {failure}");
        }
        usage(&anyhow!("{mistake}: {failure}"))
    };
    let language = class.language(grader);
    let Ok(Some(language)) = job::find(grader.languages(), language, Path::new("")) else {
        return Ok(None);
    };

    if !grader.args.solution.is_empty() {
        let project = grader.solution(&mut Vec::new()).context("--solution")?;
        let run = async || {
            let graded = grader.judge_solution(&project, unfinished).await?;
            if outcome::code(&graded.job) != 0 {
                return Err(refusal("the solution does not pass", &graded.job));
            }
            Ok(graded)
        };
        let first = run().await?;
        if first.job.yardstick.is_some()
            && let Some(yardstick) = yardstick_of(first, run().await?)
        {
            grader.yardstick.get_or_init(|| yardstick);
        }
    }

    // No test loads a file with this name.
    let name = PathBuf::from(format!("_empty_{}", language.source));
    let project = Project::new(vec![(name, b";\n".to_vec())], &[], false);
    let files = project.files_from(&project.root, &mut Vec::new());
    let mut request = grader.request(files, &mut Vec::new()).await?;
    declare_files(&mut request, grader.args, class);
    if let Some(yardstick) = grader.yardstick.get() {
        request["unit_tests"]["yardstick"] = json!(yardstick);
    }
    let (_, empty) = submit_and_wait(grader.client, &request, unfinished).await?;
    if outcome::score(&empty).is_none() {
        return Err(refusal("the tests cannot judge a submission", &empty));
    }
    if outcome::code(&empty) == 0 {
        return Err(usage(&anyhow!(
            "an empty submission passes, so the tests check nothing"
        )));
    }

    Ok(Some(empty))
}

/// Returns the tests of two runs of a solution, or nothing if even their number varies.
fn yardstick_of(first: Graded, second: Graded) -> Option<Yardstick> {
    let mut yardstick = first.job.yardstick?;
    let other = second.job.yardstick?;
    let [names, others] = [&yardstick, &other]
        .map(|run| Vec::from_iter(run.tests.0.iter().map(|test| test.name.as_str())));
    let prefixes = varying_names(&names, &others)?;
    for (test, prefix) in yardstick.tests.0.iter_mut().zip(prefixes) {
        test.prefix = prefix;
    }
    yardstick.solution_files.0 = first.paths;
    Some(yardstick)
}

/// Prints the tests that a validation has found, and what an empty submission gets. Returns the job of
/// that submission.
pub async fn show(client: &Client, validation: Option<Validation>) -> anyhow::Result<Option<Job>> {
    let Some(validation) = validation else {
        return Ok(None);
    };
    let read = async |id: &str| {
        let path = format!("/v1/jobs/{id}?include=tests");
        parse::<Job>(&ask(client, Method::GET, &path, None, &[]).await?)
    };
    let empty = read(&validation.empty).await?;
    match &validation.solution {
        Some(id) => eprint!("{}", tests(&read(id).await?)),
        None => {
            let skipped = empty
                .tests
                .iter()
                .flatten()
                .filter(|test| test.name.is_some() && test.verdict.is_none());
            for name in skipped.flat_map(|test| &test.name) {
                eprintln!("quorun: the test files skip {}", printable::line(name));
            }
            eprintln!(
                "quorun: without --solution, the tests are not checked against a correct submission"
            );
        }
    }
    eprintln!(
        "quorun: an empty submission gets the score {}",
        score(empty.score)
    );
    Ok(Some(empty))
}

/// Lists the tests that a solution has passed, with their points, and those that are skipped.
fn tests(job: &Job) -> String {
    let mut rows = vec![["test", "solution", "points"].map(str::to_owned).to_vec()];
    for (number, test) in (1_u32..).zip(job.tests.iter().flatten()) {
        // The message of a hidden unit test is its name.
        let name = test.name.clone().or_else(|| test.message.clone().flatten());
        rows.push(vec![
            name.unwrap_or_else(|| number.to_string()),
            test.verdict
                .map_or_else(|| "skipped".to_owned(), |verdict| verdict.to_string()),
            cell(test.points),
        ]);
    }
    table(&rows)
}
