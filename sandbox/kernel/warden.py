"""Messages to the warden of the sandbox (`Upkeep` and `Run::keep` in its protocol).

The kernel leaves a message in a file and stops itself. The warden reads it, and lets the kernel continue.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import __saved__ as saved

FILE = os.path.abspath(f"{saved.OWN}/keep")
CAN_WAIT = os.environ.pop("QUORUN_KEEP", None) is not None
"""True if the sandbox can keep the kernel until the next run."""
is_upkeep = True
"""True while the kernel's time does not count towards the limits of the run. It starts like this."""
is_late = False
"""True if the run has reached a time limit."""


class TimeLimit(BaseException):
    """Ends the code of a run at its time limit, so that the session can still be saved."""


def on_time_limit(*_: object) -> None:
    """Handles the signal that announces the time limit."""
    global is_late
    is_late = True


def send(message: bytes) -> None:
    """Sends a message. Without space for it, the warden goes on as before."""
    with suppress(OSError):
        os.makedirs(os.path.dirname(FILE), exist_ok=True)
        with open(FILE, "wb", buffering=0) as file:
            file.write(message)
        os.kill(os.getpid(), signal.SIGSTOP)
        os.remove(FILE)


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
        with suppress(OSError):
            os.rmdir(os.path.dirname(FILE))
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


def wait(code: int, seconds: int, worth: int) -> None:
    """Ends the run, and waits for the next one for at most so many seconds. Ends the process if it cannot wait.

    A node with too many kernels ends one of those with the least `worth`.
    """
    global is_upkeep, is_late
    if not CAN_WAIT or not seconds:
        # Other threads of the program end with it.
        os._exit(code)
    try:
        with open(FILE, "wb", buffering=0) as file:
            file.write(b"%d %d %d" % (code, seconds, worth))
    except OSError:
        os._exit(code)
    os.kill(os.getpid(), signal.SIGSTOP)
    is_upkeep = is_late = False
