//! The warden's own memory, as far as it affects programs, and files in memory.
//!
//! The memory that a program's process inherits at the fork counts into its peak memory, although
//! the program never sees it: the kernel records the largest resident set of a process over its
//! whole life, including the time before exec. A program's measured peak is therefore at least the
//! size of the warden's heap and stack at its start.

use std::ffi::CStr;
use std::marker::PhantomData;
use std::os::fd::OwnedFd;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::Errno;

use crate::processes;

/// Block size, in bytes, from which the allocator maps each block separately and returns it to the
/// system when it is freed. The frames of a stream are smaller, so they reuse the same pages.
const LARGE: libc::c_int = 512 << 10;

/// Free memory of the allocator that is not worth returning, in bytes.
#[cfg(target_env = "gnu")]
const LITTLE: usize = 64 << 10;

/// Minimum number of pages for which two system calls pay off.
const WORTH: usize = 16;

/// Bounds the free memory that the C library's allocator keeps.
pub(crate) fn bound_free_blocks() {
    quorun_warden::allocator::return_blocks_from(LARGE);
    #[cfg(target_env = "gnu")]
    // SAFETY: sets a number of the allocator; there is one thread.
    unsafe {
        libc::mallopt(libc::M_TOP_PAD, 0);
    }
}

/// Returns the allocator's free memory to the system, before a fork or an idle time.
pub(crate) fn release_free_blocks() {
    #[cfg(target_env = "gnu")]
    // SAFETY: neither call touches a block that is in use; there is one thread.
    unsafe {
        if libc::mallinfo().fordblks as usize > LITTLE {
            libc::malloc_trim(0);
        }
    }
}

/// Creates a file in memory that has no path and can be sealed. It cannot be executed: a host
/// with `vm.memfd_noexec=2` allows no other kind.
pub(crate) fn file(name: &CStr) -> Result<OwnedFd, Errno> {
    match memfd_create(name, MemfdFlags::CLOEXEC | MemfdFlags::NOEXEC_SEAL) {
        // Kernels before 6.3 do not know the flag.
        Err(Errno::INVAL) => memfd_create(name, MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING),
        made => made,
    }
}

/// Bytes that are not inherited by a process forked in the meantime. That process must not access
/// them.
#[derive(Debug)]
pub(crate) struct ForkExclusion<'a> {
    first: *mut libc::c_void,
    length: usize,
    bytes: PhantomData<&'a [u8]>,
}

impl<'a> ForkExclusion<'a> {
    /// Excludes the pages that contain only these bytes from inheritance.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let page = usize::try_from(processes::setting(libc::_SC_PAGESIZE)).unwrap_or(4096);
        let start = bytes.as_ptr();
        let skipped = start.align_offset(page);
        let length = bytes.len().saturating_sub(skipped) / page * page;
        let first = start.wrapping_add(skipped).cast_mut().cast();
        let mut exclusion = Self {
            first,
            length,
            bytes: PhantomData,
        };
        if length < WORTH * page || !exclusion.advise(libc::MADV_DONTFORK) {
            exclusion.length = 0;
        }
        exclusion
    }

    fn advise(&self, advice: libc::c_int) -> bool {
        // SAFETY: the pages are part of a borrowed slice, and neither advice changes their content
        // for this process.
        unsafe { libc::madvise(self.first, self.length, advice) == 0 }
    }
}

impl Drop for ForkExclusion<'_> {
    fn drop(&mut self) {
        if self.length > 0 {
            // The allocator may reuse this memory for something that a later process needs.
            self.advise(libc::MADV_DOFORK);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of this process's mappings that are not inherited.
    fn not_inherited() -> usize {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let flags = maps
            .lines()
            .filter_map(|line| line.strip_prefix("VmFlags:"));
        flags
            .filter(|flags| flags.split_whitespace().any(|flag| flag == "dc"))
            .count()
    }

    #[test]
    fn excluded_pages_keep_their_content() {
        let before = not_inherited();
        let bytes = vec![7; 1 << 20];
        let exclusion = ForkExclusion::new(&bytes);
        assert_eq!(not_inherited(), before + 1);
        drop(exclusion);
        assert_eq!(not_inherited(), before);
        assert!(bytes.iter().all(|byte| *byte == 7));
        let few = ForkExclusion::new(&bytes[..4096]);
        assert_eq!(not_inherited(), before);
        drop(few);
        drop(ForkExclusion::new(&[]));
    }
}
