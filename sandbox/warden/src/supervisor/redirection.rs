//! Other arguments for a call, and their form in the program's memory.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags};

use super::thread::{MAX_PATH, Pinned, Thread};

/// Size of a buffer for the arguments of one call, in bytes.
pub(super) const BUFFER: usize = 4 * MAX_PATH;
/// Number of bytes that Linux reads of a script.
const SCRIPT_HEAD: u64 = 256;
/// Number of arguments above which a script is left to the kernel. Their addresses fill half a buffer.
const MAX_ARGUMENTS: u64 = 1024;

pub(super) enum Argument {
    Path(PathBuf),
    /// A list for `execve`: new strings, and then addresses of the program's own, which end with 0.
    Strings(Vec<Vec<u8>>, Vec<u64>),
}

/// Returns the content of the buffer at an address, and lets the arguments point into it.
pub(super) fn lay_out(
    changes: &[(usize, Argument)],
    buffer: u64,
    arguments: &mut [u64; 6],
) -> Vec<u8> {
    let mut content = Vec::new();
    let mut append = |bytes: &[u8]| {
        let address = buffer + content.len() as u64;
        content.extend(bytes);
        content.resize((content.len() + 1).next_multiple_of(8), 0);
        address
    };
    for (index, argument) in changes {
        arguments[*index] = match argument {
            Argument::Path(path) => append(path.as_os_str().as_bytes()),
            Argument::Strings(new, own) => {
                let addresses = new
                    .iter()
                    .map(|string| append(string))
                    .chain(own.iter().copied());
                let list = Vec::from_iter(addresses.flat_map(u64::to_ne_bytes));
                append(&list)
            }
        };
    }
    content
}

/// Returns the arguments with which `execve` starts the interpreter of a script, if one of the two is in
/// a named directory. The kernel would not find such an interpreter, and would tell such a script its
/// real path.
pub(super) fn of_script(
    thread: Thread<'_>,
    path: &Path,
    argv: u64,
) -> Option<Vec<(usize, Argument)>> {
    let is_named = thread.layout.locate(path).is_some();
    if path.is_absolute() && !is_named || thread.read_number(argv).ok()? == 0 {
        return None;
    }
    let mut words = read_interpreter(thread, path)?;
    let interpreter = Path::new(OsStr::from_bytes(words.first()?));
    let interpreter = match thread.layout.locate(interpreter) {
        Some(located) => located,
        None if is_named => interpreter.to_owned(),
        None => return None,
    };
    words.push(path.as_os_str().as_bytes().to_vec());

    let mut own = Vec::new();
    for index in 1..=MAX_ARGUMENTS {
        own.push(thread.read_number(argv.wrapping_add(8 * index)).ok()?);
        if own.ends_with(&[0]) {
            return Some(vec![
                (0, Argument::Path(interpreter)),
                (1, Argument::Strings(words, own)),
            ]);
        }
    }
    None
}

/// Returns the interpreter that an executable script of the sandbox names, and its one argument.
fn read_interpreter(thread: Thread<'_>, path: &Path) -> Option<Vec<Vec<u8>>> {
    let file = Pinned::find(&thread.reach(libc::AT_FDCWD, path), OFlags::empty()).ok()?;
    let mode = rustix::fs::fstat(&file.descriptor).ok()?.st_mode;
    if FileType::from_raw_mode(mode) != FileType::RegularFile
        || !Mode::from_raw_mode(mode).contains(Mode::XUSR)
        || !thread.layout.is_own(&file.real_path().ok()?)
    {
        return None;
    }

    let mut head = Vec::new();
    File::open(file.handle())
        .ok()?
        .take(SCRIPT_HEAD)
        .read_to_end(&mut head)
        .ok()?;
    let line = head
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    let line = std::str::from_utf8(line).ok()?.trim_matches([' ', '\t']);
    let words = line.splitn(2, [' ', '\t']).filter(|word| !word.is_empty());
    Some(words.map(|word| word.trim_start().into()).collect())
}
