//! The `quorun problem` commands.

mod contents;
mod default_validator;
mod push;
mod request;
mod several_validators;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::problems::ProblemList;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_client::{Client, read};
use quorun_problems::Package;
use serde_json::json;

use self::push::PushOptions;
use super::pages::all_pages;
use super::table::{cell, table};

/// Keep problems on a cluster, which submissions then name.
#[derive(Debug, Subcommand)]
pub enum ProblemCommand {
    /// Import a problem package of Kattis or DOMjudge. A problem with the same name is replaced
    Push {
        /// Package and problem.
        #[command(flatten)]
        package: PackageArgs,
        /// Settings of the problem.
        #[command(flatten)]
        options: PushOptions,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Run the reference solutions of a package in the cluster, and compare the verdicts
    Verify {
        /// Package and problem.
        #[command(flatten)]
        package: PackageArgs,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// List the problems
    List {
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove problems
    Delete {
        /// Names of the problems
        #[arg(required = true, value_name = "NAME")]
        problems: Vec<String>,
        /// Owner of the problems, for admins [default: that of the token]
        #[arg(long, value_name = "NAME")]
        owner: Option<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// A package, and the problem that it is on the cluster.
#[derive(Debug, clap::Args)]
pub struct PackageArgs {
    /// Folder or ZIP archive of the package
    #[arg(value_name = "DIR|ZIP")]
    package: PathBuf,
    /// Name of the problem on the cluster [default: that of the folder or archive]
    #[arg(long)]
    name: Option<String>,
}

impl PackageArgs {
    /// Reads the package and shows its warnings. Returns it with the name of the problem.
    fn read(&self) -> anyhow::Result<(Package, String)> {
        let package = Package::read(&self.package).map_err(|error| usage(&error))?;
        for warning in &package.warnings {
            eprintln!("warning: {warning}");
        }
        let name = self.name.as_ref().unwrap_or(&package.files.name).clone();
        path(&name)?;
        Ok((package, name))
    }
}

/// Runs a `quorun problem` command.
pub fn problem(command: ProblemCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            ProblemCommand::Push {
                package,
                options,
                target,
            } => {
                let (package, name) = package.read()?;
                push::push(package, &name, &options, &target).await
            }
            ProblemCommand::Verify { package, target } => {
                let (package, name) = package.read()?;
                verify::verify(&package, &name, &target).await
            }
            ProblemCommand::List { target } => list(&target).await,
            ProblemCommand::Delete {
                problems,
                owner,
                target,
            } => {
                let client = target.client()?;
                for name in &problems {
                    delete(&client, name, owner.as_deref()).await?;
                }
                Ok(ExitCode::SUCCESS)
            }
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
            "\"{name}\" cannot be the name of a problem: it has up to 100 letters, digits, dots, hyphens and \
             underscores; set another one with --name"
        ))
    };
    ensure!(right, wrong());
    Ok(format!("/v1/problems/{name}"))
}

async fn delete(client: &Client, name: &str, owner: Option<&str>) -> anyhow::Result<()> {
    let mut path = path(name)?;
    if let Some(owner) = owner {
        path.push_str("?owner=");
        path.extend(owner.bytes().map(|byte| format!("%{byte:02X}")));
    }
    let answer = client.send(Method::DELETE, &path, None).await?;
    if !answer.status().is_success() {
        let (status, body) = read(answer).await?;
        return Err(quorun_client::error::ErrorResponse::new(status, body).into());
    }
    Ok(())
}

async fn list(target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let parts = |page: ProblemList| (page.problems, page.next_cursor);
    let problems = all_pages(&client, "/v1/problems", parts).await?;
    if target.json {
        println!("{:#}", json!({ "problems": problems }));
        return Ok(ExitCode::SUCCESS);
    }
    let head = ["name", "title", "tests", "version", "owner", "changed"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(problems.into_iter().map(|problem| {
        vec![
            problem.name,
            cell(problem.title),
            problem.tests.to_string(),
            problem.version.to_string(),
            cell(problem.owner),
            problem.changed_at,
        ]
    }));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}
