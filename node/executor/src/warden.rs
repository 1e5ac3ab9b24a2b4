//! The warden's program, embedded in the node.

use std::sync::LazyLock;

/// The statically linked program, built for the node's target architecture.
pub(crate) const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/quorun-warden.bin"));

/// Short hash that identifies this version of the program, and of the kernel beside it.
pub(crate) static HASH: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = blake3::Hasher::new();
    for (_, source) in crate::kernel::beside_warden() {
        hasher.update(source);
    }
    hasher.update(PROGRAM).finalize().to_hex()[..16].to_owned()
});
