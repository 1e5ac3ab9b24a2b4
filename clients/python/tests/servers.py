"""A real cluster, and a server with scripted answers for what a cluster rarely does."""

import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from tempfile import mkdtemp

from quorun import Client

# Executor of the cluster that all tests share.
EXECUTOR = os.environ.get("EXECUTOR", "process")


def eventually(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def serve(options: str, stdin: int) -> subprocess.Popen[bytes]:
    environment = {name: os.environ[name] for name in ("PATH", "TMPDIR", "DOCKER_HOST") if name in os.environ}
    return subprocess.Popen([os.environ["PROGRAM"], "serve", *options.split()], stdin=stdin, env=environment)


class Cluster:
    """Three nodes whose timeouts suit a busy host."""

    def __init__(self, executor: str) -> None:
        self.executor = executor
        self.program = os.environ["PROGRAM"]
        self.addresses = [f"127.0.0.1:{port}" for port in os.environ["PORTS"].split()[:6]]
        self.urls = [f"http://{address}" for address in self.addresses[:3]]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.token = self.new_token("--name=test", "--role=submit", *(["--root"] if executor == "docker" else []))
        self.admin_token = self.new_token("--name=admin", "--role=admin")
        self.stdin, self.keep_open = os.pipe()

    def new_token(self, *options: str) -> str:
        return subprocess.check_output([self.program, "token", "new", "--file=tokens.toml", *options], text=True).strip()

    def start_missing(self) -> None:
        missing = [node for node in (1, 2, 3) if node not in self.processes or self.processes[node].poll() is not None]
        peers = ",".join(f"{node}={address}" for node, address in enumerate(self.addresses[3:], 1))
        for node in missing:
            options = f"""--id={node} --peers={peers} --http={self.addresses[node - 1]} --data=node{node} --tokens=tokens.toml
                --executor={self.executor} --callback-allow-private --session-images=quorun/*,postgres:* --network-allow=*.invalid
                --slots=2 --election-ms=1000 --node-timeout-ms=4000 --log=error --until-stdin-closes"""
            self.processes[node] = serve(options, self.stdin)
        for node in missing:
            Client(self.urls[node - 1]).request("GET", "/readyz")

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()

    def repeat_run(self, session_id: str) -> None:
        """Kills the node of a session once `sleep 777` runs in it, and waits until another node repeats that."""
        client = Client(timeout_s=120)
        path = f"/v1/sessions/{session_id}"
        eventually(lambda: any(found["command"] == "sleep 777" for found in client.request("GET", f"{path}/processes")["processes"]))
        session = client.request("GET", path)
        self.kill(session["node"])
        eventually(lambda: client.job(session["job"]).attempts > 1)

    def stop(self) -> None:
        try:
            if self.executor == "docker":
                # A node removes its containers when it stops, also those from before it was killed.
                self.start_missing()
                for process in self.processes.values():
                    process.terminate()
                for process in self.processes.values():
                    process.wait(120)
        finally:
            for node in self.processes:
                self.kill(node)


def release_images(cluster_name: str) -> None:
    """Removes the tags with which a cluster keeps the images of its environments."""
    listing = ["docker", "images", "--format={{.Repository}}:{{.Tag}}", f"quorun.invalid/kept:{cluster_name}-*"]
    for tag in subprocess.check_output(listing, text=True, timeout=60).split():
        subprocess.run(["docker", "rmi", tag], check=True, timeout=60)


@contextmanager
def sandboxed_node(executor: str, port: str, peer_port: str, more_options: str = "") -> Iterator[str]:
    """Runs a single node without authentication, with the executor `docker` or `native`. Yields its address."""
    name = f"clients-{port}"
    url = f"http://127.0.0.1:{port}"
    options = f"""--id=1 --cluster={name} --peers=1=127.0.0.1:{peer_port} --http=127.0.0.1:{port} --data={mkdtemp(dir=".")}
        --executor={executor} --callback-allow-private --slots=1 --log=error --until-stdin-closes {more_options}"""
    with serve(options, subprocess.PIPE) as node:
        try:
            Client(url).request("GET", "/readyz")
            yield url
        finally:
            # A node removes its containers when it stops.
            node.terminate()
            try:
                node.wait(120)
            finally:
                node.kill()
                if executor == "docker":
                    release_images(name)


@contextmanager
def scripted(*answers: tuple[int, dict[str, str]]) -> Iterator[tuple[str, list[tuple[float, str]]]]:
    """Answers with these statuses and headers. Yields its address, and the time and key of each request."""
    received: list[tuple[float, str]] = []

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers = answers[min(len(received), len(answers) - 1)]
            received.append((time.monotonic(), self.headers["Idempotency-Key"]))
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()

        do_POST = do_DELETE = answer

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()
