//! The warden's program, embedded in the node.

use std::sync::LazyLock;

/// The statically linked program, built for the node's target architecture.
pub(crate) static PROGRAM: LazyLock<&[u8]> = LazyLock::new(|| {
    // The suites are built without optimization, but must attack and time the published warden.
    #[cfg(debug_assertions)]
    if let Some(path) = std::env::var_os("QUORUN_TEST_WARDEN") {
        return std::fs::read(path).expect("read QUORUN_TEST_WARDEN").leak();
    }
    include_bytes!(concat!(env!("OUT_DIR"), "/quorun-warden.bin"))
});

/// Short hash that identifies this version of the program, and of the kernel beside it.
pub(crate) static HASH: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = blake3::Hasher::new();
    for (_, source) in crate::kernel::beside_warden() {
        hasher.update(source);
    }
    hasher.update(&PROGRAM).finalize().to_hex()[..16].to_owned()
});
