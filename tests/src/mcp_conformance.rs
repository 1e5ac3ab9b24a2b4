//! The official conformance suite of the Model Context Protocol.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::required;

use crate::packages::{directory, done, npm};

const PACKAGE: &str = include_str!("../mcp/package.json");
const LOCK: &str = include_str!("../mcp/package-lock.json");

/// Version of Node.js that the tests require. Debian has an older one.
const NODE: u32 = 26;

/// Returns the command of the suite, and installs it if necessary. It is [`required`] for the test.
#[must_use]
pub fn command() -> Command {
    let made = node().and_then(|node| {
        let mut command = Command::new(node);
        command.arg(npm("mcp-conformance", PACKAGE, LOCK)?.join("node_modules/.bin/conformance"));
        Ok(command)
    });
    let made = made.map_err(|reason| format!("MCP's conformance suite cannot be set up: {reason}"));
    required(made)
}

/// Returns the host's Node.js if it is new enough, and otherwise that of conda-forge.
fn node() -> Result<PathBuf, String> {
    if is_new_enough(Path::new("node")) {
        return Ok("node".into());
    }
    let (directory, _lock) = directory("nodejs")?;
    let node = directory.join("bin/node");
    if !is_new_enough(&node) {
        // An interrupted installation may have left a part.
        let _ = std::fs::remove_dir_all(&directory);
        let mut create = Command::new("micromamba");
        create.args([
            "create",
            "-y",
            "-c",
            "conda-forge",
            &format!("nodejs={NODE}"),
            "-p",
        ]);
        done(
            create.arg(directory).output(),
            &format!("without Node.js {NODE}, micromamba"),
        )?;
    }
    Ok(node)
}

fn is_new_enough(node: &Path) -> bool {
    let check = format!("process.exit(parseInt(process.versions.node) >= {NODE} ? 0 : 1)");
    done(Command::new(node).args(["-e", &check]).output(), "node").is_ok()
}
