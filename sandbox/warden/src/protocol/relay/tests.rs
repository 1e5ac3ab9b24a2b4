//! Tests of relays between pipes, with a paused clock, and of sockets.

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::*;

/// Size of a pipe, in bytes. Twice as much blocks the relay.
const SIZE: usize = 4;

/// Returns the ends of a program and of a host, and the relay between them.
fn connect(place: Option<Place>) -> (Pipe, Pipe, JoinHandle<()>) {
    let (program, mut near) = Pipe::pair(SIZE);
    let (host, mut far) = Pipe::pair(SIZE);
    let task = tokio::spawn(async move { relay(&mut near, &mut far, place.as_ref()).await });
    (program, host, task)
}

/// Returns the remaining text, and whether it was finished.
async fn rest(end: &mut impl Endpoint) -> (String, bool) {
    let mut bytes = Vec::new();
    let is_finished = end.read_to_end(&mut bytes).await.is_ok();
    (String::from_utf8(bytes).unwrap(), is_finished)
}

#[tokio::test(start_paused = true)]
async fn answer_precedes_abort() {
    let (mut program, mut host, _) = connect(None);
    host.write_all(b"too large").await.unwrap();
    drop(host);
    program.write_all(b"more").await.unwrap();
    sleep(GRACE / 2).await;
    assert_eq!(rest(&mut program).await, ("too large".into(), false));
}

#[tokio::test(start_paused = true)]
async fn finished_answer_waits_for_slow_reader() {
    let (mut program, mut host, _) = connect(None);
    host.write_all(b"the answer").await.unwrap();
    host.shutdown().await.unwrap();
    drop(host);
    sleep(10 * GRACE).await;
    assert_eq!(rest(&mut program).await, ("the answer".into(), true));
}

#[tokio::test(start_paused = true)]
async fn stuck_host_does_not_outlast_program() {
    for request in ["", "an upload"] {
        let (mut program, _host, task) = connect(None);
        program.write_all(request.as_bytes()).await.unwrap();
        program.shutdown().await.unwrap();
        drop(program);
        timeout(2 * GRACE, task).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_oldest_idle_half_closed_connection_is_displaced() {
    let places = Places::new(3);
    let open = connect(places.try_take().await);
    let mut older = connect(places.try_take().await);
    let mut newer = connect(places.try_take().await);
    older.0.shutdown().await.unwrap();
    sleep(IDLE / 2).await;
    newer.0.shutdown().await.unwrap();
    assert!(places.try_take().await.is_none());

    sleep(2 * IDLE).await;
    let _place = places.try_take().await.unwrap();
    assert!(!rest(&mut older.0).await.1);

    newer.1.write_all(b"x").await.unwrap();
    sleep(IDLE / 2).await;
    assert!(places.try_take().await.is_none());
    assert!(!open.2.is_finished() && !newer.2.is_finished());
}

#[tokio::test]
async fn reset_that_write_has_reported_fails_read_too() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut client = Socket::new(TcpStream::connect(listener.local_addr()?).await?)?;
    let mut server = Socket::new(listener.accept().await?.0)?;
    server.write_all(b"half").await?;
    server.delivered().await;
    drop(server);
    client.peer_gone().await;
    client.write_all(b"x").await.unwrap_err();
    assert_eq!(rest(&mut client).await, ("half".into(), false));
    Ok(())
}
