//! The commands that every operating system has.

use std::process::ExitCode;

use clap::Subcommand;
use futures::future::LocalBoxFuture;

use crate::session::SessionCommand;
use crate::{
    NOT_RUN, cluster, end_users, environment, eval, files, health, jobs, mcp, problem, rejudge,
    run, session,
};

/// A command that only talks to a cluster.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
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
    Session(SessionCommand),
    /// Build environments from Dockerfiles, with which sessions can begin
    #[command(subcommand)]
    Env(environment::EnvCommand),
    /// Import problem packages, and judge submissions by them
    #[command(subcommand)]
    Problem(problem::ProblemCommand),
    /// Judge finished jobs again, and compare the verdicts before they count
    #[command(subcommand)]
    Rejudge(rejudge::RejudgeCommand),
    /// Show jobs, CPU time and session time by owner, end user and day
    Usage(end_users::UsageArgs),
    /// Remove the data of your application's users
    #[command(subcommand)]
    EndUser(end_users::EndUserCommand),
    /// Score a model's samples against the problems of a benchmark, and print pass@k
    Eval(eval::EvalArgs),
    /// Show and change the nodes and settings of a cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Check a node: exits with 0 if it serves requests and executes jobs, otherwise with 1
    Health(health::HealthArgs),
}

impl ClientCommand {
    /// Returns the exit code for an error of [`run`](Self::run) that is not one of usage.
    #[must_use]
    pub const fn failure_code(&self) -> u8 {
        match self {
            Self::Run(_)
            | Self::Logs(_)
            | Self::Session(
                SessionCommand::Run(_) | SessionCommand::Exec(_) | SessionCommand::Shell(_),
            ) => NOT_RUN,
            _ => 1,
        }
    }

    /// Runs the command.
    pub fn run(self) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
        match self {
            Self::Run(args) => run::run(*args),
            Self::Jobs(args) => jobs::jobs(args),
            Self::Logs(args) => jobs::logs(args),
            Self::Cancel(args) => jobs::cancel(args),
            Self::Languages(args) => jobs::languages(args),
            Self::Files(command) => files::files(command),
            Self::Mcp(args) => mcp::mcp(args),
            Self::Session(command) => session::session(command),
            Self::Env(command) => environment::environment(command),
            Self::Problem(command) => problem::problem(command),
            Self::Rejudge(command) => rejudge::rejudge(command),
            Self::Usage(args) => end_users::usage(args),
            Self::EndUser(command) => end_users::end_user(command),
            Self::Eval(args) => eval::eval(args),
            Self::Cluster(command) => cluster::cluster(command),
            Self::Health(args) => health::health(args),
        }
    }
}
