//! Recognizes installations of toolchains, and selects their readable parts.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::pattern;

/// Parts of every installation. Package managers keep their settings in its root and in `etc`.
const COMMON_PARTS: &str = "bin include lib lib64 libexec share";
/// Further parts of a conda environment.
const CONDA_PARTS: &str = "*-conda-linux-gnu etc/fonts fonts ssl/cacert.pem ssl/openssl.cnf";
/// Parts of a virtual environment. It can share `bin` and `lib` with a project.
const VENV_PARTS: &str = "pyvenv.cfg bin/python bin/python3* lib*/python3* lib*/pypy3*";
/// Number of bytes at the start of a script in which it names its interpreter.
const SCRIPT_HEAD: u64 = 512;

/// A command that is installed as `PREFIX/bin/COMMAND`.
struct Tool {
    command: &'static str,
    /// Patterns below the prefix. A match tells an installation from a project with a wrapper.
    evidence: &'static str,
    /// Patterns of its parts besides the common ones.
    parts: &'static str,
}

const fn tool(command: &'static str, evidence: &'static str, parts: &'static str) -> Tool {
    Tool {
        command,
        evidence,
        parts,
    }
}

const TOOLS: &[Tool] = &[
    tool("python3", "lib*/python3*/os.py", ""),
    tool("pypy3", "lib/pypy3*/os.py", ""),
    tool("node", "include/node lib/node_modules/npm", ""),
    tool("tsc", "lib/tsc.js", "node_modules package.json"),
    tool("esbuild", "lib/main.js", "node_modules package.json"),
    tool(
        "java",
        "lib/jvm.cfg",
        "conf/*.properties conf/security release",
    ),
    tool("go", "pkg/tool", "VERSION go.env pkg/include pkg/tool src"),
    tool("rustc", "lib/rustlib", ""),
    tool("gcc", "lib*/gcc", "*-linux-gnu"),
    tool("as", "*-linux-gnu/bin/as lib*/ldscripts", "*-linux-gnu"),
    tool("ruby", "lib*/ruby/*/rubygems.rb", ""),
    tool("perl", "lib/5.* lib/perl5/5.*", ""),
    tool("php", "include/php/main", ""),
    tool("sqlite3", "include/sqlite3.h", ""),
];

/// Returns the paths that the known commands would have in a directory.
pub(super) fn commands_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    TOOLS.iter().map(move |tool| directory.join(tool.command))
}

/// Returns the readable parts of the installations that a directory of `PATH` leads to.
pub(super) fn behind(directory: &Path, home: Option<&Path>) -> Vec<PathBuf> {
    let mut parts = of_commands(directory, home);
    let Some(prefix) = prefix_of(directory) else {
        return parts;
    };

    if conda_prefix(directory).is_some() && !is_shared(prefix, home) {
        parts.extend(pattern::find(prefix, COMMON_PARTS));
        parts.extend(pattern::find(prefix, CONDA_PARTS));
    }

    if let Ok(settings) = std::fs::read_to_string(prefix.join("pyvenv.cfg")) {
        parts.extend(pattern::find(prefix, VENV_PARTS));
        let scripts = pattern::find(directory, "*").into_iter();
        parts.extend(scripts.filter(|script| is_entry_point(script, directory)));

        // The interpreter can be a copy, which does not lead to the standard library.
        let mut pairs = settings.lines().filter_map(|line| line.split_once('='));
        if let Some((_, base)) = pairs.find(|(key, _)| key.trim() == "home") {
            parts.extend(of_commands(Path::new(base.trim()), home));
        }
    }
    parts
}

/// Returns the conda environment whose `bin` a directory is.
pub(super) fn conda_prefix(directory: &Path) -> Option<&Path> {
    prefix_of(directory).filter(|prefix| prefix.join("conda-meta").is_dir())
}

/// Returns the directories in which npm installs the global packages whose commands, or whose Node, a
/// directory of `PATH` has. They need not exist.
pub(super) fn node_packages(directory: &Path, home: Option<&Path>) -> Vec<PathBuf> {
    let node = directory.join("node").canonicalize().ok();
    let directories = [Some(directory), node.as_deref().and_then(Path::parent)];
    let prefixes = directories.into_iter().flatten().filter_map(prefix_of);
    let prefixes = prefixes.filter(|prefix| !is_shared(prefix, home));
    Vec::from_iter(prefixes.map(|prefix| prefix.join("lib/node_modules")))
}

/// Returns the parts of the installations to which the known commands in a directory belong.
fn of_commands(directory: &Path, home: Option<&Path>) -> Vec<PathBuf> {
    let mut parts = Vec::new();
    for tool in TOOLS {
        let command = directory.join(tool.command);
        let Ok(real) = command.canonicalize() else {
            continue;
        };
        let Some(prefix) = real.parent().and_then(prefix_of) else {
            continue;
        };
        if is_shared(prefix, home) || pattern::find(prefix, tool.evidence).is_empty() {
            continue;
        }

        // Version managers select an installation with a link, such as `current`.
        let link = prefix_of(directory)
            .filter(|link| link.canonicalize().is_ok_and(|target| target == prefix));
        let spelling = link.unwrap_or(prefix);
        parts.extend(pattern::find(spelling, COMMON_PARTS));
        parts.extend(pattern::find(spelling, tool.parts));
        if prefix.join("conda-meta").is_dir() {
            parts.extend(pattern::find(spelling, CONDA_PARTS));
        }
        parts.push(command);
    }
    parts
}

fn prefix_of(directory: &Path) -> Option<&Path> {
    directory.parent().filter(|_| directory.ends_with("bin"))
}

/// Returns whether the `bin` and `share` of a prefix also hold the user's own files.
fn is_shared(prefix: &Path, home: Option<&Path>) -> bool {
    let Ok(real) = prefix.canonicalize() else {
        return true;
    };
    real.ends_with(".local") || home.is_some_and(|home| home.starts_with(&real))
}

/// Returns whether a file is the command of a package in a virtual environment, such as `pytest`.
fn is_entry_point(script: &Path, directory: &Path) -> bool {
    if !script.is_file() {
        return false;
    }
    let mut head = Vec::new();
    let read = File::open(script).and_then(|file| file.take(SCRIPT_HEAD).read_to_end(&mut head));

    // Installers start an interpreter with a long path through the shell, in the second line.
    let interpreter = directory.join("python").display().to_string();
    let names_interpreter = |line: &str| {
        (line.starts_with("#!") || line.starts_with("'''exec'")) && line.contains(&interpreter)
    };
    let head = String::from_utf8_lossy(&head);
    read.is_ok() && head.lines().take(2).any(names_interpreter)
}
