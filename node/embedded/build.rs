//! Builds the warden as a static program, which is embedded in the node.
//!
//! A separate cargo process with its own target directory builds it. The outer cargo holds the lock of
//! its target directory while this script runs, and may build for another purpose (clippy, dynamic
//! linking). All optimized nodes get the published warden, and all others one without optimization.
//! `QUORUN_WARDEN=/path` uses an existing program instead.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

fn main() {
    if let Err(message) = run() {
        // Cargo shows this message to the user as an error.
        println!("cargo::error={}", message.replace('\n', " | "));
        std::process::exit(1);
    }
}

fn run() -> Result<(), String> {
    let manifest = PathBuf::from(variable("CARGO_MANIFEST_DIR")?);
    let out = PathBuf::from(variable("OUT_DIR")?);
    let warden = manifest.join("../../sandbox/warden");
    let workspace = manifest.join("../..");
    println!("cargo::rerun-if-env-changed=QUORUN_WARDEN");
    for path in [
        warden.join("src"),
        warden.join("Cargo.toml"),
        workspace.join("node/patterns/src"),
        workspace.join("Cargo.lock"),
        workspace.join("Cargo.toml"),
    ] {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    let built = match env::var_os("QUORUN_WARDEN").filter(|path| !path.is_empty()) {
        Some(path) => {
            let path = PathBuf::from(path);
            println!("cargo::rerun-if-changed={}", path.display());
            path
        }
        None => build(&workspace, &out)?,
    };
    let target = out.join("quorun-warden.bin");
    std::fs::copy(&built, &target)
        .map_err(|error| format!("the warden {}: {error}", built.display()))?;
    Ok(())
}

fn build(workspace: &Path, out: &Path) -> Result<PathBuf, String> {
    // The static program is built for the GNU target of the node's host. Because of `--target`,
    // the flags below apply only to the program, and not to build scripts and procedural macros,
    // which cannot be static.
    let triple = variable("TARGET")?;
    // `out` is below target/PROFILE/build.
    let mut above = out.ancestors().skip_while(|path| !path.ends_with("build"));
    let target_dir = above.nth(2).unwrap_or(out).join("warden");
    let profile = match variable("PROFILE")?.as_str() {
        "debug" => "warden-dev",
        _ => "warden",
    };
    let mut command = Command::new(variable("CARGO")?);
    command
        .current_dir(workspace)
        .args([
            "build",
            "--profile",
            profile,
            "--locked",
            "--package",
            "quorun-warden",
        ])
        .args(["--bin", "quorun-warden", "--target", &triple])
        .arg("--target-dir")
        .arg(&target_dir);
    // The settings of the outer build must not affect this one: flags (also in their encoded form),
    // wrappers such as clippy's, the target directory, and profiles. The settings for cargo's directories,
    // registries and network are kept, and so are the linkers.
    for (name, _) in env::vars_os() {
        let Some(name) = name.to_str() else { continue };
        let keep = matches!(name, "CARGO_HOME" | "CARGO_MAKEFLAGS")
            || [
                "CARGO_NET_",
                "CARGO_HTTP_",
                "CARGO_REGISTR",
                "CARGO_SOURCE_",
            ]
            .iter()
            .any(|prefix| name.starts_with(prefix))
            // Linkers for cross-compilation.
            || (name.starts_with("CARGO_TARGET_") && name.ends_with("_LINKER"));
        let outer = name.starts_with("CARGO")
            || name.starts_with("CLIPPY")
            || matches!(
                name,
                "RUSTFLAGS"
                    | "RUSTDOCFLAGS"
                    | "RUSTC"
                    | "RUSTDOC"
                    | "RUSTC_WRAPPER"
                    | "RUSTC_WORKSPACE_WRAPPER"
                    | "TARGET"
                    | "HOST"
                    | "PROFILE"
                    | "OPT_LEVEL"
                    | "DEBUG"
                    | "OUT_DIR"
                    | "NUM_JOBS"
            );
        if outer && !keep {
            command.env_remove(name);
        }
    }
    command.env("RUSTC", variable("RUSTC")?).env(
        "RUSTFLAGS",
        "-C target-feature=+crt-static --cap-lints=warn",
    );
    let result = command
        .output()
        .map_err(|error| format!("cargo for the warden: {error}"))?;
    if !result.status.success() {
        let output = String::from_utf8_lossy(&result.stderr);
        let cause = if lacks_static_libc(&output) {
            "the C library cannot be linked statically; install the package glibc-static \
             (Fedora, RHEL), glibc-devel-static (SUSE) or libc6-dev (Debian, Ubuntu). "
        } else {
            ""
        };
        return Err(format!(
            "{cause}building the static warden failed ({}): {output}",
            result.status
        ));
    }
    Ok(target_dir.join(triple).join(profile).join("quorun-warden"))
}

/// Returns whether the linker has missed a part of the static C library.
fn lacks_static_libc(output: &str) -> bool {
    // The words of GNU ld and gold, of LLD, and of mold.
    let messages = [
        "cannot find -l",
        "unable to find library -l",
        "library not found: ",
    ];
    let mut rests = messages
        .iter()
        .flat_map(|words| output.split(words).skip(1));
    rests.any(|rest| {
        let name = rest.split(|sign: char| !sign.is_alphanumeric()).next();
        matches!(name, Some("c" | "m"))
    })
}

fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|error| format!("{name}: {error}"))
}
