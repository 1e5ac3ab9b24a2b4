//! The `quorun problem` commands.

mod earlier;
mod edit;
mod export;
mod fields;
mod inputs;
mod judge;
mod labels;
mod limits;
mod push;
mod put;
mod removal;
mod results;
mod stale;
mod task;
mod timing;
mod upload;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::problems::{Problem, ProblemList};
use quorun_client::Client;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_problems::{Layout, Package, ReadOptions, Scoring};
use serde_json::{Value, json};

use self::push::PushOptions;
use self::removal::delete;
use self::verify::VerifyOptions;
use super::pages::{all_pages, escaped};
use super::table::{cell, table};
use super::text_files::TextArgs;

/// Languages of packages, further dialects of them, and whether problemtools uses that dialect.
const DIALECTS: [(&str, &str, bool); 4] = [
    ("c", "c23", false),
    ("cpp", "cpp17", false),
    ("cpp", "cpp23", true),
    ("python3", "pypy", true),
];

/// Manage problems: stored tests against which submissions are judged.
#[derive(Debug, Subcommand)]
pub enum ProblemCommand {
    /// Import a Kattis, DOMjudge or Polygon problem package, a directory of inputs and answers, or the
    /// result of `pull`. A problem with the same name keeps what the package and the options do not give
    Push {
        /// Package and problem.
        #[command(flatten)]
        package: PackageArgs,
        /// Settings of the problem.
        #[command(flatten)]
        options: Box<PushOptions>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Export problems with all their files, each into a directory that `push` imports
    Pull(export::PullArgs),
    /// Check the inputs of a package, and the verdicts and times of its reference solutions
    Verify {
        /// Package and problem.
        #[command(flatten)]
        package: PackageArgs,
        /// Extent of the verification.
        #[command(flatten)]
        options: VerifyOptions,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Create a problem from test cases or unit tests. A problem with the same name keeps what the
    /// options do not give
    Put(Box<put::PutArgs>),
    /// Change the parts of a problem that the options name, and keep the rest
    Edit(Box<edit::EditArgs>),
    /// Print the statement of a problem, and write its starter files
    Start(task::StartArgs),
    /// Show the best score of each owner in each of your problems
    Results(results::ResultsArgs),
    /// List the problems
    List {
        /// Filter by label; repeat it to require several
        #[arg(long, value_name = "LABEL")]
        label: Vec<String>,
        /// Filter by words of the title or name
        #[arg(long, value_name = "WORDS")]
        search: Option<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove problems with all submissions to them
    Delete(removal::DeleteArgs),
}

/// A package, and the problem that it is on the cluster.
#[derive(Debug, clap::Args)]
pub struct PackageArgs {
    /// Directory or ZIP archive of the package
    #[arg(value_name = "DIR|ZIP")]
    package: PathBuf,
    /// Name of the problem on the cluster [default: the name of the directory or archive]
    #[arg(long)]
    name: Option<String>,
    /// Read the package as a directory of inputs and answers, whatever its format
    #[arg(long)]
    plain: bool,
    /// Take the package although secret or generated cases are missing, or although a setting that
    /// changes verdicts is not supported
    #[arg(long)]
    allow_incomplete: bool,
    /// Follow symbolic links that lead from the package into this directory, such as its repository
    #[arg(long, value_name = "DIR")]
    links_within: Option<PathBuf>,
    /// Interpret testdata.yaml as this judge system does [default: domjudge if a solution has
    /// @EXPECTED_SCORE@]
    #[arg(long, value_name = "JUDGE", value_parser = ["kattis", "domjudge"])]
    scoring: Option<String>,
    /// Run the package's programs in another language of the cluster, for example python3=python;
    /// repeatable
    #[arg(long, value_name = "CODE=LANGUAGE")]
    language: Vec<String>,
    #[command(flatten)]
    text: TextArgs,
}

impl PackageArgs {
    /// Reads the package and shows its warnings. Returns it with the name of the problem.
    async fn read(&self, target: &Target) -> anyhow::Result<(Arc<Package>, String)> {
        let options = ReadOptions {
            plain: self.plain,
            encoding: self.text.encoding,
            links_within: self.links_within.clone(),
            scoring: self.scoring.as_deref().map(|judge| match judge {
                "domjudge" => Scoring::Domjudge,
                _ => Scoring::Kattis,
            }),
        };
        let mut package =
            Package::read_with(&self.package, &options).map_err(|error| usage(&error))?;
        for word in &self.language {
            let wrong = || usage(&anyhow!("--language {word}: it should be CODE=LANGUAGE"));
            let (code, language) = word.split_once('=').ok_or_else(wrong)?;
            if !package.replace_language(code, language) {
                eprintln!("warning: no program of the package is in {code}");
            }
        }
        for warning in &package.warnings {
            eprintln!("warning: {warning}");
        }
        let gaps = package.gaps.join("; ");
        if !gaps.is_empty() {
            ensure!(
                self.allow_incomplete,
                usage(&anyhow!(
                    "verdicts would be wrong: {gaps}. Complete the package, for example by running its generators, \
                     or add --allow-incomplete"
                ))
            );
            eprintln!("warning: {gaps}");
        }
        let name = self.name.as_ref().unwrap_or(&package.files.name).clone();
        path(&name)?;
        let known: Value = target
            .client()?
            .ask(Method::GET, "/v1/languages", None)
            .await?;
        let is_kattis = package.files.layout == Layout::Kattis;
        for (code, dialect, is_usual) in DIALECTS {
            let mut known = known["languages"].as_array().into_iter().flatten();
            if known.any(|own| own["name"] == dialect && own["offered"] == true) {
                package.add_dialect(code, dialect);
                let is_chosen = self
                    .language
                    .iter()
                    .any(|word| word.split('=').next() == Some(code));
                if is_usual && is_kattis && !is_chosen {
                    package.replace_language(code, dialect);
                }
            }
        }
        Ok((Arc::new(package), name))
    }
}

/// Runs a `quorun problem` command.
pub fn problem(command: ProblemCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            ProblemCommand::Put(args) => put::put(&args).await,
            ProblemCommand::Edit(args) => edit::edit(&args).await,
            ProblemCommand::Start(args) => task::start(&args).await,
            ProblemCommand::Results(args) => results::results(&args).await,
            ProblemCommand::Pull(args) => export::pull(&args).await,
            ProblemCommand::Push {
                package,
                options,
                target,
            } => {
                if export::is_export(&package.package) {
                    return export::import(&package, &options, &target).await;
                }
                options.check_starter(&package.package)?;
                let (package, name) = package.read(&target).await?;
                push::push(&package, &name, &options, &target).await
            }
            ProblemCommand::Verify {
                package,
                options,
                target,
            } => {
                let (package, name) = package.read(&target).await?;
                verify::verify(&package, &name, &options, &target).await
            }
            ProblemCommand::List {
                label,
                search,
                target,
            } => list(&label, search.as_deref(), &target).await,
            ProblemCommand::Delete(args) => removal::delete_all(&args).await,
        }
    })
}

