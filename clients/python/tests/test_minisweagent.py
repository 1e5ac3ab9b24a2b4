import json
import os

import pytest
import yaml
from minisweagent import package_dir
from minisweagent.agents.default import DefaultAgent
from minisweagent.environments import get_environment
from minisweagent.models.test_models import DeterministicModel, make_output

from quorun import RequestError
from quorun.minisweagent import QuorunEnvironment

SUBMIT = "echo COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT"


def test_real_agent_solves_a_task() -> None:
    config = yaml.safe_load((package_dir / "config/default.yaml").read_text())
    environment = get_environment(config["environment"] | {"environment_class": "quorun.minisweagent.QuorunEnvironment"})
    assert isinstance(environment, QuorunEnvironment)
    environment.session.write("answer", "41\n")
    commands = ["echo a; echo b >&2; echo $PAGER; exit 7", f"{SUBMIT}; false", "sed -i s/1/2/ answer", f"{SUBMIT}; cat answer"]
    model = DeterministicModel(outputs=[make_output("", [{"command": command}], cost=0) for command in commands])
    agent = DefaultAgent(model, environment, **config["agent"])
    assert agent.run("Correct the answer") == {"exit_status": "Submitted", "submission": "42\n"}
    assert "a\nb\ncat\n" in agent.messages[3]["content"] and "<returncode>7<" in agent.messages[3]["content"]
    assert os.environ["QUORUN_TOKEN"] not in json.dumps(agent.serialize())
    environment.cleanup()
    environment.cleanup()
    with pytest.raises(RequestError, match="404"):
        environment.execute({"command": "true"})


def test_model_learns_of_limits() -> None:
    environment = QuorunEnvironment(limits={"output_kb": 1})
    stopped = environment.execute({"command": "sleep 60"}, timeout=0.2)
    assert stopped["returncode"] == -1 and "200 ms" in stopped["exception_info"]
    assert "was cut" in environment.execute({"command": f"mkdir sub; {SUBMIT}; seq 1000"})["exception_info"]
    assert environment.execute({"command": "pwd"}, "sub")["output"].endswith("/sub\n")
