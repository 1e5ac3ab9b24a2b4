//! Sockets through which wardens reach the node directly. Each frame that goes through the engine's
//! streams costs processor time in the engine and in the container's shim.
//!
//! The socket of a sandbox lies in a directory that the node shares with the sandbox, if there is one.
//! In the sandbox only root can reach that directory, and jobs are never root. The node removes the socket as soon as
//! the warden has connected and has proven itself with a token.
//!
//! Whether the warden can reach the socket is not known in advance: the engine may run on another
//! host, or the sandbox in a virtual machine. A warden that fails uses the engine's streams.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, Mount, MountType};
use quorun_warden::protocol::{SOCKET_VARIABLE, handover};
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};

use super::volume::{PRIVATE_MOUNT_POINT, Volume};
use super::{Docker, WARDEN_DIRECTORY};

/// Mount point of the shared volume in a node's container.
const NODE_DIRECTORY: &str = "/run/quorun";

/// Mount point of the same volume in a sandbox.
const SANDBOX_DIRECTORY: &str = "/.quorun-node";

/// Length of a token in characters.
const TOKEN: usize = 32;

/// Time in which a connection must begin with the token.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Directory that the node shares with its sandboxes.
#[derive(Clone, Debug)]
pub(super) struct SharedDirectory {
    /// Path of the directory for the node.
    path: PathBuf,
    /// Path of the directory in a sandbox.
    sandbox_path: String,
    /// Mount that a sandbox needs for it, in addition to the warden's.
    mount: Option<(MountType, String)>,
}

impl SharedDirectory {
    /// Returns the volume of a node's container, or a directory in the warden's volume if the node runs
    /// on the engine's host and may write there, or else a directory in the node's data.
    pub(super) async fn find(client: &bollard::Docker, data: &Path) -> Option<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        if let Some(volume) = volume_at(&mounts, NODE_DIRECTORY) {
            return Some(Self {
                path: PathBuf::from(NODE_DIRECTORY),
                sandbox_path: SANDBOX_DIRECTORY.to_owned(),
                mount: Some((MountType::VOLUME, volume.to_owned())),
            });
        }
        let volume = client.inspect_volume(&Volume::Jobs.name()).await.ok()?;
        let path = Path::new(&volume.mountpoint);
        if path.is_dir() {
            return Some(Self {
                path: path.join("node"),
                sandbox_path: format!("{WARDEN_DIRECTORY}/node"),
                mount: None,
            });
        }
        let path = std::path::absolute(data.join("sockets/open")).ok()?;
        Some(Self {
            mount: Some((MountType::BIND, path.to_str()?.to_owned())),
            sandbox_path: format!("{WARDEN_DIRECTORY}/{PRIVATE_MOUNT_POINT}"),
            path,
        })
    }

    /// Returns whether it is in the node's data, which the engine may not be able to mount.
    pub(super) fn is_in_data(&self) -> bool {
        matches!(self.mount, Some((MountType::BIND, _)))
    }

    /// Tells the operator why the directory has no socket.
    fn warn_once(&self, error: &io::Error) {
        static WARNING: Once = Once::new();
        WARNING.call_once(|| {
            let path = self.path.display();
            tracing::warn!(%path, "no socket for a sandbox, so its jobs are slower: {error}");
        });
    }
}

/// Returns the name of the engine's volume that is mounted at `target`, according to the content of
/// `/proc/self/mountinfo`.
fn volume_at<'a>(mounts: &'a str, target: &str) -> Option<&'a str> {
    mounts.lines().find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let source = fields.next()?;
        let name = source.strip_suffix("/_data")?.rsplit_once("/volumes/")?.1;
        (fields.next()? == target).then_some(name)
    })
}

/// Socket on which the node waits for one warden. It is removed when this value is dropped.
#[derive(Debug)]
pub(super) struct WardenSocket {
    listener: UnixListener,
    path: PathBuf,
    sandbox_path: String,
    token: String,
}

impl WardenSocket {
    /// Creates a socket with this name, which must be short: a path of a socket has 107 bytes at most.
    pub(super) fn bind(directory: &SharedDirectory, name: &str) -> io::Result<Self> {
        let SharedDirectory { path, .. } = directory;
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        // A warden has no special rights to the files of another user. The parent directories, here and
        // in the sandbox, keep others out then.
        let (directory_mode, socket_mode) = match directory.is_in_data() {
            true => (0o711, 0o666),
            false => (0o700, 0o600),
        };
        fs::set_permissions(path, Permissions::from_mode(directory_mode))?;
        let mut random = [0; TOKEN / 2];
        fs::File::open("/dev/urandom")?.read_exact(&mut random)?;
        let path = path.join(name);
        let socket = Self {
            listener: UnixListener::bind(&path)?,
            path,
            sandbox_path: format!("{}/{name}", directory.sandbox_path),
            token: format!("{:032x}", u128::from_ne_bytes(random)),
        };
        fs::set_permissions(&socket.path, Permissions::from_mode(socket_mode))?;
        Ok(socket)
    }

