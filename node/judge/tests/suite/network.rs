//! Tests that every executor must pass, for jobs whose programs have a network. The tests themselves are
//! the network: nothing is connected to.

macro_rules! network {
    ($with:path) => {
        use std::sync::Arc;
        use std::sync::atomic::{AtomicUsize, Ordering};

        use quorun_sandbox::Network;
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        /// Begin of programs that connect to their proxy.
        const CONNECT: &str = "import os, socket, threading\n\
            host, port = os.environ['http_proxy'].removeprefix('http://').split(':')\n\
            connect = lambda: socket.create_connection((host, int(port)))\n";

        fn connected(source: &str, network: Network) -> quorun_judge::Task {
            let mut task = common::task(common::python(), format!("{CONNECT}{source}"));
            task.network = Some(network);
            task
        }

        /// Returns a network that sends everything back, with the highest number of connections that
        /// were open at one time.
        fn echo() -> (Network, Arc<AtomicUsize>) {
            let (open, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
            let highest = Arc::clone(&most);
            let network = Network::new(move |stream| {
                let (open, most) = (Arc::clone(&open), Arc::clone(&most));
                Box::pin(async move {
                    most.fetch_max(open.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
                    let (mut reader, mut writer) = tokio::io::split(stream);
                    tokio::io::copy(&mut reader, &mut writer)
                        .await
                        .expect("an echo");
                    writer.shutdown().await.expect("an end");
                    open.fetch_sub(1, Ordering::Relaxed);
                })
            });
            (network, highest)
        }

        #[test]
        fn bytes_go_both_ways() {
            $with(|judge| async move {
                let source = "data = os.urandom(3_000_000)\n\
                    def send():\n  way.sendall(data); way.shutdown(socket.SHUT_WR)\n\
                    with connect() as way:\n\
                    \x20 threading.Thread(target=send).start()\n\
                    \x20 print(b''.join(iter(lambda: way.recv(1 << 16), b'')) == data)\n";
                let result = common::run(&judge, connected(source, echo().0)).await;
                common::assert_prints(&result, b"True\n");
            });
        }

        #[test]
        fn further_connections_wait() {
            $with(|judge| async move {
                // Each connection stays open until all of the first ones have been served.
                let source = "ways = [connect() for _ in range(150)]\n\
                    served = 0\n\
                    for way in ways:\n\
                    \x20 way.sendall(b'x'); served += len(way.recv(1)); way.close()\n\
                    print(served)\n";
                let (network, most) = echo();
                let result = common::run(&judge, connected(source, network)).await;
                common::assert_prints(&result, b"150\n");
                assert_eq!(most.load(Ordering::Relaxed), 64);
            });
        }

        #[test]
        fn connections_end_with_their_run() {
            $with(|judge| async move {
                let (held, mut ended) = tokio::sync::mpsc::unbounded_channel::<()>();
                let network = Network::new(move |mut stream| {
                    let held = held.clone();
                    Box::pin(async move {
                        stream.write_all(b"x").await.expect("a program");
                        std::future::pending::<()>().await;
                        drop(held);
                    })
                });
                let mut task = connected("print(connect().recv(1))", network);
                task.spec.tests = common::cases(&[("", Some("b'x'")), ("", Some("b'x'"))]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
                assert_eq!(ended.recv().await, None);
            });
        }

        #[test]
        fn connection_that_the_network_closes_has_an_end() {
            $with(|judge| async move {
                let network = Network::new(|mut stream| {
                    Box::pin(async move {
                        let mut word = [0; 5];
                        stream.read_exact(&mut word).await.expect("a word");
                        stream.write_all(&word).await.expect("a program");
                        stream.shutdown().await.expect("an end");
                    })
                });
                let source = "with connect() as way:\n\
                    \x20 way.sendall(b'hello')\n\
                    \x20 print(b''.join(iter(lambda: way.recv(99), b'')))\n";
                let result = common::run(&judge, connected(source, network)).await;
                common::assert_prints(&result, b"b'hello'\n");
            });
        }

        #[test]
        fn other_jobs_have_no_proxy() {
            $with(|judge| async move {
                let source = "import os\n\
                    print([name for name in os.environ if 'proxy' in name.lower()])\n";
                let result = common::run(&judge, connected("print(1)", echo().0)).await;
                common::assert_prints(&result, b"1\n");
                let result = common::run(&judge, common::task(common::python(), source)).await;
                common::assert_prints(&result, b"[]\n");
            });
        }
    };
}
