#!/usr/bin/env python3
"""Tries a build of quorun on this host's container engine, and says what came beside what was expected.

    tests/smoke/smoke.py target/release/quorun

It starts one node with a data directory of its own, runs ordinary jobs and jobs that reach every limit, looks whether one
job leaves anything to the next, uses a session and a link, defines a language with an image that is built here, builds
that image again, and ends the node. For Podman, set DOCKER_HOST and ENGINE_CLIENT=podman.

It needs python3 and an engine with an image that has python3, gcc and bash. The exit code is 0 if everything
was as expected, 1 if something was not, and 2 if it could not be tried.
"""

from __future__ import annotations

import argparse
import dataclasses
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

LANGUAGES = """
image = "{image}"

[limits]
cpu_ms = 250000
wall_ms = 280000
memory_kb = 131072
processes = 64
output_kb = 400

[compile_limits]
cpu_ms = 250000
wall_ms = 280000

[[language]]
name = "python"
source = "main.py"
run = ["python3", "{{source}}"]
zygote = {{ PYTHONPATH = "/usr/local/lib/quorun/zygote/python" }}
preload = ["json", "re"]
extensions = ["py"]

[[language]]
name = "c"
source = "main.c"
compile = ["gcc", "-O1", "-o", "main", "{{sources}}"]
run = ["./main"]
extensions = ["c"]

[[language]]
name = "bash"
source = "main.sh"
run = ["bash", "{{source}}"]
extensions = ["sh"]
"""

# Sends a file over a socket that is itself in transit. No process holds the file any more, but it still exists.
IN_FLIGHT = """
import array, os, socket
def send(file):
    ends = socket.socketpair()
    files = [file] + [end.fileno() for end in ends]
    ends[0].sendmsg([b"x"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", files))])
"""
BOX_IN_FLIGHT = (
    IN_FLIGHT
    + """
file = os.open("x", os.O_RDWR | os.O_CREAT)
for _ in range(40): os.write(file, bytes(1 << 20))
os.unlink("x")
send(file)
"""
)
MEMORY_IN_FLIGHT = (
    IN_FLIGHT
    + """
for _ in range(2):
    file = os.memfd_create("x")
    for _ in range(45): os.write(file, bytes(1 << 20))
    send(file)
"""
)
CLIENT = os.environ.get("ENGINE_CLIENT", "docker")
FREE = "stat -f -c '%n %f %d' /box /tmp /dev/shm"
SUM = '#include <stdio.h>\nint main(void) { int a, b; return scanf("%d%d", &a, &b) == 2 ? printf("%d\\n", a + b) < 0 : 1; }'


@dataclasses.dataclass(frozen=True)
class Between:
    """A number that may differ slightly between hosts."""

    least: int
    most: int

    def __str__(self) -> str:
        return f"{self.least} to {self.most}"


@dataclasses.dataclass(frozen=True)
class Matches:
    """A text that contains a match of this regular expression."""

    pattern: str

    def __str__(self) -> str:
        return f"/{self.pattern}/"


def is_as(expected: object, got: object) -> bool:
    """Returns whether a value is the expected one."""
    if isinstance(expected, Between):
        return isinstance(got, int) and expected.least <= got <= expected.most
    if isinstance(expected, Matches):
        return re.search(expected.pattern, str(got)) is not None
    return expected == got


def short(value: object) -> str:
    """Formats a value on one line, truncated if it is long."""
    text = str(value) if isinstance(value, Between | Matches) else json.dumps(value)
    return text if len(text) <= 160 else text[:157] + "..."


