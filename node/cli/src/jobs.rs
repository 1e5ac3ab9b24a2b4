//! The `quorun jobs`, `logs`, `cancel` and `languages` commands.

use std::process::ExitCode;

use clap::Args;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::event::StateEvent;
use quorun_api::job::Job;
use quorun_api::language::{Language, LanguageList};
use quorun_api::words::ImageState;
use quorun_client::target::Target;
use quorun_client::{Client, error::problem, parse};
use serde::Deserialize;
use serde_json::{Value, json};

use super::languages_set::{self, LanguagesCommand};
use super::pages::escaped;
use super::stream::{Event, Events};
use super::table::{cell, score, table};
use super::{outcome, run};

/// Verdicts of finished jobs.
const VERDICTS: [&str; 9] = [
    "accepted",
    "wrong_answer",
    "compile_error",
    "runtime_error",
    "time_limit",
    "memory_limit",
    "output_limit",
    "cancelled",
    "internal_error",
];

/// List jobs, newest first.
#[derive(Args, Debug)]
pub struct JobsArgs {
    /// Filter by state (comma-separated)
    #[arg(long, value_delimiter = ',', value_parser = ["queued", "running", "finished"])]
    state: Vec<String>,
    /// Filter by verdict (comma-separated)
    #[arg(long, value_delimiter = ',', value_parser = VERDICTS)]
    verdict: Vec<String>,
    /// Filter by language
    #[arg(long, value_name = "NAME")]
    lang: Option<String>,
    /// Filter by label
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// Filter by end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Maximum number of jobs
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    target: Target,
}

/// A page of `GET /v1/jobs`, whose jobs can be printed as they are.
#[derive(Deserialize)]
struct Page {
    jobs: Vec<Value>,
    next_cursor: Option<String>,
}

/// Lists jobs.
pub fn jobs(args: JobsArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        const PAGE: usize = 500;
        let client = args.target.client()?;
        let mut jobs: Vec<Value> = Vec::new();
        let mut cursor: Option<String> = None;
        let several = |names: &[String]| (!names.is_empty()).then(|| names.join(","));
        let (state, verdict) = (several(&args.state), several(&args.verdict));
        // A page may be short, or even empty, although more jobs follow.
        while jobs.len() < args.limit {
            let limit = (args.limit - jobs.len()).min(PAGE).to_string();
            let query = [
                ("limit", Some(&limit)),
                ("state", state.as_ref()),
                ("verdict", verdict.as_ref()),
                ("language", args.lang.as_ref()),
                ("label", args.label.as_ref()),
                ("end_user", args.end_user.as_ref()),
                ("cursor", cursor.as_ref()),
            ];
            let path = format!("/v1/jobs?{}", encoded(&query));
            let page: Page = client.ask(Method::GET, &path, None).await?;
            jobs.extend(page.jobs);
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        if args.target.json {
            println!("{:#}", json!({ "jobs": jobs, "next_cursor": cursor }));
            return Ok(ExitCode::SUCCESS);
        }
        let jobs: Vec<Job> = jobs.iter().map(parse).collect::<Result<_, _>>()?;
        print!("{}", listed(&jobs));
        Ok(ExitCode::SUCCESS)
    })
}

/// Formats jobs as a table.
fn listed(jobs: &[Job]) -> String {
    let judged = jobs.iter().any(outcome::is_judged);
    let mut head = vec![
        "id",
        "language",
        "state",
        "verdict",
        "exit",
        "cpu ms",
        "wall ms",
        "node",
        "submitted",
        "labels",
    ];
    if judged {
        head.insert(4, "score");
    }
    let has_end_users = jobs.iter().any(|job| job.end_user.is_some());
    if has_end_users {
        head.push("end user");
    }
    let mut rows = vec![head.into_iter().map(str::to_owned).collect()];
    for job in jobs {
        let mut row = vec![
            job.id.to_string(),
            job.language.clone(),
            job.state.to_string(),
            cell(job.verdict),
            cell(job.exit_code),
            cell(job.cpu_ms),
            cell(job.wall_ms),
            cell(job.node),
            job.submitted_at.clone(),
            job.labels.join(","),
        ];
        if judged {
            row.insert(
                4,
                match (job.tests_passed, job.tests_total) {
                    (Some(passed), Some(total)) => {
                        format!("{} ({passed}/{total})", score(job.score))
                    }
                    _ => score(None),
                },
            );
        }
        if has_end_users {
            row.push(cell(job.end_user.as_ref()));
        }
        rows.push(row);
    }
    table(&rows)
}

