#!/usr/bin/env python3
"""Measures a node's CPU time for a job without end users, with one, and with many.

Each case has a node that executes nothing. Each node first gets one job for each of the many
end users. The nodes then take turns with single submissions, so that noise affects them alike.
"""

import argparse
import contextlib
import http.client
import json
import os
import random
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

BATCH = 500
ROUNDS = 20


class Node:
    """A cluster of one node, whose jobs are spread over `end_users` names."""

    def __init__(self, stack: contextlib.ExitStack, program: str, port: int, end_users: int) -> None:
        data = stack.enter_context(tempfile.TemporaryDirectory())
        command = [program, "serve", "--executor=noop", "--slots=256", f"--data={data}"]
        command += [f"--http=127.0.0.1:{port}", "--id=1", f"--peers=1=127.0.0.1:{port + 1}"]
        self.process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        stack.callback(self.process.kill)
        self.end_users = end_users
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
        for _ in range(300):
            with contextlib.suppress(OSError):
                self.send("/v1/jobs?wait=60", self.job(0))
                return
            self.connection.close()
            time.sleep(0.1)
        raise SystemExit(f"the node did not start: {' '.join(command)}")

    def job(self, number: int) -> dict[str, str]:
        job = {"language": "python", "source": "print(1)"}
        if self.end_users:
            job["end_user"] = f"user-{number % self.end_users:06}"
        return job

    def send(self, path: str, body: dict[str, Any]) -> None:
        self.connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        text = response.read()
        if response.status != http.HTTPStatus.OK:
            raise OSError(text)

    def cpu_s(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="an optimized quorun")
    parser.add_argument("--end-users", type=int, default=100_000)
    parser.add_argument("--jobs", type=int, default=4000, help="measured jobs of each case")
    parser.add_argument("--port", type=int, default=18650, help="first of six free ports")
    args = parser.parse_args()

    with contextlib.ExitStack() as stack:
        counts = [0, 1, args.end_users]
        nodes = [Node(stack, args.program, args.port + 2 * n, count) for n, count in enumerate(counts)]
        for first in range(0, args.end_users, BATCH):
            for node in nodes:
                jobs = [node.job(first + n) for n in range(BATCH)]
                node.send("/v1/jobs/batch?wait=60", {"jobs": jobs, "atomic": True})

        before = [node.cpu_s() for node in nodes]
        for node in nodes * ROUNDS:
            for _ in range(args.jobs // ROUNDS):
                node.send("/v1/jobs?wait=60", node.job(random.randrange(args.end_users)))
        used = [node.cpu_s() - start for node, start in zip(nodes, before, strict=True)]

    for count, cpu_s in zip(counts, used, strict=True):
        print(f"{count:7} end users: {cpu_s / args.jobs * 1e6:.0f} µs a job, {cpu_s / used[0]:.2f} times")


if __name__ == "__main__":
    main()
