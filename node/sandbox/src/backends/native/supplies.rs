//! Additions of the standard image to its toolchains, for a host without that image.
//!
//! The files of `sandbox/native` lie beside the warden, where programs can read them. Variables
//! lead the host's tools there. So do the caches, which the node fills outside of any sandbox:
//! only the host's own tools run for that, and no program can write to them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use quorun_languages::Family;
use tokio::process::Command;
use tokio::sync::Mutex;

use crate::backends::host::trees;
use crate::backends::native::toolchains::Toolchains;

macro_rules! source {
    ($path:literal) => {
        include_str!(concat!("../../../../../sandbox/", $path))
    };
}

/// Paths and contents of the files, each with the command for which it is installed.
#[rustfmt::skip]
const FILES: [(&str, &str, &str); 20] = [
    ("node", "node.cjs", source!("native/node.cjs")),
    ("tsc", "bin/tsc", source!("image/bin/tsc")),
    ("tsc", "typescript/tsc", source!("native/typescript/tsc")),
    ("tsc", "typescript/node.d.ts", source!("native/typescript/node.d.ts")),
    ("go", "bin/go", source!("native/bin/go")),
    ("go", "fill_go", source!("native/fill_go")),
    ("python3", "fill_python.py", source!("native/fill_python.py")),
    ("python3", "python/sitecustomize.py", source!("native/python/sitecustomize.py")),
    ("python3", "python/turtle/__init__.py", source!("native/python/turtle/__init__.py")),
    ("python3", "python/quorun_turtle.py", source!("image/zygote/pictures/quorun_turtle.py")),
    ("python3", "python/quorun_figures.py", source!("image/zygote/pictures/quorun_figures.py")),
    ("python3", "python/quorun_template.py", source!("image/zygote/python/quorun_template.py")),
    ("python3", "python/_quorun_template.py", source!("native/python/_quorun_template.py")),
    ("python3", "python/quorun_forks/__init__.py", source!("native/python/quorun_forks/__init__.py")),
    ("python3", "python/quorun_forks/ending.py", source!("native/python/quorun_forks/ending.py")),
    ("python3", "python/quorun_forks/interpreter.py", source!("native/python/quorun_forks/interpreter.py")),
    ("python3", "python/quorun_forks/libc.py", source!("native/python/quorun_forks/libc.py")),
    ("python3", "python/quorun_forks/preloaded.py", source!("native/python/quorun_forks/preloaded.py")),
    ("python3", "python/quorun_forks/process.py", source!("native/python/quorun_forks/process.py")),
    ("python3", "python/quorun_forks/protocol.py", source!("native/python/quorun_forks/protocol.py")),
];

/// The line in which the image's wrapper of TypeScript finds the compiler, and that for this directory.
const COMPILER_OF_IMAGE: &str = "compiler=/usr/local/lib/quorun/typescript/tsc\n";
const OWN_COMPILER: &str = "compiler=${0%/bin/*}/typescript/tsc\n";

/// Time limit for filling a cache. Jobs of its language wait meanwhile.
const FILL_TIMEOUT: Duration = Duration::from_mins(4);

/// The directory with these files. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Supplies(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    directory: PathBuf,
    /// Those commands of [`FILES`] that the host has, with their paths.
    commands: BTreeMap<&'static str, PathBuf>,
    /// The `PATH` and the other variables of the toolchains.
    path: OsString,
    variables: Vec<(String, OsString)>,
    node_packages: OsString,
    /// Whether the caches of Go and of Python were filled. Each lock is held meanwhile.
    has_go_cache: Mutex<bool>,
    has_python_cache: Mutex<bool>,
}

impl Supplies {
    pub(super) fn new(directory: PathBuf, toolchains: &Toolchains) -> Self {
        let commands = FILES.iter().map(|(command, ..)| *command);
        let commands = commands.filter_map(|name| Some((name, toolchains.find_command(name)?)));
        Self(Arc::new(Inner {
            directory,
            commands: commands.collect(),
            path: toolchains.path.clone(),
            variables: toolchains.variables.clone(),
            node_packages: toolchains.node_packages.clone(),
            has_go_cache: Mutex::default(),
            has_python_cache: Mutex::default(),
        }))
    }

    fn files(&self) -> impl Iterator<Item = (PathBuf, &'static str)> {
        let files = FILES.iter().filter(|(command, ..)| self.has(command));
        files.map(|(_, path, content)| (self.0.directory.join(path), *content))
    }

    /// Returns the links by which the wrappers start the host's commands, with their targets.
    fn links(&self) -> impl Iterator<Item = (PathBuf, &PathBuf)> {
        let commands = self.0.commands.iter();
        commands.map(|(name, target)| (self.0.directory.join("real").join(name), target))
    }

    fn has(&self, command: &str) -> bool {
        self.0.commands.contains_key(command)
    }

