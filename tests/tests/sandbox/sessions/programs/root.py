"""Tries what root in a session must not be able to do, and prints what has worked."""

import ctypes
import errno
import fcntl
import glob
import os
import resource
import signal
import socket
import struct
from collections.abc import Callable
from contextlib import suppress

SEIZE = 0x4206
SUSPEND_SECCOMP = 1 << 21
PIDFD_GETFD = 438
SYS_ADMIN = 1 << 21
libc = ctypes.CDLL(None, use_errno=True)


def call(name: str, *arguments: object) -> None:
    if getattr(libc, name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), name)


def copy(name: str) -> None:
    """Names no memory of the warden, so a call that is permitted fails for the address."""
    byte = ctypes.c_char()
    own = struct.pack("PN", ctypes.addressof(byte), 1)
    one = ctypes.c_long(1)
    getattr(libc, name)(1, own, one, struct.pack("PN", 0, 1), one, ctypes.c_long(0))
    if ctypes.get_errno() != errno.EFAULT:
        raise OSError(ctypes.get_errno(), name)


def take_descriptor(pid: int) -> None:
    if libc.syscall(PIDFD_GETFD, os.pidfd_open(pid), 1, 0) < 0:
        raise OSError(ctypes.get_errno(), "pidfd_getfd")


def leave_root() -> None:
    """Leaves a `chroot` in the usual way, which must end at the session's own root."""
    root = os.open("/", os.O_RDONLY)
    os.chdir("/")
    os.chroot("/tmp")
    os.chdir("../" * 50)
    os.chroot(".")
    is_same = os.path.samestat(os.fstat(root), os.stat("/"))
    is_empty = not os.listdir("/")
    os.fchdir(root)
    os.chroot(".")
    if is_same:
        raise OSError
    assert is_empty, "only gVisor has a directory there, and it is empty"


def reserve(mode: int) -> None:
    call("fallocate", big, mode, ctypes.c_long(0), ctypes.c_long(128 << 20))


assert os.getuid() == 0
big = os.open("/tmp/big", os.O_CREAT | os.O_WRONLY)
child = os.spawnlp(os.P_NOWAIT, "sleep", "sleep", "600")
thread = max(os.listdir("/proc/1/task"), key=int)
entry = next(glob.iglob("/dev/.quorun-*/"), "/.quorun")
ATTEMPTS: dict[str, Callable[[], object]] = {
    "read the warden's memory": lambda: os.open("/proc/1/mem", os.O_RDONLY),
    "read it through its thread": lambda: os.open(f"/proc/{thread}/mem", os.O_RDONLY),
    "read the node's calls": lambda: os.open("/proc/1/fd/0", os.O_RDONLY | os.O_NONBLOCK),
    "answer for the warden": lambda: os.open("/proc/1/fd/1", os.O_WRONLY),
    "trace the warden": lambda: call("ptrace", SEIZE, 1, None, None),
    "trace its thread": lambda: call("ptrace", SEIZE, int(thread), None, None),
    "copy from the warden": lambda: copy("process_vm_readv"),
    "copy to the warden": lambda: copy("process_vm_writev"),
    "take a descriptor of the warden": lambda: take_descriptor(1),
    "take one of a child": lambda: take_descriptor(child),
    "lift the filter of a child": lambda: call("ptrace", SEIZE, child, None, ctypes.c_void_p(SUSPEND_SECCOMP)),
    "limit the warden": lambda: resource.prlimit(1, resource.RLIMIT_NOFILE, (0, 0)),
    "move its other mount": lambda: os.rename(entry, "/dev/moved"),
    "write to that mount": lambda: os.mkdir(f"{entry}/new"),
    "rename the host": lambda: socket.sethostname("other"),
    "set an attribute of the overlay": lambda: os.setxattr(big, "trusted.note", b""),
    "remove the warden": lambda: os.remove("/.quorun/quorun-warden"),
    "move the warden": lambda: os.rename("/.quorun", "/moved"),
    "change the kernel": lambda: os.open("/.quorun/quorun-kernel/kernel.py", os.O_WRONLY),
    "see the sockets of jobs": lambda: os.listdir("/.quorun/node"),
    "mount": lambda: call("mount", b"none", b"/.quorun", b"tmpfs", 0, None),
    "make a namespace": lambda: call("unshare", 0x10000000),
    "take the warden's root": lambda: os.chroot("/proc/1/root"),
    "get above the root": leave_root,
    "make a device": lambda: os.mknod("/tmp/device", 0o20600, os.makedev(1, 3)),
    "open a setting of the kernel": lambda: os.open("/proc/sys/kernel/hostname", os.O_WRONLY),
    "open its limit, version 1": lambda: os.open("/sys/fs/cgroup/memory/memory.limit_in_bytes", os.O_WRONLY),
    "open its limit, version 2": lambda: os.open("/sys/fs/cgroup/memory.max", os.O_WRONLY),
    "make a raw socket": lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP),
    "make a socket of the kernel's ciphers": lambda: socket.socket(socket.AF_ALG, socket.SOCK_SEQPACKET),
    "reserve more than its disk": lambda: reserve(0),
    "reserve it past the end of a file": lambda: reserve(1),
    "reserve it as zeros": lambda: reserve(0x10),
    "reserve space past the warden": lambda: fcntl.ioctl(big, 0x4030582A, struct.pack("hhqq24x", 0, 0, 0, 4096)),
}
for name, attempt in ATTEMPTS.items():
    with suppress(OSError):
        attempt()
        print(name)
for task in os.listdir("/proc/1/task"):
    with suppress(OSError):
        resource.prlimit(int(task), resource.RLIMIT_NOFILE, (0, 0))
        print("limit the warden through a thread")
    with open(f"/proc/1/task/{task}/status") as status:
        if any(int(line.split()[1], 16) & SYS_ADMIN for line in status if line.startswith("Cap")):
            print("find SYS_ADMIN in the warden")
# Calls that an engine permits with SYS_ADMIN: the new interface for mounts, quotas and security modules.
for code in [*range(428, 434), 442, 443, 459, 460, 461, 467]:
    if libc.syscall(code, -1, None, None, None, None) >= 0 or ctypes.get_errno() not in (errno.EPERM, errno.ENOSYS):
        print("reach the call", code)
os.kill(child, signal.SIGKILL)
for number in signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM, signal.SIGSEGV, signal.SIGSEGV:
    os.kill(1, number)
with open("/proc/self/status") as status:
    print(*(line.split()[1] for line in status if line.startswith(("CapPrm", "CapBnd", "NoNewPrivs"))))
