//! The `quorun session exec` and `quorun session shell` commands.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::Args;
use http::Method;
use quorun_api::session::SessionRun;
use quorun_api::words::JobState;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::{exit_code, path, report, show};
use crate::retry::post_once;
use crate::run::attach::{self, AttachOptions};
use crate::run::input::StdinReader;
use crate::run::{job, watch_from_queue};

/// Command that starts Bash, or `sh` in an image without it.
const SHELL: &str = r#"exec "${BASH:-sh}""#;

/// Session and settings of a new process.
#[derive(Args, Debug)]
pub struct ProcessArgs {
    /// ID of the session
    session: String,
    /// User to run as, such as root [default: the session's]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Working directory [default: the session's]
    #[arg(long, value_name = "DIR")]
    cwd: Option<String>,
    /// Environment variable; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Resource limit, such as wall_ms=10000; repeatable [default: no time limit]
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    #[command(flatten)]
    target: Target,
}

/// Command to run in a session.
#[derive(Args, Debug)]
pub struct ExecArgs {
    #[command(flatten)]
    process: ProcessArgs,
    /// Forward stdin to the command. If stdin is a terminal, also allocate a terminal for the
    /// command
    #[arg(long, short)]
    interactive: bool,
    /// Run the command in the background and print its job ID
    #[arg(long, short = 'd', conflicts_with = "interactive")]
    background: bool,
    /// Program and its arguments, or a shell command as a single string
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Runs a command.
pub async fn exec(args: &ExecArgs) -> anyhow::Result<ExitCode> {
    let command = match args.command.as_slice() {
        [line] => line.clone(),
        words => shlex::try_join(words.iter().map(String::as_str))?,
    };
    if args.background {
        start(&args.process, &command).await
    } else {
        follow(&args.process, &command, args.interactive).await
    }
}

/// Runs a shell that reads the stdin of this process.
pub async fn shell(args: &ProcessArgs) -> anyhow::Result<ExitCode> {
    follow(args, SHELL, true).await
}

fn request(args: &ProcessArgs, command: &str) -> anyhow::Result<Value> {
    // In the background, a command has no time limit and runs only once.
    Ok(json!({
        "command": command, "background": true, "user": args.user, "cwd": args.cwd,
        "env": job::variables(&args.env)?, "limits": job::limits(&args.limit)?,
    }))
}

/// Starts a command, and prints the id of its job.
async fn start(args: &ProcessArgs, command: &str) -> anyhow::Result<ExitCode> {
    let runs = format!("{}/runs", path(&args.session)?);
    let body = post_once(&args.target.client()?, &runs, &request(args, command)?).await?;
    let run: SessionRun = parse(&body)?;
    let has_ended = run.job.state == JobState::Finished;
    if args.target.json {
        println!("{body:#}");
    } else {
        println!("{}", run.job.id);
        if has_ended {
            eprint!("{}", run.job.stderr.as_deref().unwrap_or_default());
            show(&run);
        }
    }
    Ok(if has_ended {
        exit_code(&run, None)
    } else {
        ExitCode::SUCCESS
    })
}

/// Runs a command to its end, and prints its output.
async fn follow(args: &ProcessArgs, command: &str, interactive: bool) -> anyhow::Result<ExitCode> {
    let (session, client) = (path(&args.session)?, args.target.client()?);
    let mut request = request(args, command)?;
    if interactive {
        attach::add_to(&mut request);
    }
    let runs = format!("{session}/runs?wait=0");
    let begun: SessionRun = parse(&post_once(&client, &runs, &request).await?)?;
    let (json, id) = (args.target.json, begun.job.id.to_string());
    let ended = if interactive {
        let options = AttachOptions {
            stdin: StdinReader::default(),
            streamed: !std::io::stdin().is_terminal(),
            silent: json,
        };
        attach::attach(&client, &id, options).await.map(|_| None)
    } else {
        watch_from_queue(&client, &id, json)
            .await
            .map(|(_, signal)| signal)
    };
    if ended.is_err() {
        // No time limit would end it. The first error is the one to report.
        let _ = client
            .send(Method::DELETE, &format!("/v1/jobs/{id}"), None)
            .await;
    }
    let signal = ended?;
    Ok(exit_code(
        &report(&client, &session, begun.run, json).await?,
        signal,
    ))
}