/// Encodes the parameters that have a value as a query string.
pub(crate) fn encoded(query: &[(&str, Option<&String>)]) -> String {
    let mut text = String::new();
    for (name, value) in query {
        let Some(value) = value else { continue };
        if !text.is_empty() {
            text.push('&');
        }
        text.push_str(name);
        text.push('=');
        text.push_str(&escaped(value));
    }
    text
}

/// Returns the API path of a job. Rejects anything that is not an id.
fn path(id: &str) -> anyhow::Result<String> {
    match id.parse::<uuid::Uuid>() {
        Ok(id) => Ok(format!("/v1/jobs/{id}")),
        Err(_) => Err(quorun_client::error::usage(&anyhow::anyhow!(
            "\"{id}\" is not a job id"
        ))),
    }
}

/// Show the output of a job.
#[derive(Args, Debug)]
pub struct LogsArgs {
    /// ID of the job
    id: String,
    /// Follow the output until the job has finished
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    target: Target,
}

/// Prints the output of a job. If the job has finished, prints its result and exits with the same
/// code as `quorun run`.
pub fn logs(args: LogsArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let path = path(&args.id)?;
        // The event stream retries while nodes are down. This request reports an unknown job or an
        // unreachable cluster immediately.
        let job: Job = client.ask(Method::GET, &path, None).await?;
        let mut state = job.state;
        let mut events = if args.follow {
            Events::of(&client, &args.id)
        } else {
            Events::until_now(&client, &args.id)
        };
        let mut printed = false;
        let mut ended = None;
        while let Some(event) = events.next().await? {
            if args.target.json {
                run::write(false, format!("{}\n", line(&event)).as_bytes())?;
            } else {
                run::show(&event)?;
            }
            match event.name.as_str() {
                "state" => state = parse::<StateEvent>(&event.data)?.state,
                "output" => printed = true,
                "finished" => ended = Some(parse::<Job>(&event.data)?),
                _ => {}
            }
        }
        let id = &args.id;
        let Some(job) = ended else {
            if !printed && !args.target.json {
                eprintln!("quorun: job {id} is {state} and has printed nothing yet");
            }
            return Ok(ExitCode::SUCCESS);
        };
        if !args.target.json {
            run::show_end(&job, &Value::Null)?;
            if !printed && !outcome::is_judged(&job) && outcome::words(&job).is_empty() {
                eprint!("{}", outcome::silence(&job));
            }
        }
        Ok(outcome::exit_code(&job))
    })
}

/// Formats an event as one JSON object.
fn line(event: &Event) -> Value {
    json!({ "event": event.name, "id": event.id, "data": event.data })
}

/// Cancel jobs.
#[derive(Args, Debug)]
pub struct CancelArgs {
    /// IDs of the jobs
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    #[command(flatten)]
    target: Target,
}

/// Cancels jobs. Exits with 1 if one of them could not be cancelled.
pub fn cancel(args: CancelArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let paths: Vec<String> = args
            .ids
            .iter()
            .map(|id| path(id))
            .collect::<Result<_, _>>()?;
        let mut answers = Vec::new();
        let mut failed = false;
        for (id, path) in args.ids.iter().zip(paths) {
            let (status, body) = client.json(Method::DELETE, &path, None).await?;
            failed |= !status.is_success();
            if args.target.json {
                answers.push(body);
            } else if status.is_success() {
                println!("{id} is cancelled");
            } else {
                eprintln!("quorun: {id}: {status}: {}", problem(&body));
            }
        }
        if args.target.json {
            println!("{:#}", Value::from(answers));
        }
        Ok(if failed {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        })
    })
}

/// List the languages, or change them.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct LanguagesArgs {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    change: Option<LanguagesCommand>,
}

