"""Prints what connections do. Its arguments are the port of `host.py` on `localhost`, and names of probes."""

import os
import signal
import socket
import struct
import subprocess
import sys
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

port = int(sys.argv[1])
socket.setdefaulttimeout(100)


def exchange(client: socket.socket, request: str) -> socket.socket:
    client.sendall(f"{request} HTTP/1.1\r\n\r\n".encode())
    head = b""
    while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
        head += byte
    assert b" 200 " in head, head
    return client


def connect() -> socket.socket:
    if proxy := os.environ.get("http_proxy"):
        return exchange(socket.create_connection(("127.0.0.1", int(proxy.split(":")[2]))), f"CONNECT localhost:{port}")
    return socket.create_connection(("127.0.0.1", port))


def get(path: str) -> socket.socket:
    return exchange(connect(), f"GET {path}")


def rest(client: socket.socket) -> str:
    text = b""
    with client:
        try:
            while piece := client.recv(1 << 16):
                text += piece.strip(b"\0")
        except ConnectionResetError:
            text += b"(reset)"
    return text.decode()


def curl(*words: str) -> int:
    return subprocess.call(["curl", "-so", os.devnull, *words])


def write_forever(client: socket.socket) -> None:
    try:
        while True:
            client.sendall(bytes(1 << 10))
    except ConnectionError:
        print("a write fails")


def ends() -> None:
    for path in "/whole", "/cut":
        print(path, rest(get(path)), curl(f"localhost:{port}{path}"))

    get("/watch").close()
    print("closed:", rest(get("/last-end")))
    with get("/watch") as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    print("reset:", rest(get("/last-end")))
    if os.fork() == 0:
        client = connect()
        client.sendall(b"GET /watch HTTP/1.1\r\n\r\n")
        client.recv(1)
        os.kill(os.getpid(), signal.SIGKILL)
    os.wait()
    print("killed with unread bytes:", rest(get("/last-end")))
    write_forever(get("/whole"))


def places() -> None:
    for _ in range(70 if "http_proxy" in os.environ else 270):
        get("/stuck").close()
    print("after abandoned requests:", rest(get("/whole")))


def own_servers() -> None:
    server = HTTPServer(("", 8000), SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    for host in "localhost", "0.0.0.0", "127.0.0.2":
        print(host, curl("--fail", f"{host}:8000"))


def surroundings() -> None:
    """Needs the server of `own_servers`."""
    print("variables:", [name for name in os.environ if name.lower().endswith("_proxy")])
    print("closed ports:", [curl(f"{host}:8001") for host in ("0.0.0.0", socket.gethostname())])
    own = subprocess.getoutput("hostname -I").split()[0]
    print("own address:", curl("--fail", f"{own}:8000"), curl("--fail", "--resolve", "shop.test:8000:127.0.0.1", "shop.test:8000"))
    print("at once:", len([get("/stuck") for _ in range(100)]))
    print("name server:", "nameserver " in Path("/etc/resolv.conf").read_text())
    route = subprocess.getoutput("ip route show default").split()
    with socket.socket(type=socket.SOCK_DGRAM) as finder:
        # This sends nothing.
        finder.connect((route[2], 9))
        print("route:", route[:2], route[3:5], finder.getsockname()[0] == own)


def download() -> None:
    print(rest(get("/flood")))


def upload() -> None:
    write_forever(get("/watch"))


for probe in sys.argv[2:]:
    globals()[probe]()
