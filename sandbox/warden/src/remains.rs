//! Resources that the kernel still holds for a job after its processes have ended and its directories
//! are empty.
//!
//! Unix sockets that were sent over each other outlive all processes, together with every file that
//! was sent along. The kernel searches for such rings when a Unix socket is closed. Since Linux 6.9
//! it does so asynchronously, in a kernel thread, and reports its end to no one. The warden
//! therefore checks the resources that the next job would miss: free space in the file systems in
//! memory, and memory of the container.
//!
//! The kernel also caches an entry for each path that a job has looked up, at the container's
//! expense: 100 MiB after a walk over the image. It drops them when memory is short, but their memory
//! returns only after an RCU grace period. On a busy host the kernel gives up before that, and
//! kills a job that is far below its limit. The warden cannot empty this cache, so it reports the
//! sandbox as *worn*.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::cgroup::Cgroup;
use crate::kernel_file::KernelFile;
use crate::{gvisor, processes, socket_count};

/// Maximum time to wait for the kernel. Its figures for a container's memory can be two seconds
/// old.
const PATIENCE: Duration = Duration::from_secs(4);

/// Maximum time to wait until the kernel has freed its objects for the files that were just wiped.
const KERNEL_GRACE: Duration = Duration::from_secs(1);

/// Pauses between two checks: the first and the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

/// Memory beyond that of the warden that gVisor may report for an empty sandbox, in bytes.
const GVISOR_TOLERANCE: u64 = 8 << 20;

/// Type of a file system in memory (`TMPFS_MAGIC`).
const TMPFS: u32 = 0x0102_1994;

/// Resources of a container before its first job.
#[derive(Debug, Default)]
pub(crate) struct InitialResources {
    sockets: usize,
    rooms: Vec<(PathBuf, Room)>,
    kernel_bytes: u64,
    socket_statistics: KernelFile,
    /// Lists of System V objects, by their kind.
    shared_objects: Vec<(&'static str, KernelFile)>,
}

/// Resources that belong to the warden between two jobs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Own {
    pub(crate) bytes: u64,
    pub(crate) sockets: usize,
}

/// Blocks and inodes that a file system has in use. Its size can change between jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Room {
    blocks: u64,
    inodes: u64,
}

impl InitialResources {
    /// Records the current state of a container that no job has used.
    pub(crate) fn now(directories: &[PathBuf], cgroup: &Cgroup) -> io::Result<Self> {
        let mut rooms = Vec::new();
        for directory in directories {
            if let Some(room) = Room::of(directory)? {
                rooms.push((directory.clone(), room));
            }
        }
        Ok(Self {
            sockets: sockets(),
            rooms,
            kernel_bytes: cgroup.kernel_bytes().unwrap_or(0),
            socket_statistics: KernelFile::open(socket_count::STATISTICS),
            shared_objects: ["shm", "msg", "sem"]
                .map(|kind| (kind, KernelFile::open(&format!("/proc/sysvipc/{kind}"))))
                .into(),
        })
    }

    /// Describes the System V objects. If one exists, the system call filter does not work.
    pub(crate) fn shared_objects(&self) -> impl Iterator<Item = String> {
        // Each list has a heading.
        self.shared_objects
            .iter()
            .filter(|(_, list)| list.read().lines().count() > 1)
            .map(|(kind, _)| format!("System V {kind} objects"))
    }

    /// Returns `true` if the kernel's caches take so much of the container's memory that the next
    /// job cannot rely on its limit.
    pub(crate) fn is_worn(&self, cgroup: &Cgroup) -> bool {
        let deadline = Instant::now() + KERNEL_GRACE;
        while cgroup.kernel_has_grown(self.kernel_bytes) {
            if Instant::now() >= deadline {
                return true;
            }
            std::thread::sleep(LONGEST_PAUSE);
        }
        gvisor::is_worn()
    }

