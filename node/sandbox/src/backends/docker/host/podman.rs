//! Differences between Docker's API and Podman's imitation of it.

use bollard::models::{
    ContainerCreateBody, SystemInfo, SystemInfoCgroupDriverEnum, SystemInfoCgroupVersionEnum,
    SystemVersion,
};

/// Returns whether the engine is Podman.
pub(super) fn is_podman(version: &SystemVersion) -> bool {
    let mut components = version.components.iter().flatten();
    components.any(|component| component.name.starts_with("Podman"))
}

/// Corrects what Podman says about itself.
pub(super) fn correct(info: &mut SystemInfo) {
    // It lists runtimes that are not installed, and ignores the one that a container asks for.
    if let Some(runtimes) = &mut info.runtimes {
        runtimes.retain(|name, _| Some(name) == info.default_runtime.as_ref());
    }
    let unified = info.cgroup_version == Some(SystemInfoCgroupVersionEnum::_2);
    if unified {
        // It looks for the files of version 1. Its runtime rejects a limit without a controller.
        info.swap_limit = None;
        info.cpu_cfs_quota = None;
        info.cpu_cfs_period = None;
    }
    let delegated = unified && info.cgroup_driver == Some(SystemInfoCgroupDriverEnum::SYSTEMD);
    if super::is_rootless(info) && !delegated {
        // It would drop all limits without a warning.
        info.memory_limit = Some(false);
    }
}

/// Changes a container's configuration so that Podman creates what Docker would.
pub(super) fn adapt(container: &mut ContainerCreateBody) {
    // A forced removal would first wait 10 s for SIGTERM to take effect.
    container.stop_timeout = Some(0);
    let host = container.host_config.get_or_insert_default();
    // Red Hat's distributions mount the host's subscription keys there.
    let security = host.security_opt.get_or_insert_default();
    // With this option, crun stacks two AppArmor profiles, between which no signal passes. The warden
    // sets the same flag for itself and its programs.
    security.retain(|option| !option.starts_with("no-new-privileges"));
    security.push("mask=/run/secrets".to_owned());
    let tmpfs = host.tmpfs.get_or_insert_default();
    if host.readonly_rootfs == Some(true) {
        // Podman would mount writable copies, in which a job could leave files for the next one.
        tmpfs.insert("/run".to_owned(), "mode=755,size=64k".to_owned());
        tmpfs.insert("/var/tmp".to_owned(), "ro,size=4k".to_owned());
    }
    for options in tmpfs.values_mut() {
        // Podman rejects `nr_inodes`, so only the memory limit bounds the number of files.
        let kept = options
            .split(',')
            .filter(|option| !option.starts_with("nr_inodes="));
        *options = kept.chain(["notmpcopyup"]).collect::<Vec<_>>().join(",");
    }
}
