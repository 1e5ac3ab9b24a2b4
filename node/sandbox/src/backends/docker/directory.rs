//! The directory in which an engine on this host keeps images and containers.

use std::path::PathBuf;

use bollard::models::SystemInfo;

/// Socket of the system's containerd. One that Docker starts itself has another, and keeps its data in
/// Docker's directory.
const SYSTEM_SOCKET: &str = "/run/containerd/containerd.sock";

/// Place of an engine's images and containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreDirectory {
    /// The engine's own data directory.
    Engine(PathBuf),
    /// The `root` of the system's containerd, which the engine does not tell.
    Containerd,
}

impl StoreDirectory {
    pub(super) fn of(info: &SystemInfo) -> Option<Self> {
        let mut status = info.driver_status.iter().flatten().flatten();
        let has_containerd_store = status.any(|word| word.starts_with("io.containerd.snapshotter"));
        let socket = info
            .containerd
            .as_ref()
            .and_then(|containerd| containerd.address.as_ref());
        if has_containerd_store && socket.is_none_or(|socket| socket.ends_with(SYSTEM_SOCKET)) {
            return Some(Self::Containerd);
        }
        Some(Self::Engine(info.docker_root_dir.as_ref()?.into()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn directory_depends_on_store_and_containerd() {
        let of = |status: [&str; 2], socket: &str| {
            let containerd = json!({ "Address": socket });
            let info = json!({ "DockerRootDir": "/d", "DriverStatus": [status], "Containerd": containerd });
            StoreDirectory::of(&serde_json::from_value(info).unwrap()).unwrap()
        };
        let store = ["driver-type", "io.containerd.snapshotter.v1"];
        let of_engine = StoreDirectory::Engine("/d".into());
        assert_eq!(of(store, SYSTEM_SOCKET), StoreDirectory::Containerd);
        assert_eq!(
            of(store, "/var/run/docker/containerd/containerd.sock"),
            of_engine
        );
        assert_eq!(
            of(["Backing Filesystem", "extfs"], SYSTEM_SOCKET),
            of_engine
        );
    }
}
