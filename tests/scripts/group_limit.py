#!/usr/bin/env python3
"""Simulates the leader of one Raft group on a host of its own, and prints the load at which commits become slow.

Each job is two commands, its submission and its result. Each command, and each report of a worker node, is a call that one of
Raft's two threads handles. Commands wait for one of four batches in flight, which goes over the leader's link to four followers, is
synced, and is applied by one thread. The defaults are estimates: give the options what you measure on your hosts.
"""

import argparse
import heapq
import random
from collections import deque

THREADS, IN_FLIGHT, FOLLOWERS, MOST_COMMANDS = 2, 4, 4, 1000
REPORTS_PER_S = 2.5
SLOW_S = 0.05
"""The 99th percentile of the time from a call to its answer at which the group has ended."""


class Resource:
    """Servers that work in the order of arrival."""

    def __init__(self, servers: int) -> None:
        self.free, self.busy = [0.0] * servers, 0.0

    def use(self, now: float, seconds: float) -> float:
        """Returns the time at which the work is done."""
        done = max(now, self.free[0]) + seconds
        heapq.heapreplace(self.free, done)
        self.busy += seconds / len(self.free)
        return done


def simulate(options: argparse.Namespace, jobs_per_s: float, executors: int, job_bytes: int) -> tuple[bool, str]:
    """Returns whether commits are slow during two seconds, and the resource that was used most."""
    draw = random.Random(1)
    threads, link, ledger = Resource(THREADS), Resource(1), Resource(1)
    calls_per_s = 2 * jobs_per_s + REPORTS_PER_S * executors
    handled, in_flight, waits = deque[tuple[float, float]](), [0.0] * IN_FLIGHT, list[float]()
    now = 0.0
    while now < 2:
        now += draw.expovariate(calls_per_s)
        ready = threads.use(now, options.call_us / 1e6)
        if draw.random() * calls_per_s < 2 * jobs_per_s:
            handled.append((now, ready))
        while handled and (begin := max(handled[0][1], in_flight[0])) <= now:
            batch = list[float]()
            while handled and handled[0][1] <= begin and len(batch) < MOST_COMMANDS:
                batch.append(handled.popleft()[0])
            threads.use(now, options.entry_us / 1e6)
            sent = link.use(begin + options.entry_us / 1e6, len(batch) * job_bytes / 2 * FOLLOWERS * 8 / (options.gbit * 1e9))
            applied = ledger.use(sent + options.sync_ms / 1e3, len(batch) * options.apply_us / 2e6)
            heapq.heapreplace(in_flight, applied)
            waits += [applied - arrived for arrived in batch]
    waits += [now - arrived for arrived, _ in handled]
    used = {"Raft's threads": threads.busy, "the link": link.busy, "applying": ledger.busy}
    return sorted(waits)[len(waits) * 99 // 100] > SLOW_S, max(used, key=lambda name: used[name])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--call-us", type=float, default=150, help="handling one call")
    parser.add_argument("--entry-us", type=float, default=600, help="replicating one batch")
    parser.add_argument("--apply-us", type=float, default=50, help="applying both commands of a job")
    parser.add_argument("--sync-ms", type=float, default=2, help="round trip to a follower, with its sync")
    parser.add_argument("--gbit", type=float, default=10, help="speed of the leader's link")
    options = parser.parse_args()
    for executors, job_bytes in [(100, 2_000), (1_000, 2_000), (3_000, 2_000), (100, 200_000)]:
        low, high = 50.0, 50_000.0
        while high / low > 1.02:
            middle = (low * high) ** 0.5
            low, high = (low, middle) if simulate(options, middle, executors, job_bytes)[0] else (middle, high)
        limit = simulate(options, high, executors, job_bytes)[1]
        print(f"{executors} worker nodes, {job_bytes // 1000} KB per job: {low:.0f} jobs per second, limited by {limit}")


if __name__ == "__main__":
    main()
