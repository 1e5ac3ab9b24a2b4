"""Trials of Harbor, whose agent `oracle` runs a scripted solution."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from harbor.models.trial.config import TrialConfig
from harbor.trial.hooks import TrialEvent
from harbor.trial.trial import Trial
from servers import Cluster

SERVER = "exec python3 -m http.server -b 127.0.0.1 8000"
FETCH = "curl -fs 127.0.0.1:8000"
SERVE = f"({SERVER}) &> /dev/null & until {FETCH}; do sleep 0.1; done"


def find(pattern: str) -> str:
    """Returns a command that prints the files of the processes with such a command line."""
    return f"grep -lsax '{pattern}.' /proc/[0-9]*/cmdline"


ENTERED = f"until {find('sleep.infinity')}; do sleep 0.1; done"


def write_task(folder: Path, dockerfile: str, solution: str, test: str, settings: str = "") -> None:
    files = {
        "instruction.md": "Solve the task.",
        "task.toml": settings,
        "environment/Dockerfile": dockerfile,
        "solution/solve.sh": f"#!/bin/bash\n{solution}",
        "tests/test.sh": f"#!/bin/bash\n{test}\necho $(($? == 0)) > /logs/verifier/reward.txt",
    }
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)


async def new_trial(folder: Path) -> Any:
    environment = {"import_path": "quorun.harbor:QuorunEnvironment"}
    return await Trial.create(TrialConfig(task={"path": folder}, trials_dir=folder / "trials", environment=environment))


def outcome(folder: Path, failing: Cluster | None = None) -> str:
    """Returns the reward or the error of a trial. `failing` loses the session's node before the tests."""

    async def run() -> str:
        trial = await new_trial(folder)

        async def kill_node(_: object) -> None:
            if failing:
                failing.kill((await trial.agent_environment.session.info()).node)

        trial.add_hook(TrialEvent.VERIFICATION_START, kill_node)
        result = await trial.run()
        if result.exception_info:
            assert result.verifier_result is None
            return str(result.exception_info.exception_traceback)
        return f"reward {result.verifier_result.rewards['reward']:g}"

    return asyncio.run(run())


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
        assert result.exception_info.exception_type == ("JobError" if is_in_command else "AgentTimeoutError")
        assert result.verifier_result is None and "time is up" in str(trial.agent_environment._task.loss)

    asyncio.run(run())


def test_several_services_are_refused(image: str, tmp_path: Path) -> None:
    write_task(tmp_path, f"FROM {image}", "true", "true")
    (tmp_path / "environment/docker-compose.yaml").write_text("services: {db: {image: x}}")
    with pytest.raises(ValueError, match=r"several services \(main, db\)"):
        outcome(tmp_path)
