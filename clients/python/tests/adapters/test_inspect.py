"""Inspect's checks of a sandbox provider, and evaluations with a scripted model."""

import asyncio
import json
import math
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import inspect_ai
import pytest
from inspect_ai.dataset import Sample
from inspect_ai.model import ModelOutput, ModelUsage, get_model
from inspect_ai.scorer import match
from inspect_ai.solver import generate, solver, use_tools
from inspect_ai.tool import bash, text_editor
from inspect_ai.util import ComposeConfig
from inspect_ai.util import sandbox as sandbox_of
from inspect_ai.util._sandbox import self_check
from servers import Cluster

from quorun import Client, JobError, QuorunError
from quorun._tasks.group import Group
from quorun.inspect_ai import QuorunSandboxEnvironment as Provider


def start(**service: object) -> Any:
    return asyncio.run(Provider.sample_init("test", ComposeConfig(services={"default": service}), {}))["default"]


@pytest.fixture(scope="class")
def sandbox(nodes: Cluster) -> Iterator[Provider]:
    """A sandbox whose user is not root, for whom three checks of permissions cannot pass."""
    nodes.start_missing()
    yield start(image=Client().request("GET", "/v1/languages/python")["image"], user="nobody", working_dir="/tmp", command="true")
    asyncio.run(Provider.task_cleanup("test", None, cleanup=True))


class TestSandbox:
    @pytest.mark.parametrize("check", self_check.__all__)
    def test_self_check(self, sandbox: Provider, check: str) -> None:
        asyncio.run(getattr(self_check, check)(sandbox))

    def test_long_output_keeps_its_end(self, sandbox: Provider) -> None:
        result = asyncio.run(sandbox.exec(["seq", "9000000"]))
        assert result.success and result.stdout.endswith("\n9000000\n") and "bytes left out" in result.stdout

    def test_services_are_polled_as_in_docker(self, sandbox: Provider) -> None:
        assert sandbox.default_polling_interval() == 0.2

    def test_user_cannot_become_root(self, sandbox: Provider) -> None:
        assert not asyncio.run(sandbox.exec(["sudo", "-n", "true"])).success

    def test_only_the_program_comes_from_its_path(self, sandbox: Provider) -> None:
        asyncio.run(sandbox.exec(["sh", "-c", "mkdir own; ln -s /bin/false own/bash; ln -s /usr/bin/printenv own/show"]))
        assert asyncio.run(sandbox.exec(["show", "PATH"], env={"PATH": "/tmp/own"}, user="root")).stdout == "/tmp/own\n"


def evaluate(config: Path | None, logs: Path, *calls: tuple[str, dict[str, str]]) -> list[str]:
    """Lets the model make these calls of tools, and returns what it gets."""
    outputs = [*(ModelOutput.for_tool_call("mockllm/model", *call) for call in calls), ModelOutput.from_content("mockllm/model", "done")]
    for output in outputs:
        output.usage = ModelUsage()  # counting would download a tokenizer
    task = inspect_ai.Task(
        dataset=[Sample("Correct the answer", files={"answer": "it is 41"}, metadata={"word": "hello"})],
        solver=[use_tools(bash(), text_editor()), generate()],
        sandbox=("docker", str(config)) if config else "docker",
    )
    model = get_model("mockllm/model", custom_outputs=outputs, memoize=False)
    before = {session.id for session in Client().sessions()}
    [log] = inspect_ai.eval(task, model=model, sandbox="quorun", log_dir=str(logs), display="none")
    assert log.status == "success", log.error.traceback
    assert {session.id for session in Client().sessions()} == before
    return [message.text for message in log.samples[0].messages if message.role == "tool"]


