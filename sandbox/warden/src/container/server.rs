//! Start of a container's warden, and its answers to the node.

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use quorun_warden::protocol::channels::{Channel, ChannelStream, Connection, Side};
use quorun_warden::protocol::container::{
    Call, Configuration, ContainerLimit, MAX_TERMINALS, Status,
};
use quorun_warden::protocol::relay::{Socket, relay};
use quorun_warden::protocol::{Event, Ready, VERSION, encode};
use rustix::process::{DumpableBehavior, Signal};
use rustix::thread::CapabilitySet;
use tokio::net::{TcpListener, UnixListener};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::descriptor::Descriptor;
use super::disk::{DiskThread, Work};
use super::intercept::Listener;
use super::launch::Mode;
use super::links::Links;
use super::network::{Network, PROXY_PORT, Wire, connect_within};
use super::pause::{self, Programs};
use super::reserve::Reservations;
use super::state::Container;
use super::{caller, capabilities, prepare, process, processors, size, sockets, sudo, table};
use crate::cgroup::Cgroup;
use crate::filter::Filter;
use crate::{gvisor, processes, signals, supervision};

/// Interval at which limits are checked while programs work, and while they do not.
const CHECK_EVERY: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// ID of the process that the warden kills at its start. Any but root's needs the capability.
const PROOF_UID: u32 = 1000;
/// Time in which a server must accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn main(root: PathBuf) -> io::Result<()> {
    let is_contained = root == Path::new("/");
    let program = if is_contained {
        PathBuf::from(prepare::WARDEN)
    } else {
        std::env::current_exe()?
    };
    if is_contained && std::process::id() != 1 {
        return Err(io::Error::other(
            "only the first process of a container can be its warden",
        ));
    }
    let mut added = Vec::new();
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let wire = (is_contained && capabilities::allow_gateway()).then(Wire::open);
    if is_contained {
        signals::prove(PROOF_UID)?;
        capabilities::confine(matches!(wire, Some(Ok(_))))?;
        added = prepare::container()?;
        protect()?;
    } else {
        prepare::directory(&root)?;
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    }
    let cgroup = if is_contained {
        Cgroup::open()
    } else {
        Cgroup::default()
    };
    let container = Container {
        root,
        program,
        is_contained,
        added,
        cgroup,
        ..Container::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let served = LocalSet::new().block_on(&runtime, serve(container, wire));
    processes::kill_all(is_contained);
    served
}

/// Puts the warden out of reach of programs that are root.
fn protect() -> io::Result<()> {
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    let filter = Filter::of_container().map_err(io::Error::other)?;
    capabilities::installing(|| filter.load())
}

/// Installs the last filter, for which all threads must have started.
fn protect_threads() -> io::Result<()> {
    let mut threads = Vec::new();
    for entry in std::fs::read_dir("/proc/self/task")? {
        threads.push(
            entry?
                .file_name()
                .to_string_lossy()
                .parse()
                .map_err(io::Error::other)?,
        );
    }
    let filter = Filter::without_limiting(&threads).map_err(io::Error::other)?;
    capabilities::installing(|| filter.load())?;
    capabilities::give_up(CapabilitySet::SYS_ADMIN)
}

