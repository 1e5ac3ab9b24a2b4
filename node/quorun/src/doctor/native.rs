//! Checks the guards and the toolchains of the native executor.

use quorun_cli::local::TempFolder;
use quorun_judge::{Judge, Trial};
use quorun_languages::Family;
use quorun_languages::features::Feature;
use quorun_model::{Language, Limits};
use quorun_sandbox::native::Proof;
use quorun_sandbox::{Ability, Health, Labels, Presence, native};

use super::report::Report;
use crate::config::Config;

/// Ways in which native sandboxes are weaker than containers, each with its remedy.
const WEAKNESSES: [(&str, &str); 2] = [
    (
        "programs share the kernel, all processors and one user; a flaw in a guard gives them all that this user has",
        "That is enough for a class, for samples of a model, and in a pod of its own. For strangers, use Docker with gVisor.",
    ),
    (
        "memory is measured, not capped: a program can exceed it briefly, and a hostile one can hide some",
        "Give the node a limit of its own (systemd, Slurm, a pod), and TMPDIR another file system than the data folder.",
    ),
];

fn report_guards(report: &mut Report, proof: &Proof) {
    let isolation = proof.isolation.name();
    let landlock = proof.landlock;
    report.ok(
        "guards",
        &format!("files, network, processes, memory and disk, with isolation {isolation} and Landlock {landlock}"),
    );
    for (weakness, remedy) in WEAKNESSES {
        report.warning("guards", weakness, remedy);
    }

    let Some(lack) = proof.explain_lack_of_namespaces() else {
        return;
    };
    report.warning("guards", &lack, "See docs/operating/native.md#isolation.");
    report.warning(
        "guards",
        "a job's files are measured too, and programs can learn the size and times of any file whose path they guess",
        "",
    );
    if rustix::process::geteuid().is_root() {
        report.warning(
            "guards",
            "programs have the user root, although without capabilities",
            "Run the node as a user of its own.",
        );
    }
}

pub(super) async fn check(report: &mut Report, config: &Config) -> anyhow::Result<()> {
    let mut options = config.executor_options(Labels::default());
    let proof = match native::prove_guards(&options) {
        Ok(proof) => proof,
        Err(reason) => {
            report.problem("guards", &reason, "");
            return Ok(());
        }
    };
    report_guards(report, &proof);

    let lacks = Ability::list(|ability| !ability.comes_with(proof.isolation));
    let lacks = format!("native sandboxes have no {lacks}");
    report.warning(
        "features",
        &lacks,
        "For those, add a node with --executor docker.",
    );
    for limit in native::low_limits(&Limits::default()) {
        report.warning("limits", &limit, "");
    }

    // A running node may be using the data folder.
    let folder = TempFolder::new("doctor")?;
    options.private_paths.push(std::mem::replace(
        &mut options.data_dir,
        folder.path().to_owned(),
    ));
    let (executor, upkeep) = quorun_judge::start(options)?;
    tokio::spawn(upkeep);
    executor
        .health()
        .wait_for(|health| *health == Health::Ready)
        .await?;

    let mut missing = Vec::new();
    let mut families = Vec::new();
    for language in &config.languages {
        let name = language.name.as_str();
        if let Presence::Missing(_) = executor.presence(language).await {
            missing.push(name);
            continue;
        }
        match executor.try_example(language).await {
            Ok(Trial::Passed) => {
                let version = executor.version(language).await.ok().flatten();
                report.ok(
                    "language",
                    &format!("{name}: {}", version.as_deref().unwrap_or("works")),
                );
                // The dialects of a language share its toolchain.
                if !families.contains(&Family::of(language)) {
                    families.push(Family::of(language));
                    check_features(report, &executor, language).await;
                }
            }
            Ok(Trial::Failed(reason)) => {
                report.warning("language", &format!("{name}: {reason}"), "");
            }
            Err(error) => report.problem("language", &format!("{name}: {error}"), ""),
        }
    }
    if !missing.is_empty() {
        let found = format!("no toolchain for {}", missing.join(", "));
        report.warning(
            "language",
            &found,
            "Put it on PATH, and if needed name its directory in QUORUN_NATIVE_READ.",
        );
    }
    executor.shutdown().await;
    Ok(())
}

/// Runs the trial of each feature of a language.
async fn check_features(report: &mut Report, executor: &Judge, language: &Language) {
    let name = &language.name;
    let mut present = Vec::new();
    for feature in Feature::all_of(language) {
        let problem = match executor.try_feature(language, feature).await {
            Ok(Some(Trial::Passed)) => {
                present.push(feature.name());
                continue;
            }
            Ok(Some(Trial::Failed(reason))) => format!("{name} lacks {feature}: {reason}"),
            Ok(None) => {
                format!("{name}: the trial of {feature} has hit a limit, or could not start")
            }
            Err(error) => format!("{name}: the trial of {feature} has not run: {error}"),
        };
        report.warning("features", &problem, "");
    }
    if !present.is_empty() {
        report.ok("features", &format!("{name}: {}", present.join(", ")));
    }
}
