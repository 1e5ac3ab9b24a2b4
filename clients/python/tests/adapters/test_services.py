"""Tasks with several services. They run through Harbor, and Inspect has the same planner and starter."""

import asyncio
import json
import os
import re
import shutil
import subprocess
import time
from importlib.metadata import distribution
from pathlib import Path
from typing import Any

import pytest
from guides import ROOT, read
from servers import Cluster, eventually, sandboxed_node
from trials import new_trial, outcome, write_files, write_task

from quorun import Client

SERVER = "python3 -m http.server -d /srv 80"
CHECK = {"test": "curl -fs localhost", "start_period": "2m", "start_interval": "200ms"}


def write_group(folder: Path, image: str, services: dict[str, Any], solution: str = "true", test: str = "true", **more: Any) -> None:
    """Writes a task whose other services have the standard image. A command is a line for a shell."""
    for name, service in services.items():
        if name != "main":
            services[name] = {"image": image, **service, "command": ["sh", "-c", service["command"].replace("$", "$$")]}
    settings = more.pop("settings", "")
    write_task(folder, f"FROM {image}", solution, test, settings, json.dumps({"services": services, **more}))


def test_services_start_in_order_within_their_networks(image: str, tmp_path: Path) -> None:
    write_files(tmp_path, {"environment/site/index.html": "mounted", "environment/site/secret/key": "", "environment/word": "word"})
    store = {
        # It is healthy only after it has failed once, and been started again.
        "command": f"mkdir /data/once && exit 1; exec {SERVER}",
        "restart": "on-failure",
        "healthcheck": CHECK,
        "volumes": ["./site:/srv", "/srv/secret", "data:/data"],
        "networks": {"back": {"aliases": ["files.internal"]}},
    }
    services = {
        "store": store,
        "seed": {"command": "curl -fs store", "depends_on": {"store": {"condition": "service_healthy"}}, "networks": ["back"]},
        "web": {
            "command": "curl -fs files.internal > /srv/index.html; ! curl -fs store/secret/key && exec python3 -m http.server -d /srv -b web 80",
            "depends_on": {"seed": {"condition": "service_completed_successfully"}},
            "healthcheck": CHECK | {"test": "curl -fs web"},
            "networks": ["back", "default"],
        },
        "main": {"volumes": ["./word:/etc/word:ro"], "extra_hosts": ["named.example=127.0.0.7"]},
    }
    test = "curl -fs web | grep mounted && ! curl -fs store && grep word /etc/word && getent hosts named.example | grep 127.0.0.7"
    write_group(tmp_path, image, services, test=test, networks={"back": {"internal": True}}, volumes={"data": None})
    assert outcome(tmp_path) == "reward 1"


@pytest.mark.parametrize(
    ("service", "condition", "expected"),
    [
        ({"command": "echo broken; exit 3"}, "service_completed_successfully", "service db: it has exited with code 3: broken"),
        ({"command": "exit 4", "healthcheck": {"test": "true", "interval": "1h"}}, "service_healthy", "exited with code 4"),
        (
            {"command": "echo stuck; sleep 600", "healthcheck": {"test": "exit 5", "interval": "100ms"}},
            "service_started",
            "code 5.*printed: stuck",
        ),
        ({"command": "sleep 600"}, "service_healthy", "it has no healthcheck"),
        ({"command": "curl tools.invalid"}, "service_completed_successfully", "exited with code 6.*tools.invalid was refused"),
        (
            {"command": "true", "build": {"dockerfile_inline": "FROM quorun/missing"}},
            "service_started",
            "SandboxBuildFailedError: service db",
        ),
    ],
    ids=["failed", "exited", "unhealthy", "no check", "refused host", "no image"],
)
def test_failed_start_leaves_nothing(client: Client, image: str, tmp_path: Path, service: Any, condition: str, expected: str) -> None:
    before = {session.id for session in client.sessions()}
    write_group(tmp_path, image, {"db": service, "main": {"depends_on": {"db": {"condition": condition}}}})
    assert re.search(expected, outcome(tmp_path), re.DOTALL)
    assert {session.id for session in client.sessions() if session.environment} <= before


