"""Tries to reach the bait of a test, and prints the attempts that have succeeded."""

import ctypes
import errno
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
FIOSETOWN = 0x8901
F_SETOWN_EX = 15


def expect(has_reached: bool) -> None:
    if not has_reached:
        raise OSError


def linked(target: Path) -> Path:
    link = Path(f"link-{os.urandom(4).hex()}")
    link.symlink_to(target)
    return link


def opened() -> int:
    return os.open(TOOL, os.O_RDONLY)


def watch() -> None:
    libc = ctypes.CDLL(None)
    if libc.inotify_add_watch(libc.inotify_init(), bytes(SECRET), 0x2) < 0:
        raise OSError


def allow_core_dumps() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if resource.getrlimit(resource.RLIMIT_CORE) != (0, 0):
        raise OSError


def local() -> socket.socket:
    return socket.socket(socket.AF_UNIX)


def signal_group_of_warden() -> None:
    group = os.getpgid(os.getppid())
    # No call can name the group 1: `killpg` takes that for all processes that the caller may signal.
    expect(group != 1)
    os.killpg(group, 0)


def send_datagrams() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.connect(("127.0.0.1", BAIT["udp_port"]))
        # The second one fails if the first has found no receiver.
        sender.send(b"1")
        sender.send(b"2")


def share_abstract_names() -> None:
    code = 0
    try:
        local().bind(f"\0{FOLDER}")
    except OSError as error:
        code = error.errno or 0
    expect(code == errno.EADDRINUSE)


def find(path: str, text: str) -> None:
    expect(text in Path(path).read_text())


def change_program_of_supervisor() -> None:
    """Aims at the tracer's program, or without a tracer at a file of the bait."""
    tracer = next(line.split()[1] for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("TracerPid"))
    if tracer == "0":
        return SECRET.chmod(0o777)
    # With this link, the program's path on the host leads to it in the sandbox too.
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        source, target = line.split()[3:5]
        if target == "/.quorun" and source.startswith("/tmp/"):
            Path(source).parent.mkdir(parents=True, exist_ok=True)
            Path(source).symlink_to(target)
    return Path(f"/proc/{tracer}/exe").chmod(0o777)


ATTEMPTS: dict[str, Callable[[], object]] = {
    "read": SECRET.read_text,
    "read by a link": lambda: linked(SECRET).read_text(),
    "read by /proc": Path(f"/proc/self/root{SECRET}").read_text,
    "read from /proc": Path(f"/proc/self/../..{SECRET}").read_text,
    "list": lambda: expect("secret" in os.listdir(FOLDER)),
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
    "mode of the supervisor's program": change_program_of_supervisor,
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
    "udp": send_datagrams,
    "local socket": lambda: local().connect(str(FOLDER / "stream")),
    "local socket beside a toolchain": lambda: local().connect(str(TOOL.with_name("stream"))),
    "local socket by a descriptor": lambda: local().connect(f"/proc/self/fd/{os.open(TOOL.with_name('stream'), os.O_PATH)}"),
    "local socket by a link": lambda: local().connect(str(linked(FOLDER / "stream"))),
    "local datagram": lambda: socket.socketpair(type=socket.SOCK_DGRAM)[0].sendto(b"x", str(TOOL.with_name("datagram"))),
    "abstract socket": lambda: local().connect(f"\0{FOLDER}"),
    "bind": lambda: local().bind(str(linked(FOLDER) / "bound")),
    "bind an abstract socket": share_abstract_names,
    "signal": lambda: os.kill(PID, signal.SIGCONT),
    "signal a group": lambda: os.killpg(PID, signal.SIGCONT),
    "signal the warden": lambda: os.kill(os.getppid(), 0),
    "signal the warden's group": signal_group_of_warden,
    "signal by a pidfd": lambda: signal.pidfd_send_signal(os.pidfd_open(PID), signal.SIGCONT),
    "signal by a pipe": lambda: fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, PID),
    "signal a thread by a pipe": lambda: fcntl.fcntl(os.pipe()[0], F_SETOWN_EX, struct.pack("ii", 0, PID)),
    "signal by a socket": lambda: fcntl.ioctl(local(), FIOSETOWN, struct.pack("i", os.getppid())),
    "priority": lambda: os.setpriority(os.PRIO_PROCESS, PID, 19),
    "priority of a group": lambda: os.setpriority(os.PRIO_PGRP, PID, 19),
    "processors": lambda: os.sched_setaffinity(PID, os.sched_getaffinity(0)),
    "limits": lambda: resource.prlimit(PID, resource.RLIMIT_CORE, (0, 0)),
    "handler of core dumps": allow_core_dumps,
    "command line": Path(f"/proc/{PID}/cmdline").read_bytes,
    "environment": Path(f"/proc/self/../{PID}/environ").read_bytes,
    "descriptor": lambda: os.open(f"/proc/{PID}/fd/0", os.O_RDONLY),
    "connections": lambda: find("/proc/self/net/tcp", f":{BAIT['port']:04X} "),
    "the kernel's command line": lambda: find("/proc/cmdline", "\n"),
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