/// Lists or changes the languages.
pub fn languages(args: LanguagesArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        if let Some(change) = args.change {
            return languages_set::languages(change).await;
        }
        let client: Client = args.target.client()?;
        let body: Value = client.ask(Method::GET, "/v1/languages", None).await?;
        if args.target.json {
            println!("{body:#}");
            return Ok(ExitCode::SUCCESS);
        }
        let head = [
            "name",
            "offered",
            "title",
            "aliases",
            "extensions",
            "compiled",
            "image",
        ];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        for language in parse::<LanguageList>(&body)?.languages {
            let compiled = if language.compiled { "yes" } else { "no" };
            rows.push(vec![
                language.name.clone(),
                offered(&language),
                language.title,
                language.aliases.join(" "),
                language.extensions.join(" "),
                compiled.to_owned(),
                language.image,
            ]);
        }
        print!("{}", table(&rows));
        Ok(ExitCode::SUCCESS)
    })
}

/// Describes whether a language accepts submissions: on how many nodes if not on all, and the
/// reason if on none.
fn offered(language: &Language) -> String {
    /// Maximum length of a reason, in characters.
    const REASON: usize = 60;
    let nodes = &language.nodes;
    let mut missing = nodes.iter().filter(|n| n.state != ImageState::Present);
    let first = missing.next();
    let lacking = missing.count() + usize::from(first.is_some());
    match first {
        _ if language.disabled => "no: disabled".to_owned(),
        None if language.offered => "yes".to_owned(),
        Some(_) if language.offered => {
            format!("on {} of {} nodes", nodes.len() - lacking, nodes.len())
        }
        None => "no".to_owned(),
        Some(node) => match &node.reason {
            Some(reason) => {
                let mut reason = reason.clone();
                if let Some((end, _)) = reason.char_indices().nth(REASON) {
                    reason.truncate(end);
                    reason.push('…');
                }
                format!("no: {}: {reason}", node.state)
            }
            None => format!("no: {}", node.state),
        },
    }
}

#[cfg(test)]
mod tests {
    use quorun_api::language::LanguageNode;

    use super::*;

    #[test]
    fn job_list_shows_scores() {
        let plain = Job {
            labels: vec!["a".to_owned(), "b".to_owned()],
            ..Job::default()
        };
        let text = listed(std::slice::from_ref(&plain));
        assert!(!text.contains("score") && text.contains("a,b"), "{text}");
        let judged = Job {
            score: Some(0.25),
            tests_passed: Some(1),
            tests_total: Some(2),
            ..Job::default()
        };
        let text = listed(&[plain, judged]);
        assert!(
            text.contains("score") && text.contains("0.25 (1/2)"),
            "{text}"
        );
    }

    #[test]
    fn unavailable_language_shows_reason() {
        use ImageState::{Failed, Present, Pulling, Unknown};
        let language = |offered: bool, states: &[ImageState]| {
            let nodes = states.iter().map(|state| LanguageNode {
                reason: (*state == Failed).then(|| "no image".to_owned()),
                state: *state,
                ..LanguageNode::default()
            });
            Language {
                nodes: nodes.collect(),
                offered,
                ..Language::default()
            }
        };
        assert_eq!(offered(&language(true, &[Present, Present])), "yes");
        assert_eq!(
            offered(&language(true, &[Present, Pulling])),
            "on 1 of 2 nodes"
        );
        assert_eq!(
            offered(&language(false, &[Failed, Pulling])),
            "no: failed: no image"
        );
        assert_eq!(offered(&language(false, &[Unknown])), "no: unknown");
        assert_eq!(offered(&language(false, &[])), "no");
        let mut disabled = language(false, &[Present]);
        disabled.disabled = true;
        assert_eq!(offered(&disabled), "no: disabled");
    }

    #[test]
    fn query_is_encoded() {
        let label = "a b&c=ü".to_owned();
        let state = "running".to_owned();
        let query = [
            ("state", Some(&state)),
            ("language", None),
            ("label", Some(&label)),
        ];
        assert_eq!(encoded(&query), "state=running&label=a%20b%26c%3D%C3%BC");
        assert_eq!(encoded(&[]), "");
    }

    #[test]
    fn job_path_requires_id() {
        assert!(path("../cluster").is_err());
        assert!(path("").is_err());
        let id = "01900000-0000-7000-8000-000000000000";
        assert_eq!(path(id).unwrap(), format!("/v1/jobs/{id}"));
    }
}
