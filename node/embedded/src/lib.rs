//! The warden's binary, which `build.rs` builds.
//!
//! Only the crate `quorun` and tests depend on this one, so no library waits for that build.

use std::sync::LazyLock;

/// The statically linked binary, built for the node's target architecture.
pub static WARDEN: LazyLock<&[u8]> = LazyLock::new(|| {
    // The suites are built without optimization, but must attack and time the published warden.
    #[cfg(debug_assertions)]
    if let Some(path) = std::env::var_os("QUORUN_TEST_WARDEN") {
        return std::fs::read(path).expect("read QUORUN_TEST_WARDEN").leak();
    }
    include_bytes!(concat!(env!("OUT_DIR"), "/quorun-warden.bin"))
});
