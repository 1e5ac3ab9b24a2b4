//! Checks whether the engine and its host can enforce the limits of sandboxes.
//!
//! If the kernel lacks a controller, an engine creates containers without that limit and only
//! returns a warning. The engine is therefore checked before the first container is created, and
//! the warnings about each container are checked too.

mod podman;

use bollard::models::{ContainerCreateBody, SystemInfo, SystemVersion};

/// Properties of an engine to which sandboxes must adapt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Host {
    /// The engine rejects containers with a processor limit, so the limit must be omitted.
    pub(super) without_cpus: bool,
    /// Warnings about the limits that are not enforced.
    pub(super) warnings: Vec<&'static str>,
    /// If the engine is Podman, the runtime that it gives to all containers.
    podman_runtime: Option<String>,
}

impl Host {
    /// Checks an engine by its description of itself. Returns the reason if jobs cannot run there
    /// safely.
    pub(super) fn of(version: &SystemVersion, info: &SystemInfo) -> Result<Self, String> {
        check_version(version)?;
        let directory = info.docker_root_dir.as_deref().unwrap_or_default();
        if directory.starts_with("/var/snap/") {
            return Err(
                "Docker from the snap is not supported: its confinement keeps sandboxes from starting. Remove it with \
                 `sudo snap remove docker`, which deletes its containers and images, and run `quorun up --install-engine`"
                    .to_owned(),
            );
        }
        // Abilities that the engine does not mention are assumed to exist. The warnings about its
        // containers show if they do not.
        let lacks = |ability: Option<bool>| ability == Some(false);
        for (missing, limit, controller) in [
            (lacks(info.memory_limit), "memory", "memory"),
            (lacks(info.pids_limit), "the number of processes", "pids"),
        ] {
            if missing {
                return Err(format!(
                    "the container engine cannot limit {limit}: its kernel gives it no {controller} controller of control \
                     groups. {}",
                    remedy(controller, info)
                ));
            }
        }
        let mut host = Self {
            podman_runtime: podman::is_podman(version)
                .then(|| info.default_runtime.clone().unwrap_or_default()),
            ..Self::default()
        };
        if lacks(info.cpu_cfs_quota) || lacks(info.cpu_cfs_period) {
            host.without_cpus = true;
            host.warnings.push(
                "the container engine cannot limit processors (its kernel gives it no quota of processor time): a job may use \
                 all processors until its own time limit ends it; for a rootless engine, add cpu to Delegate= of user@.service",
            );
        }
        if host.podman_runtime.is_none() && is_older(version, [20, 10]) {
            host.warnings
                .push("this version of Docker is not supported; install 20.10 or newer");
        }
        if lacks(info.swap_limit) {
            host.warnings.push(
                "the container engine cannot limit swap: jobs beyond their memory limit may go on in the host's swap \
                 space; add swapaccount=1 to the kernel's command line, or switch swap off",
            );
        }
        Ok(host)
    }

    /// Adapts a container's finished configuration to the engine. Returns the reason if the engine
    /// would ignore its runtime.
    pub(super) fn adapt(&self, container: &mut ContainerCreateBody) -> Result<(), String> {
        let Some(runtime) = &self.podman_runtime else {
            return Ok(());
        };
        podman::adapt(container);
        match &container.host_config.get_or_insert_default().runtime {
            Some(wanted) if wanted != runtime => Err(format!(
                "Podman cannot give a container the runtime \"{wanted}\": it runs all with {runtime}"
            )),
            _ => Ok(()),
        }
    }
}

/// Returns an engine's description of itself without the claims that are known to be wrong.
pub(super) fn corrected(version: &SystemVersion, mut info: SystemInfo) -> SystemInfo {
    if podman::is_podman(version) {
        podman::correct(&mut info);
    }
    info
}

/// Returns the name and version of an engine, such as `rootless Podman 5.4.2`.
pub(super) fn title(version: &SystemVersion, info: &SystemInfo) -> String {
    let mode = if is_rootless(info) { "rootless " } else { "" };
    let name = if podman::is_podman(version) {
        "Podman"
    } else {
        "Docker"
    };
    format!("{mode}{name} {}", version.version.as_deref().unwrap_or("?"))
}

/// Returns whether an engine has an earlier version than `least`.
fn is_older(version: &SystemVersion, least: [u32; 2]) -> bool {
    let parts = version.version.iter().flat_map(|text| text.split('.'));
    let numbers: Vec<u32> = parts.map_while(|part| part.parse().ok()).collect();
    numbers
        .first_chunk::<2>()
        .is_some_and(|found| *found < least)
}

fn check_version(version: &SystemVersion) -> Result<(), String> {
    if podman::is_podman(version) && is_older(version, [5, 1]) {
        return Err(format!(
            "Podman {} cannot change the limits of a running container, which sessions need; \
             install Podman 5.1 or newer, or Docker",
            version.version.as_deref().unwrap_or_default()
        ));
    }
    Ok(())
}

fn is_rootless(info: &SystemInfo) -> bool {
    let mut options = info.security_options.iter().flatten();
    options.any(|option| option == "name=rootless")
}

