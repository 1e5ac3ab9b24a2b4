//! Sandboxes in containers: the client of the container engine.
//!
//! Creating containers is kept off a job's path. Starting a container takes half a second, whereas
//! sending a frame to a running one takes a third of a millisecond.

mod builds;
mod connection;
mod container;
mod context;
mod credentials;
mod directory;
mod gvisor;
mod host;
mod images;
mod interface;
mod layers;
mod removal;
mod session;
mod sizes;
mod socket;
mod volume;
mod weight;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::errors::Error as DockerError;
use bollard::models::SystemInfoCgroupVersionEnum;
use bollard::query_parameters::{
    AttachContainerOptionsBuilder, CreateContainerOptionsBuilder, InspectContainerOptions,
    StartContainerOptions, WaitContainerOptions,
};
use futures::StreamExt;
use quorun_metrics::Pace;
use quorun_warden::protocol::{CONFINED_OPTION, Ready};
use tokio_util::io::StreamReader;

use self::builds::ContentIds;
pub use self::connection::ContainerEngine;
use self::connection::connect;
pub use self::directory::StoreDirectory;
use self::host::Host;
pub(super) use self::interface::DRIVER;
use self::socket::{SharedDirectory, WardenSocket};
use self::volume::Volume;
use self::weight::WeightScale;
use crate::options::{Labels, Options};
use crate::own_images::is_layer;
use crate::types::{ContainerKey, CreateError, SandboxHandle, SandboxKey};
use crate::warden_client::Link;

/// Timeout of a ping to the engine.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause between the pings beside a slow request.
const PING_PAUSE: Duration = Duration::from_secs(1);

/// Timeout of a question to an engine that answers pings: for its version and settings, or about an image.
const INFO_TIMEOUT: Duration = Duration::from_secs(30);

/// Time until the warden of a started container must be ready. Engines are slow when many
/// containers start at once.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the beginning of a warden's log that explains a failed start, in bytes.
const KEPT_LOG: usize = 1024;

/// Mount point of the warden's volume in a container.
const WARDEN_DIRECTORY: &str = "/.quorun";

/// First version of the engine's API that accepts runtimes which it does not list, by the name of
/// their program.
const UNLISTED_RUNTIMES: (usize, usize) = (1, 42);

const LABEL_CLUSTER: &str = "quorun.cluster";
const LABEL_NODE: &str = "quorun.node";
const LABEL_INCARNATION: &str = "quorun.incarnation";

/// Client of the container engine for one node.
#[derive(Debug)]
pub(crate) struct Docker {
    labels: Labels,
    cpus: f64,
    runtime: Option<String>,
    /// True if the configured runtime, or else the default one of the engine, is gVisor.
    gvisor: AtomicBool,
    /// The connected engine has been found suitable for sandboxes.
    is_suitable: AtomicBool,
    /// Limits that the engine does not support, according to its latest answer.
    host: Mutex<Host>,
    weight_scale: Mutex<WeightScale>,
    /// The connection. It is dropped when the engine stops answering, so that the next one
    /// negotiates the API version again.
    client: Mutex<Option<bollard::Docker>>,
    /// For each [`Volume`], whether it holds the warden.
    filled: tokio::sync::Mutex<[bool; 2]>,
    /// Directory for the sockets of the sandboxes, if there is one.
    shared_directory: tokio::sync::OnceCell<Option<SharedDirectory>>,
    /// Whether the engine can mount that directory, once a sandbox has been created.
    is_directory_usable: OnceLock<bool>,
    data_dir: PathBuf,
    /// Names or ids of unused containers whose removal the engine has not confirmed.
    leftovers: Mutex<BTreeSet<String>>,
    content_ids: ContentIds,
    /// Random part of every container's name, different for each start of a node.
    tag: u64,
    next: AtomicU64,
    /// Pace of the requests that create and start containers.
    pub(crate) creations: Pace,
}

