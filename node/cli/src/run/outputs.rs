//! Output files of `quorun run --output`.
//!
//! The file names come from a server, which has them from a program. Therefore nothing is written
//! outside the directory, and no symbolic link is followed.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_api::job::OutputFile;
use quorun_client::Client;

use super::super::files::download;
use super::super::printable;
use crate::system::{self, Directory};

/// Pattern that matches every file.
pub const ALL: &str = "**";

/// Creates the directory if necessary, and checks that files can be created in it.
pub fn prepare(directory: &Path) -> anyhow::Result<()> {
    let prepared =
        std::fs::create_dir_all(directory).and_then(|()| system::check_writable(directory));
    prepared.with_context(|| format!("--output {}", directory.display()))
}

/// Writes the output files of a finished job into a directory, and prints their names. Returns false
/// if a file that the program left could not be written. Large files are downloaded.
pub async fn save(client: &Client, files: &[OutputFile], directory: &Path) -> anyhow::Result<bool> {
    prepare(directory)?;
    let mut whole = true;
    for file in files {
        let name = file.name.as_str();
        let label = printable::line(&directory.join(name).display().to_string());
        let words = match write(client, directory, file).await {
            Ok(Written::New) => format!("wrote {label}"),
            Ok(Written::Replaced) => format!("wrote {label}, replacing the existing file"),
            Ok(Written::Missing(_)) if name == ALL => "the program made no files".to_owned(),
            Ok(Written::Missing(reason)) => format!("{}: {reason}", printable::line(name)),
            Err(error) => {
                whole = false;
                format!("{} is not written: {error:#}", printable::line(name))
            }
        };
        eprintln!("quorun: {words}");
    }
    Ok(whole)
}

#[derive(Debug, PartialEq, Eq)]
enum Written {
    New,
    Replaced,
    /// The program left no such file. Holds the reason.
    Missing(String),
}

async fn write(client: &Client, directory: &Path, file: &OutputFile) -> anyhow::Result<Written> {
    if let Some(reason) = &file.missing {
        return Ok(Written::Missing(printable::line(reason)));
    }
    if file.truncated == Some(true) && file.sha256.is_none() {
        let size = file.size.unwrap_or_default();
        let reason = file.not_stored.as_deref().map(printable::line);
        let reason = reason.map(|reason| format!(", because {reason}"));
        bail!(
            "it has {size} bytes, and only a part came back{}; ask for more with --limit output_kb=NUMBER",
            reason.unwrap_or_default()
        );
    }
    let content = match (&file.content, &file.content_base64) {
        (Some(text), _) => text.as_bytes().to_vec(),
        (None, Some(base64)) => BASE64.decode(base64).context("its content")?,
        (None, None) => bail!("it came without its content"),
    };
    let mut parts: Vec<&str> = file.name.split('/').collect();
    let checked = parts.iter().copied().try_for_each(system::check_name);
    checked.map_err(anyhow::Error::msg)?;
    let name = parts.pop().unwrap_or_default();
    let mut within = Directory::open(directory)?;
    for part in parts {
        let entered = within.enter(part);
        within = entered.with_context(|| format!("directory {}", printable::line(part)))?;
    }
    let written = if within.has(name)? {
        Written::Replaced
    } else {
        Written::New
    };
    // Write to a temporary file and rename it. If `name` is a symbolic link, the rename replaces
    // the link instead of following it.
    let temporary = format!(".quorun-{}", uuid::Uuid::now_v7());
    let mut new = within.create_new(&temporary)?;
    let renamed = async {
        match &file.sha256 {
            Some(sha256) => {
                let mut write = |piece: &[u8]| Ok(new.write_all(piece)?);
                download(client, sha256, &mut write).await?;
            }
            None => new.write_all(&content)?,
        }
        anyhow::Ok(within.rename(&temporary, name)?)
    };
    if let Err(error) = renamed.await {
        let _ = within.remove(&temporary);
        return Err(error);
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_directory_is_rejected() {
        let home = tempfile::tempdir().unwrap();
        prepare(&home.path().join("new/folder")).unwrap();
        let file = home.path().join("file");
        std::fs::write(&file, "").unwrap();
        for directory in [file.clone(), file.join("below")] {
            let error = format!("{:#}", prepare(&directory).unwrap_err());
            let named = format!("--output {}: ", directory.display());
            assert!(error.starts_with(&named), "{error}");
        }
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn outputs_stay_in_directory() {
        // Nothing is asked of it.
        let client = &Client::new("http://127.0.0.1").unwrap();
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join("out/new");
        let file = |name: &str, content: &str| OutputFile {
            content: Some(content.to_owned()),
            name: name.to_owned(),
            truncated: Some(false),
            ..OutputFile::default()
        };
        let files = [
            file("a.csv", "1,2\n"),
            OutputFile {
                content: None,
                content_base64: Some("iVBORw==".to_owned()),
                ..file("plots/one.png", "")
            },
            OutputFile {
                missing: Some("there is no such file".to_owned()),
                name: "none".to_owned(),
                ..OutputFile::default()
            },
        ];
        assert!(save(client, &files, &directory).await.unwrap());
        assert_eq!(std::fs::read(directory.join("a.csv")).unwrap(), b"1,2\n");
        assert_eq!(
            std::fs::read(directory.join("plots/one.png")).unwrap(),
            b"\x89PNG"
        );
        assert!(!directory.join("none").exists());

        let outside = home.path().join("outside");
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(outside.join("secret"), "kept").unwrap();
        std::os::unix::fs::symlink(&outside, directory.join("link")).unwrap();
        std::os::unix::fs::symlink(outside.join("secret"), directory.join("file")).unwrap();
        for name in [
            "../x",
            "/tmp/x",
            "a/../../x",
            "link/x",
            "",
            ".",
            "..",
            "plots",
            "a\0b",
            "a.csv/x",
        ] {
            let saved = save(client, &[file(name, "x")], &directory).await.unwrap();
            assert!(!saved, "{name}");
        }
        assert!(!home.path().join("out/x").exists() && !outside.join("x").exists());
        let written =
            async |name: &str| write(client, &directory, &file(name, "new")).await.unwrap();
        assert_eq!(written("file").await, Written::Replaced);
        assert_eq!(std::fs::read(outside.join("secret")).unwrap(), b"kept");
        assert_eq!(std::fs::read(directory.join("file")).unwrap(), b"new");
        assert_eq!(
            (written("a.csv").await, written("b.csv").await),
            (Written::Replaced, Written::New)
        );
        let mut cut = file("b.csv", "n");
        cut.truncated = Some(true);
        assert!(!save(client, &[cut], &directory).await.unwrap());
        assert_eq!(std::fs::read(directory.join("b.csv")).unwrap(), b"new");
        let left = std::fs::read_dir(&directory).unwrap().count();
        assert_eq!(left, 5, "no temporary file is left");
    }
}
