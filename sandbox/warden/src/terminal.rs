//! Pseudoterminal of a program.
//!
//! The warden creates it, because programs cannot open `/dev/ptmx`. There is at most one at a time,
//! for the run that asked for it. It disappears when its last descriptor is closed.

use std::io;
use std::os::fd::OwnedFd;

use quorun_warden::protocol::WindowSize;
use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::pty::OpenptFlags;
use rustix::termios::Winsize;

/// Control-D. It ends the input of a program that reads lines from a terminal, unless the program
/// has asked for every byte.
pub(crate) const END_OF_INPUT: u8 = 4;

/// The two ends of a terminal.
#[derive(Debug)]
pub(crate) struct Pty {
    pub(crate) warden: OwnedFd,
    pub(crate) program: OwnedFd,
}

/// Creates a terminal.
pub(crate) fn open(size: WindowSize) -> io::Result<Pty> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let warden = rustix::pty::openpt(flags)?;
    rustix::pty::unlockpt(&warden)?;
    // Open the program's end by descriptor, because a name in /dev/pts may belong to another
    // terminal.
    let program = match rustix::pty::ioctl_tiocgptpeer(&warden, flags) {
        // gVisor lacks that call.
        Err(Errno::NOTTY) => rustix::fs::open(
            rustix::pty::ptsname(&warden, Vec::new())?,
            flags.into(),
            Mode::empty(),
        )?,
        opened => opened?,
    };
    resize(&warden, size)?;
    Ok(Pty { warden, program })
}

/// Changes the size of the terminal and notifies the program.
pub(crate) fn resize(warden: &OwnedFd, size: WindowSize) -> io::Result<()> {
    let size = Winsize {
        ws_row: size.rows,
        ws_col: size.columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    Ok(rustix::termios::tcsetwinsize(warden, size)?)
}

/// Prevents programs from making terminals. The warden makes the terminal of a run that needs one.
/// The host has a limited number of terminals for all containers together. A runtime with its
/// own kernel, and so its own terminals, may refuse the change.
pub(crate) fn forbid_new_terminals() {
    match rustix::fs::chmod("/dev/pts/ptmx", Mode::from_raw_mode(0o600)) {
        Err(error) if error != Errno::NOENT => {
            eprintln!("quorun-warden: terminals can be made: /dev/pts/ptmx: {error}");
        }
        _ => {}
    }
}
