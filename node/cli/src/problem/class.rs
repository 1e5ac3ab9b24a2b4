//! Problems for a class: `quorun problem put` and `results`.

use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use quorun_api::problems::{Problem, Results};
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::{Value, json};

use crate::pages::escaped;
use crate::run::test_files::{TestArgs, text_of};
use crate::run::{job, trial};
use crate::table::table;
use crate::uploads::Uploads;

/// A problem that consists of tests.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the problem
    #[arg(requires = "test_files")]
    name: String,
    #[command(flatten)]
    tests: TestArgs,
    /// File or folder of a model solution, which must pass; repeatable
    #[arg(long, value_name = "PATH")]
    solution: Vec<PathBuf>,
    /// Further argument of the compiler, such as -DALL_TESTS; repeatable
    #[arg(
        long,
        value_name = "WORD",
        allow_hyphen_values = true,
        requires = "lang"
    )]
    compile_arg: Vec<String>,
    /// Title for people
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Text file with the task
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// Language in which it may be solved; repeatable [default: all]
    #[arg(long, value_name = "NAME")]
    lang: Vec<String>,
    /// Limit of submissions, such as cpu_ms=1000; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Other owners who can submit to it (comma-separated), or '*' for all
    #[arg(long, value_name = "OWNERS", value_delimiter = ',')]
    share: Vec<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn put(args: &PutArgs) -> anyhow::Result<ExitCode> {
    let (client, mut problem) = (args.target.client()?, args.tests.read()?);
    problem["title"] = json!(args.title);
    problem["statement"] = json!(args.statement.as_deref().map(text_of).transpose()?);
    problem["languages"] = json!(args.lang);
    problem["limits"] = job::limits(&args.limit)?.into();
    problem["shared_with"] = json!(args.share);
    if !args.compile_arg.is_empty() {
        problem["compile_args"] = json!(args.compile_arg);
    }
    trial::add_solution(&client, &mut problem, &args.solution, None).await?;
    Uploads::new(&client).replace_large(&mut problem).await?;
    let stored: Value = client
        .ask(Method::PUT, &super::path(&args.name)?, Some(&problem))
        .await?;
    let Problem {
        name,
        version,
        owner,
        trial,
        ..
    } = parse(&stored)?;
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
    /// Deadline in UTC, such as 2027-01-31T23:00:00Z
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
    /// Print CSV for a spreadsheet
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
    let query = Vec::from_iter(
        problems.chain(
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
    let rows = parse::<Results>(&body)?.rows();
    match args.csv {
        true => print!("{}", quorun_text::sheet::csv(&rows)),
        false if args.target.json => println!("{body:#}"),
        false => print!("{}", table(&rows)),
    }
    Ok(ExitCode::SUCCESS)
}
