//! `quorun doctor`: names what keeps a node from working on this host, with the remedies.

mod host;
mod native;
mod report;
mod sandboxes;
mod timing;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use quorun_cli::println;
use quorun_sandbox::backend::Tools;

use self::report::Report;
use crate::config::Config;
use crate::cores::Cores;
use crate::identity;
use crate::node::preflight;
use crate::settings::LayeredSettings;
use crate::usage::{of_clap, parse};

/// Options of `quorun doctor`.
#[derive(Debug, clap::Args)]
pub struct DoctorArgs {
    /// Also list host settings that make time measurements vary
    #[arg(long)]
    timing: bool,
    /// The --cores of the node on this host; implies --timing
    #[arg(long, value_name = "LIST", env = "QUORUN_CORES")]
    cores: Option<Cores>,
    /// Check only the container engine, as `quorun up` does before it builds
    #[arg(long, hide = true)]
    engine_only: bool,
    /// Options of `quorun serve` to check, in addition to its environment variables: quorun doctor
    /// -- --runtime runsc
    #[arg(last = true, value_name = "OPTION")]
    serve: Vec<OsString>,
}

#[derive(Debug, clap::Parser)]
#[command(name = "quorun serve", no_binary_name = true)]
struct NodeArgs {
    #[command(flatten)]
    settings: LayeredSettings,
}

/// Prints a line for each check. Fails if a node could not work.
pub async fn doctor(args: DoctorArgs) -> anyhow::Result<ExitCode> {
    let node: NodeArgs = parse(args.serve).map_err(|error| of_clap(&error))?;
    let LayeredSettings(mut settings) = node.settings;
    let cores = args.cores.or_else(|| settings.cores.clone());
    let has_peers = settings.peers.is_some() || settings.join.is_some();
    if !has_peers {
        settings.peers = Some(format!("{}=127.0.0.1:7000", settings.id.get_or_insert(1)));
    }
    let mut report = Report::default();
    let has_engine = settings.has_engine() && sandboxes::engine(&mut report).await;
    if args.engine_only {
        return Ok(report.exit_code());
    }
    if settings.has_engine() && !has_engine {
        println!("For a node without Docker, run: quorun doctor -- --executor native");
    }
    let remedy =
        "Correct the node's option (after --) or its variable; quorun serve --help lists them.";
    match Config::new(settings) {
        Ok(config) => {
            if has_engine {
                host::compose(&mut report);
                Box::pin(sandboxes::programs(&mut report, &config)).await?;
            }
            if config.settings.tools() == Tools::Host {
                Box::pin(native::check(&mut report, &config)).await?;
            }
            if host::data_directory(&mut report, &config.settings)
                && has_peers
                && let Err(error) = identity::check(&config)
            {
                report.problem("data", &format!("{error:#}"), remedy);
            }
            host::ports(
                &mut report,
                &config.settings,
                has_peers.then_some(config.peer),
            );
            // The checks above name some of these problems, and with better remedies.
            if report.exit_code() == ExitCode::SUCCESS
                && let Err(error) = preflight::check(&config)
            {
                report.problem("settings", &format!("{error:#}"), remedy);
            }
        }
        Err(error) => report.problem("settings", &format!("{error:#}"), remedy),
    }
    if args.timing || cores.is_some() {
        for (cause, remedy) in timing::causes(Path::new("/"), cores.as_ref())? {
            report.warning("timing", &cause, &remedy);
        }
    } else {
        println!("For judging, --timing lists what makes the times of programs vary.");
    }
    report.summarize();
    Ok(report.exit_code())
}
