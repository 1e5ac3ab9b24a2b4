//! Checks the container engine and the images with sandboxes like those of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use quorun_cli::local::TempDirectory;
use quorun_engine::languages::images::base;
use quorun_judge::{JobStreams, Judge, Task, Work};
use quorun_model::job::{JobId, JobResult, JobSpec, Verdict};
use quorun_model::{Language, SourceFile};
use quorun_sandbox::{
    ContainerEngine, Health, JobFiles, Labels, Location, Options, StoreDirectory, own_images,
};
use tokio_util::sync::CancellationToken;

use super::host::free_mib;
use super::report::Report;
use crate::config::Config;

/// Memory that the kernel reports on a host with 2 GiB.
const LEAST_MEMORY_MIB: u64 = 1800;
/// Space for the standard image and one session of the default size.
const LEAST_DISK_MIB: u64 = 8 << 10;
/// Time limit of a trial program. A busy host must not look broken.
const TRIAL_MS: u64 = 60_000;
/// File of the standard image with a line for each part that its build could not download.
const MISSING_PARTS: &str = "/usr/local/lib/quorun/missing";

/// Checks the engine, and returns whether sandboxes can be tried on it.
pub(super) async fn engine(report: &mut Report) -> bool {
    let engine = match Box::pin(ContainerEngine::describe()).await {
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
                "Compilers and sessions may not fit. Use 2 GiB or more, or QUORUN_SLOTS=1.",
            );
        } else {
            report.ok("memory", &found);
        }
    }
    let directory = engine.directory.map(|directory| match directory {
        StoreDirectory::Engine(path) => path,
        StoreDirectory::Containerd => containerd_root(Path::new("/etc/containerd/config.toml")),
    });
    if let Some(directory) = &directory
        && let Some(free) = free_mib(directory)
    {
        let found = format!("{free} MiB are free for {}", directory.display());
        if free < LEAST_DISK_MIB {
            report.warning("disk", &found, "Images and sessions may not fit. Free 8 GiB; docker system df shows what uses the space.");
        } else {
            report.ok("disk", &found);
        }
    }
    engine.support.is_ok()
}

/// Returns the data directory of a containerd with this configuration file.
fn containerd_root(file: &Path) -> PathBuf {
    let configured = || {
        let config: toml::Table = toml::from_str(&std::fs::read_to_string(file).ok()?).ok()?;
        config.get("root")?.as_str().map(PathBuf::from)
    };
    configured().unwrap_or_else(|| "/var/lib/containerd".into())
}

/// Runs a program in each image of the node's languages.
pub(super) async fn programs(report: &mut Report, config: &Config) -> anyhow::Result<()> {
    let directory = TempDirectory::new("doctor")?;
    // With the labels of a running node, the executor would remove that node's sandboxes.
    let labels = Labels {
        cluster: uuid::Uuid::now_v7().to_string(),
        node: 0,
        incarnation: 1,
    };
    let mut options = Options::new(
        config.settings.executor,
        1,
        labels,
        directory.path().to_owned(),
    );
    options.runtime.clone_from(&config.settings.runtime);
    options.cores = config.settings.cores.clone().unwrap_or_default().0;
    options.templates = false;
    let (judge, upkeep) = quorun_judge::start(options)?;
    let mut health = judge.health();
    tokio::spawn(upkeep);
    health.changed().await?;
    let health = health.borrow().clone();
    if let Health::NotReady { reason } = health {
        let remedy = "To add gVisor to Docker, run: runsc install && systemctl restart docker. Podman uses only the runtime in containers.conf.";
        report.problem(
            "runtime",
            &reason,
            if config.settings.runtime.is_some() {
                remedy
            } else {
                ""
            },
        );
    } else {
        let mut seen = BTreeSet::new();
        for language in &config.languages {
            if seen.insert(&language.image) {
                image(report, &judge, language).await;
            }
        }
    }
    judge.shutdown().await;
    Ok(())
}

