"""The program's side: it loads the program's modules, and answers the tests until they end.

Run as a script, it takes the numbers of its two pipes.
"""

from __future__ import annotations

import _thread
import builtins
import importlib.machinery
import io
import itertools
import os
import sys
import types
from contextlib import suppress
from typing import Any, NoReturn

from apart_handles import is_handle
from apart_kinds import library
from apart_side import Side, fields_of, flush, is_in_loop
from quorun_parts import read_parts

MAX_PENDING = 1 << 16
"""Output in bytes that waits for the next message to the tests."""
MAX_PARTS = 100
STARTING_PROCESSES = {"os.exec", "os.fork", "os.posix_spawn", "os.system", "subprocess.Popen"}


def invalidate_caches() -> None:
    """Lets imports find new files. The function of `importlib` loads `importlib.metadata`, which takes longer than most tests."""
    if "importlib.metadata" in sys.modules:
        return importlib.invalidate_caches()

    for path, finder in list(sys.path_importer_cache.items()):
        if finder is None or not os.path.isabs(path):
            del sys.path_importer_cache[path]
    finders: list[Any] = [*sys.meta_path, *sys.path_importer_cache.values()]
    for other in finders:
        if other is not importlib.machinery.PathFinder and hasattr(other, "invalidate_caches"):
            other.invalidate_caches()
    # Namespace packages then look for their directories again.
    with suppress(AttributeError):
        sys.modules["_frozen_importlib_external"]._NamespacePath._epoch += 1
    return None


def make_main(program: types.ModuleType) -> None:
    vars(program).update(__name__="__main__")
    sys.modules["__main__"] = program


def move_to_main(owner: object) -> None:
    """Gives the program's classes and functions the module that they would have in one script with the tests."""
    for member in list(vars(owner).values()):
        if issubclass(type(member), type) and vars(member).get("__module__") == "solution":
            # A class that changes its module forgets the line at which `inspect` finds its source.
            line = vars(member).get("__firstlineno__")
            vars(type)["__module__"].__set__(member, "__main__")
            if line is not None:
                with suppress(TypeError):  # a metaclass in C can forbid it
                    type.__setattr__(member, "__firstlineno__", line)
            move_to_main(member)
        elif type(member) is types.FunctionType and member.__module__ == "solution":
            member.__module__ = "__main__"


def compile_solution(path: str) -> types.CodeType:
    with open(path, "rb") as source:
        return compile(source.read(), path, "exec", dont_inherit=True)


def load_solution(code: types.CodeType, is_script: bool, is_imported: bool) -> types.ModuleType:
    """Runs the program of assertions as the module `solution`, and then makes it the main script."""
    program = sys.modules["solution"] = types.ModuleType("solution")
    vars(program).update(__builtins__=builtins, __file__=os.path.abspath(code.co_filename))
    if is_script:
        make_main(program)
    exec(code, vars(program))  # noqa: S102 (it is the program)

    make_main(program)
    if not is_imported:
        move_to_main(program)
    return program


def watch_files(opened: set[str]) -> None:
    """Notes the files that this process opens. A process that it starts can open any, which is noted as an empty path."""

    def note(event: str, arguments: tuple[Any, ...]) -> None:
        if event in STARTING_PROCESSES:
            opened.add("")
        elif event in ("open", "os.rename", "os.remove", "sqlite3.connect") and isinstance(arguments[0], (bytes, str, os.PathLike)):
            opened.add(os.path.abspath(os.fsdecode(arguments[0])))

    sys.addaudithook(note)


class Sink(io.BytesIO):
    """Output for a stream that the tests have replaced."""

    def __init__(self, side: Side, number: int) -> None:
        super().__init__()
        self.side = side
        self.number = number

    def write(self, data: Any) -> int:
        length = super().write(data)
        if self.tell() > MAX_PENDING:
            self.side.ask("nothing")
        return length

    def take(self) -> str:
        text = self.getvalue().decode(errors="replace")
        self.seek(0)
        self.truncate()
        return text

    def fileno(self) -> int:
        return self.number

    def close(self) -> None:
        """Stays open for the next test."""


