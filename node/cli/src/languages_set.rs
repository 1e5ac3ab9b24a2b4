//! The `quorun languages set|disable|enable|remove` commands, which change the languages of a
//! running cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use http_body_util::BodyExt;
use quorun_api::language::{Language, LanguageChange};
use quorun_client::error::ErrorResponse;
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use quorun_text::document;
use serde_json::{Value, json};

use crate::printable;

/// Maximum time to wait until the nodes have a language's image, in seconds.
const WAIT: u32 = 300;
/// Maximum size of a definition file, in bytes. Nodes reject larger definitions.
const MAX_FILE: u64 = 64 << 10;

/// Change the languages of a running cluster.
#[derive(Debug, Subcommand)]
pub enum LanguagesCommand {
    /// Define a language, or replace its definition; this takes precedence over the nodes'
    /// configuration files
    Set {
        /// Name of the language, in lower case
        name: String,
        /// Definition in TOML or JSON (.json), with the fields of one [[language]] entry of a
        /// languages file
        file: PathBuf,
        /// Return without waiting until the nodes have the language's image
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Reject new submissions in a language; jobs that are queued still run
    Disable {
        /// Name of the language
        name: String,
        #[command(flatten)]
        target: Target,
    },
    /// Accept submissions in a language again
    Enable {
        /// Name of the language
        name: String,
        #[command(flatten)]
        target: Target,
    },
    /// Remove a language definition. If the nodes' configuration files also define the language,
    /// that definition applies again
    Remove {
        /// Name of the language
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `quorun languages` command that changes languages.
pub fn languages(command: LanguagesCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            LanguagesCommand::Set {
                name,
                file,
                no_wait,
                target,
            } => {
                let definition = read(&file).map_err(|error| usage(&error))?;
                let mut path = path(&name);
                if !no_wait {
                    path = format!("{path}?wait={WAIT}");
                }
                let answer = ask(&target, Method::PUT, &path, Some(&definition)).await?;
                let ready = tell(&name, &answer, target.json)?;
                Ok(if ready || no_wait {
                    ExitCode::SUCCESS
                } else {
                    ExitCode::FAILURE
                })
            }
            LanguagesCommand::Disable { name, target } => switch(&target, &name, true).await,
            LanguagesCommand::Enable { name, target } => switch(&target, &name, false).await,
            LanguagesCommand::Remove { name, target } => {
                let answer = ask(&target, Method::DELETE, &path(&name), None).await;
                let answer = answer.map_err(|error| of_file(error, &name))?;
                if target.json {
                    println!("{answer}");
                } else if answer.is_null() {
                    println!("{name} is removed");
                } else {
                    println!(
                        "{name} uses the definition from the nodes' configuration files again"
                    );
                }
                Ok(ExitCode::SUCCESS)
            }
        }
    })
}

/// If the language cannot be removed because the nodes' files define it, adds the command that
/// disables it to the error.
fn of_file(error: anyhow::Error, name: &str) -> anyhow::Error {
    match error.downcast::<ErrorResponse>() {
        Ok(refused) if refused.is("language-of-file") => refused
            .with_message(format!(
                "{name} is defined in the nodes' configuration files and cannot be removed; to reject new submissions, run: quorun languages disable {name}"
            ))
            .into(),
        Ok(refused) => refused.into(),
        Err(error) => error,
    }
}

async fn switch(target: &Target, name: &str, disabled: bool) -> anyhow::Result<ExitCode> {
    let body = json!(LanguageChange { disabled });
    let answer = ask(target, Method::PATCH, &path(name), Some(&body)).await?;
    tell(name, &answer, target.json)?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the API path of a language. The name may contain any characters.
fn path(name: &str) -> String {
    let mut path = "/v1/languages/".to_owned();
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) {
            path.push(char::from(byte));
        } else {
            path.push_str(&format!("%{byte:02X}"));
        }
    }
    path
}

