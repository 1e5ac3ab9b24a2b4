//! The committed code is what `quorun.proto` generates.

use std::path::Path;

const GENERATED: &str = "quorun.v1.rs";

#[test]
fn code_matches_the_protocol() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directory = tempfile::tempdir().unwrap();
    let descriptors = protox::compile(["quorun.proto"], [root]).unwrap();
    tonic_prost_build::configure()
        .bytes(".")
        .emit_rerun_if_changed(false)
        .out_dir(&directory)
        .compile_fds(descriptors)
        .unwrap();
    let made = std::fs::read_to_string(directory.path().join(GENERATED)).unwrap();

    let committed = root.join("src").join(GENERATED);
    if std::env::var_os("QUORUN_WRITE_DOCS").is_some() {
        std::fs::write(&committed, &made).unwrap();
    }
    assert!(
        std::fs::read_to_string(committed).unwrap() == made,
        "proto/src/{GENERATED} is not what quorun.proto generates; QUORUN_WRITE_DOCS=1 writes it"
    );
}
