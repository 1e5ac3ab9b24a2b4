"""Round trips and downloads through a link, in turns with two containers on a network of Docker."""

import json
import shlex
import statistics
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from . import machine
from .cluster import Cluster, accepted, running
from .context import Context, docker
from .data import Failure, Results

# Sends as many megabytes as each byte that it receives says, or one byte for a zero.
SERVER = """
import socket
server = socket.create_server(("", 8000))
megabyte = bytes(10**6)
while connection := server.accept()[0]:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while asked := connection.recv(1):
        for piece in [megabyte] * asked[0] or [asked]:
            connection.sendall(piece)
    connection.close()
"""
CLIENT = """
import json, socket, statistics, sys, time
trips, megabytes = map(int, sys.argv[1:])
connection = socket.create_connection(("server", 8000))
buffer = bytearray(1 << 20)
def seconds_for(count):
    began = time.perf_counter()
    connection.send(bytes([count]))
    left = count * 10**6 or 1
    while left:
        left -= connection.recv_into(buffer) or sys.exit("the download was cut")
    return time.perf_counter() - began
trip_ms = 1000 * statistics.median(seconds_for(0) for _ in range(trips))
print(json.dumps({"trip_ms": trip_ms, "mb_per_s": megabytes / seconds_for(megabytes)}))
"""
READY = ": < /dev/tcp/127.0.0.1/8000"
# Number of sessions among which one must get another node than the server.
TRIES = 6

# Runs a command beside the server, and returns its output.
Runner = Callable[[list[str]], str]


def in_session(cluster: Cluster, server: dict[str, object], *, is_near: bool) -> Runner:
    links = {"links": {"server": server["id"]}}
    for _ in range(TRIES):
        path = "/v1/sessions/" + cluster.request("POST", "/v1/sessions", links if is_near else {})["id"]
        if (accepted(cluster.request("POST", f"{path}/runs", {"command": ":"}))["node"] == server["node"]) == is_near:
            break
    else:
        raise Failure("no session has got the node that the measurement needs")

    cluster.request("PATCH", path, links)
    return lambda command: str(accepted(cluster.request("POST", f"{path}/runs", {"command": shlex.join(command)}))["stdout"])


@contextmanager
def in_docker(cluster: Cluster) -> Iterator[Runner]:
    image = cluster.language("python")["image"]
    network = docker("network", "create", "--internal", cluster.name)
    start = ["run", "--detach", f"--network={network}", f"--label={cluster.label}"]
    containers = []
    try:
        containers.append(docker(*start, "--network-alias=server", image, "python3", "-c", SERVER))
        containers.append(docker(*start, image, "sleep", "3600"))
        docker("exec", containers[0], "bash", "-c", f"until {READY}; do sleep 0.1; done")
        yield lambda command: docker("exec", containers[1], *command)
    finally:
        if containers:
            docker("rm", "--force", *containers)
        docker("network", "rm", network)


def links(context: Context) -> Results:
    rounds = context.size(5, trial=1)
    command = ["python3", "-c", CLIENT, str(context.size(1000, trial=5)), str(context.size(200, trial=1))]
    with running(context, "docker") as cluster, in_docker(cluster) as of_docker:
        server = cluster.request("POST", "/v1/sessions", {"start": [shlex.join(["python3", "-c", SERVER])], "ready": READY})
        runners = {
            "a link on one node": in_session(cluster, server, is_near=True),
            "a link between two nodes": in_session(cluster, server, is_near=False),
            "a network of Docker": of_docker,
        }
        turns: dict[str, list[dict[str, float]]] = {name: [] for name in runners}
        disturbed = 0
        for _ in range(rounds):
            for name, run in runners.items():
                disturbed += not machine.settle()
                turns[name].append(json.loads(run(command)))

    rows = {name: {key: round(statistics.median(turn[key] for turn in own), 3) for key in own[0]} for name, own in turns.items()}
    return {"rows": rows, "count": rounds, "disturbed": disturbed}
