#!/usr/bin/env python3
"""Submits each job twice through a load balancer in front of several clusters, and checks that it exists once.

tests/scripts/federation.py http://127.0.0.1:8000 --cluster http://127.0.0.1:8080 --cluster http://127.0.0.1:8090 --kill east_node1_1
"""

import argparse
import concurrent.futures
import json
import threading
import uuid

from contest import Cluster, kill


def listed(cluster: Cluster, label: str) -> list[str]:
    path, ids = f"/v1/jobs?label={label}&limit=500", list[str]()
    page = cluster.send("GET", path)
    while True:
        ids += [job["id"] for job in page["jobs"]]
        if not page["next_cursor"]:
            return ids
        page = cluster.send("GET", f"{path}&cursor={page['next_cursor']}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("balancer")
    parser.add_argument("--cluster", action="append", required=True, metavar="URL", help="a node of each cluster")
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--kill", action="append", default=[], metavar="CONTAINER")
    options = parser.parse_args()
    balancer, label, ended = Cluster([options.balancer]), str(uuid.uuid4()), threading.Event()

    def run(number: int) -> str:
        body = json.dumps({"language": "bash", "source": f"echo {number}", "labels": [label]}).encode()
        first, again = (balancer.send("POST", "/v1/jobs", body, key=f"{label} {number}")["id"] for _ in range(2))
        done = balancer.send("GET", f"/v1/jobs/{first}?wait=100")
        return str(first) if first == again and done["stdout"] == f"{number}\n" else f"wrong {number}"

    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        pool.submit(kill, options.kill, ended)
        try:
            ids = set(pool.map(run, range(options.jobs)))
        finally:
            ended.set()
    shares = [listed(Cluster([url]), label) for url in options.cluster]
    lost, twice = len(ids.difference(*shares)), sum(map(len, shares)) - options.jobs
    print(f"jobs by cluster: {list(map(len, shares))}; lost or wrong: {lost}; twice: {twice}")
    raise SystemExit(bool(lost or twice))


if __name__ == "__main__":
    main()
