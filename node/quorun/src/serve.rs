//! The command `quorun serve`.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Context;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, Parser};
use quorun_cli::println;
use quorun_client::error::{UsageError, usage};
use tokio::io::AsyncReadExt;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::config::{Config, access};
use crate::settings::{LayeredSettings, Settings};
use crate::usage::{of_clap, parse};
use crate::{node, telemetry};

/// Run one node of a cluster.
#[derive(Args, Debug)]
pub struct ServeArgs {
    #[command(flatten)]
    settings: LayeredSettings,
    /// Validate the settings, the files they refer to, the data directory and the object storage, then
    /// exit. On the first error, prints it and exits with 2
    #[arg(long)]
    check: bool,
    /// Exit when standard input is closed, so that no node outlives `quorun dev`
    #[arg(long, hide = true)]
    until_stdin_closes: bool,
}

/// The arguments of `quorun serve` alone, for checks without starting a node.
#[derive(Debug, Parser)]
#[command(name = "quorun serve", no_binary_name = true)]
struct Alone {
    #[command(flatten)]
    args: ServeArgs,
}

/// Checks the arguments of a node and the files that they name, as the node itself does.
///
/// # Errors
/// Returns the first mistake as a usage error.
pub fn check(arguments: &[OsString]) -> anyhow::Result<Settings> {
    let Alone { args } = parse(arguments.iter().cloned()).map_err(|error| of_clap(&error))?;
    let LayeredSettings(settings) = args.settings;
    Config::new(settings.clone())
        .and_then(|config| node::exposure::check(&config))
        .map_err(|error| usage(&error))?;
    Ok(settings)
}

/// Runs a node until SIGTERM or SIGINT.
pub async fn serve(args: ServeArgs) -> anyhow::Result<ExitCode> {
    // SIGHUP asks for a reload. It must not end a node that has nothing to reload, or still starts.
    let _hangup = signal(SignalKind::hangup()).context("listen for SIGHUP")?;
    let LayeredSettings(settings) = args.settings;
    telemetry::init(&settings.log, settings.log_json).map_err(|error| usage(&error))?;
    if !args.check
        && let Some(path) = access::secret_to_create(&settings)
    {
        // No signal is handled yet, so one ends the process.
        let never = CancellationToken::new();
        node::room::with_room(path, &never, || access::create_secret(path))
            .await
            .with_context(|| format!("--cluster-secret-create: {}", path.display()))
            .map_err(|error| usage(&error))?;
    }
    let config = Config::new(settings).map_err(|error| usage(&error))?;
    for mistake in unknown_variables(std::env::vars_os()) {
        if args.check {
            return Err(UsageError(mistake).into());
        }
        warn!("{mistake}");
    }
    if args.check {
        node::check(&config).await.map_err(|error| usage(&error))?;
        println!("the settings are valid");
        return Ok(ExitCode::SUCCESS);
    }
    let stop = CancellationToken::new();
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let stopping = stop.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => info!("SIGTERM received"),
            _ = interrupt.recv() => info!("SIGINT received"),
            () = stdin_closed(), if args.until_stdin_closes => info!("standard input closed"),
        }
        stopping.cancel();
    });
    node::run(config, stop).await?;
    Ok(ExitCode::SUCCESS)
}

