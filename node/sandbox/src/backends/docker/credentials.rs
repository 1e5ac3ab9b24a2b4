//! Credentials for registries, from the configuration of the Docker client.
//!
//! The engine has none of its own, and gets them with each request. They are read anew each time, because
//! those of cloud registries expire. No error has their text, or what a helper has printed.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard::auth::DockerCredentials;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Name under which `docker login` knows the default registry, and the hosts that mean it.
const DEFAULT_SERVER: &str = "https://index.docker.io/v1/";
const DEFAULT_HOSTS: [&str; 3] = ["index.docker.io", "docker.io", "registry-1.docker.io"];
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);
/// User name with which a helper says that its secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// Returns the credentials for the registry of an image, if the directory `config` has any.
pub(super) async fn find(config: &Path, image: &str) -> Result<Option<DockerCredentials>, String> {
    let file = config.join("config.json");
    let unreadable = |why: String| format!("{} cannot be read: {why}", file.display());
    let settings: Value = match tokio::fs::read(&file).await {
        Ok(bytes) => {
            serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string()))?
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(error.to_string())),
    };
    let server = server_of(image);
    let helper = entry(&settings["credHelpers"], server).unwrap_or(&settings["credsStore"]);
    let found = match text(helper) {
        Some(helper) => ask(&helper, server).await?,
        None => entry(&settings["auths"], server).map(of_entry),
    };
    Ok(found.map(|found| DockerCredentials {
        serveraddress: Some(server.to_owned()),
        ..found
    }))
}

/// Returns the registry of an image, by the engine's rule.
fn server_of(image: &str) -> &str {
    let first = image.split_once('/').map(|(first, _)| first);
    let is_host = |first: &&str| {
        first.contains(['.', ':']) || *first == "localhost" || first.contains(char::is_uppercase)
    };
    let host = first.filter(is_host);
    host.filter(|host| !DEFAULT_HOSTS[..2].contains(host))
        .unwrap_or(DEFAULT_SERVER)
}

/// Returns the entry for a server in a table whose keys are hosts or URLs.
fn entry<'a>(table: &'a Value, server: &str) -> Option<&'a Value> {
    fn host(key: &str) -> &str {
        let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
        let host = rest.split('/').next().unwrap_or(rest);
        match DEFAULT_HOSTS.contains(&host) {
            true => DEFAULT_HOSTS[0],
            false => host,
        }
    }
    let mut entries = table.as_object()?.iter();
    let similar = entries.find(|(key, _)| host(key) == host(server));
    table.get(server).or(similar.map(|(_, value)| value))
}

fn text(value: &Value) -> Option<String> {
    value
        .as_str()
        .filter(|text| !text.is_empty())
        .map(str::to_owned)
}

fn of_entry(entry: &Value) -> DockerCredentials {
    let pair =
        text(&entry["auth"]).and_then(|auth| String::from_utf8(STANDARD.decode(auth).ok()?).ok());
    let (user, password) = pair.as_ref().and_then(|pair| pair.split_once(':')).unzip();
    DockerCredentials {
        username: user.map(str::to_owned).or_else(|| text(&entry["username"])),
        password: password
            .map(str::to_owned)
            .or_else(|| text(&entry["password"])),
        identitytoken: text(&entry["identitytoken"]),
        registrytoken: text(&entry["registrytoken"]),
        ..DockerCredentials::default()
    }
}

/// Asks a credential helper.
async fn ask(helper: &str, server: &str) -> Result<Option<DockerCredentials>, String> {
    let program = format!("docker-credential-{helper}");
    let asking = async {
        let mut child = Command::new(&program)
            .arg("get")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // A helper need not read it.
            let _ = stdin.write_all(server.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    let output = tokio::time::timeout(HELPER_TIMEOUT, asking)
        .await
        .map_err(|_| format!("{program} has not answered within {HELPER_TIMEOUT:?}"))?
        .map_err(|error| format!("{program} cannot be started: {error}"))?;
    if String::from_utf8_lossy(&output.stdout).contains("credentials not found") {
        return Ok(None);
    }
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let Some(secret) = text(&answer["Secret"]).filter(|_| output.status.success()) else {
        return Err(format!(
            "{program} has given no credentials ({})",
            output.status
        ));
    };
    let mut found = DockerCredentials::default();
    match text(&answer["Username"]) {
        Some(user) if user == TOKEN_USER => found.identitytoken = Some(secret),
        user => {
            found.username = user;
            found.password = Some(secret);
        }
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn credentials_go_only_to_their_registry() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(find(directory.path(), "a").await, Ok(None));
        let auths = json!({
            DEFAULT_SERVER: { "auth": STANDARD.encode("default:a:b") },
            "https://one.example/v2/": { "username": "one", "password": "a:b" },
            "one.example:5000": { "auth": STANDARD.encode("port:a:b") },
        });
        let settings = json!({ "auths": auths }).to_string();
        std::fs::write(directory.path().join("config.json"), settings).unwrap();
        for (image, user) in [
            ("python:3.13", Some("default")),
            ("team/image", Some("default")),
            ("docker.io/team/image", Some("default")),
            ("one.example/image:1", Some("one")),
            ("one.example:5000/a/b", Some("port")),
            ("one.example.test/image", None),
            ("other.example/one.example/image", None),
            ("localhost/image", None),
            ("Host/image", None),
        ] {
            let found = find(directory.path(), image)
                .await
                .unwrap()
                .unwrap_or_default();
            assert_eq!(found.username.as_deref(), user, "{image}");
            assert_eq!(found.password.as_deref(), user.and(Some("a:b")), "{image}");
        }
    }
}
