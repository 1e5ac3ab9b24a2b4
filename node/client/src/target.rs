//! Cluster and credentials of a command, from its options, the environment or a file.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use quorun_text::document;
use serde::Deserialize;

use crate::error::usage;
use crate::{Client, Credentials};

/// URL of the cluster if no other is configured.
const DEFAULT_URL: &str = "http://127.0.0.1:8080";
const TOKEN: &str = "QUORUN_TOKEN";
const TOKEN_FILE: &str = "QUORUN_TOKEN_FILE";
const CA_FILE: &str = "QUORUN_CA_FILE";

/// Cluster to talk to.
#[derive(Args, Clone, Debug, Default)]
pub struct Target {
    /// URL of a node. If you give several, they are tried in turn until one responds [default:
    /// http://127.0.0.1:8080]
    #[arg(
        long,
        env = "QUORUN_URL",
        value_name = "URL",
        value_delimiter = ',',
        global = false
    )]
    pub url: Vec<String>,
    /// File that contains the API token. You can also set QUORUN_TOKEN_FILE, or put the token
    /// itself in QUORUN_TOKEN
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// CA certificate (PEM) for verifying the nodes over HTTPS. You can also set QUORUN_CA_FILE
    /// [default: the system's CAs, or else the bundled ones]
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Client configuration file, with the keys url, token, token_file and ca_file [default:
    /// ~/.config/quorun/config.toml, if it exists]
    #[arg(long, env = "QUORUN_CLIENT_CONFIG", value_name = "FILE")]
    pub client_config: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Content of the configuration file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    url: Option<Urls>,
    token: Option<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Urls {
    One(String),
    Several(Vec<String>),
}

/// Effective settings.
#[derive(Debug, PartialEq, Eq)]
struct ResolvedTarget {
    urls: Vec<String>,
    token: Option<String>,
    ca: Option<PathBuf>,
}

/// Returns the credentials that the environment names. Used where there is no configuration file:
/// by a node that joins a cluster, and by the load generator. `ca_file` overrides its variable.
///
/// # Errors
/// Returns an error if a file cannot be read or the token is invalid.
pub fn environment_credentials(ca_file: Option<PathBuf>) -> anyhow::Result<Credentials> {
    let target = Target {
        ca_file,
        ..Target::default()
    };
    let found = target.resolve(|name| std::env::var(name).ok(), File::default())?;
    Credentials::new(found.token.as_deref(), found.ca)
}

impl Target {
    /// Creates a client of the cluster.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid.
    pub fn client(&self) -> anyhow::Result<Client> {
        let made = self
            .find(|name| std::env::var(name).ok())
            .and_then(|found| {
                let credentials = Credentials::new(found.token.as_deref(), found.ca)?;
                Client::of(&found.urls, &credentials)
            });
        made.map_err(|error| usage(&error))
    }

    /// Combines the settings. An option overrides the environment, and the environment overrides
    /// the file.
    fn find(&self, variable: impl Fn(&str) -> Option<String>) -> anyhow::Result<ResolvedTarget> {
        let set = |name: &str| variable(name).filter(|value| !value.is_empty());
        let file = match (&self.client_config, default_config_file(set)) {
            (Some(path), _) => read(path)?,
            (None, Some(path)) if path.exists() => read(&path)?,
            _ => File::default(),
        };
        self.resolve(variable, file)
    }

    fn resolve(
        &self,
        variable: impl Fn(&str) -> Option<String>,
        file: File,
    ) -> anyhow::Result<ResolvedTarget> {
        let set = |name: &str| variable(name).filter(|value| !value.is_empty());
        let mut urls: Vec<String> = self.url.iter().filter(|u| !u.is_empty()).cloned().collect();
        if urls.is_empty() {
            urls = match file.url {
                Some(Urls::One(url)) => vec![url],
                Some(Urls::Several(urls)) if !urls.is_empty() => urls,
                _ => vec![DEFAULT_URL.to_owned()],
            };
        }
        let token = if let Some(path) = &self.token_file {
            Some(read_token(path)?)
        } else if let Some(token) = set(TOKEN) {
            Some(token)
        } else if let Some(path) = set(TOKEN_FILE) {
            Some(read_token(Path::new(&path))?)
        } else if file.token.is_some() && file.token_file.is_some() {
            bail!("the client configuration sets both token and token_file; remove one of them");
        } else if let Some(path) = &file.token_file {
            Some(read_token(path)?)
        } else {
            file.token
        };
        let ca = self
            .ca_file
            .clone()
            .or_else(|| set(CA_FILE).map(Into::into));
        let ca = ca.or(file.ca_file);
        Ok(ResolvedTarget { urls, token, ca })
    }
}

/// Returns the default path of the configuration file. Windows names the home directory in
/// `USERPROFILE`.
fn default_config_file(set: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let directory = match set("XDG_CONFIG_HOME") {
        Some(directory) => PathBuf::from(directory),
        None => PathBuf::from(set("HOME").or_else(|| set("USERPROFILE"))?).join(".config"),
    };
    Some(directory.join("quorun").join("config.toml"))
}

fn read(path: &Path) -> anyhow::Result<File> {
    let value = document::read_toml(path)?;
    serde_json::from_value(value).with_context(|| path.display().to_string())
}

/// Reads a token from a file that contains nothing else.
fn read_token(path: &Path) -> anyhow::Result<String> {
    let text = document::text_of(path).context("the token")?;
    let token = text.trim();
    ensure!(!token.is_empty(), "{} has no token", path.display());
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn find(target: &Target, variables: &[(&str, &str)]) -> anyhow::Result<ResolvedTarget> {
        let variables: BTreeMap<_, _> = variables.iter().copied().collect();
        target.find(|name| variables.get(name).map(|value| (*value).to_owned()))
    }

    fn found(urls: &[&str], token: Option<&str>) -> ResolvedTarget {
        ResolvedTarget {
            urls: urls.iter().map(|url| (*url).to_owned()).collect(),
            token: token.map(ToOwned::to_owned),
            ca: None,
        }
    }

    #[test]
    fn ca_has_same_precedence_as_token() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config.toml");
        std::fs::write(&config, "ca_file = \"of-file\"\n").unwrap();
        let mut target = Target {
            client_config: Some(config),
            ..Target::default()
        };
        let ca = |target: &Target, variables: &[(&str, &str)]| {
            find(target, variables).unwrap().ca.unwrap()
        };
        assert_eq!(ca(&target, &[]), Path::new("of-file"));
        let variable = [(CA_FILE, "of-environment")];
        assert_eq!(ca(&target, &variable), Path::new("of-environment"));
        target.ca_file = Some("of-flag".into());
        assert_eq!(ca(&target, &variable), Path::new("of-flag"));
    }

    #[test]
    fn flag_overrides_environment_and_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            path
        };
        let home = directory.path().display().to_string();
        let mut target = Target::default();
        assert_eq!(find(&target, &[]).unwrap(), found(&[DEFAULT_URL], None));
        assert_eq!(
            find(&target, &[("HOME", &home)]).unwrap(),
            found(&[DEFAULT_URL], None)
        );
        file(
            ".config/quorun/config.toml",
            "url = [\"http://a\", \"http://b\"]\ntoken = \"of-file\"\n",
        );
        let both = ["http://a", "http://b"];
        for variable in ["HOME", "USERPROFILE"] {
            assert_eq!(
                find(&target, &[(variable, &home)]).unwrap(),
                found(&both, Some("of-file"))
            );
        }
        let token = file("token", "of-token-file\n").display().to_string();
        let home_and = |name, value| [("HOME", home.as_str()), (name, value)];
        assert_eq!(
            find(&target, &home_and(TOKEN_FILE, &token)).unwrap(),
            found(&both, Some("of-token-file"))
        );
        assert_eq!(
            find(&target, &home_and(TOKEN, "of-environment")).unwrap(),
            found(&both, Some("of-environment"))
        );
        target.token_file = Some(PathBuf::from(&token));
        target.url = vec!["http://c".to_owned()];
        assert_eq!(
            find(&target, &home_and(TOKEN, "of-environment")).unwrap(),
            found(&["http://c"], Some("of-token-file"))
        );
    }

    #[test]
    fn invalid_file_is_named_in_error() {
        let directory = tempfile::tempdir().unwrap();
        for text in [
            "url = 7",
            "tokn = \"x\"",
            "what",
            "token = \"a\"\ntoken_file = \"b\"",
        ] {
            let path = directory.path().join("config.toml");
            std::fs::write(&path, text).unwrap();
            let target = Target {
                client_config: Some(path),
                ..Target::default()
            };
            assert!(find(&target, &[]).is_err(), "{text}");
        }
        let missing = Target {
            client_config: Some(directory.path().join("missing")),
            ..Target::default()
        };
        assert!(
            find(&missing, &[])
                .unwrap_err()
                .to_string()
                .contains("missing")
        );
        let empty = directory.path().join("empty");
        std::fs::write(&empty, " \n").unwrap();
        let target = Target {
            token_file: Some(empty),
            ..Target::default()
        };
        assert!(find(&target, &[]).is_err());
    }
}
