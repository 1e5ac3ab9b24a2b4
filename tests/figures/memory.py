"""The resident memory of nodes that are idle, and of nodes with a long queue."""

import time

from . import machine
from .cluster import NODES, accepted, running
from .context import Context
from .data import Results

BATCH = 500


def idle(context: Context) -> Results:
    seconds = context.size(10, trial=1)
    with running(context, "docker") as cluster:
        accepted(cluster.request("POST", "/v1/jobs?wait=60", {"language": "python", "source": "print(6 * 7)"}))
        machine.settle()

        before = {pid: machine.process_cpu_seconds(pid) for pid in cluster.pids}
        time.sleep(seconds)
        busiest = max(machine.process_cpu_seconds(pid) - before[pid] for pid in cluster.pids)
        return {"node_mib": max(map(machine.resident_mib, cluster.pids)), "core_percent": round(100 * busiest / seconds, 2)}


def queued(context: Context) -> Results:
    jobs = context.size(100_000, trial=2 * BATCH)
    with running(context, "noop", f"--max-queue={2 * jobs}") as cluster:
        # The leader is last, because it would hand over to a node that is not drained.
        leader = cluster.leader()
        for node in sorted(NODES, key=lambda node: node == leader):
            cluster.request("POST", f"/v1/cluster/nodes/{node}/drain", {"draining": True})

        for first in range(0, jobs, BATCH):
            batch = [{"language": "python", "source": f"print({number})"} for number in range(first, first + BATCH)]
            cluster.request("POST", "/v1/jobs/batch", {"jobs": batch, "atomic": True}, node=leader)

        def has_all(node: int) -> bool:
            return bool(cluster.request("GET", "/v1/cluster", node=node)["queue"]["jobs"] == jobs)

        cluster.wait_until(f"every node has {jobs} queued jobs", lambda: all(map(has_all, NODES)))
        return {"jobs": jobs, "node_mib": max(map(machine.resident_mib, cluster.pids))}