class Suite:
    """A node, and the results of the checks on it."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.faults = 0

    def call(self, path: str, body: object = None, method: str | None = None) -> dict[str, Any]:
        """Sends a request. Returns the body of the answer with the status in `http`."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=400) as answer:
                status, text = answer.status, answer.read()
        except urllib.error.HTTPError as error:
            status, text = error.code, error.read()
        content = json.loads(text) if text else {}
        return {"http": status, **content}

    def expect(self, name: str, got: dict[str, Any], **expected: object) -> dict[str, Any]:
        """Compares some fields, and prints a line for each."""
        wrong = [field for field, value in expected.items() if not is_as(value, got.get(field))]
        self.faults += bool(wrong)
        print(f"{'FAULT' if wrong else 'ok   '} {name}")
        for field, value in expected.items():
            mark = "  <-- differs" if field in wrong else ""
            print(f"        {field}: {short(got.get(field))}   expected: {short(value)}{mark}")
        if wrong:
            print(f"        all of it: {json.dumps(got)[:2000]}")
        sys.stdout.flush()
        return got

    def job(self, name: str, language: str, source: str, more: dict[str, Any] | None = None, **expected: object) -> dict[str, Any]:
        """Runs a program and waits for its result."""
        job = {"language": language, "source": source, **(more or {})}
        return self.expect(name, self.call("/v1/jobs?wait=290", job), **expected)


def programs(suite: Suite) -> None:
    """Checks the results of ordinary programs."""
    suite.job("hello", "python", "print('hello')", verdict="accepted", stdout="hello\n")
    suite.job("stdin", "python", "print(input()[::-1])", {"stdin": "olleh"}, verdict="accepted", stdout="hello\n")
    suite.job("exit code", "bash", "exit 7", verdict="runtime_error", exit_code=7)
    suite.job("signal", "bash", "kill -SEGV $$", verdict="runtime_error", signal=11)
    suite.job("compiled", "c", SUM, {"stdin": "2 3"}, verdict="accepted", stdout="5\n")
    suite.job("not compiled", "c", "int main(void) { return x; }", verdict="compile_error")
    tests = [{"name": "right", "stdin": "1 2", "expected": "3"}, {"name": "wrong", "stdin": "1 2", "expected": "4"}]
    suite.job("test cases", "c", SUM, {"tests": tests}, verdict="wrong_answer")
    suite.job("its own user", "bash", "id -u", verdict="accepted", stdout=Matches(r"^[1-9][0-9]{4,}\n$"))
    loopback = "import socket\nprint(socket.create_server(('127.0.0.1', 8000)).getsockname()[1], len(open('/proc/net/route').readlines()))"
    suite.job("only loopback", "python", loopback, verdict="accepted", stdout="8000 1\n")
    suite.job("read-only image", "bash", "touch /x /etc/x /usr/x 2> /dev/null || echo refused", verdict="accepted", stdout="refused\n")
    writable = "find /run /var/tmp /etc -writable -not -type l"
    suite.job("nothing else is writable", "bash", f"{writable} 2> /dev/null; find /box -prune -writable", stdout="/box\n")
    rights = "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status"
    suite.job("no privileges", "bash", rights, stdout="CapEff:\t0000000000000000\nNoNewPrivs:\t1\nSeccomp:\t2\n")


def limits(suite: Suite) -> None:
    """Checks each limit and the reported measurements."""
    # Times come first. After a lack of memory, the engine is busy with replacing sandboxes.
    cpu = {"limits": {"cpu_ms": 2000, "wall_ms": 280000}}
    suite.job("too much time", "python", "while True: pass", cpu, verdict="time_limit", cpu_ms=Between(2000, 2900))
    both = "for i in 1 2; do (while :; do :; done) & done; wait"
    suite.job("too much time in children", "bash", both, cpu, verdict="time_limit", cpu_ms=Between(2000, 2900))
    sleeps = {"limits": {"wall_ms": 3000}}
    suite.job("too long", "bash", "sleep 60", sleeps, verdict="time_limit", wall_ms=Between(3000, 3900))
    suite.job("memory used", "python", "x = b'x' * (60 << 20)", verdict="accepted", memory_kb=Between(60 << 10, 90 << 10))
    suite.job("too much memory", "python", "x = []\nwhile True: x.append(b'x' * (1 << 20))", verdict="memory_limit")
    child = "python3 -c 'x = b\"x\" * (300 << 20)'; echo $?"
    suite.job("too much memory in a child", "bash", child, verdict="memory_limit")
    files = "head -c 60M /dev/zero > /box/a; head -c 30M /dev/zero > /tmp/b; python3 -c 'x = b\"x\" * (80 << 20)'"
    suite.job("files count as memory", "bash", files, verdict="memory_limit")
    output = {"limits": {"output_kb": 4}}
    suite.job("too much output", "bash", "while :; do echo xxxxxxxxxxxxxxxx; done", output, verdict="output_limit")
    forks = "import os, time\ntry:\n  while os.fork(): pass\n  time.sleep(30)\nexcept OSError as error: print(error.errno)"
    suite.job("too many processes", "python", forks, verdict="accepted", stdout="11\n")
    cgroup = "cd /sys/fs/cgroup; cat pids.max cpu.max || cat pids/pids.max cpu/cpu.cfs_{quota,period}_us"
    suite.job("the container has its limits", "bash", cgroup, stdout=Matches(r"^1024\s100000\s100000\s$"))


