//! Pauses of real processes within their calls.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use super::{Status, Threads, trace};

const SIZE: usize = 1 << 20;

/// A process that runs a check. Dropping it kills it.
struct Child {
    pid: i32,
    threads: Threads,
    has_passed: Option<bool>,
}

impl Child {
    /// Starts a check, which must not allocate. `SIGUSR1` has a handler there.
    fn start(check: impl FnOnce() -> bool) -> Self {
        extern "C" fn handle(_: libc::c_int) {}
        // SAFETY: the child makes only system calls, and ends without running its parent's code.
        let pid = unsafe {
            let pid = libc::fork();
            if pid == 0 {
                libc::signal(libc::SIGUSR1, handle as *const () as libc::sighandler_t);
                libc::_exit((!check()).into());
            }
            pid
        };
        assert!(pid > 0);
        Self {
            pid,
            threads: Threads::default(),
            has_passed: None,
        }
    }

    /// Attends to its stops, as the warden does, until a condition holds or it has ended.
    fn until(&mut self, condition: impl Fn(i32) -> bool) {
        let began = Instant::now();
        while self.has_passed.is_none() && !condition(self.pid) {
            assert!(began.elapsed() < Duration::from_secs(100));
            let mut status = 0;
            // SAFETY: the pointer is to a live integer.
            if unsafe { libc::waitpid(self.pid, &raw mut status, libc::WNOHANG) } == 0 {
                std::thread::sleep(Duration::from_micros(100));
            } else if libc::WIFSTOPPED(status) {
                self.threads.attend(self.pid);
            } else {
                self.has_passed = Some(status == 0);
            }
        }
    }

    fn until_asleep(&mut self) {
        self.until(|pid| Status::of(pid).field("State:").starts_with('S'));
    }

    /// Pauses it, and sends it a signal meanwhile, unless that is 0.
    fn pause(&mut self, signal: libc::c_int) {
        self.threads.until = Some(Instant::now().into());
        self.threads.seize(self.pid, Duration::ZERO);
        self.until(|pid| trace::stop_of(pid).is_some());
        trace::signal(self.pid, signal);
        self.threads.resume();
    }

    fn passes(mut self) -> bool {
        self.until(|_| false);
        self.has_passed == Some(true)
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.has_passed.is_none() {
            trace::signal(self.pid, libc::SIGKILL);
        }
    }
}

#[test]
fn write_is_finished_unless_a_handler_runs() {
    for (signal, is_whole) in [(0, true), (libc::SIGCHLD, true), (libc::SIGUSR1, false)] {
        let bytes = Vec::from_iter((0..2 * SIZE).map(|at| (at % 251) as u8));
        let (reader, mut writer) = std::io::pipe().unwrap();
        let mut child = Child::start(|| {
            let done = writer.write(&bytes).unwrap_or(0);
            writer.write_all(&bytes[done..]).is_ok() && (done == bytes.len()) == is_whole
        });
        drop(writer);
        child.until_asleep();
        child.pause(signal);

        let reading = std::thread::spawn(move || {
            let mut received = Vec::new();
            (&reader).read_to_end(&mut received).map(|_| received)
        });
        assert!(child.passes(), "signal {signal}");
        assert!(reading.join().unwrap().unwrap() == bytes, "signal {signal}");
    }
}

#[test]
fn wait_goes_on_unless_a_handler_runs() {
    for (signal, result) in [(0, 1), (libc::SIGCHLD, 1), (libc::SIGUSR1, -1)] {
        let (reader, mut writer) = std::io::pipe().unwrap();
        let mut event = libc::epoll_event {
            events: libc::EPOLLIN as u32,
            u64: 0,
        };
        // SAFETY: the pointers are to one live event.
        let mut child = Child::start(|| unsafe {
            let events = libc::epoll_create1(0);
            libc::epoll_ctl(
                events,
                libc::EPOLL_CTL_ADD,
                reader.as_raw_fd(),
                &raw mut event,
            );
            libc::epoll_wait(events, &raw mut event, 1, -1) == result
        });
        child.until_asleep();
        child.pause(signal);
        child.until_asleep();
        writer.write_all(b"x").unwrap();
        assert!(child.passes(), "signal {signal}");
    }
}

#[test]
fn random_bytes_are_whole() {
    let mut device = File::open("/dev/urandom").unwrap();
    let mut bytes = vec![0_u8; SIZE];
    let mut child = Child::start(|| {
        (0..10).all(|_| {
            // SAFETY: the buffer has this size.
            let drawn = unsafe { libc::syscall(libc::SYS_getrandom, bytes.as_mut_ptr(), SIZE, 0) };
            drawn as usize == SIZE && device.read(&mut bytes).ok() == Some(SIZE)
        })
    });
    for _ in 0..20 {
        // This lets it get into a call.
        std::thread::sleep(Duration::from_millis(2));
        if child.has_passed.is_none() {
            child.pause(0);
            child.until(|pid| Status::of(pid).field("TracerPid:") == "0");
        }
    }
    assert!(child.passes());
}