    /// Returns the environment variable that tells the warden about the socket.
    pub(super) fn variable(&self) -> String {
        format!("{SOCKET_VARIABLE}={} {}", self.token, self.sandbox_path)
    }

    /// Connects with the first caller that begins with the token.
    pub(super) async fn accept(self) -> io::Result<UnixStream> {
        loop {
            let (mut caller, _) = self.listener.accept().await?;
            let mut token = [0; TOKEN];
            let read = caller.read_exact(&mut token);
            match tokio::time::timeout(TOKEN_TIMEOUT, read).await {
                Ok(Ok(_)) if token == self.token.as_bytes() => {
                    // The warden's end blocks, like the streams that it replaces.
                    let (node_end, wardens) = std::os::unix::net::UnixStream::pair()?;
                    handover::send(&caller, &wardens)?;
                    node_end.set_nonblocking(true)?;
                    return UnixStream::from_std(node_end);
                }
                _ => tracing::warn!(path = %self.path.display(), "a connection without the token"),
            }
        }
    }
}

impl Drop for WardenSocket {
    fn drop(&mut self) {
        // An error leaves an empty file that nobody uses.
        let _ = fs::remove_file(&self.path);
    }
}

impl Docker {
    /// Creates a socket with this name, and adds to the container what its warden needs to connect.
    /// Returns `None` if the node shares no directory with its sandboxes.
    pub(super) async fn bind_socket(
        &self,
        client: &bollard::Docker,
        name: &str,
        container: &mut ContainerCreateBody,
    ) -> Option<WardenSocket> {
        let found = self
            .shared_directory
            .get_or_init(|| SharedDirectory::find(client, &self.data_dir));
        let directory = found.await.as_ref()?;
        let socket = WardenSocket::bind(directory, name)
            .inspect_err(|error| directory.warn_once(error))
            .ok()?;
        container
            .env
            .get_or_insert_default()
            .push(socket.variable());
        if let Some((kind, source)) = &directory.mount {
            let host = container.host_config.get_or_insert_default();
            host.mounts.get_or_insert_default().push(Mount {
                target: Some(directory.sandbox_path.clone()),
                source: Some(source.clone()),
                typ: Some(*kind),
                read_only: Some(true),
                ..Mount::default()
            });
        }
        Some(socket)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    const MOUNTS: &str = "\
21 1 0:20 / / rw,relatime - overlay overlay rw
35 21 8:1 /var/lib/docker/volumes/judge_data1/_data /data rw - ext4 /dev/sda1 rw
36 21 8:1 /var/lib/docker/volumes/judge_node/_data /run/quorun rw - ext4 /dev/sda1 rw
37 21 8:1 /srv/folder /etc/quorun ro - ext4 /dev/sda1 rw
";

    #[test]
    fn volume_is_found_by_its_mount_point() {
        assert_eq!(volume_at(MOUNTS, "/run/quorun"), Some("judge_node"));
        assert_eq!(volume_at(MOUNTS, "/data"), Some("judge_data1"));
        assert_eq!(volume_at(MOUNTS, "/etc/quorun"), None);
        assert_eq!(volume_at(MOUNTS, "/run"), None);
    }

    #[tokio::test]
    async fn only_connection_with_token_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let shared = SharedDirectory {
            path: directory.path().join("node"),
            sandbox_path: "/shared".into(),
            mount: None,
        };
        let socket = WardenSocket::bind(&shared, "sandbox").unwrap();
        let path = shared.path.join("sandbox");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&shared.path), mode(&path)), (0o700, 0o600));
        let variable = socket.variable();
        let (token, rest) = variable.split_once(' ').unwrap();
        let token = token.strip_prefix("QUORUN_SOCKET=").unwrap().to_owned();
        assert_eq!((token.len(), rest), (TOKEN, "/shared/sandbox"));

        let accepted = tokio::spawn(socket.accept());
        let mut closes = UnixStream::connect(&path).await.unwrap();
        closes.write_all(&token.as_bytes()[1..]).await.unwrap();
        drop(closes);
        let mut guesses = UnixStream::connect(&path).await.unwrap();
        guesses.write_all(&[b'0'; TOKEN]).await.unwrap();
        assert_eq!(guesses.read(&mut [0]).await.unwrap(), 0, "hung up");
        let mut warden = UnixStream::connect(&path).await.unwrap();
        warden.write_all(token.as_bytes()).await.unwrap();
        let mut stream = accepted.await.unwrap().unwrap();
        warden.readable().await.unwrap();
        let mut connection = fs::File::from(handover::receive(&warden).unwrap());
        io::Write::write_all(&mut connection, b"!").unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'!');
        assert!(!path.exists(), "removed after the connect");
    }
}
