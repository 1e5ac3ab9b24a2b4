"""Where the time of a fleet goes: processor time, packets and the phases of jobs, by the role of the node."""

import os
import re
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from fleet_nodes import VOTERS, Nodes

PHASE = "quorun_job_phase_seconds"


def processor_s(directory: Path) -> tuple[float, float]:
    """Returns the user and system time of a process or thread."""
    fields = (directory / "stat").read_text().rpartition(")")[2].split()
    return int(fields[11]) / os.sysconf("SC_CLK_TCK"), int(fields[12]) / os.sysconf("SC_CLK_TCK")


class Usage:
    """Sums of the increases between samples. A node that has restarted counts again from its next sample."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.last: dict[int, dict[str, float]] = {}
        self.sums: dict[str, dict[str, float]] = {role: defaultdict(float) for role in ("leader", "follower", "executor")}
        self.sample(*nodes.hosts)

    def sample(self, *hosts: int) -> None:
        leader = self.nodes.leader()
        for host in hosts:
            pid, now = self.nodes.processes[host].pid, self.nodes.metrics(host)
            process = Path(f"/proc/{pid}")
            now["seconds"] = time.monotonic()
            now["user"], now["system"] = processor_s(process)
            for thread in (process / "task").iterdir():
                with suppress(OSError):
                    now[f"thread {(thread / 'comm').read_text()} {thread.name}"] = sum(processor_s(thread))
            names, values = (line.split()[1:] for line in (process / "net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
            now.update(zip(names, map(float, values), strict=True))
            role = "leader" if host == leader else "follower" if host in VOTERS else "executor"
            before = self.last.get(pid, now)
            for name, value in now.items():
                self.sums[role][name] += value - before.get(name, 0)
            self.last[pid] = now

    def print_roles(self, title: str) -> None:
        print(f"{title}: percent of a core for each node, without its programs; packets sent per second")
        print(f"  {'':8}" + "".join(f"{name:>10}" for name in ("all", "in kernel", "consensus", "log sync", "rest", "packets", "repeated")))
        for role, sums in self.sums.items():
            raft, log = (sum(s for name, s in sums.items() if name.startswith(f"thread {kind}-")) for kind in ("raft", "log"))
            total = sums["user"] + sums["system"]
            row = [100 * s for s in (total, sums["system"], raft, log, total - raft - log)] + [sums["OutSegs"], sums["RetransSegs"]]
            print(f"  {role:8}" + "".join(f"{value / sums['seconds']:10.2f}" for value in row))

    def print_phases(self) -> None:
        print("phases: number; mean; upper bounds of the median and the 99th percentile, in ms")
        for role, sums in self.sums.items():
            for phase in re.findall(PHASE + r'_count{phase="(\w+)"}', " ".join(sums)):
                count, total = (sums[f'{PHASE}_{part}{{phase="{phase}"}}'] for part in ("count", "sum"))
                names = [name for name in sums if name.startswith(PHASE + "_bucket") and f'"{phase}"' in name]
                buckets = {1000 * float(re.findall(r'le="(.*?)"', name)[0]): sums[name] for name in names}
                median, p99 = (min(bound for bound, below in buckets.items() if below >= share * count) for share in (0.5, 0.99))
                if count:
                    print(f"  {role:9}{phase:8}{count:8.0f}{1000 * total / count:9.1f}{median:9.1f}{p99:9.1f}")
