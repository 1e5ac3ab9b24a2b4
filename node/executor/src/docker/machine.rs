//! Containers of sessions, as far as they differ from the sandboxes of jobs.

use std::collections::HashMap;

use bollard::models::{ContainerCreateBody, ContainerUpdateBody};
use quorun_warden::protocol::machine::{MACHINE_OPTION, TMP_PLACEHOLDER};

use super::Docker;
use super::volume::Volume;
use crate::backend_types::MachineSize;

/// Capabilities that package managers and servers need as root. The last two are for the warden, which
/// keeps them from all programs.
const CAPABILITIES: [&str; 11] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "NET_BIND_SERVICE",
    "SETGID",
    "SETUID",
    "SYS_CHROOT",
    "SETPCAP",
    "SYS_PTRACE",
];

/// Capabilities with which the warden gives the container's own network namespace a route to the node's
/// proxy. It keeps them from all programs.
const NETWORK_CAPABILITIES: [&str; 2] = ["NET_ADMIN", "NET_RAW"];

/// Number of processors from which the weight of a machine no longer grows. It stays below the node's.
const MOST_WEIGHT: u32 = 4;

/// Returns the limits of the container: bytes of memory, and processes.
fn limits(size: MachineSize) -> (Option<i64>, Option<i64>) {
    let size = size.with_warden();
    (
        i64::try_from(size.memory_kb << 10).ok(),
        Some(size.processes.into()),
    )
}

/// Turns the configuration of a sandbox with a network into that of a machine.
pub(super) fn configure(container: &mut ContainerCreateBody, size: MachineSize, is_gvisor: bool) {
    if is_gvisor {
        container.working_dir = Some(TMP_PLACEHOLDER.to_owned());
    }
    container.cmd = Some(vec![MACHINE_OPTION.to_owned(), "/".to_owned()]);
    let host = container.host_config.get_or_insert_default();
    (host.memory, host.pids_limit) = limits(size);
    host.memory_swap = host.memory;
    // An engine that cannot limit processors has none.
    host.nano_cpus = host
        .nano_cpus
        .and(Some(i64::from(size.millicpus) * 1_000_000));
    let weight = i64::from(size.millicpus.div_ceil(1000).min(MOST_WEIGHT));
    host.cpu_shares = host.cpu_shares.map(|shares| shares * weight);
    host.readonly_rootfs = Some(false);
    host.cap_add = Some(CAPABILITIES.map(str::to_owned).into());
    if !is_gvisor {
        let capabilities = host.cap_add.get_or_insert_default();
        capabilities.extend(NETWORK_CAPABILITIES.map(str::to_owned));
    }
    // Sockets have the kernel's usual buffers, because the warden measures what they hold.
    host.sysctls = None;
    host.mounts = Some(vec![Volume::Machines.mount(true)]);
    host.tmpfs = Some(HashMap::from([(
        "/dev/shm".to_owned(),
        format!(
            "rw,exec,nosuid,nodev,mode=1777,size={}k",
            size.memory_kb / 2
        ),
    )]));
}

impl Docker {
    pub(crate) async fn resize(&self, id: &str, size: MachineSize) -> Result<(), String> {
        let (memory, pids_limit) = limits(size);
        let update = ContainerUpdateBody {
            memory,
            memory_swap: memory,
            pids_limit,
            ..ContainerUpdateBody::default()
        };
        self.update(id, update)
            .await
            .map_err(|error| format!("the limits of the session cannot be changed: {error}"))
    }
}
