"""Serves a linked session: port 8000 on all addresses, and port 8001 only on loopback.

The server greets with its client's address and the content of `name`, and then sends everything back.
"""

import socket
import socketserver
import threading
from pathlib import Path


class Echo(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        self.request.sendall(f"{Path('name').read_text().strip()} {self.client_address[0]}\n".encode())
        while data := self.request.recv(1 << 16):
            self.request.sendall(data)


private = socket.create_server(("127.0.0.1", 8001))
# The connections that have waited for a restore arrive at once. Linux forgets those beyond the backlog.
socketserver.TCPServer.request_queue_size = 128
server = socketserver.ThreadingTCPServer(("", 8000), Echo)
threading.Thread(target=server.serve_forever).start()
