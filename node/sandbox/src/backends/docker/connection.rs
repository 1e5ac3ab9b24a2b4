//! Connection to the engine, configured like that of the Docker client.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use bollard::errors::Error as DockerError;
use rustix::fs::Access;
use rustix::io::Errno;

use super::context::{self, Context};
use super::host::{self, Host};
use super::{
    Docker, INFO_TIMEOUT, StoreDirectory, causes, default_if_refused, describe, not_reached,
};
use crate::options::Labels;
use crate::types::Location;

/// Socket of the engine unless `DOCKER_HOST` or a context selects another.
const SOCKET: &str = "/var/run/docker.sock";

/// Timeout of a request to the engine, in seconds.
const TIMEOUT: u64 = 120;

/// The context that selects the engine. It is read once, because a node's sandboxes must stay on one
/// engine whatever context its user selects later.
static CONTEXT: LazyLock<Result<Option<Context>, String>> =
    LazyLock::new(|| match config_directory() {
        Some(config) if variable("DOCKER_HOST").is_none() => {
            context::find(&config, variable("DOCKER_CONTEXT"))
        }
        _ => Ok(None),
    });

/// Returns the directory with the configuration of the Docker client.
pub(super) fn config_directory() -> Option<PathBuf> {
    let named = variable("DOCKER_CONFIG").map(PathBuf::from);
    named.or_else(|| Some(std::env::home_dir()?.join(".docker")))
}

/// Names the settings that select the engine.
fn source() -> String {
    match &*CONTEXT {
        Ok(None) => "DOCKER_HOST, DOCKER_TLS_VERIFY, DOCKER_CERT_PATH".to_owned(),
        Ok(Some(Context { name, host, .. })) => format!("the Docker context \"{name}\" ({host})"),
        Err(_) => "DOCKER_CONTEXT, DOCKER_CONFIG".to_owned(),
    }
}

fn connect_to(Context { host, tls, .. }: &Context) -> Result<bollard::Docker, DockerError> {
    let version = bollard::API_DEFAULT_VERSION;
    match tls {
        _ if !host.starts_with("tcp://") => bollard::Docker::connect_with_host(host),
        None => bollard::Docker::connect_with_http(host, TIMEOUT, version),
        Some(directory) => {
            let [key, cert, ca] =
                ["key.pem", "cert.pem", "ca.pem"].map(|name| directory.join(name));
            bollard::Docker::connect_with_ssl(host, &key, &cert, &ca, TIMEOUT, version)
        }
    }
}

/// Returns a client for the engine set by `DOCKER_HOST`, `DOCKER_TLS_VERIFY` and
/// `DOCKER_CERT_PATH`, or else by the current context. Does not send anything yet.
pub(super) fn connect() -> Result<bollard::Docker, DockerError> {
    match &*CONTEXT {
        Ok(None) => {}
        Ok(Some(context)) => return connect_to(context),
        Err(reason) => return Err(std::io::Error::other(reason.clone()).into()),
    }
    match variable("DOCKER_HOST") {
        // The library only checks whether `DOCKER_TLS_VERIFY` is set, whereas Docker treats an
        // empty value as unset.
        Some(host)
            if (host.starts_with("tcp://") || host.starts_with("http://"))
                && variable("DOCKER_TLS_VERIFY").is_none() =>
        {
            bollard::Docker::connect_with_http(&host, TIMEOUT, bollard::API_DEFAULT_VERSION)
        }
        Some(host) => bollard::Docker::connect_with_host(&host),
        None => bollard::Docker::connect_with_unix(SOCKET, TIMEOUT, bollard::API_DEFAULT_VERSION),
    }
}

/// The container engine that `--executor docker` uses.
#[derive(Clone, Debug)]
pub struct ContainerEngine {
    /// Name and version.
    pub title: String,
    /// A node's warnings about the engine, or the reason why it rejects the engine.
    pub support: Result<Vec<&'static str>, String>,
    /// Memory of the engine's host, in MiB.
    pub memory_mib: Option<u64>,
    /// Directory of the images and containers, if the engine is on this host.
    pub directory: Option<StoreDirectory>,
}