def test_compose_file_starts_its_server(image: str, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text(f"FROM {image} AS app\nARG FOLDER\nWORKDIR $FOLDER\nFROM app\nRUN false")
    (tmp_path / "compose.yaml").write_text("""
        services:
          default:
            build: {context: ., target: app, args: [FOLDER=/app]}
            command: sh -c 'sleep 2; python3 -m http.server -b 127.0.0.1 8000'
            healthcheck: {test: "curl -fs 127.0.0.1:8000", start_period: 2m, start_interval: 500ms}
            environment: ["WORD=${SAMPLE_METADATA_WORD}"]
            network_mode: none
    """)
    fetch = ("bash", {"command": "echo $WORD; curl -s 127.0.0.1:8000/answer"})
    edit = ("text_editor", {"command": "str_replace", "path": "/app/answer", "old_str": "41", "new_str": "42"})
    before, _, after = evaluate(tmp_path / "compose.yaml", tmp_path / "logs", fetch, edit, fetch)
    assert (before, after) == ("hello\nit is 41", "hello\nit is 42")


def test_files_of_a_sample_are_in_the_workdir(image: str, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text(f"FROM {image}\nWORKDIR /app")
    call = ("bash", {"command": "whoami; realpath -e answer"})
    assert evaluate(tmp_path / "Dockerfile", tmp_path / "logs", call) == ["root\n/app/answer\n"]
    assert evaluate(None, tmp_path / "logs", call) == ["root\n/answer\n"]


def test_failed_healthcheck_is_an_error(image: str) -> None:
    with pytest.raises(QuorunError, match="healthcheck has failed: exit code 3: down"):
        start(image=image, command="true", healthcheck={"test": "echo down; exit 3", "interval": "1ms"})


def test_file_is_not_read_behind_a_repeated_entrypoint(image: str) -> None:
    sandbox = start(image=image, command="sh -c 'echo broken > /conf; sleep 600'")
    asyncio.run(sandbox.session.rewind(1))
    with pytest.raises(JobError, match="entrypoint has run again"):
        asyncio.run(sandbox.read_file("/conf"))


def test_lost_time_is_an_error(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    start_group = Group.start

    async def fail_over(group: Group) -> None:
        """Has a run repeated before the sample's clock starts."""
        await start_group(group)
        task = group.services["default"].task
        await task.session.command("sleep 777", background=True, repeat=True)
        await asyncio.to_thread(cluster.repeat_run, task.session.id)
        await task.session.command(":")

    async def think(state: object, generate: object) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(Group, "start", fail_over)
    task = inspect_ai.Task(dataset=[Sample("Think", target="42")], solver=solver("think")(lambda: think)(), scorer=match(), time_limit=2)
    [log] = inspect_ai.eval(task, model="mockllm/model", sandbox="quorun", log_dir=str(tmp_path), display="none")
    assert "time is up" in log.samples[0].error.message
    assert log.status == "error"


def test_cleanup_command_leaves_other_sessions(client: Client, image: str) -> None:
    kept = start(image=image, command="sleep infinity").session
    with client.session() as other:
        subprocess.run(["inspect", "sandbox", "cleanup", "quorun"], check=True, timeout=300)
        assert {kept.id, other.id} & {session.id for session in client.sessions()} == {other.id}


def solve(folder: Path, services: dict[str, Any], *answers: Callable[[], Awaitable[str]]) -> Any:
    """Evaluates one sample for each function, whose target is 42, and returns the log."""

    async def answer(state: Any, generate: object) -> Any:
        state.output = ModelOutput.from_content("mockllm/model", await answers[state.sample_id - 1]())
        return state

    (folder / "compose.yaml").write_text(json.dumps({"services": services}))
    samples = [Sample("Answer", target="42") for _ in answers]
    config = ("quorun", str(folder / "compose.yaml"))
    task = inspect_ai.Task(dataset=samples, solver=solver("answer")(lambda: answer)(), scorer=match(), sandbox=config)
    [log] = inspect_ai.eval(task, model="mockllm/model", log_dir=str(folder / "logs"), display="none", fail_on_error=False)
    return log


def test_hindered_failure_has_no_score(image: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def answer(command: str, text: str) -> str:
        await sandbox_of().exec(command.split())
        return text

    monkeypatch.setenv("QUORUN_SESSION_NETWORK", "packages.invalid")
    answers = [("curl tools.invalid", "41"), ("curl tools.invalid", "42"), ("true", "41")]
    log = solve(tmp_path, {"default": {"image": image, "command": "sleep infinity"}}, *(partial(answer, *pair) for pair in answers))
    hindered, passed, wrong = log.samples
    assert "tools.invalid" in hindered.error.message and math.isnan(hindered.scores["match"].value)
    assert (passed.error, wrong.error) == (None, None)
    assert log.results.scores[0].metrics["accuracy"].value == 0.5


def test_editor_survives_a_restore(image: str, tmp_path: Path) -> None:
    async def answer() -> str:
        await text_editor()(command="create", path="/tmp/answer", file_text="41")
        session = sandbox_of().as_type(Provider).session
        await session.rewind((await session.command("true")).run)
        await text_editor()(command="str_replace", path="/tmp/answer", old_str="41", new_str="42")
        return str(await sandbox_of().read_file("/tmp/answer"))

    [sample] = solve(tmp_path, {"default": {"image": image, "command": "sleep infinity"}}, answer).samples
    assert (sample.error, sample.scores["match"].value) == (None, "C")


def test_every_service_is_a_sandbox(client: Client, image: str, tmp_path: Path) -> None:
    async def answer() -> str:
        await sandbox_of("web").write_file("/srv/answer", "42")
        return str((await sandbox_of().exec(["curl", "-s", "web:8000/answer"])).stdout)

    check = {"test": "curl -fs web:8000", "start_period": "2m", "start_interval": "200ms"}
    web = {"image": image, "working_dir": "/srv", "command": "python3 -m http.server", "healthcheck": check}
    before = {session.id for session in client.sessions()}
    [sample] = solve(tmp_path, {"web": web, "agent": {"image": image, "command": "sleep infinity", "x-default": True}}, answer).samples
    assert (sample.error, sample.scores["match"].value) == (None, "C")
    assert {session.id for session in client.sessions()} == before
