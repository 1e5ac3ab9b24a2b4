//! The warden's program, which the node carries.

use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use quorun_warden::protocol::container::KERNEL_MARK;

use crate::kernel;

static PROVIDED: OnceLock<&[u8]> = OnceLock::new();

/// Provides the warden's static binary for all back ends of this process. Call it before one starts.
pub fn provide_warden(program: &'static [u8]) {
    PROVIDED.get_or_init(|| program);
}

/// The statically linked program, built for the node's target architecture.
pub static PROGRAM: LazyLock<&[u8]> = LazyLock::new(|| {
    #[cfg(test)]
    provide_warden(&quorun_embedded::WARDEN);
    // The binary provides it before it reads its command, and each suite with its options.
    PROVIDED.get().expect("an earlier call of provide_warden")
});

/// Short hash that identifies this version of the program, and of the kernel beside it.
pub static HASH: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = blake3::Hasher::new();
    for (_, source) in kernel::beside_warden() {
        hasher.update(source);
    }
    hasher.update(&PROGRAM).finalize().to_hex()[..16].to_owned()
});

/// Writes the program and the kernel to a directory of this host. Returns the program's path.
pub fn install(directory: &Path) -> io::Result<PathBuf> {
    std::fs::create_dir_all(directory.join(KERNEL_MARK))?;
    let program = directory.join(format!("quorun-warden-{}", *HASH));
    if std::fs::read(&program).ok().as_deref() != Some(*PROGRAM) {
        let unfinished = program.with_extension(format!("new-{}", std::process::id()));
        let mut file = std::fs::File::create(&unfinished)?;
        file.write_all(*PROGRAM)?;
        file.set_permissions(std::fs::Permissions::from_mode(0o755))?;
        // Synced before the rename, so that a file with the final name is complete even after a
        // power failure.
        file.sync_all()?;
        drop(file);
        std::fs::rename(&unfinished, &program)?;
    }
    kernel::beside_warden()
        .try_for_each(|(name, source)| std::fs::write(directory.join(name), source))?;
    Ok(program)
}

/// Returns whether the files that [`install`] has written are still there.
pub(crate) fn is_installed(program: &Path) -> bool {
    program.exists()
        && kernel::beside_warden().all(|(name, _)| program.with_file_name(name).exists())
}

/// Starts an installed program, and repeats that while its file is busy. If another thread has forked
/// during [`install`], that child briefly holds a copy of the descriptor that wrote the file.
pub fn spawn<T>(mut start: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..50 {
        match start() {
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {
                std::thread::sleep(Duration::from_millis(10));
            }
            started => return started,
        }
    }
    start()
}
