//! Tests of the warden as a plain child process: it reports that it is ready, runs a job and cleans
//! up.
//!
//! `QUORUN_WARDEN_RUNNER=PROGRAM` runs the warden with another program, such as an emulator if the
//! warden was built for another host (`tests/scripts/warden_arm64.sh`). An emulator of single
//! processes cannot install a system call filter. The job then fails, and the test reports this and
//! only checks that the warden ends in order.

#![allow(clippy::unwrap_used, clippy::expect_used)]

#[macro_use(test)]
extern crate quorun_harness;

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorun_warden::protocol::{
    self, Collect, Decoder, End, Event, File, Limits, Program, Report, Request, Run, Step,
    StepKind, Stream, handover,
};

/// Time limit, far longer than any step of a test takes.
const PATIENCE: Duration = Duration::from_secs(60);

struct Warden {
    child: Child,
    decoder: Decoder,
}

impl Warden {
    fn start(directory: &std::path::Path) -> Self {
        Self::start_with(directory, "")
    }

    /// Starts a warden that is offered this socket, unless it is empty.
    fn start_with(directory: &std::path::Path, socket: &str) -> Self {
        let program = env!("CARGO_BIN_EXE_quorun-warden");
        let mut command = match std::env::var_os("QUORUN_WARDEN_RUNNER") {
            Some(runner) => {
                let mut command = Command::new(runner);
                command.arg(program);
                command
            }
            None => Command::new(program),
        };
        let (work, tmp) = (directory.join("box"), directory.join("tmp"));
        std::fs::create_dir(&work).unwrap();
        std::fs::create_dir(&tmp).unwrap();
        if !socket.is_empty() {
            command.env(protocol::SOCKET_VARIABLE, socket);
        }
        let child = command
            .arg("--box")
            .arg(work)
            .arg("--tmp")
            .arg(tmp)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self {
            child,
            decoder: Decoder::default(),
        }
    }

    /// Returns the next event. Skips reports of delays, which any step has on a busy host.
    fn event(&mut self) -> Event {
        let mut buffer = [0; 4096];
        loop {
            while let Some(event) = self.decoder.frame::<Event>().unwrap() {
                if !matches!(event, Event::Delayed { .. }) {
                    return event;
                }
            }
            let stdout = self.child.stdout.as_mut().unwrap();
            let length = stdout.read(&mut buffer).unwrap();
            assert!(length > 0, "the warden has ended");
            self.decoder.extend(&buffer[..length]);
        }
    }

    fn send(&mut self, request: &Request) {
        let mut bytes = Vec::new();
        protocol::encode(request, &mut bytes).unwrap();
        self.child
            .stdin
            .as_mut()
            .unwrap()
            .write_all(&bytes)
            .unwrap();
    }
}

fn job() -> Run {
    Run {
        program: Program::Files(vec![File {
            name: "main.sh".into(),
            content: b"read word; echo \"$word\"; exit 7".to_vec(),
            rest: 0,
            executable: false,
        }]),
        compile: None,
        hold: None,
        data: Vec::new(),
        run: Some(Step {
            argv: vec!["/bin/sh".into(), "main.sh".into()],
            env: Vec::new(),
            limits: Limits {
                cpu_us: 20_000_000,
                wall_us: 50_000_000,
                memory_kb: 1 << 20,
                processes: 100,
                stdout_bytes: 1000,
                stderr_bytes: 1000,
                printed_bytes: 10_000,
                file_bytes: 1 << 20,
                open_files: 100,
                stack_bytes: 8 << 20,
            },
        }),
        collect: Collect::default(),
        stdin: b"hello\n".to_vec(),
        stdin_rest: 0,
        close_stdin: true,
        terminal: None,
        template: None,
        is_series: false,
    }
}

#[test]
fn warden_runs_job() {
    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    let Event::Ready(ready) = warden.event() else {
        panic!("not ready");
    };
    assert_eq!(ready.version, protocol::VERSION);
    assert!(!ready.contained);
    println!("{ready:?}");

    warden.send(&Request::Run(Box::new(job())));
    let mut printed = Vec::new();
    let end = loop {
        match warden.event() {
            Event::Started {
                step: StepKind::Run,
                forked: false,
            } => {}
            Event::Output {
                stream: Stream::Stdout,
                data,
                ..
            } => printed.extend(data),
            Event::Done(end) => break end,
            other => panic!("{other:?}"),
        }
    };
    match end {
        End::Ran(report) => {
            assert_eq!((report.exit_code, report.limit), (Some(7), None));
            assert_eq!(printed, b"hello\n");
            println!("{report:?}");
        }
        End::Failed { message, .. }
            if std::env::var_os("QUORUN_WARDEN_RUNNER").is_some() && message.contains("Filter") =>
        {
            eprintln!(
                "the job did not run, because no filter of system calls can be installed here: {message}"
            );
        }
        other => panic!("{other:?}"),
    }
    let clean = warden.event();
    assert!(matches!(clean, Event::Clean { ok: true, .. }), "{clean:?}");

    // The warden ends when its stdin is closed.
    drop(warden.child.stdin.take());
    let deadline = Instant::now() + PATIENCE;
    let status = loop {
        if let Some(status) = warden.child.try_wait().unwrap() {
            break status;
        }
        assert!(Instant::now() < deadline, "the warden does not end");
        std::thread::sleep(Duration::from_millis(5));
    };
    assert!(status.success(), "{status}");
}

