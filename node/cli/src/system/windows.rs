//! Signals, the console and files on Windows.

use std::borrow::Cow;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, IsTerminal as _, Read as _, Write};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use encoding_rs::{Decoder, UTF_8};
use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose};
use tokio::time::Interval;
use winapi_util::{AsHandleRef, console};

use super::Signal;

// Modes of a console, as SetConsoleMode names them.
const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;
const DISABLE_NEWLINE_AUTO_RETURN: u32 = 0x8;

const CTRL_Z: u8 = 0x1a;
/// Interval at which the size of the console is read. Windows has no signal for a change.
const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

/// Listener for requests to end this process. While one exists, they do not end it.
pub struct Signals {
    interrupt: CtrlC,
    terminate: CtrlBreak,
    close: CtrlClose,
}

impl Signals {
    pub fn listen() -> anyhow::Result<Self> {
        let failed = |error| anyhow::Error::new(error).context("listen for signals");
        Ok(Self {
            interrupt: windows::ctrl_c().map_err(failed)?,
            terminate: windows::ctrl_break().map_err(failed)?,
            close: windows::ctrl_close().map_err(failed)?,
        })
    }

    /// Waits for the next request. This method is cancel safe.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::Interrupt,
            _ = self.terminate.recv() => Signal::Terminate,
            _ = self.close.recv() => Signal::Terminate,
        }
    }
}

/// Listener for changes of the console's size.
pub struct Resizes {
    size: Option<(u16, u16)>,
    interval: Interval,
}

impl Resizes {
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            size: terminal_size(),
            interval: tokio::time::interval(RESIZE_INTERVAL),
        })
    }

    /// Waits for the next change. This method is cancel safe.
    pub async fn next(&mut self) {
        let before = self.size;
        while self.size == before {
            self.interval.tick().await;
            self.size = terminal_size();
        }
    }
}

/// Returns the rows and columns of the console's window at stdout.
pub fn terminal_size() -> Option<(u16, u16)> {
    let buffer = console::screen_buffer_info(io::stdout()).ok()?;
    let window = buffer.window_rect();
    let rows = window.bottom.abs_diff(window.top) + 1;
    let columns = window.right.abs_diff(window.left) + 1;
    Some((rows, columns))
}

/// Makes the console behave as a raw terminal of Unix, and restores its modes when dropped.
pub struct RawMode {
    input: u32,
    output: u32,
}

impl RawMode {
    pub fn begin() -> Option<Self> {
        let before = Self {
            input: console::mode(io::stdin()).ok()?,
            output: console::mode(io::stdout()).ok()?,
        };
        let cooked = ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT;
        let input = (before.input & !cooked) | ENABLE_VIRTUAL_TERMINAL_INPUT;
        console::set_mode(io::stdin(), input).ok()?;
        let output = ENABLE_VIRTUAL_TERMINAL_PROCESSING | DISABLE_NEWLINE_AUTO_RETURN;
        console::set_mode(io::stdout(), before.output | output).ok()?;
        Some(before)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = console::set_mode(io::stdin(), self.input);
        let _ = console::set_mode(io::stdout(), self.output);
    }
}

/// Writer of stdout or stderr. A console rejects bytes that are not UTF-8, so it gets a replacement
/// character for them. Files and pipes get all bytes unchanged.
struct Output<W> {
    stream: W,
    /// Holds a character that is split between two writes. Only a console has one.
    decoder: MutexGuard<'static, Option<Decoder>>,
}

impl<W: Write> Write for Output<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(decoder) = self.decoder.as_mut() else {
            return self.stream.write(bytes);
        };
        let room = decoder.max_utf8_buffer_length(bytes.len());
        let mut text = String::with_capacity(room.ok_or(ErrorKind::OutOfMemory)?);
        let (_, read, _) = decoder.decode_to_string(bytes, &mut text, false);
        self.stream.write_all(text.as_bytes())?;
        Ok(read)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// If the stream is a console, lets it interpret escape sequences, and returns a decoder for it.
fn prepare(stream: impl AsHandleRef) -> Mutex<Option<Decoder>> {
    Mutex::new(console::mode(&stream).ok().map(|mode| {
        // A console without this mode still shows the text.
        let _ = console::set_mode(&stream, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING);
        UTF_8.new_decoder_without_bom_handling()
    }))
}

/// Returns the writer of stdout.
pub fn stdout() -> impl Write {
    static DECODER: LazyLock<Mutex<Option<Decoder>>> = LazyLock::new(|| prepare(io::stdout()));
    Output {
        stream: io::stdout().lock(),
        decoder: DECODER.lock().unwrap_or_else(PoisonError::into_inner),
    }
}

