#!/usr/bin/env python3
"""Runs nginx and Caddy with the shipped configurations on loopback, in front of three nodes with the process executor.

Usage: check.py QUORUN PID NGINX_PORT CADDY_PORT HOST:PORT HOST:PORT HOST:PORT
PID is the process of the first node, which is killed. nginx and caddy are on the PATH.
"""

import json
import os
import select
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
PATIENCE_S = 30
# Only ever a header: all requests go to loopback.
SITE = "quorun.example.org"
NGINX = """
daemon off;
error_log stderr;
pid {directory}/pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    include {directory}/site.conf;
}}
"""
# No certificates from elsewhere, no other ports.
CADDY = """
{
    admin off
    auto_https disable_redirects
}
"""


ECHO = "while read -r word; do echo got $word; done"


def shipped(name: str, changes: dict[str, str]) -> str:
    text = (HERE / name).read_text()
    for old, new in changes.items():
        if old not in text:
            sys.exit(f"{name} has no {old}")
        text = text.replace(old, new)
    return text


class Proxy:
    def __init__(self, name: str, command: list[str], port: int, directory: Path, quorun: str) -> None:
        self.name = name
        self.url = f"https://localhost:{port}"
        self.quorun = quorun
        self.certificate = directory / "certificate.pem"
        self.program = directory / "echo.sh"
        self.context = ssl.create_default_context(cafile=str(self.certificate))
        self.log = directory / f"{name}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, text=True, stdout=log, stderr=log, env=os.environ | {"HOME": str(directory)})

    def fails(self, what: str) -> None:
        sys.exit(f"{self.name}: {what}\n{self.log.read_text()[-2000:]}")

    def open(self, path: str, body: str | None = None) -> "urllib.request._UrlopenRet":
        request = urllib.request.Request(self.url + path, data=None if body is None else body.encode())
        return urllib.request.urlopen(request, timeout=PATIENCE_S, context=self.context)

    def wait(self) -> None:
        end = time.monotonic() + PATIENCE_S
        while True:
            try:
                with self.open("/readyz"):
                    return
            except OSError as error:
                if self.process.poll() is not None or time.monotonic() > end:
                    self.fails(f"does not serve: {error}")
            time.sleep(0.1)

    def run(self, text: str) -> None:
        with self.open("/lang/bash", f"echo {text}") as answer:
            if answer.read().decode() != f"{text}\n":
                self.fails("a job has another output")

    def passes_its_name(self) -> None:
        """Open nodes have to accept the name of the site from the proxy."""
        headers = {"Host": f"{SITE}", "Origin": f"https://{SITE}"}
        request = urllib.request.Request(f"{self.url}/v1/languages", headers=headers)
        with urllib.request.urlopen(request, timeout=PATIENCE_S, context=self.context) as answer:
            if b"bash" not in answer.read():
                self.fails(f"{SITE} does not lead to a node")

    def passes_events(self, gate: Path) -> None:
        """The first output has to arrive while the program still runs."""
        source = f"echo first; until [ -e {gate} ]; do sleep 0.05; done; echo last"
        with self.open("/v1/jobs", json.dumps({"language": "bash", "source": source, "limits": {"wall_ms": 60000}})) as answer:
            job = json.load(answer)["id"]
        with self.open(f"/v1/jobs/{job}/events") as events:
            for line in events:
                if b"first" in line:
                    gate.touch()
                if b"last" in line:
                    return
        self.fails("the events of a job ended before its output")

    def passes_input(self) -> None:
        """Talks to a program, which needs a WebSocket."""
        command = [self.quorun, "run", "--lang", "bash", "--url", self.url, "--ca-file", str(self.certificate), str(self.program)]
        command += ["--limit", "wall_ms=60000"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as client:
            assert client.stdin and client.stdout
            for word in ("one", "two"):
                # the answer to the first word has to arrive before the second one is sent
                client.stdin.write(f"{word}\n")
                if client.stdout.readline() != f"got {word}\n":
                    self.fails("a program does not answer its input")
            client.stdin.close()
        if client.returncode:
            self.fails(f"quorun run ended with {client.returncode}")


def kill(pid: int, survivors: list[str]) -> None:
    """Kills the first node, and waits until it is gone and another one leads.

    A dying process still has its connections. A proxy answers a POST that it has sent there with 502, because it must not repeat it.
    """
    with open(os.pidfd_open(pid), "rb", buffering=0) as process:
        os.kill(pid, signal.SIGKILL)
        select.select([process], [], [], PATIENCE_S)
    end = time.monotonic() + PATIENCE_S
    while not all(has_other_leader(address) for address in survivors):
        if time.monotonic() > end:
            sys.exit("the remaining nodes have no leader")
        time.sleep(0.1)


def has_other_leader(address: str) -> bool:
    try:
        with urllib.request.urlopen(f"http://{address}/readyz", timeout=PATIENCE_S) as answer:
            return json.load(answer)["leader"] not in (None, 1)
    except OSError:
        return False


def check(quorun: str, pid: int, nginx_port: int, caddy_port: int, addresses: list[str], directory: Path) -> None:
    certificate, key = directory / "certificate.pem", directory / "key.pem"
    names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=critical,CA:FALSE"]
    make = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-out", str(certificate), "-keyout", str(key)]
    subprocess.run([*make, *names], check=True, capture_output=True)
    (directory / "echo.sh").write_text(ECHO)
    nodes = {f"127.0.0.1:{8080 + n}": address for n, address in enumerate(addresses)}
    changes = nodes | {
        "listen 443 ssl": f"listen 127.0.0.1:{nginx_port} ssl",
        "quorun.example.org": "localhost",
        "/etc/ssl/quorun.pem": str(certificate),
        "/etc/ssl/private/quorun.key": str(key),
    }
    (directory / "site.conf").write_text(shipped("nginx.conf", changes))
    (directory / "nginx.conf").write_text(NGINX.format(directory=directory))
    sites = f"https://localhost:{caddy_port}, https://{SITE}:{caddy_port}"
    changes = nodes | {"quorun.example.org {": f"{sites} {{\n\tbind 127.0.0.1\n\ttls {certificate} {key}"}
    # Requests have to meet the dead node, as they do until the next health check.
    changes["health_interval 2s"] = "health_interval 1h\nlb_policy round_robin"
    if subprocess.check_output(["caddy", "version"], text=True).lstrip("v").startswith("2.6."):
        changes["#buffer_requests"] = "buffer_requests"
    (directory / "Caddyfile").write_text(CADDY + shipped("Caddyfile", changes))

    nginx = ["nginx", "-e", "stderr", "-p", str(directory), "-c", str(directory / "nginx.conf")]
    caddy = ["caddy", "run", "--config", str(directory / "Caddyfile"), "--adapter", "caddyfile"]
    proxies = [Proxy("nginx", nginx, nginx_port, directory, quorun), Proxy("caddy", caddy, caddy_port, directory, quorun)]
    try:
        for proxy in proxies:
            proxy.wait()
            proxy.run("hello")
            proxy.passes_its_name()
            proxy.passes_events(directory / f"{proxy.name}.gate")
            proxy.passes_input()
        kill(pid, addresses[1:])
        for n in range(6):
            for proxy in proxies:
                proxy.run(f"job {n}")
    except OSError:
        for proxy in proxies:
            print(f"{proxy.name}:\n{proxy.log.read_text()[-2000:]}", file=sys.stderr)
        raise
    finally:
        for proxy in proxies:
            proxy.process.terminate()
            proxy.process.wait()


def main() -> None:
    if len(sys.argv) != 8:
        sys.exit(__doc__)
    quorun, pid, nginx_port, caddy_port, *addresses = sys.argv[1:]
    with tempfile.TemporaryDirectory() as directory:
        check(quorun, int(pid), int(nginx_port), int(caddy_port), addresses, Path(directory))
    print("nginx and Caddy pass jobs, events and WebSockets, also when a node is lost")


if __name__ == "__main__":
    main()