/// Reports where the image of a language is. Returns the image in which its programs run now.
async fn locate(report: &mut Report, judge: &Judge, language: &Language) -> Option<String> {
    let image = &language.image;
    let absence = match judge.locate(language).await {
        Location::Here { name, .. } => {
            if name == *image {
                report.ok("image", image);
            } else {
                let found = format!("{image} is missing, so {name} is used");
                report.warning(
                    "image",
                    &found,
                    "Name the new image in the file of QUORUN_LANGUAGES.",
                );
            }
            return Some(name);
        }
        Location::Missing(absence) => absence,
        Location::Unknown(reason) => {
            report.problem("image", &reason, "See the engine's log.");
            return None;
        }
    };
    let base = absence.base.filter(|_| base::has_language(language));
    let base = base.map(|(name, _)| name);
    let meanwhile = base.as_ref().map_or_else(String::new, |base| {
        format!("; {base} runs only plain Python and Bash")
    });
    if absence.is_coming {
        let found = format!("{image} is on its way{meanwhile}");
        report.warning("image", &found, "Jobs that need it wait for it.");
    } else {
        let command = own_images::remedy(image);
        let remedy = if own_images::is_own(image) {
            format!("Build it: {command}")
        } else {
            format!("Build it, or run: {command}")
        };
        report.problem("image", &format!("{image} is missing{meanwhile}"), &remedy);
    }
    base
}

/// Reports the parts that the build of a standard image has left out.
async fn parts(report: &mut Report, judge: &Judge, language: &Language) {
    let script = format!("test ! -e {MISSING_PARTS} || cat {MISSING_PARTS}");
    let reader = Language {
        compile: None,
        run: vec!["sh".to_owned(), "-c".to_owned(), script],
        zygote: BTreeMap::new(),
        preload: Vec::new(),
        ..language.clone()
    };
    // If no program runs in the image, its example says why.
    let Ok(result) = Box::pin(run(judge, &reader)).await else {
        return;
    };
    for part in String::from_utf8_lossy(&result.output.stdout).lines() {
        let found = format!("{} lacks {part}", language.image);
        report.warning("image", &found, "Try again: quorun images");
    }
}

async fn image(report: &mut Report, judge: &Judge, language: &Language) {
    let Some(image) = locate(report, judge, language).await else {
        return;
    };
    let language = &Language {
        image,
        ..language.clone()
    };
    let Language { image, name, .. } = language;
    if own_images::base_of(image).is_some() {
        parts(report, judge, language).await;
    }
    match Box::pin(run_example(judge, language)).await {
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

async fn run(judge: &Judge, language: &Language) -> anyhow::Result<JobResult> {
    let mut limits = language.limits;
    (limits.cpu_ms, limits.wall_ms) = (TRIAL_MS, TRIAL_MS);
    let task = Task {
        job: JobId::from_slice(&[0; 16]).context("make a job id")?,
        attempt: 0,
        work: Work::Plain,
        language: language.clone(),
        spec: JobSpec {
            language: language.name.clone(),
            files: vec![SourceFile {
                name: language.source.clone(),
                content: language.example.clone().into_bytes().into(),
                executable: false,
            }],
            entrypoint: language.source.clone(),
            limits,
            max_attempts: 1,
            ..JobSpec::default()
        },
        checker: None,
        grader: None,
        solution: None,
        files: JobFiles::default(),
        network: None,
    };
    let run = judge.execute(task, JobStreams::default(), CancellationToken::new());
    Ok(run.await?)
}

async fn run_example(judge: &Judge, language: &Language) -> anyhow::Result<()> {
    let outcome = run(judge, language).await?.outcome;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containerd_root_follows_its_configuration() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, root) in [
            (
                "#root = '/a'\n[plugins.b]\nroot = '/b'",
                "/var/lib/containerd",
            ),
            ("version = 2\nroot = '/a'", "/a"),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(containerd_root(file.path()), Path::new(root));
        }
    }
}
