"""Uses what a small machine has, and a sandbox without namespaces lacks."""

import os
import pty
import shutil
import socket
import stat
from pathlib import Path


def use_loopback() -> None:
    with socket.create_server(("127.0.0.1", 80)) as server:
        client = socket.socket()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.connect(("localhost", server.getsockname()[1]))
        assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        client.sendall(b"hi")
        assert server.accept()[0].recv(2) == b"hi"
    assert socket.gethostbyname(socket.gethostname()) == "127.0.0.1"


def use_terminal() -> None:
    child, terminal = pty.fork()
    if child == 0:
        os.execvp("tty", ["tty"])
    assert os.read(terminal, 100).startswith(b"/dev/pts/")
    assert os.waitpid(child, 0)[1] == 0


def use_files() -> None:
    Path("a/b").mkdir(parents=True)
    Path("/tmp/target").write_text("found")
    Path("link").symlink_to("/tmp/target")
    moved = Path(shutil.move("link", "a/b"))
    assert (os.readlink(moved), moved.read_text()) == ("/tmp/target", "found")
    assert os.readlink("/proc/self/cwd") == str(Path.home())
    Path("a").chmod(0)
    assert stat.S_IMODE(Path("a").stat().st_mode) == 0
    assert {"usr", "tmp"} <= set(os.listdir("/"))
    assert not os.access("/", os.W_OK)


use_loopback()
use_terminal()
use_files()
assert os.getuid() == 1000
assert sum(name.isdigit() for name in os.listdir("/proc")) < 10
assert Path("/proc/1/cmdline").read_text() == "quorun-supervisor\0"
print("done")
