"""Messages between the kernel and its node, which the warden carries on descriptor 3.

A request is a line of JSON, followed by the bytes of its input. The kernel says `program` and `upkeep` when the run's own time
begins and ends, and answers with a line of JSON.
"""

import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

channel = -1
is_upkeep = True
"""True while the kernel's time does not count towards the limits of the run. Each run starts like this."""
is_late = False
"""True if the run has reached a time limit."""
from_json = json.JSONDecoder().decode
"""Decoder that stays as it is if code changes the module `json`."""


class TimeLimit(BaseException):
    """Ends the code of a run at its time limit, so that the session can still be saved."""


def on_time_limit(*_: object) -> None:
    """Handles the signal that announces the time limit."""
    global is_late
    is_late = True


def requests() -> Iterator[dict[str, Any]]:
    """Returns each request, after it has made its input the standard input, for programs that the code starts as well."""
    global channel, is_late
    # Code may use the low descriptors for its own purposes.
    channel = fcntl.fcntl(3, fcntl.F_DUPFD_CLOEXEC, min(200, os.sysconf("SC_OPEN_MAX") - 1))
    os.close(3)
    with open(channel, "rb") as incoming:
        for line in incoming:
            request = from_json(line.decode())
            if request["stdin"]:
                given = os.memfd_create("stdin", 0)
                os.pwrite(given, incoming.read(request["stdin"]), 0)
            else:
                # Programs such as ripgrep take even an empty file for their input.
                given = os.open(os.devnull, os.O_RDWR)
                os.set_inheritable(given, True)
            # The code of an earlier run may have closed the descriptor.
            if given != 0:
                os.dup2(given, 0)
                os.close(given)
            is_late = False
            yield request


def send(line: bytes) -> None:
    rest = memoryview(line + b"\n")
    while rest:
        rest = rest[os.write(channel, rest) :]


def begin_upkeep() -> None:
    """Stops the clock of the run."""
    global is_upkeep
    if not is_upkeep:
        send(b"upkeep")
    is_upkeep = True


def end_upkeep() -> None:
    """Lets the clock of the run go on."""
    global is_upkeep
    if is_upkeep:
        send(b"program")
    is_upkeep = False


@contextmanager
def upkeep() -> Iterator[None]:
    """Stops the clock for work of the kernel in the middle of a cell."""
    if is_upkeep:
        yield
        return
    begin_upkeep()
    try:
        yield
    finally:
        end_upkeep()
