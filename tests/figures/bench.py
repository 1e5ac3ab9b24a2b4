"""The parts that `quorun bench` measures. It verifies every answer, and fails if one is wrong."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from .cluster import Cluster, Executor, running
from .context import SYSTEM_PATH, Context, stop
from .data import Failure, Results

# With this PATH, the references of `quorun bench` run on the host.
HOST_PATH = f"{Path(__file__).resolve().parent / 'host'}:{SYSTEM_PATH}"


def run(context: Context, command: str, *options: str, cluster: Cluster | None = None) -> str:
    """Runs `quorun bench`, and returns its output. The pages show `command`, but not the further `options`."""
    arguments = [str(context.binary), "bench", *command.split(), *options]
    if cluster:
        arguments.append(f"--url={cluster.urls}")
    environment = context.environment(HOST_PATH if cluster and cluster.executor == "native" else None)

    output = context.logs / "bench.txt"
    errors = context.logs / "bench.log"
    with open(output, "wb") as stdout, open(errors, "ab") as stderr:
        process = subprocess.Popen(
            arguments, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, env=environment, start_new_session=True
        )
    try:
        if process.wait() != 0:
            raise Failure(f"quorun bench {command} has exited with {process.returncode}:\n{errors.read_text()[-1000:]}")
    finally:
        stop(process, grace_s=5)
    return output.read_text()


def run_for_json(context: Context, command: str, *options: str, cluster: Cluster | None = None) -> Any:
    file = context.logs / "bench.json"
    run(context, command, f"--json={file}", *options, cluster=cluster)
    return json.loads(file.read_text())


def isolate_options(context: Context) -> list[str]:
    return [f"--isolate={context.isolate}"] if context.isolate else []


def parse_table(output: str) -> dict[str, list[float]]:
    """Returns the numbers in each row of a Markdown table, by the row's name."""
    _header, _rule, *rows = [line.strip("|").split("|") for line in output.splitlines() if line.startswith("|")]
    return {name.strip(): [float(cell) for cell in cells if cell.strip()] for name, *cells in rows}


def medians(metrics: dict[str, Any]) -> dict[str, float]:
    return {name: metric["median"] for name, metric in metrics.items() if name != "name"}


def busy(context: Context, executor: Executor) -> Results:
    command = context.size("busy --rounds 2", trial="busy --rounds 1 --only c/tiny,python/contest")
    results: Results = {"command": command}
    with running(context, executor) as cluster:
        if executor == "native":
            names = ["c", "python", "javascript", "java"]
            results["toolchains"] = {name: cluster.language(name)["installed_version"] for name in names}
        report = run_for_json(context, command, *(isolate_options(context) if executor == "docker" else []), cluster=cluster)

    turns = []
    for row in report["rows"].values():
        del row["submissions"]
        for system in row.values():
            turns += system.pop("rounds")
    disturbed = sum(not turn["settled"] for turn in turns)
    return results | {"rows": report["rows"], "mean": report["geometric_mean"], "disturbed": disturbed}


def short_jobs(context: Context, executor: Executor) -> Results:
    command = "baseline " + context.size("--rounds 5 --each 20 --slice 1s --clients 4", trial="--rounds 1 --each 2 --slice 1s --clients 2")
    if executor == "native":
        programs = {"hello": ["--skip-docker-run"]}
    else:
        programs = {"hello": ["--bare=image"], "numpy": ["--bare=image", "--skip-docker-run"]}

    measured = {}
    with running(context, executor) as cluster:
        for program, options in programs.items():
            report = run_for_json(context, command, f"--program={program}", *options, cluster=cluster)
            if any("NOT of the cluster's version" in note for note in report["notes"]):
                raise Failure(f"the reference has another interpreter: {report['notes']}")
            measured[program] = {system["name"]: medians(system) for system in report["systems"]}
    return {"command": command, "programs": measured}


def languages(context: Context) -> Results:
    command = context.size("languages --rounds 3 --seconds 1", trial="languages --rounds 1 --only bash,c")
    with running(context, "docker") as cluster:
        rows = parse_table(run(context, command, *isolate_options(context), cluster=cluster))

    mean = rows.pop("geometric mean")
    return {"command": command, "references": ["plain", "isolate"] if context.isolate else ["plain"], "rows": rows, "mean": mean}


def small_cases(context: Context) -> Results:
    command = context.size("practice --rounds 3", trial="practice --rounds 1 --only python")
    with running(context, "docker") as cluster:
        output = run(context, command, *isolate_options(context), cluster=cluster)

    rows = parse_table(output)
    mean = rows.pop("geometric mean")
    disturbed = sum(map(int, re.findall(r"stayed busy after (\d+)", output)))
    return {"command": command, "reference": "isolate" if context.isolate else "plain", "rows": rows, "mean": mean, "disturbed": disturbed}


def leader_failover(context: Context) -> Results:
    command = f"failover --kills {context.size(10, trial=2)} --pause 1s --executor noop --rate 20 --probe-pause 10ms"
    report = run_for_json(context, command)
    return {"command": command, "times_ms": [kill["gap_ms"] for kill in report["kills"]]}


def acceptance(context: Context) -> Results:
    size = context.size("--rounds 3 --clients 256 --duration 4s", trial="--rounds 1 --clients 8 --duration 1s")
    # With 86 connections to each of its nodes, etcd has one for each of 256 clients too.
    command = f"accept --local {size} --warmup 1s --etcd-connections 86"
    report = run_for_json(context, command, f"--etcd={context.etcd}")
    return {"command": f"{command} --etcd etcd", "etcd": report["etcd"]["version"], **medians(report["accept"])}


def completion(context: Context) -> Results:
    command = "noop " + context.size("--jobs 100000 --clients 256", trial="--jobs 300 --clients 8 --warmup 0s")
    report = run_for_json(context, command)
    return {
        "command": command,
        "jobs": report["verified"]["accepted"],
        "per_second": report["per_second"],
        "node_mib": max(node["now"] for node in report["memory_mib"]),
        "peak_mib": max(node["most"] for node in report["memory_mib"]),
    }
