"""What the sources of tests say about the program: which of its names they ask for, and whether they need its process.

Only the tests are read, so no program can choose the answer.
"""

from __future__ import annotations

import ast
import builtins
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

FUNCTIONS = ast.AsyncFunctionDef, ast.FunctionDef
DEFINITIONS = (*FUNCTIONS, ast.ClassDef)
BUILT_IN = {name for name in vars(builtins) if not name.startswith("_")}
PASSED_ON = {"argv", "environ", "input", "print", "stderr", "stdin", "stdout"}
"""What tests can replace for a program in another process."""
IN_PROCESS_MODULES = {
    *("cProfile", "ctypes", "dis", "doctest", "gc", "ipaddress", "logging", "multiprocessing", "pickle", "shelve", "timeit", "tkinter"),
    *("trace", "tracemalloc", "turtle", "weakref", "xml"),
}
"""Standard modules that examine the program's process, or have objects that do not cross."""
CROSSING_LIBRARIES = {"_pytest", "dateutil", "gradescope_utils", "hypothesis", "mock", "numpy", "pandas", "parameterized", "pytest"} | {
    "pytz", "six", "timeout_decorator", "typing_extensions", "yaml",
}  # fmt: skip
"""The other installed libraries have objects that do not cross."""
IN_PROCESS_NAMES = {
    *("assertLogs", "assertNoLogs", "assertWarns", "assertWarnsRegex", "caplog", "capfd", "capfdbinary", "catch_warnings"),
    *("deprecated_call", "recwarn", "warns", "mocker", "ProcessPoolExecutor", "get_type_hints", "getsizeof", "getrefcount"),
    *("ABCMeta", "getattr_static", "getcontext", "localcontext", "setcontext"),
    *("setprofile", "settrace", "shares_memory", "may_share_memory", "load_module", "load_source"),
}
CLOCKS = "monotonic", "perf_counter", "process_time", "time"
"""Tests that time the program would time the crossing too."""
IN_PROCESS_MEMBERS = {"os.dup2", "os.fork", *(f"time.{clock}{unit}" for clock in CLOCKS for unit in ("", "_ns"))}
CROSSING_ASYNCIO = {"create_task", "gather", "get_event_loop", "iscoroutine", "iscoroutinefunction", "new_event_loop", "run", "sleep"} | {
    "set_event_loop"
}
AROUND_TESTS = "setUp", "tearDown", "asyncSetUp", "asyncTearDown", "setup", "teardown", "pytest_", "load_tests", "__"
"""Beginnings of the names of functions that a framework calls by itself."""


def path_of(node: Any) -> str:
    """Returns the dotted name that a node is, with `?` for any other part."""
    if isinstance(node, ast.Attribute):
        return f"{path_of(node.value)}.{node.attr}"
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    return getattr(node, "id", "?")


def walk(node: ast.AST) -> list[Any]:
    """Returns a node and all below it, but not the constants, of which tests can have very many."""
    nodes: list[Any] = [node]
    for parent in nodes:
        for field in parent._fields:
            value = getattr(parent, field, None)
            for child in value if type(value) is list else (value,):
                if isinstance(child, ast.AST) and type(child) not in (ast.Constant, ast.Load):
                    nodes.append(child)
    return nodes


