#!/usr/bin/env python3
"""Measures sessions in turns with Docker's own commands, and then what many live sessions take and how soon they come back.

    tests/scripts/session_machines.py URL --live 300 --kill 2 PID

It must run on the machine of the container engine. `--kill` names a node other than that of the URL, and its process.
"""

import argparse
import concurrent.futures
import json
import os
import signal
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from contest import Cluster

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("url")
parser.add_argument("--image", default="quorun/sandbox:1.1.0")
parser.add_argument("--live", type=int, default=0)
parser.add_argument("--kill", type=int, nargs=2, metavar=("NODE", "PID"))
options = parser.parse_args()
cluster = Cluster([options.url])
MANY = "for d in {1..200}; do mkdir $d; for f in {1..100}; do echo $d $f > $d/$f; done; done"
CHANGE, TEMPORARY = "echo $RANDOM > file", "echo > gone; rm gone"


def create(path: str = "", **settings: str) -> str:
    return str(cluster.send("POST", f"/v1/sessions{path}", json.dumps(settings).encode())["id"])


def remove(path: str) -> None:
    urllib.request.urlopen(urllib.request.Request(options.url + path, method="DELETE"), timeout=60).close()


def run(session: str, text: str = CHANGE, kind: str = "command") -> Any:
    answer = cluster.send("POST", f"/v1/sessions/{session}/runs", json.dumps({kind: text}).encode())
    assert answer["verdict"] == "accepted" and "not_saved" not in answer, answer
    return answer


def docker(*words: str) -> str:
    return subprocess.check_output(["docker", *words], text=True).strip()


def in_turns(rounds: int, pause_s: float, actions: dict[str, Callable[[], object]]) -> None:
    """Prints the median time of each action, and its ratio to that of the first."""
    times: dict[str, list[float]] = {name: [] for name in actions}
    for name, action in [*actions.items()] * rounds:
        time.sleep(pause_s)
        began = time.perf_counter()
        action()
        times[name].append(time.perf_counter() - began)
    medians = [statistics.median(taken) for taken in times.values()]
    for name, median in zip(times, medians, strict=True):
        print(f"{name:46}{median * 1000:8.1f} ms {median / medians[0]:6.2f}")


def measure_layers(full: str) -> None:
    """Measures starts with the files of a session, once each node has their layer, against an image with the same files."""
    container = docker("create", "--network=none", "--workdir=/srv", options.image, "bash", "-c", MANY)
    docker("start", "--attach", container)
    image = docker("commit", container)
    docker("rm", container)
    name = f"measured-{full}"
    cluster.send("PUT", f"/v1/environments/{name}", json.dumps({"session": full}).encode())
    began = time.perf_counter()
    copy = create(f"/{full}/fork")
    first_run = run(copy)["run"]
    print(f"first fork with 20,000 files, which makes the layer: {time.perf_counter() - began:.1f} s")
    for _ in range(6):
        run(create(f"/{full}/fork"))
    starts: dict[str, Callable[[], object]] = {
        "docker run of an image with 20,000 files": lambda: docker("run", "--rm", "--network=none", image, "bash", "-c", CHANGE),
        "fork until its first answer": lambda: run(create(f"/{full}/fork")),
        "session of an environment, likewise": lambda: run(create(environment=name)),
    }
    in_turns(9, 1.5, starts)

    def rewind() -> None:
        cluster.send("POST", f"/v1/sessions/{copy}/rewind", json.dumps({"to": first_run}).encode())
        run(copy)

    in_turns(9, 1.5, {"command beside 20,000 files": lambda: run(copy), "rewind of one file until the next answer": rewind})
    remove(f"/v1/environments/{name}")
    docker("rmi", image)


def available_mib() -> int:
    with open("/proc/meminfo") as lines:
        return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("MemAvailable"))


empty, full, notebook = create(), create(), create()
run(full, MANY)
container = docker("run", "--detach", "--rm", "--network=none", options.image, "sleep", "600")
commands: dict[str, Callable[[], object]] = {
    "docker exec": lambda: docker("exec", container, "bash", "-c", CHANGE),
    "command in an empty session": lambda: run(empty),
    "… with 20,000 files": lambda: run(full),
    "… that also creates and removes a file": lambda: run(full, TEMPORARY),
    "code": lambda: run(notebook, "x = 1", "code"),
}
in_turns(40, 0.02, commands)
docker("kill", container)
starts: dict[str, Callable[[], object]] = {
    "docker run": lambda: docker("run", "--rm", "--network=none", options.image, "bash", "-c", CHANGE),
    "new session until its first answer": lambda: run(create()),
    "fork until its first answer": lambda: run(create(f"/{empty}/fork")),
}
in_turns(7, 0.7, starts)
measure_layers(full)
with concurrent.futures.ThreadPoolExecutor(100) as pool:
    before, began = available_mib(), time.perf_counter()
    sessions = list(pool.map(create, [f"/{empty}/fork"] * options.live))
    print(f"{len(sessions)} forks: {time.perf_counter() - began:.1f} s")
    nodes = [answer["node"] for answer in pool.map(run, sessions)]
    print(f"all live after {time.perf_counter() - began:.1f} s, in {before - available_mib()} MiB")
    if options.kill:
        lost = [session for session, node in zip(sessions, nodes, strict=True) if node == options.kill[0]]
        for session in lost[30:]:
            remove(f"/v1/sessions/{session}")
        time.sleep(20)
        os.kill(options.kill[1], signal.SIGKILL)
        began = time.perf_counter()
        assert all(answer["restored"] for answer in pool.map(run, lost[:30]))
        print(f"{len(lost[:30])} sessions of a killed node have answered after {time.perf_counter() - began:.1f} s")
