//! The commands `quorun up`, `quorun down` and `quorun images`.
//!
//! The program carries `deploy.sh` with the recipes of the images. It unpacks them to a directory of
//! the user, and runs the script with itself as the program of the nodes. The shared code is a
//! script because, in a checkout, it builds the images while the program still compiles.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, io};

use anyhow::Context as _;
use clap::Args;

/// Path from the top of the tree, mode and content of a file.
type CarriedFile = (&'static str, u32, &'static [u8]);

static CARRIED: &[CarriedFile] = include!(concat!(env!("OUT_DIR"), "/carried.rs"));

/// Options of the commands that build images.
#[derive(Args, Debug)]
struct BuildArgs {
    /// If no container engine is running, install and start Docker (Debian and Ubuntu; needs root
    /// or sudo)
    #[arg(long)]
    install_engine: bool,
    /// Rebuild the images even if their definitions are unchanged, to get newer packages
    #[arg(long)]
    rebuild: bool,
}

impl BuildArgs {
    fn options(&self) -> impl Iterator<Item = &'static str> + use<> {
        let install = self.install_engine.then_some("--install-engine");
        install
            .into_iter()
            .chain(self.rebuild.then_some("--rebuild"))
    }
}

/// Options of `quorun up`.
#[derive(Args, Debug)]
pub struct UpArgs {
    #[command(flatten)]
    build: BuildArgs,
    /// Start only this node, with an empty data directory, after it was removed or has lost its disk
    #[arg(long, value_name = "N", value_parser = ["1", "2", "3"], exclusive = true)]
    replace: Option<String>,
    /// Start only this node, with its data and settings, after it was killed
    #[arg(long, value_name = "N", value_parser = ["1", "2", "3"], exclusive = true)]
    start: Option<String>,
}

/// Options of `quorun down`.
#[derive(Args, Debug)]
pub struct DownArgs {
    /// Delete the nodes' data as well
    #[arg(long)]
    volumes: bool,
    /// End only this node, at once, as a crash would
    #[arg(long, value_name = "N", value_parser = ["1", "2", "3"], exclusive = true)]
    kill: Option<String>,
}

/// Options of `quorun images`.
#[derive(Args, Debug)]
pub struct ImagesArgs {
    #[command(flatten)]
    build: BuildArgs,
    /// Also build the images of additional languages: all of them, or a list such as light,jvm
    #[arg(long, value_name = "NAMES", num_args = 0..=1, default_missing_value = "")]
    extra: Option<String>,
    /// Also provide the image of a node with the standard languages, for an unprivileged container
    #[arg(long)]
    native: bool,
}

/// Starts the local cluster, or brings it to this version.
pub fn up(args: &UpArgs) -> anyhow::Result<ExitCode> {
    if let Some(node) = &args.replace {
        exec(script("replace")?.arg(node))
    } else if let Some(node) = &args.start {
        exec(script("start")?.arg(node))
    } else {
        exec(script("up")?.args(args.build.options()))
    }
}

/// Stops the local cluster, or kills one of its nodes.
pub fn down(args: &DownArgs) -> anyhow::Result<ExitCode> {
    match &args.kill {
        Some(node) => exec(script("kill")?.arg(node)),
        None => exec(script("down")?.args(args.volumes.then_some("--volumes"))),
    }
}

/// Builds or pulls the images of sandboxes.
pub fn images(args: &ImagesArgs) -> anyhow::Result<ExitCode> {
    let extra = args.extra.as_deref().map(|names| match names {
        "" => "--extra".to_owned(),
        names => format!("--extra={names}"),
    });
    let native = args.native.then_some("--native");
    let options = args.build.options().chain(native);
    exec(script("images")?.args(options).args(extra))
}

/// Replaces this process, so that signals and the exit code are the script's.
fn exec(script: &mut Command) -> anyhow::Result<ExitCode> {
    Err(script.exec()).context("start bash, which this command needs")
}

fn script(command: &str) -> anyhow::Result<Command> {
    let directory = env::var_os("XDG_DATA_HOME")
        .map(PathBuf::from)
        .filter(|directory| directory.is_absolute())
        .or_else(|| Some(env::home_dir()?.join(".local/share")))
        .context("this user has no home directory; set XDG_DATA_HOME")?
        .join("quorun-local");
    unpack(CARRIED, &directory)
        .with_context(|| format!("write to {} (XDG_DATA_HOME moves it)", directory.display()))?;
    let mut script = Command::new("bash");
    script.arg(directory.join("deploy.sh")).arg(command);
    script.env(
        "INSTALLED_QUORUN",
        env::current_exe().context("find this program")?,
    );
    if let Some(releases) = option_env!("QUORUN_RELEASES") {
        script.env("INSTALLED_RELEASES", releases);
    }
    // The script works in its own directory.
    for name in ["QUORUN_FILES", "QUORUN_TOKEN_FILE", "QUORUN_PROGRAM"] {
        if let Some(path) = env::var_os(name).and_then(|path| fs::canonicalize(path).ok()) {
            script.env(name, path);
        }
    }
    Ok(script)
}

/// Replaces the files of another version. The user's own, such as `.env`, stay.
fn unpack(files: &[CarriedFile], directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let lock = File::create(directory.join(".lock"))?;
    lock.lock()?;
    let mut hasher = blake3::Hasher::new();
    for (name, _, content) in files {
        hasher.update(name.as_bytes()).update(content);
    }
    let (stamp, version) = (directory.join(".version"), hasher.finalize().to_string());
    if fs::read_to_string(&stamp).is_ok_and(|found| found == version)
        && files.iter().all(|(name, ..)| directory.join(name).exists())
    {
        return Ok(());
    }
    fs::write(&stamp, "")?;
    let tops: BTreeSet<_> = files
        .iter()
        .filter_map(|(name, ..)| name.split('/').next())
        .collect();
    for path in tops.into_iter().map(|top| directory.join(top)) {
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else if path.exists() {
            // A script that still runs keeps reading the old file.
            fs::remove_file(path)?;
        }
    }
    for (name, mode, content) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(&path, content)?;
        fs::set_permissions(path, Permissions::from_mode(*mode))?;
    }
    fs::write(stamp, version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_version_replaces_only_carried_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let old: [CarriedFile; 2] = [("deploy.sh", 0o644, b"old"), ("sandbox/old", 0o644, b"")];
        unpack(&old, directory.path()).unwrap();
        fs::write(path(".env"), "").unwrap();
        unpack(CARRIED, directory.path()).unwrap();
        assert!(path(".env").exists() && !path("sandbox/old").exists());
        assert!(fs::read(path("deploy.sh")).unwrap().starts_with(b"#!"));
    }

    #[test]
    fn build_in_container_sees_carried_files() {
        let lines = include_str!("../../../.dockerignore").lines();
        let admitted: Vec<_> = lines.filter_map(|line| line.strip_prefix('!')).collect();
        for (name, ..) in CARRIED {
            assert!(
                admitted.iter().any(|top| Path::new(name).starts_with(top)),
                "{name}"
            );
        }
    }
}
