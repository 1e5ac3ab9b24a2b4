//! Checks the guards and the toolchains of the native executor.

use quorun_cli::local::TempDirectory;
use quorun_judge::{Judge, TrialResult};
use quorun_languages::Family;
use quorun_languages::features::Feature;
use quorun_model::{Capabilities, Language};
use quorun_sandbox::backend::Finding;
use quorun_sandbox::{Health, Labels, Presence};

use super::report::Report;
use crate::config::Config;

pub(super) async fn check(report: &mut Report, config: &Config) -> anyhow::Result<()> {
    let mut options = config.sandbox_options(Labels::default());
    let findings = match (quorun_sandbox::driver(options.executor).examine)(&options) {
        Ok(findings) => findings,
        Err(reason) => {
            report.problem("guards", &reason.to_string(), "");
            return Ok(());
        }
    };
    for finding in findings {
        match finding {
            Finding::Good { topic, found } => report.ok(topic, &found),
            Finding::Weakness {
                topic,
                found,
                remedy,
            } => report.warning(topic, &found, remedy),
        }
    }

    // A running node may be using the data directory.
    let directory = TempDirectory::new("doctor")?;
    options.private_paths.push(std::mem::replace(
        &mut options.data_dir,
        directory.path().to_owned(),
    ));
    let (judge, upkeep) = quorun_judge::start(options)?;
    tokio::spawn(upkeep);
    judge
        .health()
        .wait_for(|health| *health == Health::Ready)
        .await?;

    let lacks = Capabilities::ALL.without(judge.capabilities());
    let remedies = lacks.iter().map(|capability| {
        let settings = quorun_sandbox::settings_with(capability);
        format!("For {}, add a node with {settings}.", capability.name())
    });
    report.warning(
        "features",
        &format!("native sandboxes have no {lacks}"),
        &Vec::from_iter(remedies).join(" "),
    );

    let mut missing = Vec::new();
    let mut families = Vec::new();
    for language in &config.languages {
        let name = language.name.as_str();
        if let Presence::Missing(_) = judge.presence(language).await {
            missing.push(name);
            continue;
        }
        match judge.try_example(language).await {
            Ok(TrialResult::Passed) => {
                let version = judge.version(language).await.ok().flatten();
                report.ok(
                    "language",
                    &format!("{name}: {}", version.as_deref().unwrap_or("works")),
                );
                // The dialects of a language share its toolchain.
                if !families.contains(&Family::of(language)) {
                    families.push(Family::of(language));
                    check_features(report, &judge, language).await;
                }
            }
            Ok(TrialResult::Failed(reason)) => {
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
    judge.shutdown().await;
    Ok(())
}

/// Runs the trial of each feature of a language.
async fn check_features(report: &mut Report, judge: &Judge, language: &Language) {
    let name = &language.name;
    let mut present = Vec::new();
    for feature in Feature::all_of(language) {
        let problem = match judge.try_feature(language, feature).await {
            Ok(Some(TrialResult::Passed)) => {
                present.push(feature.name());
                continue;
            }
            Ok(Some(TrialResult::Failed(reason))) => format!("{name} lacks {feature}: {reason}"),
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
