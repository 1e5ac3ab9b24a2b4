//! Tests of the proxy with a resolver and servers of their own.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use quorun_sandbox::relay::Pipe;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

/// Time limit, far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A server on loopback, whose name is `index.example`, and the proxy of a job that may reach it.
struct Case {
    server: TcpListener,
    port: u16,
    lookups: Arc<Mutex<Vec<String>>>,
    rules: Rules,
    /// Hosts that the job asks for.
    hosts: Vec<String>,
}

impl Case {
    async fn new() -> Self {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = server.local_addr().unwrap().port();
        let hosts = vec![format!("index.example:{port}")];
        Self {
            server,
            port,
            lookups: Arc::default(),
            rules: Rules {
                allow: vec![format!("*.example:{port}").parse().unwrap()],
                private: vec!["127.0.0.1".parse().unwrap()],
                max_bytes: 1 << 20,
                ..Rules::default()
            },
            hosts,
        }
    }

    fn job(&self) -> JobNetwork {
        let asked = Arc::clone(&self.lookups);
        let find = move |name: &str| {
            asked.lock().unwrap().push(name.to_owned());
            Ok(vec!["127.0.0.1:0".parse().unwrap()])
        };
        let metrics = CallbackMetrics::default();
        let lookups = Lookups::with(Box::new(find), TIMEOUT, true, metrics);
        let spec = JobSpec {
            network: self.hosts.clone(),
            ..JobSpec::default()
        };
        let proxy = Proxy::with(Arc::new(self.rules.clone()), lookups);
        proxy.of_job(&spec).unwrap()
    }

    /// Sends a request to the proxy, and returns the whole answer.
    async fn ask(&self, job: &JobNetwork, request: &str) -> String {
        let request = request.replace("PORT", &self.port.to_string());
        let (mut program, task) = connect(job);
        program.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        let read = program.read_to_string(&mut answer);
        timeout(TIMEOUT, read).await.unwrap().unwrap();
        drop(program);
        task.await.unwrap();
        answer
    }

    fn was_asked(&self) -> bool {
        self.server.accept().now_or_never().is_some()
    }
}

/// Opens a connection of a program.
fn connect(job: &JobNetwork) -> (Pipe, tokio::task::JoinHandle<()>) {
    let (program, stream) = Pipe::pair(1 << 10);
    (
        program,
        tokio::spawn(proxy::serve(job.clone(), Box::new(stream))),
    )
}

