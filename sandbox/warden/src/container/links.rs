//! Learns which files get a hard link.
//!
//! A program can link a file, write through the new name and remove that again. No event names the
//! file then, and the events of the new name are those of any temporary file. So the warden
//! [intercepts](super::intercept) `link`, and notes its source.
//!
//! The warden only looks the path up. It neither reads the file nor decides about the call.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use quorun_warden::checkpoint::MAX_PATH;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

use crate::filter;
use crate::intercepted::Intercepted;
use crate::processes::read_kernel_file;

/// Number of calls whose sources are looked up between two searches for changes. Beyond it, any file
/// counts as linked: a lookup costs as much as ten `stat`.
const MAX_CALLS: usize = 256;
/// Time after which a thread that is running has surely left its call.
const CALL_TIME: Duration = Duration::from_secs(10);

/// Sources of the links since the last checkpoint. The threads of the warden share it.
#[derive(Clone, Default)]
pub(super) struct Links(Arc<OnceLock<Mutex<Sources>>>);

#[derive(Default)]
struct Sources {
    /// Last call of each thread, which may not have returned yet: its source if that is known, and its time.
    latest: HashMap<u32, (Option<Vec<u8>>, Instant)>,
    earlier: BTreeSet<Vec<u8>>,
    calls: usize,
    has_unknown: bool,
}

impl Links {
    /// Begins to observe. All further calls of `link` must be [noted](Self::noter).
    pub(super) fn observe(&self) {
        self.0.get_or_init(Mutex::default);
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

    /// Returns a function that notes the source of a call.
    pub(super) fn noter(&self) -> impl Fn(&Intercepted) + Send + use<> {
        let links = self.clone();
        move |call| {
            let is_wanted = links
                .sources()
                .is_some_and(|sources| sources.calls < MAX_CALLS);
            let source = if is_wanted { source(call).ok() } else { None };
            if let Some(mut sources) = links.sources() {
                sources.note(call.tid(), source);
            }
        }
    }
}

impl Sources {
    fn note(&mut self, tid: u32, source: Option<Vec<u8>>) {
        self.calls += 1;
        match self.latest.insert(tid, (source, Instant::now())) {
            Some((Some(earlier), _)) => drop(self.earlier.insert(earlier)),
            Some((None, _)) => self.has_unknown = true,
            None => {}
        }
    }
}

fn may_be_linking(tid: u32) -> bool {
    let call = read_kernel_file(&format!("/proc/{tid}/syscall"));
    call.split_ascii_whitespace().next().is_some_and(|call| {
        call.parse()
            .map_or(true, |call| filter::LINKS.contains(&call))
    })
}

/// Returns the path of the file that a call links. Paths through `/proc/self` and relative ones after a
/// `chroot` are an error, because they can mean something else to the warden.
fn source(call: &Intercepted) -> io::Result<Vec<u8>> {
    let arguments = call.arguments();
    let (directory, address, flags) = match call.number() {
        libc::SYS_linkat => (arguments[0] as i32, arguments[1], arguments[4] as i32),
        _ => (libc::AT_FDCWD, arguments[0], 0),
    };
    let thread = format!("/proc/{}", call.tid());
    let mut path = vec![0; MAX_PATH];
    call.memory()?.read_at(&mut path, address)?;
    path.truncate(path.iter().position(|byte| *byte == 0).unwrap_or(0));
    let (start, scope) = match directory {
        _ if path.starts_with(b"/") => (format!("{thread}/root"), ResolveFlags::IN_ROOT),
        _ if fs::read_link(format!("{thread}/root"))?.as_os_str() != "/" => {
            return Err(io::ErrorKind::Unsupported.into());
        }
        libc::AT_FDCWD => (format!("{thread}/cwd"), ResolveFlags::empty()),
        directory => (format!("{thread}/fd/{directory}"), ResolveFlags::empty()),
    };
    let mut only_path = OFlags::PATH | OFlags::CLOEXEC;
    let start = rustix::fs::open(start, only_path, Mode::empty())?;
    only_path.set(OFlags::NOFOLLOW, flags & libc::AT_SYMLINK_FOLLOW == 0);
    let scope = scope | ResolveFlags::NO_MAGICLINKS;
    let file = openat2(start, path, only_path, Mode::empty(), scope)?;
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok(path.into_os_string().into_vec())
}
