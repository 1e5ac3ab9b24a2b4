"""Starts the program's process, and closes the tests' process to it.

Both have the job's user, and no sandbox lets a program trace. That leaves `/proc`, which shows the memory and the descriptors of
another process. Linux denies them if that process is not dumpable, or if it is outside the Landlock domain of the reader. A container
has at least the first guard, and a native sandbox the second.
"""

from __future__ import annotations

import functools
import os
import sys
from typing import Any, NoReturn

from apart_program import ProgramSide
from quorun_parts import DIRECTORY

GET_DUMPABLE = 3
SET_DUMPABLE = 4
SET_CHILD_SUBREAPER = 36
SET_NO_NEW_PRIVILEGES = 38
CREATE_RULESET = 444
ADD_RULE = 445
RESTRICT_SELF = 446
MAKE_BLOCK_DEVICE = 1 << 11
MOVE_BETWEEN_DIRECTORIES = 1 << 13
O_PATH = 0o10000000
"""PyPy lacks this name in `os`."""
KILL = 9
SPARE_DESCRIPTORS = 16
"""More than a harness has open."""


class Unprotected(Exception):
    """This host cannot keep the program from the tests."""


@functools.cache
def c_function(name: str) -> Any:
    """Returns a function of the C library. The package `ctypes` takes longer to import than most tests run."""
    try:
        import _ctypes
    except ImportError:
        raise Unprotected("this Python lacks ctypes") from None
    if sys.implementation.name != "cpython":
        return getattr(__import__("ctypes").CDLL(None), name)
    native: Any = _ctypes

    class Function(native.CFuncPtr):  # type: ignore[misc]
        _flags_ = native.FUNCFLAG_CDECL

    return Function(native.dlsym(native.dlopen(None), name))


def control(option: int, value: int = 0) -> int:
    return int(c_function("prctl")(option, value, 0, 0, 0))


def enter_domain() -> bool:
    """Gives this process a Landlock domain of its own, which forbids nothing that a program could do. Returns whether it has one."""
    call = c_function("syscall")
    version = call(CREATE_RULESET, None, 0, 1)
    if version < 1:
        return False

    # Each set of rules forbids moves between directories unless it allows them.
    moves = MOVE_BETWEEN_DIRECTORIES if version > 1 else 0
    ruleset = call(CREATE_RULESET, (MAKE_BLOCK_DEVICE | moves).to_bytes(8, sys.byteorder), 8, 0)
    if moves:
        root = os.open("/", O_PATH)
        call(ADD_RULE, ruleset, 1, moves.to_bytes(8, sys.byteorder) + root.to_bytes(4, sys.byteorder), 0)
        os.close(root)
    control(SET_NO_NEW_PRIVILEGES, 1)
    has_entered = call(RESTRICT_SELF, ruleset, 0) == 0
    os.close(ruleset)
    return bool(has_entered)


@functools.cache
def needs_domains() -> bool:
    """Closes this process to all others if it can. Returns whether those of the program must close it themselves instead."""
    control(SET_DUMPABLE, 0)
    # A native sandbox ignores that, and root is not bound by it.
    if control(GET_DUMPABLE) == 0 and os.geteuid() != 0:
        return False
    if c_function("syscall")(CREATE_RULESET, None, 0, 1) < 1 and control(GET_DUMPABLE) != 0:
        raise Unprotected("this host has neither Landlock nor processes that are not dumpable")
    return True


def leave_tests() -> None:
    """Makes a new process one that can run the program."""
    if needs_domains() and not enter_domain() and control(GET_DUMPABLE) != 0:
        os._exit(1)
    open_process()


def adopt_orphans() -> None:
    """Closes this process to its descendants, and keeps all of them below it."""
    needs_domains()
    control(SET_CHILD_SUBREAPER, 1)


def open_process() -> None:
    control(SET_DUMPABLE, 1)


def guard_subprocesses() -> None:
    """Keeps the commands that the tests start from their process too. They can be the program."""
    if not needs_domains():
        return
    import subprocess

    initialize: Any = subprocess.Popen.__init__

    @functools.wraps(initialize)
    def with_hooks(process: Any, *arguments: Any, preexec_fn: Any = None, **named: Any) -> None:
        # Only with this argument does the child run the hooks of a fork.
        initialize(process, *arguments, preexec_fn=preexec_fn or int, **named)

    def system(command: str) -> int:
        code = subprocess.call(command, shell=True)
        return code << 8 if code >= 0 else -code

    os.register_at_fork(after_in_child=enter_domain)
    subprocess.Popen.__init__ = with_hooks  # type: ignore[method-assign, assignment]
    os.system = system  # type: ignore[assignment]


class Program:
    """The program's process, which waits for its first request, and the tests' ends of its pipes."""

    def __init__(self, pid: int, reading: int, writing: int) -> None:
        self.pid = pid
        self.reading = reading
        self.writing = writing

    def close(self) -> None:
        os.close(self.reading)
        os.close(self.writing)

    def wait(self) -> int:
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])

    def discard(self) -> None:
        os.kill(self.pid, KILL)
        self.wait()


def start_program(output: int, is_memory_clean: bool) -> Program:
    """Starts a process whose stdout is this descriptor. It is a fork only if this process has read nothing of the tests yet."""
    needs_domains()
    requests = os.pipe()
    replies = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.close(requests[1])
            os.close(replies[0])
            become_program(requests[0], replies[1], output, is_memory_clean)
        finally:
            os._exit(1)
    os.close(requests[0])
    os.close(replies[1])
    return Program(pid, replies[0], requests[1])


def become_program(reading: int, writing: int, output: int, is_memory_clean: bool) -> NoReturn:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(output, 1)
    first, second = sorted((reading, writing))
    for start, stop in (3, first), (first + 1, second), (second + 1, second + SPARE_DESCRIPTORS):
        os.closerange(start, stop)
    leave_tests()
    if not is_memory_clean:
        os.set_inheritable(reading, True)
        os.set_inheritable(writing, True)
        os.execv(sys.executable, [sys.executable, f"{DIRECTORY}apart_program.py", str(reading), str(writing)])
    ProgramSide(reading, writing).serve()


def end_like(program: Program) -> NoReturn:
    """Ends this process in the way in which the program's has ended."""
    code = program.wait()
    if code < 0:
        import _signal

        if -code != KILL:
            _signal.signal(-code, _signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)
