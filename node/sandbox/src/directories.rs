//! Capacities of a sandbox's writable directories. The *box* is the one with the program's files.

/// Returns the capacity of the box in bytes for a sandbox with this memory. Files in the box use
/// that memory. The box and the directory for temporary files together are smaller than it, so full
/// directories alone cannot exhaust it.
pub fn box_bytes(memory_kb: u64) -> u64 {
    memory_kb * 1024 / 2
}

/// Returns the capacity of the directory for temporary files, in bytes.
pub(crate) fn tmp_bytes(memory_kb: u64) -> u64 {
    memory_kb * 1024 / 4
}

/// Returns the capacity of the directory for shared memory, in bytes. All three directories together are
/// smaller than the memory.
pub(crate) fn shm_bytes(memory_kb: u64) -> u64 {
    memory_kb * 1024 / 8
}

/// Returns the size in KiB of the largest file that a job with this memory can write, unless its
/// limits are stricter.
#[must_use]
pub fn largest_file_kb(memory_kb: u64) -> u64 {
    box_bytes(memory_kb) / 1024
}