class Source:
    """One file of tests, or an assertion."""

    def __init__(self, tree: ast.Module, setup: Source | None = None) -> None:
        self.tree = tree
        self.nodes = walk(tree)
        self.read: set[str] = set()
        self.assigned: set[str] = set()
        self.bound: set[str] = set()
        """Names that it gives a value in any way, also as parameters."""
        self.attributes: set[str] = set()
        self.members: dict[str, set[str]] = {}
        """The attributes that it takes of each name."""
        self.origins: dict[str, str] = dict(setup.origins) if setup else {}
        """The full name of each import."""
        self.modules: set[str] = set()

        for node in self.nodes:
            kind = type(node)
            if kind is ast.Name:
                (self.read if type(node.ctx) is ast.Load else self.assigned).add(node.id)
            elif kind is ast.Attribute:
                self.attributes.add(node.attr)
                if type(node.value) is ast.Name:
                    self.members.setdefault(node.value.id, set()).add(node.attr)
            elif kind is ast.arg:
                self.bound.add(node.arg)
            elif kind in DEFINITIONS or (kind is ast.ExceptHandler and node.name):
                self.bound.add(node.name)
            elif kind is ast.AugAssign:
                self.read.add(path_of(node.target))
            elif kind is ast.Import:
                for alias in node.names:
                    self.modules.add(alias.name)
                    top = alias.name.partition(".")[0]
                    self.origins[alias.asname or top] = alias.name if alias.asname else top
            elif kind is ast.ImportFrom:
                module = "." * node.level + (node.module or "")
                self.modules.add(module)
                self.origins.update((alias.asname or alias.name, f"{module}.{alias.name}") for alias in node.names)

        self.definitions = [node for node in self.nodes if type(node) in DEFINITIONS]
        self.bound.update(self.origins, self.assigned)
        self.words = self.read.union(self.bound, self.attributes, *(name.split(".") for name in [*self.modules, *self.origins.values()]))


def is_check(node: ast.AST) -> bool:
    return isinstance(node, ast.Assert) or (isinstance(node, ast.Call) and path_of(node.func).rpartition(".")[2].startswith("assert"))


def asked_built_ins(sources: list[Source], find_library: Callable[[str], Any]) -> set[str]:
    """Returns the built-in functions whose names the task asks for, because the tests would else test nothing."""
    bound: set[str] = set().union(*(source.bound for source in sources))
    free = set().union(*(source.read for source in sources)) - bound
    nodes = [node for source in sources for node in source.nodes]
    calls = [node for node in nodes if type(node) is ast.Call and path_of(node.func) in free & BUILT_IN]
    if not calls:
        return set()

    def names_in(*parts: ast.AST) -> set[str]:
        return {node.id for part in parts for node in walk(part) if type(node) is ast.Name}

    def first_call(*parts: ast.AST) -> set[str]:
        own = [node for part in parts for node in walk(part) if node in calls]
        innermost = [call for call in own if not any(inner in own for inner in walk(call)[1:])]
        return {path_of(min(innermost, key=lambda call: (call.lineno, call.col_offset)).func)} if innermost else set()

    checks = [[node.test] if isinstance(node, ast.Assert) else node.args[:2] for node in nodes if is_check(node)]
    packages = {origin.partition(".")[0] for source in sources for name, origin in source.origins.items() if name in source.read}
    if free <= BUILT_IN and all(package in sys.builtin_module_names or package and find_library(package) for package in packages):
        # The tests have no other name of the program.
        results = [[node.value] for node in nodes if type(node) is ast.Assign and node.value in calls]
        return set().union(*(first_call(*parts) for parts in checks + results))

    # A function that also gets anything but constants can be one with which they examine a result.
    examining = {path_of(call.func) for call in calls if not names_in(*call.args) <= BUILT_IN - bound}
    return set().union(*(first_call(*parts) for parts in checks if names_in(*parts) <= BUILT_IN - bound)) - examining


