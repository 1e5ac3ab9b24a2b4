//! Contexts of the Docker client, which select the engine unless `DOCKER_HOST` does.

use std::path::{Path, PathBuf};

use serde_json::Value;

/// Engine of a context.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Context {
    pub(super) name: String,
    /// Address in the format of `DOCKER_HOST`.
    pub(super) host: String,
    /// Directory with `ca.pem`, `cert.pem` and `key.pem`, if the context has certificates.
    pub(super) tls: Option<PathBuf>,
}

/// Returns the context `chosen`, or else the current one of the client's directory `config`. Returns
/// `None` for the default context.
pub(super) fn find(config: &Path, chosen: Option<String>) -> Result<Option<Context>, String> {
    let json = |path: PathBuf| serde_json::from_slice::<Value>(&std::fs::read(path).ok()?).ok();
    let current = || {
        let settings = json(config.join("config.json"))?;
        settings["currentContext"].as_str().map(str::to_owned)
    };
    let name = chosen.or_else(current);
    let Some(name) = name.filter(|name| !name.is_empty() && name != "default") else {
        return Ok(None);
    };
    let directories = std::fs::read_dir(config.join("contexts/meta"));
    let found = directories
        .into_iter()
        .flatten()
        .flatten()
        .find_map(|directory| {
            let meta =
                json(directory.path().join("meta.json")).filter(|meta| meta["Name"] == *name)?;
            let tls = config.join("contexts/tls").join(directory.file_name());
            Some(Context {
                name: name.clone(),
                host: meta["Endpoints"]["docker"]["Host"].as_str()?.to_owned(),
                tls: Some(tls.join("docker")).filter(|tls| tls.is_dir()),
            })
        });
    let config = config.display();
    found
        .map(Some)
        .ok_or_else(|| format!("the Docker context \"{name}\" does not exist in {config}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chosen_context_precedes_the_current_one() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path();
        let write = |path: &str, text: &str| {
            let path = config.join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        assert_eq!(find(config, None), Ok(None));
        write("config.json", r#"{"currentContext": "a"}"#);
        for name in ["a", "b"] {
            let host = format!(r#"{{"docker": {{"Host": "tcp://{name}:1"}}}}"#);
            let meta = format!(r#"{{"Name": "{name}", "Endpoints": {host}}}"#);
            write(&format!("contexts/meta/of-{name}/meta.json"), &meta);
        }
        write("contexts/tls/of-b/docker/ca.pem", "");
        let current = find(config, None).unwrap().unwrap();
        assert_eq!((&*current.host, current.tls), ("tcp://a:1", None));
        let chosen = find(config, Some("b".into())).unwrap().unwrap();
        assert_eq!(chosen.tls, Some(config.join("contexts/tls/of-b/docker")));
        assert_eq!(find(config, Some("default".into())), Ok(None));
        let error = find(config, Some("c".into())).unwrap_err();
        assert!(error.contains("\"c\" does not exist"), "{error}");
    }
}
