"""Imports in the tests' process. It runs only libraries and the tests' own sources, which it has in memory.

Every other module is the program's, and runs in the program's process. It is found only for the tests' own imports, and hides a
library only if the task asks for its name.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from types import ModuleType
from typing import Any

import apart_handles
from apart_handles import is_handle
from apart_kinds import library
from quorun_parts import is_harness

machinery: Any = sys.modules["_frozen_importlib_external"]
ALIASES = {"np": "numpy", "pd": "pandas"}
IMPORTERS = "_pytest.monkeypatch", "_pytest.outcomes", "_pytest.pathlib", "pkgutil", "unit_unittest", "unittest.mock"
"""Modules that import on behalf of the tests."""
FOR_FRAMEWORKS = "collect_ignore", "load_tests", "pytest", "setUp", "setup", "tearDown", "teardown", "Test", "test"
"""Beginnings of the names that frameworks look for in a test file."""
OF_MACHINERY = {"__file__", "__handle__", "__loader__", "__name__", "__package__", "__path__", "__spec__", "__cached__", "__doc__"}


class ProgramModule(ModuleType):
    """A module of the program, as the tests import it."""

    def __getattr__(self, name: str) -> Any:
        __tracebackhide__ = True
        if name == "__all__":
            return apart_handles.side.imports.exports(self, sys._getframe(1).f_globals)
        if name in OF_MACHINERY or "__handle__" not in vars(self):
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return getattr(vars(self)["__handle__"], name)

    def __setattr__(self, name: str, value: object) -> None:
        # An import makes a module an attribute of its package. The program's package has its own.
        if type(value) is ProgramModule and value.__name__ == f"{self.__name__}.{name}":
            return
        if name in OF_MACHINERY or type(value) is ModuleType:
            vars(self)[name] = value
        else:
            setattr(vars(self)["__handle__"], name, value)

    def __delattr__(self, name: str) -> None:
        delattr(vars(self)["__handle__"], name)

    def __dir__(self) -> list[str]:
        return dir(vars(self)["__handle__"])


class Imports:
    def __init__(self, root: str, own_files: set[str], run_own: Callable[[str, ModuleType], None] | None = None) -> None:
        self.own_files = own_files
        """Absolute paths of the tests' sources, or the names under which they are compiled."""
        self.run_own = run_own
        self.libraries = tuple(os.path.join(entry, "") for entry in map(os.path.abspath, sys.path) if not f"{entry}/".startswith(root))
        self.asked_modules: set[str] = set()
        self.asked_names: set[str] = set()
        """Names of libraries and of built-in functions that belong to the program."""
        self.find_in_directories = machinery.PathFinder.find_spec
        self.side: Any = None

    def is_library(self, path: str) -> bool:
        return os.path.join(os.path.abspath(path), "").startswith(self.libraries)

    def is_secret(self, file: str) -> bool:
        return file in self.own_files or os.path.abspath(file) in self.own_files

    def is_own_module(self, module: ModuleType | None) -> bool:
        if type(module) is not ModuleType:
            return False
        return vars(module) is self.side.names or self.is_secret(str(vars(module).get("__file__")))

    def is_library_module(self, module: ModuleType) -> bool:
        origin = getattr(vars(module).get("__spec__"), "origin", None) if type(module) is not ProgramModule else None
        return origin in ("built-in", "frozen") or (origin is not None and self.is_library(origin))

    def find_library(self, name: str) -> Any:
        return None if name in self.asked_modules else self.find_in_directories(name, [entry.rstrip("/") for entry in self.libraries])

    def library_for(self, name: str) -> ModuleType | None:
        """Returns the library that the tests mean by a name which they have not imported."""
        name = ALIASES.get(name, name)
        return library(name) if name in sys.builtin_module_names or self.find_library(name) else None

    def install(self, side: Any) -> None:
        self.side = side
        finder = machinery.PathFinder
        finder.find_spec = staticmethod(self.find)

        # A submission must not bring a plugin.
        find_distributions = finder.find_distributions

        def find_installed(context: Any = None) -> Any:
            installed = [entry for entry in sys.path if self.is_library(entry)]
            make_context = library("importlib.metadata").DistributionFinder.Context
            return find_distributions(make_context(name=getattr(context, "name", None), path=installed))

        finder.find_distributions = staticmethod(find_installed)
        for loader in machinery.SourceFileLoader, machinery.SourcelessFileLoader:
            self.redirect(loader)
        if "runpy" in side.words:
            runpy = library("runpy")
            runpy.run_path = lambda *arguments, **named: side.ask("run", "run_path", tuple(named.items()), *arguments)
            runpy.run_module = lambda *arguments, **named: side.ask("run", "run_module", tuple(named.items()), *arguments)

    def redirect(self, loader: Any) -> None:
        """Takes over the files that tests load by their paths."""
        execute = loader.exec_module

        def exec_module(own: Any, module: ModuleType) -> None:
            __tracebackhide__ = True
            path = os.path.abspath(own.path)
            if path in self.own_files and self.run_own:
                self.run_own(path, module)
            elif self.is_library(path):
                execute(own, module)
            elif os.path.basename(path) == "conftest.py":
                raise ImportError(f"{path} is none of the test files")
            else:
                self.bind(module, *self.side.ask("load", own.name, path, sys.modules.get(own.name) is module))

        loader.exec_module = exec_module

    def bind(self, module: ModuleType, handle: object, documentation: object) -> None:
        if not is_handle(handle):
            raise ImportError(f"{module.__name__} has replaced its own module")
        vars(module).update(__handle__=handle, __doc__=documentation)
        object.__setattr__(module, "__class__", ProgramModule)

    def is_asked_by_tests(self) -> bool:
        frame: Any = sys._getframe(1)
        while frame and str(frame.f_globals.get("__name__")).startswith(("importlib", "_frozen_importlib", "unit_python", __name__)):
            frame = frame.f_back
        return bool(frame) and (self.is_secret(frame.f_code.co_filename) or frame.f_globals.get("__name__") in IMPORTERS)

    def find(self, name: str, path: Any = None, target: Any = None) -> Any:
        """Stands for `PathFinder.find_spec`."""
        entries = [entry for entry in (sys.path if path is None else path) if isinstance(entry, str)]
        others = [os.path.abspath(entry) for entry in entries if not self.is_library(entry) and not is_harness(f"{entry}/")]
        last = name.rpartition(".")[2]
        for directory in others:
            for file in f"{directory}/{last}/__init__.py", f"{directory}/{last}.py":
                if file in self.own_files:
                    return machinery.spec_from_file_location(name, file)

        installed = self.find_in_directories(name, [entry for entry in entries if self.is_library(entry)], target)
        if (installed and name not in self.asked_modules) or last == "conftest" or not self.is_asked_by_tests():
            return installed
        for directory in others:
            # The program can have written the file a moment ago.
            sys.path_importer_cache.pop(directory, None)
        submitted = self.find_in_directories(name, others, target)
        if submitted and submitted.origin:
            submitted.loader = self
            return submitted
        return installed or submitted

    def create_module(self, _spec: Any) -> None:
        """Lets Python create a usual module."""

    def exec_module(self, module: Any) -> None:
        __tracebackhide__ = True
        spec = module.__spec__
        self.bind(module, *self.side.ask("import", spec.name, spec.origin, type(module) is ProgramModule, self.hidden_libraries()))

    def hidden_libraries(self) -> tuple[str, ...]:
        """Returns the loaded libraries whose names a submitted file has. In one process, the program would get these."""
        names: set[str] = set()
        for directory in (entry for entry in sys.path if isinstance(entry, str) and not self.is_library(entry)):
            with suppress(OSError):
                names.update(name.removesuffix(".py") for name in os.listdir(directory or "."))
        return tuple(name for name in names & sys.modules.keys() if self.is_library_module(sys.modules[name]))

    def exports(self, module: ProgramModule, importer: dict[str, Any]) -> list[str]:
        """Returns the names that `from module import *` gives the tests. None replaces one that they have, or configures them."""
        handle = vars(module)["__handle__"]
        names = getattr(handle, "__all__", None) or [name for name in dir(handle) if not name.startswith("_")]

        def is_free(name: str) -> bool:
            if name.startswith(FOR_FRAMEWORKS) and name not in self.side.words:
                return False
            if name in importer:
                return is_handle(importer[name])
            return name in self.asked_names or name not in vars(sys.modules["builtins"])

        return [name for name in names if type(name) is str and is_free(name) and not name.startswith(("__", "pytest"))]
