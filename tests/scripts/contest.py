#!/usr/bin/env python3
"""A contest with large test data: stores problems, submits solutions through all nodes, and compares the verdicts. With
--kill, the nodes' containers are killed in turn meanwhile, and started again.

    tests/scripts/contest.py --url http://127.0.0.1:8080 --url http://127.0.0.1:8081 --url http://127.0.0.1:8082 \\
        --problems 100 --mb 50 --submissions 1000 --kill main_node1_1 --kill main_node2_1 --kill main_node3_1

Prints the largest values that any node reported, in bytes.
"""

import argparse
import concurrent.futures
import hashlib
import itertools
import json
import random
import re
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from typing import Any

TESTS = 5
# Each solution has the verdict that it gets for every problem.
SOLUTIONS = {
    "accepted": ("python", "import sys\nprint(sum(map(int, sys.stdin.buffer.read().split())))"),
    "wrong_answer": ("python", "import sys\nprint(len(sys.stdin.buffer.read().split()))"),
    "runtime_error": ("python", "import sys\nsys.stdin.read(1)\nsys.exit(3)"),
    "compile_error": ("c", "int main(void) { return 0 }"),
}
METRICS = {"memory": "process_resident_memory_bytes", "jobs in the ledger": 'quorun_ledger_bytes{state="finished"}'}


class Cluster:
    """Sends each request to another node, until one answers."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self.next = itertools.count()

    def send(self, method: str, path: str, body: bytes | None = None, key: str = "") -> Any:
        last: Exception = TimeoutError(path)
        headers = {"Content-Type": "application/octet-stream" if "/files/" in path else "application/json"}
        if key:
            headers["Idempotency-Key"] = key
        deadline = time.monotonic() + 300
        while time.monotonic() < deadline:
            url = self.urls[next(self.next) % len(self.urls)]
            request = urllib.request.Request(url + path, body, headers, method=method)
            try:
                with urllib.request.urlopen(request, timeout=120) as answer:
                    return json.load(answer)
            except urllib.error.HTTPError as error:
                if error.code < 500 and error.code != 429:
                    raise SystemExit(f"{method} {path}: {error.code} {error.read().decode()}") from error
                last = error
            except OSError as error:
                last = error
            time.sleep(0.2)
        raise last


def store(cluster: Cluster, number: int, size: int) -> None:
    tests = []
    for test in range(TESTS):
        draw = random.Random(f"{number} {test}")
        numbers = [draw.randrange(10**8, 10**9) for _ in range(1024)]
        times = size // TESTS // 10 // len(numbers)
        hashes = {}
        for name, text in [("stdin", "".join(f"{n}\n" for n in numbers) * times), ("expected", str(sum(numbers) * times))]:
            content = text.encode()
            hashes[f"{name}_sha256"] = hashlib.sha256(content).hexdigest()
            cluster.send("PUT", f"/v1/files/{hashes[f'{name}_sha256']}", content)
        tests.append(hashes)
    limits = {"cpu_ms": 20_000, "wall_ms": 60_000}
    problem = {"title": f"Sum {number}", "tests": tests, "limits": limits, "stop_on_failure": True}
    cluster.send("PUT", f"/v1/problems/sum-{number}", json.dumps(problem).encode())


def judge(cluster: Cluster, number: int, problems: int) -> tuple[str, str]:
    expected = list(SOLUTIONS)[number % len(SOLUTIONS)]
    language, source = SOLUTIONS[expected]
    # A comment makes each submission a program of its own.
    comment = f"# {number}\n" if language == "python" else f"// {number}\n"
    job = {"problem": f"sum-{number % problems}", "language": language, "source": comment + source}
    accepted = cluster.send("POST", "/v1/jobs", json.dumps(job).encode(), key=f"contest-{number}")
    while True:
        done = cluster.send("GET", f"/v1/jobs/{accepted['id']}?wait=60")
        if done["state"] == "finished":
            return expected, done["verdict"]


def kill(containers: list[str], ended: threading.Event, how: str = "kill", pause_s: float = 10) -> None:
    """Ends the containers in turn, with `kill` or `stop`, and starts each again after five seconds."""
    for container in itertools.cycle(containers):
        if ended.wait(pause_s):
            return
        subprocess.run(["docker", how, container], check=True, capture_output=True)
        ended.wait(5)
        subprocess.run(["docker", "start", container], check=True, capture_output=True)


def measure(urls: list[str], most: Counter[str], ended: threading.Event) -> None:
    while not ended.wait(1):
        for url in urls:
            try:
                with urllib.request.urlopen(f"{url}/metrics", timeout=5) as answer:
                    text = answer.read().decode()
            except OSError:
                continue
            for name, metric in METRICS.items():
                if found := re.search(rf"^{re.escape(metric)} ([0-9.e+]+)$", text, re.MULTILINE):
                    most[name] = max(most[name], int(float(found[1])))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--url", action="append", required=True)
    parser.add_argument("--problems", type=int, default=100)
    parser.add_argument("--mb", type=int, default=50, help="test data of each problem")
    parser.add_argument("--submissions", type=int, default=1000)
    parser.add_argument("--kill", action="append", default=[], metavar="CONTAINER")
    options = parser.parse_args()
    cluster, ended, most = Cluster(options.url), threading.Event(), Counter[str]()
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        pool.submit(measure, options.url, most, ended)
        began = time.monotonic()
        for _ in pool.map(lambda n: store(cluster, n, options.mb << 20), range(options.problems), chunksize=1):
            pass
        stored = time.monotonic() - began
        print(f"{options.problems} problems of {options.mb} MiB stored in {stored:.0f} s; largest: {dict(most)}")
        most.clear()
        if options.kill:
            pool.submit(kill, options.kill, ended)
        judged = Counter(pool.map(lambda n: judge(cluster, n, options.problems), range(options.submissions)))
        ended.set()
    took = time.monotonic() - began - stored
    print(f"{options.submissions} submissions judged in {took:.0f} s; largest: {dict(most)}")
    wrong = {pair: count for pair, count in judged.items() if pair[0] != pair[1]}
    print(f"wrong verdicts (expected, got): {wrong or 'none'}")
    raise SystemExit(bool(wrong))


if __name__ == "__main__":
    main()
