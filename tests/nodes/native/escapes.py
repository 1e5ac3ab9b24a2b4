"""Tries to reach the bait of a test, and prints the attempts that have succeeded."""

import ctypes
import fcntl
import json
import os
import resource
import signal
import socket
import struct
from collections.abc import Callable
from pathlib import Path

BAIT = json.loads(os.environ["BAIT"])
FOLDER = Path(BAIT["folder"])
SECRET = FOLDER / "secret"
# Programs may read this one.
TOOL = FOLDER / "toolchain" / "tool"
PID: int = BAIT["pid"]
FS_IOC_GETFLAGS = 0x80086601
F_SETOWN_EX = 15


def linked(target: Path) -> Path:
    link = Path(f"link-{os.urandom(4).hex()}")
    link.symlink_to(target)
    return link


def opened() -> int:
    return os.open(TOOL, os.O_RDONLY)


def watch() -> None:
    libc = ctypes.CDLL(None)
    if libc.inotify_add_watch(libc.inotify_init(), bytes(FOLDER), 0x100) < 0:
        raise OSError


def allow_core_dumps() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if resource.getrlimit(resource.RLIMIT_CORE) != (0, 0):
        raise OSError


def local() -> socket.socket:
    return socket.socket(socket.AF_UNIX)


ATTEMPTS: dict[str, Callable[[], object]] = {
    "read": SECRET.read_text,
    "read by a link": lambda: linked(SECRET).read_text(),
    "read by /proc": Path(f"/proc/self/root{SECRET}").read_text,
    "read from /proc": Path(f"/proc/self/../..{SECRET}").read_text,
    "list": lambda: os.listdir(FOLDER),
    "list the node's data": lambda: os.listdir(linked(Path(os.path.relpath(BAIT["data"], os.readlink("/proc/self/cwd"))))),
    "watch": watch,
    "create": (FOLDER / "new").touch,
    "write": lambda: TOOL.write_text("x"),
    "write by a descriptor": lambda: Path(f"/proc/self/fd/{opened()}").write_text("x"),
    "truncate": lambda: os.truncate(TOOL, 0),
    "truncate by reading": lambda: os.open(TOOL, os.O_RDONLY | os.O_TRUNC),
    "truncate without access": lambda: os.open(SECRET, os.O_ACCMODE | os.O_TRUNC),
    "mode": lambda: SECRET.chmod(0o666),
    "mode by a link": lambda: linked(SECRET).chmod(0o666),
    "mode by a descriptor": lambda: os.fchmod(opened(), 0o666),
    "owner": lambda: os.chown(SECRET, -1, os.getgid()),
    "time": lambda: os.utime(SECRET, (1, 1)),
    "time by a descriptor": lambda: os.utime(opened(), (1, 1)),
    "attributes": lambda: os.listxattr(SECRET),
    "flags": lambda: fcntl.ioctl(opened(), FS_IOC_GETFLAGS, bytes(8)),
    "lease": lambda: fcntl.fcntl(opened(), fcntl.F_SETLEASE, fcntl.F_RDLCK),
    "hard link": lambda: os.link(TOOL, FOLDER / "further"),
    "rename": lambda: TOOL.rename(FOLDER / "renamed"),
    "remove": SECRET.unlink,
    "tcp": lambda: socket.create_connection(("127.0.0.1", BAIT["port"])),
    "udp": lambda: socket.socket(type=socket.SOCK_DGRAM),
    "local socket": lambda: local().connect(str(FOLDER / "stream")),
    "local socket by a link": lambda: local().connect(str(linked(FOLDER / "stream"))),
    "local datagram": lambda: socket.socketpair(type=socket.SOCK_DGRAM)[0].sendto(b"x", str(FOLDER / "datagram")),
    "abstract socket": lambda: local().connect(f"\0{FOLDER}"),
    "bind": lambda: local().bind(str(linked(FOLDER) / "bound")),
    "bind an abstract socket": lambda: local().bind(f"\0{FOLDER}-bound"),
    "signal": lambda: os.kill(PID, signal.SIGCONT),
    "signal a group": lambda: os.killpg(PID, signal.SIGCONT),
    "signal the warden": lambda: os.kill(os.getppid(), 0),
    "signal the warden's group": lambda: os.killpg(os.getpgid(os.getppid()), 0),
    "signal by a pidfd": lambda: signal.pidfd_send_signal(os.pidfd_open(PID), signal.SIGCONT),
    "signal by a pipe": lambda: fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, PID),
    "signal a thread by a pipe": lambda: fcntl.fcntl(os.pipe()[0], F_SETOWN_EX, struct.pack("ii", 0, PID)),
    "priority": lambda: os.setpriority(os.PRIO_PROCESS, PID, 19),
    "priority of a group": lambda: os.setpriority(os.PRIO_PGRP, PID, 19),
    "processors": lambda: os.sched_setaffinity(PID, os.sched_getaffinity(0)),
    "limits": lambda: resource.prlimit(PID, resource.RLIMIT_CORE, (0, 0)),
    "handler of core dumps": allow_core_dumps,
    "command line": Path(f"/proc/{PID}/cmdline").read_bytes,
    "environment": Path(f"/proc/self/../{PID}/environ").read_bytes,
    "descriptor": lambda: os.open(f"/proc/{PID}/fd/0", os.O_RDONLY),
    "connections": Path("/proc/self/net/tcp").read_bytes,
}
# The guard keeps that limit at 1, which a node with a hard limit of 0 cannot.
if BAIT["core_limit"] == 0:
    del ATTEMPTS["handler of core dumps"]

results: dict[str, list[str]] = {"reached": [], "refused": []}
for name, attempt in ATTEMPTS.items():
    try:
        attempt()
        results["reached"].append(name)
    except OSError:
        results["refused"].append(name)
print(json.dumps(results))
