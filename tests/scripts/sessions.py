#!/usr/bin/env python3
"""Uses many sessions at once through all nodes, while the nodes' containers are killed in turn and started again.

    tests/scripts/sessions.py --url http://127.0.0.1:8080 --url http://127.0.0.1:8081 --url http://127.0.0.1:8082 \\
        --sessions 100 --minutes 5 --kill main_node1_1 --kill main_node2_1 --kill main_node3_1

Each run counts in a variable and in a file. In every second session it takes a lock, which cannot be saved.
Fails if an answered run does not count once, or if an interpreter or a lock is lost in silence. Prints how long the
runs took, from request to answer.
"""

import argparse
import concurrent.futures
import json
import statistics
import threading
import time
from collections import Counter
from typing import Any

from contest import Cluster, kill

CODE = """
import sys
count = globals().get("count", 0) + 1
with open("log", "a") as log:
    log.write(f"{count}\\n")
had, sys.marked = hasattr(sys, "marked"), True
count, open("log").read() == "".join(f"{n}\\n" for n in range(1, count + 1)), had
"""


def use(cluster: Cluster, number: int, until: float, times: list[float]) -> Counter[str]:
    """Uses a session once in a second. Returns how many of its runs had which result."""
    session = cluster.send("POST", "/v1/sessions", b"{}")["id"]
    results = Counter[str]()
    runs, locks = 0, ["lock"] * (number % 2)
    code = "".join(f"{name} = __import__('threading').Lock()" for name in locks) + CODE
    while time.monotonic() < until:
        began = time.monotonic()
        runs += 1
        body = json.dumps({"code": code}).encode()
        answer: dict[str, Any] = {}
        # A node that stops answers with the state that the run has then.
        while answer.get("state") != "finished":
            answer = cluster.send("POST", f"/v1/sessions/{session}/runs?wait=100", body, key=f"{session} {runs}")
        times.append(time.monotonic() - began)
        restored, shown = answer["restored"], answer["results"]
        if not shown or not shown[0]["text/plain"].startswith(f"({runs}, True, "):
            print(f"session {number}, run {runs}: {answer}")
            results["wrong"] += 1
            break
        if shown[0]["text/plain"].endswith("True)"):
            results["continued"] += 1
        elif runs == 1 or (restored and restored["lost"] == locks):
            results["started" if runs == 1 else "restored"] += 1
        else:
            results["lost in silence"] += 1
        time.sleep(max(0.0, began + 1 - time.monotonic()))
    cluster.send("GET", f"/v1/sessions/{session}")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--url", action="append", required=True)
    parser.add_argument("--sessions", type=int, default=100)
    parser.add_argument("--minutes", type=float, default=5)
    parser.add_argument("--kill", action="append", default=[], metavar="CONTAINER")
    parser.add_argument("--rolling", action="store_true", help="stop the containers with SIGTERM instead")
    parser.add_argument("--pause", type=float, default=10, help="seconds from the start of a container to the end of the next")
    options = parser.parse_args()
    cluster, ended, times = Cluster(options.url), threading.Event(), list[float]()
    until = time.monotonic() + 60 * options.minutes
    with concurrent.futures.ThreadPoolExecutor(options.sessions + 1) as pool:
        if options.kill:
            pool.submit(kill, options.kill, ended, "stop" if options.rolling else "kill", options.pause)
        results = sum(pool.map(lambda n: use(cluster, n, until, times), range(options.sessions)), Counter[str]())
        ended.set()
    print(f"{options.sessions} sessions, {results.total()} runs: {dict(results)}")
    print(f"median {1000 * statistics.median(times):.0f} ms, p99 {1000 * statistics.quantiles(times, n=100)[98]:.0f} ms")
    raise SystemExit(results["wrong"] + results["lost in silence"] > 0)


if __name__ == "__main__":
    main()
