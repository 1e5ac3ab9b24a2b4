#!/usr/bin/env python3
"""Shows whether time and memory grow faster than the number of a stored problem's cases, or than its data.

Usage: large_problems.py URL...

Name every node of a cluster without tokens. Each row stores a problem, judges a C program that copies its input several times,
and removes the problem. Data counts inputs and expected outputs. The time per case or MB should not rise from row to row.

Memory is the largest growth of any node's resident size over its size before the table, sampled from /metrics while the problem is
stored and first judged. It excludes sandboxes. Use new nodes, because a process reuses memory that it has freed.
"""

import json
import os
import statistics
import sys
import time
import urllib.error
import urllib.request
import uuid
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack

URLS = [url.rstrip("/") for url in sys.argv[1:]]
MB = 1_000_000
CASE_COUNTS = [25, 100, 400, 1000]  # A problem can have 1000.
DATA_MB = [5, 15, 50]
DATA_CASES = 5
LINE_BYTES = 25
ROUNDS = 3
SAMPLE_SECONDS = 0.02
SOURCE = """#include <stdio.h>
int main(void) {
    static char block[65536];
    for (size_t size; (size = fread(block, 1, sizeof block, stdin)) > 0;) fwrite(block, 1, size, stdout);
    puts("end");
}
"""


def request(method: str, url: str, body: bytes | None = None) -> bytes:
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, method=method), timeout=150) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as error:
        sys.exit(f"{method} {url}: {error.read().decode()}")


def resident_mb(url: str) -> float:
    lines = request("GET", f"{url}/metrics").splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(b"process_resident_memory_bytes ")) / MB


def peak_growth_mb(work: Future[float], baseline: dict[str, float]) -> float:
    """Samples the nodes' memory until the work has ended."""
    peak = 0.0
    while True:
        done = wait([work], SAMPLE_SECONDS).done
        peak = max(peak, *(resident_mb(url) - before for url, before in baseline.items()))
        if done:
            return peak


def store_file(content: str, cleanup: ExitStack) -> str:
    digest: str = json.loads(request("POST", f"{URLS[0]}/v1/files", content.encode()))["sha256"]
    cleanup.callback(request, "DELETE", f"{URLS[0]}/v1/files/{digest}")
    return digest


def store_and_judge(problem: str, cases: int, lines: int, cleanup: ExitStack) -> float:
    """Stores a problem with random data, and returns the milliseconds of its first job."""
    tests = []
    for _ in range(cases):
        text = os.urandom(lines * (LINE_BYTES // 2)).hex("\n", LINE_BYTES // 2) + "\n"
        tests.append({"hidden": True, "stdin_sha256": store_file(text, cleanup), "expected_sha256": store_file(text + "end\n", cleanup)})
    url = f"{URLS[0]}/v1/problems/{problem}"
    request("PUT", url, json.dumps({"tests": tests}).encode())
    cleanup.callback(request, "DELETE", url)
    return judge({"problem": problem}, cases)


def judge(fields: dict[str, object], cases: int) -> float:
    """Returns the milliseconds of a job, which must pass all cases."""
    body = json.dumps({"language": "c", "source": SOURCE, **fields}).encode()
    began = time.perf_counter()
    job = json.loads(request("POST", f"{URLS[0]}/v1/jobs?wait=120", body))
    if job["verdict"] != "accepted" or job["tests_passed"] != cases:
        sys.exit(f"job {job['id']} got {job['verdict']} and passed {job['tests_passed']} of {cases} cases")
    return (time.perf_counter() - began) * 1000


def print_table(unit: str, shapes: dict[int, tuple[int, int]]) -> None:
    """Measures a problem for each size in `shapes`, which gives its number of cases and of lines per case."""
    print(f"| {unit}s | first job, ms | later jobs, ms | ms per {unit} | memory growth, MB | MB per {unit} |\n|{' --: |' * 6}")
    baseline = {url: resident_mb(url) for url in URLS}
    for size, (cases, lines) in shapes.items():
        problem = f"large-{uuid.uuid4().hex}"
        with ExitStack() as cleanup, ThreadPoolExecutor(1) as pool:
            first = pool.submit(store_and_judge, problem, cases, lines, cleanup)
            growth = peak_growth_mb(first, baseline)
            first_ms = first.result()
            # Sampling costs CPU time, so these jobs run without it.
            later_ms = statistics.median(judge({"problem": problem}, cases) for _ in range(ROUNDS))
        print(f"| {size} | {first_ms:.0f} | {later_ms:.0f} | {later_ms / size:.2f} | {growth:.1f} | {growth / size:.3f} |", flush=True)


def main() -> None:
    if not URLS or not all(url.startswith("http") for url in URLS):
        sys.exit(__doc__)
    # The cluster caches the program, so no row includes its compilation.
    judge({"tests": [{"expected": "end\n"}]}, 1)
    print_table("case", {count: (count, 2) for count in CASE_COUNTS})
    print()
    print_table("MB", {size: (DATA_CASES, size * MB // (2 * DATA_CASES * LINE_BYTES)) for size in DATA_MB})


if __name__ == "__main__":
    main()
