#!/usr/bin/env python3
"""Measures runs of sessions through all nodes, in turns with a job that does nothing.

tests/scripts/session_cost.py http://127.0.0.1:8080 http://127.0.0.1:8081 http://127.0.0.1:8082
"""

import http.client
import itertools
import json
import statistics
import sys
import time
from typing import Any

nodes = itertools.cycle([http.client.HTTPConnection(url.removeprefix("http://")) for url in sys.argv[1:]])


def post(path: str, body: object) -> Any:
    node = next(nodes)
    node.request("POST", path, json.dumps(body).encode())
    answer = json.load(node.getresponse())
    if "id" not in answer or answer.get("verdict", "accepted") != "accepted":
        sys.exit(f"{path}: {answer}")
    return answer


live, asleep = (f"/v1/sessions/{post('/v1/sessions', settings)['id']}/runs" for settings in ({}, {"idle_s": 0}))
post(asleep, {"code": "import os\nfor name in 'abc': open(name, 'wb').write(os.urandom(1 << 20))"})
kinds = {
    "job": ("/v1/jobs?wait=60", {"language": "python", "source": "x = 1"}),
    "run in a live session": (live, {"code": "x = 1"}),
    "run that wakes a session with 3 MiB of files": (asleep, {"code": "x = 1"}),
}
times: dict[str, list[tuple[float, int]]] = {name: [] for name in kinds}
for _, name, _ in itertools.product(range(5), kinds, range(30)):
    began = time.monotonic()
    inside = post(*kinds[name])["wall_ms"]
    times[name].append((1000 * (time.monotonic() - began), inside))
for name, pairs in times.items():
    whole, inside = (statistics.median(column) for column in zip(*pairs, strict=True))
    print(f"{name}: median {whole:.1f} ms, of which {inside:.0f} in the sandbox")
