//! Connection to the engine, configured by the environment variables of the Docker client.

use bollard::errors::Error as DockerError;

/// Timeout of a request to the engine, in seconds.
const TIMEOUT: u64 = 120;

/// Returns a client for the engine set by `DOCKER_HOST`, `DOCKER_TLS_VERIFY` and
/// `DOCKER_CERT_PATH`. Does not send anything yet.
pub(super) fn connect() -> Result<bollard::Docker, DockerError> {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    match set("DOCKER_HOST") {
        // The library only checks whether `DOCKER_TLS_VERIFY` is set, whereas Docker treats an
        // empty value as unset.
        Some(host)
            if (host.starts_with("tcp://") || host.starts_with("http://"))
                && set("DOCKER_TLS_VERIFY").is_none() =>
        {
            bollard::Docker::connect_with_http(&host, TIMEOUT, bollard::API_DEFAULT_VERSION)
        }
        Some(host) => bollard::Docker::connect_with_host(&host),
        None => bollard::Docker::connect_with_defaults(),
    }
}

/// Returns whether an error of [`connect`] is caused by wrong settings, so that retrying is
/// useless.
pub(super) fn is_wrong_setting(error: &DockerError) -> bool {
    !matches!(error, DockerError::SocketNotFoundError(_))
}
