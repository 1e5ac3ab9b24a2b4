"""Checks the contract of `connect`. Its arguments are allowed ports of `localhost`: one that echoes, a closed one, a silent one."""

import errno
import os
import select
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

echoing, closed, silent = map(int, sys.argv[1:])
socket.setdefaulttimeout(100)


def begin(host: str, port: int) -> socket.socket:
    client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    client.setblocking(False)
    assert client.connect_ex((host, port)) == errno.EINPROGRESS
    return client


def outcome(client: socket.socket) -> int:
    assert select.select([], [client], [], 100)[1]
    return client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


def echo(host: str, size: int) -> None:
    data = os.urandom(size)
    with socket.create_connection((host, echoing)) as client, ThreadPoolExecutor() as pool:
        assert client.getpeername()[:2] == (host, echoing)
        received = pool.submit(client.makefile("rb").read)
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        assert received.result() == data


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


# A client of the session's own server can have an allowed port as its own.
server = socket.create_server(("127.0.0.1", 8000))
socket.create_connection(server.getsockname(), source_address=("127.0.0.1", closed)).close()
server.accept()[0].close()

# It stays under way, or has timed out, while others are served.
waiting = begin("127.0.0.1", silent)
for host in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] if has_ipv6() else ["127.0.0.1"]:
    echo(host, 1_000_001)
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as refused:
        assert refused.connect_ex((host, closed)) == errno.ECONNREFUSED
assert not select.select([], [waiting], [], 0)[1] or outcome(waiting) != 0

signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.0005, 0.0005)
for _ in range(1000):
    with socket.create_connection(server.getsockname(), None) as client:
        client.send(b"x")
        server.accept()[0].close()
for _ in range(20):
    with socket.create_connection(("127.0.0.1", echoing), None) as client:
        client.send(b"x")
        assert client.recv(1) == b"x"
signal.setitimer(signal.ITIMER_REAL, 0)
print("kept")