    /// Waits until the next job has the same resources as the first one had, and returns an empty
    /// list. After [`PATIENCE`] it returns descriptions of what is missing. `own` is what belongs to
    /// the warden besides its own memory.
    pub(crate) fn wait_for(&self, cgroup: &Cgroup, own: Own) -> Vec<String> {
        let deadline = Instant::now() + PATIENCE;
        let mut pause = FIRST_PAUSE;
        loop {
            let missing = self.missing(cgroup, own);
            if missing.is_empty() || Instant::now() >= deadline {
                return missing;
            }
            std::thread::sleep(pause);
            pause = (2 * pause).min(LONGEST_PAUSE);
            // A search in progress may have begun before the last socket of the job was closed.
            free_sockets_in_flight();
        }
    }

    fn missing(&self, cgroup: &Cgroup, own: Own) -> Vec<String> {
        let mut missing = Vec::new();
        // One counter usually shows that there is no socket to search for.
        let all = socket_count::all(&self.socket_statistics);
        if all.is_none_or(|all| all > own.sockets as u64) {
            free_sockets_in_flight();
            let sockets = sockets().saturating_sub(own.sockets);
            if sockets > self.sockets {
                missing.push(format!("{} sockets in flight", sockets - self.sockets));
            }
        }
        for (directory, room) in &self.rooms {
            match Room::of(directory) {
                Ok(Some(now)) if now.blocks <= room.blocks && now.inodes <= room.inodes => {}
                Ok(now) => missing.push(format!(
                    "room in {}: {now:?} in use instead of {room:?}",
                    directory.display()
                )),
                Err(error) => missing.push(format!("{}: {error}", directory.display())),
            }
        }
        let excess = |own| {
            cgroup.is_more_than(own).or_else(|| {
                gvisor::memory_kb()
                    .map(|kb| kb << 10)
                    .filter(|bytes| *bytes > own + GVISOR_TOLERANCE)
            })
        };
        // The warden's own memory is usually within the tolerance, and need not be measured.
        if excess(own.bytes).is_some()
            && let Some(bytes) = excess(own.bytes + processes::memory_bytes(None))
        {
            missing.push(format!("{} KiB of memory in use", bytes / 1024));
        }
        missing
    }
}

impl Room {
    /// Returns `None` for a file system that is not in memory, because others use the same disk.
    fn of(directory: &Path) -> io::Result<Option<Self>> {
        let stat = rustix::fs::statfs(directory)?;
        // The type of the field differs between hosts; the number has 32 bits.
        Ok((stat.f_type as u32 == TMPFS).then_some(Self {
            blocks: stat.f_blocks - stat.f_bfree,
            inodes: stat.f_files - stat.f_ffree,
        }))
    }
}

/// Makes the kernel search for unreachable sockets. Older kernels have freed them when this
/// function returns.
fn free_sockets_in_flight() {
    drop(UnixStream::pair());
}

/// Returns the number of those sockets of this container that can exist without a process.
fn sockets() -> usize {
    (socket_count::unix() + socket_count::tcp()) as usize
}

#[cfg(test)]
mod tests {
    use rustix::process::{Resource, getrlimit, setrlimit};

    use super::*;

    #[test]
    fn sockets_are_counted() {
        // A login's soft limit is usually 1024.
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit).unwrap();

        // Other tests of this process and other processes of this host may have sockets, too.
        let pairs: Vec<_> = (0..1000).map(|_| UnixStream::pair().unwrap()).collect();
        let with = sockets();
        drop(pairs);
        assert!(with >= 2000, "{with}");
    }

    #[test]
    fn only_memory_file_systems_are_checked() {
        let cgroup = Cgroup::default();
        let initial = InitialResources::now(&["/proc".into(), "/dev/shm".into()], &cgroup).unwrap();
        let directories: Vec<_> = initial
            .rooms
            .iter()
            .map(|(directory, _)| directory)
            .collect();
        assert_eq!(directories, [&PathBuf::from("/dev/shm")]);
        assert!(InitialResources::now(&["/no/such/folder".into()], &cgroup).is_err());
    }
}
