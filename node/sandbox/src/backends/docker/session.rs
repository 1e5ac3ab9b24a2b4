//! Containers of sessions, as far as they differ from the sandboxes of jobs.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use bollard::models::{ContainerCreateBody, ContainerUpdateBody, Mount};
use quorun_warden::protocol::container::{CONTAINER_OPTION, TMP_PLACEHOLDER};

use super::Docker;
use super::volume::{Volume, WARDEN_NAME};
use super::weight::WeightScale;
use crate::types::{ContainerKey, ContainerSize};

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
/// proxy and to linked sessions. It keeps them from all programs.
const NETWORK_CAPABILITIES: [&str; 2] = ["NET_ADMIN", "NET_RAW"];

/// Returns the limits of the container: bytes of memory, and processes.
fn limits(size: ContainerSize) -> (Option<i64>, Option<i64>) {
    let size = size.with_warden();
    (
        i64::try_from(size.memory_kb << 10).ok(),
        Some(size.processes.into()),
    )
}

/// Turns the configuration of a sandbox with a network into that of a session's container.
pub(super) fn configure(
    container: &mut ContainerCreateBody,
    key: ContainerKey,
    scale: WeightScale,
    is_gvisor: bool,
) {
    let size = key.size;
    if is_gvisor {
        container.working_dir = Some(TMP_PLACEHOLDER.to_owned());
    }
    container.cmd = Some(vec![CONTAINER_OPTION.to_owned(), "/".to_owned()]);
    let host = container.host_config.get_or_insert_default();
    (host.memory, host.pids_limit) = limits(size);
    host.memory_swap = host.memory;
    // An engine that cannot limit processors has none.
    host.nano_cpus = host
        .nano_cpus
        .and(Some(i64::from(size.millicpus) * 1_000_000));
    host.cpu_shares = Some(scale.shares(size.millicpus).into());
    host.readonly_rootfs = Some(false);
    host.cap_add = Some(CAPABILITIES.map(str::to_owned).into());
    if !is_gvisor {
        let capabilities = host.cap_add.get_or_insert_default();
        capabilities.extend(NETWORK_CAPABILITIES.map(str::to_owned));
    }
    // Sockets have the kernel's usual buffers, because the warden measures what they hold.
    host.sysctls = None;
    host.mounts = Some(vec![Volume::Containers.mount(true)]);
    host.tmpfs = Some(HashMap::from([(
        "/dev/shm".to_owned(),
        format!(
            "rw,exec,nosuid,nodev,mode=1777,size={}k",
            size.memory_kb / 2
        ),
    )]));

    if !is_gvisor {
        hide_entrypoint(container);
        if key.allows_set_id {
            allow_set_id(container);
        }
    }
}

/// Lets set-ID programs and file capabilities take effect. The warden then needs `SYS_ADMIN` to install
/// its filters, and gives it up before it is ready.
fn allow_set_id(container: &mut ContainerCreateBody) {
    let host = container.host_config.get_or_insert_default();
    let options = host.security_opt.get_or_insert_default();
    options.retain(|option| !option.starts_with("no-new-privileges"));
    let capabilities = host.cap_add.get_or_insert_default();
    capabilities.extend(["SETFCAP", "SYS_ADMIN"].map(str::to_owned));
}

/// Makes sure that only the warden starts with the container's capabilities. With links and volumes, an
/// image can put a program of its own at any path that it knows.
fn hide_entrypoint(container: &mut ContainerCreateBody) {
    let host = container.host_config.get_or_insert_default();
    let directory = format!("/dev/.quorun-{:016x}", RandomState::new().hash_one(()));
    container.entrypoint = Some(vec![format!("{directory}/{WARDEN_NAME}")]);
    host.mounts.get_or_insert_default().push(Mount {
        target: Some(directory),
        ..Volume::Containers.mount(true)
    });
}

impl Docker {
    pub(super) async fn resize(&self, id: &str, size: ContainerSize) -> Result<(), String> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_capability_comes_with_an_unknown_entrypoint() {
        let start = |allows_set_id, is_gvisor| {
            let size = ContainerSize {
                memory_kb: 1024,
                processes: 1,
                millicpus: 1000,
            };
            let mut container = ContainerCreateBody::default();
            configure(
                &mut container,
                ContainerKey {
                    size,
                    allows_set_id,
                },
                WeightScale::default(),
                is_gvisor,
            );
            let capabilities = container.host_config.unwrap().cap_add.unwrap();
            (
                capabilities.contains(&"SYS_ADMIN".to_owned()),
                container.entrypoint,
            )
        };
        assert!(matches!(start(false, false), (false, Some(_))));
        assert_eq!(start(true, true), (false, None));
        assert!(start(true, false).0);
        assert_ne!(start(true, false), start(true, false));
    }
}
