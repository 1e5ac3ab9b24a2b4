//! Provides the images without which `quorun dev` could run no program.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use quorun_sandbox::{ContainerEngine, Location, own_images};
use rustix::process::{Pid, Signal, kill_process};

use super::say;

/// Interval at which the engine is asked for the images.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A running `quorun images`. Dropping it ends the command.
pub(super) struct Build(Child);

impl Drop for Build {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        }
    }
}

/// Starts `quorun images` if the standard image is missing, and waits until that or the base image
/// exists. The build goes on beside the cluster.
pub(super) async fn provide(image: &str) -> anyhow::Result<Option<Build>> {
    // Nodes pull other images themselves.
    if !own_images::is_own(image) {
        return Ok(None);
    }
    let can_be_built = own_images::current(image) == own_images::standard();
    let mut build: Option<Build> = None;
    loop {
        // Read first, because the image appears before the command ends.
        let ended = build.as_mut().map(|build| build.0.try_wait()).transpose()?;
        let absence = match Box::pin(ContainerEngine::locate(image)).await {
            Location::Missing(absence) => absence,
            // The nodes report an engine that does not answer.
            Location::Here { .. } | Location::Unknown(_) => return Ok(build),
        };
        if build.is_none() && !absence.is_coming && can_be_built {
            say(&format!("{image} is missing; running `quorun images`\n"))?;
            let mut command = Command::new(std::env::current_exe()?);
            let child = command.arg("images").stdin(Stdio::null()).spawn();
            build = Some(Build(child.context("run quorun images")?));
        }
        // Jobs wait for an image that another command provides.
        if absence.base.is_some() || (build.is_none() && absence.is_coming) {
            return Ok(build);
        }
        ensure!(build.is_some(), absence.reason);
        if let Some(status) = ended.flatten() {
            bail!("`quorun images` has not provided {image} ({status}); see its output above");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
