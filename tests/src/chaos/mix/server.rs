//! The HTTP server on the loopback interface that is the only host which jobs of the mix can reach.

use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Behaviour of the server. The body of an answer begins with the number in the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// Sends the number.
    Answers,
    /// Sends the number, and then bytes for as long as the other side takes them.
    Floods,
    /// Sends the number, but never ends the body.
    Stalls,
    /// Closes the connection without an answer.
    Closes,
}

impl Reply {
    pub(super) const ALL: [Self; 4] = [Self::Answers, Self::Floods, Self::Stalls, Self::Closes];
}

/// The server. It runs until it is dropped.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    _task: JoinSet<()>,
}

impl Server {
    /// Starts the server.
    ///
    /// # Panics
    /// Panics if there is no free port.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("the server's address");
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream));
                while connections.try_join_next().is_some() {}
            }
        });
        Self {
            address,
            _task: task,
        }
    }

    /// Returns the options that let the jobs of a node reach this server and nothing else.
    #[must_use]
    pub fn node_options(&self) -> [String; 2] {
        [
            format!("--network-allow={}", self.address),
            format!("--network-allow-private={}", self.address.ip()),
        ]
    }

    pub(super) fn host(&self) -> String {
        self.address.to_string()
    }

    /// Returns Bash code that makes the body of an answer the stdin of what follows. Without an
    /// answer, stdin is empty.
    pub(super) fn fetch(&self, reply: Reply, number: u64) -> String {
        let host = self.address;
        format!(
            r#"proxy=${{http_proxy#http://}}; proxy=${{proxy%/}}
exec 3<> "/dev/tcp/${{proxy%:*}}/${{proxy##*:}}" || exit 9
printf 'GET http://{host}/{reply:?}/{number} HTTP/1.1\r\nHost: {host}\r\n\r\n' >&3
read -r _ status _ <&3
while read -r header <&3 && [[ $header != $'\r' ]]; do :; done
if [[ $status == 200 ]]; then exec <&3; else exec < /dev/null; fi
"#
        )
    }
}

async fn serve(stream: TcpStream) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let path = head.split(' ').nth(1).unwrap_or_default();
    let (name, number) = path.rsplit_once('/').unwrap_or_default();
    let mut replies = Reply::ALL.into_iter();
    let reply = replies.find(|reply| name == format!("/{reply:?}"));
    let length = match reply {
        Some(Reply::Answers) => number.len() + 1,
        Some(Reply::Floods | Reply::Stalls) => 1 << 30,
        Some(Reply::Closes) | None => return Ok(()),
    };
    let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{number}\n");
    stream.write_all(answer.as_bytes()).await?;
    if reply == Some(Reply::Floods) {
        tokio::io::copy(&mut tokio::io::repeat(b'x'), &mut stream).await?;
    }
    // The other side closes the connection.
    let rest = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    rest.map(drop)
}
