"""Clients that run jobs and sessions, repeat failed requests with their keys, and check every answer."""

import itertools
import random
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from fleet_nodes import VOTERS, Nodes, until

RUN_EVERY_S = 5
# Prints how many runs the variables and the files have seen. `blob` is too large for the log, so it travels as a stored file.
CELL = """
import os, pathlib, zlib
runs, log, blob = globals().get("runs", 0) + 1, pathlib.Path("log"), pathlib.Path("blob")
assert runs == 1 or zlib.crc32(blob.read_bytes()) == checksum
if runs % 10 == 1:
    blob.write_bytes(os.urandom(200_000))
    checksum = zlib.crc32(blob.read_bytes())
with log.open("a") as file:
    file.write("x")
print(runs, len(log.read_text()))
"""


class Load:
    def __init__(self, nodes: Nodes, sessions: int) -> None:
        self.nodes = nodes
        self.ending = threading.Event()
        self.answers: dict[str, Any] = {}
        self.wrong: list[Any] = []
        self.times: dict[str, list[tuple[float, float]]] = defaultdict(list)
        """Start and end of the requests of each kind."""
        self.homes: dict[str, int] = {}
        """Node of the last run of each session."""
        self.pool = ThreadPoolExecutor(500)
        self.sessions = [self.post("/v1/sessions", {}, f"session-{number}")["id"] for number in range(sessions)]
        for session in self.sessions:
            self.run(session, 1)
        self.times.clear()

    def start(self, rate: float) -> None:
        self.clients = [self.pool.submit(self.jobs, rate), *(self.pool.submit(self.runs, session) for session in self.sessions)]

    def post(self, path: str, body: Any, key: str) -> Any:
        return until(key, lambda: self.nodes.ask(random.choice(VOTERS), path, body, {"Idempotency-Key": key}))

    def record(self, kind: str, began: float, job: Any, expected: str) -> None:
        self.times[kind].append((began, time.monotonic()))
        self.answers[job["id"]] = job
        if (job.get("verdict"), job.get("stdout")) != ("accepted", expected) or job.get("not_saved"):
            self.wrong.append((expected, job))

    def job(self, number: int, due: float) -> None:
        if number % 10:
            job = self.post("/v1/jobs?wait=100", {"language": "bash", "source": f"echo {number}"}, f"job-{number}")
        else:
            # Acknowledged before it runs, and long enough for faults to hit it.
            accepted = self.post("/v1/jobs", {"language": "bash", "source": f"sleep 3; echo {number}"}, f"job-{number}")
            job = until(accepted["id"], lambda: self.nodes.ask(random.choice(VOTERS), f"/v1/jobs/{accepted['id']}?wait=100"))
        self.record("job" if number % 10 else "job of 3 s", due, job, f"{number}\n")

    def jobs(self, rate: float) -> None:
        began, jobs = time.monotonic(), []
        for number in itertools.count():
            if self.ending.wait(began + number / rate - time.monotonic()):
                break
            jobs.append(self.pool.submit(self.job, number, began + number / rate))
        for job in jobs:
            job.result()

    def run(self, session: str, number: int) -> None:
        began = time.monotonic()
        run = self.post(f"/v1/sessions/{session}/runs?wait=100", {"code": CELL}, f"{session}-{number}")
        kind = "run with a restore" if run.get("restored") else "run with 200 KB" if number % 10 == 1 else "run"
        self.record(kind, began, run, f"{number} {number}\n")
        self.homes[session] = run["node"]

    def runs(self, session: str) -> None:
        for number in itertools.count(2):
            is_last = self.ending.wait(random.uniform(0, 2 * RUN_EVERY_S))
            self.run(session, number)
            if is_last:
                break

    def end(self) -> None:
        self.ending.set()
        for client in self.clients:
            client.result()
