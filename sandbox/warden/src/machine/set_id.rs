//! Machines in which set-ID programs and file capabilities take effect.
//!
//! Linux installs a seccomp filter only for a thread that has `no_new_privs`, which disables such
//! programs for good, or `CAP_SYS_ADMIN`. So the container of such a machine lacks the flag and starts
//! with the capability. The warden keeps these invariants:
//!
//! - The capability leaves the bounding set first, so no program can ever get it.
//! - It is turned off while the warden prepares the image.
//! - Each thread gives it up before it serves the session.
//! - The filters reject the calls that the engine's profile permits because of it.
//!
//! A set-ID program therefore gains at most what the session's root has.

use std::io;

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

const ADMIN: CapabilitySet = CapabilitySet::SYS_ADMIN;

/// Returns whether this is the warden of such a machine.
pub(super) fn is_enabled() -> bool {
    let may_set =
        capabilities(None).is_ok_and(|own| own.permitted.contains(CapabilitySet::SETFCAP));
    may_set && std::process::id() == 1
}

/// Keeps the capability from all programs, and turns it off. It must precede any use of the image.
pub(super) fn confine_admin() -> io::Result<()> {
    rustix::thread::remove_capability_from_bounding_set(ADMIN)?;
    let mut own = capabilities(None)?;
    own.effective.remove(ADMIN);
    own.inheritable.remove(ADMIN);
    Ok(set_capabilities(None, own)?)
}

/// Calls `install` with what a filter needs: the capability if this thread has it, and else the flag.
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

/// Takes the capability from this thread for good.
pub(super) fn drop_admin() -> io::Result<()> {
    let mut own = capabilities(None)?;
    own.effective.remove(ADMIN);
    own.permitted.remove(ADMIN);
    Ok(set_capabilities(None, own)?)
}

/// Starts a thread of the warden, and waits until it has given the capability up.
pub(super) fn spawn_thread(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (sender, dropped) = std::sync::mpsc::channel();
    std::thread::Builder::new().spawn(move || {
        if sender.send(drop_admin()).is_ok() {
            work();
        }
    })?;
    dropped.recv().map_err(io::Error::other)?
}
