//! The `quorun submissions` commands.

use std::process::ExitCode;

use clap::{Args, Subcommand, value_parser};
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::record::{SubmissionList, SubmissionRecord};
use quorun_client::error::ErrorResponse;
use quorun_client::read;
use quorun_client::target::Target;
use serde_json::json;
use uuid::Uuid;

use super::jobs::encoded;
use super::printable;
use super::table::{cell, score, table};

/// Maximum number of submissions on a page.
const MAX_PAGE: u64 = 500;

/// List, show and delete submissions to problems.
#[derive(Debug, Subcommand)]
pub enum SubmissionsCommand {
    /// List submissions with the results that count, newest first
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the result of a submission, and its program
    Show(SubmissionArgs),
    /// Remove a submission with its program, its score and its jobs
    #[command(visible_alias = "rm")]
    Delete(SubmissionArgs),
}

/// Filter of a list of submissions.
#[derive(Args, Debug)]
pub struct ListArgs {
    /// Filter by problem (comma-separated)
    #[arg(long, value_name = "NAME")]
    problem: Option<String>,
    /// Filter by end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Filter by the owner who has submitted (comma-separated)
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Filter by verdict (comma-separated)
    #[arg(long)]
    verdict: Option<String>,
    /// Maximum number of submissions
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), default_value_t = 50)]
    limit: u64,
    #[command(flatten)]
    target: Target,
}

/// A single submission.
#[derive(Args, Debug)]
pub struct SubmissionArgs {
    /// ID of the submission, which is that of its first job
    id: Uuid,
    #[command(flatten)]
    target: Target,
}

/// Runs a `quorun submissions` command.
pub fn submissions(
    command: SubmissionsCommand,
) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            SubmissionsCommand::List(args) => list(&args).await?,
            SubmissionsCommand::Show(args) => show(&args).await?,
            SubmissionsCommand::Delete(args) => delete(&args).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn list(args: &ListArgs) -> anyhow::Result<()> {
    let client = args.target.client()?;
    let mut all = SubmissionList::default();
    let mut left = args.limit;
    loop {
        let query = encoded(&[
            ("problem", args.problem.as_ref()),
            ("end_user", args.end_user.as_ref()),
            ("owner", args.owner.as_ref()),
            ("verdict", args.verdict.as_ref()),
            ("limit", Some(&left.min(MAX_PAGE).to_string())),
            ("cursor", all.next_cursor.as_ref()),
        ]);
        let path = format!("/v1/submissions?{query}");
        let page: SubmissionList = client.ask(Method::GET, &path, None).await?;
        left = left.saturating_sub(page.submissions.len() as u64);
        all.submissions.extend(page.submissions);
        all.next_cursor = page.next_cursor;
        all.quota = page.quota;
        if all.next_cursor.is_none() || left == 0 {
            break;
        }
    }
    if args.target.json {
        println!("{:#}", json!(all));
        return Ok(());
    }

    print!("{}", summaries(&all.submissions));
    if all.next_cursor.is_some() {
        eprintln!("there may be more; raise --limit");
    }
    let quota = all.quota.unwrap_or_default();
    if quota.lost_scores > 0 {
        eprintln!(
            "best scores lost to the owner's quota: {}; the operator can raise the nodes' --submissions-per-owner",
            quota.lost_scores
        );
    }
    if quota.dropped_programs > 0 || quota.dropped_submissions > 0 {
        eprintln!(
            "lost to the owner's quota: programs {} (--programs-per-owner-mb), records {} (--submissions-per-owner)",
            quota.dropped_programs, quota.dropped_submissions
        );
    }
    Ok(())
}

fn summaries(records: &[SubmissionRecord]) -> String {
    let head = [
        "id",
        "problem",
        "owner",
        "end user",
        "language",
        "verdict",
        "score",
        "program",
        "submitted",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for record in records {
        let remark = if record.outdated { " (outdated)" } else { "" };
        rows.push(vec![
            record.id.to_string(),
            record.problem.clone(),
            cell(record.owner.as_ref()),
            cell(record.end_user.as_ref()),
            cell(record.language.as_ref()),
            cell(record.verdict) + remark,
            score(record.score),
            record.program.to_string(),
            record.submitted_at.clone(),
        ]);
    }
    table(&rows)
}

async fn show(args: &SubmissionArgs) -> anyhow::Result<()> {
    let path = format!("/v1/submissions/{}", args.id);
    let record: SubmissionRecord = args.target.client()?.ask(Method::GET, &path, None).await?;
    if args.target.json {
        println!("{:#}", json!(record));
        return Ok(());
    }

    print!("{}", summaries(std::slice::from_ref(&record)));
    let notices = record.notices.into_iter().map(|notice| notice.text);
    let mut parts = vec![
        ("message".to_owned(), record.message),
        (
            "notices".to_owned(),
            notices.reduce(|all, text| format!("{all}\n{text}")),
        ),
        (
            "compiler".to_owned(),
            record.compile.and_then(|step| step.stderr),
        ),
        ("source".to_owned(), record.source),
    ];
    for file in record.source_files.into_iter().flatten() {
        let content = file
            .content
            .unwrap_or_else(|| "(not text; use --json)".to_owned());
        parts.push((file.name, Some(content)));
    }
    for (title, text) in parts {
        let Some(text) = text else { continue };
        println!("\n{}:", printable::line(&title));
        println!("{}", printable::lines(text.trim_end()));
    }
    Ok(())
}

async fn delete(args: &SubmissionArgs) -> anyhow::Result<()> {
    let path = format!("/v1/submissions/{}", args.id);
    let response = args
        .target
        .client()?
        .send(Method::DELETE, &path, None)
        .await?;
    if !response.status().is_success() {
        let (status, body) = read(response).await?;
        return Err(ErrorResponse::new(status, body).into());
    }
    Ok(())
}
