"""mini-swe-agent's own runner and configuration for SWE-bench, with a scripted model."""

import json
import subprocess
from pathlib import Path

import pytest
from minisweagent.agents.default import DefaultAgent
from minisweagent.exceptions import LimitsExceeded, TimeExceeded
from minisweagent.models.test_models import DeterministicModel, make_output
from servers import Cluster

from quorun import AttemptError, Client, JobError, QuorunError
from quorun._mini_extra import InstanceEnvironment

# An instance's image has root's repository, and activates its tools in root's .bashrc.
PREPARE = "git init -q; echo 41 > answer; git add .; git -c user.name=a -c user.email=a@b commit -qm a; echo 'NEW=42' > /root/.bashrc"


def test_stock_configuration_gives_a_patch(client: Client, image: str, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    instances = [{"instance_id": name, "image_name": image, "problem_statement": "Correct the answer"} for name in "ab"]
    (tmp_path / "data/test.jsonl").write_text("\n".join(map(json.dumps, instances)))
    commands = ["seq 900000; echo $NEW $PWD >> answer", "echo COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT && git diff"]
    model = {"model_class": "deterministic", "outputs": [make_output("", [{"command": command}], cost=0) for command in commands]}
    (tmp_path / "scripted.yaml").write_text(json.dumps({"model": model, "run": {"env_startup_command": PREPARE}}))
    before = {session.id for session in client.sessions()}

    options = "--subset ./data --split test --workers 2 --model scripted -c swebench.yaml -c scripted.yaml"
    subprocess.run(["quorun-mini-extra", "swebench", *options.split()], cwd=tmp_path, check=True, timeout=300)
    predictions = json.loads((tmp_path / "preds.json").read_text())
    assert [predictions[name]["model_patch"].partition("@@\n")[2] for name in "ab"] == [" 41\n+42 /testbed\n"] * 2
    assert {session.id for session in client.sessions()} == before


def test_lost_time_is_an_error(cluster: Cluster, image: str) -> None:
    environment = InstanceEnvironment(image=image)
    agent = DefaultAgent(DeterministicModel(outputs=[]), environment, system_template="", instance_template="", wall_time_limit_seconds=1)
    agent._start_time = 0
    with pytest.raises(TimeExceeded):
        agent.query()

    environment.session.command("sleep 777", background=True, repeat=True)
    cluster.repeat_run(environment.session.id)
    with pytest.raises(JobError, match="time is up"):
        agent.query()


def test_token_without_root_is_refused(admin: Client, image: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUN_TOKEN", admin.create_token(name="plain", role="submit").token)
    with pytest.raises(QuorunError, match="may be root"):
        InstanceEnvironment(image=image)


@pytest.mark.parametrize(("settings", "end"), [({}, AttemptError), ({"network": ["packages.invalid"]}, LimitsExceeded)])
def test_refused_host_is_no_empty_submission(
    image: str, monkeypatch: pytest.MonkeyPatch, settings: dict[str, object], end: type[Exception]
) -> None:
    monkeypatch.setenv("QUORUN_SESSION_NETWORK", "packages.invalid")
    environment = InstanceEnvironment(image=image, **settings)
    assert "tools.invalid" in environment.execute({"command": "curl -s tools.invalid"})["exception_info"]
    assert bool(environment.serialize()["info"]["quorun_obstacles"]) == (end is AttemptError)

    agent = DefaultAgent(DeterministicModel(outputs=[]), environment, system_template="", instance_template="", step_limit=1)
    agent.n_calls = 1
    with pytest.raises(end):
        agent.query()
    environment.cleanup()