    /// Writes the files that are missing.
    pub(super) fn install(&self) -> io::Result<()> {
        for (path, content) in self.files().filter(|(path, _)| !path.exists()) {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            // On a full disk, no part of a file may pass for the whole.
            let unfinished = path.with_extension("new");
            fs::write(
                &unfinished,
                content.replacen(COMPILER_OF_IMAGE, OWN_COMPILER, 1),
            )?;
            fs::set_permissions(&unfinished, Permissions::from_mode(0o755))?;
            fs::rename(&unfinished, &path)?;
        }
        for (link, target) in self.links().filter(|(link, _)| !link.is_symlink()) {
            link.parent().map_or(Ok(()), fs::create_dir_all)?;
            symlink(target, link)?;
        }
        Ok(())
    }

    pub(super) fn is_installed(&self) -> bool {
        self.files().all(|(path, _)| path.exists())
            && self.links().all(|(link, _)| link.is_symlink())
    }

    /// Returns the variables of programs that see the files in `directory`. Sessions get the plain commands.
    pub(super) fn variables(
        &self,
        directory: &Path,
        is_for_jobs: bool,
    ) -> Vec<(&'static str, OsString)> {
        // The search for leaks needs `ptrace`, and fails a correct program.
        let mut variables = vec![("LSAN_OPTIONS", "detect_leaks=0".into())];
        if self.has("python3") {
            variables.push(("PYTHONPATH", directory.join("python").into()));
        }
        if self.has("node") {
            variables.push(("NODE_PATH", self.0.node_packages.clone()));
        }
        if is_for_jobs && self.has("node") {
            let script = directory.join("node.cjs").to_string_lossy().into_owned();
            let option = format!("--require={}", serde_json::Value::from(script));
            variables.push(("NODE_OPTIONS", option.into()));
        }
        if is_for_jobs && (self.has("tsc") || self.has("go")) {
            let mut path = OsString::from(directory.join("bin"));
            path.push(":");
            path.push(&self.0.path);
            variables.push(("PATH", path));
        }
        variables
    }

    /// Fills the caches of a family once. Without them, jobs only take longer.
    pub(super) async fn fill_caches(&self, family: Family) {
        let directory = &self.0.directory;
        let (is_filled, mut command) = match (family, self.0.commands.get("python3")) {
            (Family::Go, _) if self.has("go") => {
                let mut command = self.command("/bin/sh".into());
                command
                    .arg(directory.join("fill_go"))
                    .arg(directory.join("cache/go"));
                (&self.0.has_go_cache, command)
            }
            (Family::Python, Some(python)) => {
                let mut command = self.command(python.clone());
                command.arg(directory.join("fill_python.py"));
                command.env("MPLCONFIGDIR", directory.join("cache/matplotlib"));
                (&self.0.has_python_cache, command)
            }
            _ => return,
        };

        let mut is_filled = is_filled.lock().await;
        if std::mem::replace(&mut *is_filled, true) {
            return;
        }
        let filled = tokio::time::timeout(FILL_TIMEOUT, command.output()).await;
        // The other family's files can come and go meanwhile. Its turn opens them.
        let _ = trees::open_to_all(directory);
        let failure = match filled {
            Ok(Ok(output)) if output.status.success() => return,
            Ok(Ok(output)) => format!("{:.500}", String::from_utf8_lossy(&output.stderr)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it has not ended within {FILL_TIMEOUT:?}"),
        };
        tracing::warn!(
            ?family,
            failure,
            "a cache is not filled, so jobs take longer"
        );
    }

    /// Fills the caches again in the background, after they were removed.
    pub(super) fn refill_caches(&self) {
        let supplies = self.clone();
        tokio::spawn(async move {
            for (family, is_filled) in [
                (Family::Python, &supplies.0.has_python_cache),
                (Family::Go, &supplies.0.has_go_cache),
            ] {
                if std::mem::take(&mut *is_filled.lock().await) {
                    supplies.fill_caches(family).await;
                }
            }
        });
    }

    /// Returns a command that sees the variables of a job, and nothing of the user's home.
    fn command(&self, program: PathBuf) -> Command {
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("PATH", &self.0.path)
            .env("HOME", self.0.directory.join("cache"))
            .env("TMPDIR", self.0.directory.join("real"))
            .envs(self.0.variables.iter().cloned())
            .current_dir(&self.0.directory)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapper_of_the_image_fits_the_own_compiler() {
        let wrapper = source!("image/bin/tsc");
        assert!(wrapper.contains(COMPILER_OF_IMAGE));

        let (_, rest) = wrapper.split_once("$compiler --singleThreaded").unwrap();
        let (options, _) = rest.split_once("\"$@\"").unwrap();
        let count = 1 + options
            .split_whitespace()
            .filter(|word| *word != "\\")
            .count();
        assert!(source!("native/typescript/tsc").contains(&format!("\nshift {count}\n")));
    }
}
