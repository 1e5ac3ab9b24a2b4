//! Packages from a registry that some tests need. They are installed once below `target/`.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Output};

use crate::program::profile_dir;

/// Returns a directory for packages below `target/`, and the lock that is held during the
/// installation. Several test programs may install them at the same time.
pub(crate) fn directory(name: &str) -> Result<(PathBuf, File), String> {
    let profile = profile_dir();
    let target = profile.parent().unwrap_or(&profile);
    let said = |error: std::io::Error| error.to_string();
    std::fs::create_dir_all(target).map_err(said)?;
    let lock = File::create(target.join(format!("{name}.lock"))).map_err(said)?;
    lock.lock().map_err(said)?;
    Ok((target.join(name), lock))
}

/// Installs packages of npm, unless they are there. Returns their directory.
pub(crate) fn npm(name: &str, package: &str, lock: &str) -> Result<PathBuf, String> {
    let said = |error: std::io::Error| error.to_string();
    let (directory, _lock) = directory(name)?;
    let made_of = directory.join("made-of");
    let wanted = format!("{package}{lock}");
    if std::fs::read_to_string(&made_of).is_ok_and(|text| text == wanted) {
        return Ok(directory);
    }
    std::fs::create_dir_all(&directory).map_err(said)?;
    std::fs::write(directory.join("package.json"), package).map_err(said)?;
    std::fs::write(directory.join("package-lock.json"), lock).map_err(said)?;
    // No package needs an installation script.
    let mut npm = Command::new("npm");
    npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"])
        .current_dir(&directory);
    done(npm.output(), "npm ci")?;
    std::fs::write(made_of, wanted).map_err(said)?;
    Ok(directory)
}

/// Checks that a program succeeded.
///
/// # Errors
/// Returns its output if it did not.
pub(crate) fn done(output: std::io::Result<Output>, what: &str) -> Result<(), String> {
    match output {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => {
            let stdout = String::from_utf8_lossy(&output.stdout);
            let stderr = String::from_utf8_lossy(&output.stderr);
            Err(format!("{what}: {}: {stdout}{stderr}", output.status))
        }
        Err(error) => Err(format!("{what}: {error}")),
    }
}
