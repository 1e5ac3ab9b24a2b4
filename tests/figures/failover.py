"""The time from the death of a node until its jobs run elsewhere."""

import time
from typing import Any

from .cluster import NODES, Cluster, accepted, running
from .context import Context
from .data import Failure, Results

# The job reports its own start, on the clock that this process reads too. It runs long enough to be killed.
JOB = {"language": "bash", "source": "echo $EPOCHREALTIME; sleep 2", "limits": {"wall_ms": 20_000}}


def submit_jobs(cluster: Cluster) -> list[str]:
    """Submits more jobs than one node has slots, and returns their paths."""
    return [f"/v1/jobs/{cluster.request('POST', '/v1/jobs', JOB)['id']}" for _ in NODES]


def kill_follower(cluster: Cluster) -> float:
    """Kills a follower that runs jobs, and returns the milliseconds until the last of them has started again."""
    leader = cluster.leader()
    paths = submit_jobs(cluster)

    def read_jobs(query: str = "") -> list[Any]:
        return [cluster.request("GET", path + query, node=leader) for path in paths]

    cluster.wait_until("the jobs run", lambda: all(job["state"] != "queued" for job in read_jobs()))
    nodes = [job["node"] for job in read_jobs()]
    victim = next(node for node in nodes if node != leader)
    killed = time.time()
    cluster.kill(victim)

    finished = [accepted(job) for job in read_jobs("?wait=60")]
    moved = [job for job, node in zip(finished, nodes, strict=True) if node == victim]
    if any(job["node"] == victim for job in moved):
        raise Failure("a job had finished before its node was killed")

    cluster.start(victim)
    cluster.wait_until_ready()
    return round(1000 * (max(float(job["stdout"]) for job in moved) - killed), 1)


def node_failover(context: Context) -> Results:
    # With a second slot, no job waits for another one to end.
    with running(context, "docker", "--slots=2") as cluster:
        for path in submit_jobs(cluster):
            accepted(cluster.request("GET", f"{path}?wait=60"))
        return {"times_ms": [kill_follower(cluster) for _ in range(context.size(6, trial=2))]}