/// Returns a message for each `QUORUN_…` variable that is not a setting, with the setting that was
/// probably meant.
fn unknown_variables(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String> {
    /// Variables of other commands, which may be set for the whole host.
    const OF_CLIENTS: [&str; 4] = ["URL", "CLIENT_CONFIG", "TOKEN", "TOKEN_FILE"];
    let mistake = |(name, _): (OsString, OsString)| {
        let name = name.into_string().ok()?;
        let setting = name.strip_prefix("QUORUN_")?;
        if cfg!(feature = "bugs") && setting == "BUG" {
            return None;
        }
        let option = format!("--{}=", setting.to_ascii_lowercase().replace('_', "-"));
        let error = parse::<Alone>([option.into()]).err()?;
        if error.kind() != ErrorKind::UnknownArgument || OF_CLIENTS.contains(&setting) {
            return None;
        }
        Some(match error.get(ContextKind::SuggestedArg) {
            Some(ContextValue::String(meant)) => {
                let meant = meant.trim_start_matches('-').replace('-', "_");
                let meant = meant.to_ascii_uppercase();
                format!("{name} is not a setting; did you mean QUORUN_{meant}?")
            }
            _ => format!("{name} is not a setting; see quorun serve --help"),
        })
    };
    variables.filter_map(mistake).collect()
}

async fn stdin_closed() {
    let mut stdin = tokio::io::stdin();
    let mut buffer = [0; 64];
    while matches!(stdin.read(&mut buffer).await, Ok(n) if n > 0) {}
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::command::Cli;

    /// Settings that docker-compose.yaml does not pass on, for one of these reasons:
    ///
    /// - The setting is for a single start after an accident.
    /// - Its value differs between nodes.
    /// - It is about TLS for clients, which the file's health check does not support.
    /// - It is pointless, because the file has a cluster secret, or three nodes that vote.
    /// - It is only for tests.
    const LEFT_OUT: [&str; 11] = [
        "QUORUN_FORM_INCOMPLETE",
        "QUORUN_EXECUTOR_ONLY",
        "QUORUN_ADVERTISE_PEER",
        "QUORUN_TLS_CERT",
        "QUORUN_TLS_KEY",
        "QUORUN_CA_FILE",
        "QUORUN_CLUSTER_SECRET_OPTIONAL",
        "QUORUN_CALLBACK_BACKOFF_MS",
        "QUORUN_FILE_SWEEP_S",
        "QUORUN_FREE_MB_FILE",
        "QUORUN_DIAL_OVERRIDE",
    ];

    /// Variables that docker-compose.yaml itself evaluates, beside the settings.
    const OF_HOST: [&str; 7] = [
        "QUORUN_NODE_IMAGE",
        "QUORUN_DOCKER_SOCKET",
        "QUORUN_FILES",
        "QUORUN_JOIN_TOKEN",
        "QUORUN_HTTP_PORT_1",
        "QUORUN_HTTP_PORT_2",
        "QUORUN_HTTP_PORT_3",
    ];

    const COMPOSE: &str = include_str!("../../../docker-compose.yaml");
    const DOCKERFILE: &str = include_str!("../../Dockerfile");

    #[test]
    fn compose_file_names_exactly_the_settings() {
        let lines = COMPOSE.lines().filter(|line| line.starts_with("  "));
        let passed: BTreeMap<&str, &str> = lines
            .filter_map(|line| line.trim_start().split_once(':'))
            .filter(|(name, _)| name.starts_with("QUORUN_"))
            .map(|(name, value)| (name, value.trim().trim_matches('"')))
            .collect();
        let variables = passed
            .iter()
            .map(|(name, value)| (name.into(), value.into()));
        assert_eq!(unknown_variables(variables), [""; 0]);

        let command = Alone::augment_args(clap::Command::new("quorun"));
        let settings: BTreeSet<&str> = command
            .get_arguments()
            .filter_map(|argument| argument.get_env()?.to_str())
            .collect();
        for name in &settings {
            assert!(
                passed.contains_key(name) != LEFT_OUT.contains(name),
                "{name} is passed on, or left out on purpose"
            );
        }
        for name in LEFT_OUT {
            assert!(settings.contains(name), "{name} is not a setting");
        }
        for used in COMPOSE.split("${").skip(1) {
            let name = used.split([':', '}']).next().unwrap();
            assert!(
                settings.contains(name) || OF_HOST.contains(&name),
                "{name} is not a variable of the deployment"
            );
        }
        for (name, value) in passed {
            let option = name["QUORUN_".len()..].to_ascii_lowercase();
            let option = format!("--{}={value}", option.replace('_', "-"));
            if !value.is_empty() && !value.contains("${") && name != "QUORUN_TOKEN" {
                parse::<Alone>([option.into()]).unwrap();
            }
        }
    }

    #[test]
    fn compose_file_passes_documented_variables_of_storages() {
        let manual = include_str!("../../../docs/operating/storage.md");
        let of_storage = |word: &&str| {
            ["AWS_", "GOOGLE_", "AZURE_"]
                .iter()
                .any(|start| word.starts_with(start))
        };
        let is_name = |word: &&str| {
            word.bytes()
                .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
        };
        let names: Vec<&str> = manual
            .split(['`', '='])
            .filter(of_storage)
            .filter(is_name)
            .collect();
        assert!(names.contains(&"AWS_REGION"));
        for name in names {
            assert!(COMPOSE.contains(&format!("\n  {name}:\n")), "{name}");
        }
    }

    #[test]
    fn compose_file_overrides_context_of_copied_login() {
        let (_, rest) = COMPOSE.split_once("\n  DOCKER_HOST: unix://").unwrap();
        let socket = rest.lines().next().unwrap();
        assert!(
            COMPOSE.contains(&format!("}}:{socket}\n")),
            "{socket} is mounted"
        );
    }

    #[test]
    fn commands_of_containers_are_valid() {
        let commands = COMPOSE.lines().chain(DOCKERFILE.lines()).filter(|line| {
            ["test:", "command:", "CMD", "ENTRYPOINT"]
                .iter()
                .any(|key| line.contains(key))
        });
        let mut checked = Vec::new();
        for line in commands {
            let list = &line[line.find('[').unwrap()..];
            let words: Vec<String> = serde_json::from_str(list).unwrap();
            let words = words
                .iter()
                .filter(|word| *word != "CMD" && *word != "quorun");
            let words: Vec<&str> = words.map(String::as_str).collect();
            if !words.is_empty() {
                Cli::try_parse_from([&["quorun"], &words[..]].concat()).unwrap();
                checked.push(words.join(" "));
            }
        }
        assert_eq!(checked, ["health", "health", "serve"]);
    }

    #[test]
    fn arguments_are_checked_before_start() {
        let check = |more: &[&str]| {
            let given = ["--id=1", "--peers=1=127.0.0.1:1", "--executor=process"];
            let all: Vec<OsString> = given.iter().chain(more).map(OsString::from).collect();
            check(&all).map_err(|error| {
                assert!(error.is::<UsageError>());
                format!("{error:#}")
            })
        };
        check(&[]).unwrap();
        for (wrong, words) in [
            (&["--id=2"][..], "--id"),
            (&["--nonsense"], "--nonsense"),
            (&["--slots=0"], "'0' for '--slots"),
            (&["--tokens=/is/not/there"], "/is/not/there"),
        ] {
            let message = check(wrong).unwrap_err();
            assert!(message.contains(words), "{message}");
        }
    }
}
