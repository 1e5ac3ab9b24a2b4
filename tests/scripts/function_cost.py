#!/usr/bin/env python3
"""Measures a job with 100 calls of a Python function in turns with one that has a single call.

Usage: function_cost.py URL
"""

import json
import statistics
import sys
import time
import urllib.request


def measure(cases: int, shared: bool) -> float:
    """Returns the time of the whole request, in milliseconds."""
    tests = [{"arguments": [[n, 2, 3]], "returns": n + 5} for n in range(cases)]
    job = {"language": "python", "source": "def f(numbers): return sum(numbers)", "function": "f", "tests": tests, "share_process": shared}
    body, begin = json.dumps(job).encode(), time.perf_counter()
    with urllib.request.urlopen(f"{sys.argv[1]}/v1/jobs?wait=60", body, timeout=90) as answer:
        done = json.load(answer)
    assert done["verdict"] == "accepted", done
    return (time.perf_counter() - begin) * 1000


KINDS = {"1 case": (1, True), "100 cases in one process": (100, True), "100 cases, a process each": (100, False)}
rounds = [[measure(*kind) for kind in KINDS.values()] for _ in range(15)]
for name, times in zip(KINDS, zip(*rounds)):
    print(f"{name}: {statistics.median(times):.1f} ms")
