//! A socket through which one node reaches the host's container engine, and which can play an
//! engine that fails.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Socket of the engine, unless `DOCKER_HOST` names another.
const ENGINE: &str = "/var/run/docker.sock";
/// Body of the response to a creation that fails.
const NO_SPACE: &str = r#"{"message": "no space left on device"}"#;
const IMAGE_DELAY: Duration = Duration::from_secs(7);

/// Behaviour of the engine, as the node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineState {
    /// Everything is forwarded.
    Works,
    /// Data is neither forwarded nor refused.
    Hangs,
    /// Connections break, and new ones are closed.
    Refuses,
    /// Requests to create a container wait. All others work.
    CreateHangs,
    /// Requests to create a container get an error. All others work.
    CreateFails,
    /// Questions about images take longer than a ping may.
    SlowImages,
    /// Containers lack the capability `KILL`.
    ForbidsSignals,
}

#[derive(Debug)]
struct Shared {
    state: watch::Sender<EngineState>,
    hits: AtomicU64,
}

/// The proxy. Dropping this value closes its connections.
#[derive(Debug)]
pub struct EngineProxy {
    path: PathBuf,
    shared: Arc<Shared>,
    _task: JoinSet<()>,
}

impl EngineProxy {
    /// Listens on a new socket.
    ///
    /// # Panics
    /// Panics if the socket cannot be created.
    #[must_use]
    pub fn new(path: &Path) -> Self {
        let listener = UnixListener::bind(path).expect("a socket for the engine's proxy");
        let shared = Arc::new(Shared {
            state: watch::Sender::new(EngineState::Works),
            hits: AtomicU64::new(0),
        });

        let mut task = JoinSet::new();
        task.spawn(serve(listener, Arc::clone(&shared)));
        Self {
            path: path.to_owned(),
            shared,
            _task: task,
        }
    }

    /// Changes the behaviour, also for open connections.
    pub fn set(&self, state: EngineState) {
        self.shared.state.send_replace(state);
    }

    /// Returns the environment variable with which a node uses this proxy.
    #[must_use]
    pub fn env(&self) -> (String, String) {
        let url = format!("unix://{}", self.path.display());
        ("DOCKER_HOST".to_owned(), url)
    }

    /// Returns how often the proxy has held or refused something.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.shared.hits.load(Ordering::Relaxed)
    }
}

async fn serve(listener: UnixListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        let shared = Arc::clone(&shared);
        connections.spawn(async move {
            let mut state = shared.state.subscribe();
            tokio::select! {
                biased;
                _ = state.wait_for(|state| *state == EngineState::Refuses) => {
                    shared.hits.fetch_add(1, Ordering::Relaxed);
                }
                _ = forward(near, &shared) => {}
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

/// A request to create a container that must get an error.
struct FailedCreation;

async fn forward(mut near: UnixStream, shared: &Shared) -> io::Result<()> {
    let host = std::env::var("DOCKER_HOST").unwrap_or_default();
    let mut far = UnixStream::connect(host.strip_prefix("unix://").unwrap_or(ENGINE)).await?;
    let (from_near, to_near) = near.split();
    let (from_far, to_far) = far.split();
    let passed = tokio::try_join!(
        pass(from_near, to_far, shared),
        pass(from_far, to_near, shared)
    );

    if let Err(FailedCreation) = passed {
        let response = format!(
            "HTTP/1.1 500 Internal Server Error\r\nContent-Type: application/json\r\n\
             Connection: close\r\nContent-Length: {}\r\n\r\n{NO_SPACE}",
            NO_SPACE.len()
        );
        near.write_all(response.as_bytes()).await?;
        // Closing with a part of the request unread would reset the connection.
        tokio::io::copy(&mut near, &mut tokio::io::sink()).await?;
    }
    Ok(())
}

async fn pass(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    shared: &Shared,
) -> Result<(), FailedCreation> {
    let mut state = shared.state.subscribe();
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        if *state.borrow() == EngineState::ForbidsSignals {
            blank(&mut buffer[..length], br#","KILL""#);
        }
        let chunk = &buffer[..length];
        let passes = |state: &EngineState| match state {
            EngineState::Works | EngineState::SlowImages | EngineState::ForbidsSignals => true,
            EngineState::Hangs | EngineState::Refuses => false,
            EngineState::CreateHangs | EngineState::CreateFails => {
                !path_of("POST ", chunk).ends_with("/containers/create")
            }
        };

        let now = *state.borrow();
        if now == EngineState::SlowImages && path_of("GET ", chunk).contains("/images/") {
            shared.hits.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(IMAGE_DELAY).await;
        }
        if !passes(&now) {
            shared.hits.fetch_add(1, Ordering::Relaxed);
            if now == EngineState::CreateFails {
                return Err(FailedCreation);
            }
        }
        if state.wait_for(passes).await.is_err() || to.write_all(chunk).await.is_err() {
            break;
        }
    }

    // One side may have finished sending while the other continues.
    let _ = to.shutdown().await;
    Ok(())
}

/// Overwrites the first occurrence of a text with spaces, so that the length of the body holds.
fn blank(chunk: &mut [u8], text: &[u8]) {
    if let Some(at) = chunk.windows(text.len()).position(|part| part == text) {
        chunk[at..at + text.len()].fill(b' ');
    }
}

/// Returns the path of a request with this method, or an empty text for any other chunk. The client
/// waits for each response, so a request begins with a chunk.
fn path_of<'a>(method: &str, chunk: &'a [u8]) -> &'a str {
    let rest = chunk.strip_prefix(method.as_bytes()).unwrap_or_default();
    let path = rest.split(|byte| b" ?".contains(byte)).next();
    str::from_utf8(path.unwrap_or_default()).unwrap_or_default()
}
