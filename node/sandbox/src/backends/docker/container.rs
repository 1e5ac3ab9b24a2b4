//! Configuration of the containers, which sets the permissions and limits of a sandbox.

use std::collections::HashMap;
use std::sync::PoisonError;

use bollard::models::{
    ContainerCreateBody, ContainerUpdateBody, HealthConfig, HostConfig, HostConfigLogConfig,
    RestartPolicy, RestartPolicyNameEnum,
};
use quorun_warden::protocol::network::{NETWORK_OPTION, SOCKET_SETTINGS};
use quorun_warden::protocol::{self};

use super::volume::{Volume, WARDEN_NAME};
use super::{Docker, LABEL_CLUSTER, LABEL_INCARNATION, LABEL_NODE, WARDEN_DIRECTORY, describe};
use crate::directories;
use crate::types::SandboxKey;

/// Memory of a sandbox in addition to its jobs' limit, for the warden and the frames that it
/// buffers.
const WARDEN_MEMORY_KB: u64 = 4 << 10;

/// Limit on the processes and threads in a sandbox, independent of its jobs' limits. It is the
/// effective limit on kernels that do not enforce one per user.
const PIDS: i64 = 1024;

/// Sandbox memory per inode, in KiB. A file system of a sandbox holds one file for each such amount
/// of memory, and at least [`LEAST_INODES`]. The kernel needs about 1 KiB of that memory for each
/// file, even for an empty one.
const KB_PER_INODE: u64 = 16;
const LEAST_INODES: u64 = 1024;

/// CPU weight of a sandbox when processors are scarce; the node's own processes have 1024. With
/// cgroup version 2 the engine converts it to 5 or 21, depending on its version, where the default
/// is 100.
const CPU_SHARES: i64 = 128;

/// Memory for the connections of programs with a network, in KiB: what the warden buffers of them.
const CONNECTIONS_MEMORY_KB: u64 = 8 << 10;

impl Docker {
    /// Returns the container configuration, which sets the sandbox's permissions. It denies
    /// everything that can be denied. The comments give the reasons for what it allows.
    pub(super) fn container(&self, key: &SandboxKey) -> ContainerCreateBody {
        let mut memory_kb = key.memory_kb + WARDEN_MEMORY_KB;
        if key.memory_kb >= protocol::TEMPLATE_LEAST_KB {
            memory_kb += protocol::TEMPLATE_MEMORY_KB;
        }
        if key.network {
            memory_kb += CONNECTIONS_MEMORY_KB;
        }
        let memory = i64::try_from(memory_kb.saturating_mul(1024)).unwrap_or(i64::MAX);
        // The box must allow execution, because compiled programs are started from it.
        let inodes = (key.memory_kb / KB_PER_INODE).max(LEAST_INODES);
        let tmpfs =
            |bytes: u64| format!("rw,exec,nosuid,nodev,mode=1777,size={bytes},nr_inodes={inodes}");
        let shm = format!(
            "rw,noexec,nosuid,nodev,mode=1777,size={},nr_inodes={LEAST_INODES}",
            directories::shm_bytes(key.memory_kb)
        );
        let cpus = {
            let host = self.host.lock().unwrap_or_else(PoisonError::into_inner);
            (self.cpus > 0.0 && !host.without_cpus).then_some((self.cpus * 1e9) as i64)
        };
        let host = HostConfig {
            network_mode: Some("none".into()),
            ipc_mode: Some("none".into()),
            readonly_rootfs: Some(true),
            privileged: Some(false),
            cap_drop: Some(vec!["ALL".into()]),
            // The warden needs these to switch to a job's user and to kill that user's processes.
            cap_add: Some(vec!["SETUID".into(), "SETGID".into(), "KILL".into()]),
            // Hides the host's DNS settings from jobs.
            dns: Some(vec!["127.0.0.1".into()]),
            dns_search: Some(vec![".".into()]),
            security_opt: Some(vec!["no-new-privileges:true".into()]),
            memory: Some(memory),
            memory_swap: Some(memory),
            pids_limit: Some(PIDS),
            sysctls: Some(
                SOCKET_SETTINGS
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            ),
            nano_cpus: cpus,
            cpu_shares: Some(CPU_SHARES),
            tmpfs: Some(HashMap::from([
                ("/box".into(), tmpfs(directories::box_bytes(key.memory_kb))),
                ("/tmp".into(), tmpfs(directories::tmp_bytes(key.memory_kb))),
                // The C library keeps named semaphores and shared memory as files here. Python's
                // process pools need them.
                ("/dev/shm".into(), shm),
            ])),
            mounts: Some(vec![Volume::Jobs.mount(true)]),
            log_config: Some(HostConfigLogConfig {
                typ: Some("none".into()),
                config: None,
            }),
            init: Some(false),
            runtime: self.runtime.clone(),
            restart_policy: Some(RestartPolicy {
                name: Some(RestartPolicyNameEnum::NO),
                maximum_retry_count: None,
            }),
            // A sandbox ends when its stdin is closed, which also happens when the node ends. The
            // engine then removes the container by itself.
            auto_remove: Some(true),
            ..HostConfig::default()
        };
        ContainerCreateBody {
            image: Some(key.image.clone()),
            entrypoint: Some(vec![format!("{WARDEN_DIRECTORY}/{WARDEN_NAME}")]),
            cmd: Some(
                key.network
                    .then(|| NETWORK_OPTION.to_owned())
                    .into_iter()
                    .collect(),
            ),
            user: Some("0:0".into()),
            working_dir: Some("/".into()),
            hostname: Some("sandbox".into()),
            network_disabled: Some(true),
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            open_stdin: Some(true),
            stdin_once: Some(true),
            tty: Some(false),
            // The image's own health check would repeatedly start a process next to the jobs.
            healthcheck: Some(HealthConfig {
                test: Some(vec!["NONE".into()]),
                ..HealthConfig::default()
            }),
            labels: Some(self.container_labels()),
            host_config: Some(host),
            ..ContainerCreateBody::default()
        }
    }

    /// Restricts a container to a list of cores.
    pub(super) async fn pin(&self, id: &str, cores: &str) -> Result<(), String> {
        let update = ContainerUpdateBody {
            cpuset_cpus: Some(cores.to_owned()),
            ..ContainerUpdateBody::default()
        };
        self.update(id, update)
            .await
            .map_err(|error| format!("--cores: a sandbox cannot be given {cores}: {error}"))
    }

    pub(super) async fn update(&self, id: &str, update: ContainerUpdateBody) -> Result<(), String> {
        let updated = async { self.client().await?.update_container(id, update).await };
        updated.await.map_err(|error| describe(&error))
    }

    pub(super) fn container_labels(&self) -> HashMap<String, String> {
        HashMap::from([
            (LABEL_CLUSTER.into(), self.labels.cluster.clone()),
            (LABEL_NODE.into(), self.labels.node.to_string()),
            (
                LABEL_INCARNATION.into(),
                self.labels.incarnation.to_string(),
            ),
        ])
    }
}
