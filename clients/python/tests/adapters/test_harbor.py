"""Trials of Harbor, whose agent `oracle` runs a scripted solution."""

import asyncio
import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from servers import Cluster, sandboxed_node
from trials import new_trial, outcome, run_trial, write_task

from quorun import Client

SERVER = "exec python3 -m http.server -b 127.0.0.1 8000"
FETCH = "curl -fs 127.0.0.1:8000"
SERVE = f"({SERVER}) &> /dev/null & until {FETCH}; do sleep 0.1; done"


def find(pattern: str) -> str:
    """Returns a command that prints the files of the processes with such a command line."""
    return f"grep -lsax '{pattern}.' /proc/[0-9]*/cmdline"


ENTERED = f"until {find('sleep.infinity')}; do sleep 0.1; done"


def test_talkative_command_ends_by_itself(image: str, tmp_path: Path) -> None:
    # The oracle's own output goes to a file, but that of a healthcheck goes through the adapter.
    settings = '[environment.healthcheck]\ncommand = "seq 9000000 && touch /ended"\nretries = 1'
    write_task(tmp_path, f"FROM {image}", "true", "test -e /ended", settings)
    assert outcome(tmp_path) == "reward 1"


@pytest.mark.parametrize(("user", "expected"), [("root", "reward 1"), ("agent", "reward 0")])
def test_agent_has_the_rights_of_its_image(image: str, tmp_path: Path, user: str, expected: str) -> None:
    dockerfile = f"FROM {image}\nRUN useradd -m agent && echo 42 > /root/answer && chmod 600 /root/answer"
    solution = "(cat /root/answer || sudo -n cat /root/answer || true) > /tmp/answer"
    write_task(tmp_path, dockerfile, solution, "grep 42 /tmp/answer", f'[agent]\nuser = "{user}"')
    assert outcome(tmp_path) == expected


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        (f'start = ["sleep 2; {SERVER}"]\nready = "{FETCH}"', "reward 1"),
        (f'start = ["false"]\nready = "{FETCH}"\nready_timeout_s = 1', "JobError: the session is not ready"),
        ("", "JobError: the session was restored without its processes"),
    ],
    ids=["registered", "broken", "unregistered"],
)
def test_lost_server_is_never_a_reward_of_zero(cluster: Cluster, image: str, tmp_path: Path, servers: str, expected: str) -> None:
    write_task(tmp_path, f"FROM {image}", SERVE, FETCH, f"[metadata.quorun.servers]\n{servers}")
    assert expected in outcome(tmp_path, failing=cluster)


def with_entrypoint(image: str, script: str) -> str:
    return f"FROM {image}\nENTRYPOINT {json.dumps(['bash', '-c', script, 'entry'])}"


@pytest.mark.parametrize(("more", "expected"), [("", "reward 1"), ("sleep 600 &", "entrypoint has run again")])
def test_entrypoint_never_undoes_the_work(cluster: Cluster, image: str, tmp_path: Path, more: str, expected: str) -> None:
    dockerfile = with_entrypoint(image, f'echo broken > /conf; {more} exec "$@"')
    write_task(tmp_path, dockerfile, f"{ENTERED}; echo fixed > /conf", "grep fixed /conf")
    assert expected in outcome(tmp_path, failing=cluster)


def test_entrypoint_keeps_its_server_while_its_command_runs(image: str, tmp_path: Path) -> None:
    dockerfile = with_entrypoint(image, f"{SERVE}; trap 'kill %1' EXIT; \"$@\"")
    write_task(tmp_path, dockerfile, ENTERED, FETCH, "[agent]\ntimeout_sec = 60")
    assert outcome(tmp_path) == "reward 1"


def test_timeout_of_an_undisturbed_agent_counts(image: str, tmp_path: Path) -> None:
    write_task(tmp_path, f"FROM {image}", "sleep 777", "false", "[agent]\ntimeout_sec = 2")

    async def run() -> None:
        result = await (await new_trial(tmp_path)).run()
        assert (result.exception_info.exception_type, result.verifier_result.rewards) == ("AgentTimeoutError", {"reward": 0})

    asyncio.run(run())


