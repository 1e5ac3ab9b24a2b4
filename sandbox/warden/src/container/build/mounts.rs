//! `RUN --mount`. A container cannot mount anything, so what is at the path is moved aside for the step.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use quorun_warden::protocol::build::{Destination, Mount, Mounted, STAGED};

use super::place::{Placer, resolve};
use super::{mode, named, within};
use crate::container::file_calls::{remove, rename};

/// Paths that a mount uses.
struct Places {
    target: PathBuf,
    /// What was at the target.
    hidden: PathBuf,
    /// Link to the first directory above the target that existed.
    existing: PathBuf,
    cache: Option<PathBuf>,
}

impl Places {
    fn of(root: &Path, mount: &Mount) -> io::Result<Self> {
        let staged = within(root, STAGED);
        fs::create_dir_all(&staged)?;
        let target = resolve(root, Path::new(&mount.target.path))?;
        if target == root {
            return Err(io::Error::other(
                "the root directory cannot be the target of a mount",
            ));
        }
        Ok(Self {
            target,
            hidden: staged.join(format!("hidden-{}", mount.number)),
            existing: staged.join(format!("existing-{}", mount.number)),
            cache: match &mount.content {
                Mounted::Cache(id) => Some(staged.join(blake3::hash(id.as_bytes()).to_string())),
                Mounted::Nothing | Mounted::Empty => None,
            },
        })
    }
}

pub(super) fn mount(root: &Path, mount: &Mount) -> io::Result<()> {
    let Places {
        target,
        hidden,
        existing,
        cache,
    } = Places::of(root, mount)?;
    let mut parents = target.ancestors().skip(1);
    symlink(parents.find(|one| one.exists()).unwrap_or(root), existing)?;
    if target.exists() {
        rename(&target, &hidden).map_err(|error| named(&target, &error))?;
    }
    let path = Path::new(&mount.target.path);
    Placer::new(root, &Destination::default())?.make_directories(path.parent().unwrap_or(path))?;
    if let Some(cache) = cache.filter(|cache| cache.exists()) {
        rename(&cache, &target)?;
    } else if !matches!(mount.content, Mounted::Nothing) {
        Placer::new(root, &mount.target)?.make_directories(path)?;
        let change = mount.target.mode.as_deref().unwrap_or("755");
        fs::set_permissions(
            target,
            Permissions::from_mode(mode::changed(0, change, true)?),
        )?;
    }
    Ok(())
}

pub(super) fn unmount(root: &Path, mount: &Mount) -> io::Result<()> {
    let Places {
        target,
        hidden,
        existing,
        cache,
    } = Places::of(root, mount)?;
    match cache.filter(|cache| target.exists() && !cache.exists()) {
        Some(cache) => rename(&target, &cache)?,
        None => remove(&target)?,
    }
    if hidden.exists() {
        rename(&hidden, &target).map_err(|error| named(&target, &error))?;
    }
    let kept = fs::read_link(&existing)?;
    for parent in target.ancestors().skip(1).take_while(|one| *one != kept) {
        // It stays if the step has put something else there.
        let _ = fs::remove_dir(parent);
    }
    fs::remove_file(existing)
}
