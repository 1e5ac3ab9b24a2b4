//! The host's toolchains: what native programs may read, and where they find their commands.
//!
//! Credentials lie beside toolchains, so access is granted by an allow-list. It has the `system`'s
//! directories, and the parts of each `installation` that a command on the node's `PATH` belongs to.
//! Being on `PATH` does not make a directory readable. The `shims` of version managers need the
//! user's home, so the node resolves them once, and programs get the real directories.
//!
//! The kernel grants a directory with everything below it. `grants` therefore replaces a directory
//! that contains something private by its other entries.

mod grants;
mod installation;
mod pattern;
mod shims;
mod system;
#[cfg(test)]
mod tests;
mod threads;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use self::grants::Grants;
use crate::options::Options;

/// Directories that end every `PATH`, because harnesses need the shell and its utilities.
const SYSTEM_PATH: [&str; 2] = ["/usr/bin", "/bin"];

/// Entries that stay private in a directory of `--native-read`.
const CREDENTIALS: &str = ".condarc .env .env.* .git .netrc .npmrc .pypirc .ssh conda-meta condarc \
    config.toml credentials credentials.toml etc/conda etc/npmrc pip.conf uv.toml";

/// Files and environment that native programs get from this host.
#[derive(Debug)]
pub(crate) struct Toolchains {
    /// Existing files and directories that programs may read and execute. One that is reached
    /// through a symbolic link is listed in both spellings.
    pub(crate) readable: Vec<PathBuf>,
    /// The `PATH` of programs.
    pub(crate) path: OsString,
    /// Further environment variables of programs.
    pub(crate) variables: Vec<(String, OsString)>,
    /// The directories of Node's global packages, in the form of `NODE_PATH`.
    pub(crate) node_packages: OsString,
}

/// The part of the node's environment that the search depends on.
struct Surroundings {
    home: Option<PathBuf>,
    temporary: PathBuf,
    path: Vec<PathBuf>,
    library_path: Vec<PathBuf>,
}

impl Toolchains {
    /// Finds the toolchains on this process's `PATH`. Fails if `--native-read` is invalid.
    pub(crate) fn find(options: &Options) -> Result<Self, String> {
        let surroundings = Surroundings {
            home: std::env::home_dir(),
            temporary: std::env::temp_dir(),
            path: directories_in("PATH"),
            library_path: directories_in("LD_LIBRARY_PATH"),
        };
        let mut toolchains = Self::find_in(&surroundings, options)?;
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        toolchains
            .variables
            .extend(threads::variables(processors, |name| {
                std::env::var_os(name)
            }));
        Ok(toolchains)
    }

    /// Returns whether programs find a command, by its name or its absolute path, and may read it.
    pub(crate) fn has_command(&self, command: &str) -> bool {
        self.find_command(command).is_some()
    }

    /// Returns the path under which programs find such a command.
    pub(crate) fn find_command(&self, command: &str) -> Option<PathBuf> {
        let is_readable = |real: PathBuf| {
            real.is_file() && self.readable.iter().any(|path| real.starts_with(path))
        };
        std::env::split_paths(&self.path)
            .map(|directory| directory.join(command))
            .find(|path| path.canonicalize().is_ok_and(is_readable))
    }

    fn find_in(surroundings: &Surroundings, options: &Options) -> Result<Self, String> {
        let home = surroundings.home.as_deref().map(grants::resolve);
        let home = home.as_deref();
        let mut grants = Grants::new(&private_paths(surroundings, options));
        grants.allow(system::readable());
        for path in &options.native_read {
            grants.allow([check_native_read(path, home, &options.data_dir)?]);
        }

        let mut path = shims::resolve(&surroundings.path);
        path.extend(SYSTEM_PATH.map(PathBuf::from));
        for directory in &path {
            grants.allow(installation::behind(directory, home));
        }
        let mut node_packages = vec![PathBuf::from("/node_modules")];
        node_packages.extend(
            path.iter()
                .flat_map(|bin| installation::node_packages(bin, home)),
        );
        grants.allow(
            node_packages
                .iter()
                .filter(|directory| directory.is_dir())
                .cloned(),
        );
        // The first global package makes its directory, below one that is readable already.
        node_packages.retain(|directory| {
            grants.covers(directory) || directory.parent().is_some_and(|lib| grants.covers(lib))
        });

        path.retain(|directory| {
            grants.covers(directory)
                || installation::commands_in(directory).any(|command| grants.covers(&command))
        });

        // Environment modules provide the libraries of a toolchain in this way.
        let mut library_path = Vec::new();
        for directory in &surroundings.library_path {
            let mut libraries = pattern::find(directory, "*.so *.so.*");
            libraries.retain(|library| library.is_file());
            if !libraries.is_empty() {
                library_path.push(directory.clone());
                grants.allow(libraries);
            }
        }
        let mut variables = Vec::new();
        if !library_path.is_empty() {
            variables.push(("LD_LIBRARY_PATH".to_owned(), search_path(library_path)?));
        }

        // Some of its commands, such as `tsc`, are scripts that read this.
        if let Some(prefix) = path.iter().find_map(|bin| installation::conda_prefix(bin)) {
            variables.push(("CONDA_PREFIX".to_owned(), prefix.into()));
        }

        Ok(Self {
            readable: grants.into_paths(),
            path: search_path(path)?,
            variables,
            node_packages: search_path(node_packages)?,
        })
    }
}

/// Returns the paths that no granted directory may contain.
fn private_paths(surroundings: &Surroundings, options: &Options) -> Vec<PathBuf> {
    let mut paths = system::private();
    paths.extend([options.data_dir.clone(), surroundings.temporary.clone()]);
    paths.extend(surroundings.home.clone());
    paths.extend_from_slice(&options.private_paths);
    for directory in &options.native_read {
        paths.extend(pattern::find(directory, CREDENTIALS));
    }
    paths
}

/// Checks a value of `--native-read`, and returns it as an absolute path.
fn check_native_read(path: &Path, home: Option<&Path>, data_dir: &Path) -> Result<PathBuf, String> {
    let option = format!("--native-read {}", path.display());
    let describe = |error: std::io::Error| format!("{option}: {error}");
    let real = path.canonicalize().map_err(describe)?;

    if home.unwrap_or(Path::new("/")).starts_with(&real) {
        return Err(format!(
            "{option} includes the home directory; name the toolchain's own directory"
        ));
    }
    if real.starts_with(grants::resolve(data_dir)) {
        return Err(format!(
            "{option} is part of the data directory; move the toolchain out of it"
        ));
    }
    std::path::absolute(path).map_err(describe)
}

/// Returns the absolute directories in a variable such as `PATH`.
fn directories_in(variable: &str) -> Vec<PathBuf> {
    let value = std::env::var_os(variable).unwrap_or_default();
    let directories = std::env::split_paths(&value);
    directories.filter(|path| path.is_absolute()).collect()
}

/// Returns the value of such a variable, without repetitions.
fn search_path(mut directories: Vec<PathBuf>) -> Result<OsString, String> {
    let mut seen = std::collections::BTreeSet::new();
    directories.retain(|directory| seen.insert(directory.clone()));
    std::env::join_paths(directories).map_err(|error| format!("a toolchain's directory: {error}"))
}
