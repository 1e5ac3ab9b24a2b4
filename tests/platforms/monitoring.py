#!/usr/bin/env python3
"""Checks the values of the dashboards' queries in Prometheus, and the traces that reach the OpenTelemetry collector Rotel.

    sudo tests/platforms/monitoring.py target/release/quorun prometheus rotel-agent

`rotel-agent` is part of the Python package `rotel`. The cluster has three voters and two worker nodes. Grafana is not run.
"""

import re
import runpy
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from fleet_network import Network, address, isolate
from fleet_nodes import DEADLINE_S, VOTERS, Nodes, until

SHIPPED = runpy.run_path(str(Path(__file__).resolve().parents[2] / "deploy/monitoring/check.py"))
COLLECTOR = f"{address(0)}:4318"
CALLER = "0c" * 8
PARENTS = {
    "POST /v1/jobs": "caller",
    "commit submission": "POST /v1/jobs",
    "wait": "POST /v1/jobs",
    "attempt": "POST /v1/jobs",
    "execute": "attempt",
    "commit result": "attempt",
}


def check_traces(nodes: Nodes, rotel: str) -> None:
    log = nodes.directory / "collector.log"

    def start() -> subprocess.Popen[bytes]:
        options = ["--exporter=blackhole", "--debug-log=traces", "--debug-log-verbosity=detailed", f"--otlp-http-endpoint={COLLECTOR}"]
        with log.open("a") as output:
            return subprocess.Popen([rotel, "start", *options], stdout=output, stderr=output)

    def submit(trace: str) -> None:
        nodes.ask(1, "/v1/jobs?wait=60", {"language": "bash", "source": "echo private"}, {"traceparent": f"00-{trace}-{CALLER}-01"})

    def parents(trace: str) -> dict[str, str]:
        pattern = re.compile(rf"Trace ID +: {trace}\s+Parent ID +: (\w*)\s+ID +: (\w+)\s+Name +: (.*)\n")
        until("all spans of a job", lambda: len(pattern.findall(log.read_text())) >= len(PARENTS))
        spans = pattern.findall(log.read_text())
        names = {CALLER: "caller"} | {span: name for _, span, name in spans}
        return {name: names.get(parent, parent) for parent, _, name in spans}

    collector = start()
    submit("a1" * 16)
    nodes.check(parents("a1" * 16) == PARENTS, "the spans of a voter and a worker node form one tree below the caller's")
    collector.terminate()
    collector.wait(DEADLINE_S)
    refused = resets()
    submit("b2" * 16)
    until("the nodes have found the collector away", lambda: resets() >= refused + 4)
    start()
    nodes.check(parents("b2" * 16) == PARENTS, "spans from a time without the collector arrive after its restart")
    nodes.check("quorun.verdict" in log.read_text() and "private" not in log.read_text(), "spans have attributes, but no program or output")


def resets() -> int:
    """Returns the number of connections that this host has refused or reset."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("OutRsts")])


def check_panels(nodes: Nodes, prometheus: Any) -> None:
    def shows(dashboard: str, title: str, what: str, holds: Callable[[list[float]], bool]) -> None:
        queries = [query for name, query in SHIPPED["panels"]() if name == f"grafana-{dashboard}.json: {title}"]
        what = f"{dashboard}: {title!r} shows {what}"
        until(what, lambda: holds([float(row["value"][1]) for query in queries for row in prometheus.get("query", query=query)["result"]]))
        print("ok  ", what)

    prometheus.wait(len(nodes.hosts))
    mistakes = list(SHIPPED["mistakes"](prometheus))
    nodes.check(not mistakes, f"{len(list(SHIPPED['panels']()))} queries and {len(prometheus.rules())} rules have data {mistakes or ''}")
    shows("cluster", "Leader", "the leader", lambda values: values == [nodes.leader()])

    sessions = [nodes.ask(1, "/v1/sessions", {})["id"] for _ in range(2)]
    nodes.ask(1, f"/v1/sessions/{sessions[0]}/runs?wait=0", {"command": "sleep 50"})
    nodes.ask(1, f"/v1/sessions/{sessions[1]}/runs", {"command": "true"})
    shows("cluster", "Runs of sessions per second", "the run", lambda values: min(values) == 0 < max(values))
    shows("cluster", "Sessions", "two live sessions and one run", lambda values: values == [2, 1])
    shows("nodes", "Live sessions", "both", lambda values: sum(values) == 2)

    job = nodes.ask(1, "/v1/jobs", {"language": "bash", "source": "sleep 10", "limits": {"wall_ms": 60_000}})
    shows("cluster", "Oldest attempt", "a job that does not end", lambda values: values[0] >= 3)
    shows("nodes", "Oldest attempt", "its node alone", lambda values: sum(value > 0 for value in values) == 1)
    nodes.ask(1, f"/v1/jobs/{job['id']}?wait=60")
    shows("cluster", "Oldest attempt", "0 after its end", lambda values: values == [0])
    shows("cluster", "Sessions", "that the longer run still goes on", lambda values: values == [2, 1])

    for host in VOTERS:
        nodes.stop(host)
    own = nodes.metrics(nodes.executors[0])
    nodes.check("quorun_node_id" in own and "quorun_slots" not in own, "a worker node without members has its own metrics")
    for host in nodes.executors:
        nodes.stop(host)
    shows("cluster", "Nodes that do not answer", "all", lambda values: values == [1] * len(nodes.hosts))
    for title in ("Leader", "Nodes that answer"):
        shows("cluster", title, "0 without nodes", lambda values: values == [0])


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    isolate()
    program, prometheus, rotel = sys.argv[1:]
    for tool in (prometheus, rotel):
        print(subprocess.check_output([tool, "--version"], stderr=subprocess.STDOUT, text=True).splitlines()[0])
    nodes = Nodes([program], Network(len(VOTERS) + 2), f"--otlp-url=http://{COLLECTOR}", "--election-ms=1000", "--node-timeout-ms=5000")
    check_traces(nodes, rotel)
    check_panels(nodes, SHIPPED["Prometheus"](prometheus, nodes.directory, [f"{address(host)}:8080" for host in nodes.hosts]))
    nodes.finish()


if __name__ == "__main__":
    main()
