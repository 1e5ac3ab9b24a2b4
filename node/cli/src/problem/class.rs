//! Problems for a class: `quorun problem put` and `results`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use http::Method;
use quorun_api::problems::{OwnerResults, Problem, Results};
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::labels::LabelArgs;
use super::task;
use crate::pages::escaped;
use crate::run::test_files::{TestArgs, text_of};
use crate::run::{job, trial};
use crate::table::table;

/// A problem that consists of tests.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the problem
    #[arg(requires = "test_files")]
    name: String,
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
    #[arg(long, requires = "solution")]
    fill_expected: bool,
    /// Extra compiler argument, such as -DALL_TESTS; repeatable
    #[arg(
        long,
        value_name = "WORD",
        allow_hyphen_values = true,
        requires = "lang"
    )]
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
    #[command(flatten)]
    labels: LabelArgs,
    /// File with the problem statement: .md, .tex or .html. Other files are read as plain text
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// File or directory with starter code; repeatable
    #[arg(long, value_name = "PATH")]
    starter: Vec<PathBuf>,
    /// Language allowed for submissions; repeatable [default: all]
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
    target: Target,
}

fn language_and_word(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((language, word)) if language.starts_with(char::is_alphanumeric) => {
            Ok((language.to_owned(), word.to_owned()))
        }
        _ => Err("it should begin with a language, as in cpp=-fsanitize=address"),
    }
}

