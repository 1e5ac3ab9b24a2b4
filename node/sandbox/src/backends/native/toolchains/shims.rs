//! Resolves the shims of version managers, by asking each tool where it is installed.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

/// Time limit of one query. Home directories can be on slow network file systems.
const TIMEOUT: Duration = Duration::from_secs(10);

const PYTHON: &str = r#""$0" -I -c 'import sys; print(sys.executable)'"#;

/// Commands, each with a shell script that prints the program behind the shim `$0`.
const QUERIES: &[(&str, &str)] = &[
    ("python3", PYTHON),
    ("pypy3", PYTHON),
    ("node", r#""$0" -p process.execPath"#),
    ("ruby", r#""$0" -e 'puts RbConfig.ruby'"#),
    ("perl", r#""$0" -e 'print $^X'"#),
    ("php", r#""$0" -r 'echo PHP_BINARY;'"#),
    ("go", r#"root=$("$0" env GOROOT) && echo "$root/bin/go""#),
    // rustup without settings has no toolchain, and would create them.
    (
        "rustc",
        r#"case $0 in */shims/* | /snap/*) ;; *)
            [ ! "$0" -ef "${0%/*}/rustup" ] || [ -e "${RUSTUP_HOME:-$HOME/.rustup}/settings.toml" ] || exit
        esac
        root=$("$0" --print sysroot) && echo "$root/bin/rustc""#,
    ),
    (
        "java",
        r#""$0" -XshowSettings -version 2>&1 | sed -n 's|^ *java.home = \(.*\)|\1/bin/java|p'"#,
    ),
];

/// Variables that keep version managers from downloading a missing toolchain.
const NO_DOWNLOADS: [(&str, &str); 3] = [
    ("GOTOOLCHAIN", "local"),
    ("MISE_NOT_FOUND_AUTO_INSTALL", "false"),
    ("RUSTUP_AUTO_INSTALL", "0"),
];

/// Returns the directories of a `PATH`, each preceded by those that its shims lead to.
pub(super) fn resolve(path: &[PathBuf]) -> Vec<PathBuf> {
    let mut resolved = Vec::new();
    let mut unseen = QUERIES.to_vec();
    for directory in path {
        let is_here = |query: &mut (&str, &str)| directory.join(query.0).is_file();
        for (command, script) in unseen.extract_if(.., is_here) {
            // A manager can defer to the system, whose directory must not overtake the others.
            if is_shim(directory, command)
                && let Some(real) = query(&directory.join(command), script, TIMEOUT)
                && !matches!(real.to_str(), Some("/bin" | "/usr/bin" | "/usr/local/bin"))
            {
                resolved.push(real);
            }
        }
        resolved.push(directory.clone());
    }
    resolved
}

fn is_shim(directory: &Path, command: &str) -> bool {
    directory.ends_with("shims")
        || directory.ends_with(".volta/bin")
        || directory == Path::new("/snap/bin")
        || command == "rustc" && directory.join("rustup").exists()
}

/// Returns the directory of the program behind a shim, or `None` if it has no toolchain.
fn query(shim: &Path, script: &str, timeout: Duration) -> Option<PathBuf> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", script])
        .arg(shim)
        .envs(NO_DOWNLOADS)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .ok()?;

    let (sender, receiver) = mpsc::channel();
    if let Some(stdout) = child.stdout.take() {
        std::thread::spawn(move || {
            let lines = BufReader::new(stdout).lines().map_while(Result::ok);
            let _ = sender.send(lines.last());
        });
    }
    let last_line = receiver.recv_timeout(timeout);
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    let _ = child.wait();

    let Ok(last_line) = last_line else {
        tracing::warn!(shim = %shim.display(), "a shim does not respond; its toolchain is not used");
        return None;
    };
    let program = PathBuf::from(last_line?);
    if !program.is_absolute() || !program.is_file() {
        return None;
    }
    program.parent().map(Path::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rustup_without_settings_is_not_asked() {
        use std::os::unix::fs::{PermissionsExt as _, symlink};

        let directory = tempfile::tempdir().unwrap();
        let rustup = directory.path().join("rustup");
        std::fs::write(&rustup, "#!/bin/sh\ntouch \"$0.asked\"").unwrap();
        std::fs::set_permissions(&rustup, std::fs::Permissions::from_mode(0o755)).unwrap();
        let rustc = directory.path().join("rustc");
        symlink(&rustup, &rustc).unwrap();
        let (_, script) = QUERIES.iter().find(|query| query.0 == "rustc").unwrap();
        let script = format!("RUSTUP_HOME=${{0%/*}}; {script}");

        query(&rustc, &script, TIMEOUT);
        assert!(!rustc.with_extension("asked").exists());
        std::fs::write(directory.path().join("settings.toml"), "").unwrap();
        query(&rustc, &script, TIMEOUT);
        assert!(rustc.with_extension("asked").exists());
    }

    #[test]
    fn slow_shim_is_given_up() {
        let shim = Path::new("/bin/sh");
        assert_eq!(query(shim, "echo $0", TIMEOUT), Some("/bin".into()));
        let timeout = Duration::from_millis(50);
        assert_eq!(query(shim, "sleep 20; echo $0", timeout), None);
    }
}
