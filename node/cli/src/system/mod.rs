//! Differences between operating systems. `unix` (Linux and macOS) and `windows` define the same
//! names, so that the commands need no conditions of their own.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod native;

pub use native::*;

/// True if file names that differ only in case usually name the same file.
pub const IGNORES_CASE: bool = cfg!(any(windows, target_os = "macos"));

/// Request to end this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT, or Ctrl-C.
    Interrupt,
    /// SIGTERM. On Windows, Ctrl-Break or the closing of the console.
    Terminate,
}

impl Signal {
    /// Name in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Interrupt => "INT",
            Self::Terminate => "TERM",
        }
    }

    /// Number on Unix, from which exit codes derive on all systems.
    pub const fn number(self) -> i32 {
        match self {
            Self::Interrupt => 2,
            Self::Terminate => 15,
        }
    }
}

/// Rejects a name from a sandbox that would not name one ordinary file of a directory on this system.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if matches!(name, "" | "." | "..") || name.contains('/') {
        Err("its name leads out of the directory")
    } else if cfg!(windows) && !is_plain_on_windows(name) {
        Err("Windows does not allow its name")
    } else {
        Ok(())
    }
}

/// Returns false if Windows would reject the name, shorten it, or read it as a path, a drive, a
/// stream of another file or a device.
fn is_plain_on_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let stem = stem.trim_end_matches(' ').to_ascii_uppercase();
    let is_device = match stem.strip_prefix("COM").or(stem.strip_prefix("LPT")) {
        Some(port) => matches!(port.parse(), Ok('0'..='9' | '¹' | '²' | '³')),
        None => ["AUX", "CON", "CONIN$", "CONOUT$", "NUL", "PRN"].contains(&stem.as_str()),
    };
    !is_device
        && !name.ends_with(['.', ' '])
        && !name.contains(|sign| sign < ' ' || r#"<>:"\|?*"#.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_names_of_windows_are_recognized() {
        for name in [
            r"..\x",
            r"\x",
            "C:x",
            "a:stream",
            "nul",
            "Con.txt",
            "aux .tar.gz",
            "COM1",
            "lpt²",
            "conout$",
            "a.",
            ".. ",
            "a*",
            "a\nb",
        ] {
            assert!(!is_plain_on_windows(name), "{name}");
        }
        for name in ["a.txt", ".git", "null", "com", "com10", "a.con", "ü b"] {
            assert!(is_plain_on_windows(name), "{name}");
        }
    }
}
