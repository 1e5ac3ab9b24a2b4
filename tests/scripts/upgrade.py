#!/usr/bin/env python3
"""Upgrades three nodes from the released program under `quorun bench --verify`, by the steps of docs/operating/upgrade.md.

    tests/scripts/upgrade.py OLD_PROGRAM target/release/quorun compose package chart

Run it at the top of the tree, after `./deploy.sh images`. `package` uses containers without systemd as machines. `chart` runs the
pods as processes, and needs the tools of `deploy/check.sh`: helm on the PATH, and target/deploy-tools/python/bin/python for this script.
"""

import importlib
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

RELEASE = "5241073"
NODES = (1, 2, 3)
HTTP, PEER = 15_080, 25_080
URLS = [f"http://127.0.0.1:{HTTP + node}" for node in NODES]


def run(*command: str | Path, **variables: str) -> str:
    return subprocess.run(command, env=os.environ | variables, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def get(url: str) -> Any:
    with urllib.request.urlopen(url, timeout=5) as answer:
        return json.load(answer)


def wait(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return
        time.sleep(0.1)
    raise TimeoutError


def wait_until_ready() -> None:
    wait(lambda: all(get(f"{url}/readyz") for url in URLS))


@contextmanager
def load(new: Path, urls: list[str], seconds: int, **variables: str) -> Iterator[None]:
    """Keeps the nodes under load for some seconds, within which the upgrade has to end."""
    command = [str(new), "bench", "--mix=hello", "--rate=10", f"--duration={seconds}s", "--verify", *(f"--url={url}" for url in urls)]
    with subprocess.Popen(command, env=os.environ | variables) as bench:
        # The old nodes finish the first 50 jobs alone. The list has a heading.
        wait(lambda: len(run(new, "jobs", "--state=finished", "--limit=50", f"--url={urls[0]}", **variables).splitlines()) > 50)
        yield
        assert bench.poll() is None, "the load has ended before the upgrade"
    assert bench.returncode == 0, "a job was lost or wrong"


def compose(old: Path, new: Path, directory: Path, cleanup: ExitStack) -> None:
    settings = {f"QUORUN_HTTP_PORT_{node}": str(HTTP + node) for node in NODES}
    settings |= {"COMPOSE_PROJECT_NAME": "upgraded", "QUORUN_CLUSTER": "upgraded", "QUORUN_NODE_IMAGE": "quorun/node:upgraded"}
    for name in "docker-compose.yaml", "node/Dockerfile":
        (directory / Path(name).name).write_text(run("git", "show", f"{RELEASE}:{name}"))
    run("cp", old, directory / "quorun")
    run("docker", "build", "-t", settings["QUORUN_NODE_IMAGE"], directory)
    cleanup.callback(run, "docker", "rmi", settings["QUORUN_NODE_IMAGE"])
    cleanup.callback(run, "./deploy.sh", "down", "--volumes", **settings)
    run("docker-compose", "-f", directory / "docker-compose.yaml", "up", "-d", **settings)
    wait_until_ready()
    with load(new, URLS, 150):
        run("./deploy.sh", "upgrade", QUORUN_PROGRAM=str(new), **settings)


def package(old: Path, new: Path, directory: Path, cleanup: ExitStack) -> None:
    packages = [run("deploy/debian/build.sh", program, directory, PACKAGE_VERSION=version) for program, version in [(old, "1"), (new, "2")]]
    peers = ",".join(f"{node}=127.0.0.1:{PEER + node}" for node in NODES)

    def install(node: int, deb: str) -> None:
        """Installs a package, and restarts its node as the unit does."""
        machine = f"quorun-upgraded-{node}"
        run("docker", "exec", machine, "dpkg", "-i", deb)
        run("docker", "exec", machine, "sh", "-c", "[ ! -e /tmp/pid ] || { kill $(cat /tmp/pid); pidwait -F /tmp/pid; }")
        settings = f"QUORUN_ID={node} QUORUN_PEERS={peers} QUORUN_HTTP=127.0.0.1:{HTTP + node} QUORUN_EXECUTOR=process"
        script = f"set -a; . /etc/default/quorun; {settings}; echo $$ > /tmp/pid; exec quorun serve"
        run("docker", "exec", "-d", "-u", "quorun", machine, "sh", "-c", script)

    def is_drained(node: int) -> bool:
        cluster = get(f"{URLS[node - 1]}/v1/cluster")
        return bool(cluster["leader"] != node and cluster["nodes"][node - 1]["busy"] == 0)

    for node in NODES:
        # This image is Debian with Python.
        options = ["--init", "--network=host", f"--volume={directory}:{directory}:ro", f"--name=quorun-upgraded-{node}"]
        cleanup.callback(run, "docker", "rm", "-f", run("docker", "run", "-d", *options, "quorun/sandbox:2.0.0", "sleep", "900"))
        # It claims that every user id is taken.
        run("docker", "exec", f"quorun-upgraded-{node}", "sed", "-i", "s/ unknown//", "/etc/nsswitch.conf")
        install(node, packages[0])
    wait_until_ready()
    with load(new, URLS, 60):
        leader = get(f"{URLS[0]}/readyz")["leader"]
        for node in sorted(NODES, key=lambda node: node == leader):
            run(new, "cluster", "drain", str(node), f"--url={URLS[node - 1]}")
            wait(lambda: is_drained(node))  # noqa: B023 (it is called at once)
            install(node, packages[1])
            wait_until_ready()


def chart(old: Path, new: Path, directory: Path, cleanup: ExitStack) -> None:
    sys.path.insert(0, "deploy/helm")
    check = importlib.import_module("check")
    # The release had no chart, and refuses this variable even if it is empty.
    (directory / "old").write_text(f'#!/bin/sh\nunset QUORUN_JOIN\nexec {shlex.quote(str(old))} "$@"\n')
    (directory / "old").chmod(0o755)
    release = check.Release(directory / "old", [str(HTTP), str(PEER), ""], directory, cleanup)
    pods = [check.Pod(release, "voter", node) for node in NODES]
    for pod in pods:
        pod.wait_until_ready()
    (directory / "quorun").unlink()
    (directory / "quorun").symlink_to(new)
    with load(new, [f"http://{pod.address}" for pod in pods], 60, QUORUN_TOKEN_FILE=pods[0].env["QUORUN_TOKEN_FILE"]):
        for node in reversed(NODES):
            pod = pods[node - 1]
            pod.pre_stop().wait()
            pod.process.terminate()
            pod.process.wait()
            check.Pod(release, "voter", node).wait_until_ready()
        check.Pod(release, "executor", 1).wait_until_ready()


def main() -> None:
    ways = {way.__name__: way for way in (compose, package, chart)}
    if len(sys.argv) < 4 or not ways.keys() >= set(sys.argv[3:]):
        sys.exit(__doc__)
    for name in sys.argv[3:]:
        print(f"=== {name}", flush=True)
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, ExitStack() as cleanup:
            ways[name](Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), Path(directory), cleanup)


if __name__ == "__main__":
    main()
