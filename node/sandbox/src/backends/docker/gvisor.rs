//! Containers in gVisor, as far as they differ from others.
//!
//! Their limits apply to gVisor's kernel together with its programs, and reaching one ends both. So
//! the warden enforces the limits of programs, and those of the container are wider.

use std::sync::atomic::Ordering;

use bollard::models::{ContainerCreateBody, HostConfig};
use quorun_warden::protocol::CPUS_VARIABLE;

use super::Docker;

/// Memory for gVisor's kernel, in bytes. It takes 20 MiB, and 0.4 MiB for each process.
const KERNEL_BYTES: i64 = 192 << 20;
/// Threads of the host: three for each of the 1024 processes that a sandbox can have, and gVisor's own.
const HOST_THREADS: i64 = 3 * 1024 + 256;

impl Docker {
    pub(super) fn is_gvisor(&self) -> bool {
        self.gvisor.load(Ordering::Relaxed)
    }
}

/// Widens the limits of a container. A program goes on filling memory until the warden notices it.
pub(super) fn widen(host: &mut HostConfig) {
    host.memory = host
        .memory
        .map(|bytes| bytes.saturating_add(bytes / 2 + KERNEL_BYTES));
    host.memory_swap = host.memory;
    host.pids_limit = host.pids_limit.map(|tasks| HOST_THREADS.max(3 * tasks));
}

/// Tells the warden how many processors its container may use.
pub(super) fn reveal_cpus(container: &mut ContainerCreateBody) {
    let nanos = container
        .host_config
        .as_ref()
        .and_then(|host| host.nano_cpus);
    let variable = nanos.map(|nanos| format!("{CPUS_VARIABLE}={nanos}e-9"));
    container.env.get_or_insert_default().extend(variable);
}

/// Adds the remedy to an error of `runsc` that has one.
pub(super) fn explain(message: String) -> String {
    match message.contains("network enabled in root network namespace") {
        true => message + "; give runsc the argument --network=none (runtimeArgs in daemon.json)",
        false => message,
    }
}
