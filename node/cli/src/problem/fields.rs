//! The options that `quorun problem put` and `edit` share, and the request that both send.

use std::path::PathBuf;

use anyhow::{anyhow, ensure};
use quorun_api::problems::Problem;
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use quorun_problems::naming::is_secret;
use serde_json::{Value, json};

use super::earlier::{Earlier, report_visible};
use super::stale::Extent;
use super::task;
use crate::run::test_files::{Purpose, TestArgs};
use crate::run::validation::Destination;
use crate::run::visibility::{contents, list, name};
use crate::run::{job, validation};
use crate::text_files::TextArgs;

/// Fields of a problem.
#[derive(Debug, clap::Args)]
pub struct FieldArgs {
    #[command(flatten)]
    tests: TestArgs,
    /// File or directory of a reference solution, which must pass the tests; repeatable
    #[arg(long, value_name = "PATH")]
    solution: Vec<PathBuf>,
    /// Store the solution, to compute the expected values of `run --case`. Other owners cannot read it
    #[arg(long, requires = "solution")]
    keep_solution: bool,
    /// Do not keep the programs of submissions after their jobs have expired
    #[arg(long)]
    no_keep_programs: bool,
    /// Compute missing expected values by running the solution
    #[arg(long)]
    fill_expected: bool,
    /// Extra compiler argument, such as -DALL_TESTS; repeatable
    #[arg(long, value_name = "WORD", allow_hyphen_values = true)]
    compile_arg: Vec<String>,
    /// Extra compiler argument for one language, such as cpp=-fsanitize=address; repeatable
    #[arg(long, value_name = "LANG=WORD", value_parser = language_and_word, conflicts_with = "compile_arg")]
    compile_arg_for: Vec<(String, String)>,
    /// Stop at the first failed case, and show it to the submitter even if it is hidden
    #[arg(long, value_name = "KIND", value_parser = ["first_failure"])]
    feedback: Option<String>,
    /// Display title
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// File with the problem statement: .md, .tex or .html. Other files are read as plain text
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// File or directory with starter code; repeatable
    #[arg(long, value_name = "PATH")]
    starter: Vec<PathBuf>,
    /// Store the problem although its starter passes the tests unchanged, as in a refactoring
    #[arg(long)]
    starter_may_pass: bool,
    /// Language allowed for submissions; repeatable
    #[arg(long, value_name = "NAME")]
    lang: Vec<String>,
    /// Resource limit of submissions, such as cpu_ms=1000; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Environment with the packages that submissions and tests can use
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    /// Share the problem with these owners (comma-separated), or '*' for everyone
    #[arg(long, value_name = "OWNERS", value_delimiter = ',')]
    share: Vec<String>,
    #[command(flatten)]
    text: TextArgs,
}

fn language_and_word(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((language, word)) if language.starts_with(char::is_alphanumeric) => {
            Ok((language.to_owned(), word.to_owned()))
        }
        _ => Err("it should begin with a language, as in cpp=-fsanitize=address"),
    }
}

