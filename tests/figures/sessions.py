"""Requests to sessions, in turns with Docker's own commands."""

import statistics
import time
from collections.abc import Callable

from . import machine
from .cluster import accepted, running
from .context import Context, docker
from .data import Results

CHANGE = "echo $RANDOM > file"
FILES_PER_DIRECTORY = 100


def in_turns(actions: dict[str, Callable[[], object]], *, rounds: int, each: int) -> Results:
    """Returns the median wall time and CPU time of each action.

    A turn repeats one action, and lasts until the machine is idle. So the CPU time includes the container that a node
    makes ahead for the next session.
    """
    wall_ms: dict[str, list[float]] = {name: [] for name in actions}
    cpu_ms: dict[str, list[float]] = {name: [] for name in actions}
    disturbed = 0
    for action in actions.values():
        action()
    machine.settle()

    for _ in range(rounds):
        for name, action in actions.items():
            cpu_before = machine.cpu_seconds()
            for _ in range(each):
                began = time.perf_counter()
                action()
                wall_ms[name].append(1000 * (time.perf_counter() - began))
            disturbed += not machine.settle()
            cpu_ms[name].append(1000 * (machine.cpu_seconds() - cpu_before) / each)

    times = {
        name: {"ms": round(statistics.median(wall_ms[name]), 2), "cpu_ms": round(statistics.median(cpu_ms[name]), 2)} for name in actions
    }
    return {"count": rounds * each, "times": times, "disturbed": disturbed}


def sessions(context: Context) -> Results:
    directories = context.size(200, trial=2)
    with running(context, "docker") as cluster:

        def create(path: str = "") -> str:
            return str(cluster.request("POST", f"/v1/sessions{path}", {})["id"])

        def run(session: str, text: str = CHANGE, kind: str = "command") -> None:
            accepted(cluster.request("POST", f"/v1/sessions/{session}/runs?wait=100", {kind: text}))

        empty = create()
        notebook = create()
        full = create()
        run(full, f"for d in {{1..{directories}}}; do mkdir $d; for f in {{1..{FILES_PER_DIRECTORY}}}; do echo $d $f > $d/$f; done; done")

        docker_run = ["run", "--rm", "--network=none", f"--label={cluster.label}", "--workdir=/tmp"]
        image = cluster.language("python")["image"]
        container = docker(*docker_run, "--detach", image, "sleep", "3600")
        commands: dict[str, Callable[[], object]] = {
            "docker exec": lambda: docker("exec", container, "bash", "-c", CHANGE),
            "command": lambda: run(empty),
            "command beside files": lambda: run(full),
            "cell": lambda: run(notebook, "x = 1", "code"),
        }
        starts: dict[str, Callable[[], object]] = {
            "docker run": lambda: docker(*docker_run, image, "bash", "-c", CHANGE),
            "new session": lambda: run(create()),
            "fork": lambda: run(create(f"/{empty}/fork")),
        }
        return {
            "files": directories * FILES_PER_DIRECTORY,
            "commands": in_turns(commands, rounds=context.size(3, trial=1), each=context.size(20, trial=2)),
            "starts": in_turns(starts, rounds=context.size(7, trial=1), each=1),
        }
