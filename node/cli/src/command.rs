//! The commands that every operating system has.

use std::process::ExitCode;

use clap::Subcommand;
use futures::future::LocalBoxFuture;

use crate::session::SessionCommand;
use crate::{
    NOT_RUN, cluster, end_users, environment, eval, files, health, jobs, mcp, problem, rejudge,
    run, session, submissions,
};

/// A command that only talks to a cluster.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Run a program in a sandbox, print its output, and exit with its exit code
    Run(Box<run::RunArgs>),
    /// List jobs, newest first
    Jobs(jobs::JobsArgs),
    /// Show the output of a job
    Logs(jobs::LogsArgs),
    /// Cancel jobs
    Cancel(jobs::CancelArgs),
    /// List or change the languages of a cluster
    Languages(jobs::LanguagesArgs),
    /// Upload, download and manage stored files
    #[command(subcommand)]
    Files(files::FilesCommand),
    /// Run a Model Context Protocol (MCP) server on stdin and stdout, for AI agents
    Mcp(mcp::McpArgs),
    /// Create and use sessions: sandboxes that keep their files and variables between runs
    #[command(subcommand)]
    Session(SessionCommand),
    /// Build and manage environments: preinstalled packages and files for jobs and sessions
    #[command(subcommand)]
    Env(environment::EnvCommand),
    /// Manage problems: stored tests against which submissions are judged
    #[command(subcommand)]
    Problem(problem::ProblemCommand),
    /// List, show and delete submissions to problems, which outlive their jobs
    #[command(subcommand)]
    Submissions(submissions::SubmissionsCommand),
    /// Judge finished jobs again, and review the new verdicts before applying them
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
    /// Check a node's health. Exits with 0 if it serves requests and runs jobs, and with 1
    /// otherwise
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
            Self::Submissions(command) => submissions::submissions(command),
            Self::Rejudge(command) => rejudge::rejudge(command),
            Self::Usage(args) => end_users::usage(args),
            Self::EndUser(command) => end_users::end_user(command),
            Self::Eval(args) => eval::eval(args),
            Self::Cluster(command) => cluster::cluster(command),
            Self::Health(args) => health::health(args),
        }
    }
}
