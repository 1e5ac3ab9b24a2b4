//! The `quorun session` commands.

mod copy;
mod create;
mod exec;
mod files;
mod forward;
mod update;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::job::OutputFile;
use quorun_api::session::{Restored, Session, SessionList, SessionRun};
use quorun_client::error::{ErrorResponse, to_json, usage};
use quorun_client::target::Target;
use quorun_client::{Client, IDEMPOTENCY_KEY, parse, success_body};
use serde_json::{Value, json};
use uuid::Uuid;

use self::files::SessionFilesCommand;
use super::files::{receive, remove};
use super::jobs::encoded;
use super::out;
use super::outcome::{self, SIGNALLED, narrow};
use super::run::{input, job, outputs, watch_from_queue};
use super::table::{cell, table};
use super::text_files::TextArgs;

use crate::retry::post_once;

/// API path that lists the sessions of the user.
const SESSIONS: &str = "/v1/sessions";
/// Formats of images, each with its extension.
const IMAGES: [(&str, &str); 3] = [
    ("image/png", "png"),
    ("image/jpeg", "jpg"),
    ("image/svg+xml", "svg"),
];

/// Create and use sessions: sandboxes that keep their files and variables between runs.
#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    /// Create a session, and print its ID
    Create(Box<create::CreateArgs>),
    /// Change a session's links, or the commands that restart its servers after a restore
    Update(update::UpdateArgs),
    /// Run code, and print its output and results
    Run(RunArgs),
    /// Run a command, and exit with its exit code
    Exec(exec::ExecArgs),
    /// Open a shell
    Shell(exec::ProcessArgs),
    /// Copy a file or a directory into a session, or out of it
    Cp(copy::CopyArgs),
    /// Forward local TCP ports to servers in a session
    PortForward(forward::ForwardArgs),
    /// List, read and change the files of a session
    #[command(subcommand)]
    Files(SessionFilesCommand),
    /// Copy a session, and print the ID of the copy
    Fork {
        /// ID of the session
        session: String,
        /// Fork from the checkpoint (snapshot) after this run [default: the latest run]
        #[arg(long, value_name = "N")]
        run: Option<u32>,
        /// Link of the copy, such as db=ID; repeatable. It does not get those of the original
        #[arg(long, value_name = "NAME=SESSION")]
        link: Vec<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Restore the files and variables to their state after an earlier run
    Rewind {
        /// ID of the session
        session: String,
        /// Number of the run
        run: u32,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// List the paths that differ between two runs
    Diff {
        /// ID of the session
        session: String,
        /// Run to compare from [default: the run that finished before --to]
        #[arg(long, value_name = "N")]
        from: Option<u32>,
        /// Run to compare to [default: the run that finished last]
        #[arg(long, value_name = "N")]
        to: Option<u32>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// List the sessions, newest first
    #[command(visible_alias = "ls")]
    List {
        /// Filter by end user
        #[arg(long, value_name = "NAME")]
        end_user: Option<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove sessions with their files
    #[command(visible_alias = "rm")]
    Delete {
        /// ID of each session
        #[arg(required = true, value_name = "SESSION")]
        sessions: Vec<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Code to run in a session.
#[derive(Args, Debug)]
pub struct RunArgs {
    /// ID of the session
    session: String,
    /// File with the code [default: stdin]
    #[arg(value_name = "FILE", conflicts_with = "code")]
    file: Option<PathBuf>,
    /// Code to run, instead of a file
    #[arg(long, short, value_name = "TEXT")]
    code: Option<String>,
    /// Resource limit of this run, such as wall_ms=10000; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Save the images that the code displays, such as plots, in this directory
    #[arg(long, value_name = "DIR")]
    images: Option<PathBuf>,
    #[command(flatten)]
    text: TextArgs,
    #[command(flatten)]
    target: Target,
}

/// Runs a `quorun session` command.
pub fn session(command: SessionCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            SessionCommand::Create(args) => create::create(&args).await,
            SessionCommand::Update(args) => update::update(&args).await,
            SessionCommand::Exec(args) => exec::exec(&args).await,
            SessionCommand::Shell(args) => exec::shell(&args).await,
            SessionCommand::Cp(args) => copy::copy(&args).await,
            SessionCommand::PortForward(args) => forward::forward(&args).await,
            SessionCommand::Run(args) => run(&args).await,
            SessionCommand::Files(command) => files::files(command).await,
            SessionCommand::Fork {
                session,
                run,
                link,
                target,
            } => {
                let path = format!("{}/fork", path(&session)?);
                let mut request = json!({ "run": run });
                if let Some(links) = links(&link)? {
                    request["links"] = json!(links);
                }
                created(&target.client()?, &path, &request, &target).await
            }
            SessionCommand::Rewind {
                session,
                run,
                target,
            } => {
                let path = format!("{}/rewind", path(&session)?);
                let request = json!({ "to": run });
                let client = target.client()?;
                let body = post_once(&client, &path, &request).await?;
                if target.json {
                    println!("{body:#}");
                } else {
                    println!("{session} was rewound to run {run}");
                }
                Ok(ExitCode::SUCCESS)
            }
            SessionCommand::Diff {
                session,
                from,
                to,
                target,
            } => files::diff(&session, from, to, &target).await,
            SessionCommand::List { end_user, target } => list(end_user.as_ref(), &target).await,
            SessionCommand::Delete { sessions, target } => {
                let paths = sessions.iter().map(|id| path(id));
                let paths = paths.collect::<anyhow::Result<Vec<_>>>()?;
                remove(&target.client()?, &sessions, &paths).await
            }
        }
    })
}

fn session_id(id: &str) -> anyhow::Result<Uuid> {
    let parsed = id.parse();
    parsed.map_err(|_| usage(&anyhow!("\"{id}\" is not the id of a session")))
}

/// Returns the API path of a session. Rejects anything that is not an id.
fn path(id: &str) -> anyhow::Result<String> {
    Ok(format!("{SESSIONS}/{}", session_id(id)?))
}

/// Reads the values of `--link`, if there are any.
fn links(options: &[String]) -> anyhow::Result<Option<BTreeMap<&str, Uuid>>> {
    let mut links = BTreeMap::new();
    for option in options {
        let (name, id) = job::pair("--link", option)?;
        if links.insert(name, session_id(id)?).is_some() {
            return Err(usage(&anyhow!("--link has the name {name} twice")));
        }
    }
    Ok(Some(links).filter(|links| !links.is_empty()))
}

/// Creates a session, and prints its id.
async fn created(
    client: &Client,
    path: &str,
    request: &Value,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let body = post_once(client, path, request).await?;
    if target.json {
        println!("{body:#}");
    } else {
        println!("{}", parse::<Session>(&body)?.id);
    }
    Ok(ExitCode::SUCCESS)
}

async fn run(args: &RunArgs) -> anyhow::Result<ExitCode> {
    let session = path(&args.session)?;
    let client = args.target.client()?;
    if let Some(directory) = &args.images {
        outputs::prepare(directory)?;
    }
    let request = json!({ "code": code(args).await?, "limits": job::limits(&args.limit)? });
    let begun = begin(&client, &session, &request).await?;
    let (json, id) = (args.target.json, begun.job.id.to_string());
    let (_, signal) = watch_from_queue(&client, &id, json).await?;
    let run = report(&client, &session, begun.run, json).await?;
    if let Some(directory) = &args.images {
        outputs::save(&client, &images(&run), directory).await?;
    }
    Ok(exit_code(&run, signal))
}

/// Prints what the output of a finished run does not show, and returns the run.
async fn report(
    client: &Client,
    session: &str,
    run: u32,
    json: bool,
) -> anyhow::Result<SessionRun> {
    let path = format!("{session}/runs/{run}");
    let body: Value = client.ask(Method::GET, &path, None).await?;
    let mut run: SessionRun = parse(&body)?;
    if json {
        println!("{body:#}");
    } else {
        if let Some(truncated) = run
            .job
            .truncated
            .as_mut()
            .filter(|cut| cut.stdout && run.pid.is_some())
        {
            let in_job = run.job.stdout.as_ref().map_or(0, String::len);
            // If the node keeps more than the job has but not all, it says so on stderr.
            truncated.stdout = print_rest(client, &path).await? <= in_job;
        }
        show(&run);
    }
    Ok(run)
}

/// Prints the part of a command's stdout that had not arrived at its end. Returns the whole length.
async fn print_rest(client: &Client, run: &str) -> anyhow::Result<usize> {
    let (printed, mut length) = (out::written(), 0);
    let mut write = |piece: &[u8]| {
        let new = piece.get(printed.saturating_sub(length)..);
        length += piece.len();
        out::write(new.unwrap_or_default())
    };
    receive(client, &format!("{run}/stdout"), &mut write).await?;
    Ok(length)
}

/// Returns the exit code of a run, or that of the signal that this process has received.
fn exit_code(run: &SessionRun, signal: Option<i32>) -> ExitCode {
    match signal {
        Some(signal) => ExitCode::from(narrow(SIGNALLED + signal)),
        None => outcome::exit_code(&run.job),
    }
}

/// Returns the code from the command line, a file or stdin.
async fn code(args: &RunArgs) -> anyhow::Result<String> {
    if let Some(code) = &args.code {
        return Ok(code.clone());
    }
    let file = args.file.as_deref().unwrap_or(Path::new("-"));
    let content = if input::is_stdin(file) {
        input::read_all().await?
    } else {
        job::read(file)?
    };
    Ok(args.text.decode(file, &content)?.into_owned())
}

/// Begins a run, after the one that is under way.
async fn begin(client: &Client, session: &str, request: &Value) -> anyhow::Result<SessionRun> {
    let path = format!("{session}/runs?wait=0");
    let key = Uuid::now_v7().to_string();
    loop {
        let headers = [(IDEMPOTENCY_KEY, key.as_str())];
        let answer = client.send_with(Method::POST, &path, Some(request), &headers);
        let error = match success_body(answer.await?).await {
            Ok(begun) => return Ok(begun),
            Err(error) => error,
        };
        let refused = error.downcast_ref::<ErrorResponse>();
        if !refused.is_some_and(|refused| refused.is("session-busy")) {
            return Err(error);
        }
        let job = to_json(&error)["job"].as_str().map(ToOwned::to_owned);
        let path = format!("/v1/jobs/{}?wait=60", job.unwrap_or_default());
        client.ask::<Value>(Method::GET, &path, None).await?;
    }
}

fn show(run: &SessionRun) {
    for text in run
        .results
        .iter()
        .filter_map(|result| result.get("text/plain"))
    {
        println!("{text}");
    }
    if let Some(error) = &run.error {
        eprintln!("{}", error.traceback.trim_end());
    }
    eprint!("{}", outcome::words(&run.job));
    for note in run.restored.iter().flat_map(Restored::notes) {
        eprintln!("quorun: {}", crate::printable::line(&note));
    }
    if let Some(why) = &run.not_saved {
        eprintln!("quorun: files and variables may not be saved: {why}");
    }
}

/// Returns the images that a run has shown.
fn images(run: &SessionRun) -> Vec<OutputFile> {
    let shown = run.results.iter().enumerate().filter_map(|(n, result)| {
        let (kind, extension) = IMAGES.iter().find(|(kind, _)| result.contains_key(*kind))?;
        let (content, content_base64) = match *kind {
            "image/svg+xml" => (result.get(*kind).cloned(), None),
            _ => (None, result.get(*kind).cloned()),
        };
        Some(OutputFile {
            content,
            content_base64,
            name: format!("run-{}-{}.{extension}", run.run, n + 1),
            ..OutputFile::default()
        })
    });
    shown.collect()
}

async fn list(end_user: Option<&String>, target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let list = format!("{SESSIONS}?{}", encoded(&[("end_user", end_user)]));
    let mut all: SessionList = client.ask(Method::GET, &list, None).await?;
    while let Some(cursor) = all.next_cursor {
        let path = format!("{list}&cursor={cursor}");
        let page: SessionList = client.ask(Method::GET, &path, None).await?;
        all.sessions.extend(page.sessions);
        all.next_cursor = page.next_cursor;
    }
    if target.json {
        println!("{:#}", json!(all));
        return Ok(ExitCode::SUCCESS);
    }
    let head = ["id", "language", "runs", "created", "expires", "owner"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(all.sessions.into_iter().map(|session| {
        vec![
            session.id.to_string(),
            session.language,
            session.run.to_string(),
            session.created_at,
            cell(session.expires_at),
            cell(session.owner),
        ]
    }));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}
