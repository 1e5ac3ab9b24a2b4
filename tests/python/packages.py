"""Sources for pip, npm, apt, cargo and git, with a package called greeting in each, on a port of 127.0.0.1.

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
import zlib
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
    return tar(files)


def tar(files: dict[str, str]) -> bytes:
    """Return a compressed archive."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def apt_pages() -> dict[str, bytes]:
    """Return a flat repository for apt."""
    control = "Package: greeting\nVersion: 1\nArchitecture: all\nMaintainer: tests\nDescription: greets\n"
    members = {
        "debian-binary": b"2.0\n",
        "control.tar.gz": tar({"./control": control}),
        "data.tar.gz": tar({"./opt/greeting": "hello from apt\n"}),
    }
    deb = b"!<arch>\n"
    for name, content in members.items():
        head = f"{name:16}{0:<12}{0:<6}{0:<6}{644:<8}{len(content):<10}`\n"
        deb += head.encode() + content + b"\n" * (len(content) % 2)
    index = f"{control}Filename: greeting.deb\nSize: {len(deb)}\nSHA256: {hashlib.sha256(deb).hexdigest()}\n"
    return {"/apt/./Packages": index.encode(), "/apt/greeting.deb": deb}


def cargo_pages(url: str) -> dict[str, bytes]:
    """Return a sparse registry for cargo."""
    files = {
        "greeting-1.0.0/Cargo.toml": '[package]\nname = "greeting"\nversion = "1.0.0"\n',
        "greeting-1.0.0/src/lib.rs": 'pub const TEXT: &str = "hello from cargo";\n',
    }
    crate = tar(files)
    digest = hashlib.sha256(crate).hexdigest()
    entry = {"name": "greeting", "vers": "1.0.0", "deps": [], "features": {}, "cksum": digest}
    return {
        "/cargo/config.json": json.dumps({"dl": f"{url}/crates"}).encode(),
        "/cargo/gr/ee/greeting": json.dumps(entry).encode(),
        "/crates/greeting/1.0.0/download": crate,
    }


def git_pages() -> dict[str, bytes]:
    """Return a repository with one commit, for git's protocol of plain files."""
    files = {"HEAD": b"ref: refs/heads/main\n"}

    def add(kind: str, content: bytes) -> str:
        whole = f"{kind} {len(content)}\0".encode() + content
        name = hashlib.sha1(whole, usedforsecurity=False).hexdigest()
        files[f"objects/{name[:2]}/{name[2:]}"] = zlib.compress(whole)
        return name

    tree = add("tree", b"100644 text\0" + bytes.fromhex(add("blob", b"hello from git\n")))
    commit = add("commit", f"tree {tree}\nauthor a <a> 0 +0000\ncommitter a <a> 0 +0000\n\nGreet\n".encode())
    files["info/refs?service=git-upload-pack"] = f"{commit}\trefs/heads/main\n".encode()
    return {f"/greeting.git/{path}": content for path, content in files.items()}


def pages(url: str) -> dict[str, bytes]:
    """Return the content of the server by path."""
    package = tarball()
    integrity = base64.b64encode(hashlib.sha512(package).digest()).decode()
    dist = {"tarball": f"{url}/greeting-1.0.0.tgz", "integrity": f"sha512-{integrity}"}
    version = {"name": "greeting", "version": "1.0.0", "dist": dist}
    registry = {"name": "greeting", "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}}
    file = "greeting-1.0-py3-none-any.whl"
    return {
        **apt_pages(),
        **cargo_pages(url),
        **git_pages(),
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
