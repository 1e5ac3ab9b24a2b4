//! Checks the directories, ports and tools of this host.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::fs::Access;

use super::report::Report;
use crate::settings::Settings;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn free_mib(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize) >> 20)
}

pub(super) fn compose(report: &mut Report) {
    let commands = [("docker", Some("compose")), ("docker-compose", None)];
    let version = commands.into_iter().find_map(|(program, word)| {
        let output = Command::new(program)
            .args(word)
            .args(["version", "--short"])
            .output();
        output.ok().filter(|output| output.status.success())
    });
    match version {
        Some(output) => report.ok("compose", String::from_utf8_lossy(&output.stdout).trim()),
        None => report.warning(
            "compose",
            "Docker Compose is missing; only quorun up needs it",
            "Install docker-compose, or on Debian and Ubuntu run: quorun up --install-engine",
        ),
    }
}

/// Checks the data directory, or the directory in which a node would create it. Returns whether this
/// user may write there.
pub(super) fn data_directory(report: &mut Report, settings: &Settings) -> bool {
    let name = settings.data.display();
    let existing = settings.data.ancestors().find(|path| path.exists());
    let directory = existing.unwrap_or(Path::new("."));
    if !directory.is_dir() || rustix::fs::access(directory, Access::WRITE_OK).is_err() {
        report.problem(
            "data",
            &format!("this user cannot write to the directory {name}"),
            "Run as the node's user, or choose another directory with QUORUN_DATA.",
        );
        return false;
    }
    if let Some(free) = free_mib(directory) {
        let found = format!("{free} MiB are free for {name}");
        if free < settings.min_free_mb {
            report.problem(
                "data",
                &found,
                "Free some space, or lower QUORUN_MIN_FREE_MB.",
            );
        } else {
            report.ok("data", &found);
        }
    }
    true
}

pub(super) fn ports(report: &mut Report, settings: &Settings, peer: Option<SocketAddr>) {
    let remedy = "ss -ltnp shows which process uses the port. Choose another with QUORUN_HTTP or QUORUN_PEERS, or for quorun up with QUORUN_HTTP_PORT_1.";
    for address in [settings.http].into_iter().chain(peer) {
        let Err(error) = TcpListener::bind(address) else {
            report.ok("port", &format!("{address} is free"));
            continue;
        };
        let found = format!("{address}: {error}");
        if error.kind() != io::ErrorKind::AddrInUse {
            report.problem(
                "port",
                &found,
                "Choose an address of this host, and a port above 1023.",
            );
        } else if settings.tls_cert.is_some() {
            report.warning(
                "port",
                &format!("{found}, perhaps by the node itself"),
                remedy,
            );
        } else if address == settings.http && is_node(address).unwrap_or(false) {
            return report.ok("port", &format!("a node listens on {address}"));
        } else {
            report.problem("port", &found, remedy);
        }
    }
}

fn is_node(address: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(b"GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let answer = io::read_to_string(stream.take(1 << 16))?;
    Ok(answer.contains("\"leader\"") || answer.contains("urn:quorun:"))
}
