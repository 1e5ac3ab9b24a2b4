"""The tests' side: what it lets the program do with the tests' objects, and what of their surroundings it passes on."""

from __future__ import annotations

import ast
import builtins
import os
import sys
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NoReturn

from apart_handles import SPECIAL, is_handle
from apart_imports import ALIASES, Imports, ProgramModule
from apart_kinds import library
from apart_needs import Source, walk
from apart_operators import BINARY, COMPARING_METHODS, Operators, guard_broadcasting
from apart_process import Program, guard_subprocesses
from apart_side import Side, flush, is_in_loop, signature_of

FRAMEWORKS = "_pytest", "mock", "pluggy", "pytest", "unittest"
"""Packages whose objects decide results. The program reaches none of their members, and has no twin of their classes."""
NAMING = {"__annotations__", "__dataclass_fields__", "__doc__", "__module__", "__name__", "__qualname__", "__signature__"}
MAPPINGS = {"__annotations__", "__dataclass_fields__", "__dict__"}
ON_OWN_OBJECTS = {"await", "call", "copy", "deepcopy", "delattr", "dir", "getattr", "items", "members", "setattr", "special", "subscript"}
ON_SURROUNDINGS = {"built_in", "nothing", "read"}
INTERNALS = types.CodeType, types.FrameType, types.TracebackType
NAMED_TYPES = type, types.BuiltinFunctionType, types.FunctionType, types.MethodDescriptorType, types.WrapperDescriptorType
STARTING_PROCESSES = {"create_subprocess_exec", "create_subprocess_shell", "popen", "subprocess", "subprocess32", "system"}
INTERRUPT = 2
MAX_GIVEN = 10_000


def is_of_framework(kind: type) -> bool:
    return str(kind.__module__).partition(".")[0] in FRAMEWORKS


def is_small(value: Any) -> bool:
    return len(value) < 100 if type(value) is str else type(value) is int and value.bit_length() < 100


def is_failed_check(error: object) -> bool:
    # The second is of pytest.
    return isinstance(error, AssertionError) or type(error).__name__ == "Failed"


class Surroundings:
    """What the tests change in their process for the program's sake: streams, `input`, arguments, directory, variables and seeds."""

    def __init__(self, words: set[str]) -> None:
        self.words = words
        self.originals = {"stdin": sys.__stdin__, "stdout": sys.__stdout__, "stderr": sys.__stderr__, "input": input, "print": print}
        self.known: dict[str, Any] = {**dict.fromkeys(self.originals, False), "depth": sys.getrecursionlimit()}
        self.variables = dict(os.environ) if words & {"delenv", "environ", "setenv"} else None
        self.seeds: list[tuple[Any, ...]] = []

    def pass_on_seeds(self) -> None:
        if "seed" in self.words:
            for module in "random", *(["numpy.random"] if self.words & {"np", "numpy"} else []):
                with suppress(ImportError):
                    self.watch_seed(module)

    def watch_seed(self, module: str) -> None:
        original = library(module).seed

        def seed(*arguments: Any, **named: Any) -> None:
            original(*arguments, **named)
            self.seeds.append(("seed", module, arguments, tuple(named.items())))

        library(module).seed = seed

    def changes(self, depth: int) -> list[tuple[Any, ...]]:
        now: dict[str, Any] = {
            "stdin": sys.stdin is not self.originals["stdin"],
            "stdout": sys.stdout is not self.originals["stdout"],
            "stderr": sys.stderr is not self.originals["stderr"],
            "input": builtins.input is not self.originals["input"],
            "print": builtins.print is not self.originals["print"],
            "argv": tuple(sys.argv),
            "path": tuple(sys.path),
            "depth": depth,
            "directory": self.known.get("directory") if "chdir" not in self.words and "directory" in self.known else os.getcwd(),
        }
        changes: list[tuple[Any, ...]] = []
        if now != self.known:
            changes += [(name, value) for name, value in now.items() if value != self.known.get(name)]
            self.known = now

        if self.variables is not None:
            # The name of a test can have its expected value.
            variables = {name: value for name, value in os.environ.items() if name != "PYTEST_CURRENT_TEST"}
            changed = [name for name in {*variables, *self.variables} if variables.get(name) != self.variables.get(name)]
            changes += [("variable", name, variables.get(name)) for name in changed]
            self.variables = variables
        changes += self.seeds
        self.seeds = []
        return changes


