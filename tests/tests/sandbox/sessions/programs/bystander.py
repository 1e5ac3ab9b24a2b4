"""Makes calls that a stop can disturb until the file `end` exists, and then prints what it has noticed.

It calls the C library itself, because Python would repeat what was interrupted. Its arguments name what it overlooks.
"""

import ctypes
import os
import select
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

libc = ctypes.CDLL(None, use_errno=True)
noticed: set[str] = set()
BLOCK = bytes(range(256)) * 4096


def expect(name: str, found: object, wanted: object) -> None:
    if found != wanted:
        noticed.add(name)


def repeat(step: Callable[[], None]) -> threading.Thread:
    def run() -> None:
        while not os.path.exists("end"):
            step()

    thread = threading.Thread(target=run)
    thread.start()
    return thread


def wait_for_events(milliseconds: int) -> None:
    began = time.monotonic()
    expect("epoll_wait", libc.epoll_wait(events.fileno(), ctypes.create_string_buffer(16), 1, milliseconds), 0)
    expect("timeout", time.monotonic() - began >= milliseconds / 1000, True)


def sleep() -> None:
    expect("sleep", libc.usleep(3000), 0)


def write() -> None:
    expect("write", libc.write(writing, BLOCK, len(BLOCK)), len(BLOCK))


def drain() -> None:
    with open(reading, "rb") as pipe:
        while block := pipe.read(len(BLOCK)):
            expect("bytes of the pipe", block, BLOCK)


def read() -> None:
    expect("read", libc.read(endless, ctypes.create_string_buffer(len(BLOCK)), len(BLOCK)), len(BLOCK))
    time.sleep(0.001)


def echo() -> None:
    client.send(b"x")
    expect("connection", libc.recv(server.fileno(), ctypes.create_string_buffer(1), 1, 0), 1)
    time.sleep(0.002)


def wait_for_nothing(name: str, call: Callable[[], int]) -> None:
    threading.Thread(target=lambda: expect(name, call(), None), daemon=True).start()


def start_child() -> int:
    pid = os.fork()
    while pid == 0:
        time.sleep(0.002)
    return pid


running = start_child()
stopped = start_child()
os.kill(stopped, signal.SIGSTOP)
os.waitpid(stopped, os.WUNTRACED)
for number in signal.SIGCONT, signal.SIGCHLD, signal.SIGURG, signal.SIGTRAP:
    signal.signal(number, lambda number, _: noticed.add(signal.Signals(number).name))
events = select.epoll()
reading, writing = os.pipe()
endless = os.open("/dev/urandom", os.O_RDONLY)
listener = socket.create_server(("127.0.0.1", 0))
client = socket.create_connection(listener.getsockname())
server = listener.accept()[0]
threading.Thread(target=drain, daemon=True).start()
wait_for_nothing("accept", lambda: libc.accept(listener.fileno(), None, None))
wait_for_nothing("recv", lambda: libc.recv(client.fileno(), ctypes.create_string_buffer(1), 1, 0))
threads = [repeat(step) for step in (lambda: wait_for_events(3), lambda: wait_for_events(900), sleep, write, read, echo)]
Path("bystander.ready").touch()
for thread in threads:
    thread.join()
expect("waitpid", os.waitpid(-1, os.WNOHANG | os.WUNTRACED | os.WCONTINUED), (0, 0))
for child, states in (running, "RSDt"), (stopped, "T"):
    expect(f"state {states}", Path(f"/proc/{child}/stat").read_text().rpartition(") ")[2][0] in states, True)
os.write(1, f"{sorted(noticed - set(sys.argv))}\n".encode())
