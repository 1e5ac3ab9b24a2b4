#!/usr/bin/env python3
"""Has Prometheus scrape real nodes, and checks that rules and dashboards find what they name.

Usage: check.py PROMETHEUS HOST:PORT...
PROMETHEUS is the program; the nodes must have run a job.
"""

import json
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
# A metric, and which of its series are meant.
SELECTOR = re.compile(r"\b((?:quorun|process)_\w+)(\{[^}]*\})?")
# Responses with this status are rare, and have no series before the first one.
RARE = re.compile(r'(, *)?status="500"')
# Only nodes with TLS have this metric.
OF_TLS = "quorun_certificate_expiry_timestamp_seconds"
PATIENCE_S = 60


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def configuration(directory: Path, nodes: list[str]) -> Path:
    """Writes the shipped configuration with other addresses and shorter intervals."""
    token = directory / "token"
    token.write_text("unused")
    text = (HERE / "prometheus.yaml").read_text()
    for old, new in {
        "interval: 15s": "interval: 1s",
        "quorun.rules.yaml": str(HERE / "quorun.rules.yaml"),
        "/etc/prometheus/quorun-token": str(token),
        "host1:8080, host2:8080, host3:8080": ", ".join(nodes),
    }.items():
        if old not in text:
            sys.exit(f"prometheus.yaml has no {old}")
        text = text.replace(old, new)
    path = directory / "prometheus.yaml"
    path.write_text(text)
    return path


class Prometheus:
    def __init__(self, program: str, directory: Path, nodes: list[str]) -> None:
        port = free_port()
        self.base = f"http://127.0.0.1:{port}/api/v1"
        self.log = directory / "log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [
                    program,
                    f"--config.file={configuration(directory, nodes)}",
                    f"--storage.tsdb.path={directory / 'data'}",
                    f"--web.listen-address=127.0.0.1:{port}",
                ],
                stdout=log,
                stderr=log,
            )

    def get(self, path: str, **parameters: str) -> Any:
        url = f"{self.base}/{path}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(url, timeout=10) as answer:
            return json.load(answer)["data"]

    def finds(self, expression: str) -> bool:
        return bool(self.get("query", query=expression)["result"])

    def rules(self) -> list[Any]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def wait(self, nodes: int) -> None:
        """Waits until each node was scraped often enough for rates, and the rules were evaluated."""
        end = time.monotonic() + PATIENCE_S
        while True:
            try:
                scraped = self.finds(f"count(count_over_time(quorun_node_id[1m]) >= 5) == {nodes}")
                if scraped and all(rule["health"] != "unknown" for rule in self.rules()):
                    return
            except OSError:
                pass
            if self.process.poll() is not None or time.monotonic() > end:
                sys.exit(f"Prometheus has not scraped {nodes} nodes:\n{self.log.read_text()[-3000:]}")
            time.sleep(0.25)


def panels() -> Iterator[tuple[str, str]]:
    """Returns the title and each expression of all panels."""
    for path in HERE.glob("grafana-*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel["targets"]:
                expression = target["expr"].replace("$__rate_interval", "10s")
                yield f"{path.name}: {panel['title']}", expression.replace("$job", "quorun").replace("$instance", ".*")


def mistakes(prometheus: Prometheus) -> Iterator[str]:
    rules = prometheus.rules()
    if not rules:
        yield "there are no rules"
    for rule in rules:
        if rule["health"] != "ok":
            yield f"{rule['name']}: {rule['health']}: {rule.get('lastError')}"
        if rule.get("state") == "firing":
            yield f"{rule['name']} fires on a healthy cluster: {rule['alerts']}"
        for name, labels in set(SELECTOR.findall(rule["query"])):
            selector = name + RARE.sub("", labels)
            if name != OF_TLS and not prometheus.finds(selector):
                yield f"{rule['name']}: no node has {selector}"
    for title, expression in panels():
        if not prometheus.finds(expression):
            yield f"{title}: no data for {expression}"


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    program, nodes = sys.argv[1], sys.argv[2:]
    with tempfile.TemporaryDirectory() as directory:
        prometheus = Prometheus(program, Path(directory), nodes)
        try:
            prometheus.wait(len(nodes))
            found = list(mistakes(prometheus))
        finally:
            prometheus.process.terminate()
            prometheus.process.wait()
    if found:
        sys.exit("\n".join(found))
    print("Prometheus has data for all rules and panels")


if __name__ == "__main__":
    main()
