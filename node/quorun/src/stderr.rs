//! Standard error as the destination of the log.
//!
//! A write to a pipe, a socket or a terminal blocks for as long as its reader does. So only one
//! thread writes there, and all others add their lines to a bounded queue. If it is full, the oldest
//! lines are dropped, and a line with their number takes their place. A file is written directly.
//!
//! Under a container engine or systemd, each write wakes the processes that collect the log, which
//! costs more than the line itself. A busy node therefore writes its routine lines together.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use serde_json::json;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum time for which a line is held. A node that is killed loses the lines that it holds.
const PERIOD: Duration = Duration::from_millis(100);
/// Maximum size of a write of several lines, in bytes: `PIPE_BUF`, up to which a pipe does not mix
/// the writes of processes.
const MAX_WRITE: usize = 4096;
/// Size of the queue above which lines are dropped, in bytes.
const MAX_QUEUED: usize = 1 << 20;
/// Time that the reader gets for the queue when the program ends, and once more for the last lines.
const GRACE: Duration = Duration::from_secs(1);

/// The queue, if stderr has a reader.
static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();
/// True once the last line has been logged.
static HAS_ENDED: AtomicBool = AtomicBool::new(false);

/// Lines that wait to be written.
#[derive(Debug, Default)]
struct Lines {
    queued: VecDeque<Vec<u8>>,
    /// Their total size.
    bytes: usize,
    /// Number of lines that were dropped before the first one.
    dropped: u64,
    /// True if they must not wait for the end of the period.
    are_due: bool,
    /// True if the writer has had nothing to write for a period.
    is_quiet: bool,
    is_writing: bool,
}

impl Lines {
    fn add(&mut self, line: &[u8], level: Level) {
        self.shrink_to(MAX_QUEUED);
        self.bytes += line.len();
        self.queued.push_back(line.to_vec());
        // More verbose levels are greater.
        self.are_due |= self.is_quiet || level < Level::INFO || self.bytes > MAX_WRITE;
    }

    /// Drops the oldest lines until at most `bytes` are left.
    fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(line) = self.queued.pop_front()
        {
            self.bytes -= line.len();
            self.dropped += 1;
        }
    }

    /// Removes the lines for one write.
    fn take(&mut self, is_json: bool) -> Vec<u8> {
        let mut text = match std::mem::take(&mut self.dropped) {
            0 => Vec::new(),
            dropped => dropped_notice(dropped, is_json).into_bytes(),
        };
        while let Some(line) = self.queued.front()
            && (text.is_empty() || text.len() + line.len() <= MAX_WRITE)
        {
            self.bytes -= line.len();
            text.extend_from_slice(line);
            self.queued.pop_front();
        }
        self.are_due = !self.queued.is_empty();
        self.is_quiet = text.is_empty();
        text
    }
}

/// Returns the line that stands for dropped ones. It bypasses the filter of the log, and the queue.
fn dropped_notice(lines: u64, is_json: bool) -> String {
    const MESSAGE: &str = "log lines were dropped, because the reader of stderr did not keep up";
    let time = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
    let target = module_path!();
    if is_json {
        let fields = json!({ "message": MESSAGE, "lines": lines });
        let line =
            json!({ "timestamp": time, "level": "WARN", "fields": fields, "target": target });
        return format!("{line}\n");
    }
    format!("{time}  WARN {target}: {MESSAGE} lines={lines}\n")
}

/// Lines on their way to the thread that writes them. Its lock is never held during a write.
#[derive(Debug, Default)]
struct Queue {
    lines: Mutex<Lines>,
    /// Signals that lines are due.
    due: Condvar,
    /// Signals the end of a write.
    written: Condvar,
}

impl Queue {
    /// Starts a thread that writes to `out`.
    fn start(out: impl Write + Send + 'static, is_json: bool) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let writer = queue.clone();
        let thread = std::thread::Builder::new().name("stderr".to_owned());
        thread.spawn(move || writer.write_to(out, is_json))?;
        Ok(queue)
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, line: &[u8], level: Level) {
        let mut lines = self.lines();
        lines.add(line, level);
        if lines.are_due {
            self.due.notify_one();
        }
    }

    fn write_to(&self, mut out: impl Write, is_json: bool) {
        loop {
            let mut lines = self.lines();
            let text = lines.take(is_json);
            lines.is_writing = true;
            drop(lines);
            // There is no other place to report that stderr cannot be written.
            let _ = out.write_all(&text);

            let mut lines = self.lines();
            lines.is_writing = false;
            self.written.notify_all();
            if lines.is_quiet {
                drop(self.due.wait_while(lines, |lines| !lines.are_due));
            } else {
                drop(
                    self.due
                        .wait_timeout_while(lines, PERIOD, |lines| !lines.are_due),
                );
            }
        }
    }