pub async fn put(args: &PutArgs) -> anyhow::Result<ExitCode> {
    let (client, mut problem) = (args.target.client()?, args.tests.read()?);
    problem["title"] = json!(args.title);
    if let Some(path) = &args.statement {
        let (path, text) = task::read_statement(path)?;
        task::add_statement(&mut problem, &path, &text, &task::local_file);
    }
    if !args.starter.is_empty() {
        problem["starter"] = task::read_starter(&args.starter)?.into();
    }
    problem["languages"] = json!(args.lang);
    problem["limits"] = job::limits(&args.limit)?.into();
    problem["shared_with"] = json!(args.share);
    if let Some(name) = &args.environment {
        problem["environment"] = json!(name);
    }
    if !args.compile_arg.is_empty() {
        problem["compile_args"] = json!(args.compile_arg);
    }
    for (language, word) in &args.compile_arg_for {
        match &mut problem["compile_args"][language] {
            serde_json::Value::Array(words) => words.push(json!(word)),
            missing => *missing = json!([word]),
        }
    }
    if let Some(feedback) = &args.feedback {
        problem["feedback"] = json!(feedback);
    }
    // Older nodes reject these fields, even if they are false.
    if args.no_keep_programs {
        problem["keep_programs"] = false.into();
    }
    if args.keep_solution {
        problem["keep_solution"] = true.into();
    }
    if args.fill_expected {
        problem["fill_expected"] = true.into();
    }

    let path = super::path(&args.name)?;
    let replaced = super::find(&client, &path).await?;
    args.labels.apply(&mut problem, replaced.as_ref());
    let stored =
        trial::store_problem(&client, &path, &problem, &args.tests, &args.solution).await?;
    let Problem {
        name,
        version,
        owner,
        trial,
        warnings,
        ..
    } = parse(&stored)?;
    super::warn(&warnings);
    if !args.target.json {
        trial::show(&client, trial).await?;
    }
    match owner {
        _ if args.target.json => println!("{stored:#}"),
        Some(owner) if !args.share.is_empty() => {
            println!("{name}: version {version}, shared as {owner}/{name}");
        }
        _ => println!("{name}: version {version}, not shared"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Selection of results.
#[derive(Debug, clap::Args)]
pub struct ResultsArgs {
    /// Names of the problems [default: all]
    #[arg(value_name = "NAME")]
    problems: Vec<String>,
    /// Count only submissions before this deadline, such as 2027-01-31T23:59:00+01:00. The time
    /// zone is required
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
    /// Filter by end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Class roster, as printed by `quorun token import`. Everyone in it gets a row, which includes
    /// the roster's columns
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    list: Option<PathBuf>,
    /// Print CSV for a spreadsheet, with the times of the submissions
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn results(args: &ResultsArgs) -> anyhow::Result<ExitCode> {
    let problems = args
        .problems
        .iter()
        .map(|name| format!("problem={}", escaped(name)));
    let end_user = args
        .end_user
        .iter()
        .map(|name| format!("end_user={}", escaped(name)));
    let query = Vec::from_iter(
        problems.chain(end_user).chain(
            args.before
                .iter()
                .map(|time| format!("submitted_before={}", escaped(time))),
        ),
    );
    let body: Value = args
        .target
        .client()?
        .ask(
            Method::GET,
            &format!("/v1/results?{}", query.join("&")),
            None,
        )
        .await?;
    let results: Results = parse(&body)?;
    let rows = match &args.list {
        Some(path) => text_of(path)
            .and_then(|list| with_list(results, &list, args.csv))
            .map_err(|error| usage(&error.context("--list")))?,
        None => results.rows(args.csv),
    };
    match args.csv {
        true => print!("{}", quorun_text::sheet::csv(&rows)),
        false if args.target.json => println!("{body:#}"),
        false => print!("{}", table(&rows)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the rows of the results for everybody in a list, and then for the other owners. They have the
/// list's columns, except for the tokens.
fn with_list(
    mut results: Results,
    list: &str,
    with_times: bool,
) -> anyhow::Result<Vec<Vec<String>>> {
    let list = quorun_text::sheet::rows(list)?;
    let (head, people) = list.split_first().context("the list is empty")?;
    let owners = head
        .iter()
        .rposition(|name| name.trim().eq_ignore_ascii_case("owner"));
    let owners =
        owners.context("it has no column owner; give the file that `token import` has printed")?;
    let cell = |row: &[String], at: usize| row.get(at).map_or("", |own| own.trim()).to_owned();
    let is_secret = |at: usize| {
        people
            .iter()
            .any(|row| cell(row, at).starts_with("quorun_"))
    };
    let shown = Vec::from_iter((0..head.len()).filter(|at| *at != owners && !is_secret(*at)));
    let submitted = std::mem::take(&mut results.owners);
    let mut about = vec![&head[..]];
    for person in people {
        let owner = cell(person, owners);
        let own = submitted
            .iter()
            .find(|row| row.owner == owner && row.end_user.is_none())
            .cloned();
        results.owners.push(own.unwrap_or(OwnerResults {
            end_user: None,
            owner,
            problems: BTreeMap::new(),
        }));
        about.push(person);
    }
    let is_listed = |row: &OwnerResults| {
        row.end_user.is_none()
            && people
                .iter()
                .any(|person| cell(person, owners) == row.owner)
    };
    results
        .owners
        .extend(submitted.into_iter().filter(|row| !is_listed(row)));
    let mut rows = results.rows(with_times);
    for (number, row) in rows.iter_mut().enumerate() {
        let person = about.get(number).copied().unwrap_or_default();
        row.splice(1..1, shown.iter().map(|at| cell(person, *at)));
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everybody_gets_a_row_without_the_token() {
        let row = |owner: &str, verdict: &str| {
            let best = json!({ "id": uuid::Uuid::nil(), "score": 0.1, "verdict": verdict });
            let best = json!({ "best": best, "submissions": 1, "submitted_at": "T" });
            json!({ "owner": owner, "problems": { "a": best, "b": best } })
        };
        let owners = [row("bo", "wrong_answer"), row("guest", "internal_error")];
        let results: Results = parse(&json!({ "owners": owners, "problems": ["a", "b"] })).unwrap();
        let list = "Name;owner;token\nAl;al;quorun_1\nBo;bo;quorun_2";
        let rows = with_list(results.clone(), list, true).unwrap();
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| row.join(","))),
            [
                "owner,Name,a,b,total,a submitted at,b submitted at",
                "al,Al,,,0,,",
                "bo,Bo,0.1,0.1,0.2,T,T",
                "guest,,not judged,not judged,not judged,T,T"
            ]
        );
        assert!(with_list(results, "Name\nAl", true).is_err());
    }
}
