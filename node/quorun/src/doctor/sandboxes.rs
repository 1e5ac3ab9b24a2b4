//! Checks the container engine and the images with an executor like that of a node.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use quorun_cli::local::TempFolder;
use quorun_executor::{
    Executor, Health, JobFiles, JobStreams, Kind, Labels, Options, Presence, Task,
};
use quorun_ledger::job::{JobId, JobSpec, Verdict};
use quorun_ledger::{Language, SourceFile};
use tokio_util::sync::CancellationToken;

use super::machine::free_mib;
use super::report::Report;
use crate::config::Config;

/// Memory that the kernel reports on a machine with 2 GiB.
const LEAST_MEMORY_MIB: u64 = 1800;
/// Space for the standard image and one session of the default size.
const LEAST_DISK_MIB: u64 = 8 << 10;
/// Time limit of a trial program. A busy machine must not look broken.
const TRIAL_MS: u64 = 60_000;

/// Checks the engine, and returns whether sandboxes can be tried on it.
pub(super) async fn engine(report: &mut Report) -> bool {
    let engine = match Box::pin(Kind::container_engine()).await {
        Ok(engine) => engine,
        Err((found, remedy)) => {
            report.problem("engine", &found, &remedy);
            return false;
        }
    };
    report.ok("engine", &engine.title);
    match &engine.support {
        Ok(warnings) if warnings.is_empty() => {
            report.ok("limits", "memory, swap, processes and processors");
        }
        Ok(warnings) => {
            for warning in warnings {
                report.warning("limits", warning, "");
            }
        }
        Err(reason) => report.problem("limits", reason, ""),
    }
    if let Some(memory) = engine.memory_mib {
        let found = format!("{memory} MiB");
        if memory < LEAST_MEMORY_MIB {
            report.warning(
                "memory",
                &found,
                "Compilers and sessions may not fit. Use 2 GiB or more, or --slots 1.",
            );
        } else {
            report.ok("memory", &found);
        }
    }
    if let Some(folder) = &engine.folder
        && let Some(free) = free_mib(folder)
    {
        let found = format!("{free} MiB are free for {}", folder.display());
        if free < LEAST_DISK_MIB {
            report.warning("disk", &found, "Images and sessions may not fit. Free 8 GiB; docker system df shows what uses the space.");
        } else {
            report.ok("disk", &found);
        }
    }
    engine.support.is_ok()
}

/// Runs a program in each image of the node's languages.
pub(super) async fn programs(report: &mut Report, config: &Config) -> anyhow::Result<()> {
    let folder = TempFolder::new("doctor")?;
    // With the labels of a running node, the executor would remove that node's sandboxes.
    let labels = Labels {
        cluster: uuid::Uuid::now_v7().to_string(),
        node: 0,
        incarnation: 1,
    };
    let mut options = Options::new(Kind::Docker, 1, labels, folder.path().to_owned());
    options.runtime.clone_from(&config.settings.runtime);
    options.cores = config.settings.cores.clone().unwrap_or_default().0;
    options.templates = false;
    let (executor, upkeep) = quorun_executor::start(options)?;
    let mut health = executor.health();
    tokio::spawn(upkeep);
    health.changed().await?;
    let health = health.borrow().clone();
    if let Health::NotReady { reason } = health {
        let remedy = "Docker learns gVisor with: runsc install && systemctl restart docker. Podman uses only the runtime in containers.conf.";
        report.problem(
            "runtime",
            &reason,
            if reason.contains("runtime") {
                remedy
            } else {
                ""
            },
        );
    } else {
        let mut seen = BTreeSet::new();
        for language in &config.languages {
            if seen.insert(&language.image) {
                image(report, &executor, language).await;
            }
        }
    }
    executor.shutdown().await;
    Ok(())
}

async fn image(report: &mut Report, executor: &Executor, language: &Language) {
    let Language { image, name, .. } = language;
    match executor.presence(language).await {
        Presence::Present(_) => report.ok("image", image),
        Presence::Missing(_) => {
            let remedy = if image.starts_with("quorun/sandbox:") {
                "Build it: quorun images".to_owned()
            } else {
                format!("Build it, or run: docker pull {image}")
            };
            return report.problem("image", &format!("{image} is missing"), &remedy);
        }
        Presence::Unknown(reason) => {
            return report.problem("image", &reason, "See the engine's log.");
        }
    }
    match Box::pin(run_example(executor, language)).await {
        Ok(()) => report.ok("sandbox", &format!("a program in {name} has run")),
        Err(error) => report.problem(
            "sandbox",
            &format!("{name}: {error:#}"),
            &format!(
                "See the engine's log, and try: docker run --rm --memory 256m --cpus 1 {image} true"
            ),
        ),
    }
}

async fn run_example(executor: &Executor, language: &Language) -> anyhow::Result<()> {
    let mut limits = language.limits;
    (limits.cpu_ms, limits.wall_ms) = (TRIAL_MS, TRIAL_MS);
    let task = Task {
        job: JobId::from_slice(&[0; 16]).context("make a job id")?,
        attempt: 0,
        language: language.clone(),
        spec: JobSpec {
            language: language.name.clone(),
            files: vec![SourceFile {
                name: language.source.clone(),
                content: language.example.clone().into_bytes().into(),
            }],
            entrypoint: language.source.clone(),
            limits,
            max_attempts: 1,
            ..JobSpec::default()
        },
        checker: None,
        grader: None,
        files: JobFiles::default(),
        network: None,
    };
    let run = executor.execute(task, JobStreams::default(), CancellationToken::new());
    let outcome = run.await?.outcome;
    // A language without an example gets an empty source, which need not compile.
    let is_expected = language.example.is_empty() && outcome.verdict == Verdict::CompileError;
    ensure!(
        outcome.verdict == Verdict::Accepted || is_expected,
        "{:?} {}",
        outcome.verdict,
        outcome.message.unwrap_or_default()
    );
    Ok(())
}