def leftovers(suite: Suite) -> None:
    """Checks that a job leaves nothing for the next one."""
    free = suite.job("room in a new sandbox", "bash", FREE, verdict="accepted")["stdout"]
    leave = "echo x > /box/left; echo x > /tmp/left; echo x > /dev/shm/left; setsid sleep 1000 > /dev/null 2>&1 & echo left"
    suite.job("leaves files and a process", "bash", leave, verdict="accepted", stdout="left\n")
    look = "ls -A /box /tmp /dev/shm | grep left; cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | grep -c 'sleep [1]000'; true"
    for _ in range(2):
        suite.job("finds nothing", "bash", look, verdict="accepted", stdout="0\n")
    for _ in range(4):
        suite.job("leaves a file in flight", "python", BOX_IN_FLIGHT, verdict="accepted")
        suite.job("has all of its room", "bash", FREE, verdict="accepted", stdout=free)
    for _ in range(4):
        suite.job("leaves memory in flight", "python", MEMORY_IN_FLIGHT, verdict="accepted")
        suite.job("has all of its memory", "python", "x = b'x' * (100 << 20)", verdict="accepted")


def sessions(suite: Suite) -> None:
    """Checks a session: its variables, root, limits, and a restore in another container."""
    created = suite.call("/v1/sessions", {"limits": {"memory_kb": 128 << 10}})
    session = suite.expect("a session", created, http=201).get("id")

    def run(name: str, request: dict[str, object], **expected: object) -> None:
        suite.expect(name, suite.call(f"/v1/sessions/{session}/runs?wait=290", request), **expected)

    run("sets a variable", {"code": "x = 6 * 7"}, verdict="accepted")
    run("keeps it", {"code": "print(x)"}, stdout="42\n")
    change = "echo kept > /etc/note && chown 1234 /etc/note && rm /usr/bin/tac"
    run("root changes the image", {"command": change, "user": "root"}, verdict="accepted")
    # With fs.protected_regular, not even root may open this file with O_CREAT.
    run("the user writes to /tmp", {"command": "echo old > /tmp/patch"}, verdict="accepted")
    upload = suite.call(f"/v1/sessions/{session}/root/tmp/patch?user=root", 42, "PUT")
    suite.expect("root uploads over that file", upload, http=Between(200, 204))
    run("has the uploaded content", {"command": "cat /tmp/patch"}, stdout="42")
    run("sees its one processor", {"command": "nproc"}, stdout="1\n")
    run("has sudo and chroot", {"command": "sudo chroot / id -u"}, stdout="0\n")
    # Ctrl-P Ctrl-Q detaches a terminal from a container.
    data = "\x10\x11 some data" * 20000
    digest = hashlib.sha256(data.encode()).hexdigest()
    run("input arrives unchanged", {"command": "sha256sum", "stdin": data}, stdout=f"{digest}  -\n")
    large: dict[str, object] = {"command": "python3 -c 'x = b\"x\" * (160 << 20)'"}
    run("too much memory in a session", large, verdict="memory_limit")
    hungry: dict[str, object] = {"command": f"{large['command']}; true"}
    run("a child's lack of memory is named", hungry, verdict="accepted", limits_reached=Matches("'kind': 'memory'"))
    threads = "import threading as t, time\nwhile True: t.Thread(target=time.sleep, args=[60], daemon=True).start()"
    crowded: dict[str, object] = {"command": f"python3 -c '{threads}'; true"}
    run("so is a lack of processes", crowded, verdict="accepted", limits_reached=Matches("'kind': 'processes'"))
    run("a run raises the limit", {**large, "limits": {"memory_kb": 256 << 10}}, verdict="accepted")
    session = suite.expect("a fork", suite.call(f"/v1/sessions/{session}/fork", {}), http=201).get("id")
    run("restores the variable", {"code": "print(x)"}, stdout="42\n")
    run("restores the files", {"command": "cat /etc/note; stat -c %u /etc/note; ls /usr/bin/tac"}, stdout="kept\n1234\n")


