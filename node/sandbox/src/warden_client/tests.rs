//! Tests of the client with a simulated warden.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use proptest::prelude::*;
use proptest::sample::Index;
use quorun_model::FileHash;
use quorun_warden::protocol::{Collect, Limits, Report, Step, StepKind};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use super::*;
use crate::attempt::files::{NewFile, OutputStore};

fn job() -> Run {
    let limits = Limits {
        cpu_us: 1,
        wall_us: 1,
        memory_kb: 1,
        processes: 1,
        stdout_bytes: 1,
        stderr_bytes: 1,
        printed_bytes: 10,
        file_bytes: 1,
        open_files: 1,
        stack_bytes: 1,
    };
    Run {
        program: protocol::Program::Files(Vec::new()),
        compile: None,
        hold: None,
        data: Vec::new(),
        collect: Collect {
            names: vec!["a".into(), "b".into()],
            bytes: 10,
            whole_bytes: 0,
        },
        run: Some(Step {
            argv: vec!["x".into()],
            env: Vec::new(),
            limits,
        }),
        stdin: vec![7; 1 << 20],
        stdin_rest: 0,
        close_stdin: true,
        terminal: None,
        template: None,
        is_series: false,
    }
}

fn link() -> (Link, DuplexStream, DuplexStream) {
    // Small pipes split every message into several pieces.
    let (to_node, from_warden) = tokio::io::duplex(5);
    let (to_warden, from_node) = tokio::io::duplex(100);
    (Link::new(from_warden, to_warden), to_node, from_node)
}

fn bytes(events: &[Event]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for event in events {
        protocol::encode(event, &mut bytes).unwrap();
    }
    bytes
}

fn output(offset: u64, data: &[u8]) -> Event {
    Event::Output {
        step: StepKind::Run,
        stream: protocol::Stream::Stdout,
        offset,
        data: data.to_vec(),
    }
}

async fn answered(events: &[Event]) -> (Result<Transcript, Interrupted>, OutputLog) {
    let (mut link, mut to_node, mut from_node) = link();
    let output = OutputLog::default();
    let cancel = CancellationToken::new();
    // The warden answers while it still reads, so neither side may wait for the other.
    let answer = async {
        to_node.write_all(&bytes(events)).await.unwrap();
        drop(to_node);
    };
    let read = async {
        let mut buffer = Vec::new();
        from_node.read_to_end(&mut buffer).await.unwrap();
    };
    let run = async {
        let timeout = Duration::from_secs(60);
        let mut input = Input::none();
        let result = link
            .run(
                job(),
                &JobFiles::default(),
                &output,
                &mut input,
                &cancel,
                timeout,
            )
            .await;
        drop(link);
        result
    };
    let (result, (), ()) = tokio::join!(run, answer, read);
    (result, output)
}

#[tokio::test]
async fn run_returns_report_and_output() {
    let report = Report {
        exit_code: Some(3),
        ..Report::default()
    };
    let (result, output) = answered(&[
        Event::Started {
            step: StepKind::Run,
            forked: false,
        },
        output(0, b"abc"),
        output(3, b"def"),
        Event::Done(End::Ran(report.clone())),
    ])
    .await;
    let transcript = result.unwrap();
    assert!(transcript.compile.is_none());
    assert_eq!(transcript.end, End::Ran(report));
    assert_eq!(output.finish().0, &b"abcdef"[..]);
}

#[tokio::test]
async fn partial_frame_is_completed_before_next_request() {
    let (mut link, mut to_node, mut from_node) = link();
    let (to_stdin, stdin) = mpsc::channel(1);
    let (_to_signals, signals) = mpsc::channel(1);
    let size = quorun_model::job::Terminal {
        rows: 24,
        columns: 80,
    };
    let (_to_sizes, sizes) = tokio::sync::watch::channel(size);
    let mut input = Input::from(crate::attempt::input::Interaction {
        stdin,
        signals,
        sizes,
    });
    let cancel = CancellationToken::new();
    let warden = async {
        let mut decoder = Decoder::default();
        let mut buffer = [0; 1000];
        // The program ends after the warden has read the run request and part of the next
        // request.
        let mut ended = false;
        let mut received = Vec::new();
        loop {
            let length = from_node.read(&mut buffer).await.unwrap();
            if length == 0 {
                return received;
            }
            decoder.extend(&buffer[..length]);
            while let Some(request) = decoder.frame::<Request>().unwrap() {
                received.push(request);
            }
            if received.len() == 1 && !decoder.is_empty() && !ended {
                ended = true;
                let done = Event::Done(End::Ran(Report::default()));
                to_node.write_all(&bytes(&[done])).await.unwrap();
            }
        }
    };
    let node = async {
        to_stdin.send(vec![7; 10_000].into()).await.unwrap();
        let timeout = Duration::from_secs(60);
        let result = link
            .run(
                job(),
                &JobFiles::default(),
                &OutputLog::default(),
                &mut input,
                &cancel,
                timeout,
            )
            .await;
        result.unwrap();
        link.forget().await.unwrap();
        drop(link);
    };
    let (received, ()) = tokio::join!(warden, node);
    assert!(
        matches!(
            &received[..],
            [Request::Run(_), Request::Stdin { data }, Request::Forget] if data.len() == 10_000
        ),
        "{} requests",
        received.len()
    );
}

