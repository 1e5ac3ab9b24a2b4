//! Standard error as the destination of the log.
//!
//! Under a container engine or systemd, each write to it wakes the processes that collect the log,
//! which costs more than the line itself. A busy node therefore writes its routine lines together.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum time for which a line is held. A node that is killed loses the lines that it holds.
const PERIOD: Duration = Duration::from_millis(100);

/// Maximum number of bytes held: `PIPE_BUF`, up to which a pipe does not mix the writes of processes.
const MAX_HELD: usize = 4096;

static LINES: Mutex<Lines> = Mutex::new(Lines::new());
/// Signals [`Mode::Holding`] to the thread that ends the periods.
static HOLDING: Condvar = Condvar::new();

fn lines() -> MutexGuard<'static, Lines> {
    LINES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Treatment of the next routine line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// Written at once, as are all others.
    Direct,
    /// Written at once. It begins a period.
    Quiet,
    /// Held until the period ends.
    Holding,
    /// Discarded, because the last line has been written.
    Ended,
}

#[derive(Debug)]
struct Lines {
    mode: Mode,
    held: Vec<u8>,
}

impl Lines {
    const fn new() -> Self {
        Self {
            mode: Mode::Direct,
            held: Vec::new(),
        }
    }

    fn add(&mut self, line: &[u8], level: Level, out: &mut impl Write) -> io::Result<()> {
        if self.mode == Mode::Ended {
            return Ok(());
        }
        if self.held.len() + line.len() > MAX_HELD {
            self.flush(out)?;
        }
        self.held.extend_from_slice(line);
        // More verbose levels are greater.
        if self.mode == Mode::Holding && level >= Level::INFO {
            return Ok(());
        }
        if self.mode == Mode::Quiet {
            self.mode = Mode::Holding;
            HOLDING.notify_one();
        }
        self.flush(out)
    }

    fn end_period(&mut self, out: &mut impl Write) -> io::Result<()> {
        if self.mode == Mode::Holding && self.held.is_empty() {
            self.mode = Mode::Quiet;
        }
        self.flush(out)
    }

    fn flush(&mut self, out: &mut impl Write) -> io::Result<()> {
        let written = out.write_all(&self.held);
        self.held.clear();
        written
    }
}

/// Writer of log lines of one level. Each write is one line.
#[derive(Clone, Copy, Debug)]
pub struct Stderr(Level);

impl Stderr {
    /// Creates the writer. If another process reads stderr, starts the thread that writes held lines.
    pub fn start() -> Self {
        let thread = std::thread::Builder::new().name("stderr".to_owned());
        if has_reader().unwrap_or(false) && thread.spawn(end_periods).is_ok() {
            lines().mode = Mode::Quiet;
            flush_before_panics();
        }
        Self(Level::ERROR)
    }
}

impl MakeWriter<'_> for Stderr {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Self {
        Self(*metadata.level())
    }
}

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        lines().add(line, self.0, &mut io::stderr())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        lines().flush(&mut io::stderr())
    }
}

fn has_reader() -> io::Result<bool> {
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let kind = stderr.metadata()?.file_type();
    Ok(kind.is_fifo() || kind.is_socket())
}

/// Lets the message of a panic follow the lines that lead to it.
fn flush_before_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // This thread may hold the lock itself.
        if let Ok(mut lines) = LINES.try_lock() {
            let _ = lines.flush(&mut io::stderr());
        }
        report(panic);
    }));
}

fn end_periods() {
    loop {
        drop(HOLDING.wait_while(lines(), |lines| lines.mode != Mode::Holding));
        std::thread::sleep(PERIOD);
        // There is no other place to report that stderr cannot be written.
        let _ = lines().end_period(&mut io::stderr());
    }
}

/// Writes the lines that are held, and then the reason why the program ends, if there is one. Tasks
/// that still run afterwards cannot log any more.
pub fn end(reason: Option<&str>) {
    let mut lines = lines();
    lines.mode = Mode::Ended;
    if let Some(reason) = reason {
        lines.held.extend(format!("quorun: {reason}\n").bytes());
    }
    // If stderr cannot be written, the exit code has to suffice.
    let _ = lines.flush(&mut io::stderr());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quiet() -> Lines {
        Lines {
            mode: Mode::Quiet,
            ..Lines::new()
        }
    }

    #[test]
    fn only_lines_that_follow_closely_are_held() {
        let (mut lines, mut out) = (quiet(), Vec::new());
        for line in [b"a", b"b", b"c"] {
            lines.add(line, Level::INFO, &mut out).unwrap();
        }
        assert_eq!(out, b"a");
        lines.end_period(&mut out).unwrap();
        lines.add(b"d", Level::DEBUG, &mut out).unwrap();
        assert_eq!(out, b"abc");
        lines.end_period(&mut out).unwrap();
        lines.end_period(&mut out).unwrap();
        lines.add(b"e", Level::INFO, &mut out).unwrap();
        assert_eq!(out, b"abcde");
    }

    #[test]
    fn warning_is_written_at_once_and_in_order() {
        let (mut lines, mut out) = (quiet(), Vec::new());
        for (line, level) in [
            (b"a", Level::INFO),
            (b"b", Level::INFO),
            (b"!", Level::WARN),
        ] {
            lines.add(line, level, &mut out).unwrap();
        }
        assert_eq!(out, b"ab!");
    }

    #[test]
    fn held_lines_are_bounded() {
        let (mut lines, mut out) = (quiet(), Vec::new());
        for count in 1..200 {
            lines.add(&[b'x'; 100], Level::INFO, &mut out).unwrap();
            assert!(lines.held.len() <= MAX_HELD);
            assert_eq!(out.len() + lines.held.len(), count * 100);
        }
    }
}