impl FieldArgs {
    /// Returns the fields that the options name, except for the solution, and the removal of those
    /// that do not fit them.
    pub fn read(&self, earlier: &Earlier, extent: Extent) -> anyhow::Result<Value> {
        ensure!(
            self.tests.visible.is_none() || self.tests.paths().next().is_some(),
            usage(&anyhow!(
                "--visible needs the tests: give --tests or --unit-tests"
            ))
        );
        let mut problem = self
            .tests
            .read(Purpose::Problem, earlier.kept(), self.text)?;
        if problem.is_null() {
            problem = json!({});
        }
        earlier.keep_hidden(&mut problem, self.tests.visible);
        if !self.tests.names_hidden_tests() {
            keep_hidden_files(&mut problem, earlier.kept());
        }

        if let Some(path) = &self.statement {
            let (path, text) = task::read_statement(path, self.text)?;
            task::add_statement(&mut problem, &path, &text, &task::local_file);
        }
        if !self.starter.is_empty() {
            let has_secrets = list(&problem["tests"])
                .iter()
                .any(|case| case["hidden"] == true)
                || !list(&problem["unit_tests"]["hidden_files"]).is_empty();
            let tests = self.tests.paths().filter(|_| has_secrets);
            task::check_starter(
                &self.starter,
                tests.chain(&self.solution).map(PathBuf::as_path),
            )?;
            problem["starter"] = task::read_starter(&self.starter, self.text)?.into();
        }
        if !self.limit.is_empty() {
            problem["limits"] = job::limits(&self.limit)?.into();
        }

        for (field, text) in [
            ("title", &self.title),
            ("environment", &self.environment),
            ("feedback", &self.feedback),
        ] {
            if let Some(text) = text {
                problem[field] = json!(text);
            }
        }
        for (field, words) in [
            ("languages", &self.lang),
            ("shared_with", &self.share),
            ("compile_args", &self.compile_arg),
        ] {
            if !words.is_empty() {
                problem[field] = json!(words);
            }
        }
        for (language, word) in &self.compile_arg_for {
            match &mut problem["compile_args"][language] {
                Value::Array(words) => words.push(json!(word)),
                missing => *missing = json!([word]),
            }
        }

        if self.no_keep_programs {
            problem["keep_programs"] = false.into();
        }
        if self.keep_solution {
            problem["keep_solution"] = true.into();
        }
        if self.fill_expected {
            problem["fill_expected"] = true.into();
        }
        if self.starter_may_pass {
            problem["starter_may_pass"] = true.into();
        }
        earlier.remove_stale(&mut problem, extent);
        Ok(problem)
    }

    /// Sends a request with the solution, and prints the result.
    pub async fn store(
        &self,
        destination: &Destination<'_>,
        request: &Value,
        target: &Target,
    ) -> anyhow::Result<()> {
        let client = target.client()?;
        let stored = validation::store_problem(
            &client,
            destination,
            request,
            &self.tests,
            self.text,
            &self.solution,
        )
        .await?;
        let Problem {
            name,
            version,
            owner,
            shared_with,
            validation,
            warnings,
            ..
        } = parse(&stored)?;
        report_visible(request);
        super::warn(&warnings);
        if target.json {
            println!("{stored:#}");
            return Ok(());
        }

        validation::show(&client, validation).await?;
        match owner {
            Some(owner) if !shared_with.is_empty() => {
                println!("{name}: version {version}, shared as {owner}/{name}");
            }
            _ => println!("{name}: version {version}, not shared"),
        }
        Ok(())
    }
}

/// Adds the stored hidden files to those that `--unit-tests` has brought, because a patch replaces
/// the list. Those are left out whose place the new files take.
fn keep_hidden_files(patch: &mut Value, stored: &Value) {
    let old = list(&stored["unit_tests"]["hidden_files"]);
    let tests = &patch["unit_tests"];
    if old.is_empty() || tests["files"].is_null() && tests["hidden_files"].is_null() {
        return;
    }

    let mut hidden = list(&tests["hidden_files"]).to_vec();
    let has_secret_names = hidden.iter().any(|file| is_secret(name(file)));
    let had_namesake = |file: &Value| {
        let mut visible = list(&stored["unit_tests"]["files"]).iter();
        visible.any(|other| name(other) == name(file))
    };
    let is_replaced = |file: &Value| {
        let digests = contents(file);
        let is_same = |new: &Value| {
            name(new) == name(file) || contents(new).iter().any(|own| digests.contains(own))
        };
        has_secret_names && is_secret(name(file))
            || hidden.iter().any(is_same)
            || !had_namesake(file)
                && list(&tests["files"])
                    .iter()
                    .any(|new| name(new) == name(file))
    };
    let kept = Vec::from_iter(old.iter().filter(|file| !is_replaced(file)).cloned());
    hidden.splice(..0, kept);
    patch["unit_tests"]["hidden_files"] = hidden.into();
}
