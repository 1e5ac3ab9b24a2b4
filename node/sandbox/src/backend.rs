//! Backends that create sandboxes: the container engine or the operating system.

use crate::backends::docker::Docker;
use crate::backends::native::Native;
use crate::backends::process::Processes;
use crate::options::Kind;
use crate::types::{CreateError, MachineKey, SandboxHandle, SandboxKey};

/// The available backends.
#[derive(Debug)]
pub enum Backend {
    Docker(Box<Docker>),
    Process(Processes),
    /// Creates no sandboxes; see [`crate::backends::noop`].
    Noop,
    #[cfg(feature = "simulation")]
    Simulated(crate::backends::simulation::SimulatedEngine),
    #[cfg(test)]
    Fake(crate::backends::fake::Fake),
}

impl Backend {
    /// Returns the key of the sandboxes without a network for an image with this much memory.
    pub fn key(&self, image: &str, memory_kb: u64) -> SandboxKey {
        match self {
            Self::Docker(_) => SandboxKey {
                image: image.to_owned(),
                memory_kb,
                network: false,
            },
            #[cfg(test)]
            Self::Fake(_) => SandboxKey {
                image: image.to_owned(),
                memory_kb,
                network: false,
            },
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => SandboxKey {
                image: image.to_owned(),
                memory_kb,
                network: false,
            },
            // Child processes do not differ by image or memory.
            Self::Process(_) => SandboxKey {
                image: "process".to_owned(),
                memory_kb: 0,
                network: false,
            },
            Self::Noop => SandboxKey {
                image: "noop".to_owned(),
                memory_kb: 0,
                network: false,
            },
        }
    }

    /// Creates a sandbox and waits until its warden is ready.
    pub async fn create(&self, key: &SandboxKey) -> Result<SandboxHandle, CreateError> {
        match self {
            Self::Docker(docker) => docker.create(key, None).await,
            Self::Process(processes) => processes.create(key.network, false).await,
            #[cfg(feature = "simulation")]
            Self::Simulated(engine) => engine.create(false).await,
            Self::Noop => Err(CreateError::Other(
                "the no-op executor has no sandboxes".to_owned(),
            )),
            #[cfg(test)]
            Self::Fake(fake) => fake.create(key).await,
        }
    }

    /// Creates the container of a session's machine, and waits until its warden is ready.
    pub(crate) async fn create_machine(
        &self,
        image: &str,
        machine: MachineKey,
    ) -> Result<SandboxHandle, CreateError> {
        let key = SandboxKey {
            network: true,
            ..self.key(image, machine.size.memory_kb)
        };
        match self {
            Self::Docker(docker) => docker.create(&key, Some(machine)).await,
            Self::Process(processes) => processes.create(true, true).await,
            #[cfg(feature = "simulation")]
            Self::Simulated(engine) => engine.create(true).await,
            _ => self.create(&key).await,
        }
    }

    /// Returns the pace of the requests that create and start containers.
    pub(crate) fn creations(&self) -> quorun_metrics::Times {
        match self {
            Self::Docker(docker) => docker.creations.times(),
            #[cfg(feature = "simulation")]
            Self::Simulated(engine) => engine.creations.times(),
            _ => quorun_metrics::Times::default(),
        }
    }

    /// Returns whether sandboxes run in gVisor.
    pub fn is_gvisor(&self) -> bool {
        matches!(self, Self::Docker(docker) if docker.is_gvisor())
    }

    /// Returns the kind of the executor.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Process(_) if self.native().is_some() => Kind::Native,
            Self::Process(_) => Kind::Process,
            Self::Noop => Kind::Noop,
            _ => Kind::Docker,
        }
    }

    /// Returns the folder and the toolchains of [native](crate::backends::native) sandboxes.
    pub fn native(&self) -> Option<&Native> {
        match self {
            Self::Process(processes) => processes.as_native(),
            _ => None,
        }
    }

    /// Returns whether the memory and the processes of a machine are limited through its warden.
    pub fn limits_within(&self) -> bool {
        self.is_gvisor() || self.native().is_some()
    }

    /// Removes a sandbox, whatever its state.
    pub async fn remove(&self, handle: SandboxHandle) {
        match self {
            Self::Docker(docker) => docker.remove(handle).await,
            Self::Process(processes) => processes.remove(handle).await,
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => {}
            Self::Noop => {}
            #[cfg(test)]
            Self::Fake(fake) => fake.remove(handle).await,
        }
    }

    /// Returns whether the whole sandbox is known to have been killed because it ran out of memory.
    pub async fn was_out_of_memory(&self, id: &str) -> bool {
        match self {
            Self::Docker(docker) => docker.was_out_of_memory(id).await,
            _ => false,
        }
    }

    /// Checks that sandboxes can be created now. Returns the reason if they cannot.
    pub async fn check(&self) -> Result<(), String> {
        match self {
            Self::Docker(docker) => docker.check().await,
            Self::Process(processes) => processes.as_native().map_or(Ok(()), Native::check),
            #[cfg(feature = "simulation")]
            Self::Simulated(engine) => engine.check().await,
            _ => Ok(()),
        }
    }

    /// Removes the sandboxes left by earlier incarnations of this node.
    pub async fn remove_orphans(&self) {
        // The process backend removes them when it is created.
        if let Self::Docker(docker) = self {
            docker.remove_orphans().await;
        }
    }

    /// Removes the sandboxes that another node left, up to and including this incarnation, if this
    /// node's engine holds them.
    pub async fn remove_orphans_of(&self, node: u64, incarnation: u64) {
        if let Self::Docker(docker) = self {
            docker.remove_orphans_of(node, incarnation).await;
        }
    }

    /// Returns whether there are sandboxes whose removal has failed.
    pub(crate) fn has_leftovers(&self) -> bool {
        match self {
            Self::Docker(docker) => docker.has_leftovers(),
            _ => false,
        }
    }

    /// Retries the removal of those sandboxes.
    pub(crate) async fn retry_removals(&self) {
        if let Self::Docker(docker) = self {
            docker.retry_removals().await;
        }
    }

    /// Removes all remaining sandboxes of this node, up to this incarnation.
    pub(crate) async fn remove_all(&self) {
        match self {
            Self::Docker(docker) => docker.remove_all().await,
            Self::Process(processes) => processes.remove_all().await,
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => {}
            Self::Noop => {}
            #[cfg(test)]
            Self::Fake(fake) => fake.remove_all(),
        }
    }
}