#[test(needs = no_runner())]
fn cancellation_hides_no_exceeded_limit() {
    use rustix::process::{Pid, Signal, kill_process};

    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    assert!(matches!(warden.event(), Event::Ready(_)));
    let fifo = directory.path().join("fifo");
    assert!(
        Command::new("mkfifo")
            .arg(&fifo)
            .status()
            .unwrap()
            .success()
    );
    let mut run = job();
    let script = "cat $0; head -c 10001 /dev/zero; : > $0; sleep 600";
    let argv = ["/bin/sh", "-c", script, fifo.to_str().unwrap()];
    run.run.as_mut().unwrap().argv = argv.map(String::from).into();
    warden.send(&Request::Run(Box::new(run)));
    assert!(matches!(warden.event(), Event::Started { .. }));

    // The warden finds the output and the cancellation at the same moment.
    let pid = Pid::from_child(&warden.child);
    kill_process(pid, Signal::STOP).unwrap();
    std::fs::write(&fifo, "").unwrap();
    std::fs::read(&fifo).unwrap();
    warden.send(&Request::Kill);
    kill_process(pid, Signal::CONT).unwrap();
    let end = loop {
        if let Event::Done(end) = warden.event() {
            break end;
        }
    };
    let limit = Some(protocol::LimitHit::Output);
    assert!(
        matches!(&end, End::Ran(report) if report.limit == limit),
        "{end:?}"
    );
}

#[test]
fn output_limit_holds_for_program_that_ends_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    assert!(matches!(warden.event(), Event::Ready(_)));
    // The end of the program races with its output.
    for _ in 0..200 {
        let mut run = job();
        run.run.as_mut().unwrap().limits.printed_bytes = 3;
        warden.send(&Request::Run(Box::new(run)));
        loop {
            match warden.event() {
                Event::Done(End::Ran(report)) => {
                    assert_eq!(report.limit, Some(protocol::LimitHit::Output));
                }
                Event::Clean { .. } => break,
                _ => {}
            }
        }
    }
}

/// Runs a script with room for its output, and returns the output as it arrives.
fn outputs_of(script: &str) -> (Vec<(Stream, Vec<u8>)>, Report) {
    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    let mut run = job();
    let step = run.run.as_mut().unwrap();
    step.argv = vec!["/bin/bash".into(), "-c".into(), script.into()];
    step.limits.stdout_bytes = 1 << 20;
    step.limits.printed_bytes = 1 << 20;
    warden.send(&Request::Run(Box::new(run)));

    let mut outputs = Vec::new();
    loop {
        match warden.event() {
            Event::Output { stream, data, .. } => outputs.push((stream, data)),
            Event::Done(End::Ran(report)) => return (outputs, report),
            Event::Done(other) => panic!("{other:?}"),
            _ => {}
        }
    }
}

#[test(needs = no_runner())]
fn flushed_lines_are_read_in_batches() {
    let (outputs, report) = outputs_of("for i in {1..20000}; do echo; done");
    assert_eq!(report.stdout_bytes, 20_000);
    // The warden reads up to eight times after each pause of 4 ms.
    let most = 8 * (report.wall_us / 4000 + 2);
    assert!(outputs.len() as u64 <= most, "{} > {most}", outputs.len());
}

#[test(needs = no_runner())]
fn stderr_does_not_overtake_collected_stdout() {
    let (outputs, _) = outputs_of("echo; echo >&2; for i in {1..20000}; do :; done");
    let streams = Vec::from_iter(outputs.into_iter().map(|(stream, _)| stream));
    assert_eq!(streams, [Stream::Stdout, Stream::Stderr]);
}

impl Warden {
    /// Runs a job to its end. Returns the output and the report.
    fn run(&mut self, run: Run) -> (String, Report) {
        self.send(&Request::Run(Box::new(run)));
        let mut printed = Vec::new();
        let report = loop {
            match self.event() {
                Event::Started { .. } => {}
                Event::Output { data, .. } => printed.extend(data),
                Event::Done(End::Ran(report)) => break report,
                other => panic!("{other:?}"),
            }
        };
        let clean = self.event();
        assert!(matches!(clean, Event::Clean { ok: true, .. }), "{clean:?}");
        (String::from_utf8(printed).unwrap(), report)
    }
}

fn no_runner() -> Result<(), String> {
    match std::env::var_os("QUORUN_WARDEN_RUNNER") {
        Some(_) => Err("under an emulator of single processes no job runs".to_owned()),
        None => Ok(()),
    }
}

