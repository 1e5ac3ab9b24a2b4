//! Lists the files that `quorun up` needs from the tree, so that the program can carry them.

use std::error::Error;
use std::fmt::Write as _;
#[cfg(unix)]
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{env, fs};

/// Files and directories, from the top of the tree. `.dockerignore` must admit them.
const CARRIED: [&str; 8] = [
    "Cargo.toml",
    "deploy.sh",
    "deploy/lib",
    "docker-compose.yaml",
    "node/Dockerfile",
    "node/native.Dockerfile",
    "sandbox/extra",
    "sandbox/image",
];

fn main() -> Result<(), Box<dyn Error>> {
    let mut entries = String::new();
    for name in CARRIED {
        println!("cargo::rerun-if-changed=../../{name}");
        list(name, &mut entries).map_err(|error| format!("{name}: {error}"))?;
    }
    let file = Path::new(&env::var("OUT_DIR")?).join("carried.rs");
    Ok(fs::write(file, format!("&[{entries}]"))?)
}

/// Appends a tuple of name, mode and content for each file.
fn list(name: &str, entries: &mut String) -> Result<(), Box<dyn Error>> {
    let path = format!("../../{name}");
    let metadata = fs::metadata(&path)?;
    if metadata.is_file() {
        #[cfg(unix)]
        let executable = metadata.permissions().mode() & 0o100 != 0;
        // The program for Windows does not include the list.
        #[cfg(not(unix))]
        let executable = false;
        let mode = if executable { 0o755 } else { 0o644 };
        let content =
            format!(r#"include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?}))"#);
        return Ok(writeln!(entries, "({name:?}, {mode:#o}, {content}),")?);
    }
    let mut children = fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
    children.sort_by_key(fs::DirEntry::file_name);
    for child in children {
        let child = child.file_name().to_string_lossy().into_owned();
        if !child.starts_with('.') && child != "__pycache__" && child != "node_modules" {
            list(&format!("{name}/{child}"), entries)?;
        }
    }
    Ok(())
}
