"""Server for the tests of ports. It prints its port, and one that is taken but closed."""

import base64
import hashlib
import json
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LARGE = 1 << 20


class Handler(BaseHTTPRequestHandler):
    def begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def do_GET(self) -> None:
        seen = {name.lower(): value for name, value in self.headers.items()}
        if seen.get("upgrade") == "websocket":
            self.websocket(seen)
        elif self.path == "/moved":
            self.begin(302, {"Location": "/new/"})
        elif self.path == "/count":
            self.wfile.write(b"%d" % len(self.rfile.read()))
        elif self.path != "/nothing":
            self.begin(200, {"Set-Cookie": "a=b; Domain=localhost", "Content-Security-Policy": "img-src *"})
            self.wfile.write(json.dumps(seen | {"method": self.command, "path": self.path}).encode())

    def do_PROPFIND(self) -> None:
        self.do_GET()

    def do_PUT(self) -> None:
        """Echoes a large body as it arrives."""
        self.begin(200, {"Content-Length": str(LARGE)})
        while piece := self.rfile.read1(LARGE):
            self.wfile.write(piece)

    def websocket(self, seen: dict[str, str]) -> None:
        """Answers one short message in upper case."""
        digest = hashlib.sha1(f"{seen['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode()).digest()
        self.protocol_version = "HTTP/1.1"
        accept = {"Sec-WebSocket-Accept": base64.b64encode(digest).decode(), "Sec-WebSocket-Protocol": "chat"}
        self.begin(101, accept | {"Connection": "Upgrade", "Upgrade": "websocket", "Seen": json.dumps(seen)})
        kind, length, *mask = self.rfile.read(6)
        text = bytes(byte ^ mask[n % 4] for n, byte in enumerate(self.rfile.read(length & 127)))
        self.wfile.write(bytes([kind, len(text)]) + text.upper())


closed = socket.socket()
closed.bind(("127.0.0.1", 0))
server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(json.dumps([server.server_port, closed.getsockname()[1]]), flush=True)
server.serve_forever()