#[test]
fn socket_replaces_stdin_and_stdout() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let mut warden = Warden::start_with(directory.path(), &format!("secret {}", path.display()));
    let (mut caller, _) = listener.accept().unwrap();
    let mut token = [0; 6];
    caller.read_exact(&mut token).unwrap();
    assert_eq!(&token, b"secret");
    let (mut socket, connection) = UnixStream::pair().unwrap();
    handover::send(&caller, &connection).unwrap();
    drop(connection);
    let mut decoder = Decoder::default();
    let mut buffer = [0; 4096];
    let ready = loop {
        if let Some(event) = decoder.frame().unwrap() {
            break event;
        }
        let length = socket.read(&mut buffer).unwrap();
        assert!(length > 0, "the warden has ended");
        decoder.extend(&buffer[..length]);
    };
    assert!(matches!(ready, Event::Ready(_)), "{ready:?}");
    // The end of the connection ends the warden, although its former stdin is still open.
    drop(socket);
    assert!(warden.child.wait().unwrap().success());
}

#[test]
fn unreachable_socket_leaves_stdin_and_stdout() {
    for socket in ["secret /no/such/socket", "no-path"] {
        let directory = tempfile::tempdir().unwrap();
        let mut warden = Warden::start_with(directory.path(), socket);
        assert!(matches!(warden.event(), Event::Ready(_)), "{socket}");
    }
}

#[test(needs = no_runner())]
fn run_without_program_ends_after_compile() {
    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    assert!(matches!(warden.event(), Event::Ready(_)));
    let mut compiled = job();
    compiled.program = Program::Files(Vec::new());
    compiled.compile = compiled.run.take();
    let step = compiled.compile.as_mut().unwrap();
    step.argv = ["/bin/sh", "-c", "echo 'echo compiled' > main.sh"]
        .map(str::to_owned)
        .to_vec();
    compiled.hold = Some(1 << 20);
    warden.send(&Request::Run(Box::new(compiled)));
    assert!(matches!(warden.event(), Event::Started { .. }));
    assert!(matches!(warden.event(), Event::CompileDone(_)));
    assert_eq!(warden.event(), Event::Held { refused: None });
    assert_eq!(warden.event(), Event::Done(End::Compiled));
    assert!(matches!(warden.event(), Event::Clean { ok: true, .. }));

    // A loaded archive serves one run.
    let mut loaded = job();
    loaded.program = Program::Loaded;
    let (printed, _) = warden.run(loaded.clone());
    assert_eq!(printed, "compiled\n");
    warden.send(&Request::Run(Box::new(loaded)));
    let end = warden.event();
    assert!(matches!(end, Event::Done(End::Failed { .. })), "{end:?}");
}

fn main() -> std::process::ExitCode {
    quorun_harness::run(2)
}

#[test(needs = no_runner())]
fn files_follow_the_run() {
    let directory = tempfile::tempdir().unwrap();
    let mut warden = Warden::start(directory.path());
    assert!(matches!(warden.event(), Event::Ready(_)));
    let late = |name: &str, content: &[u8], rest| File {
        name: name.into(),
        content: content.to_vec(),
        rest,
        executable: false,
    };
    let part = |data: &[u8]| Request::Part {
        data: data.to_vec(),
    };
    let mut run = job();
    run.program = Program::Files(vec![late("main.sh", b"cat - ", 6), late("a", b"", 2)]);
    run.data = vec![late("data", b"", 3), late("b", b"4\n", 0)];
    (run.stdin, run.stdin_rest) = (b"0".to_vec(), 1);
    let compile = run.compile.insert(run.run.clone().unwrap());
    compile.argv = ["/bin/sh", "-c", "cat a; ls"].map(str::to_owned).to_vec();
    warden.send(&Request::Run(Box::new(run.clone())));
    assert_eq!(warden.event(), Event::Wanted);
    for piece in ["\n", "a data", "1", "\n"] {
        warden.send(&part(piece.as_bytes()));
    }
    let mut printed = Vec::new();
    let end = loop {
        match warden.event() {
            Event::Output { data, .. } => printed.extend(data),
            Event::Wanted => warden.send(&part(b"23\n")),
            Event::Done(end) => break end,
            _ => {}
        }
    };
    assert!(matches!(end, End::Ran(_)), "{end:?}");
    let printed = String::from_utf8(printed).unwrap();
    assert_eq!(printed, "1\na\nmain.sh\n0\n1\n23\n");
    assert!(matches!(warden.event(), Event::Clean { ok: true, .. }));

    // A run that still waits for its files can be cancelled.
    warden.send(&Request::Run(Box::new(run)));
    assert_eq!(warden.event(), Event::Wanted);
    warden.send(&Request::Kill);
    let Event::Done(End::Ran(report)) = warden.event() else {
        panic!("not ended");
    };
    assert_eq!(report.limit, Some(protocol::LimitHit::Cancelled));
    // What was on its way is ignored.
    warden.send(&part(b"x"));
    assert!(matches!(warden.event(), Event::Clean { ok: true, .. }));
    let (printed, _) = warden.run(job());
    assert_eq!(printed, "hello\n");
}