class TestsSide(Side):
    """The tests' end of the connection. The program reaches only the public members of the objects that the tests hand it."""

    is_program = False

    def __init__(self, program: Program, imports: Imports, sources: dict[str, Source], end: Callable[[str | None], NoReturn]) -> None:
        super().__init__(program.reading, program.writing)
        self.pid = program.pid
        self.imports = imports
        self.sources = [*sources.values()]
        self.words: set[str] = set().union(*(source.words for source in self.sources))
        self.on_end = end
        self.surroundings = Surroundings(self.words)
        self.operators = Operators(self.ask, self.note, sources)
        self.notes: list[str] = []
        """Reasons for which the program's operators have had no say, since the caller has last cleared them."""
        self.names: dict[str, Any] = {}
        """Global names of assertions."""
        self.watched: dict[str, Any] = {}
        """Those that the program has, with the values that it has given them."""
        self.offered: set[str] = set()
        """Those that it gets once they are defined."""
        self.given: dict[object, object] = {}
        """The short texts and the numbers among recent arguments."""
        self.depth = sys.getrecursionlimit()
        imports.install(self)
        # A program lifts this limit for its large integers, which the tests then convert too.
        if hasattr(sys, "set_int_max_str_digits"):
            sys.set_int_max_str_digits(0)
        self.surroundings.pass_on_seeds()
        if not self.words.isdisjoint(STARTING_PROCESSES):
            guard_subprocesses()
        guard_broadcasting(self.words)

    def end(self, reason: str | None) -> NoReturn:
        self.on_end(reason)

    def note(self, reason: str) -> None:
        self.notes[:] = [reason]

    def send(self, kind: str, *values: Any) -> None:
        self.depth = sys.getrecursionlimit()
        super().send(kind, *values)

    def ask(self, operation: str, *arguments: Any) -> Any:
        __tracebackhide__ = True
        self.operators.ordered = None
        try:
            if operation in ("call", "special") and is_in_loop():
                return super().ask("in_loop", operation, *arguments)
            return super().ask(operation, *arguments)
        except StopIteration as stop:
            # Only an iterator may end a loop of the tests, such as that of `map`.
            if "StopIteration" in self.words or (operation == "special" and arguments[2] == "__next__"):
                raise
            raise RuntimeError("the program has raised StopIteration") from stop

    def news(self, kind: str) -> tuple[Any, ...]:
        flush(sys.__stdout__, sys.__stderr__)
        news = self.surroundings.changes(self.depth)
        for name in self.offered.intersection(self.names):
            self.offered.remove(name)
            news.append(("name", name, self.names[name]))
        return tuple(news)

    def learn(self, news: tuple[Any, ...]) -> None:
        for subject, *details in news:
            if subject in ("stdout", "stderr"):
                with suppress(Exception):
                    getattr(sys, subject).write(str(details[0]))
            elif details[0] in self.watched and self.names.get(details[0]) is self.watched[details[0]]:
                # The tests have not bound this name themselves, as with `from math import *`.
                self.names[details[0]] = self.watched[details[0]] = self.library_meant(details[0]) or details[1]

    def recognize(self, result: Any, arguments: tuple[Any, ...]) -> object:
        """Gives a text or a number that the program has kept its identity again, because tests compare these with `is`."""
        if is_small(result):
            result = self.given.get(result, sys.intern(result) if type(result) is str else result)
        if len(self.given) > MAX_GIVEN:
            self.given.clear()
        for argument in arguments:
            if is_small(argument):
                self.given[argument] = argument
        return result

    def interrupt(self) -> None:
        os.kill(self.pid, INTERRUPT)
        self.wait()

    def describe_error(self, error: BaseException) -> tuple[Any, ...]:
        # A failed check quotes its expected value.
        return AssertionError() if is_failed_check(error) else error, (), (), None, False

    def is_secret(self, file: str) -> bool:
        return self.imports.is_secret(file)

    def may_be_twin(self, module: types.ModuleType, kind: type) -> bool:
        is_trusted = self.imports.is_own_module(module) or self.imports.is_library_module(module)
        return is_trusted and not any(map(is_of_framework, kind.__mro__))

    def replace(self, value: object) -> object:
        if type(value) is ProgramModule:
            return vars(value).get("__handle__")
        return None if type(value) in INTERNALS or (type(value) is types.ModuleType and not self.name_in_library(value)) else value

    def name_in_library(self, value: Any) -> tuple[str, str] | None:
        if type(value) is types.ModuleType:
            return (value.__name__, "") if self.imports.is_library_module(value) else None
        if not issubclass(type(value), NAMED_TYPES) and type(value).__name__ != "ufunc":
            return None

        name = getattr(value, "__qualname__", value.__name__)
        home = getattr(value, "__module__", None) or ("numpy" if type(value).__name__ == "ufunc" else "builtins")
        module = found = sys.modules.get(home)
        for part in name.split("."):
            found = getattr(found, part, None)
        return (home, name) if module and found is value and self.imports.is_library_module(module) else None

    # The program's objects

    def library_meant(self, name: str) -> types.ModuleType | None:
        """Returns a library if the tests use this name as one, and have left its import to the program."""
        members: set[str] = set().union(*(source.members.get(name, ()) for source in self.sources))
        if not members or any(name in source.bound for source in self.sources):
            return None
        module = self.imports.library_for(name)
        return module if module and all(hasattr(module, member) for member in members) else None

    def adopt_global(self, name: str, value: object) -> object:
        """Returns what the tests get for a global name of the program. For a library, they get their own."""
        # A package of the program can have a module with the name of a library.
        if is_handle(value) and type(value).__name__ == "module" and getattr(value, "__name__", "") == ALIASES.get(name, name):
            return self.imports.library_for(name) or value
        return self.library_meant(name) or value

    def attribute(self, handle: object, name: str) -> Any:
        __tracebackhide__ = True
        value = self.ask("getattr", handle, name)
        if type(handle).__name__ == "module":
            return self.adopt_global(name, value)
        if name in COMPARING_METHODS and callable(value) and not issubclass(type(handle), type):
            return self.operators.guard_method(handle, name, value)
        return value

    def apply(self, owner: type, name: str, handle: object, arguments: tuple[Any, ...], named: dict[str, Any]) -> Any:
        __tracebackhide__ = True

        def send(*operands: Any) -> Any:
            __tracebackhide__ = True
            return Side.apply(self, owner, name, handle, operands, named)

        if name == "__exit__" and is_failed_check(arguments[1]) and arguments[1] is not self.caught:
            send(AssertionError, AssertionError(), None)
            return False
        if name not in BINARY or len(arguments) != 1 or self.is_busy():
            return send(*arguments)
        return self.operators.apply(name, handle, arguments[0], send)

    # The program's requests

    def check_request(self, operation: str, arguments: list[Any]) -> None:
        if operation in ON_SURROUNDINGS:
            return
        if operation not in ON_OWN_OBJECTS or not self.table.is_own(arguments[0]):
            raise TypeError("the program cannot do that with an object of the tests")

        target = arguments[0]
        is_class = isinstance(target, type)
        kind = target if is_class else type(target)
        is_of_tests = self.imports.is_own_module(sys.modules.get(kind.__module__))
        # The class of a file, for one, would open any other.
        if is_class and (not is_of_tests or operation in ("setattr", "delattr")):
            raise AttributeError(f"the program cannot use the class {kind.__name__} of the tests in this way")

        if operation == "special":
            if arguments[2] not in SPECIAL or not any(arguments[1] is base for base in kind.__mro__):
                raise TypeError("the program cannot do that with an object of the tests")
        elif operation.endswith("attr") and not self.is_public(kind, arguments[1], operation, is_of_tests):
            raise AttributeError(f"{kind.__name__!r} object has no attribute {arguments[1]!r} that the program can use")
        elif operation == "setattr" and is_of_framework(kind) and not self.table.is_own(arguments[2]) and self.leads_to_check(arguments[1]):
            raise AttributeError(f"the program cannot replace {arguments[1]!r}, which the tests check as a mock")

    def leads_to_check(self, name: str) -> bool:
        """Returns whether the tests take an attribute on their way to an assertion of a mock, as in `mailer.send.assert_called()`."""
        attributes = (node for source in self.sources if name in source.attributes for node in source.nodes if type(node) is ast.Attribute)
        return any(getattr(part, "attr", "") == name for node in attributes if node.attr.startswith("assert_") for part in walk(node.value))

    @staticmethod
    def is_public(kind: type, name: str, operation: str, is_of_tests: bool) -> bool:
        if type(name) is not str:
            return False
        # A test case has its result among its private members.
        is_open = is_of_tests and not any(map(is_of_framework, kind.__mro__))
        if name in NAMING or (name == "__dict__" and is_open):
            return operation == "getattr"
        if name.startswith("__" if is_open or kind.__module__ == "dataclasses" else "_"):
            return False

        owners = [base for base in kind.__mro__ if name in vars(base)]
        # A format can name any attribute of its arguments.
        if str in owners and name.startswith("format") or any(map(is_of_framework, owners)):
            return False
        is_method = bool(owners) and isinstance(vars(owners[0])[name], types.FunctionType)
        return operation == "getattr" or not is_method

    def do_getattr(self, value: object, name: str) -> Any:
        if name == "__signature__":
            return signature_of(value)
        found = getattr(value, name)
        # The program must not change these through its copy.
        return {key: own for key, own in found.items() if not key.startswith("__")} if name in MAPPINGS else found

    def do_nothing(self) -> None:
        """Takes the output that comes with the request."""

    def do_built_in(self, name: str, named: Any, *arguments: Any) -> Any:
        if name not in ("input", "print") or not self.surroundings.known[name]:
            raise TypeError(f"the tests have not replaced {name}")
        return getattr(builtins, name)(*arguments, **dict(named or ()))

    def do_read(self, method: str, is_binary: bool, *size: int) -> Any:
        if method not in ("read", "readline", "readlines"):
            raise TypeError(method)
        return getattr(sys.stdin.buffer if is_binary else sys.stdin, method)(*size)
