#!/usr/bin/env python3
"""Runs jobs and sessions on three voters and many worker nodes, over a network with delay and loss, while nodes come and go.

    sudo tests/platforms/fleet.py target/release/quorun

Checks that nothing acknowledged is lost, and reports where the time goes. Each node has a network namespace of its own, and runs
programs as plain processes. With several programs, the hosts take them in turn.
"""

import argparse
import itertools
import random
import shutil
import signal
import statistics
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from fleet_load import Load
from fleet_network import Network, address, isolate
from fleet_nodes import DEADLINE_S, VOTERS, Nodes, until
from fleet_usage import Usage

FAULTS = ("kill executor", "replace executor", "cut off executor", "kill leader", "restart executor", "kill follower")
IDLE_S = 10


def disturb(nodes: Nodes, load: Load, usage: Usage, fault: str) -> None:
    """Causes a fault, and waits until the node is back. It prefers worker nodes that have sessions and jobs."""
    leader, homes = nodes.leader(), list(load.homes.values())
    busy = {node["id"]: node["busy"] for node in nodes.ask(leader, "/v1/cluster")["nodes"]}
    action, _, role = fault.rpartition(" ")
    host = {
        "leader": leader,
        "follower": random.choice([voter for voter in VOTERS if voter != leader]),
        "executor": max(nodes.executors, key=lambda host: (nodes.ids[host] in homes, busy[nodes.ids[host]], random.random())),
    }[role]
    usage.sample(*{host, *VOTERS})
    if action == "cut off":
        nodes.network.cut_off.value = host
        nodes.wait_until_lost(host)
        nodes.network.cut_off.value = -1
        nodes.wait_until_ready(host)
        return
    if action == "kill":
        nodes.stop(host)
        nodes.wait_until_lost(host)
    elif action == "restart":
        nodes.stop(host, signal.SIGTERM)
    else:
        leave = [nodes.programs[0], "cluster", "leave", f"--url=http://{address(host)}:8080"]
        subprocess.run(leave, check=True, timeout=DEADLINE_S, stdout=subprocess.DEVNULL)
        nodes.processes[host].wait(DEADLINE_S)
        shutil.rmtree(nodes.directory / str(host))
    nodes.start(host)
    usage.sample(host)


def listed_jobs(nodes: Nodes, host: int) -> Iterator[Any]:
    cursor = ""
    while True:
        page = nodes.ask(host, f"/v1/jobs?limit=100&include=output{cursor}")
        yield from page["jobs"]
        if not page.get("next_cursor"):
            return
        cursor = f"&cursor={page['next_cursor']}"


def check_results(nodes: Nodes, load: Load) -> None:
    def essence(job: Any) -> tuple[Any, ...]:
        return tuple(job.get(field) for field in ("id", "verdict", "stdout", "node", "attempts"))

    runs = sum("run" in job for job in load.answers.values())
    repeated = sum(job["attempts"] > 1 for job in load.answers.values())
    what = f"{len(load.answers) - runs} jobs and {runs} runs of {len(load.sessions)} sessions are right; {repeated} needed another attempt"
    nodes.check(not load.wrong, f"{what} {load.wrong[:3] or ''}")
    creations = {nodes.ask(1, f"/v1/sessions/{session}/runs/0")["id"] for session in load.sessions}
    for host in VOTERS:
        listed = {essence(job) for job in listed_jobs(nodes, host) if job["id"] not in creations}
        different = list(listed ^ set(map(essence, load.answers.values())))
        nodes.check(not different, f"voter {host} has each answer unchanged, and no other job {different[:3] or ''}")
    until("the voters have the same state", lambda: len({nodes.ask(host, "/v1/cluster")["state_hash"] for host in VOTERS}) == 1)
    listed_nodes = nodes.ask(1, "/v1/cluster")["nodes"]
    is_well = {node["id"]: node["alive"] and node["busy"] == 0 for node in listed_nodes}
    nodes.check(is_well == dict.fromkeys(nodes.ids.values(), True), f"the voters agree, and all {len(nodes.ids)} nodes are alive and free")