@pytest.mark.parametrize(("is_in_command", "mode"), [(True, "shared"), (False, "separate")])
def test_lost_time_is_never_a_reward_of_zero(cluster: Cluster, image: str, tmp_path: Path, is_in_command: bool, mode: str) -> None:
    write_task(tmp_path, f"FROM {image}", "true", "false", f'[verifier]\nenvironment_mode = "{mode}"')

    async def agent(environment: Any, **_: object) -> None:
        command = asyncio.create_task(environment.exec("sleep 777 || true"))
        await asyncio.to_thread(cluster.repeat_run, environment.session.id)
        if not is_in_command:
            await environment.exec(f"until kill $({find('sleep.777')} | cut -d/ -f3); do sleep 0.1; done")
            await command
        await asyncio.wait_for(command if is_in_command else asyncio.Event().wait(), 0)

    async def run() -> None:
        trial = await new_trial(tmp_path)
        trial.agent.run = agent
        result = await trial.run()
        assert result.exception_info.exception_type == "JobError"
        assert result.verifier_result is None and "time is up" in str(trial.agent_environment._trial.loss)

    asyncio.run(run())


DOWNLOAD = "curl -fs http://tools.invalid/install.sh"
USED = "inspect-" + "0" * 32
ALLOCATE = "python3 -c 'bytes([1]) * ({} << 20)'"


@pytest.mark.parametrize(
    ("test", "settings", "expected"),
    [
        (DOWNLOAD, "", "AttemptError: .*tools.invalid.*QUORUN_SESSION_NETWORK"),
        (f"! {DOWNLOAD}", "", "reward 1"),
        (DOWNLOAD, '[environment]\nnetwork_mode = "no-network"', "reward 0"),
        (DOWNLOAD, '[verifier]\nnetwork_mode = "allowlist"\nallowed_hosts = ["packages.invalid"]', "reward 0"),
        (f"{DOWNLOAD} || exit", "", "AttemptError: .*tools.invalid"),
    ],
    ids=["refused", "passed", "closed", "own list", "no reward"],
)
def test_refused_host_is_never_a_reward_of_zero(image: str, tmp_path: Path, test: str, settings: str, expected: str) -> None:
    write_task(tmp_path, f"FROM {image}", "true", test, settings)
    assert re.search(expected, outcome(tmp_path, network="packages.invalid"))


def test_obstacle_replaces_the_error_that_it_has_caused(image: str, tmp_path: Path) -> None:
    write_task(tmp_path, f"FROM {image}", DOWNLOAD, "false")
    assert re.search("AttemptError: .*tools.invalid", outcome(tmp_path, network="packages.invalid"))


def test_obstacle_of_the_agent_reaches_a_separate_verifier(image: str, tmp_path: Path) -> None:
    write_task(tmp_path, f"FROM {image}", f"{DOWNLOAD} || true", "false", '[verifier]\nenvironment_mode = "separate"')
    assert "AttemptError" in outcome(tmp_path, network="packages.invalid")


def test_task_without_a_limit_gets_more_than_the_default(image: str, tmp_path: Path) -> None:
    write_task(tmp_path, f"FROM {image}", "true", ALLOCATE.format(1100))
    assert outcome(tmp_path) == "reward 1"


def test_limits_of_a_task_spare_its_build(image: str, tmp_path: Path) -> None:
    dockerfile = f"FROM {image}\nRUN {ALLOCATE.format(200)} && yes | head -c 20M > /data"
    write_task(
        tmp_path, dockerfile, "true", f"[ $(nproc) = 1 ] && ! {ALLOCATE.format(200)}", "[environment]\nmemory_mb = 128\nstorage_mb = 10"
    )
    assert outcome(tmp_path) == "reward 1"


def test_healthcheck_of_the_image_is_awaited(image: str, tmp_path: Path) -> None:
    # The check itself counts its calls, so no time decides.
    check = "HEALTHCHECK --interval=100ms --retries=3 CMD echo >> /checks; [ $(wc -l < /checks) = 3 ]"
    write_task(tmp_path, f"FROM {image}\n{check}", "cp /checks /seen", "[ $(wc -l < /seen) = 3 ]")
    assert outcome(tmp_path) == "reward 1"


@pytest.mark.parametrize(
    ("settings", "compose", "expected"),
    [
        ("", "services: {db: {image: x, privileged: true}}", "does not support privileged"),
        ("", "services: {db: {image: x, volumes: ['$HOST_VERIFIER_LOGS_PATH:/logs']}}", "does not support these volumes"),
        ("[environment]\ngpus = 1", None, "GPU"),
        ('[environment]\nnetwork_mode = "allowlist"\nallowed_hosts = ["192.0.2.1"]', None, "IPv4 addresses"),
    ],
)
def test_task_that_cannot_run_fails_alone(image: str, tmp_path: Path, settings: str, compose: str | None, expected: str) -> None:
    write_task(tmp_path, f"FROM {image}", "true", "true", settings, compose)
    assert expected in outcome(tmp_path)
    assert "Failed to download logs" not in next(tmp_path.glob("trials/*/trial.log")).read_text()


