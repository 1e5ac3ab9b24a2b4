"""Compares the latency of warm jobs in an environment with that in the standard image.

Usage: environment_jobs.py HOST:PORT [ROUNDS]

The cluster needs containers and no tokens. Both kinds of jobs take turns, so other load affects them alike.
"""

import http.client
import json
import statistics
import sys
import time
from typing import Any

NAME = "latency-benchmark"
STEP = "site=$(python3 -m site --user-site); mkdir -p $site; head -c 1M /dev/urandom > $site/data"
PROGRAMS = {"python": "print(1)", "bash": "echo 1", "c": "int main() {}", "javascript": "console.log(1)"}
WARM_UP = 20


def call(node: http.client.HTTPConnection, method: str, path: str, body: object = None) -> Any:
    node.request(method, path, None if body is None else json.dumps(body))
    response = node.getresponse()
    text = response.read().decode()
    if response.status >= 400:
        sys.exit(text)
    return json.loads(text or "null")


def latency_ms(node: http.client.HTTPConnection, request: dict[str, str]) -> float:
    began = time.perf_counter()
    job = call(node, "POST", "/v1/jobs?wait=60", request)
    if job["verdict"] != "accepted":
        sys.exit(json.dumps(job))
    return 1000 * (time.perf_counter() - began)


def main() -> None:
    node = http.client.HTTPConnection(sys.argv[1], timeout=300)
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 200
    call(node, "PUT", f"/v1/environments/{NAME}", {"steps": [{"run": STEP}]})

    for language, source in PROGRAMS.items():
        plain = {"language": language, "source": source}
        pairs = [(latency_ms(node, plain), latency_ms(node, {**plain, "environment": NAME})) for _ in range(WARM_UP + rounds)]
        standard, layered = (statistics.median(times) for times in zip(*pairs[WARM_UP:], strict=True))
        print(f"{language}: median {standard:.2f} ms, in an environment {layered:.2f} ms, ratio {layered / standard:.2f}")

    call(node, "DELETE", f"/v1/environments/{NAME}")


if __name__ == "__main__":
    main()
