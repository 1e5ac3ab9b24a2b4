"""Ends a program without Python's finalization, where nobody can notice.

Python destroys all modules at its end. In a forked process this copies most of the template's
memory.
"""

import _thread
import _weakref
import atexit
import gc
import io
import sys

import _quorun_template as changes

from . import libc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FILES = {io.TextIOWrapper, io.BufferedRandom, io.BufferedWriter, io.BufferedReader, io.FileIO}
BUFFERS = {io.BytesIO, io.StringIO}
PROXIES = {_weakref.ProxyType, _weakref.CallableProxyType}
FORGETFUL = {"weakref", "_weakrefset", "logging", "_abc", None}
"""Modules whose callbacks only forget an object."""

exit_process = libc.bind("exit", 1, None)
count_exit_functions = atexit._ncallbacks


def has_finalizer(kind: type) -> bool:
    return any("__del__" in vars(base) for base in kind.__mro__)


def has_effect(callback: "Any") -> bool:
    if type(callback) is type(len):
        # Python's own ones are private.
        return not callback.__name__.startswith("_")
    return callback is not None and (type(callback) is not type(has_effect) or callback.__module__ not in FORGETFUL)


def needs_finalization(streams: "list[Any]") -> bool:
    """Returns whether an object of the program does something when it is destroyed.

    Those of the template are frozen.
    """
    # Objects of a module in C, such as a connection of `sqlite3`, need not show it.
    if sys.modules.keys() - changes.modules.keys() != {"__main__"}:
        return True

    objects: list[Any] = gc.get_objects()
    for kind in set(map(type, objects)) - BUFFERS:
        instances: Any = (item for item in objects if type(item) is kind)
        if kind in FILES:
            is_needed = any(not file.closed and file not in streams for file in instances)
        elif issubclass(kind, type):
            # The collector does not know the objects of a class with empty slots.
            is_needed = any(map(has_finalizer, instances))
        elif issubclass(kind, _weakref.ref):
            is_needed = any(has_effect(reference.__callback__) for reference in instances)
        else:
            is_needed = kind in PROXIES or has_finalizer(kind)
        if is_needed:
            return True
    return False


def find_last_instruction(frame: "Any") -> int:
    return int(frame.f_code.co_code[frame.f_lasti])


def find_return_instruction() -> int:
    """Returns the instruction with which a module ends."""
    variables: dict[str, Any] = {"sys": sys}
    exec("frame = sys._getframe()", variables)  # noqa: S102
    return find_last_instruction(variables["frame"])


RETURN = find_return_instruction()


class Ending:
    """The last of a program's exit functions.

    Python does not tell these the exit code. It is known to be 0 if the program's first frame has
    returned.
    """

    def __init__(self) -> None:
        self.frame: Any = None
        self.streams: list[Any] = []

    def register(self) -> None:
        """Registers it.

        Nothing else may keep it once the program runs: its frame would keep the program's objects
        alive.
        """
        # Those that are registered already would run later.
        if count_exit_functions() > 0:
            return
        atexit.register(self.finish)
        atexit.register(sys.settrace, None)
        atexit.register(sys.setprofile, None)
        own = count_exit_functions()
        atexit._ncallbacks = lambda: max(count_exit_functions() - own, 0)

    def begin(self) -> None:
        """Notes what the program starts with. Call it last."""
        self.streams = [_weakref.ref(stream) for stream in (sys.stdout, sys.stderr)]
        sys.setprofile(self.note_first_frame)

    def note_first_frame(self, frame: "Any", *_: object) -> None:
        if frame.f_globals is vars(sys.modules["__main__"]):
            self.frame = frame
            sys.setprofile(None)

    def has_succeeded(self) -> bool:
        # A tracer can raise an exception at any instruction, and an interactive prompt can follow
        # the program.
        return find_last_instruction(self.frame) == RETURN and not hasattr(sys, "last_type") and not hasattr(sys, "ps1")

    def finish(self) -> None:
        try:
            stdout, stderr = (reference() for reference in self.streams)
            if not self.has_succeeded() or _thread._count() or gc.callbacks or sys.stdout is not stdout or sys.stderr is not stderr:
                return
            streams: list[Any] = [sys.__stdin__, stdout, stderr]
            streams += [stream.buffer for stream in streams]
            streams += [getattr(stream, "raw", None) for stream in streams]
            if needs_finalization(streams):
                return
            stdout.flush()
            stderr.flush()
        except Exception:  # noqa: BLE001 - Python deals with whatever the program has broken
            return
        exit_process(0)
