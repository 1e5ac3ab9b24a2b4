//! The `quorun cluster backup` command.

use std::io::{self, IsTerminal as _, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};
use futures::future::LocalBoxFuture;
use http::Method;
use http_body_util::BodyExt as _;
use indicatif::ProgressBar;
use quorun_api::backup::{Contents, Part, Section, Unpacker};
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_client::{Answer, success_body};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::partial_file::{PartialFile, free};
use super::progress;
use crate::system::{Signal, Signals};

/// Arguments of `quorun cluster backup`.
#[derive(Args, Debug)]
pub struct BackupArgs {
    /// Backup file; - for standard output
    file: PathBuf,
    /// Replace FILE if it exists
    #[arg(long)]
    force: bool,
    /// Stored files to include [default: all, unless they are in object storage]
    #[arg(long, value_name = "WHICH")]
    files: Option<FileChoice>,
    /// Leave out stored files whose content cannot be read, instead of failing
    #[arg(long)]
    skip_missing: bool,
    #[command(flatten)]
    target: Target,
}

/// Stored files in a backup.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum FileChoice {
    All,
    None,
}

/// Downloads a backup. The file gets its final name only after it is complete and synced to disk.
pub fn backup(args: BackupArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let to_stdout = args.file.as_os_str() == "-";
        let path = if to_stdout {
            let refused = "standard output is a terminal; name a file, or redirect it";
            ensure!(
                !io::stdout().is_terminal(),
                usage(&anyhow::anyhow!(refused))
            );
            None
        } else {
            Some(free(&args.file, args.force).map_err(|error| usage(&error))?)
        };
        let client = args.target.client()?;
        let mut url = format!("/v1/cluster/backup?skip_missing={}", args.skip_missing);
        match args.files {
            Some(FileChoice::All) => url.push_str("&files=all"),
            Some(FileChoice::None) => url.push_str("&files=none"),
            None => {}
        }
        let answer = client.send(Method::GET, &url, None).await?;
        if !answer.status().is_success() {
            success_body::<Value>(answer).await?;
            bail!("the node has not sent a backup");
        }
        let Some(path) = path else {
            let received = receive(answer, args.skip_missing, &mut io::stdout().lock()).await?;
            eprint!("{}", received.notes());
            return Ok(ExitCode::SUCCESS);
        };
        let mut unfinished = PartialFile::create_beside(&path)?;
        let mut signals = Signals::listen()?;
        let received = tokio::select! {
            received = receive(answer, args.skip_missing, &mut unfinished.file) => received,
            signal = signals.next() => match signal {
                Signal::Interrupt => bail!("interrupted; there is no backup"),
                Signal::Terminate => bail!("terminated; there is no backup"),
            },
        };
        let received = received?;
        free(&args.file, args.force)?;
        unfinished
            .finish(&path)
            .with_context(|| format!("write {}", path.display()))?;
        eprint!("{}", received.notes());
        let Received {
            bytes,
            files,
            missing,
            contents,
            ..
        } = received;
        if args.target.json {
            let left_out = contents.left_out;
            println!(
                "{}",
                json!({ "file": path, "bytes": bytes, "files": files, "missing": missing, "left_out": left_out })
            );
        } else {
            let path = path.display();
            println!("{path}: {bytes} bytes with {files} stored files, verified");
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// A backup that is being received and verified.
#[derive(Default)]
struct Received {
    unpacker: Unpacker,
    skip_missing: bool,
    contents: Contents,
    /// SHA-256 of the current file, and the hash of its content so far.
    file: Option<(String, Sha256)>,
    bytes: u64,
    /// Number of files that are complete.
    files: u64,
    /// SHA-256 of each file that is not in the backup because it cannot be read.
    missing: Vec<String>,
}

impl Received {
    /// Adds the next bytes.
    fn add(&mut self, piece: &[u8], bar: &ProgressBar) -> anyhow::Result<()> {
        self.bytes += piece.len() as u64;
        self.unpacker.add(piece);
        while let Some(part) = self.unpacker.next_part()? {
            match part {
                Part::Data(data) => {
                    bar.inc(data.len() as u64);
                    if let Some((_, hash)) = &mut self.file {
                        hash.update(&data);
                    }
                }
                Part::Section(Section::Unavailable { reason }) => {
                    let (sha256, _) = self.file.take().unwrap_or_default();
                    ensure!(
                        self.skip_missing,
                        "the stored file {sha256} cannot be read: {reason}; --skip-missing makes a backup without it"
                    );
                    self.missing.push(sha256);
                }
                Part::Section(section) => {
                    self.finish_file()?;
                    match section {
                        Section::Ledger(contents) => {
                            bar.set_length(contents.bytes);
                            self.contents = contents;
                        }
                        Section::File { sha256 } => self.file = Some((sha256, Sha256::new())),
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    fn finish_file(&mut self) -> anyhow::Result<()> {
        if let Some((sha256, hash)) = self.file.take() {
            ensure!(
                hex::encode(hash.finalize()) == sha256,
                "the stored file {sha256} is damaged in the backup: its SHA-256 is wrong"
            );
            self.files += 1;
        }
        Ok(())
    }

    /// Returns lines that say what the backup lacks.
    fn notes(&self) -> String {
        let Contents {
            left_out, storage, ..
        } = &self.contents;
        let mut notes = String::new();
        for sha256 in &self.missing {
            notes += &format!("quorun: the stored file {sha256} is not in the backup\n");
        }
        if *left_out > 0 {
            let place = if storage.is_empty() {
                String::new()
            } else {
                format!("; {storage} has them")
            };
            notes += &format!("quorun: {left_out} stored files are not in the backup{place}\n");
        }
        notes
    }
}

/// Writes a response body and verifies it.
async fn receive(
    answer: Answer,
    skip_missing: bool,
    to: &mut impl Write,
) -> anyhow::Result<Received> {
    let mut body = answer.into_body();
    let bar = progress::bar(0);
    let mut received = Received {
        skip_missing,
        ..Received::default()
    };
    while let Some(frame) = body.frame().await {
        let frame = frame.with_context(|| match received.unpacker.finish() {
            Err(cut) => cut.to_string(),
            Ok(()) => "the connection was cut".to_owned(),
        })?;
        if let Ok(piece) = frame.into_data() {
            received.add(&piece, &bar)?;
            to.write_all(&piece).context("write the backup")?;
        }
    }
    to.flush().context("write the backup")?;
    received.unpacker.finish()?;
    bar.finish_and_clear();
    Ok(received)
}