def test_cancelled_start_leaves_nothing(client: Client, image: str, tmp_path: Path) -> None:
    before = {session.id for session in client.sessions()}
    waiting = {"depends_on": {"db": {"condition": "service_completed_successfully"}}}
    write_group(tmp_path, image, {"db": {"command": "sleep 600"}, "main": waiting})

    def has_started() -> bool:
        new = [session for session in client.sessions() if session.id not in before and session.links]
        return any(client.request("GET", f"/v1/sessions/{session.id}/processes")["processes"] for session in new)

    async def run() -> None:
        start = asyncio.create_task((await new_trial(tmp_path)).agent_environment.start(force_build=False))
        await asyncio.to_thread(eventually, has_started)
        start.cancel()
        await asyncio.wait([start])

    asyncio.run(run())
    assert {session.id for session in client.sessions()} == before


def test_group_without_memory_gives_its_sessions_up(image: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    check = {"test": "true", "interval": "1ms"}
    services: dict[str, Any] = {f"s{number}": {"command": "sleep 600", "healthcheck": check} for number in range(8)}
    for number in range(7):
        services[f"s{number}"]["depends_on"] = {f"s{number + 1}": {"condition": "service_healthy"}}
    write_group(tmp_path, image, services)

    port, peer_port = os.environ["PORTS"].split()[6:8]
    with sandboxed_node("docker", port, peer_port, "--session-memory-mb=64") as url:
        monkeypatch.setenv("QUORUN_URL", url)
        monkeypatch.delenv("QUORUN_TOKEN")
        monkeypatch.setattr("quorun._tasks.group.ROOM_TIMEOUT_S", 0)
        assert re.search("no room.*--session-memory-mb", outcome(tmp_path))
        assert Client().sessions() == []


def test_service_of_a_stopped_node_is_lost(cluster: Cluster, image: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a node ends the processes before it saves the session."""

    def stop(node: int) -> None:
        cluster.processes[node].terminate()
        cluster.processes[node].wait(120)

    monkeypatch.setattr(cluster, "kill", stop)
    write_group(tmp_path, image, {"web": {"command": SERVER}}, test="curl -fs web")
    assert "JobError: service web" in outcome(tmp_path, failing=cluster, service="web")


@pytest.mark.parametrize(
    ("web", "test", "expected"),
    [
        ({"command": SERVER, "healthcheck": CHECK}, "curl -fs web", "reward 1"),
        ({"command": SERVER, "healthcheck": CHECK}, "false", "AttemptError: .*service web: it was restored"),
        ({"command": SERVER}, "true", "JobError: service web: the session was restored without its processes"),
        ({"command": "sleep infinity", "restart": "always"}, "false", "reward 0"),
    ],
    ids=["ready again", "failure", "no check", "sleeper"],
)
def test_lost_service_is_never_a_reward_of_zero(cluster: Cluster, image: str, tmp_path: Path, web: Any, test: str, expected: str) -> None:
    write_group(tmp_path, image, {"web": web}, test=test)
    assert re.search(expected, outcome(tmp_path, failing=cluster, service="web"))


@pytest.mark.parametrize(("path", "expected"), [("/app/own", "reward 0"), ("/app/init/new", "AttemptError: .*changed /app/init")])
def test_only_a_write_to_shared_files_is_an_obstacle(image: str, tmp_path: Path, path: str, expected: str) -> None:
    write_files(tmp_path, {"environment/init/tables.sql": ""})
    services = {"main": {"volumes": ["./:/app"]}, "db": {"command": "sleep 600", "volumes": ["./init:/init"]}}
    write_group(tmp_path, image, services, f"touch {path}", "false")
    assert re.search(expected, outcome(tmp_path))


def test_server_without_a_check_gets_a_head_start(image: str, tmp_path: Path) -> None:
    write_files(tmp_path, {"environment/begin.sh": 'date +%s%3N > /began; exec "$@"'})
    dockerfile = f'FROM {image}\nCOPY begin.sh /\nENTRYPOINT ["sh", "/begin.sh"]'
    write_task(tmp_path, dockerfile, "date +%s%3N > /solved", "(($(cat /solved) - $(cat /began) > 2500))")
    assert outcome(tmp_path) == "reward 1"


def test_main_stops_before_evidence_is_collected(image: str, tmp_path: Path) -> None:
    settings = """
        artifacts = [{source = "/evidence", service = "db"}]
        [verifier]
        environment_mode = "separate"
        collect = [{service = "db", command = "mkdir /evidence; curl -s main; echo $? > /evidence/code"}]
    """
    solution = f"setsid {SERVER} &> /dev/null & until curl -fs main; do sleep 0.1; done"
    # This is curl's code for a refused connection.
    write_group(
        tmp_path,
        image,
        {"main": {"init": True}, "db": {"command": "sleep infinity"}},
        solution,
        "grep -x 7 /evidence/code",
        settings=settings,
    )
    assert outcome(tmp_path) == "reward 1"


def test_service_that_ignores_its_signal_gets_its_grace_period(image: str, tmp_path: Path) -> None:
    services = {
        "deaf": {"command": "sleep 600", "stop_grace_period": "3s"},
        "trapping": {"command": "trap 'touch /ended; exit' TERM; touch /up; sleep 600 & wait", "stop_grace_period": "1h"},
    }
    write_group(tmp_path, image, services)

    async def run() -> None:
        environment = (await new_trial(tmp_path)).agent_environment
        await environment.start(force_build=False)
        began = time.monotonic()
        await environment.stop_service("deaf")
        assert time.monotonic() - began >= 3

        await environment.service_exec("until [ -e /up ]; do sleep 0.1; done", service="trapping")
        await environment.stop_service("trapping")
        assert (await environment.service_exec("test -e /ended", service="trapping")).return_code == 0
        await environment.stop(delete=True)

    asyncio.run(asyncio.wait_for(run(), 300))


def test_fork_has_only_the_links_that_it_names(client: Client) -> None:
    with client.session() as target, client.session(links={"DB": target.id}) as session:
        assert session.info().links == {"db": target.id}
        with session.fork() as plain, session.fork(links={"other": target.id}) as linked:
            assert (plain.info().links, linked.info().links) == ({}, {"other": target.id})
        assert session.update(links={}).links == {}


def test_task_of_the_guide(image: str, tmp_path: Path) -> None:
    """The nodes reach no package index, so Python's image and the driver come from this host."""
    blocks = read(ROOT / "docs/guides/agent-benchmark.md", {})
    files = {name: block.text for block in blocks if (name := block.fence.partition(" task=")[2])}
    [shown] = re.findall(r"postgres:\d+", files["environment/docker-compose.yaml"])
    postgres = os.environ.get("POSTGRES_IMAGE", shown)
    fetch = ["sh", "-c", 'docker image inspect "$0" || docker pull "$0"', postgres]
    if subprocess.run(fetch, capture_output=True, timeout=600, check=False).returncode != 0:
        pytest.skip(f"NOT CHECKED: {postgres} cannot be pulled; POSTGRES_IMAGE can name another image")

    for name, text in files.items():
        files[name] = (
            re.sub(r"FROM python:\S+", f"FROM {image}", text).replace(shown, postgres).replace("RUN pip install pg8000", "COPY lib .")
        )
    write_files(tmp_path, {"instruction.md": "", "task.toml": "", **files})
    for package in map(distribution, ("asn1crypto", "pg8000", "python-dateutil", "scramp")):
        for top in {file.parts[0] for file in package.files or []}:
            shutil.copytree(str(package.locate_file(top)), tmp_path / "environment/lib" / top)
    assert outcome(tmp_path) == "reward 1"

    (tmp_path / "solution/solve.sh").write_text("#!/bin/bash")
    assert outcome(tmp_path) == "reward 0"
