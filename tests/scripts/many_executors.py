#!/usr/bin/env python3
"""Measures commits on five voters, without and with many further nodes. All nodes run on this machine and execute nothing.

    tests/scripts/many_executors.py target/release/quorun --nodes 100 --rate 50 --delay-ms 1

The load is the same in each turn. While the further nodes exist, they get nearly all jobs. Their connections to the voters pass
through a relay that delays each message. The voters have half of the cores to themselves, as if on machines of their own.
Fails if a job is not accepted, or is attempted twice.
"""

import argparse
import asyncio
import json
import os
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

VOTERS = range(1, 6)
HTTP, PEER, RELAY = 14_000, 24_000, 25_000
"""Ports of node 0. They are outside the kernel's range for outgoing connections."""
CORES = sorted(os.sched_getaffinity(0))
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Nodes:
    """Processes of the nodes, and idle connections to them."""

    def __init__(self, program: str, folder: str) -> None:
        self.program, self.folder = program, folder
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.idle: dict[int, list[Streams]] = {}

    async def start(self, options: dict[int, list[str]]) -> None:
        for node, own in options.items():
            common = [f"--http=127.0.0.1:{HTTP + node}", f"--peer=127.0.0.1:{PEER + node}", f"--data={self.folder}/{node}"]
            command = [self.program, "serve", "--executor=noop", "--slots=8", "--log=error", "--until-stdin-closes", *common, *own]
            cores = ",".join(map(str, CORES[0 if node in VOTERS else 1 :: 2]))
            self.processes[node] = await asyncio.to_thread(subprocess.Popen, ["taskset", "-c", cores, *command], stdin=subprocess.PIPE)
            if node not in VOTERS:
                await until(partial(self.is_ready, node))
        for node in options:
            await until(partial(self.is_ready, node))

    async def is_ready(self, node: int) -> bool:
        if self.processes[node].poll() is not None:
            raise SystemExit(f"node {node} has ended")
        try:
            return bool(json.loads(await self.ask(node, "GET /readyz"))["ready"])
        except OSError:
            return False

    async def ask(self, node: int, request: str, body: str = "") -> str:
        idle = self.idle.setdefault(node, [])
        while idle and idle[-1][0].at_eof():
            idle.pop()
        reader, writer = idle.pop() if idle else await asyncio.open_connection("127.0.0.1", HTTP + node)
        writer.write(f"{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        head = await reader.readuntil(b"\r\n\r\n")
        answer = await reader.readexactly(int(re.findall(rb"content-length: (\d+)", head)[0]))
        idle.append((reader, writer))
        return answer.decode()

    async def cluster(self) -> Any:
        return json.loads(await self.ask(1, "GET /v1/cluster"))

    def cpu_s(self) -> dict[int, float]:
        fields = {node: Path(f"/proc/{process.pid}/stat").read_text().split() for node, process in self.processes.items()}
        return {node: (int(stat[13]) + int(stat[14])) / os.sysconf("SC_CLK_TCK") for node, stat in fields.items()}

    def kill(self, nodes: list[int]) -> None:
        for node in nodes:
            process = self.processes.pop(node)
            process.kill()
            process.wait()


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(120):
        while not await condition():
            await asyncio.sleep(0.05)


async def relay(voter: int, delay_s: float, *client: Any) -> None:
    """Passes a connection on to a voter, and delays both directions."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        later = asyncio.get_running_loop().call_later
        try:
            while data := await reader.read(1 << 16):
                later(delay_s, writer.write, data)
        finally:
            later(delay_s, writer.close)

    server = await asyncio.open_connection("127.0.0.1", PEER + voter)
    await asyncio.gather(copy(client[0], server[1]), copy(server[0], client[1]), return_exceptions=True)


async def measure(nodes: Nodes, rate: int, seconds: int) -> None:
    async def commits() -> list[float]:
        text = await nodes.ask(leader, "GET /metrics")
        return [float(value) for value in re.findall(r'^quorun_job_phase_seconds_(?:sum|count){phase="commit"} (\S+)', text, re.MULTILINE)]

    async def job(number: int) -> tuple[float, int]:
        began = time.monotonic()
        body = json.dumps({"language": "bash", "source": f"echo {number}"})
        done = json.loads(await nodes.ask(VOTERS[number % len(VOTERS)], "POST /v1/jobs?wait=60", body))
        if done.get("verdict") != "accepted" or done["attempts"] != 1:
            raise SystemExit(f"job {number}: {done}")
        return time.monotonic() - began, done["node"]

    leader = (await nodes.cluster())["leader"]
    before, cpu_before, began = await commits(), nodes.cpu_s(), time.monotonic()
    jobs = []
    for number in range(rate * seconds):
        await asyncio.sleep(began + number / rate - time.monotonic())
        jobs.append(asyncio.create_task(job(number)))
    times, executing = zip(*await asyncio.gather(*jobs), strict=True)
    total, count = (now - then for now, then in zip(await commits(), before, strict=True))
    share = {node: 100 * (used - cpu_before[node]) / (time.monotonic() - began) for node, used in nodes.cpu_s().items()}
    followers = statistics.mean(share[node] for node in VOTERS if node != leader)
    further = statistics.mean([used for node, used in share.items() if node not in VOTERS] or [0])
    print(
        f"{len(set(executing)):3} executing nodes: commit {1000 * total / count:.2f} ms; whole job {1000 * statistics.median(times):.1f} ms,"
        f" p99 {1000 * statistics.quantiles(times, n=100)[98]:.0f} ms; percent of a core: leader {share[leader]:.0f},"
        f" follower {followers:.0f}, further node {further:.2f}",
        flush=True,
    )


async def compare(nodes: Nodes, options: argparse.Namespace) -> None:
    peers = ",".join(f"{node}=127.0.0.1:{PEER + node}" for node in VOTERS)
    await nodes.start({node: [f"--id={node}", f"--peers={peers}"] for node in VOTERS})
    joining = [f"--join=http://127.0.0.1:{HTTP + 1}", *([] if options.learners else ["--executor-only"])]
    if options.delay_ms:
        for voter in VOTERS:
            await asyncio.start_server(partial(relay, voter, options.delay_ms / 1000), "127.0.0.1", RELAY + voter)
        joining.append("--dial-override=" + ",".join(f"127.0.0.1:{PEER + node}=127.0.0.1:{RELAY + node}" for node in VOTERS))
    await measure(nodes, options.rate, options.seconds)
    for turn in range(options.turns):
        further = [VOTERS.stop + turn * options.nodes + n for n in range(options.nodes)]
        await nodes.start(dict.fromkeys(further, joining))
        await measure(nodes, options.rate, options.seconds)
        for node in further:
            await nodes.ask(1, f"DELETE /v1/cluster/nodes/{node}")
            nodes.kill([node])
        await measure(nodes, options.rate, options.seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--nodes", type=int, default=100, help="number of further nodes")
    parser.add_argument("--learners", action="store_true", help="let them join with a ledger")
    parser.add_argument("--rate", type=int, default=50, help="jobs per second")
    parser.add_argument("--delay-ms", type=float, default=1, help="delay in each direction; 0 leaves the relay out")
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--turns", type=int, default=2)
    options = parser.parse_args()
    os.sched_setaffinity(0, CORES[1::2])
    with tempfile.TemporaryDirectory() as folder:
        nodes = Nodes(options.program, folder)
        try:
            asyncio.run(compare(nodes, options))
        finally:
            nodes.kill(list(nodes.processes))


if __name__ == "__main__":
    main()
