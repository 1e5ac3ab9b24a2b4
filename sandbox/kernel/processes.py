"""Processes that the runs of a session start: commands, and whatever stays in the background."""

import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

import __warden__ as warden

GRACE_S = 1
"""Seconds that the processes of a command have to end after it."""
KILL_S = 3
"""Seconds for which the kernel waits for processes that it has killed, or that are starting."""
MOST_ARGUMENT = 100 << 10
"""Size in bytes up to which a command is an argument of Bash. Linux allows 128 KiB."""


def signal_group(leader: int, number: int) -> None:
    """Sends a signal to a process group, unless it has ended."""
    with suppress(ProcessLookupError):
        os.killpg(leader, number)


@contextmanager
def interrupts_to(leader: int, at_limit: signal.Signals) -> Iterator[None]:
    """Passes interrupts on to a process group, and sends it `at_limit` when the run reaches a time limit."""

    def on_time_limit(*_: object) -> None:
        warden.on_time_limit()
        signal_group(leader, at_limit)

    before = signal.signal(signal.SIGINT, lambda number, _: signal_group(leader, number))
    signal.signal(signal.SIGXCPU, on_time_limit)
    if warden.is_late:
        on_time_limit()
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
        signal.signal(signal.SIGXCPU, warden.on_time_limit)


def run_command(command: str) -> int:
    """Runs a command. What it leaves in the background is ended, which is an error."""
    # The processes inherit one end of a pipe, which closes with the last of them.
    ended, held = os.pipe()
    text, script = os.fsencode(command), os.memfd_create("command")
    if len(text) > MOST_ARGUMENT:
        os.pwrite(script, text, 0)
        text = b'eval "$(cat <&%d)"' % script
    try:
        process = subprocess.Popen([b"bash", b"-c", text], pass_fds=[held, script], process_group=0)
    except (OSError, ValueError) as error:
        os.close(ended)
        print(f"the command cannot be started: {error}", file=sys.stderr)
        return 126
    finally:
        os.close(held)
        os.close(script)
    with interrupts_to(process.pid, signal.SIGKILL):
        code = process.wait()
        is_left = not select.select([ended], [], [], GRACE_S)[0]
    if is_left:
        warden.begin_upkeep()
        signal_group(process.pid, signal.SIGKILL)
        # Processes that have left the group stay, and are reported with those of cells.
        select.select([ended], [], [], KILL_S)
        print("processes in the background end with the run of their command", file=sys.stderr)
    os.close(ended)
    return (code if code >= 0 else 128 - code) or int(is_left)


def read(path: str) -> bytes:
    """Returns a file of a process, or nothing if that has ended."""
    try:
        with open(f"/proc/{path}", "rb", buffering=0) as file:
            return file.readall()
    except OSError:
        return b""


def children(pid: int) -> list[int]:
    """Returns the processes that the threads of a process have started or adopted."""
    try:
        threads = os.listdir(f"/proc/{pid}/task")
    except OSError:
        return []
    return [int(child) for thread in threads for child in read(f"{pid}/task/{thread}/children").split()]


def command_line(pid: int) -> str:
    """Returns the beginning of the command line of a process, or nothing if that has ended."""
    deadline = time.monotonic() + KILL_S
    # A process has none either while it loads its program.
    while (
        not (line := read(f"{pid}/cmdline"))
        and read(f"{pid}/stat").rpartition(b") ")[2][:1] in (b"R", b"D")
        and time.monotonic() < deadline
    ):
        time.sleep(0.001)
    return line.rstrip(b"\0").replace(b"\0", b" ").decode(errors="replace")[:200]


WARDEN = os.getppid()
"""The warden adopts every orphan, so all processes of the session descend from it."""
FOREIGN = set(children(WARDEN)) - {os.getpid()}
"""Processes that the sandbox had before the session, such as a template."""


def in_background(interpreters: Collection[int]) -> dict[int, str]:
    """Returns the command lines of the processes that runs have left, by their ids."""
    found, pids = {}, [pid for pid in children(WARDEN) if pid not in FOREIGN]
    for pid in pids:
        pids += children(pid)
        if pid != os.getpid() and pid not in interpreters:
            line = command_line(pid)
            # The helper of `multiprocessing` starts anew when it is needed.
            if line and "multiprocessing.resource_tracker" not in line:
                found[pid] = line
    return found
