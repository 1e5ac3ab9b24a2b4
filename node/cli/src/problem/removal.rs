//! `quorun problem delete`, which also removes the submissions to a problem.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use http::{Method, StatusCode};
use quorun_api::record::SubmissionList;
use quorun_client::Client;
use quorun_client::error::ErrorResponse;
use quorun_client::target::Target;

use crate::pages::{all_pages, escaped};

/// Problems to remove.
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Names of the problems
    #[arg(required = true, value_name = "NAME")]
    problems: Vec<String>,
    /// Owner of the problems; admins only [default: the token's owner]
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Do not ask at a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn delete_all(args: &DeleteArgs) -> anyhow::Result<ExitCode> {
    let client = args.target.client()?;
    let owner = args.owner.as_deref();
    let asks = !args.yes && io::stdin().is_terminal() && io::stderr().is_terminal();

    let mut code = ExitCode::SUCCESS;
    for name in &args.problems {
        let (status, body) = client.json(Method::GET, &path(name, owner)?, None).await?;
        if status == StatusCode::NOT_FOUND {
            return Err(ErrorResponse::new(status, body).into());
        }
        let author = body["owner"].as_str().or(owner);
        let submissions = match count_submissions(&client, name, author).await {
            Ok(1) => "1 submission".to_owned(),
            Ok(count) => format!("{count} submissions"),
            // The token may lack the scope for that list.
            Err(error) => format!("its submissions, which cannot be counted ({error})"),
        };
        if asks && !confirm(&format!("Remove {name} with {submissions}?"))? {
            eprintln!("quorun: {name} stays");
            code = ExitCode::FAILURE;
            continue;
        }
        delete(&client, name, owner).await?;
        eprintln!("quorun: removed {name} with {submissions}");
    }
    Ok(code)
}

/// Removes a problem without a word.
pub async fn delete(client: &Client, name: &str, owner: Option<&str>) -> anyhow::Result<()> {
    let answer = client
        .send(Method::DELETE, &path(name, owner)?, None)
        .await?;
    if !answer.status().is_success() {
        let (status, body) = quorun_client::read(answer).await?;
        return Err(ErrorResponse::new(status, body).into());
    }
    Ok(())
}

fn path(name: &str, owner: Option<&str>) -> anyhow::Result<String> {
    let path = super::path(name)?;
    Ok(match owner {
        Some(owner) => format!("{path}?owner={}", escaped(owner)),
        None => path,
    })
}

async fn count_submissions(
    client: &Client,
    name: &str,
    owner: Option<&str>,
) -> anyhow::Result<usize> {
    // The name alone would also find the caller's submissions to the problems of others.
    let reference = match owner.filter(|owner| !owner.is_empty()) {
        Some(owner) => format!("{owner}/{name}"),
        None => name.to_owned(),
    };
    let list = format!("/v1/submissions?problem={}", escaped(&reference));
    let parts = |page: SubmissionList| (vec![page.submissions.len()], page.next_cursor);
    Ok(all_pages(client, &list, parts).await?.into_iter().sum())
}

fn confirm(question: &str) -> io::Result<bool> {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(&*answer.trim().to_lowercase(), "y" | "yes"))
}
