"""Template for the host's own CPython, without a compiler.

It is the counterpart of the image's hook.c and python.c.

The template waits in a hook that Python calls with the path of its program, as the last step of its
start. A forked process puts the name of its own program into the interpreter's configuration, and
returns from that hook. Python then runs the file as it always does, with no frame of the template
below it. `quorun_template`, which the image has too, imports modules and hides them.

Whatever a program's process relies on is tried before the greeting. After an error there, the
warden starts programs plainly.
"""

import os
import sys

if sys.implementation.name != "cpython" or sys.version_info < (3, 9) or "t" in sys.abiflags:
    raise RuntimeError("it is no CPython from 3.9 on with a global lock")

import _quorun_template as changes
import quorun_template as shared

from . import interpreter, process, protocol
from .ending import Ending
from .preloaded import Preloaded

ARCHIVE_END = b"PK\5\6"
ARCHIVE_END_SIZE = 65557
"""An archive has its directory at the end, with a comment of up to 64 KiB."""

kept: list[object] = []
"""Objects that Python goes on to use without a reference of its own."""


def is_plain_file(path: str) -> bool:
    """Returns whether Python would run a path itself, and not import from it."""
    try:
        file = os.open(path, os.O_RDONLY)
    except OSError:
        return False
    try:
        size = os.lseek(file, 0, os.SEEK_END)
        length = min(size, ARCHIVE_END_SIZE)
        return ARCHIVE_END not in os.pread(file, length, size - length)
    except OSError:
        return False
    finally:
        os.close(file)


class Template:
    """The waiting interpreter, and in a fork the start of its program."""

    def __init__(self, path: str, modules: set[str]) -> None:
        if sys.flags.inspect or shared.system.stdout.write_through:
            raise RuntimeError("it is interactive or unbuffered")
        self.command = [os.fsdecode(word) for word in process.read_own("cmdline").split(b"\0")[:-1]]
        self.config = interpreter.Config(path)
        self.process = process.Process()
        self.request = protocol.Request()
        kept.append(self.request)
        self.ending = Ending()
        self.ending.register()

        self.preloaded = Preloaded(modules)
        shared.ready.update((unbuffered, shared.streams(unbuffered)) for unbuffered in (False, True))
        shared.prepare()

    def fork_programs(self) -> None:
        """Serves the warden. Returns only in the process of a program, with its request."""
        request = self.request
        result = protocol.HAS_SPARES
        while True:
            protocol.answer(result)
            request.receive()
            if request.action == protocol.IMPORT:
                self.preloaded.load(request.read_name().decode())
                process.end_thread_pools()
                process.check_private_memory()
                result = 0
            elif (result := self.process.fork()) == 0:
                break
            request.erase()

        if request.action == protocol.SPARE:
            os.dup2(request.descriptors[0], protocol.SOCKET)
            request.erase()
            shared.rehearse()
            request.receive()
            protocol.answer(0)

    def begin_program(self) -> None:
        """Gives the process and the interpreter what they would have after a plain start."""
        self.process.prepare(self.request)
        address, arguments, environment = self.request.read_command()
        changes.environment = self.process.take_command(address, arguments, environment)

        # Python 3.9 has no such attribute, but `begin` counts its words.
        sys.orig_argv = self.command
        path = shared.begin(arguments, environment)
        if sys.version_info < (3, 10):
            del sys.orig_argv
        if not is_plain_file(path):
            process.start_plainly(address, arguments)

        # Python sets these itself.
        main = sys.modules["__main__"]
        del main.__file__, vars(main)["__cached__"]

        self.preloaded.reset_known()
        self.config.set_program(sys.argv[0], path)
        interpreter.measure_stack()
        if shared.system.stdout.write_through:
            interpreter.unbuffer_streams()
        os.close(self.request.descriptors[process.REPORT])
        self.ending.begin()


def serve(path: str, modules: set[str], finders: dict[str, object]) -> None:
    """Forks programs, and returns in each of them.

    `modules` and `finders` are what Python had before it imported this package.
    """
    for name in set(sys.modules) - modules:
        if name.startswith(("quorun_", "_quorun_", "_ctypes")):
            kept.append(sys.modules.pop(name))
    # Python enters the result of the hook into the dictionary that it has now.
    kept.append(sys.path_importer_cache)
    del finders[path]
    shared.finders = shared.system.path_importer_cache = finders

    template = Template(path, modules)
    template.fork_programs()
    try:
        template.begin_program()
    except BaseException as error:  # noqa: BLE001 - the warden reports it
        template.process.fail(template.request, error)