/// Returns the writer of stderr.
pub fn stderr() -> impl Write {
    static DECODER: LazyLock<Mutex<Option<Decoder>>> = LazyLock::new(|| prepare(io::stderr()));
    Output {
        stream: io::stderr().lock(),
        decoder: DECODER.lock().unwrap_or_else(PoisonError::into_inner),
    }
}

/// Returns the input for a program that one read of stdin stands for. It is empty at the end.
pub fn program_input(read: &[u8]) -> Vec<u8> {
    match console::mode(io::stdin()) {
        // Typed lines end with CR LF.
        Ok(mode) if mode & ENABLE_LINE_INPUT != 0 => {
            read.iter().copied().filter(|byte| *byte != b'\r').collect()
        }
        // The standard library turns this key into an empty read, also in raw mode.
        Ok(_) if read.is_empty() => vec![CTRL_Z],
        _ => read.to_vec(),
    }
}

/// Returns whether stdin is a pipe or a file. The terminal of Git Bash is a pipe, but does not count.
pub fn stdin_is_redirected() -> io::Result<bool> {
    // A process can lack a stdin, whose type is then an error.
    let kind = winapi_util::file::typ(io::stdin());
    Ok(kind.is_ok_and(|kind| kind.is_pipe() || kind.is_disk()) && !io::stdin().is_terminal())
}

/// Returns the files that arguments stand for. The shells of Windows leave `*` and `?` to the
/// program. A pattern without a match stays, so that an error names it.
pub fn expand_wildcards(arguments: &[PathBuf]) -> Cow<'_, [PathBuf]> {
    let options = glob::MatchOptions {
        case_sensitive: false,
        require_literal_separator: true,
        require_literal_leading_dot: true,
    };
    let matches = |argument: &PathBuf| {
        let pattern = argument.to_str().filter(|text| text.contains(['*', '?']))?;
        let found = glob::glob_with(&pattern.replace('[', "[[]"), options).ok()?;
        let found: Vec<_> = found.collect::<Result<_, _>>().ok()?;
        (!found.is_empty()).then_some(found)
    };
    let files = |argument| matches(argument).unwrap_or_else(|| vec![argument.clone()]);
    arguments.iter().flat_map(files).collect()
}

/// Creates a file. It inherits the permissions of its directory.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

/// Creates a directory. It inherits the permissions of its parent.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::create_dir(path)
}

/// Fails with [`ErrorKind::Unsupported`]. Links need a privilege, and Windows would log in to any
/// server that a target such as `//host/share` names.
pub fn create_link(_target: &str, _path: &Path) -> io::Result<()> {
    let reason = "links are not made on Windows";
    Err(io::Error::new(ErrorKind::Unsupported, reason))
}

/// Returns the mode that a file or a directory would have on Unix. Scripts and Linux programs are
/// executable.
pub fn mode(path: &Path, found: &Metadata) -> io::Result<u32> {
    let mut start = Vec::new();
    if found.is_file() {
        File::open(path)?.take(4).read_to_end(&mut start)?;
    }
    let is_executable = found.is_dir() || start.starts_with(b"#!") || start == b"\x7fELF";
    Ok(if is_executable { 0o755 } else { 0o644 })
}

/// Does nothing. The nearest equivalent, a read-only file, could not be replaced by the next copy.
pub const fn set_mode(_path: &Path, _mode: u32) -> io::Result<()> {
    Ok(())
}

/// Does nothing, because Windows does not open a directory as a file.
pub const fn sync_directory(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Checks that files can be created in a directory.
pub fn check_writable(directory: &Path) -> io::Result<()> {
    let probe = directory.join(format!(".quorun-{}", uuid::Uuid::now_v7()));
    File::create_new(&probe)?;
    fs::remove_file(probe)
}

/// A directory. Its methods take plain names, and follow no links or junctions.
pub struct Directory(PathBuf);

impl Directory {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(path.to_owned()))
    }

    /// Opens a subdirectory, and creates it if necessary.
    pub fn enter(&self, name: &str) -> io::Result<Self> {
        let path = self.0.join(name);
        if !self.has(name)? {
            fs::create_dir(&path)?;
        } else if !path.symlink_metadata()?.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        Ok(Self(path))
    }

    pub fn has(&self, name: &str) -> io::Result<bool> {
        match self.0.join(name).symlink_metadata() {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub fn create_new(&self, name: &str) -> io::Result<File> {
        File::create_new(self.0.join(name))
    }

    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to))
    }

    pub fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
    }
}
