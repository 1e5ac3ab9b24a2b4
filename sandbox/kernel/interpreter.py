"""Interpreters of other languages, which live as long as the kernel.

An interpreter has a directory and two pipes. A line in the first pipe tells it to run the file `code`, with the settings in `run`.
Then it writes its variables to `state` and the result to `about`. It writes a byte to the second pipe when it has restored its
variables, when the code has ended, and when it has saved.
"""

import json
import os
import select
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import __warden__ as warden

# In one line, so that the numbers of lines in messages are those of the code. The inner loop takes a `break` of the code.
LOOP = (
    '. "$3/session.sh"; { . "$__folder/state"; } 2> /dev/null; builtin echo >&"$__done"; '
    'while builtin read -r __line <&"$__go"; do for __once in 1; do builtin eval "$(< "$__folder/run")"; done; '
    '{ __status=$?; builtin trap -p >| "$__folder/traps"; __save $__status false "$@"; } 2> /dev/null; done'
)
GRACE_S = 0.5
"""Seconds in which an interpreter must end its code at a time limit, or is ended itself."""
OWN_GROUP: dict[str, Any] = {"process_group": 0} if sys.version_info >= (3, 11) else {"preexec_fn": os.setpgrp}


def source(name: str) -> bytes:
    with open(f"{os.path.dirname(__file__)}/{name}", "rb") as file:
        return file.read()


PROGRAMS = {name: source(name) for name in ("session.sh", "session.js", "variables.js")}


def signal_group(leader: int, number: int) -> None:
    """Sends a signal to a process group, unless it has ended."""
    with suppress(ProcessLookupError):
        os.killpg(leader, number)


@contextmanager
def interrupts_to(leader: int) -> Iterator[None]:
    """Passes interrupts on to a process group, and interrupts it when the run reaches a time limit."""

    def on_time_limit(*_: object) -> None:
        warden.on_time_limit()
        signal_group(leader, signal.SIGINT)

    before = signal.signal(signal.SIGINT, lambda number, _: signal_group(leader, number))
    signal.signal(signal.SIGXCPU, on_time_limit)
    if warden.is_late:
        on_time_limit()
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
        signal.signal(signal.SIGXCPU, warden.on_time_limit)


class Interpreter:
    """An interpreter with the variables of a context."""

    def __init__(self, language: str, variables: bytes, env: dict[str, str], cwd: str) -> None:
        self.language = language
        # The warden knows the interpreters by this name. In a container the directory is no part of the disk.
        self.folder = tempfile.mkdtemp(prefix="quorun-kernel-", dir="/dev/shm" if os.getppid() == 1 else None)
        if variables:
            self.write("state", variables)
        for name, program in PROGRAMS.items():
            self.write(name, program)
        # The option gives access to Node's own parser.
        command = ["bash", "-c", LOOP, "bash"] if language == "bash" else ["node", "--expose-internals", f"{self.folder}/session.js"]
        reader, self.go = os.pipe()
        self.done, writer = os.pipe()
        command += [str(reader), str(writer), self.folder]
        # In a group of its own, it gets no interrupt that is meant for other code.
        self.process = subprocess.Popen(command, env=env, cwd=cwd, pass_fds=(reader, writer), **OWN_GROUP)
        os.close(reader)
        os.close(writer)
        # With variables, their restore can have ended it.
        if not self.reaches_next() and not variables:
            self.close()
            raise OSError("its interpreter has ended at once")

    def write(self, name: str, content: bytes) -> None:
        """Writes a file for the interpreter."""
        with open(f"{self.folder}/{name}", "wb") as file:
            file.write(content)

    def read(self, name: str) -> bytes:
        """Reads a file of the interpreter."""
        try:
            with open(f"{self.folder}/{name}", "rb") as file:
                return file.read()
        except FileNotFoundError:
            return b""

    def reaches_next(self) -> bool:
        """Waits for the next byte of the interpreter. Returns false if it ends instead."""
        late = 0.0
        # A process that the code has started may keep the pipe open.
        while not select.select([self.done], [], [], 0.1)[0]:
            late += 0.1 * (warden.is_late and not warden.is_upkeep)
            if late > GRACE_S:
                signal_group(self.process.pid, signal.SIGKILL)
            if self.has_ended() and not select.select([self.done], [], [], 0)[0]:
                return False
        return bool(os.read(self.done, 1))

    def wait(self) -> dict[str, Any]:
        """Waits until the code has run, and returns how it went."""
        if self.reaches_next():
            warden.begin_upkeep()
            if self.reaches_next():
                about: dict[str, Any] = json.loads(self.read("about"))
                if about["ended"]:
                    self.process.wait()
                return {"changed": self.read("changed").decode().splitlines(), **about}
        code = self.process.wait()
        return {"code": code if code >= 0 else 128 - code}

    def close(self) -> None:
        """Ends the interpreter."""
        self.process.kill()
        self.process.wait()
        os.close(self.go)
        os.close(self.done)
        shutil.rmtree(self.folder, ignore_errors=True)

    def has_ended(self) -> bool:
        """Returns whether the interpreter cannot run more code."""
        return self.process.poll() is not None

    def run(self, code: str, env: dict[str, str], cwd: "str | None") -> dict[str, Any]:
        """Runs code. `env` and `cwd` apply only to it. The result has `lost` and `changed` if the interpreter has saved its variables."""
        self.write("code", code.encode("utf-8", "surrogateescape"))
        if self.language == "bash":
            words = [f"{name}={shlex.quote(value)}" for name, value in env.items() if name.isidentifier() and name.isascii()]
            enter = f"__back=$PWD; builtin cd -- {shlex.quote(cwd)}; " if cwd else ""
            self.write("run", os.fsencode(enter + " ".join([*words, 'builtin eval "$(< "$__folder/code")"'])))
        else:
            self.write("run", json.dumps({"env": env, "cwd": cwd, "language": self.language}).encode())
        with interrupts_to(self.process.pid):
            with suppress(BrokenPipeError):
                os.write(self.go, b"\n")
            about = self.wait()
        if about.get("error"):
            about["error"] = [about["error"]]
        if about.get("shown") is not None:
            about |= {"display": [{"text/plain": about.pop("shown")}], "value": 0}
        return about
