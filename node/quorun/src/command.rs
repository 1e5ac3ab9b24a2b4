//! The command line: parses it and runs the command.

#[cfg(target_os = "linux")]
mod linux;
mod missing;

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Parser, Subcommand};
use quorun_cli::{ClientCommand, completions, out};
use quorun_client::error::is_usage;

#[cfg(unix)]
use crate::up;
use crate::usage::{json_is_asked, of_clap, parse, tell};

/// Exit code for a mistake in the command line or in the configuration.
const USAGE: u8 = 2;
/// Run untrusted code in sandboxes on a self-hosted cluster.
///
/// Start a cluster on this host with `quorun up`, then run a program with `quorun run FILE`, or
/// over HTTP: curl --data-binary @hello.py http://127.0.0.1:8080/lang/python
#[derive(Debug, Parser)]
#[command(name = "quorun", version, arg_required_else_help = true)]
#[cfg_attr(
    windows,
    command(
        long_about = "Run untrusted code in sandboxes on a self-hosted cluster.\n\nConnect to a cluster with \
        --url or QUORUN_URL, or start one in WSL with `quorun up`. Then run a program with \
        `quorun run FILE`."
    )
)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a local cluster of three nodes, and run a first job
    ///
    /// Checks the host, and builds or pulls missing images. If the cluster is already running,
    /// its nodes are updated to this version and these settings, one at a time.
    ///
    /// The nodes run in containers. On Linux without a container engine, or with
    /// QUORUN_EXECUTOR=native, they are processes that use this host's toolchains. They keep
    /// the PATH of their first start, until QUORUN_NATIVE_PATH names another one.
    ///
    /// To configure the cluster, set variables in the environment or in
    /// ~/.local/share/quorun-local/.env. You can use the variables of `quorun serve`,
    /// QUORUN_HTTP_PORT_1 to _3, and QUORUN_RELEASES or QUORUN_REGISTRY. The file
    /// docker-compose.yaml in that directory lists them.
    #[cfg(unix)]
    Up(up::UpArgs),
    /// Stop the nodes of `quorun up`, and keep their data
    #[cfg(unix)]
    Down(up::DownArgs),
    /// Download or build the sandbox images
    #[cfg(unix)]
    Images(up::ImagesArgs),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    #[cfg(target_os = "linux")]
    #[command(flatten)]
    Node(Box<linux::NodeCommand>),
    /// Create, list, rotate and revoke API tokens
    #[cfg(not(target_os = "linux"))]
    #[command(subcommand)]
    Token(quorun_cli::token::TokenCommand),
    /// Generate shell completions
    Completions(completions::CompletionsArgs),
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let json = json_is_asked::<Cli>(std::env::args_os());
    let cli = match parse::<Cli>(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) if is_help(error.kind()) => {
            let unread = error
                .print()
                .is_err_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe);
            let code = u8::try_from(error.exit_code()).unwrap_or(USAGE);
            return ExitCode::from(if unread { out::READER_GONE } else { code });
        }
        Err(error) => {
            let command = std::env::args_os().nth(1).unwrap_or_default();
            let missing = missing::explain(&error, &command.to_string_lossy());
            tell(&missing.unwrap_or_else(|| of_clap(&error)), json);
            return ExitCode::from(USAGE);
        }
    };
    let failed = match &cli.command {
        Command::Client(command) => command.failure_code(),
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
            #[cfg(unix)]
            Command::Up(args) => up::up(&args),
            #[cfg(unix)]
            Command::Down(args) => up::down(&args),
            #[cfg(unix)]
            Command::Images(args) => up::images(&args),
            Command::Client(command) => command.run().await,
            #[cfg(target_os = "linux")]
            Command::Node(command) => Box::pin(command.run()).await,
            #[cfg(not(target_os = "linux"))]
            Command::Token(command) => quorun_cli::token::token(command).await,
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
