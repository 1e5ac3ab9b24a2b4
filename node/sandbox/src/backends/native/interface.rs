//! Native sandboxes as a [`Backend`]: what they give, what they lack, and which languages they run.

use std::io;
use std::path::Path;

use async_trait::async_trait;
use quorun_languages::Family;
use quorun_model::{Capabilities, Capability, Language, Limits};
use quorun_warden::protocol::native::{FOR_JOBS, FOR_SESSION, Isolation};

use super::{Native, Proof};
use crate::backend::{
    Backend, Crash, Declaration, Driver, Finding, Limiter, StartError, Tools, Variant,
};
use crate::backends::host::{self, inherited};
use crate::options::Options;
use crate::own_images;
use crate::types::{ContainerKey, CreateError, Presence, SandboxHandle, SandboxKey};

const WITH_NAMESPACES: Variant = Variant {
    setting: "--native-isolation namespaces",
    capabilities: Capabilities::NONE
        .with(Capability::Loopback)
        .with(Capability::Terminals),
};
const WITHOUT_NAMESPACES: Variant = Variant {
    setting: "--native-isolation landlock",
    capabilities: Capabilities::NONE,
};

/// Ways in which native sandboxes are weaker than containers, each with its remedy.
const WEAKNESSES: [(&str, &str); 2] = [
    (
        "programs share the kernel, all processors and one user; a flaw in a guard gives them all that this user has",
        "That is enough for a class, for samples of a model, and in a pod of its own. For strangers, use Docker with gVisor.",
    ),
    (
        "memory is measured, not capped: a program can exceed it briefly, and a hostile one can hide some",
        "Give the node a limit of its own (systemd, Slurm, a pod), and TMPDIR another file system than the data directory.",
    ),
];

pub(in crate::backends) const DRIVER: Driver = Driver {
    tools: Tools::Host,
    variants: &[WITH_NAMESPACES, WITHOUT_NAMESPACES],
    examine,
    open,
};

fn open(options: &Options) -> Result<Box<dyn Backend>, StartError> {
    let (native, proof) = Native::new(options).map_err(StartError::Unguarded)?;
    tracing::info!(
        isolation = proof.isolation.name(),
        landlock = proof.landlock,
        "the guards of the native executor hold"
    );

    if let Some(lack) = explain_lack_of_namespaces(&proof) {
        tracing::warn!("{lack}");
    }
    for limit in inherited::low_limits(&Limits::default()) {
        tracing::warn!("{limit}");
    }
    Ok(Box::new(native))
}

/// Tries each guard, as a node does when it starts.
fn examine(options: &Options) -> io::Result<Vec<Finding>> {
    let (_, proof) = Native::new(options)?;
    let isolation = proof.isolation.name();
    let landlock = proof.landlock;
    let mut findings = vec![Finding::Good {
        topic: "guards",
        found: format!(
            "files, network, processes, memory and disk, with isolation {isolation} and Landlock {landlock}"
        ),
    }];
    let mut warn = |topic, found: &str, remedy| {
        let found = found.to_owned();
        findings.push(Finding::Weakness {
            topic,
            found,
            remedy,
        });
    };

    for (weakness, remedy) in WEAKNESSES {
        warn("guards", weakness, remedy);
    }
    if let Some(lack) = explain_lack_of_namespaces(&proof) {
        warn("guards", &lack, "See docs/operating/native.md#isolation.");
        warn(
            "guards",
            "a job's files are measured too, and programs can learn the size and times of any file whose path they guess",
            "",
        );
        if rustix::process::geteuid().is_root() {
            warn(
                "guards",
                "programs have the user root, although without capabilities",
                "Run the node as a user of its own.",
            );
        }
    }

    for limit in inherited::low_limits(&Limits::default()) {
        warn("limits", &limit, "");
    }
    Ok(findings)
}

/// Says what namespaces would add, and why the node does without them.
fn explain_lack_of_namespaces(proof: &Proof) -> Option<String> {
    if proof.isolation == Isolation::Namespaces {
        return None;
    }
    let gains = WITH_NAMESPACES.capabilities;
    let cause = proof
        .obstacle
        .as_deref()
        .unwrap_or("--native-isolation is landlock");
    Some(format!(
        "sandboxes have no namespaces, which would give programs {gains}, their own file system and quicker files: {cause}"
    ))
}

#[async_trait]
impl Backend for Native {
    fn declaration(&self) -> Declaration {
        let variant = match self.isolation {
            Isolation::Namespaces => WITH_NAMESPACES,
            Isolation::Landlock => WITHOUT_NAMESPACES,
        };
        Declaration {
            capabilities: variant.capabilities,
            runs_programs: true,
            has_sized_sandboxes: false,
            has_hooks: self.supplies.is_none(),
            has_templates: true,
            can_lose_files: true,
            limiter: Limiter::Warden,
        }
    }

    async fn presence(&self, language: &Language) -> Presence {
        // The host stands in for the standard image only.
        if !own_images::is_standard(&language.image) {
            let image = &language.image;
            return Presence::Missing(format!("its image {image} needs --executor docker"));
        }
        if !language.network.is_empty() {
            return Presence::Missing("its network access needs --executor docker".to_owned());
        }

        match host::commands(language).find(|command| !self.toolchains.has_command(command)) {
            None => self.children.present(),
            Some(command) => Presence::Missing(format!(
                "{command} is not among this host's toolchains; put it on the node's PATH, and if that is not enough, name its directory with --native-read"
            )),
        }
    }

    async fn create(
        &self,
        key: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        let prepare = |directory: &Path| {
            self.repair_directory()?;
            let role = match session {
                Some(_) => FOR_SESSION,
                None if key.network => return Err("the native executor has no network".to_owned()),
                None => FOR_JOBS,
            };
            Ok(self.command(role, directory).into())
        };
        self.children.create(prepare).await
    }

    async fn remove(&self, handle: SandboxHandle) {
        self.children.remove(handle).await;
    }

    async fn remove_all(&self) {
        self.children.remove_all().await;
        self.close();
    }

    async fn check(&self) -> Result<(), String> {
        self.repair_directory()
    }

    async fn prepare_tools(&self, language: &Language) -> Result<(), String> {
        let Some(family) = Family::of(language) else {
            return Ok(());
        };
        // The node runs scripts from its directory, which must still be its own.
        self.repair_directory()?;
        if let Some(supplies) = &self.supplies {
            supplies.fill_caches(family).await;
        }
        Ok(())
    }

    fn check_room(&self) -> Result<(), String> {
        self.repair_directory()
    }

    fn losses(&self) -> u64 {
        self.state().repairs
    }

    fn find_low_limit(&self, limits: &Limits, crashes: &[Crash<'_>]) -> Option<String> {
        inherited::find_cause(limits, crashes)
    }
}
