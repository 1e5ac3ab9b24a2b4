"""Tasks and trials of Harbor."""

import asyncio
from pathlib import Path
from typing import Any

from harbor.models.trial.config import TrialConfig
from harbor.trial.hooks import TrialEvent
from harbor.trial.trial import Trial
from servers import Cluster


def write_files(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def write_task(folder: Path, dockerfile: str, solution: str, test: str, settings: str = "", compose: str | None = None) -> None:
    files = {
        "instruction.md": "Solve the task.",
        "task.toml": settings,
        "environment/Dockerfile": dockerfile,
        "solution/solve.sh": f"#!/bin/bash\n{solution}",
        "tests/test.sh": f"#!/bin/bash\n{test}\necho $(($? == 0)) > /logs/verifier/reward.txt",
    }
    write_files(folder, files | ({"environment/docker-compose.yaml": compose} if compose else {}))


async def new_trial(folder: Path, network: str = "") -> Any:
    environment = {"import_path": "quorun.harbor:QuorunEnvironment", "kwargs": {"network": network}}
    return await Trial.create(TrialConfig(task={"path": folder}, trials_dir=folder / "trials", environment=environment))


async def run_trial(folder: Path, failing: Cluster | None = None, service: str = "main", network: str = "") -> str:
    """Returns the reward or the error of a trial. `failing` loses the node of a service before the tests."""
    trial = await new_trial(folder, network)

    async def kill_node(_: object) -> None:
        if failing:
            failing.kill((await trial.agent_environment._service(service).task.session.info()).node)

    trial.add_hook(TrialEvent.VERIFICATION_START, kill_node)
    result = await trial.run()
    if result.exception_info:
        assert result.verifier_result is None
        return str(result.exception_info.exception_traceback)
    return f"reward {result.verifier_result.rewards['reward']:g}"


def outcome(folder: Path, failing: Cluster | None = None, service: str = "main", network: str = "") -> str:
    return asyncio.run(run_trial(folder, failing, service, network))