/// Returns the API path of a problem. Rejects a name that no problem can have.
fn path(name: &str) -> anyhow::Result<String> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let right = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= 100
        && name.bytes().all(valid);
    let wrong = || {
        usage(&anyhow!(
            "invalid problem name \"{name}\": use up to 100 letters, digits, dots, hyphens and \
             underscores; set another name with --name"
        ))
    };
    ensure!(right, wrong());
    Ok(format!("/v1/problems/{name}"))
}

/// Prints the warnings about a problem that was just stored.
fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("quorun: {}", crate::printable::line(warning));
    }
}

/// Returns a name for a problem that exists only during a command, so that no other one changes.
fn temporary_name() -> String {
    format!("temporary-{}", uuid::Uuid::now_v7())
}

/// Returns a request that stores the problem `name` as it is.
async fn content(client: &Client, name: &str) -> anyhow::Result<Value> {
    let path = path(name)? + "?include=content";
    let stored: Problem = client.ask(Method::GET, &path, None).await?;
    Ok(stored.content.unwrap_or_default())
}

async fn list(
    labels: &[String],
    search: Option<&str>,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let labels = labels
        .iter()
        .map(|label| format!("label={}", escaped(label)));
    let search = search.map(|words| format!("search={}", escaped(words)));
    let path = format!(
        "/v1/problems?{}",
        Vec::from_iter(labels.chain(search)).join("&")
    );

    let client = target.client()?;
    let parts = |page: ProblemList| (page.problems, page.next_cursor);
    let problems = all_pages(&client, path.trim_end_matches('?'), parts).await?;
    if target.json {
        println!("{:#}", json!({ "problems": problems }));
        return Ok(ExitCode::SUCCESS);
    }
    let head = [
        "name", "title", "tests", "version", "owner", "changed", "labels",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(problems.into_iter().map(|problem| {
        vec![
            problem.name,
            cell(problem.title),
            problem.tests.to_string(),
            problem.version.to_string(),
            cell(problem.owner),
            problem.changed_at,
            problem.labels.join(", "),
        ]
    }));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}
