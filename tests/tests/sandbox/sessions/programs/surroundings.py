"""Prints what a program finds around itself, as one JSON object. It runs in `docker run` and in a session."""

import ctypes
import errno
import fcntl
import json
import mmap
import os
import resource
import shutil
import signal
import socket
import stat
import struct
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

libc = ctypes.CDLL(None, use_errno=True)
UNPRIVILEGED = "setpriv --reuid 65534 --regid 65534 --clear-groups" if os.getuid() == 0 else ""


def shell(script: str) -> tuple[int, str]:
    done = subprocess.run(["bash", "-ec", script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False)
    assert done.returncode != 127, f"a command is missing: {script}"
    return done.returncode, done.stdout


def call(name: str, *arguments: object) -> None:
    if getattr(libc, name)(*arguments) < 0:
        raise OSError(ctypes.get_errno(), name)


def status(field: str) -> str:
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(line for line in lines if line.startswith(field)).split()[-1]


def stream(number: int) -> object:
    found = os.fstat(number)
    return stat.S_IFMT(found.st_mode), found.st_rdev, fcntl.fcntl(number, fcntl.F_GETFL) & (os.O_ACCMODE | os.O_NONBLOCK)


def exchange(family: int, address: str | tuple[str, int]) -> bytes:
    with socket.socket(family) as server, socket.socket(family) as client:
        server.bind(address)
        server.listen()
        client.connect(server.getsockname())
        client.sendall(b"hello")
        return server.accept()[0].recv(5)


def connect_without_server(is_blocking: bool) -> int:
    with socket.socket() as bound, socket.socket() as client:
        bound.bind(("127.0.0.1", 0))
        client.setblocking(is_blocking)
        return client.connect_ex(bound.getsockname())


def datagram() -> bytes:
    with socket.socket(type=socket.SOCK_DGRAM) as own:
        own.bind(("127.0.0.1", 0))
        own.sendto(b"hello", own.getsockname())
        return own.recv(5)


def buffer_sizes(option: int) -> tuple[int, int]:
    with socket.socket() as own:
        before = own.getsockopt(socket.SOL_SOCKET, option)
        own.setsockopt(socket.SOL_SOCKET, option, 100_000)
        return before, own.getsockopt(socket.SOL_SOCKET, option)


def pass_descriptor() -> int:
    one, other = socket.socketpair()
    socket.send_fds(one, [b"x"], [0])
    return len(socket.recv_fds(other, 1, 1)[1])


def timer() -> int:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
    signal.setitimer(signal.ITIMER_REAL, 0.001)
    number = signal.sigwait([signal.SIGALRM])
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
    return number


def attribute() -> bytes:
    os.setxattr(".", "user.note", b"kept")
    return os.getxattr(".", "user.note")


def file_capability() -> object:
    shutil.copy("/usr/bin/grep", "grep")
    os.setxattr("grep", "security.capability", struct.pack("<5I", 0x2000001, 1 << 10, 0, 0, 0))
    return shell(f"{UNPRIVILEGED} ./grep CapEff /proc/self/status")


def shared_mapping() -> bytes:
    Path("file").write_bytes(b"old")
    with open("file", "r+b") as file, mmap.mmap(file.fileno(), 3) as mapped:
        mapped[:] = b"new"
    return Path("file").read_bytes()


SCRIPTS = {
    "descriptors of a child": "ls /proc/self/fd",
    "search without a path": "echo word > file; rg word",
    "search path of a login shell": "bash -lc 'echo $PATH'",
    "sudo": "command -v sudo",
    "su": "su -s /bin/sh daemon -c id",
    "set-user-ID": f"install -m 4755 /usr/bin/id id; {UNPRIVILEGED} ./id -u",
    "set-group-ID": f"install -g mail -m 2755 /usr/bin/id id; {UNPRIVILEGED} ./id -g",
    "file of root": "head -c 4 /etc/shadow",
    "umask": "umask",
    "limit of a child": "sleep 600 >&- & trap 'kill -9 $!' EXIT; prlimit --pid $! --nofile=100; grep files /proc/$!/limits",
    "lower priority": "nice -n 19 true",
    "real-time priority": "chrt -f 1 true",
    "broken pipe": "yes | head -n 1; echo ${PIPESTATUS[0]}",
    "signal handler": "trap 'echo caught' USR1; kill -USR1 $$",
    "death by a signal": "sh -c 'kill -TERM $$' || echo $?",
    "file size limit": "ulimit -c 0 -f 1; head -c 5000 /dev/zero > file || echo $?",
    "links": "touch a; ln a b; ln -s b c; stat -Lc %h c",
    "named pipe": "mkfifo pipe; echo through > pipe & cat pipe",
    "owner and times": "touch -d @5 a; chown 7:8 a; stat -c '%u %g %Y' a",
    "reserved space": "fallocate -l 1M a; fallocate -p -l 4096 a; stat -c %s a",
    "file lock": "flock a flock -n a true",
    "file of the image": "mv /etc/issue /etc/moved; echo more >> /etc/moved; cat /etc/moved",
    "chroot": "chroot / pwd",
    "devices": "stat -Lc '%n %a %u %t:%T' /dev/{null,zero,full,random,urandom,tty,ptmx}",
    "shared folders": "stat -c '%n %a %u' / /tmp /var/tmp /run /dev/shm /dev/mqueue",
    "host name file": 'test "$(cat /etc/hostname)" = "$(uname -n)"',
    "System V IPC": "ipcmk -M 4096 -S 1 -Q | wc -l",
    "nproc": "nproc",
    "/dev/shm": "df --output=size /dev/shm",
    "oom_score_adj": "cat /proc/self/oom_score_adj",
    "CPU weight": "cd /sys/fs/cgroup; cat cpu.weight || cat cpu/cpu.shares",
}
PROBES: dict[str, Callable[[], object]] = {
    **{f"descriptor {number}": partial(stream, number) for number in range(3)},
    "descriptors": lambda: sorted(os.listdir("/proc/self/fd")),
    "/dev/stdout": lambda: os.close(os.open("/dev/stdout", os.O_WRONLY)),
    "controlling terminal": lambda: os.close(os.open("/dev/tty", os.O_RDONLY)),
    "new terminal": lambda: os.fstat(os.openpty()[1]).st_mode,
    **{f"${name}": partial(os.getenv, name) for name in os.environ},
    "user": lambda: (os.getresuid(), os.getresgid(), sorted({os.getgid(), *os.getgroups()})),
    **{field: partial(status, field) for field in ["NoNewPrivs", "SigBlk", "SigIgn", "CapInh", "CapAmb"]},
    **{
        name: partial(resource.getrlimit, getattr(resource, name))
        for name in dir(resource)
        if name.startswith("RLIMIT_") and name != "RLIMIT_OFILE"
    },
    "os.cpu_count": os.cpu_count,
    "timer": timer,
    "pidfd": lambda: signal.pidfd_send_signal(os.pidfd_open(os.getpid()), 0),
    "TCP": partial(exchange, socket.AF_INET, ("127.0.0.1", 0)),
    "TCP on a low port": partial(exchange, socket.AF_INET, ("127.0.0.1", 80)),
    "Unix socket": partial(exchange, socket.AF_UNIX, "socket"),
    "refused connection": partial(connect_without_server, True),
    "connection in progress": partial(connect_without_server, False),
    "UDP": datagram,
    "SO_SNDBUF": partial(buffer_sizes, socket.SO_SNDBUF),
    "SO_RCVBUF": partial(buffer_sizes, socket.SO_RCVBUF),
    "passed descriptor": pass_descriptor,
    "localhost": lambda: sorted({found[4][0] for found in socket.getaddrinfo("localhost", 80)}),
    "interfaces": socket.if_nameindex,
    "SOCK_RAW": lambda: socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP).close(),
    "extended attribute": attribute,
    "file capability": file_capability,
    "shared mapping": shared_mapping,
    "message queue": partial(call, "mq_open", b"/queue", os.O_CREAT, 0o600, None),
    "mknod": lambda: os.mknod("null", stat.S_IFCHR, os.makedev(1, 3)),
    **{name: partial(shell, script) for name, script in SCRIPTS.items()},
}

results = {}
for name, probe in PROBES.items():
    os.chdir(tempfile.mkdtemp())
    os.chmod(".", 0o755)
    try:
        results[name] = repr(probe())
    except OSError as error:
        results[name] = errno.errorcode.get(error.errno or 0, str(error))

NAMED = {8: "SETPCAP", 13: "NET_RAW", 27: "MKNOD", 29: "AUDIT_WRITE"}
sets = [int(status(field), 16) for field in ["CapEff", "CapBnd"]]
for bit in range(64):
    if any(held := [bits >> bit & 1 for bits in sets]):
        results[NAMED.get(bit, f"capability {bit}")] = repr(held)
print(json.dumps(results))
