"""A host whose connections end in every way. It prints its port."""

import queue
import socket
import struct
import threading
from contextlib import suppress

OK = b"HTTP/1.0 200 OK\r\n\r\n"
ends: queue.Queue[bytes] = queue.Queue()
stuck: list[socket.socket] = []


def serve(client: socket.socket) -> None:
    head = b""
    with client, suppress(OSError):
        while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
            head += byte
        client.sendall(OK)
        if b"/whole" in head:
            client.sendall(b"whole")
        elif b"/cut" in head:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.sendall(b"half")
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        elif b"/stuck" in head:
            stuck.append(client.dup())
        elif b"/flood" in head:
            while True:
                client.sendall(bytes(1 << 16))
        elif b"/watch" in head:
            try:
                while client.recv(1 << 16):
                    pass
                ends.put(b"finished")
            except ConnectionResetError:
                ends.put(b"aborted")
        elif b"/last-end" in head:
            client.sendall(ends.get())


listener = socket.create_server(("127.0.0.1", 0), backlog=512)
print(listener.getsockname()[1], flush=True)
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()
