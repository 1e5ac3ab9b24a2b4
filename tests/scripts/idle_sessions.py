#!/usr/bin/env python3
"""Leaves many sessions idle, prints what the nodes hold for them, and checks that a sample wakes with its variables and files.

tests/scripts/idle_sessions.py 3000 http://127.0.0.1:8080 http://127.0.0.1:8081 http://127.0.0.1:8082
"""

import concurrent.futures
import json
import sys
import threading
import time
from collections import Counter
from typing import Any

from contest import Cluster, measure

count, urls = int(sys.argv[1]), sys.argv[2:]
cluster = Cluster(urls)


def run(session: str, code: str) -> Any:
    return cluster.send("POST", f"/v1/sessions/{session}/runs?wait=100", json.dumps({"code": code}).encode())


def create(number: int) -> str:
    session: str = cluster.send("POST", "/v1/sessions", b'{"idle_s": 0}')["id"]
    run(session, f"number = {number}; open('file', 'w').write('{number}')")
    return session


def report(moment: str) -> None:
    """Prints what the nodes hold. Fails if an interpreter is among it."""
    most, ended = Counter[str](), threading.Event()
    threading.Timer(2, ended.set).start()
    measure(urls, most, ended)
    sandboxes = [node["sandboxes"] for node in cluster.send("GET", "/v1/cluster")["nodes"]]
    waiting, warm = (sum(counts.get(state, 0) for counts in sandboxes) for state in ("sessions", "warm"))
    print(f"{moment}: {waiting} interpreters, {warm} warm sandboxes; largest of a node, in bytes: {dict(most)}")
    if waiting:
        sys.exit("idle sessions hold interpreters")


report("before")
with concurrent.futures.ThreadPoolExecutor(8) as pool:
    sessions = list(pool.map(create, range(count)))
# The allocator returns free memory after ten seconds, and no event shows it.
time.sleep(20)
report(f"{count} idle sessions")
for number in range(0, count, 50):
    answer = run(sessions[number], "print(number, open('file').read())")
    if answer["stdout"] != f"{number} {number}\n" or answer["restored"]["state"] != "full":
        sys.exit(f"session {number}: {answer}")