def test_compose_file_can_set_only_main(image: str, tmp_path: Path) -> None:
    compose = "services: {main: {environment: [WORD=hello], volumes: ['$HOST_VERIFIER_LOGS_PATH:$ENV_VERIFIER_LOGS_PATH']}}"
    write_task(tmp_path, f"FROM {image}", "echo $WORD > /answer", "grep hello /answer", compose=compose)
    assert outcome(tmp_path) == "reward 1"


class TestSmallNode:
    """A node with room for three sessions or environments, 24 MiB of files, and 256 MiB of memory in each session."""

    @pytest.fixture(scope="class")
    @staticmethod
    def url() -> Iterator[str]:
        port, peer_port = os.environ["PORTS"].split()[6:8]
        with sandboxed_node("docker", port, peer_port, "--sessions-per-owner=3 --files-per-owner-mb=24 --max-session-memory-mb=256") as url:
            yield url

    @pytest.fixture
    def client(self, url: str, monkeypatch: pytest.MonkeyPatch) -> Client:
        monkeypatch.setenv("QUORUN_URL", url)
        monkeypatch.delenv("QUORUN_TOKEN")
        return Client(timeout_s=120)

    @pytest.mark.parametrize(("settings", "expected"), [("", "AttemptError: .*memory"), ("[environment]\nmemory_mb = 128", "reward 0")])
    def test_only_the_tasks_own_memory_limit_counts(self, image: str, tmp_path: Path, settings: str, expected: str) -> None:
        write_task(tmp_path, f"FROM {image}", "true", ALLOCATE.format(300), settings)
        assert re.search(expected, outcome(tmp_path))

    def test_groups_take_turns(self, client: Client, image: str, tmp_path: Path) -> None:
        write_task(tmp_path, f"FROM {image}", "true", "true", compose=f"services: {{other: {{image: '{image}', command: sleep 600}}}}")

        async def run() -> list[str]:
            return list(await asyncio.gather(*(run_trial(tmp_path) for _ in range(3))))

        assert asyncio.run(run()) == ["reward 1"] * 3
        assert client.sessions() == []

    def test_group_that_never_fits_leaves_nothing(self, client: Client, image: str, tmp_path: Path) -> None:
        others = {name: {"image": image, "command": "sleep 600"} for name in "abc"}
        write_task(tmp_path, f"FROM {image}", "true", "true", compose=json.dumps({"services": others}))
        assert "--sessions-per-owner" in outcome(tmp_path)
        assert client.sessions() == []

    @pytest.mark.parametrize(("size", "kept"), [(1, ["foreign", USED]), (4 << 20, [USED])], ids=["number", "files"])
    def test_unused_environments_make_room(self, client: Client, image: str, tmp_path: Path, size: int, kept: list[str]) -> None:
        for environment in client.environments():
            client.delete_environment(environment.name)
        for name in kept:
            client.build_environment(name, steps=[{"run": f"head -c {2 * size} /dev/urandom > data"}])

        with client.session(environment=USED):
            for name in "ab":
                folder = tmp_path / name
                write_task(folder, f"FROM {image}\nCOPY seed /\nRUN head -c {size} /dev/urandom > /data", "true", "test -s /data")
                (folder / "environment/seed").write_bytes(os.urandom(size))
                assert outcome(folder) == "reward 1"
        names = [environment.name for environment in client.environments()]
        assert set(kept) < set(names) and len(names) == len(kept) + 1

    def test_build_leaves_room_for_sessions(self, client: Client, image: str, tmp_path: Path) -> None:
        """Both builds fit, but leave less room than the attempt needs."""
        client.build_environment(USED, steps=[{"run": "head -c 2M /dev/urandom > other"}])
        files = client.request("GET", "/v1/files?limit=1")
        size = files["quota_bytes"] - files["used_bytes"] - (1 << 20)
        write_task(tmp_path, f"FROM {image}\nRUN head -c {size} /dev/urandom > /data", "head -c 2M /dev/urandom > /more", "test -s /more")
        assert outcome(tmp_path) == "reward 1"
