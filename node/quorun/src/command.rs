//! The command line: parses it and runs the command.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::error::ErrorKind;
use clap::{Parser, Subcommand};
use quorun_cli::session::SessionCommand;
use quorun_cli::{
    NOT_RUN, cluster, completions, eval, files, health, jobs, mcp, out, problem, rejudge, run,
    session,
};
use quorun_client::error::is_usage;

use crate::usage::{json_is_asked, of_clap, tell};
use crate::{dev, doctor, restore, serve, settings, token, up};

/// Exit code for a mistake in the command line or in the configuration.
const USAGE: u8 = 2;
/// Run other people's code on a small cluster of identical nodes.
///
/// Start a cluster on this machine with `quorun up`, then run a program with `quorun run FILE`, or
/// post it: curl --data-binary @hello.py http://127.0.0.1:8080/lang/python
#[derive(Debug, Parser)]
#[command(name = "quorun", version, arg_required_else_help = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start three nodes in containers on this machine, and run a first job
    ///
    /// Checks the machine, and builds or pulls the missing images. A cluster that runs is brought to
    /// this version and these settings, one node after the other.
    ///
    /// Settings are variables in the environment or in ~/.local/share/quorun-local/.env: those of
    /// quorun serve, QUORUN_HTTP_PORT_1 to _3, and QUORUN_REGISTRY for released images. The file
    /// docker-compose.yaml in that folder lists them.
    Up(up::UpArgs),
    /// Stop the nodes of `quorun up`, and keep their data
    Down(up::DownArgs),
    /// Build the images of sandboxes, or pull the standard one from QUORUN_REGISTRY
    Images(up::ImagesArgs),
    /// Run one node of a cluster
    Serve(Box<serve::ServeArgs>),
    /// Run a whole cluster on this machine, for development
    Dev(dev::DevArgs),
    /// Run a program on a cluster; prints its output and exits with its exit code
    Run(Box<run::RunArgs>),
    /// List jobs, newest first
    Jobs(jobs::JobsArgs),
    /// Show the output of a job
    Logs(jobs::LogsArgs),
    /// Cancel jobs
    Cancel(jobs::CancelArgs),
    /// List or change the languages of a cluster
    Languages(jobs::LanguagesArgs),
    /// Store files on a cluster, and get them back
    #[command(subcommand)]
    Files(files::FilesCommand),
    /// Offer the tools of a cluster to a language model, over stdin and stdout
    Mcp(mcp::McpArgs),
    /// Run code in several steps that share files and variables
    #[command(subcommand)]
    Session(session::SessionCommand),
    /// Import problem packages, and judge submissions by them
    #[command(subcommand)]
    Problem(problem::ProblemCommand),
    /// Judge finished jobs again, and compare the verdicts before they count
    #[command(subcommand)]
    Rejudge(rejudge::RejudgeCommand),
    /// Score a model's samples against the problems of a benchmark, and print pass@k
    Eval(eval::EvalArgs),
    /// Show and change the nodes and settings of a cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    Restore(restore::RestoreArgs),
    /// Create API tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    Bench(Box<quorun_bench::BenchArgs>),
    /// Check a node: exits with 0 if it serves requests and executes jobs, otherwise with 1
    Health(health::HealthArgs),
    /// Check this machine: names each problem with its remedy, and then exits with 1
    Doctor(doctor::DoctorArgs),
    /// Print the OpenAPI 3.1 description of the HTTP API
    Openapi,
    /// Generate shell completions
    Completions(completions::CompletionsArgs),
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let json = json_is_asked::<Cli>(std::env::args_os());
    let cli = match settings::parse::<Cli>(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) if is_help(error.kind()) => {
            let unread = error
                .print()
                .is_err_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe);
            let code = u8::try_from(error.exit_code()).unwrap_or(USAGE);
            return ExitCode::from(if unread { out::READER_GONE } else { code });
        }
        Err(error) => {
            tell(&of_clap(&error), json);
            return ExitCode::from(USAGE);
        }
    };
    let failed = match cli.command {
        Command::Run(_)
        | Command::Logs(_)
        | Command::Session(
            SessionCommand::Run(_) | SessionCommand::Exec(_) | SessionCommand::Shell(_),
        ) => NOT_RUN,
        _ => 1,
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("quorun: start the runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let command = async {
        match cli.command {
            Command::Up(args) => up::up(&args),
            Command::Down(args) => up::down(&args),
            Command::Images(args) => up::images(&args),
            Command::Serve(args) => serve::serve(*args).await,
            Command::Dev(args) => dev::dev(args).await,
            Command::Run(args) => Box::pin(run::run(*args)).await,
            Command::Jobs(args) => jobs::jobs(args).await,
            Command::Logs(args) => jobs::logs(args).await,
            Command::Cancel(args) => jobs::cancel(args).await,
            Command::Languages(args) => jobs::languages(args).await,
            Command::Files(command) => files::files(command).await,
            Command::Mcp(args) => mcp::mcp(args).await,
            Command::Session(command) => session::session(command).await,
            Command::Problem(command) => problem::problem(command).await,
            Command::Eval(args) => eval::eval(args).await,
            Command::Rejudge(command) => rejudge::rejudge(command).await,
            Command::Cluster(command) => cluster::cluster(command).await,
            Command::Restore(args) => restore::restore(args).await,
            Command::Token(command) => token::token(command),
            Command::Bench(args) => quorun_bench::bench(*args).await,
            Command::Health(args) => health::health(args).await,
            Command::Doctor(args) => Box::pin(doctor::doctor(args)).await,
            Command::Openapi => {
                let document = quorun_http::openapi_json().context("make the document")?;
                out::write(document.as_bytes())?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Completions(args) => completions::completions::<Cli>(&args),
        }
    };
    let result = out::catch_print_error(|| runtime.block_on(command));
    // Do not wait for threads that are blocked in a disk read.
    runtime.shutdown_background();
    match result {
        Ok(code) => code,
        Err(error) if error.is::<out::ReaderGone>() => ExitCode::from(out::READER_GONE),
        Err(error) => {
            tell(&error, json);
            ExitCode::from(if is_usage(&error) { USAGE } else { failed })
        }
    }
}

/// Returns `true` if clap was asked for a help or version text.
const fn is_help(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            | ErrorKind::DisplayVersion
    )
}
