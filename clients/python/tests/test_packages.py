"""The examples of the manual with each way to install, and the suite of the TypeScript client."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from guides import CHECK_TYPESCRIPT
from schemas import declarations
from servers import Cluster

from quorun import Client

ROOT = Path(__file__).parents[3]


def examples(page: str, language: str, cluster: Cluster) -> str:
    text = (ROOT / page).read_text().partition("## Generated clients")[0]
    code = "".join(re.findall(f"```{language}\n(.*?)```", text, re.DOTALL))
    return re.sub(r"http://127.0.0.1:808(\d)", lambda match: cluster.urls[int(match[1])], code)


def run(folder: str, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PYTHONPATH": "python"} | variables
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def test_packages_from_git_run_the_first_examples(cluster: Cluster) -> None:
    code = examples("clients/python/README.md", "python", cluster)
    python = run("git", sys.executable, "-Werror", "-c", code)
    assert (python.stdout, python.stderr) == ("42\n\n", "")
    node = run("git", "node", "--input-type=module", "-e", examples("clients/typescript/README.md", "ts", cluster))
    assert (node.stdout, node.stderr) == ("42\n\n", "")


def test_python_examples_of_the_manual(cluster: Cluster) -> None:
    code = examples("docs/reference/clients.md", "python", cluster) + examples("docs/reference/rewards.md", "python", cluster)
    assert run("release", sys.executable, "-c", code).stdout == "1\n2\n3\n"


def test_training_guide_leaves_out_tests_that_check_nothing(cluster: Cluster) -> None:
    guide = "docs/guides/score-samples.md"
    problem = examples(guide, "json file=problems.jsonl", cluster)
    Path("release/problems.jsonl").write_text(problem + problem.replace("== 5", "!= 6"))
    done = run("release", sys.executable, "-c", examples(guide, "python file=prepare.py", cluster))
    assert done.stdout == "add is left out: an empty program passes\n"
    assert len(Path("release/train.jsonl").read_text().splitlines()) == 1


def test_typescript(cluster: Cluster, client: Client, gate: Path) -> None:
    shutil.copytree(ROOT / "clients/typescript/tests", "release", dirs_exist_ok=True)
    Path("release/api.ts").write_text(declarations(client.request("GET", "/openapi.json")))
    Path("git/manual.ts").write_text(examples("docs/reference/clients.md", "ts", cluster))
    run("release", *CHECK_TYPESCRIPT, "client.test.ts", "site.test.ts", "types.test.ts", "../git/manual.ts")
    assert run("git", "node", "manual.ts").stdout == "accepted hello\n\n1\n2\n3\n"
    run("release", "node", "site.test.ts", ADMIN_TOKEN=cluster.admin_token)
    pids = " ".join(str(process.pid) for process in cluster.processes.values())
    run("release", "node", "client.test.ts", PIDS=pids, GATE=str(gate))