#[tokio::test]
async fn interruption_reports_whether_program_started() {
    let (result, _) = answered(&[]).await;
    assert!(!result.unwrap_err().started);
    let (result, _) = answered(&[Event::Started {
        step: StepKind::Run,
        forked: false,
    }])
    .await;
    let interrupted = result.unwrap_err();
    assert!(interrupted.started && matches!(interrupted.cause, SandboxError::Ended));
}

fn part(index: u32, size: Result<u64, String>, data: &[u8]) -> Event {
    let data = data.to_vec();
    Event::File {
        index,
        found: None,
        size,
        data,
    }
}

#[tokio::test]
async fn file_parts_are_joined_in_order() {
    let (result, _) = answered(&[
        part(0, Ok(20), b"abc"),
        // This part ends within a character.
        part(0, Ok(20), b"defg\xe2\x82"),
        part(1, Err("there is none".into()), b""),
        Event::Done(End::Ran(Report::default())),
    ])
    .await;
    let files = result.unwrap().files;
    assert_eq!(files.len(), 2);
    assert_eq!(
        (&files[0].name[..], files[0].size, files[0].truncated),
        ("a", 20, true)
    );
    assert_eq!(files[0].content, &b"abcdefg"[..]);
    assert_eq!(files[1].name, "b");
    assert_eq!(files[1].missing.as_deref(), Some("there is none"));
}

#[tokio::test]
async fn pattern_yields_several_files() {
    let wanted = Collect {
        names: vec!["a".into(), "*.png".into(), "b".into()],
        bytes: 10,
        whole_bytes: 0,
    };
    let mut files = OutputFiles::new(wanted, JobFiles::default());
    for (index, found, data, allowed) in [
        (0, None, "12", true),
        (0, Some("c"), "", false),
        (1, Some("x.png"), "1", true),
        (1, Some("x.png"), "2", true),
        (1, Some("y.png"), "12", true),
        (2, None, "12", true),
        (1, Some("z.png"), "", false),
    ] {
        let name = found.map(ToOwned::to_owned);
        let received = files.receive(index, name, Ok(2), data.into()).await;
        assert_eq!(received.is_ok(), allowed, "{index} {found:?}");
    }
    let names = files.finish().await.into_iter().map(|file| file.name);
    assert_eq!(names.collect::<Vec<_>>(), ["a", "x.png", "y.png", "b"]);
}

/// Place for output files of at most 100 bytes, all of which have the hash 7.
#[derive(Clone, Default)]
struct Kept(Arc<Mutex<Vec<Bytes>>>);

impl OutputStore for Kept {
    fn create(&self, size: u64) -> BoxFuture<'_, Result<Box<dyn NewFile>, String>> {
        let created = match size {
            ..=100 => Ok(Box::new(self.clone()) as Box<dyn NewFile>),
            _ => Err("too large".to_owned()),
        };
        Box::pin(async { created })
    }
}

impl NewFile for Kept {
    fn write(&mut self, content: Bytes) -> BoxFuture<'_, Result<(), String>> {
        self.0.lock().unwrap().push(content);
        Box::pin(async { Ok(()) })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<FileHash, String>> {
        Box::pin(async { Ok(FileHash::new([7; 32])) })
    }
}

#[tokio::test]
async fn files_without_room_in_the_result_are_stored() {
    let wanted = Collect {
        names: ["first", "large", "small", "huge", "shrunk", "last"]
            .map(str::to_owned)
            .to_vec(),
        bytes: 10,
        whole_bytes: 300,
    };
    let kept = Kept::default();
    let store = JobFiles::new(None, Some(Arc::new(kept.clone())));
    let mut files = OutputFiles::new(wanted, store);
    for (index, size, data) in [
        (0, 4, "1234"),
        (1, 12, "abcdefgh"),
        (1, 12, "ijkl"),
        (2, 2, "xy"),
        (3, 101, "many bytes"),
        (4, 50, "few"),
        (5, 200, ""),
    ] {
        let received = files.receive(index, None, Ok(size), data.into()).await;
        received.unwrap();
    }
    let more = files.receive(5, None, Ok(200), b"x".to_vec()).await;
    more.unwrap_err();
    let files = files.finish().await;
    let content: Vec<_> = files.iter().map(|file| &file.content[..]).collect();
    assert_eq!(content, [&b"1234"[..], b"abcdef", b"", b"", b"", b""]);
    let stored: Vec<_> = files.iter().map(|file| file.stored.is_some()).collect();
    assert_eq!(stored, [false, true, true, false, false, false]);
    let reasons = files.iter().filter_map(|file| file.not_stored.as_deref());
    let expected = [
        "too large",
        "it changed while it was read",
        "the output files are too large together",
    ];
    assert_eq!(reasons.collect::<Vec<_>>(), expected);
    assert_eq!(kept.0.lock().unwrap().concat(), b"abcdefghijklxyfew");
}

