//! The `quorun env` commands.

mod build;
mod context;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::environment::{Build, BuildState, Environment, EnvironmentList, LogEntry, LogKind};
use quorun_client::target::Target;
use quorun_client::{Client, parse};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::files::remove;
use crate::pages::escaped;
use crate::printable;
use crate::table::table;

const ENVIRONMENTS: &str = "/v1/environments";

/// Build and manage environments: packages and files for jobs and sessions.
#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Build an environment from a directory with a Dockerfile
    Build(Box<build::BuildArgs>),
    /// List the environments
    #[command(visible_alias = "ls")]
    List {
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Show the log of a build, and follow it until the build finishes
    Logs {
        /// Build to show: NAME (the latest build), NAME:TAG or NAME:BUILD
        environment: String,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove environments or individual tags
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Environments to remove, as NAME or NAME:TAG
        #[arg(required = true, value_name = "ENVIRONMENT")]
        environments: Vec<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `quorun env` command.
pub fn environment(command: EnvCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            EnvCommand::Build(args) => build::build(&args).await,
            EnvCommand::List { target } => list(&target).await,
            EnvCommand::Logs {
                environment,
                target,
            } => logs(&environment, &target).await,
            EnvCommand::Remove {
                environments,
                target,
            } => {
                let paths = Vec::from_iter(environments.iter().map(|name| path(name)));
                remove(&target.client()?, &environments, &paths).await
            }
        }
    })
}

fn path(reference: &str) -> String {
    format!("{ENVIRONMENTS}/{}", escaped(reference))
}

async fn list(target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let mut all = Vec::new();
    let mut next = Some(ENVIRONMENTS.to_owned());
    while let Some(path) = next {
        let page: EnvironmentList = client.ask(Method::GET, &path, None).await?;
        all.extend(page.environments);
        next = (page.next_cursor).map(|name| format!("{ENVIRONMENTS}?cursor={}", escaped(&name)));
    }
    if target.json {
        println!("{:#}", json!({ "environments": all }));
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = vec![
        ["NAME", "TAGS", "LAST BUILD", "CHANGED"]
            .map(str::to_owned)
            .to_vec(),
    ];
    for environment in all {
        let tags = Vec::from_iter(environment.tags.into_keys()).join(", ");
        let last = environment
            .builds
            .first()
            .context("an environment has no build")?;
        let state = format!("{:?}", last.state).to_lowercase();
        rows.push(vec![environment.name, tags, state, last.changed_at.clone()]);
    }
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}

async fn logs(reference: &str, target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let (name, tag) = reference.split_once(':').unwrap_or((reference, ""));
    let found: Environment = client.ask(Method::GET, &path(name), None).await?;
    let id = match tag {
        "" => found.builds.first().map(|build| build.id),
        tag => found.tags.get(tag).copied().or(tag.parse().ok()),
    };
    let id = id.with_context(|| format!("{name} has no tag and no build {tag}"))?;
    let print = |line: &str| {
        if !target.json {
            println!("{line}");
        }
    };
    follow(&client, name, id, target, &print).await
}

/// Shows the log of a build as it grows. Returns a failure if the build has failed.
async fn follow(
    client: &Client,
    name: &str,
    id: Uuid,
    target: &Target,
    print: &dyn Fn(&str),
) -> anyhow::Result<ExitCode> {
    let path = format!("{}/builds/{id}?wait=0.5", path(name));
    let mut shown = 0;
    loop {
        let body: Value = client.ask(Method::GET, &path, None).await?;
        let build: Build = parse(&body)?;
        for entry in build.log.iter().flatten().skip(shown) {
            print(&line(entry));
            shown += 1;
        }
        if build.state == BuildState::Building {
            continue;
        }
        if target.json {
            println!("{body:#}");
        }
        let Some(error) = build.error else {
            return Ok(ExitCode::SUCCESS);
        };
        eprintln!("quorun: the build has failed: {}", printable::lines(&error));
        return Ok(ExitCode::FAILURE);
    }
}

fn line(entry: &LogEntry) -> String {
    let text = printable::lines(&entry.text);
    let step = entry
        .step
        .map(|step| format!("[{step}] "))
        .unwrap_or_default();
    match entry.kind {
        LogKind::Step => format!("{step}{text}"),
        LogKind::Cached => format!("{step}{text} (cached)"),
        LogKind::Warning => format!("warning: {text}"),
        LogKind::Stdout | LogKind::Stderr => format!("    {}", text.replace('\n', "\n    ")),
    }
}
