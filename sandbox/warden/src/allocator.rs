//! Settings of the C library's allocator, for the warden and the node.

/// Makes the allocator map each block of at least `large` bytes separately, and return it to the
/// system when it is freed. By default it raises this threshold with every such block that is freed,
/// and then keeps that much memory for later.
#[cfg_attr(not(target_env = "gnu"), expect(unused_variables))]
pub fn return_blocks_from(large: i32) {
    #[cfg(target_env = "gnu")]
    // SAFETY: the calls set numbers of the allocator, under its lock.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, large);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * large);
    }
}
