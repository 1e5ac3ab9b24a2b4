//! Sandboxes without isolation: plain child processes, for trusted programs and for tests.

use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use quorun_model::{Capabilities, Language, Limits};
use quorun_warden::protocol::container::CONTAINER_OPTION;
use quorun_warden::protocol::native::check_directory;
use quorun_warden::protocol::network::NETWORK_OPTION;
use tokio::process::Command;

use super::host::children::{Children, remove_tree};
use super::host::{self, inherited};
use crate::backend::{Backend, Crash, Declaration, Driver, StartError, Tools};
use crate::options::Options;
use crate::types::{ContainerKey, CreateError, Presence, SandboxHandle, SandboxKey};
use crate::warden;

pub(super) const DRIVER: Driver = Driver {
    tools: Tools::StandIn,
    variants: &[],
    examine: |_| Ok(Vec::new()),
    open,
};

fn open(options: &Options) -> Result<Box<dyn Backend>, StartError> {
    tracing::warn!(
        "the process executor does NOT isolate: programs run with all rights of this user, on this host; use it \
         for trusted code and tests only"
    );
    let processes = Processes::new(&options.data_dir).map_err(|source| StartError::Directory {
        directory: options.data_dir.clone(),
        source,
    })?;
    Ok(Box::new(processes))
}

#[derive(Debug)]
struct Processes {
    data_dir: PathBuf,
    /// Path of the warden.
    program: PathBuf,
    children: Children,
}

impl Processes {
    /// Writes the warden's program to the data directory and removes sandboxes of earlier runs.
    fn new(data_dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(data_dir)?;
        // The warden and its jobs run in other directories, so the paths must be absolute.
        let data_dir = data_dir.canonicalize()?;
        let program = warden::install(&data_dir)?;

        // Only one node at a time uses a data directory, and its wardens end with it. Any sandbox
        // found here is therefore left over.
        let directory = data_dir.join("sandboxes");
        remove_tree(&directory)?;
        Ok(Self {
            data_dir,
            program,
            children: Children::new(directory, false),
        })
    }
}

#[async_trait]
impl Backend for Processes {
    fn declaration(&self) -> Declaration {
        Declaration {
            capabilities: Capabilities::WITHOUT_LINKS,
            runs_programs: true,
            ..Declaration::default()
        }
    }

    async fn presence(&self, language: &Language) -> Presence {
        match missing_command(language) {
            None => self.children.present(),
            Some(command) => Presence::Missing(format!(
                "{command} is not among this host's commands (PATH); the process executor uses those"
            )),
        }
    }

    async fn create(
        &self,
        key: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        let prepare = |directory: &Path| {
            self.check_room()?;
            Ok(plain_command(
                &self.program,
                directory,
                key.network,
                session.is_some(),
            ))
        };
        self.children.create(prepare).await
    }

    async fn remove(&self, handle: SandboxHandle) {
        self.children.remove(handle).await;
    }

    async fn remove_all(&self) {
        self.children.remove_all().await;
    }

    fn check_room(&self) -> Result<(), String> {
        check_directory(&self.data_dir)
            .map_err(|_| "the data directory, which has the sandboxes, is full or gone".to_owned())
    }

    fn find_low_limit(&self, limits: &Limits, crashes: &[Crash<'_>]) -> Option<String> {
        inherited::find_cause(limits, crashes)
    }
}

/// Returns the command of a warden without isolation.
fn plain_command(program: &Path, directory: &Path, network: bool, is_container: bool) -> Command {
    let mut command = Command::new(program);
    if is_container {
        command.arg(CONTAINER_OPTION).arg(directory.join("box"));
    } else {
        command.arg("--box").arg(directory.join("box"));
        command.arg("--tmp").arg(directory.join("tmp"));
        command.args(network.then_some(NETWORK_OPTION));
    }
    command.env_clear();
    if let Some(path) = std::env::var_os("PATH") {
        command.env("PATH", path);
    }
    command
}

/// Returns the first command of a language that this host lacks.
fn missing_command(language: &Language) -> Option<&str> {
    host::commands(language).find(|command| !is_there(command))
}

fn is_there(command: &str) -> bool {
    if command.starts_with('/') {
        return Path::new(command).exists();
    }
    let Some(path) = std::env::var_os("PATH") else {
        return true;
    };
    std::env::split_paths(&path).any(|directory| directory.join(command).is_file())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorun_model::StepLimits;

    use super::*;

    #[test]
    fn missing_command_is_searched_on_path() {
        let missing = |compile: &str, run: &str| {
            let language = Language {
                compile: Some(vec![compile.to_owned()]),
                run: vec![run.to_owned()],
                name: "test".to_owned(),
                aliases: Vec::new(),
                title: String::new(),
                image: String::new(),
                source: "main".to_owned(),
                env: BTreeMap::new(),
                zygote: BTreeMap::new(),
                preload: Vec::new(),
                extensions: Vec::new(),
                limits: Limits::default(),
                compile_limits: StepLimits {
                    cpu_ms: 1,
                    wall_ms: 1,
                },
                example: String::new(),
                version_command: None,
                requires: Vec::new(),
                network: Vec::new(),
            };
            missing_command(&language).map(str::to_owned)
        };

        for present in ["sh", "./a.out", "{source}", "/bin/sh"] {
            assert_eq!(missing("sh", present), None);
        }
        for absent in ["/no/such/command", "no-such-command-of-quorun"] {
            assert_eq!(missing("sh", absent).as_deref(), Some(absent));
            assert_eq!(missing(absent, "sh").as_deref(), Some(absent));
        }
    }
}
