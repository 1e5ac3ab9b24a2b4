"""A temporary cluster of three nodes on loopback, with the settings that `./deploy.sh` gives its nodes."""

import http.client
import json
import random
import socket
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Literal

from .context import SYSTEM_PATH, Context, docker, stop
from .data import Failure

Executor = Literal["docker", "native", "noop"]

NODES = (1, 2, 3)
# Below the ports of outgoing connections, which could take that of a killed node.
PORTS = range(22_000, 32_000)
TIMEOUT_S = 120
POLL_INTERVAL_S = 0.05


def free_ports() -> Iterator[int]:
    for port in random.sample(PORTS, len(PORTS)):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


class Cluster:
    def __init__(self, context: Context, executor: Executor, options: tuple[str, ...]) -> None:
        self.context = context
        self.executor = executor
        self.options = options
        self.name = f"figures-{uuid.uuid4().hex[:8]}"
        # Derived from the name, and known once the nodes answer.
        self.id = ""
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

        ports = free_ports()
        self.ports = {node: next(ports) for node in NODES}
        self.peers = ",".join(f"{node}=127.0.0.1:{next(ports)}" for node in NODES)

    @property
    def urls(self) -> str:
        return ",".join(f"http://127.0.0.1:{port}" for port in self.ports.values())

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    @property
    def label(self) -> str:
        """Label of the containers that are removed with the cluster."""
        return f"quorun.cluster={self.id}"

    def start(self, node: int) -> None:
        data = self.context.work / self.name
        data.mkdir(exist_ok=True)
        command = [
            str(self.context.binary),
            "serve",
            f"--id={node}",
            f"--peers={self.peers}",
            f"--http=127.0.0.1:{self.ports[node]}",
            f"--data={data}/node{node}",
            f"--executor={self.executor}",
            f"--cluster={self.name}",
            f"--cluster-secret-file={data}/secret",
            "--cluster-secret-create",
            f"--machine-nodes={len(NODES)}",
            "--until-stdin-closes",
            *self.options,
        ]
        environment = self.context.environment(SYSTEM_PATH if self.executor == "native" else None)
        with open(self.context.logs / f"node{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment, start_new_session=True
            )

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        process.kill()
        process.communicate()

    def request(self, method: str, path: str, body: object = None, *, node: int = 1) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[node], timeout=TIMEOUT_S)
        try:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()

        if response.status >= 300:
            raise RequestFailure(f"{method} {path} gave {response.status}: {text[:500]}")
        return json.loads(text or "null")

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            for node, process in self.processes.items():
                if process.poll() is not None:
                    raise Failure(f"node {node} has exited with {process.returncode}")
            with suppress(ConnectionError, RequestFailure):
                if condition():
                    return
            time.sleep(POLL_INTERVAL_S)
        raise Failure(f"waited {TIMEOUT_S} s in vain until {what}")

    def wait_until_ready(self) -> None:
        def sees_all_ready(node: int) -> bool:
            view = self.request("GET", "/v1/cluster", node=node)
            return sum(bool(member["alive"] and member["ready"]) for member in view["nodes"]) == len(NODES)

        self.wait_until("all nodes are ready", lambda: all(map(sees_all_ready, NODES)))

    def leader(self) -> int:
        self.wait_until("there is a leader", lambda: self.request("GET", "/v1/cluster")["leader"])
        return int(self.request("GET", "/v1/cluster")["leader"])

    def language(self, name: str) -> Any:
        return self.request("GET", f"/v1/languages/{name}")

    def wait_for_toolchains(self) -> None:
        """Waits until native nodes have tried their languages, which keeps the machine busy."""

        def has_tried_all() -> bool:
            languages = self.request("GET", "/v1/languages")["languages"]
            return all(node["state"] != "unknown" for language in languages for node in language["nodes"])

        self.wait_until("the nodes have tried their toolchains", has_tried_all)

    def remove_from_engine(self) -> None:
        """Removes what the nodes keep for their next start: containers, layers, and the tags that hold their sessions' images."""
        if containers := docker("ps", "--all", "--quiet", f"--filter=label={self.label}").split():
            docker("rm", "--force", "--volumes", *containers)

        names = ["images", "--format={{.Repository}}:{{.Tag}}"]
        layers = docker(*names, f"--filter=label={self.label}", "quorun.invalid/layer").split()
        holds = [name for name in docker(*names, "quorun.invalid/kept").split() if f":{self.id}" in name]
        if layers or holds:
            docker("rmi", *layers, *holds)

    def stop(self) -> None:
        with ExitStack() as steps:
            if self.executor == "docker" and self.id:
                steps.callback(self.remove_from_engine)
            for process in self.processes.values():
                steps.callback(stop, process, grace_s=10)


class RequestFailure(Failure):
    """A response with an error status."""


def accepted(job: Any) -> Any:
    """Returns a job or run, and fails unless it was accepted."""
    if job.get("verdict") != "accepted" or job.get("not_saved"):
        raise Failure(f"a program was not accepted: {json.dumps(job)[:500]}")
    return job


@contextmanager
def running(context: Context, executor: Executor, *options: str) -> Iterator[Cluster]:
    cluster = Cluster(context, executor, options)
    try:
        for node in NODES:
            cluster.start(node)
        cluster.wait_until_ready()
        cluster.id = cluster.request("GET", "/v1/cluster")["cluster_id"]
        if executor == "native":
            cluster.wait_for_toolchains()
        yield cluster
    finally:
        cluster.stop()