/// Reads the definition in a file.
fn read(file: &Path) -> anyhow::Result<Value> {
    let label = file.display();
    let size = std::fs::metadata(file).with_context(|| label.to_string())?;
    ensure!(
        size.len() <= MAX_FILE,
        "{label} has {} bytes; a language has at most {MAX_FILE}",
        size.len()
    );
    let value = if document::is(file, "json") {
        document::read_json(file)?
    } else {
        document::read_toml(file)?
    };
    ensure!(
        value.get("language").is_none(),
        "{label} has a list of languages; it should have one, without the line [[language]]"
    );
    ensure!(value.is_object(), "{label} should have one object");
    Ok(value)
}

/// Sends a request and returns the JSON of its response, or null if the response is empty.
async fn ask(
    target: &Target,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> anyhow::Result<Value> {
    let client = target.client()?;
    let response = client.send(method, path, body).await?;
    let status = response.status();
    let bytes = response.into_body().collect().await;
    let bytes = bytes.context("read the response")?.to_bytes();
    if bytes.is_empty() && status.is_success() {
        return Ok(Value::Null);
    }
    let value: Value = serde_json::from_slice(&bytes).with_context(|| {
        format!(
            "the response from {} ({status}) is not JSON; check that the URL points to a Quorun node",
            client.base()
        )
    })?;
    if !status.is_success() {
        let refused = ErrorResponse::new(status, value);
        // An unknown language is not a usage error, just like an unknown job.
        return Err(if refused.is("unknown-language") {
            refused.not_usage().into()
        } else {
            refused.into()
        });
    }
    Ok(value)
}

/// Prints a changed language. Returns whether all nodes have it. An empty response means that the
/// language was removed meanwhile.
fn tell(name: &str, answer: &Value, json: bool) -> anyhow::Result<bool> {
    let language: Option<Language> = parse(answer)?;
    let ready = language.as_ref().and_then(|language| language.ready);
    if json {
        println!("{answer}");
    } else if let Some(language) = language {
        describe(name, &language);
    } else {
        println!("{name} was removed by another admin");
    }
    Ok(ready == Some(true))
}

fn describe(name: &str, language: &Language) {
    let state = if language.disabled {
        "disabled"
    } else if language.offered {
        "offered"
    } else {
        "not offered yet: no node can run it"
    };
    println!("{name} (version {}) is {state}", language.version);
    for node in &language.nodes {
        let version = node.version.as_ref().and_then(Option::as_ref);
        match node.reason.as_ref().or(version) {
            Some(more) => println!(
                "  node {}: {}: {}",
                node.node,
                node.state,
                printable::line(more)
            ),
            None => println!("  node {}: {}", node.node, node.state),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn language_name_is_encoded() {
        assert_eq!(path("c++"), "/v1/languages/c%2B%2B");
        assert_eq!(path("../a?b#ü"), "/v1/languages/..%2Fa%3Fb%23%C3%BC");
    }

    #[test]
    fn definition_is_read_from_toml_and_json() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let file = directory.path().join(name);
            std::fs::write(&file, text).unwrap();
            read(&file)
        };
        let expected = json!({ "image": "zig:1", "run": ["./main"], "limits": { "cpu_ms": 5 } });
        let toml = "image = 'zig:1'\nrun = ['./main']\nlimits = { cpu_ms = 5 }\n";
        assert_eq!(file("zig.toml", toml).unwrap(), expected);
        assert_eq!(file("zig.JSON", &expected.to_string()).unwrap(), expected);
        for (name, text, words) in [
            ("a.toml", "image", "is not TOML"),
            ("a.json", "image = 1", "is not JSON"),
            ("b.json", "[1]", "one object"),
            ("b.toml", "[[language]]\nname = 'a'\n", "without the line"),
        ] {
            let error = format!("{:#}", file(name, text).unwrap_err());
            assert!(error.contains(words), "{error}");
        }
        let long = format!("a = '{}'", "x".repeat(70_000));
        assert!(file("long.toml", &long).is_err());
        assert!(read(&directory.path().join("none.toml")).is_err());
    }
}