#[tokio::test]
async fn unrequested_files_are_rejected() {
    for parts in [
        vec![part(2, Ok(1), b"x")],
        vec![part(1, Ok(1), b"x")],
        vec![
            part(0, Ok(1), b"x"),
            part(1, Ok(1), b"x"),
            part(0, Ok(1), b"x"),
        ],
        vec![part(0, Ok(11), b"0123456789x")],
        vec![part(0, Ok(10), b"0123456789"), part(1, Ok(1), b"x")],
    ] {
        let (result, _) = answered(&parts).await;
        assert!(matches!(
            result.unwrap_err().cause,
            SandboxError::Unexpected(_)
        ));
    }
}

#[tokio::test]
async fn output_with_gap_is_rejected() {
    let (result, _) = answered(&[output(0, b"abc"), output(4, b"x")]).await;
    assert!(matches!(
        result.unwrap_err().cause,
        SandboxError::Unexpected(_)
    ));
}

#[tokio::test(start_paused = true)]
async fn hung_warden_times_out() {
    let (mut link, _to_node, _from_node) = link();
    let timeout = Duration::from_secs(30);
    let (mut input, cancel) = (Input::none(), CancellationToken::new());
    let result = link
        .run(
            job(),
            &JobFiles::default(),
            &OutputLog::default(),
            &mut input,
            &cancel,
            timeout,
        )
        .await;
    let cause = result.unwrap_err().cause;
    assert!(
        matches!(cause, SandboxError::Timeout(time) if time == timeout),
        "{cause}"
    );
}

#[tokio::test]
async fn other_protocol_version_is_rejected() {
    let (mut link, mut to_node, _from_node) = link();
    let ready = Event::Ready(Ready {
        version: protocol::VERSION + 1,
        pid: 1,
        contained: true,
        cgroup_cpu: true,
        cgroup_memory: true,
        gvisor: false,
        cpu_weight: None,
    });
    let sent = bytes(&[ready]);
    let (result, written) = tokio::join!(
        link.ready(Duration::from_secs(60)),
        to_node.write_all(&sent)
    );
    written.unwrap();
    assert!(result.unwrap_err().to_string().contains("version"));
}

#[tokio::test]
async fn idle_sandbox_is_alive_until_stream_ends() {
    let (mut link, to_node, _from_node) = link();
    assert!(link.is_alive());
    drop(to_node);
    assert!(!link.is_alive());
}

fn events() -> Vec<Event> {
    let size = |size| Event::File {
        index: 1,
        found: Some("a.png".to_owned()),
        size,
        data: b"abc".to_vec(),
    };
    vec![
        Event::Fed { bytes: 9 },
        Event::Held {
            refused: Some("no".to_owned()),
        },
        Event::Archive {
            data: vec![1, 2, 3],
            last: true,
        },
        size(Ok(3)),
        size(Err("there is no such file".to_owned())),
        Event::Clean {
            ok: false,
            left: vec!["a".to_owned()],
            worn: false,
        },
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// The warden's side is not trusted. Any bytes that it sends must be either decoded or
    /// rejected.
    #[test]
    fn arbitrary_bytes_are_decoded_or_rejected(
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 0..4),
        piece in 1..50_usize,
        other in prop::collection::vec(any::<u8>(), 0..60),
    ) {
        let mut bytes = Vec::new();
        for event in events() {
            protocol::encode(&event, &mut bytes).unwrap();
        }
        let sound = changes.is_empty();
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        bytes.extend(if sound { &[][..] } else { &other[..] });
        let mut decoder = Decoder::default();
        let mut read = Vec::new();
        'all: for part in bytes.chunks(piece) {
            decoder.extend(part);
            loop {
                match decoder.frame::<Event>() {
                    Ok(Some(event)) => read.push(event),
                    Ok(None) => break,
                    Err(_) => break 'all,
                }
            }
        }
        prop_assert!(!sound || read == events());
    }
}

#[tokio::test]
async fn empty_archive_is_loaded() {
    let (mut link, _to_node, mut from_node) = link();
    link.load(&[]).await.unwrap();
    drop(link);

    let mut sent = Vec::new();
    from_node.read_to_end(&mut sent).await.unwrap();
    let mut expected = Vec::new();
    protocol::encode(&Request::Load { data: Vec::new() }, &mut expected).unwrap();
    assert_eq!(sent, expected);
}