fn remedy(controller: &str, info: &SystemInfo) -> &'static str {
    if is_rootless(info) {
        "A rootless engine needs cgroup version 2 and the cgroup driver systemd: install dbus-user-session, start the \
         engine with systemctl --user, and give user@.service Delegate=cpu cpuset memory pids"
    } else if controller == "memory" {
        "On Raspberry Pi OS add cgroup_enable=memory to the line in /boot/firmware/cmdline.txt and boot again; elsewhere \
         take cgroup_disable=memory off the kernel's command line"
    } else {
        "Boot a kernel with CONFIG_CGROUP_PIDS, and without cgroup_disable=pids on its command line"
    }
}

/// Returns the warning that the engine created a container without its limit on memory or
/// processes.
pub(super) fn discarded(warnings: &[String]) -> Option<&str> {
    let says = |warning: &&String| {
        let warning = warning.to_ascii_lowercase();
        warning.contains("discarded")
            && (warning.contains("memory limit") || warning.contains("pids limit"))
    };
    warnings.iter().find(says).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn docker_from_the_snap_is_refused() {
        let of = |directory: &str| {
            let info = SystemInfo {
                docker_root_dir: Some(directory.to_owned()),
                ..SystemInfo::default()
            };
            Host::of(&SystemVersion::default(), &info)
        };
        let reason = of("/var/snap/docker/common/var-lib-docker").unwrap_err();
        assert!(reason.contains("snap remove docker"), "{reason}");
        assert!(of("/var/lib/docker").is_ok());
    }

    fn info() -> SystemInfo {
        SystemInfo {
            memory_limit: Some(true),
            pids_limit: Some(true),
            swap_limit: Some(true),
            cpu_cfs_period: Some(true),
            cpu_cfs_quota: Some(true),
            ..SystemInfo::default()
        }
    }

    fn host(info: &SystemInfo) -> Result<Host, String> {
        Host::of(&SystemVersion::default(), info)
    }

    #[test]
    fn engine_with_all_controllers_is_suitable() {
        assert_eq!(host(&info()), Ok(Host::default()));
        assert_eq!(host(&SystemInfo::default()), Ok(Host::default()));
    }

    #[test]
    fn engine_without_required_limits_is_rejected() {
        let mut memory = info();
        memory.memory_limit = Some(false);
        let reason = host(&memory).unwrap_err();
        assert!(reason.contains("cgroup_enable=memory"), "{reason}");
        let mut pids = info();
        pids.pids_limit = Some(false);
        let reason = host(&pids).unwrap_err();
        assert!(reason.contains("pids controller"), "{reason}");
    }

    #[test]
    fn optional_limits_may_be_missing() {
        let mut cpu = info();
        cpu.cpu_cfs_quota = Some(false);
        let fit = host(&cpu).unwrap();
        assert!(fit.without_cpus && fit.warnings.len() == 1);
        let mut swap = info();
        swap.swap_limit = Some(false);
        let fit = host(&swap).unwrap();
        assert!(!fit.without_cpus && fit.warnings.len() == 1);
    }

    fn rootless_podman(version: &str, cgroups: &str, driver: &str) -> Result<Host, String> {
        let components = json!([{"Name": "Podman Engine", "Version": version}]);
        let version = from_value(json!({"Version": version, "Components": components})).unwrap();
        let info = json!({
            "CgroupVersion": cgroups, "CgroupDriver": driver, "SecurityOptions": ["name=rootless"],
            "MemoryLimit": true, "SwapLimit": false, "CpuCfsQuota": false,
            "DefaultRuntime": "crun", "Runtimes": {"crun": {}, "runsc": {}},
        });
        let info = corrected(&version, from_value(info).unwrap());
        assert!(info.runtimes.as_ref().unwrap().keys().eq(["crun"]));
        Host::of(&version, &info)
    }

    #[test]
    fn podman_must_enforce_limits() {
        let host = rootless_podman("5.1.0", "2", "systemd").unwrap();
        assert!(!host.without_cpus && host.warnings.is_empty());
        for (version, cgroups, driver, remedy) in [
            ("4.9.3", "2", "systemd", "5.1 or newer"),
            ("5.4.2", "1", "systemd", "cgroup version 2"),
            ("5.4.2", "2", "cgroupfs", "driver systemd"),
        ] {
            let reason = rootless_podman(version, cgroups, driver).unwrap_err();
            assert!(reason.contains(remedy), "{reason}");
        }
    }

    #[test]
    fn podman_is_never_asked_for_another_runtime() {
        let host = rootless_podman("5.4.2", "2", "systemd").unwrap();
        let with = |name: &str| {
            from_value::<ContainerCreateBody>(json!({"HostConfig": {"Runtime": name}})).unwrap()
        };
        host.adapt(&mut with("crun")).unwrap();
        host.adapt(&mut with("runsc")).unwrap_err();
        Host::default().adapt(&mut with("runsc")).unwrap();
    }

    #[test]
    fn warnings_reveal_discarded_limits() {
        let swap = "Your kernel does not support swap limit capabilities or the cgroup is not mounted. Memory limited without swap.".to_owned();
        let memory = "Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded.".to_owned();
        let shares = "Your kernel does not support CPU shares or the cgroup is not mounted. Shares discarded.".to_owned();
        let pids = "Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded.".to_owned();
        assert_eq!(discarded(&[swap.clone(), shares]), None);
        assert_eq!(discarded(&[swap, memory.clone()]), Some(&*memory));
        assert_eq!(discarded(std::slice::from_ref(&pids)), Some(&*pids));
    }
}
