//! The capabilities of a container's warden. Beyond those of the session's root, it starts with:
//!
//! | capability | purpose | kept |
//! | --- | --- | --- |
//! | `NET_RAW` | opens the gateway's sockets | until they are open |
//! | `SETPCAP` | keeps all of these from programs | until that is done |
//! | `SYS_ADMIN` | installs filters without `no_new_privs` | until the last filter |
//! | `NET_ADMIN` | changes the routes with the session's hosts | by the first thread |
//! | `SYS_PTRACE` | pauses programs, and reads their calls and open files | by all threads |
//!
//! Only a node that allows hosts grants those for networks. Only a container in which set-ID programs
//! and file capabilities take effect has `SYS_ADMIN`: Linux demands it for a seccomp filter unless
//! the thread has `no_new_privs`, which disables such programs for good.
//!
//! The warden keeps these invariants:
//!
//! - Before it uses the image, the bounding set has only the capabilities of the session's root. No
//!   launcher and no set-ID program can get more.
//! - `SYS_ADMIN` is turned off except while a filter is installed.
//! - Each thread has given up what it does not need before the warden is ready.
//! - Each thread has a capability that programs lack, so root cannot change its scheduling.

use std::io;

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

const ADMIN: CapabilitySet = CapabilitySet::SYS_ADMIN;

/// Capabilities for reading and restoring any file.
const FOR_FILES: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::SETFCAP);

/// Most that the session's root can have. The first thread passes these on to the launchers.
const OF_ROOT: CapabilitySet = FOR_FILES
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::NET_BIND_SERVICE)
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SYS_CHROOT);

/// Capabilities that the first thread has only to pass them on to programs that are root.
pub(super) const ONLY_FOR_ROOT: CapabilitySet =
    CapabilitySet::FSETID.union(CapabilitySet::SYS_CHROOT);

/// Capabilities of the thread of the disk.
pub(super) const OF_DISK: CapabilitySet = FOR_FILES.union(CapabilitySet::SYS_PTRACE);

/// Capabilities of the thread that receives intercepted calls and looks their paths up.
pub(super) const OF_RECEIVER: CapabilitySet =
    CapabilitySet::DAC_OVERRIDE.union(CapabilitySet::SYS_PTRACE);

fn has(wanted: CapabilitySet) -> bool {
    capabilities(None).is_ok_and(|own| own.permitted.contains(wanted))
}

/// Returns whether this is the warden of a container in which set-ID programs take effect.
pub(super) fn allow_set_id() -> bool {
    has(CapabilitySet::SETFCAP) && std::process::id() == 1
}

/// Returns whether the node has granted what a gateway needs. It must precede [`confine`].
pub(super) fn allow_gateway() -> bool {
    has(CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW)
}

/// Keeps the warden's own capabilities from all programs, and gives up those that have done their
/// work. It must precede any use of the image, and the start of any thread.
pub(super) fn confine(has_wire: bool) -> io::Result<()> {
    let mut own = capabilities(None)?;
    for capability in own.permitted - OF_ROOT {
        rustix::thread::remove_capability_from_bounding_set(capability)?;
    }

    let mut needed = OF_ROOT | ADMIN | CapabilitySet::SYS_PTRACE;
    needed.set(CapabilitySet::NET_ADMIN, has_wire);
    own.permitted &= needed;
    own.effective = own.permitted - ADMIN;
    own.inheritable = CapabilitySet::empty();
    Ok(set_capabilities(None, own)?)
}

/// Calls `install` with what a filter needs: `SYS_ADMIN` if this thread has it, and else
/// `no_new_privs`.
pub(super) fn installing<T>(install: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mut own = capabilities(None)?;
    if !own.permitted.contains(ADMIN) {
        rustix::thread::set_no_new_privs(true)?;
        return install();
    }

    own.effective.insert(ADMIN);
    set_capabilities(None, own)?;
    let installed = install();
    own.effective.remove(ADMIN);
    set_capabilities(None, own)?;
    installed
}

/// Takes capabilities from this thread for good.
pub(super) fn give_up(unneeded: CapabilitySet) -> io::Result<()> {
    let mut own = capabilities(None)?;
    own.effective.remove(unneeded);
    own.permitted.remove(unneeded);
    Ok(set_capabilities(None, own)?)
}

/// Starts a thread of the warden, and waits until it has no capabilities but the `needed` ones.
pub(super) fn spawn_thread(
    needed: CapabilitySet,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let (sender, dropped) = std::sync::mpsc::channel();
    std::thread::Builder::new().spawn(move || {
        if sender.send(give_up(!needed)).is_ok() {
            work();
        }
    })?;
    dropped.recv().map_err(io::Error::other)?
}
