"""An index for pip and a registry for npm, with a package called greeting in each, on a port of 127.0.0.1.

The first line of the output is the port. Each further line is a request: its path, and its header Authorization. With a
certificate and its key as arguments, the server speaks TLS.
"""

import base64
import hashlib
import io
import json
import ssl
import sys
import tarfile
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def wheel() -> bytes:
    """Return the package for pip."""
    info = "greeting-1.0.dist-info"
    files = {
        "greeting.py": "text = 'hello from pip'\n",
        f"{info}/METADATA": "Metadata-Version: 2.1\nName: greeting\nVersion: 1.0\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: tests\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = f"{info}/RECORD"
    files[record] = "".join(f"{name},,\n" for name in [*files, record])
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return packed.getvalue()


def tarball() -> bytes:
    """Return the package for npm."""
    files = {
        "package/package.json": json.dumps({"name": "greeting", "version": "1.0.0", "main": "index.js"}),
        "package/index.js": "module.exports = 'hello from npm'\n",
    }
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def pages(url: str) -> dict[str, bytes]:
    """Return the content of the server by path."""
    package = tarball()
    integrity = base64.b64encode(hashlib.sha512(package).digest()).decode()
    dist = {"tarball": f"{url}/greeting-1.0.0.tgz", "integrity": f"sha512-{integrity}"}
    version = {"name": "greeting", "version": "1.0.0", "dist": dist}
    registry = {"name": "greeting", "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}}
    file = "greeting-1.0-py3-none-any.whl"
    return {
        "/": b"index",
        "/simple/greeting/": f'<!DOCTYPE html><a href="{url}/{file}">{file}</a>'.encode(),
        f"/{file}": wheel(),
        "/greeting": json.dumps(registry).encode(),
        "/greeting-1.0.0.tgz": package,
        "/main.zip": b"changes",
        "/v1.zip": b"stays",
    }


class Handler(BaseHTTPRequestHandler):
    """Answers requests for packages."""

    protocol_version = "HTTP/1.1"
    content: dict[str, bytes]

    def do_GET(self) -> None:
        """Return a page, or 404."""
        print(self.path, self.headers.get("Authorization"), flush=True)
        body = self.content.get(self.path)
        self.send_response(404 if body is None else 200)
        kinds = {"/simple/greeting/": "text/html", "/greeting": "application/json"}
        self.send_header("Content-Type", kinds.get(self.path, "application/octet-stream"))
        self.send_header("Content-Length", str(len(body or b"")))
        self.send_header("Cache-Control", "no-store" if self.path == "/main.zip" else "public, max-age=31557600")
        self.end_headers()
        self.wfile.write(body or b"")

    def log_message(self, format: str, *args: object) -> None:
        """Write no log."""


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
if len(sys.argv) > 1:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[1], sys.argv[2])
    server.socket = context.wrap_socket(server.socket, server_side=True)
Handler.content = pages(f"{'https' if len(sys.argv) > 1 else 'http'}://localhost:{server.server_port}")
print(server.server_port, flush=True)
server.serve_forever()
