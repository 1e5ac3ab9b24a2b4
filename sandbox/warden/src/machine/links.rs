//! Learns which files get a hard link.
//!
//! A program can link a file, write through the new name and remove that again. No event names the
//! file then, and the events of the new name are those of any temporary file. So a filter makes `link`
//! wait until the warden has noted its source. This needs Linux 5.6, and a container.
//!
//! The warden only looks the path up. It neither reads the file nor decides about the call.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use quorun_warden::checkpoint::MAX_PATH;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

use super::descriptor::Descriptor;
use crate::processes::read_kernel_file;
use crate::{filter, gvisor};

/// Size of the paths that are kept, in bytes. Beyond it, any file counts as linked.
const MAX_BYTES: usize = 1 << 20;
/// Time after which a thread that is running has surely left its call.
const CALL_TIME: Duration = Duration::from_secs(10);

/// Sources of the links since the last checkpoint. Both threads of the warden share it.
#[derive(Clone, Default)]
pub(super) struct Links(Arc<OnceLock<Mutex<Sources>>>);

#[derive(Default)]
struct Sources {
    /// Last call of each thread, which may not have returned yet: its source if that is known, and its time.
    latest: HashMap<u32, (Option<Vec<u8>>, Instant)>,
    earlier: BTreeSet<Vec<u8>>,
    bytes: usize,
    has_unknown: bool,
}

impl Links {
    /// Installs the filter for the processes that this thread starts, if the kernel can do that.
    /// Returns the future that must answer them. It ends only with an error.
    pub(super) fn observe(&self, is_contained: bool) -> impl Future<Output = io::Result<()>> {
        let is_possible = is_contained && !gvisor::is_kernel() && linux_version() >= Some((5, 6));
        let listener = is_possible.then(filter::report_links).and_then(Result::ok);
        if listener.is_some() {
            self.0.get_or_init(Mutex::default);
        }
        async move {
            let Some(listener) = listener else {
                return std::future::pending().await;
            };
            let listener = Descriptor::new(listener)?;
            loop {
                listener.changed().await?;
                while is_readable(listener.fd()) {
                    self.answer(listener.fd());
                    tokio::task::consume_budget().await;
                }
            }
        }
    }

    pub(super) fn are_observed(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns the paths that can have got a link since the last call, or `None` if any can.
    pub(super) fn take(&self) -> Option<BTreeSet<Vec<u8>>> {
        let Some(mut sources) = self.sources() else {
            return Some(BTreeSet::new());
        };
        let taken = std::mem::take(&mut *sources);
        let mut paths = (!taken.has_unknown).then_some(taken.earlier);
        for (tid, (source, began)) in taken.latest {
            match (&mut paths, &source) {
                (Some(paths), Some(source)) => drop(paths.insert(source.clone())),
                _ => paths = None,
            }
            if began.elapsed() < CALL_TIME && may_be_linking(tid) {
                sources.latest.insert(tid, (source, began));
            }
        }
        paths
    }

    fn sources(&self) -> Option<MutexGuard<'_, Sources>> {
        Some(self.0.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Notes the source of a call, and lets it go on. A signal can withdraw the call at any time.
    fn answer(&self, listener: &OwnedFd) {
        let listener = listener.as_raw_fd();
        // SAFETY: the structure consists of integers, and is the one that this request fills.
        let call = unsafe {
            let mut call: libc::seccomp_notif = std::mem::zeroed();
            if libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) != 0 {
                return;
            }
            call
        };
        let source = source(&call).ok();
        if let Some(mut sources) = self.sources() {
            sources.note(call.pid, source);
        }
        let mut answer = libc::seccomp_notif_resp {
            id: call.id,
            val: 0,
            error: 0,
            flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        };
        // SAFETY: the pointer is to a live value of the type that this request reads.
        unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) };
    }
}

impl Sources {
    fn note(&mut self, tid: u32, source: Option<Vec<u8>>) {
        self.bytes += source.as_ref().map_or(0, Vec::len);
        let source = source.filter(|_| self.bytes <= MAX_BYTES);
        match self.latest.insert(tid, (source, Instant::now())) {
            Some((Some(earlier), _)) => drop(self.earlier.insert(earlier)),
            Some((None, _)) => self.has_unknown = true,
            None => {}
        }
    }
}

fn linux_version() -> Option<(u32, u32)> {
    let release = read_kernel_file("/proc/sys/kernel/osrelease");
    let mut numbers = release.split(|sign: char| !sign.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Returns whether a call waits. Receiving would block otherwise.
fn is_readable(listener: &OwnedFd) -> bool {
    let mut watched = [PollFd::new(listener, PollFlags::IN)];
    rustix::io::retry_on_intr(|| poll(&mut watched, Some(&Timespec::default()))).is_ok()
        && watched[0].revents().contains(PollFlags::IN)
}

fn may_be_linking(tid: u32) -> bool {
    let call = read_kernel_file(&format!("/proc/{tid}/syscall"));
    call.split_ascii_whitespace().next().is_some_and(|call| {
        call.parse()
            .map_or(true, |call| filter::LINKS.contains(&call))
    })
}

/// Returns the path of the file that a call links. Paths through `/proc/self` are an error, because
/// they mean something else to the warden.
fn source(call: &libc::seccomp_notif) -> io::Result<Vec<u8>> {
    let arguments = call.data.args;
    let (folder, address, flags) = match libc::c_long::from(call.data.nr) {
        libc::SYS_linkat => (arguments[0] as i32, arguments[1], arguments[4] as i32),
        _ => (libc::AT_FDCWD, arguments[0], 0),
    };
    let thread = format!("/proc/{}", call.pid);
    let mut path = vec![0; MAX_PATH];
    File::open(format!("{thread}/mem"))?.read_at(&mut path, address)?;
    path.truncate(path.iter().position(|byte| *byte == 0).unwrap_or(0));
    let (start, scope) = match folder {
        _ if path.starts_with(b"/") => (format!("{thread}/root"), ResolveFlags::IN_ROOT),
        libc::AT_FDCWD => (format!("{thread}/cwd"), ResolveFlags::empty()),
        folder => (format!("{thread}/fd/{folder}"), ResolveFlags::empty()),
    };
    let mut only_path = OFlags::PATH | OFlags::CLOEXEC;
    let start = rustix::fs::open(start, only_path, Mode::empty())?;
    only_path.set(OFlags::NOFOLLOW, flags & libc::AT_SYMLINK_FOLLOW == 0);
    let scope = scope | ResolveFlags::NO_MAGICLINKS;
    let file = openat2(start, path, only_path, Mode::empty(), scope)?;
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok(path.into_os_string().into_vec())
}
