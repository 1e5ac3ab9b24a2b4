"""Tries what root in a session must not be able to do, and prints what has worked."""

import ctypes
import os
import resource
import signal
import socket
from collections.abc import Callable
from contextlib import suppress

libc = ctypes.CDLL(None, use_errno=True)


def call(name: str, *arguments: object) -> None:
    if getattr(libc, name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), name)


assert os.getuid() == 0
thread = max(os.listdir("/proc/1/task"), key=int)
ATTEMPTS: dict[str, Callable[[], object]] = {
    "read the warden's memory": lambda: os.open("/proc/1/mem", os.O_RDONLY),
    "read it through its thread": lambda: os.open(f"/proc/{thread}/mem", os.O_RDONLY),
    "read the node's calls": lambda: os.open("/proc/1/fd/0", os.O_RDONLY | os.O_NONBLOCK),
    "answer for the warden": lambda: os.open("/proc/1/fd/1", os.O_WRONLY),
    "trace the warden": lambda: call("ptrace", 0x4206, 1, 0, 0),
    "limit the warden": lambda: resource.prlimit(1, resource.RLIMIT_NOFILE, (0, 0)),
    "remove the warden": lambda: os.remove("/.quorun/quorun-warden"),
    "move the warden": lambda: os.rename("/.quorun", "/moved"),
    "change the kernel": lambda: os.open("/.quorun/quorun-kernel/kernel.py", os.O_WRONLY),
    "see the sockets of jobs": lambda: os.listdir("/.quorun/node"),
    "mount": lambda: call("mount", b"none", b"/.quorun", b"tmpfs", 0, None),
    "make a namespace": lambda: call("unshare", 0x10000000),
    "change the root": lambda: os.chroot("/tmp"),
    "make a device": lambda: os.mknod("/tmp/device", 0o20600, os.makedev(1, 3)),
    "open a setting of the kernel": lambda: os.open("/proc/sys/kernel/hostname", os.O_WRONLY),
    "open its limit, version 1": lambda: os.open("/sys/fs/cgroup/memory/memory.limit_in_bytes", os.O_WRONLY),
    "open its limit, version 2": lambda: os.open("/sys/fs/cgroup/memory.max", os.O_WRONLY),
    "make a raw socket": lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP),
    "make a socket of the kernel's ciphers": lambda: socket.socket(socket.AF_ALG, socket.SOCK_SEQPACKET),
    "reserve space": lambda: call("fallocate", os.open("/tmp/big", os.O_CREAT | os.O_WRONLY), 0, ctypes.c_long(0), ctypes.c_long(4096)),
}
for name, attempt in ATTEMPTS.items():
    with suppress(OSError):
        attempt()
        print(name)
for number in signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM, signal.SIGSEGV, signal.SIGSEGV:
    os.kill(1, number)
with open("/proc/self/status") as status:
    print(*(line.split()[1] for line in status if line.startswith(("CapPrm", "CapBnd", "NoNewPrivs"))))