impl Docker {
    /// Checks the settings. The engine does not have to be running yet.
    pub(super) fn new(
        labels: &Labels,
        cpus: f64,
        runtime: Option<String>,
        data_dir: PathBuf,
    ) -> Result<Self, String> {
        connection::check_settings()?;
        Ok(Self {
            labels: labels.clone(),
            cpus,
            gvisor: runtime.as_deref().is_some_and(Options::is_gvisor).into(),
            runtime,
            is_suitable: AtomicBool::new(false),
            host: Mutex::default(),
            weight_scale: Mutex::default(),
            client: Mutex::new(None),
            filled: tokio::sync::Mutex::default(),
            shared_directory: tokio::sync::OnceCell::new(),
            is_directory_usable: OnceLock::new(),
            data_dir,
            leftovers: Mutex::default(),
            content_ids: ContentIds::default(),
            tag: RandomState::new().build_hasher().finish(),
            next: AtomicU64::new(1),
            creations: Pace::default(),
        })
    }

    async fn ping(&self) -> Result<(), DockerError> {
        match self.current().map_or_else(connect, Ok)?.ping().await {
            // Until the version is negotiated, an older engine refuses ours. That is an answer too.
            Ok(_)
            | Err(DockerError::DockerResponseServerError {
                status_code: 400, ..
            }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Waits for an answer. A busy engine gets more time than one that does not even answer pings.
    async fn ask<T>(&self, request: impl Future<Output = T>) -> Result<T, String> {
        let silence = Box::pin(async {
            tokio::time::sleep(PING_PAUSE).await;
            while tokio::time::timeout(PING_TIMEOUT, self.ping())
                .await
                .is_ok()
            {
                tokio::time::sleep(PING_PAUSE).await;
            }
        });
        let waited = tokio::select! {
            biased;
            answer = request => return Ok(answer),
            () = silence => PING_TIMEOUT,
            () = tokio::time::sleep(INFO_TIMEOUT) => INFO_TIMEOUT,
        };
        Err(not_reached(&format!("no answer within {waited:?}")))
    }

    /// Checks that the engine answers and, once per connection, that it is suitable for sandboxes.
    pub(super) async fn check(&self) -> Result<(), String> {
        // Only the ping is quick: Podman asks the package manager before it tells its version.
        let supported = async { self.check_support(&self.client().await?).await };
        let asked = match tokio::time::timeout(PING_TIMEOUT, self.ping()).await {
            Ok(Ok(())) if self.is_suitable.load(Ordering::Relaxed) => return Ok(()),
            Ok(Ok(())) => tokio::time::timeout(INFO_TIMEOUT, Box::pin(supported))
                .await
                .map_err(|_| INFO_TIMEOUT),
            Ok(Err(error)) => Ok(Err(error)),
            Err(_) => Err(PING_TIMEOUT),
        };
        let reason = match asked {
            Ok(Ok(fit)) => return fit,
            Ok(Err(error)) => causes(&error),
            Err(timeout) => format!("no answer within {timeout:?}"),
        };
        *self.lock() = None;
        self.is_suitable.store(false, Ordering::Relaxed);
        Err(not_reached(&reason))
    }

    /// Checks that the engine supports the required limits and the configured runtime. The inner
    /// result holds the reason if it does not.
    async fn check_support(
        &self,
        client: &bollard::Docker,
    ) -> Result<Result<(), String>, DockerError> {
        let version = default_if_refused(client.version().await)?;
        let info = host::corrected(&version, default_if_refused(client.info().await)?);
        let host = match Host::of(&version, &info) {
            Ok(host) => host,
            Err(reason) => return Ok(Err(reason)),
        };
        let runtime = self.runtime.as_deref().or(info.default_runtime.as_deref());
        self.gvisor
            .store(runtime.is_some_and(Options::is_gvisor), Ordering::Relaxed);
        // No warden can report its weight there. This scale gives enough with either formula.
        if self.is_gvisor() && info.cgroup_version == Some(SystemInfoCgroupVersionEnum::_2) {
            *self.weight_scale() = WeightScale::Linear;
        }
        if let Some(wanted) = &self.runtime {
            let mut known: Vec<String> = info.runtimes.unwrap_or_default().into_keys().collect();
            let version = client.client_version();
            let unlisted = wanted.contains('.')
                && (version.major_version, version.minor_version) >= UNLISTED_RUNTIMES;
            if !known.contains(wanted) && !unlisted {
                known.sort_unstable();
                return Ok(Err(format!(
                    "the container engine has no runtime \"{wanted}\" (--runtime); it has {}",
                    known.join(", ")
                )));
            }
        }
        let mut known = self.host.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != host {
            for warning in &host.warnings {
                tracing::warn!("{warning}");
            }
            *known = host;
        }
        self.is_suitable.store(true, Ordering::Relaxed);
        Ok(Ok(()))
    }

    fn lock(&self) -> MutexGuard<'_, Option<bollard::Docker>> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn leftovers(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.leftovers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Option<bollard::Docker> {
        self.lock().clone()
    }

    async fn connect(&self) -> Result<bollard::Docker, DockerError> {
        let client = connect()?.negotiate_version().await?;
        *self.lock() = Some(client.clone());
        Ok(client)
    }

    async fn client(&self) -> Result<bollard::Docker, DockerError> {
        match self.current() {
            Some(client) => Ok(client),
            None => self.connect().await,
        }
    }

    /// Creates the sandbox of a job or the container of a session, and waits until its warden is ready.
    pub(super) async fn create(
        &self,
        key: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        let volume = session.map_or(Volume::Jobs, |_| Volume::Containers);
        let classify = |error| classify(error, &key.image);
        let client = self.client().await.map_err(classify)?;

        let mut with_socket = session.is_none() && self.is_directory_usable.get() != Some(&false);
        let mut tries = 0;
        loop {
            tries += 1;
            self.fill_volume(&client, &key.image, volume)
                .await
                .map_err(classify)?;
            match self.try_create(&client, key, session, with_socket).await {
                // The volume was removed, and the engine created an empty one in its place.
                Err(CreateFailure::NoWarden) if tries == 1 => {
                    self.filled.lock().await[volume as usize] = false;
                }
                // The engine may run on another host, or the node in a container.
                Err(
                    CreateFailure::NoWarden
                    | CreateFailure::Docker(DockerError::DockerResponseServerError { .. }),
                ) if with_socket && self.is_directory_doubtful() => with_socket = false,
                Err(CreateFailure::NoWarden) => {
                    return Err(CreateError::Other(format!(
                        "the volume {} does not hold the warden",
                        volume.name()
                    )));
                }
                Err(CreateFailure::Docker(error)) => {
                    // If the volume was removed, Podman fails at the attach, without a reason.
                    self.filled.lock().await[volume as usize] = false;
                    return Err(classify(error));
                }
                Err(CreateFailure::NotReady(reason)) => return Err(CreateError::Warden(reason)),
                Ok(handle) => {
                    if session.is_none()
                        && self.is_directory_usable.set(with_socket).is_ok()
                        && !with_socket
                    {
                        tracing::info!(
                            "the engine cannot mount the data directory, so it relays all messages"
                        );
                    }
                    return Ok(handle);
                }
            }
        }
    }

    fn is_directory_doubtful(&self) -> bool {
        let directory = self.shared_directory.get().and_then(Option::as_ref);
        self.is_directory_usable.get().is_none()
            && directory.is_some_and(SharedDirectory::is_in_data)
    }

    async fn try_create(
        &self,
        client: &bollard::Docker,
        key: &SandboxKey,
        session: Option<ContainerKey>,
        with_socket: bool,
    ) -> Result<SandboxHandle, CreateFailure> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let sandbox = format!("{}-{:08x}-{number}", self.labels.node, self.tag as u32);
        let name = format!("quorun-sandbox-{sandbox}");
        let options = CreateContainerOptionsBuilder::default().name(&name).build();

        let mut body = self.container(key);
        if session.is_none() && is_layer(&key.image) {
            body.cmd
                .get_or_insert_default()
                .push(CONFINED_OPTION.to_owned());
        }
        let scale = *self.weight_scale();
        let socket = if let Some(session) = session {
            // Root could enter the directory with the sockets of other sandboxes, so it uses the engine's streams.
            session::configure(&mut body, session, scale, self.is_gvisor());
            None
        } else if self.is_gvisor() {
            gvisor::reveal_cpus(&mut body);
            // Descriptors cannot be passed into it.
            None
        } else if with_socket {
            self.bind_socket(client, &sandbox, &mut body).await
        } else {
            None
        };
        if self.is_gvisor() {
            gvisor::widen(body.host_config.get_or_insert_default());
        }
        self.host
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .adapt(&mut body)
            .map_err(CreateFailure::NotReady)?;

        let created = self
            .creations
            .measure(client.create_container(Some(options), body))
            .await;
        let id = match created {
            Ok(created) => {
                if let Some(warning) = host::discarded(&created.warnings) {
                    self.remove_surely(client, &created.id).await;
                    return Err(CreateFailure::NotReady(format!(
                        "the container engine left out a limit: {warning}"
                    )));
                }
                created.id
            }
            Err(error) => {
                // Without an answer from the engine, the container may exist all the same.
                if !matches!(error, DockerError::DockerResponseServerError { .. }) {
                    self.leftovers().insert(name);
                }
                return Err(error.into());
            }
        };

        // The container is asked for its image because the image's name may be reassigned at any
        // time.
        let image_id = client
            .inspect_container(&id, None::<InspectContainerOptions>)
            .await
            .ok()
            .and_then(|container| container.image);
        let image_id = match image_id {
            Some(id) => Some(self.content_id_of(id).await),
            None => None,
        };

        let (link, ready) = match self.open(client, &id, socket).await {
            Ok(opened) => opened,
            Err(error) => {
                self.remove_surely(client, &id).await;
                return Err(error);
            }
        };
        // In gVisor, the warden does not see the host's control groups.
        if let (Some(session), Some(found)) = (session, ready.cpu_weight)
            && !ready.gvisor
        {
            self.correct_weight(&id, session.size.millicpus, scale, found)
                .await;
        }
        Ok(SandboxHandle {
            id,
            image_id,
            link,
            child: None,
        })
    }

    /// Attaches to a container and starts it. Returns the connection to its warden, which uses the
    /// socket if it can, and the engine's streams otherwise.
    async fn open(
        &self,
        client: &bollard::Docker,
        id: &str,
        socket: Option<WardenSocket>,
    ) -> Result<(Link, Ready), CreateFailure> {
        let options = AttachContainerOptionsBuilder::default()
            .stdin(true)
            .stdout(true)
            .stderr(true)
            .stream(true)
            // Podman would otherwise take Ctrl-P Ctrl-Q out of the frames.
            .detach_keys("")
            .build();
        let starting = self.creations.begin();
        let attached = client.attach_container(id, Some(options)).await?;
        client
            .start_container(id, None::<StartContainerOptions>)
            .await
            .map_err(|error| match &error {
                DockerError::DockerResponseServerError { message, .. }
                    if message.contains(WARDEN_DIRECTORY) =>
                {
                    CreateFailure::NoWarden
                }
                _ => CreateFailure::Docker(error),
            })?;
        drop(starting);

        let short = id.get(..12).unwrap_or(id).to_owned();
        // The engine labels each chunk with its stream. The warden uses stderr for its own log.
        let log = Arc::new(Mutex::new(String::new()));
        let first_lines = Arc::clone(&log);
        let stdout = attached.output.filter_map(move |piece| {
            std::future::ready(match piece {
                Ok(LogOutput::StdOut { message }) => Some(Ok(message)),
                Ok(LogOutput::StdErr { message }) => {
                    let text = String::from_utf8_lossy(&message);
                    tracing::debug!(sandbox = short, "{}", text.trim_end());
                    let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
                    if log.len() < KEPT_LOG {
                        log.push_str(&text);
                    }
                    None
                }
                Ok(_) => None,
                Err(error) => Some(Err(io::Error::other(error))),
            })
        });
        let mut link = Link::new(StreamReader::new(stdout), attached.input);

        let connected = async {
            match socket {
                Some(socket) => socket.accept().await,
                None => std::future::pending().await,
            }
        };
        let ready = tokio::select! {
            ready = link.ready(START_TIMEOUT) => ready,
            Ok(stream) = connected => {
                let attached = std::mem::replace(&mut link, Link::of_socket(stream));
                // The warden still writes its log to the engine.
                tokio::spawn(attached.drain());
                link.ready(START_TIMEOUT).await
            }
        };

        let ready = ready.map_err(|error| {
            let log = first_lines.lock().unwrap_or_else(PoisonError::into_inner);
            CreateFailure::NotReady(match log.trim() {
                "" => format!("the warden of container {id}: {error}"),
                log => format!("the warden cannot start: {log}"),
            })
        })?;
        if !ready.contained {
            return Err(CreateFailure::NotReady(format!(
                "the warden of container {id} cannot give its jobs a user of their own"
            )));
        }
        // Jobs rely on the label that the node has from this name.
        if self.is_gvisor() && !ready.gvisor {
            return Err(CreateFailure::NotReady(
                "the runtime is named like gVisor, but its containers have another kernel"
                    .to_owned(),
            ));
        }
        if !ready.cgroup_cpu || !ready.cgroup_memory {
            tracing::debug!(
                sandbox = id,
                ?ready,
                "counters of the cgroup are not readable"
            );
        }
        Ok((link, ready))
    }

    /// Returns whether the engine reports that the container ran out of memory. Returns `false` if
    /// the container no longer exists or the engine does not answer.
    pub(super) async fn was_out_of_memory(&self, id: &str) -> bool {
        let inspect = async {
            let client = self.client().await.ok()?;
            // The connection to the warden ends before the engine knows why. This answers when the
            // container has ended, or with an error if it no longer exists.
            let mut end = client.wait_container(id, None::<WaitContainerOptions>);
            let _ = end.next().await;
            let container = client.inspect_container(id, None::<InspectContainerOptions>);
            container.await.ok()?.state?.oom_killed
        };
        // An engine that hangs must not delay the job.
        let inspected = tokio::time::timeout(PING_TIMEOUT, inspect).await;
        inspected.ok().flatten().unwrap_or(false)
    }
}

/// Reason why a container did not become a sandbox.
#[derive(Debug)]
enum CreateFailure {
    /// The warden's program is not in its volume.
    NoWarden,
    Docker(DockerError),
    NotReady(String),
}

impl From<DockerError> for CreateFailure {
    fn from(error: DockerError) -> Self {
        Self::Docker(error)
    }
}

/// Returns the engine's description of itself, or an empty one if the request was refused, for
/// example by a proxy in front of the engine.
fn default_if_refused<T: Default>(answer: Result<T, DockerError>) -> Result<T, DockerError> {
    match answer {
        Err(DockerError::DockerResponseServerError { .. }) => Ok(T::default()),
        answer => answer,
    }
}

/// Converts an error of the engine into the error for the job that needed the sandbox.
fn classify(error: DockerError, image: &str) -> CreateError {
    match error {
        DockerError::DockerResponseServerError {
            status_code: 404,
            message,
        } if message.to_lowercase().contains("no such image") => {
            CreateError::ImageMissing(image.to_owned())
        }
        DockerError::DockerResponseServerError { message, .. } => {
            CreateError::Other(gvisor::explain(message))
        }
        DockerError::JsonDataError { .. } => CreateError::Other(error.to_string()),
        other => CreateError::Unreachable(causes(&other)),
    }
}

/// Returns the message for an engine that does not answer.
fn not_reached(reason: &str) -> String {
    format!("the container engine cannot be reached: {reason}")
}

/// Formats the error of a request. That of a failed connection would not name the engine by itself.
fn describe(error: &DockerError) -> String {
    match error {
        DockerError::HyperLegacyError { .. }
        | DockerError::HyperResponseError { .. }
        | DockerError::RequestTimeoutError
        | DockerError::SocketNotFoundError(_) => not_reached(&causes(error)),
        _ => causes(error),
    }
}

/// Formats an error with all its causes, as the outermost error often lacks the details.
fn causes(error: &DockerError) -> String {
    let mut text = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn broken_connection_names_the_engine_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("engine.sock");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let version = bollard::API_DEFAULT_VERSION;
        let client = bollard::Docker::connect_with_unix(path.to_str().unwrap(), 60, version);
        let client = client.unwrap();
        let hang_up = async { drop(listener.accept().await.unwrap()) };
        let (answer, ()) = tokio::join!(
            client.inspect_image(
                "any",
                None::<bollard::query_parameters::InspectImageOptions>
            ),
            hang_up
        );

        let error = answer.unwrap_err();
        for message in [describe(&error), classify(error, "any").to_string()] {
            let reason = message.strip_prefix("the container engine cannot be reached: ");
            assert!(
                reason.is_some_and(|reason| !reason.contains("container engine")),
                "{message}"
            );
        }
    }
}