async fn serve(mut container: Container, wire: Option<io::Result<Wire>>) -> io::Result<()> {
    let mut proxy = None;
    if !supervision::is_on() {
        let port = if container.is_contained {
            PROXY_PORT
        } else {
            0
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        container.proxy_port = proxy.insert(listener).local_addr()?.port();
    }
    let mut ended = signal(SignalKind::child())?;
    let (stdin, stdout) = (
        Descriptor::new(io::stdin().as_fd().try_clone_to_owned()?)?,
        Descriptor::new(io::stdout().as_fd().try_clone_to_owned()?)?,
    );
    let (node, mut calls, moving) = Connection::new(&stdin, &stdout, Side::Server);
    let (programs, pauses) = tokio::sync::mpsc::unbounded_channel();
    let links = Links::default();
    let disk = DiskThread::start(
        &container.root,
        container.added.clone(),
        node.clone(),
        Programs(programs),
        links.clone(),
    )?;
    // After the start of that thread, whose own calls need no report.
    let listener = container
        .is_contained
        .then(|| Listener::install(links.noter()));
    let listener = listener.transpose()?.flatten();
    container.intercepts = listener.is_some();
    if container.intercepts {
        links.observe();
    }
    if container.is_contained {
        protect_threads()?;
    }
    let ready = Ready {
        version: VERSION,
        pid: std::process::id(),
        contained: container.is_contained || supervision::is_on(),
        cgroup_cpu: container.cgroup.cpu_us().is_some(),
        cgroup_memory: container.cgroup.oom_kills().is_some(),
        cpu_weight: container.cgroup.cpu_weight,
        gvisor: gvisor::is_kernel(),
    };
    let mut frame = Vec::new();
    encode(&Event::Ready(ready), &mut frame).map_err(io::Error::other)?;
    io::stdout()
        .write_all(&frame)
        .and_then(|()| io::stdout().flush())?;
    let container = Rc::new(container);
    let network = Rc::new(Network::new(node, wire));
    let reservations = Rc::new(Reservations::new(Rc::clone(&container), disk.clone()));
    if let Some(proxy) = proxy {
        spawn_local(Rc::clone(&network).serve_proxy(proxy, container.is_contained));
    }
    let answering = async {
        loop {
            tokio::select! {
                Some(channel) = calls.recv() => drop(spawn_local(answer(Rc::clone(&container), disk.clone(), Rc::clone(&network), channel))),
                _ = ended.recv() => container.reap()?,
            }
        }
    };
    tokio::select! {
        ended = moving => ended,
        failed = answering => failed,
        failed = guard(&container, &disk) => failed,
        failed = size::enforce(&container) => failed,
        failed = intercept(listener, &container, reservations) => failed,
        () = pause::serve(&container.threads, pauses) => Err(io::Error::other("the thread of the disk has ended")),
    }
}

async fn answer(
    container: Rc<Container>,
    disk: DiskThread,
    network: Rc<Network>,
    mut channel: Channel,
) -> io::Result<()> {
    match channel.receiver.receive().await? {
        Call::ListImage => disk.send(Work::ListImage(channel.sender)),
        Call::Restore(setup) => {
            if container.is_contained && !setup.may_be_root {
                capabilities::give_up(capabilities::ONLY_FOR_ROOT)?;
            }
            container.max_disk_bytes.set(setup.disk_bytes);
            container.may_be_root.set(setup.may_be_root);
            if setup.may_be_root && !setup.has_image_permissions && container.is_contained {
                let listener = std::os::unix::net::UnixListener::bind_addr(&sudo::address()?)?;
                listener.set_nonblocking(true)?;
                spawn_local(serve_sudo(UnixListener::from_std(listener)?, container));
            }
            disk.send(Work::Restore(setup, channel.sender))
        }
        Call::Save(segment_bytes) => disk.send(Work::Save(segment_bytes, channel.sender)),
        Call::Offer(offer) => disk.send(Work::Offer(offer, channel.sender)),
        Call::Start(launch) => process::serve(&container, *launch, channel).await,
        Call::Signal {
            pid,
            signal,
            with_children,
        } => {
            let known = Signal::from_named_raw(signal)
                .ok_or_else(|| format!("there is no signal {signal}"));
            channel
                .sender
                .send(&known.map(|signal| table::signal(pid, signal, with_children)))
                .await
        }
        Call::Connect(_) if supervision::shares_host() => {
            let refusal =
                "the session has no ports, because its node is native and has no namespaces";
            channel.sender.send(&Err::<(), _>(refusal)).await
        }
        Call::Connect(port) => {
            let addresses = [
                IpAddr::from(Ipv4Addr::LOCALHOST),
                Ipv6Addr::LOCALHOST.into(),
            ]
            .map(|address| std::net::SocketAddr::new(address, port));
            serve_port(&container, port, connect_within(&addresses), channel).await
        }
        Call::Enter(port) => serve_port(&container, port, network.enter(port), channel).await,
        Call::CountLimits => {
            let counts = container.count_limits();
            channel.sender.send(&Ok::<_, String>(counts)).await
        }
        Call::Limit { memory_kb, tasks } => {
            let set = size::set(&container, memory_kb, tasks);
            channel
                .sender
                .send(&set.map_err(|error| format!("gVisor cannot limit processes: {error}")))
                .await
        }
        Call::Configure(new) => {
            let set = configure(&container, &network, &new).map_err(|error| error.to_string());
            let variables = network.proxy_variables(&container, &new);
            channel.sender.send(&set.map(|()| variables)).await
        }
        Call::Status => {
            let status = Status {
                processes: table::of_programs(),
                cpu_us: container.cgroup.cpu_us().unwrap_or(0),
                memory_bytes: container
                    .cgroup
                    .memory_bytes()
                    .or_else(|| Some(gvisor::memory_kb().filter(|_| container.is_contained)? << 10))
                    .unwrap_or(0),
                disk_bytes: container.disk_bytes.get(),
            };
            channel.sender.send(&Ok::<_, String>(status)).await
        }
    }
}

/// Replies whether a program's server has accepted a connection, and then carries its bytes.
async fn serve_port(
    container: &Container,
    port: u16,
    connecting: impl Future<Output = Option<Socket>>,
    channel: Channel,
) -> io::Result<()> {
    let mut connected = None;
    if port != container.proxy_port {
        connected = timeout(CONNECT_TIMEOUT, connecting).await.ok().flatten();
    }
    let Some(mut server) = connected else {
        let refusal = format!("nothing listens on port {port} of the session");
        return channel.sender.send(&Err::<(), _>(refusal)).await;
    };

    channel.sender.send(&Ok::<_, String>(())).await?;
    relay(&mut server, &mut ChannelStream::from(channel), None).await;
    Ok(())
}

fn configure(container: &Container, network: &Rc<Network>, new: &Configuration) -> io::Result<()> {
    let count = new.processors.max(1) as usize;
    container.has_sudo.set(new.has_sudo);
    container.processors.set(Some(count));
    network.configure(new)?;
    if container.is_contained && !container.intercepts {
        processors::bind(count)?;
    }
    Ok(())
}

/// Answers the system calls that wait for the warden. Returns only an error.
async fn intercept(
    listener: Option<Listener>,
    container: &Container,
    reservations: Rc<Reservations>,
) -> io::Result<()> {
    let Some(mut listener) = listener else {
        return std::future::pending().await;
    };
    loop {
        // The kernel carries out a call that the warden cannot make sense of.
        let call = listener.next().await?;
        match call.number() {
            libc::SYS_fallocate => drop(spawn_local(Rc::clone(&reservations).answer(call))),
            libc::SYS_sched_getaffinity => {
                let count = container.processors.get().unwrap_or(usize::MAX);
                let _ = processors::show(call, count);
            }
            libc::SYS_ptrace => pause::answer_traceme(call),
            _ => {}
        }
    }
}

/// Starts a launcher for each call of `sudo`. It keeps the address after a session has given `sudo` up,
/// because a program could otherwise pose as the warden to root.
async fn serve_sudo(listener: UnixListener, container: Rc<Container>) {
    loop {
        // The caller has lost its connection, and says so.
        if answer_sudo(&listener, &container).await.is_err() {
            sleep(CHECK_EVERY[0]).await;
        }
    }
}

async fn answer_sudo(listener: &UnixListener, container: &Container) -> io::Result<()> {
    let (stream, _) = listener.accept().await?;
    let is_allowed = caller::is_root(&stream).await? || container.has_sudo.get();
    let mut stream = stream.into_std()?;
    if !is_allowed {
        return stream.write_all(b"this session has `sudo: false`\n");
    }
    stream.set_nonblocking(false)?;
    container.spawn(Mode::Sudo, stream.into()).map(drop)
}

/// Enforces the limits that control groups lack. If it cannot check them, the container ends.
async fn guard(container: &Container, disk: &DiskThread) -> io::Result<()> {
    let has_worked = tokio::sync::Notify::new();
    let counting = async {
        let mut seen = None;
        let mut was_working = false;
        loop {
            sleep(CHECK_EVERY[0]).await;
            // Opening these takes too little time to show in the counters below.
            if container.is_contained || supervision::has_namespaces() {
                if sockets::take_too_much()? {
                    container.stop(ContainerLimit::Sockets);
                } else if std::fs::read_dir("/dev/pts")?.count() > MAX_TERMINALS + 1 {
                    container.stop(ContainerLimit::Terminals);
                } else if gvisor::has_too_many_tasks() {
                    container.stop(ContainerLimit::Tasks);
                }
            }
            let used = container
                .cgroup
                .cpu_us()
                .map(|all| all.saturating_sub(processes::own_cpu_us()));
            // The two counters are not read at the same moment.
            if used
                .zip(seen)
                .is_some_and(|(used, seen)| used < seen + 2000)
            {
                let _ = timeout(CHECK_EVERY[1], container.activity.notified()).await;
                // The end of the work can be too short to count, and still exceed a limit.
                if std::mem::take(&mut was_working) {
                    has_worked.notify_one();
                }
                continue;
            }
            seen = used;
            was_working = true;
            has_worked.notify_one();
            if used.is_none() && !container.is_contained {
                sleep(CHECK_EVERY[1]).await;
            }
        }
    };
    let measuring = async {
        loop {
            has_worked.notified().await;
            let began = Instant::now();
            match disk.measure().await? {
                Ok(bytes) => container.disk_bytes.set(bytes),
                Err(limit) => container.stop(limit),
            }
            sleep((10 * began.elapsed()).min(2 * CHECK_EVERY[1])).await;
        }
    };
    tokio::select! {
        failed = counting => failed,
        failed = measuring => failed,
    }
}
