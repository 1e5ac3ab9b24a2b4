//! `quorun session port-forward`.

use quorun_tests::SharedCluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::cluster::jobs::cli_session::{User, first_line};

#[test]
async fn port_forward_carries_both_directions_to_their_ends() {
    /// Accepts one connection, and answers after the end of its input.
    const SERVER: &str = "import socket
with socket.create_server(('127.0.0.1', 7000)) as server:
    print('ready', flush=True)
    peer, _ = server.accept()
peer.sendall(peer.makefile('rb').read()[::-1])";
    let user = User::of(SharedCluster::with_containers().await);
    let id = user.ok(&["create"]).await;
    let mut server = user.spawn(&["exec", &id, "python3", "-c", SERVER]);
    assert_eq!(first_line(server.stdout.as_mut()).await, "ready");
    let mut forward = user.spawn(&["port-forward", &id, "0:7000"]);
    let line = first_line(forward.stdout.as_mut()).await;
    let address = line.strip_suffix(" -> 7000").expect("an address");
    let (sent, mut received) = (Vec::from_iter((0..=250).cycle().take(1 << 20)), Vec::new());
    let mut stream = TcpStream::connect(address).await.expect("connect");
    stream.write_all(&sent).await.expect("write");
    stream.shutdown().await.expect("end the input");
    stream.read_to_end(&mut received).await.expect("read");
    assert!(received.iter().rev().eq(&sent));

    let refused = async { TcpStream::connect(address).await?.read(&mut [0]).await };
    assert_eq!(
        refused.await.expect_err("no server").kind(),
        std::io::ErrorKind::ConnectionReset
    );
    let message = first_line(forward.stderr.as_mut()).await;
    assert!(message.contains("listens"), "{message}");
    user.fails(&["port-forward", &id, "80:0"], 2, "from 1 to 65535")
        .await;
    user.ok(&["rm", &id]).await;
}