def links(suite: Suite) -> None:
    """Checks that a session reaches the server of another by its name."""
    serve = "echo hello > index.html; python3 -m http.server 8000"
    ready = ": < /dev/tcp/127.0.0.1/8000"
    settings = {"start": [serve], "ready": f"bash -c '{ready}'", "ready_timeout_s": 240}
    web = suite.expect("a session with a server", suite.call("/v1/sessions", settings), http=201).get("id")
    app = suite.expect("one that links to it", suite.call("/v1/sessions", {"links": {"web": web}}), http=201).get("id")
    suite.expect("the server starts", suite.call(f"/v1/sessions/{web}/runs?wait=290", {"command": ":"}), verdict="accepted")
    fetch = "import urllib.request as r; print(r.urlopen('http://web:8000').read().decode(), end='')"
    suite.expect("the link leads there", suite.call(f"/v1/sessions/{app}/runs?wait=290", {"code": fetch}), stdout="hello\n")


def docker(*arguments: str) -> str:
    """Returns the output of the engine's client."""
    done = subprocess.run([CLIENT, *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{CLIENT} {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout.strip()


def build(image: str, name: str, word: str) -> None:
    """Builds an image with a variable, and with a health check that would start processes next to the jobs."""
    container = docker("create", "--network=none", image, "true")
    changes = [f"ENV BUILT={word}", 'HEALTHCHECK --interval=1s CMD ["sleep", "600"]']
    # Podman's own format has no health checks, and its commit takes none.
    changes = changes[:1] if CLIENT == "podman" else changes
    docker("commit", *(word for change in changes for word in ("--change", change)), container, name)
    docker("rm", container)


def own_image(suite: Suite, image: str) -> None:
    """Checks a language whose image is built on this host, and rebuilt."""
    name = f"smoke-own-{os.getpid()}:1"
    try:
        build(image, name, "first")
        limits = {"cpu_ms": 250000, "wall_ms": 280000}
        language = {"image": name, "source": "main.sh", "run": ["bash", "{source}"], "limits": limits}
        put = suite.call("/v1/languages/own?wait=60", language, "PUT")
        suite.expect("a language with an image built here", put, http=201, ready=True, image_digest=None)
        suite.job("sees the image's variables", "own", "echo $BUILT", verdict="accepted", stdout="first\n")
        before = put["nodes"][0]["image_id"]
        build(image, name, "second")
        # A sandbox that was warm keeps its image.
        either = Matches("^(first|second)\n$")
        suite.job("goes on when it is built again", "own", "echo $BUILT", verdict="accepted", stdout=either)
        seen = until(lambda: suite.call("/v1/languages/own")["nodes"][0]["image_id"] != before, 90)
        suite.expect("the node sees the new image", {"seen": seen}, seen=True)
        suite.job("goes on with the new image", "own", "echo $BUILT", verdict="accepted", stdout=either)
        suite.call("/v1/languages/own", None, "DELETE")
    finally:
        subprocess.run([CLIENT, "rmi", "--force", name], capture_output=True, check=False)


def until(happens: Callable[[], bool], seconds: int) -> bool:
    """Waits for a condition. Returns whether it became true."""
    deadline = time.monotonic() + seconds
    while not happens():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True


def machine() -> None:
    """Prints the properties of the engine."""
    print("kernel:", os.uname().release)
    info = json.loads(docker("info", "--format", "{{json .}}"))
    if CLIENT == "podman":
        host = info["host"]
        print("Podman", info["version"]["Version"], host["ociRuntime"]["version"].splitlines()[0])
        print("cgroups", host["cgroupVersion"], host["cgroupManager"], "rootless:", host["security"]["rootless"])
        return
    for field in ("ServerVersion", "Driver", "DriverStatus", "CgroupVersion", "CgroupDriver", "SecurityOptions", "Warnings"):
        print(f"{field}: {json.dumps(info.get(field))}")


def arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the quorun to try")
    parser.add_argument("--image", default="quorun/sandbox:2.0.0", help="image with python3, gcc and bash (%(default)s)")
    parser.add_argument("--port", type=int, default=18080, help="this port and the next one on 127.0.0.1 (%(default)s)")
    parser.add_argument("--refused", metavar="WORDS", help="expect that the node is not ready, for a reason with these words")
    return parser.parse_args()


def main() -> int:
    """Runs all checks."""
    options = arguments()
    machine()
    suite = Suite(f"http://127.0.0.1:{options.port}")
    directory = Path(tempfile.mkdtemp(prefix="quorun-smoke-"))
    languages = directory / "languages.toml"
    languages.write_text(LANGUAGES.format(image=options.image))
    command = [str(options.program.resolve()), "serve", "--id=1", f"--peers=1=127.0.0.1:{options.port + 1}"]
    command += [f"--http=127.0.0.1:{options.port}", f"--data={directory / 'data'}", f"--languages={languages}"]
    # long enough for an emulated machine
    command += ["--slots=2", "--pull=never", "--max-cpu-ms=280000", "--max-wall-ms=280000"]
    log = directory / "node.log"
    with log.open("w") as output:
        node = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
    last: dict[str, Any] = {}
    cluster = ""

    def answers() -> bool:
        try:
            last.update(suite.call("/readyz"))
        except OSError:
            return node.poll() is not None
        refused = options.refused is not None and options.refused in json.dumps(last)
        return last["http"] == 200 or refused

    try:
        until(answers, 180)
        if options.refused is not None:
            suite.expect("the node is not ready", {**last, "said": json.dumps(last)}, http=503, said=Matches(re.escape(options.refused)))
        elif last.get("http") != 200:
            print(f"FAULT the node is not ready: {json.dumps(last)}\n{log.read_text()}")
            return 2
        else:
            cluster = suite.call("/v1/cluster")["cluster_id"]
            programs(suite)
            limits(suite)
            leftovers(suite)
            sessions(suite)
            links(suite)
            own_image(suite, options.image)
            sandboxes = suite.call("/v1/cluster")["nodes"][0]["sandboxes"]
            unclean = sum(sandboxes["discarded_by"].get(reason, 0) for reason in ("unclean", "hung", "broken"))
            has_template = suite.job(
                "looks for templates", "bash", "ls /usr/local/lib/quorun/zygote/python", verdict=Matches("accepted|runtime_error")
            )
            # All of Python's but those that came before the template had started.
            forks = Between(10, 100) if has_template["exit_code"] == 0 else 0
            suite.expect("programs were forked from a template", sandboxes, forks=forks)
            suite.expect("every sandbox was clean after its jobs", {"unclean": unclean}, unclean=0)
    finally:
        node.send_signal(signal.SIGTERM)
        code = node.wait(timeout=120)
    left = docker("ps", "-aq", "--filter", f"label=quorun.cluster={cluster}")
    suite.expect("the node ends and leaves nothing", {"code": code, "containers": left}, code=0, containers="")
    if suite.faults:
        print(f"{suite.faults} faults; the node's log:\n{log.read_text()[-20000:]}")
    else:
        print("everything was as expected")
    shutil.rmtree(directory, ignore_errors=True)
    return min(suite.faults, 1)


if __name__ == "__main__":
    sys.exit(main())
