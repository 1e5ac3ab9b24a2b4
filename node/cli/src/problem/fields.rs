//! The options that `quorun problem put` and `edit` share, and the request that both send.

use std::path::PathBuf;
use std::process::ExitCode;

use quorun_api::problems::Problem;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::{task, visibility};
use crate::run::test_files::TestArgs;
use crate::run::trial::Destination;
use crate::run::{job, trial};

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
    /// Returns the fields that the options name, except for the solution. `stored` is the content
    /// of the problem that they edit, or null.
    pub fn read(&self, stored: &Value) -> anyhow::Result<Value> {
        let mut problem = self.tests.read_for(stored)?;
        if problem.is_null() {
            problem = json!({});
        }
        if let Some(path) = &self.statement {
            let (path, text) = task::read_statement(path)?;
            task::add_statement(&mut problem, &path, &text, &task::local_file);
        }
        if !self.starter.is_empty() {
            problem["starter"] = task::read_starter(&self.starter)?.into();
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

        // Older nodes reject these fields, even if they are false.
        if self.no_keep_programs {
            problem["keep_programs"] = false.into();
        }
        if self.keep_solution {
            problem["keep_solution"] = true.into();
        }
        if self.fill_expected {
            problem["fill_expected"] = true.into();
        }
        Ok(problem)
    }

    /// Sends a request with the solution, and prints the result.
    pub async fn store(
        &self,
        destination: Destination<'_>,
        request: &Value,
        target: &Target,
    ) -> anyhow::Result<ExitCode> {
        let client = target.client()?;
        let stored =
            trial::store_problem(&client, destination, request, &self.tests, &self.solution)
                .await?;
        let Problem {
            name,
            version,
            owner,
            shared_with,
            trial,
            warnings,
            ..
        } = parse(&stored)?;
        visibility::report(request);
        super::warn(&warnings);
        if target.json {
            println!("{stored:#}");
            return Ok(ExitCode::SUCCESS);
        }

        trial::show(&client, trial).await?;
        match owner {
            Some(owner) if !shared_with.is_empty() => {
                println!("{name}: version {version}, shared as {owner}/{name}");
            }
            _ => println!("{name}: version {version}, not shared"),
        }
        Ok(ExitCode::SUCCESS)
    }
}
