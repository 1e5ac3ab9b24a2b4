"""Runs a harness and passes on its report. If a test uses up its time, ends the harness and prints `# late`.

Usage: unit_timer.py LIMIT_MS COMMAND...

A test's time is what it computes and what it sleeps, in all of its processes. The wait for a processor does not count, so
that load changes no verdict. No timer of the kernel measures that sum, so a test that lasts is sampled.

A failed test can leave no files, processes or descriptors for the others. Then it prints `# spent`, and they get a new sandbox.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

STEP_MS = 100
MIN_FREE_BYTES = 1 << 16
MIN_FREE_DESCRIPTORS = 4
TICK_MS = 1000 // os.sysconf("SC_CLK_TCK")


def read_stats(directory: str) -> dict[int, list[bytes]]:
    """Returns the fields of `stat` behind the name, for each process or thread in a directory of /proc. Any can end meanwhile."""
    stats = {}
    with contextlib.suppress(OSError):
        for name in filter(str.isdigit, os.listdir(directory)):
            with contextlib.suppress(OSError, IndexError), open(f"{directory}/{name}/stat", "rb") as file:
                stats[int(name)] = file.read().rsplit(b")", 1)[1].split()
    return stats


class Tree:
    """A process and its descendants at one moment, without the timer itself."""

    def __init__(self, root: int) -> None:
        stats = read_stats("/proc")
        self.pids: list[int] = []
        generation = [root]
        while generation:
            self.pids += [pid for pid in generation if pid != os.getpid()]
            generation = [pid for pid, fields in stats.items() if int(fields[1]) in generation]
        self.cpu_ms = TICK_MS * sum(int(ticks) for pid in self.pids for ticks in stats.get(pid, [])[11:15])

    def is_asleep(self) -> bool:
        return all(fields[0] not in (b"R", b"D") for pid in self.pids for fields in read_stats(f"/proc/{pid}/task").values())

    def kill(self) -> None:
        for pid in self.pids:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)


class Clock:
    """The time that one test has used."""

    def __init__(self) -> None:
        self.used_ms = 0
        self.cpu_ms: int | None = None
        self.due = time.monotonic() + STEP_MS / 1000

    def sample(self, tree: Tree) -> None:
        if self.cpu_ms is not None and tree.cpu_ms > self.cpu_ms:
            self.used_ms += tree.cpu_ms - self.cpu_ms
        elif tree.is_asleep():
            self.used_ms += STEP_MS
        self.cpu_ms = tree.cpu_ms
        self.due = time.monotonic() + STEP_MS / 1000


def is_spent(pid: int) -> bool:
    """Returns whether the sandbox, or the harness with this id, has used up something that tests need."""
    for directory in ".", os.environ.get("TMPDIR", "/tmp"):
        with contextlib.suppress(OSError):
            room = os.statvfs(directory)
            if (room.f_blocks and room.f_bavail * room.f_frsize < MIN_FREE_BYTES) or (room.f_files and not room.f_favail):
                return True

    with contextlib.suppress(OSError):
        limit = re.search(rb"open files +(\d+)", Path(f"/proc/{pid}/limits").read_bytes())
        if limit and int(limit[1]) - len(os.listdir(f"/proc/{pid}/fd")) < MIN_FREE_DESCRIPTORS:
            return True

    try:
        probe = threading.Thread(target=int)
        probe.start()
        probe.join()
    except RuntimeError:
        return True
    return False


class Processes(NamedTuple):
    """The processes of a harness."""

    root: int
    """Their common ancestor."""
    user: int
    """The one that runs the submission."""
    has_ended: Callable[[], bool]


def follow(report: int, limit_ms: int, processes: Processes, write: Callable[[bytes], object]) -> None:
    """Passes on the lines of a report until the harness ends, or ends it."""

    def end(*lines: bytes) -> None:
        Tree(processes.root).kill()
        for line in lines:
            write(line)

    clock = None
    has_failed = False
    unfinished = b""
    while True:
        # This comes before the pipe is read, so that no last line is lost. A process that the harness has left can keep it open.
        has_ended = processes.has_ended()
        if select.select([report], [], [], 0 if has_ended else STEP_MS / 1000)[0]:
            received = os.read(report, 1 << 16)
            if not received:
                break
            *lines, unfinished = (unfinished + received).split(b"\n")
            for line in lines:
                if line.startswith(b"# begin: "):
                    if has_failed and is_spent(processes.user):
                        return end(b"# spent")
                    clock = Clock()
                elif line.startswith((b"ok ", b"not ok ")):
                    clock = None
                    has_failed = line.startswith(b"not")
                write(line)
        elif has_ended:
            break

        if clock and time.monotonic() >= clock.due:
            clock.sample(Tree(processes.root))
            if clock.used_ms > limit_ms:
                return end(*([b"# spent"] if is_spent(processes.user) else []), b"# late")

    if clock and is_spent(processes.user):
        write(b"# spent")
    return None


def print_line(line: bytes) -> None:
    sys.stdout.buffer.write(line + b"\n")
    sys.stdout.buffer.flush()


def main(limit_ms: str, *command: str) -> int:
    report, writing_end = os.pipe()
    harness = subprocess.Popen(command, stdout=writing_end)
    os.close(writing_end)
    follow(report, int(limit_ms), Processes(harness.pid, harness.pid, lambda: harness.poll() is not None), print_line)
    code = harness.wait()
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
