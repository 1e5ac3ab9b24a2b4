"""Three voters and further worker nodes, each on a host of a `Network`, and requests to them."""

import http.client
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from fleet_network import Network, address

VOTERS = (1, 2, 3)
DEADLINE_S = 120


def until(what: str, condition: Callable[[], Any]) -> Any:
    """Returns the first true value of a condition. A node that does not answer counts as false."""
    end, last = time.monotonic() + DEADLINE_S, None
    while time.monotonic() < end:
        try:
            if found := condition():
                return found
        except (OSError, http.client.HTTPException) as error:
            last = error
        time.sleep(0.2)
    raise RuntimeError(f"not within {DEADLINE_S} s: {what}; last error: {last}")


class Nodes:
    """The nodes by their hosts. Voters are drained until they restart, so that jobs run on worker nodes."""

    def __init__(self, programs: list[str], network: Network, *options: str) -> None:
        self.programs, self.network, self.options = programs, network, options
        self.hosts = range(1, len(network.devices))
        self.executors = self.hosts[len(VOTERS) :]
        self.directory = Path(tempfile.mkdtemp(prefix="fleet-"))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.started: dict[int, float] = {}
        self.ids: dict[int, int] = {}
        self.idle: dict[int, list[http.client.HTTPConnection]] = defaultdict(list)
        self.failures = 0
        self.directory.chmod(0o755)
        (self.directory / "secret").touch(0o600)
        (self.directory / "secret").write_text(secrets.token_hex(32))
        versions = ", ".join(subprocess.check_output([program, "--version"], text=True).strip() for program in programs)
        print(f"{versions}; Linux {os.uname().release}; {os.cpu_count()} cores; logs in {self.directory}")
        self.start(*VOTERS)
        for host in self.executors:
            self.start(host)
        for host in VOTERS:
            self.ask(host, f"/v1/cluster/nodes/{host}/drain", {"draining": True})

    def start(self, *hosts: int) -> None:
        for host in hosts:
            command = [*self.network.on(host), self.programs[host % len(self.programs)], "serve", *self.options]
            command += ["--executor=process", "--slots=2", "--open", f"--cluster-secret-file={self.directory}/secret"]
            command += [f"--http={address(host)}:8080", f"--peer={address(host)}:7000", f"--data={self.directory}/{host}"]
            if host in VOTERS:
                command += ["--cluster=fleet", f"--id={host}", "--peers=" + ",".join(f"{voter}={address(voter)}:7000" for voter in VOTERS)]
            else:
                command += ["--executor-only", "--join=" + ",".join(f"http://{address(voter)}:8080" for voter in VOTERS)]
            with (self.directory / f"{host}.log").open("a") as log:
                environment = {"PATH": "/usr/bin:/bin", "TMPDIR": str(self.directory)}
                self.processes[host] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
        for host in hosts:
            self.wait_until_ready(host)
            self.started[host] = time.monotonic()

    def wait_until_ready(self, host: int) -> None:
        def is_ready() -> bool:
            if self.processes[host].poll() is not None:
                raise RuntimeError(f"the node on host {host} has ended")
            cluster = self.ask(host, "/v1/cluster")
            self.ids[host] = cluster["node"]
            own = (node for node in cluster["nodes"] if node["id"] == cluster["node"])
            return any(node["alive"] and not node["lost"] and (node["ready"] or node["draining"]) for node in own)

        until(f"the node on host {host} is ready", is_ready)

    def wait_until_lost(self, host: int) -> None:
        asked = 2 if host == 1 else 1
        until(f"host {host} is lost", lambda: any(n["id"] == self.ids[host] and n["lost"] for n in self.ask(asked, "/v1/cluster")["nodes"]))

    def stop(self, host: int, how: signal.Signals = signal.SIGKILL) -> None:
        self.processes[host].send_signal(how)
        self.processes[host].wait(DEADLINE_S)

    def leader(self) -> int:
        return int(until("a leader", lambda: self.ask(1, "/v1/cluster")["leader"]))

    def ask(self, host: int, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
        """Sends a GET, or a POST if there is a body. Raises `OSError` if a client should try again."""

        def send(connection: http.client.HTTPConnection) -> tuple[int, str]:
            content = None if body is None else json.dumps(body).encode()
            connection.request("POST" if content else "GET", path, content, headers or {})
            response = connection.getresponse()
            text = response.read().decode()
            self.idle[host].append(connection)
            return response.status, text

        answer = None
        with suppress(IndexError, ConnectionError):
            answer = send(self.idle[host].pop())
        status, text = answer or send(http.client.HTTPConnection(address(host), 8080, timeout=DEADLINE_S))
        if status >= 400:
            raise (OSError if status in (503, 504) else RuntimeError)(f"{path} on host {host}: {text}")
        return text if path == "/metrics" else json.loads(text)

    def metrics(self, host: int) -> dict[str, float]:
        lines = (line.rpartition(" ") for line in self.ask(host, "/metrics").splitlines() if line and line[0] != "#")
        return {name: float(value) for name, _, value in lines}

    def check(self, holds: bool, what: str) -> None:
        print("ok  " if holds else "FAIL", what)
        self.failures += not holds

    def finish(self) -> None:
        """Ends the suite. The logs stay if a check has failed."""
        for host in self.hosts:
            self.stop(host)
        if self.failures:
            sys.exit(f"{self.failures} checks failed")
        shutil.rmtree(self.directory, ignore_errors=True)