/// Checks the settings that select the engine. It need not be running.
pub(super) fn check_settings() -> Result<(), String> {
    match connect() {
        // Wrong settings stay wrong, but a missing socket may appear later.
        Ok(_) | Err(DockerError::SocketNotFoundError(_)) => Ok(()),
        Err(error) => Err(format!("{}: {}", source(), describe(&error))),
    }
}

impl ContainerEngine {
    /// Returns whether the engine is the one at this host's usual socket.
    #[must_use]
    pub fn is_at_usual_socket() -> bool {
        socket().is_some_and(|socket| socket == Path::new(SOCKET))
    }

    /// Removes the tags that keep images for the sessions of a cluster whose data is gone.
    ///
    /// # Errors
    /// Returns the reason if the engine does not list its images.
    pub async fn release_images(cluster: String) -> Result<(), String> {
        let docker = without_node(cluster)?;
        let released = docker.release_except(&BTreeSet::new()).await;
        released.map_err(|error| error.to_string())
    }

    /// Looks for an image on the engine.
    pub async fn locate(image: &str) -> Location {
        match without_node(String::new()) {
            Ok(docker) => docker.locate(image).await,
            Err(reason) => Location::Unknown(reason),
        }
    }

    /// Describes the engine.
    ///
    /// # Errors
    /// Returns the cause and its remedy if the engine does not answer.
    pub async fn describe() -> Result<Self, (String, String)> {
        let asked = async {
            let client = connect()?
                .with_timeout(INFO_TIMEOUT)
                .negotiate_version()
                .await?;
            let version = default_if_refused(client.version().await)?;
            let info = host::corrected(&version, default_if_refused(client.info().await)?);
            Ok(Self {
                title: host::title(&version, &info),
                support: Host::of(&version, &info).map(|host| host.warnings),
                memory_mib: info.mem_total.map(|bytes| bytes.unsigned_abs() >> 20),
                directory: socket().and(StoreDirectory::of(&info)),
            })
        };
        asked
            .await
            .map_err(|error: DockerError| (not_reached(&causes(&error)), remedy()))
    }
}

/// Returns a client that creates no containers.
fn without_node(cluster: String) -> Result<Docker, String> {
    let labels = Labels {
        cluster,
        node: 0,
        incarnation: 0,
    };
    Docker::new(&labels, 0.0, None, PathBuf::new())
}

/// Returns the path of the engine's socket, or `None` if the engine is on the network.
fn socket() -> Option<PathBuf> {
    let context = CONTEXT.as_ref().ok()?.as_ref();
    match variable("DOCKER_HOST").or_else(|| Some(context?.host.clone())) {
        Some(host) => host.strip_prefix("unix://").map(PathBuf::from),
        None => Some(SOCKET.into()),
    }
}

/// Returns what to do about an engine that does not answer.
fn remedy() -> String {
    if !matches!(*CONTEXT, Ok(None)) {
        let source = source();
        return format!(
            "Check {source}: start its engine, or select another with docker context use."
        );
    }
    let Some(socket) = socket() else {
        return "Check DOCKER_HOST, DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.".to_owned();
    };
    let access = |path: &Path| rustix::fs::access(path, Access::WRITE_OK);
    let directories = variable("XDG_RUNTIME_DIR")
        .into_iter()
        .chain(["/run".to_owned()]);
    let other = directories
        .flat_map(|directory| {
            ["docker.sock", "podman/podman.sock"].map(|name| Path::new(&directory).join(name))
        })
        .find(|path| access(path).is_ok());
    let is_installed = |name: &str| {
        let path = variable("PATH").unwrap_or_default() + ":/usr/sbin";
        std::env::split_paths(&path).any(|directory| directory.join(name).exists())
    };
    match (access(&socket), other) {
        (Ok(()), _) => "Its socket exists. Restart the engine, and read its log: journalctl -u docker -u podman",
        (_, Some(other)) => {
            return format!("Another engine has a socket: export DOCKER_HOST=unix://{}", other.display());
        }
        (Err(Errno::ACCESS), _) => "This user may not open its socket. For Docker, run sudo usermod -aG docker $USER and log in again.",
        _ if is_installed("dockerd") => "Start it: sudo systemctl enable --now docker",
        _ if is_installed("podman") => "Start Podman's API: systemctl --user enable --now podman.socket (as root, without --user)",
        _ => "Install Docker or Podman. On Debian and Ubuntu: quorun up --install-engine",
    }
    .to_owned()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
