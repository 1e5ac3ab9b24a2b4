//! A port that stands for a name: it leads to whichever port the name resolves to at the moment.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;

pub struct Switch {
    pub port: u16,
    /// Port to which it leads when all is well.
    pub right: u16,
    target: Arc<AtomicU16>,
    cut: Arc<Notify>,
    _server: JoinSet<()>,
}

impl Switch {
    pub async fn to(right: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let target = Arc::new(AtomicU16::new(right));
        let cut = Arc::new(Notify::new());

        let mut server = JoinSet::new();
        server.spawn(serve(listener, target.clone(), cut.clone()));
        Self {
            port,
            right,
            target,
            cut,
            _server: server,
        }
    }

    /// Breaks the connections, and leads new ones to another port, or nowhere.
    pub fn mislead(&self, to: Option<u16>) {
        self.target.store(to.unwrap_or(0), Ordering::SeqCst);
        self.cut.notify_one();
    }

    /// Leads new connections to the right port. Those that are open stay as they are.
    pub fn mend(&self) {
        self.target.store(self.right, Ordering::SeqCst);
    }
}

async fn serve(listener: TcpListener, target: Arc<AtomicU16>, cut: Arc<Notify>) {
    let mut connections = JoinSet::new();
    loop {
        let (mut caller, _) = tokio::select! {
            accepted = listener.accept() => accepted.unwrap(),
            () = cut.notified() => {
                connections.shutdown().await;
                continue;
            }
        };
        let port = target.load(Ordering::SeqCst);
        if port == 0 {
            continue;
        }
        connections.spawn(async move {
            let mut callee = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            caller.set_nodelay(true)?;
            callee.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut caller, &mut callee).await
        });
    }
}
