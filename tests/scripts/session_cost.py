#!/usr/bin/env python3
"""Measures runs of sessions through all nodes, in turns with a job that does nothing.

tests/scripts/session_cost.py http://127.0.0.1:8080 http://127.0.0.1:8081 http://127.0.0.1:8082
"""

import itertools
import json
import socket
import statistics
import sys
import time
from typing import Any
from urllib.parse import urlsplit

ROUNDS, EACH = 15, 30

# http.client would add half a millisecond: it sends a request in two packets, and parses headers as those of a mail.
sockets = [socket.create_connection((url.hostname, url.port or 80)) for url in map(urlsplit, sys.argv[1:])]
nodes = itertools.cycle([node.makefile("rwb") for node in sockets])


def post(path: str, body: object) -> Any:
    node, content = next(nodes), json.dumps(body)
    node.write(f"POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(content)}\r\n\r\n{content}".encode())
    node.flush()
    head = dict(line.partition(b":")[::2] for line in iter(lambda: node.readline().strip(), b""))
    answer = json.loads(node.read(int(head[b"content-length"])))
    if "id" not in answer or answer.get("verdict", "accepted") != "accepted":
        sys.exit(f"{path}: {answer}")
    return answer


def measure(path: str, body: object) -> float:
    """Returns the time from a request to its decoded answer, in milliseconds."""
    began = time.monotonic()
    post(path, body)
    return 1000 * (time.monotonic() - began)


live, locked, asleep = (f"/v1/sessions/{post('/v1/sessions', settings)['id']}/runs" for settings in ({}, {}, {"idle_s": 0}))
post(locked, {"code": "lock = __import__('threading').Lock()"})
post(asleep, {"code": "import os\nfor name in 'abc': open(name, 'wb').write(os.urandom(1 << 20))"})
kinds = {
    "job": ("/v1/jobs?wait=60", {"language": "python", "source": "x = 1"}),
    "run in a live session": (live, {"code": "x = 1"}),
    "run in a live session with a variable that cannot be saved": (locked, {"code": "x = 1"}),
    "run that wakes a session with 3 MiB of files": (asleep, {"code": "x = 1"}),
}
rounds = [{name: statistics.median(measure(*kind) for _ in range(EACH)) for name, kind in kinds.items()} for _ in range(ROUNDS)]
for name in kinds:
    times = [medians[name] for medians in rounds]
    ratio = statistics.median(medians[name] / medians["job"] for medians in rounds)
    print(f"{name}: median {statistics.median(times):.1f} ms, rounds from {min(times):.1f} to {max(times):.1f}; {ratio:.2f} of a job")