    /// Waits until all lines are written, for at most `limit`.
    fn flush(&self, limit: Duration) {
        let mut lines = self.lines();
        lines.are_due = true;
        self.due.notify_one();
        let is_busy = |lines: &mut Lines| lines.is_writing || !lines.queued.is_empty();
        drop(self.written.wait_timeout_while(lines, limit, is_busy));
    }

    /// Writes the queue and the last words. A slow reader gets the last lines instead of the others.
    fn end(&self, last_words: &str, grace: Duration) {
        self.flush(grace);
        self.lines().shrink_to(MAX_WRITE);
        self.add(last_words.as_bytes(), Level::ERROR);
        self.flush(grace);
    }
}

/// Writer of log lines of one level. Each write is one line.
#[derive(Clone, Copy, Debug)]
pub struct Stderr(Level);

impl Stderr {
    /// Creates the writer. If another process reads stderr, starts the thread that writes to it.
    pub fn start(is_json: bool) -> Self {
        if has_reader().unwrap_or(false)
            && let Ok(queue) = Queue::start(io::stderr(), is_json)
        {
            queue_panics(QUEUE.get_or_init(|| queue));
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
        if let Some(queue) = QUEUE.get() {
            if !HAS_ENDED.load(Ordering::Acquire) {
                queue.add(line, self.0);
            }
        } else {
            // Locked before the check, so that no line follows the last words.
            let mut stderr = io::stderr().lock();
            if !HAS_ENDED.load(Ordering::Acquire) {
                stderr.write_all(line)?;
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn has_reader() -> io::Result<bool> {
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let kind = stderr.metadata()?.file_type();
    Ok(kind.is_fifo() || kind.is_socket() || stderr.is_terminal())
}

/// Lets the message of a panic follow the lines that lead to it. The standard hook would block.
fn queue_panics(queue: &'static Queue) {
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        queue.add(
            format!("thread '{name}' {panic}\n").as_bytes(),
            Level::ERROR,
        );
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            queue.add(format!("{backtrace}\n").as_bytes(), Level::ERROR);
        }
        // The panic may end the program.
        queue.flush(GRACE);
    }));
}

/// Writes the lines that are queued, and then the reason why the program ends, if there is one. Tasks
/// that still run afterwards cannot log any more.
pub fn end(reason: Option<&str>) {
    if HAS_ENDED.swap(true, Ordering::AcqRel) && reason.is_none() {
        return;
    }
    let last_words = reason.map_or_else(String::new, |reason| format!("quorun: {reason}\n"));
    match QUEUE.get() {
        Some(queue) => queue.end(&last_words, GRACE),
        // If stderr cannot be written, the exit code has to suffice.
        None => drop(io::stderr().write_all(last_words.as_bytes())),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use serde_json::Value;

    use super::*;

    #[test]
    fn only_lines_that_follow_closely_are_held() {
        let mut lines = Lines::default();
        for _ in 0..2 {
            assert_eq!(lines.take(false), b"");
            lines.add(b"a", Level::INFO);
            assert!(lines.are_due);
            assert_eq!(lines.take(false), b"a");

            lines.add(b"b", Level::INFO);
            lines.add(b"c", Level::DEBUG);
            assert!(!lines.are_due);
            assert_eq!(lines.take(false), b"bc");
        }
    }

    #[test]
    fn warning_is_written_at_once_and_in_order() {
        let mut lines = Lines::default();
        lines.add(b"a", Level::INFO);
        lines.add(b"!", Level::WARN);
        assert!(lines.are_due);
        assert_eq!(lines.take(false), b"a!");
    }

    #[test]
    fn held_lines_are_bounded() {
        let mut lines = Lines::default();
        for count in 1..200 {
            lines.add(&[b'x'; 100], Level::INFO);
            assert_eq!(lines.are_due, count * 100 > MAX_WRITE);
        }
        assert_eq!(lines.take(false).len(), 4000);
    }

    #[test]
    fn blocked_reader_gets_count_of_dropped_lines_and_last_words() {
        const LINES: u64 = 50_000;
        let (reader, writer) = io::pipe().unwrap();
        let queue = Queue::start(writer, true).unwrap();
        for number in 0..LINES {
            queue.add(format!("{number:99}\n").as_bytes(), Level::WARN);
        }
        assert!(queue.lines().bytes <= MAX_QUEUED + 100);
        queue.end("last\n", Duration::from_millis(1));

        let mut next = 0;
        let lines = BufReader::new(reader).lines().map(Result::unwrap);
        for line in lines.take_while(|line| line != "last") {
            let line: Value = serde_json::from_str(&line).unwrap();
            if let Some(dropped) = line["fields"]["lines"].as_u64() {
                next += dropped;
            } else {
                assert_eq!(line, next);
                next += 1;
            }
        }
        assert_eq!(next, LINES);
    }
}
