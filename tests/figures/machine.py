"""What Linux reports about the machine and its processes."""

import os
import platform
import re
import time
from pathlib import Path

from .data import Machine

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")

# The same definition of an idle machine as in `quorun bench busy`.
IDLE_WINDOW_S = 0.2
IDLE_CORES = 0.25
MAX_WINDOWS = 15


def field(file: str, name: str) -> str:
    """Returns the value in a line `name: value` of a file, or an empty string."""
    match = re.search(rf"^{name}\s*:\s*(.*)", Path(file).read_text(), re.MULTILINE)
    return match[1] if match else ""


def mib(file: str, name: str) -> float:
    return int(field(file, name).removesuffix(" kB")) / 1024


def describe() -> Machine:
    return {
        "cores": len(os.sched_getaffinity(0)),
        "processor": field("/proc/cpuinfo", "model name") or platform.machine(),
        "memory_gib": round(mib("/proc/meminfo", "MemTotal") / 1024, 1),
        "kernel": ".".join(platform.release().split(".")[:2]),
    }


def resident_mib(pid: int) -> float:
    return round(mib(f"/proc/{pid}/status", "VmRSS"), 1)


def process_cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / TICKS_PER_SECOND


def cpu_seconds() -> float:
    """Returns the time for which all cores together have been busy."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / TICKS_PER_SECOND


def settle() -> bool:
    """Waits until the machine is idle. Returns false if it stays busy."""
    for _ in range(MAX_WINDOWS):
        before = cpu_seconds()
        time.sleep(IDLE_WINDOW_S)
        if cpu_seconds() - before < IDLE_CORES * IDLE_WINDOW_S:
            return True
    return False