class Needs:
    """Finds the code in tests that works only in the program's process."""

    def __init__(self, sources: dict[str, Source], find_library: Callable[[str], Any]) -> None:
        self.sources = sources
        self.find_library = find_library
        self.libraries: dict[str, str | None] = {}

    def origin_of_library(self, package: str) -> str | None:
        """Returns the path of a library, or None if there is none of this name."""
        if package not in self.libraries:
            spec = None if package in sys.builtin_module_names or not package else self.find_library(package)
            self.libraries[package] = "built-in" if package in sys.builtin_module_names else spec and str(spec.origin)
        return self.libraries[package]

    def reason(self, source: Source, nodes: Iterable[Any]) -> str | None:
        """Returns the first thing in some code that needs the program's process."""

        def full(node: Any) -> str:
            first, dot, rest = path_of(node).partition(".")
            return source.origins.get(first, first) + dot + rest

        for node in nodes:
            kind = type(node)
            if kind in (ast.Name, ast.Attribute) and type(node.ctx) is ast.Load:
                is_imported = path_of(node).partition(".")[0] in source.origins
                if self.is_in_process(full(node), is_imported, source):
                    return full(node)
            elif kind is ast.Call and full(node.func) == "vars" and any(path_of(own) in source.origins for own in node.args):
                return "vars of a module or a class"
            elif kind is ast.Call and full(node.func) == "pytest.main" and names_file(node):
                return "pytest.main with a file"
            elif kind is ast.arg and node.arg in IN_PROCESS_NAMES:
                return str(node.arg)
            elif kind is ast.Call and (target := self.patched(node, full(node.func), source)):
                return f"the replacement of {target}"
            elif kind is ast.Attribute and self.is_of_library(node, source) and node.attr not in PASSED_ON:
                return f"the replacement of {full(node)}"
            elif kind is ast.Subscript and type(node.ctx) is ast.Store and full(node.value) == "sys.modules":
                return "the replacement of a module"
        return None

    def is_in_process(self, name: str, is_imported: bool, source: Source) -> bool:
        package, *members = name.split(".")
        if not is_imported:
            if not members:
                return name in ("eval", "exec") and name not in source.bound
            return members[-1] in IN_PROCESS_NAMES or (members == ["__dict__"] and package[:1].isupper())

        origin = self.origin_of_library(package)
        if origin is None:
            return members[-1:] == ["__dict__"] and (len(members) == 1 or members[-2][:1].isupper())
        if package == "asyncio":
            return bool(members) and members[0] not in CROSSING_ASYNCIO
        is_foreign = "-packages/" in origin and package not in CROSSING_LIBRARIES
        return is_foreign or package in IN_PROCESS_MODULES or name in IN_PROCESS_MEMBERS or not IN_PROCESS_NAMES.isdisjoint(members)

    def is_of_library(self, attribute: ast.Attribute, source: Source) -> bool:
        """Returns whether an attribute that the tests assign is one of a library, or hides a built-in function in the program."""
        first, *middle, last = path_of(attribute).split(".")
        if first not in source.origins:
            return False
        package = source.origins[first].partition(".")[0]
        if package in ("unittest", "pytest", "numpy", "pandas"):
            return False
        return any(map(self.origin_of_library, [package, *middle[:1]])) or (not middle and last in BUILT_IN)

    @staticmethod
    def patched(call: ast.Call, function: str, source: Source) -> str | None:
        """Returns what a call replaces, unless the program gets the replacement anyway."""
        parts = function.split(".")
        is_mock = "patch" in parts[-2:] and "mock" in source.words and parts[-1] != "stopall"
        is_monkeypatch = len(parts) > 1 and parts[-1] in ("setattr", "delattr", "setitem")
        is_assignment = function == "setattr" and bool(call.args) and path_of(call.args[0]) in source.origins
        if not (is_mock or is_monkeypatch or is_assignment) or not call.args:
            return None

        target = path_of(call.args[0])
        names_member = parts[-1] not in ("dict", "patch", "setitem") and not isinstance(call.args[0], ast.Constant)
        if names_member and len(call.args) > 1:
            target += f".{path_of(call.args[1])}"
        return None if target.rpartition(".")[2] in PASSED_ON or target.startswith(("/", "http")) else target

    def outside_tests(self, source: Source) -> Iterator[Any]:
        """Yields the nodes of a file that run when it is loaded, or around all its tests."""
        statements = list(source.tree.body)
        for statement in statements:
            if isinstance(statement, ast.ClassDef):
                statements += [member for member in statement.body if not isinstance(member, FUNCTIONS)]
            elif not isinstance(statement, FUNCTIONS) or statement.name.startswith(AROUND_TESTS) or is_automatic(statement):
                yield from walk(statement)

    def of_files(self) -> str | None:
        """Returns why all tests need the program's process, if they do."""
        for source in self.sources.values():
            if reason := self.reason_with_helpers(source, list(self.outside_tests(source))) or self.inherits_from_program(source):
                return reason
        return None

    def inherits_from_program(self, source: Source) -> str | None:
        """Returns a base of a test class that is neither a library's nor among the tests."""
        defined = {node.name for other in self.sources.values() for node in other.nodes if type(node) is ast.ClassDef}
        for node in source.tree.body:
            if isinstance(node, ast.ClassDef) and any(isinstance(own, FUNCTIONS) and own.name.startswith("test") for own in node.body):
                for path in map(path_of, node.bases):
                    package = source.origins.get(path.partition(".")[0], "").partition(".")[0]
                    is_from_star = "*" in source.origins and path.isidentifier() and path not in source.bound | BUILT_IN
                    is_submitted = is_from_star or (package and not self.origin_of_library(package))
                    if is_submitted and path.rpartition(".")[2] not in defined and not self.has_star_of_unittest(source):
                        return f"the base class {path}"
        return None

    @staticmethod
    def has_star_of_unittest(source: Source) -> bool:
        return any(type(node) is ast.ImportFrom and node.module == "unittest" and node.names[0].name == "*" for node in source.tree.body)

    def of_test(self, path: str, owners: list[str], name: str) -> str | None:
        """Returns why a test needs the program's process, if it does. `owners` are its class and the bases of that."""
        files = [self.sources[path]] if path in self.sources else []
        files += [source for source in self.sources.values() if source not in files]
        for source in files:
            roots: list[Any] = []
            for node in source.nodes:
                if type(node) is ast.ClassDef and node.name in owners:
                    methods = [member for member in node.body if isinstance(member, FUNCTIONS)]
                    roots += node.decorator_list
                    roots += [own for own in methods if own.name == name or own.name.startswith(AROUND_TESTS) or is_automatic(own)]
            if not owners and source is files[0]:
                roots += [node for node in source.nodes if type(node) in FUNCTIONS and node.name == name]
            if reason := self.reason_with_helpers(source, [node for root in roots for node in walk(root)]):
                return reason
        return None

    def reason_with_helpers(self, source: Source, nodes: list[Any]) -> str | None:
        """Also searches the functions, fixtures and classes of the tests that some code names."""
        waiting = [(source, nodes)]
        seen: set[str] = set()
        for own, code in waiting:
            if reason := self.reason(own, code):
                return reason
            names = {getattr(node, "id", None) or getattr(node, "attr", None) or getattr(node, "arg", "") or "" for node in code}
            names.update(path_of(name) for node in code if type(node) is ast.Call and "ixture" in path_of(node.func) for name in node.args)
            names = {name for name in names - seen if not name.startswith(("test", "Test", *AROUND_TESTS[:4], "__"))}
            seen |= names
            for other in self.sources.values() if names else ():
                waiting += [(other, walk(node)) for node in other.definitions if node.name in names]
        return None

    def anywhere(self) -> str | None:
        reasons = (self.reason(source, source.nodes) or self.inherits_from_program(source) for source in self.sources.values())
        return next(filter(None, reasons), None)


def names_file(call: ast.Call) -> bool:
    words = [word for argument in call.args for word in getattr(argument, "elts", [])]
    paths = [path_of(word).partition("::")[0] for word in words if isinstance(word, ast.Constant)]
    # A submitted file can have the name of an option.
    return any(path.endswith(".py") and os.path.isfile(path) for path in paths)


def is_automatic(function: Any) -> bool:
    return any(keyword.arg == "autouse" for decorator in function.decorator_list for keyword in getattr(decorator, "keywords", ()))
