import json
import os

import pytest
import yaml
from minisweagent import package_dir
from minisweagent.agents.default import DefaultAgent
from minisweagent.environments import get_environment
from minisweagent.models.test_models import DeterministicModel, make_output
from servers import Cluster

from quorun import JobError, QuorunError, RequestError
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


def test_lost_files_are_no_submission(image: str) -> None:
    environment = QuorunEnvironment(image=image)
    environment.execute({"command": "mkdir -p $(printf '%0200d/' {1..30})"})
    with environment.session as original:
        environment.session = original.fork()
    with environment.session, pytest.raises(JobError, match="restored without"):
        environment.execute({"command": SUBMIT})


def test_time_lost_to_a_failover_is_no_empty_submission(cluster: Cluster) -> None:
    environment = QuorunEnvironment()
    agent = DefaultAgent(DeterministicModel(outputs=[]), environment, system_template="", instance_template="", wall_time_limit_seconds=1)
    agent._start_time = 0
    assert agent.run()["exit_status"] == "TimeExceeded"

    environment.session.command("sleep 777", background=True, repeat=True)
    cluster.repeat_run(environment.session.id)
    with pytest.raises(JobError, match="time is up"):
        agent.run()
    environment.cleanup()


def test_model_learns_of_limits() -> None:
    environment = QuorunEnvironment(limits={"output_kb": 1})
    stopped = environment.execute({"command": "sleep 60"}, timeout=0.2)
    assert stopped["returncode"] == -1 and "200 ms" in stopped["exception_info"]
    assert "was cut" in environment.execute({"command": f"mkdir sub; {SUBMIT}; seq 1000"})["exception_info"]
    assert environment.execute({"command": "pwd"}, "sub")["output"].endswith("/sub\n")


def test_long_output_keeps_its_end() -> None:
    result = QuorunEnvironment(limits={"output_kb": 1}).execute({"command": "seq 100000; echo passed"})
    assert result["returncode"] == 0 and result["output"].endswith("100000\npassed\n")


def test_interpreter_reads_its_startup_file_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORWARDED", "it's")
    environment = QuorunEnvironment(interpreter=["bash", "-c"], env={"BASH_ENV": "./startup"}, forward_env=["FORWARDED", "UNSET"])
    environment.session.write("startup", "echo read")
    assert environment.execute({"command": 'echo "$FORWARDED" ${UNSET-none} >&2'})["output"] == "read\nit's none\n"


def test_swe_bench_without_an_image_names_the_runner() -> None:
    config = yaml.safe_load((package_dir / "config/benchmarks/swebench.yaml").read_text())
    del config["environment"]["env"]["BASH_ENV"]  # without Docker, that is a file of the host
    environment = get_environment(config["environment"] | {"environment_class": "quorun.minisweagent.QuorunEnvironment"})
    with pytest.raises(QuorunError, match="quorun-mini-extra swebench"):
        environment.execute({"command": "ls"})
