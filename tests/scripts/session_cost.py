#!/usr/bin/env python3
"""Compares the processor time of the same work in a session and in a plain container, in turns.

    tests/scripts/session_cost.py URL --image IMAGE --modules /opt/node_modules [WORK]...

It must run on the machine of the container engine. Work whose tools the image lacks is left out. The time is that of the
container's control group: it includes the warden, but not the node.
"""

import argparse
import json
import statistics
import subprocess
import urllib.request
from collections.abc import Callable
from typing import NamedTuple

from contest import Cluster


class Work(NamedTuple):
    tool: str
    setup: str
    command: str
    before_each: str = "rm -rf out"


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("url")
parser.add_argument("work", nargs="*")
parser.add_argument("--image", required=True)
parser.add_argument("--modules", required=True, help="a folder of the image with many small files")
parser.add_argument("--rounds", type=int, default=3)
options = parser.parse_intermixed_args()
cluster = Cluster([options.url])

# Prints microseconds, with either version of control groups.
USED = "(cd /sys/fs/cgroup; if read n < cpuacct/cpuacct.usage; then echo $((n / 1000)); else read _ n < cpu.stat; echo $n; fi) 2> /dev/null"
NGINX = (
    "pid nginx.pid; events {} http { access_log access.log; server { listen 127.0.0.1:8000; return 200 ok; } "
    + "".join(f"{kind}_temp_path temp; " for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    + "}"
)
CLIENT = """import socket
for _ in range(5000):
    with socket.socket() as s:
        s.connect(("127.0.0.1", 8000)); s.send(b"GET / HTTP/1.0\\r\\n\\r\\n"); assert b"200" in s.recv(999)"""
WORK = {
    "nginx": Work("nginx", f"echo '{NGINX}' > conf; nginx -p . -c conf -e errors", f"python3 -c '{CLIENT}'"),
    "unpack": Work("tar", f"tar -C {options.modules} -c . | gzip -1 > all.tgz", "mkdir out; tar -C out -xzf all.tgz"),
    "links": Work("cp", f"cp -r {options.modules} all", "cp -al all out"),
    "redis": Work(
        "redis-server",
        "redis-server --bind 127.0.0.1 --appendonly yes --daemonize yes; until redis-cli ping; do sleep 0.1; done",
        "redis-benchmark -q -t set -n 50000",
    ),
    "pgbench": Work(
        "pgbench",
        "initdb -N data; pg_ctl -D data -l log start; pgbench -iq postgres",
        "pgbench -c 2 -t 1500 postgres",
    ),
}


def docker(*words: str) -> str:
    return subprocess.run(["docker", *words], text=True, stdout=subprocess.PIPE, check=True, timeout=300).stdout.strip()


def measure(run: Callable[[str], str], work: Work) -> tuple[float, float]:
    """Returns the milliseconds until the command's end, and until the start of the next one, which follows a checkpoint."""
    run(work.before_each)
    began, ended = map(int, run(f"{USED}; ({work.command}) > /dev/null; {USED}").split())
    return (ended - began) / 1000, (int(run(USED)) - began) / 1000


def compare(name: str, work: Work, session: str, container: str) -> None:
    def in_session(text: str) -> str:
        request = {"command": f"set -e; cd /tmp; {text}", "limits": {"wall_ms": 280_000}}
        answer = cluster.send("POST", f"{session}/runs?wait=300", json.dumps(request).encode())
        assert answer["verdict"] == "accepted" and "not_saved" not in answer, answer
        return str(answer["stdout"])

    def in_docker(text: str) -> str:
        return docker("exec", "-w", "/tmp", container, "bash", "-ec", text)

    if not in_docker(f"command -v {work.tool} || true"):
        print(f"| {name} | the image has no {work.tool} | | |")
        return
    in_docker(work.setup)
    in_session(work.setup)
    rounds = [(measure(in_docker, work)[0], *measure(in_session, work)) for _ in range(options.rounds)]
    plain, running, saved = map(statistics.median, zip(*rounds, strict=True))
    print(f"| {name} | {plain:.0f} | {running / plain:.2f} | {saved / plain:.2f} |", flush=True)


print("| work | Docker, ms | ratio during the command | ratio with its checkpoint |\n| --- | --- | --- | --- |")
for name in options.work or WORK:
    new = {"image": options.image, "limits": {"memory_kb": 2 << 20, "disk_mb": 1024}}
    session = "/v1/sessions/" + cluster.send("POST", "/v1/sessions", json.dumps(new).encode())["id"]
    container = docker("run", "-d", "--network=none", "--cpus=1", "--memory=2g", "--user=nobody", options.image, "sleep", "3600")
    try:
        compare(name, WORK[name], session, container)
    finally:
        docker("rm", "-f", container)
        urllib.request.urlopen(urllib.request.Request(options.url + session, method="DELETE"), timeout=60).close()