/// Reads the head of a request or response.
async fn head(stream: &mut (impl AsyncReadExt + Unpin)) -> String {
    let mut text = Vec::new();
    while !text.ends_with(b"\r\n\r\n") {
        text.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(text).unwrap()
}

const GET: &str = "GET http://index.example:PORT/a?b HTTP/1.1\r\nHost: other.example\r\nConnection: close, X-Hop\r\n\
                   X-Hop: 1\r\nProxy-Authorization: x\r\nX-Own: 2\r\n\r\n";

fn outcomes(job: &JobNetwork) -> Vec<(String, ConnectionOutcome, u64)> {
    let all = job.connections().into_iter();
    all.map(|entry| (entry.host, entry.outcome, entry.count))
        .collect()
}

#[tokio::test]
async fn request_is_forwarded_to_checked_host() {
    let case = Case::new().await;
    let job = case.job();
    let serve = async {
        let (mut stream, _) = case.server.accept().await.unwrap();
        let request = head(&mut stream).await;
        let answer =
            "HTTP/1.1 201 Made\r\nConnection: keep-alive\r\nContent-Length: 5\r\n\r\nhello";
        stream.write_all(answer.as_bytes()).await.unwrap();
        request
    };
    let (answer, request) = tokio::join!(case.ask(&job, GET), serve);
    let request = request.to_lowercase();
    assert!(request.starts_with("get /a?b http/1.1\r\n"), "{request}");
    let host = format!("host: index.example:{}\r\n", case.port);
    assert!(
        request.contains(&host) && request.contains("x-own: 2"),
        "{request}"
    );
    for gone in ["other.example", "x-hop", "proxy-", "connection"] {
        assert!(!request.contains(gone), "{request}");
    }
    assert!(
        answer.starts_with("HTTP/1.1 201 ") && answer.ends_with("\r\n\r\nhello"),
        "{answer}"
    );
    let [entry] = &job.connections()[..] else {
        panic!("one connection");
    };
    assert_eq!(
        (entry.host.as_str(), entry.port),
        ("index.example", case.port)
    );
    assert_eq!(entry.sent, request.len() as u64);
    assert!(entry.received > 5);
}

#[tokio::test]
async fn tunnel_carries_any_bytes() {
    let case = Case::new().await;
    let job = case.job();
    let (mut program, task) = connect(&job);
    let request = format!("CONNECT Index.Example.:{} HTTP/1.1\r\n\r\n", case.port);
    program.write_all(request.as_bytes()).await.unwrap();
    let (mut server, _) = case.server.accept().await.unwrap();
    assert!(head(&mut program).await.starts_with("HTTP/1.1 200 "));
    program.write_all(&[0, 255]).await.unwrap();
    assert_eq!(server.read_u16().await.unwrap(), 255);
    server.write_all(b"later").await.unwrap();
    drop(server);
    let mut rest = Vec::new();
    program.read_to_end(&mut rest).await.unwrap();
    assert_eq!(rest, b"later");
    drop(program);
    timeout(TIMEOUT, task).await.unwrap().unwrap();
    let entry = &job.connections()[0];
    assert_eq!((entry.sent, entry.received, entry.count), (2, 5, 1));
}

#[tokio::test]
async fn names_that_lead_to_private_addresses_are_refused() {
    let mut case = Case::new().await;
    case.rules.private.clear();
    let job = case.job();
    for request in [
        GET,
        "CONNECT index.example:PORT HTTP/1.1\r\nConnection: close\r\n\r\n",
    ] {
        let answer = case.ask(&job, request).await;
        assert!(
            answer.starts_with("HTTP/1.1 403 index.example has no address"),
            "{answer}"
        );
        assert!(answer.contains("--network-allow-private"), "{answer}");
    }
    assert!(!case.was_asked());
    assert_eq!(case.lookups.lock().unwrap().len(), 2);
    let refused = ConnectionOutcome::Refused;
    assert_eq!(outcomes(&job), [("index.example".to_owned(), refused, 2)]);
}

#[tokio::test]
async fn other_hosts_and_ports_are_refused_without_lookup() {
    let mut case = Case::new().await;
    // The node does not allow this one, whatever the job asks for.
    case.hosts.push(format!("127.0.0.1:{}", case.port));
    let job = case.job();
    for (target, words) in [
        (
            "other.example:PORT",
            "submission can ask for it in \"network\"",
        ),
        (
            "index.example:1",
            "submission can ask for it in \"network\"",
        ),
        ("index.example.:1", "index.example:1 is not in"),
        ("127.0.0.1:PORT", "--network-allow"),
        ("127.1:PORT", "--network-allow"),
    ] {
        let connect = format!("CONNECT {target} HTTP/1.1\r\nConnection: close\r\n\r\n");
        let get = format!("GET http://{target}/ HTTP/1.1\r\nConnection: close\r\n\r\n");
        for request in [connect, get] {
            let answer = case.ask(&job, &request).await;
            assert!(answer.starts_with("HTTP/1.1 403 "), "{answer}");
            assert!(answer.contains(words), "{answer}");
        }
    }
    assert!(!case.was_asked());
    assert!(case.lookups.lock().unwrap().is_empty());
}

#[tokio::test]
async fn malformed_requests_are_explained() {
    let case = Case::new().await;
    let job = case.job();
    for request in [
        "GET / HTTP/1.1\r\nHost: index.example\r\nConnection: close\r\n\r\n",
        "GET https://index.example:PORT/ HTTP/1.1\r\nConnection: close\r\n\r\n",
        "GET ftp://index.example:PORT/ HTTP/1.1\r\nConnection: close\r\n\r\n",
        "GET http://user@index.example:PORT/ HTTP/1.1\r\nConnection: close\r\n\r\n",
        "CONNECT index.example HTTP/1.1\r\nConnection: close\r\n\r\n",
    ] {
        let answer = case.ask(&job, request).await;
        assert!(
            answer.starts_with("HTTP/1.1 400 this is a proxy"),
            "{request}: {answer}"
        );
    }
    for request in ["\0\0\0\r\n\r\n", "GET\r\n\r\n"] {
        case.ask(&job, request).await;
    }
    assert!(!case.was_asked() && job.connections().is_empty());
}

#[tokio::test]
async fn silent_host_is_a_bad_gateway() {
    let case = Case::new().await;
    let job = case.job();
    let hang_up = async { drop(case.server.accept().await.unwrap()) };
    let (answer, ()) = tokio::join!(case.ask(&job, GET), hang_up);
    assert!(
        answer.starts_with("HTTP/1.1 502 index.example has not answered"),
        "{answer}"
    );
}

#[tokio::test]
async fn bytes_of_job_are_limited() {
    let mut case = Case::new().await;
    case.rules.max_bytes = 2 << 20;
    let job = case.job();
    let received = Arc::new(AtomicUsize::new(0));
    let (mut program, task) = connect(&job);
    let request = format!("CONNECT index.example:{} HTTP/1.1\r\n\r\n", case.port);
    program.write_all(request.as_bytes()).await.unwrap();
    let (mut server, _) = case.server.accept().await.unwrap();
    head(&mut program).await;
    let endless = async { while server.write_all(&[0; 4096]).await.is_ok() {} };
    let read = async {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = program.read(&mut buffer).await {
            received.fetch_add(length, Ordering::Relaxed);
        }
    };
    timeout(TIMEOUT, async { tokio::join!(endless, read) })
        .await
        .unwrap();
    task.await.unwrap();
    assert!(received.load(Ordering::Relaxed) <= 2 << 20);
    let answer = case.ask(&job, GET).await;
    assert!(
        answer.starts_with("HTTP/1.1 403 the job has transferred 2 MiB"),
        "{answer}"
    );
    let index = || "index.example".to_owned();
    let expected = [
        (index(), ConnectionOutcome::Connected, 1),
        (index(), ConnectionOutcome::OverLimit, 2),
    ];
    assert_eq!(outcomes(&job), expected);
}

#[tokio::test]
async fn loopback_bypasses_proxy_unless_job_asks_for_it() {
    let mut case = Case::new().await;
    for (asked, private, bypassed) in [
        ("index.example", "127.0.0.1", "localhost,127.0.0.1,::1"),
        ("LocalHost:81", "10.0.0.1", "127.0.0.1,::1"),
        ("[::1]", "::1", "localhost,127.0.0.1"),
        ("*", "10.0.0.1", "localhost,127.0.0.1,::1"),
        ("*:81", "127.0.0.0/8", "::1"),
    ] {
        case.hosts = vec![asked.to_owned()];
        case.rules.private = vec![private.parse().unwrap()];
        let variables: Vec<_> = case.job().variables().collect();
        let expected = ["no_proxy", "NO_PROXY"].map(|name| (name.to_owned(), bypassed.to_owned()));
        assert_eq!(variables, expected, "{asked}");
    }
}