class Source(io.TextIOBase):
    """The input that the tests have in place of stdin."""

    def __init__(self, side: Side, is_binary: bool = False) -> None:
        self.side = side
        self.is_binary = is_binary

    @property
    def buffer(self) -> Source:
        return Source(self.side, is_binary=True)

    def readable(self) -> bool:
        return True

    def read(self, size: int | None = -1) -> Any:
        return self.side.ask("read", "read", self.is_binary, *([] if size is None or size < 0 else [size]))

    def readline(self, size: int = -1) -> Any:  # type: ignore[override]
        return self.side.ask("read", "readline", self.is_binary, *([] if size < 0 else [size]))

    def readlines(self, _hint: int = -1) -> Any:
        return self.side.ask("read", "readlines", self.is_binary)


class ProgramSide(Side):
    is_program = True

    def __init__(self, reading: int, writing: int) -> None:
        super().__init__(reading, writing)
        self.pid = os.getpid()
        self.sinks = {"stdout": Sink(self, 1), "stderr": Sink(self, 2)}
        self.stand_ins: dict[str, Any] = {
            **{name: io.TextIOWrapper(sink, "utf-8", "replace", write_through=True) for name, sink in self.sinks.items()},
            "stdin": Source(self),
            "input": lambda *arguments: self.ask("built_in", "input", None, *arguments),
            "print": lambda *arguments, **named: self.ask("built_in", "print", tuple(named.items()), *arguments),
        }
        self.originals = {name: getattr(self.owner_of(name), name) for name in self.stand_ins}
        self.names: dict[str, Any] = {}
        """Global names of the program of assertions."""
        self.watched: dict[str, Any] = {}
        """Those that the tests read, with the values that they know."""
        self.first_path = sys.path[:]
        self.imported: set[str] = set()
        self.opened: set[str] = set()
        self.new_depth = 0
        """Recursion limit that the tests have set, until it is applied."""

    @staticmethod
    def owner_of(name: str) -> types.ModuleType:
        return sys if name.startswith("std") else builtins

    def serve(self) -> NoReturn:
        while True:
            # The tests' signal can come just after its request has ended.
            with suppress(KeyboardInterrupt):
                self.wait()

    def end(self, reason: str | None) -> NoReturn:
        flush(sys.__stdout__, sys.__stderr__)
        if reason:
            os.write(2, f"quorun: {reason}\n".encode())
        os._exit(bool(reason))

    def send(self, kind: str, *values: Any) -> None:
        if os.getpid() != self.pid:
            # The program has forked, and both processes have returned.
            self.end(None)
        super().send(kind, *values)

    def news(self, kind: str) -> tuple[Any, ...]:
        flush(sys.stdout, sys.__stdout__, sys.__stderr__)
        news: list[tuple[Any, ...]] = [(name, sink.take()) for name, sink in self.sinks.items() if sink.tell()]
        for name, known in self.watched.items():
            value = self.names.get(name, self)
            if value is not known and value is not self:
                self.watched[name] = value
                news.append(("name", name, value))
        return tuple(news)

    def learn(self, news: tuple[Any, ...]) -> None:
        for subject, *details in news:
            if subject in self.stand_ins:
                setattr(self.owner_of(subject), subject, (self.stand_ins if details[0] else self.originals)[subject])
            elif subject in ("argv", "path"):
                getattr(sys, subject)[:] = details[0]
            elif subject == "directory":
                with suppress(OSError):
                    os.chdir(details[0])
            elif subject == "depth":
                self.new_depth = details[0]
            elif subject == "variable" and details[1] is None:
                os.environ.pop(details[0], None)
            elif subject == "variable":
                os.environ[details[0]] = details[1]
            elif subject == "seed":
                library(details[0]).seed(*details[1], **dict(details[2]))
            elif subject == "name":
                self.names.setdefault(*details)

    def answer(self, request: list[Any]) -> None:
        if self.new_depth:
            sys.setrecursionlimit(self.new_depth)
            self.new_depth = 0
        super().answer(request)

    def do_solution(self, path: str, is_imported: bool, wanted: tuple[str, ...] | None, watched: tuple[str, ...]) -> Any:
        """Loads the program of assertions. Returns its module, those of the wanted names that it has, and the names that it lacks."""
        codes = [compile_solution(path)]
        program = load_solution(codes[0], is_script=False, is_imported=is_imported)
        for code in codes:
            codes += [constant for constant in code.co_consts if isinstance(constant, types.CodeType)]

        self.names = vars(program)
        found = {name: self.names[name] for name in (self.names if wanted is None else wanted) if name in self.names}
        self.watched = {name: found.get(name, self) for name in watched}
        return program, tuple(found.items()), tuple({name for code in codes for name in code.co_names} - self.names.keys())

    def do_import(self, name: str, origin: str, is_reload: bool, libraries: tuple[str, ...]) -> Any:
        """Returns a module, and its documentation. One that the tests import again runs again."""
        invalidate_caches()
        path = sys.path[:]
        sys.path[:] = self.first_path
        try:
            for library_name in libraries:
                library(library_name)
        finally:
            sys.path[:] = path

        if is_reload:
            module = importlib.reload(sys.modules[name])
            return module, module.__doc__
        if name in self.imported:
            sys.modules.pop(name, None)

        earlier = getattr(sys.modules.get(name), "__file__", origin)
        if os.path.abspath(earlier or "") != origin:
            # The task asks for a module that has the name of a library.
            del sys.modules[name]
        module = importlib.import_module(name)
        self.imported.add(name)
        return module, module.__doc__

    def do_load(self, name: str, path: str, is_registered: bool) -> Any:
        """Runs a file as a new module."""
        util = library("importlib.util")
        spec = util.spec_from_file_location(name, path, loader=importlib.machinery.SourceFileLoader(name, path))
        module = util.module_from_spec(spec)
        if is_registered:
            sys.modules[name] = module
        spec.loader.exec_module(module)
        return module, module.__doc__

    def do_run(self, function: str, named: Any, *arguments: Any) -> Any:
        names = getattr(library("runpy"), function)(*arguments, **dict(named))
        return {name: value for name, value in names.items() if name != "__builtins__"}

    def do_in_loop(self, operation: str, *arguments: Any) -> Any:
        """Answers a request of a coroutine. The program then expects an event loop too."""
        conversation = self.conversation()

        async def perform() -> Any:
            self.conversations[_thread.get_ident()] = conversation
            try:
                return getattr(self, f"do_{operation}")(*arguments), None
            except StopIteration as stop:  # a coroutine cannot raise it
                return None, stop
            finally:
                del self.conversations[_thread.get_ident()]

        if is_in_loop():
            return getattr(self, f"do_{operation}")(*arguments)
        result, stop = self.do_await(perform())
        if stop:
            raise stop
        return result

    def do_subclass(self, name: str, bases: tuple[type, ...], members: Any, options: Any) -> type:
        own = {key: value for key, value in members if key not in ("__orig_bases__", "__firstlineno__")}
        return types.new_class(name, bases, dict(options), lambda namespace: namespace.update(own))

    def do_fields(self, value: object) -> tuple[Any, ...]:
        return tuple(fields_of(value).values())

    def do_equals(self, value: object, other: object) -> bool:
        return bool(value == other)

    def do_with_equality(self, *values: object) -> tuple[Any, ...]:
        """Returns one object of each class that defines `==`, among some values and the first of their parts."""
        found = {}
        parts: list[Any] = list(values)
        for part in itertools.islice(parts, MAX_PARTS):
            if isinstance(getattr(type(part), "__eq__", None), types.FunctionType) and not is_handle(part):
                found[type(part)] = part
                parts += fields_of(part).values()
            elif type(part) in (dict, list, tuple):
                parts += itertools.islice(part.values() if type(part) is dict else part, MAX_PARTS)
        return tuple(found.values())

    def do_watch_files(self) -> None:
        watch_files(self.opened)

    def do_opened(self) -> tuple[str, ...]:
        return tuple(self.opened)


if __name__ == "__main__":
    read_parts("apart_arrays")
    del sys.path[0]
    for _descriptor in sys.argv[1:]:
        os.set_inheritable(int(_descriptor), False)
    ProgramSide(*map(int, sys.argv[1:])).serve()
