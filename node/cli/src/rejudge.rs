//! The `quorun rejudge` commands.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::bounded::BoundedVec;
use quorun_api::rejudging::{
    Judgement, RejudgedJob, RejudgedJobs, Rejudging, RejudgingList, RejudgingRequest,
};
use quorun_api::words::RejudgingState;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::target::Target;
use quorun_client::{Client, parse, read};
use serde_json::json;
use uuid::Uuid;

use super::retry::post_once;
use super::table::{cell, score, table};

/// Judge finished jobs again, for example after the test data was corrected.
#[derive(Debug, Subcommand)]
pub enum RejudgeCommand {
    /// Judge the selected jobs again, and show what changes. The old results stay in effect until
    /// you apply the new ones
    Start {
        /// The jobs.
        #[command(flatten)]
        selection: SelectionArgs,
        /// Print the ID, and do not wait for the results
        #[arg(long)]
        detach: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Show the old and the new verdicts
    Show {
        /// ID of the rejudging
        id: Uuid,
        /// Show all jobs, not only those that change
        #[arg(long)]
        all: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Replace the old results with the new ones
    Apply {
        /// ID of the rejudging
        id: Uuid,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Discard a rejudging and cancel its unfinished jobs
    Discard {
        /// ID of the rejudging
        id: Uuid,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// List the rejudgings, newest first
    List {
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Jobs to judge again.
#[derive(Args, Debug)]
pub struct SelectionArgs {
    /// IDs of the jobs, instead of filters
    #[arg(value_name = "JOB")]
    ids: Vec<String>,
    /// Only jobs of this problem
    #[arg(long, value_name = "NAME")]
    problem: Vec<String>,
    /// Only jobs in this language
    #[arg(long, value_name = "NAME")]
    lang: Vec<String>,
    /// Only jobs with this label
    #[arg(long, value_name = "TEXT")]
    label: Vec<String>,
    /// Only jobs with one of these verdicts (comma-separated)
    #[arg(long, value_delimiter = ',')]
    verdict: Vec<String>,
    /// Only jobs submitted at or after this time, for example 2026-01-01T09:00:00Z
    #[arg(long, value_name = "TIME")]
    after: Option<String>,
    /// Only jobs submitted before this time
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
}

impl From<SelectionArgs> for RejudgingRequest {
    fn from(args: SelectionArgs) -> Self {
        Self {
            ids: BoundedVec(args.ids),
            problems: BoundedVec(args.problem),
            languages: BoundedVec(args.lang),
            labels: BoundedVec(args.label),
            verdicts: BoundedVec(args.verdict),
            submitted_after: args.after,
            submitted_before: args.before,
        }
    }
}

/// Runs a `quorun rejudge` command.
pub fn rejudge(command: RejudgeCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            RejudgeCommand::Start {
                selection,
                detach,
                target,
            } => {
                let request = serde_json::to_value(RejudgingRequest::from(selection))?;
                if request.as_object().is_some_and(serde_json::Map::is_empty) {
                    let missing = anyhow!("name the jobs, or select them with a filter");
                    return Err(usage(&missing));
                }
                let client = target.client()?;
                let started: Rejudging =
                    parse(&post_once(&client, "/v1/rejudgings", &request).await?)?;
                if detach {
                    println!("{}", started.id);
                    return Ok(ExitCode::SUCCESS);
                }
                eprintln!("rejudging {}", started.id);
                wait(&client, started.id, |state| {
                    !matches!(state, RejudgingState::Selecting | RejudgingState::Judging)
                })
                .await?;
                show(&client, started.id, false, target.json).await
            }
            RejudgeCommand::Show { id, all, target } => {
                show(&target.client()?, id, all, target.json).await
            }
            RejudgeCommand::Apply { id, target } => {
                let client = target.client()?;
                let path = format!("{}/apply", path(id));
                client.ask::<Rejudging>(Method::POST, &path, None).await?;
                let applied = wait(&client, id, |state| state == RejudgingState::Applied).await?;
                warn_of_omissions(&applied);
                if target.json {
                    println!("{:#}", json!(applied));
                } else if applied.superseded > 0 {
                    println!(
                        "applied, except for {} of {} jobs: they keep the results of a later rejudging",
                        applied.superseded, applied.jobs
                    );
                } else {
                    println!(
                        "applied: {} of {} jobs change",
                        applied.changed, applied.jobs
                    );
                }
                Ok(ExitCode::SUCCESS)
            }
            RejudgeCommand::Discard { id, target } => {
                let client = target.client()?;
                let answer = client.send(Method::DELETE, &path(id), None).await?;
                if !answer.status().is_success() {
                    let (status, body) = read(answer).await?;
                    return Err(ErrorResponse::new(status, body).into());
                }
                Ok(ExitCode::SUCCESS)
            }
            RejudgeCommand::List { target } => list(&target).await,
        }
    })
}

fn path(id: Uuid) -> String {
    format!("/v1/rejudgings/{id}")
}

/// Waits until a rejudging is in a state. Shows its progress on a terminal.
async fn wait(
    client: &Client,
    id: Uuid,
    there: impl Fn(RejudgingState) -> bool,
) -> anyhow::Result<Rejudging> {
    let has_progress = std::io::stderr().is_terminal();
    // Without a terminal, nobody looks at the progress in between.
    let path = format!("{}?wait={}", path(id), if has_progress { 1 } else { 60 });
    loop {
        let now: Rejudging = client.ask(Method::GET, &path, None).await?;
        let there = there(now.state);
        if has_progress {
            let end = if there { "\n" } else { "" };
            eprint!("\r{} of {} jobs are judged{end}", now.finished, now.jobs);
        }
        if there {
            return Ok(now);
        }
    }
}

/// Prints the numbers of jobs by old and new verdict, and the jobs that change.
async fn show(client: &Client, id: Uuid, all: bool, json: bool) -> anyhow::Result<ExitCode> {
    let rejudging: Rejudging = client.ask(Method::GET, &path(id), None).await?;
    let mut jobs: Vec<RejudgedJob> = Vec::new();
    let first = format!("{}/jobs?limit=500&changed={}", path(id), !all);
    let mut next = Some(first.clone());
    while let Some(path) = next {
        let page: RejudgedJobs = client.ask(Method::GET, &path, None).await?;
        jobs.extend(page.jobs);
        next = page
            .next_cursor
            .map(|cursor| format!("{first}&cursor={cursor}"));
    }
    if json {
        println!("{:#}", json!({ "rejudging": rejudging, "jobs": jobs }));
        return Ok(ExitCode::SUCCESS);
    }
    let row = |cells: [String; 3]| cells.to_vec();
    let mut rows = vec![row(
        ["old verdict", "new verdict", "jobs"].map(str::to_owned)
    )];
    rows.extend(rejudging.verdicts.iter().map(|change| {
        row([
            change.before.to_string(),
            change.after.to_string(),
            change.jobs.to_string(),
        ])
    }));
    print!("{}", table(&rows));
    let head = [
        "job",
        "new job",
        "submitter",
        "problem",
        "old verdict",
        "new verdict",
        "old score",
        "new score",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(jobs.iter().map(|job| {
        let RejudgedJob { before, after, .. } = job;
        vec![
            before.id.to_string(),
            after.id.to_string(),
            submitter(job),
            cell(job.problem.as_ref()),
            cell(before.verdict),
            cell(after.verdict),
            points(before),
            points(after),
        ]
    }));
    if rows.len() > 1 {
        print!("\n{}", table(&rows));
    }
    let Rejudging {
        changed,
        jobs,
        finished,
        state,
        ..
    } = rejudging;
    eprintln!("{changed} of {jobs} jobs change; {finished} are judged; {state}");
    warn_of_omissions(&rejudging);
    Ok(ExitCode::SUCCESS)
}

/// Returns the owner and the end user of a job as a cell.
fn submitter(job: &RejudgedJob) -> String {
    match (&job.owner, &job.end_user) {
        (Some(owner), Some(end_user)) => format!("{owner}/{end_user}"),
        (owner, end_user) => cell(owner.as_ref().or(end_user.as_ref())),
    }
}

fn warn_of_omissions(rejudging: &Rejudging) {
    if rejudging.outdated {
        eprintln!(
            "a problem has changed meanwhile, so these results cannot be applied; start another rejudging"
        );
    }
    if let Some(job) = rejudging.unfinished {
        eprintln!("the job {job} has not finished, and is not judged again yet");
    }
    let count = rejudging.without_program;
    if let Some(message) = &rejudging.message {
        eprintln!(
            "nothing is judged again: {}",
            crate::printable::line(message)
        );
    } else if count > 0 {
        eprintln!("submissions that keep their results, because their programs are gone: {count}");
    }
}

/// Returns the points of a job that has some, otherwise its score.
fn points(result: &Judgement) -> String {
    score(result.points.or(result.score))
}

async fn list(target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let all: RejudgingList = client.ask(Method::GET, "/v1/rejudgings", None).await?;
    if target.json {
        println!("{:#}", json!(all));
        return Ok(ExitCode::SUCCESS);
    }
    let head = [
        "id", "state", "jobs", "judged", "changed", "owner", "created",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(all.rejudgings.into_iter().map(|one| {
        vec![
            one.id.to_string(),
            one.state.to_string(),
            one.jobs.to_string(),
            one.finished.to_string(),
            one.changed.to_string(),
            cell(one.owner),
            one.created_at,
        ]
    }));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}