def check_throughput(nodes: Nodes) -> None:
    """Compares the nodes that have run for the whole minute over which they report."""
    old = [host for host in nodes.hosts if nodes.started[host] < time.monotonic() - 65]
    rates = {host: nodes.ask(host, "/v1/queue")["throughput"]["finished_per_s"] for host in old}
    expected = max((rate for host, rate in rates.items() if host in VOTERS), default=0)
    found = sorted(rate for host, rate in rates.items() if host not in VOTERS)
    if len(found) < 2:
        nodes.check(False, "too few worker nodes have run for a minute to compare their throughput")
        return
    # One node may have been cut off in that minute.
    what = f"worker nodes report {found[0]} to {found[-1]} jobs per second, and the voters {expected}"
    nodes.check(0.9 * expected < found[1] and found[-1] < 1.1 * expected, what)


def print_times(kinds: dict[str, list[tuple[float, float]]], faults: list[tuple[float, float]]) -> None:
    print("whole requests: number; mean, median, 90th, 95th and 99th percentile and maximum, in ms")
    for (kind, requests), in_fault in itertools.product(sorted(kinds.items()), (False, True)):
        times = sorted(1000 * (end - start) for start, end in requests if any(a < end and start < b for a, b in faults) == in_fault)
        if times:
            row = [statistics.mean(times), *(times[len(times) * percent // 100] for percent in (50, 90, 95, 99)), times[-1]]
            print(f"  {kind + ', in a fault' * in_fault:31}{len(times):6}" + "".join(f"{value:8.0f}" for value in row))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", metavar="program")
    parser.add_argument("--executors", type=int, default=30, help="2 to 250")
    parser.add_argument("--minutes", type=float, default=20, help="at least 1")
    parser.add_argument("--rate", type=float, default=5, help="jobs per second")
    parser.add_argument("--sessions", type=int, default=10)
    parser.add_argument("--fault-every-s", type=float, default=20, help="time between the end of a fault and the next")
    parser.add_argument("--delay-ms", type=float, default=2, help="in each direction")
    parser.add_argument("--loss-percent", type=float, default=1, help="in each direction")
    parser.add_argument("--route", default="", help="options of the route between the hosts, such as 'rto_min 20ms'")
    options = parser.parse_args()
    isolate()
    print(*(f"{name}={value}" for name, value in vars(options).items()))
    network = Network(len(VOTERS) + options.executors, options.delay_ms, options.loss_percent, options.route)
    nodes = Nodes(options.programs, network)
    idle = Usage(nodes)
    time.sleep(IDLE_S)
    idle.sample(*nodes.hosts)
    idle.print_roles("idle")

    load = Load(nodes, options.sessions)
    usage, faults, end = Usage(nodes), [], time.monotonic() + 60 * options.minutes
    load.start(options.rate)
    try:
        for fault in itertools.cycle(FAULTS):
            time.sleep(max(0, min(options.fault_every_s, end - time.monotonic())))
            if (began := time.monotonic()) >= end:
                break
            disturb(nodes, load, usage, fault)
            faults.append((began, time.monotonic()))
            print(f"{fault}: back after {time.monotonic() - began:.1f} s; term {nodes.ask(1, '/v1/cluster')['term']}")
        times = {kind: list(requests) for kind, requests in dict(load.times).items()}
        usage.sample(*nodes.hosts)
        check_throughput(nodes)
    finally:
        load.end()
    usage.print_roles("under load")
    usage.print_phases()
    print_times(times, faults)
    passed, dropped = network.passed.value, network.dropped.value
    print(f"network: {dropped:.0f} of {passed + dropped:.0f} packets dropped; mean delay {1000 * network.delay_s.value / passed:.2f} ms")
    losses = sum((nodes.directory / f"{host}.log").read_text().count("node lost") for host in VOTERS)
    print(f"{len(faults)} faults; {losses} nodes declared lost; term {nodes.ask(1, '/v1/cluster')['term']}")
    check_results(nodes, load)
    nodes.finish()


if __name__ == "__main__":
    main()
