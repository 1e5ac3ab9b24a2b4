"""The test files of pytest or unittest. They are read into memory before the program starts, and hidden from it on the disk."""

from __future__ import annotations

import ast
import builtins
import importlib.util
import io
import linecache
import os
import pathlib
import re
import stat
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from apart_kinds import library
from apart_needs import Source
from apart_process import c_function
from apart_program import watch_files

MFD_CLOEXEC = 1
CONFIGURATIONS = "pytest.ini", ".pytest.ini", "pyproject.toml", "tox.ini", "setup.cfg"
NAMED_AS_TEST = r"(^|[/_.-])(conftest|specs?|tests?)[/_.-]"
NAMED_AS_ANSWER = r"(^|[/_.-])expected[/_.-]|\.ans$|cases\.(json|ya?ml)$|(^|/)reference[^/]*\.py$"
READING_FROM_DISK = "numpy", "os.popen", "os.system", "sqlite3", "subprocess"
"""What tests can read a file with, other than `open`."""


def parse(path: str, content: bytes) -> Source | None:
    """Returns nothing for a file with a syntax error, which the framework reports."""
    try:
        return Source(ast.parse(content, path))
    except (RecursionError, SyntaxError, ValueError):
        return None


def reads_from_disk(source: Source) -> bool:
    used = [*source.origins.values(), *(f"os.{member}" for member in source.members.get("os", ()))]
    return any(name.startswith(READING_FROM_DISK) for name in used)


class Sources:
    def __init__(self, files: set[str], scripts: list[str], private: list[str]) -> None:
        """Takes the absolute paths of all test files, of those that are run, and of further ones that no program needs."""
        self.files = files
        self.code = {path for path in files if path.endswith(".py")}
        self.contents = {path: Path(path).read_bytes() for path in files if path in self.code or os.path.basename(path) in CONFIGURATIONS}
        self.scripts = {*scripts, *(path for path in self.code if path.endswith("/conftest.py"))}

        self.parsed: dict[str, Source] = {}
        """The scripts, and the helpers that they import."""
        waiting = sorted(self.scripts)
        for path in waiting:
            if source := parse(path, self.contents[path]):
                self.parsed[path] = source
                helpers = (Path(other) for other in sorted(self.code) if other not in waiting)
                waiting += [str(own) for own in helpers if (own.parent.name if own.stem == "__init__" else own.stem) in source.words]

        self.private = files.intersection(private)
        if not any(map(reads_from_disk, self.parsed.values())):
            self.private.update(path for path in files if re.search(NAMED_AS_ANSWER, os.path.relpath(path), re.IGNORECASE))
        self.contents.update((path, Path(path).read_bytes()) for path in self.private)

        self.hidden = self.private | set(filter(self.is_only_for_tests, self.scripts))
        self.rewriters: list[Callable[[ast.Module, bytes, str], object]] = []
        self.globals: dict[str, object] = {}
        """Steps that rewrite the tree of a script, and the names that it then needs."""
        self.read: set[str] = set()
        self.opened: set[str] = set()
        """Files that the tests have read from here or by `open`, and those that were opened in another way."""

    def is_only_for_tests(self, path: str) -> bool:
        """Returns whether a script is of no use to the program, and none that the tests start as a command."""
        content = self.contents[path]
        name = os.path.basename(path)
        has_tests = b"def test" in content or b"TestCase" in content
        is_named_as_test = bool(re.search(NAMED_AS_TEST, os.path.relpath(path).lower())) and name != "__init__.py"
        starters = [self.contents[other] for other, source in self.parsed.items() if other != path and "subprocess" in source.words]
        is_command = not has_tests and any(name.encode() in text for text in starters)
        return (has_tests or is_named_as_test) and not is_command

    def write(self, hides: bool) -> None:
        """Puts the files back as they were sent. A hidden one has only its size, if it is data."""
        for path, content in self.contents.items():
            with suppress(OSError):
                if not os.path.isfile(path) or os.path.islink(path):
                    os.remove(path)
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, "wb") as file:
                if not (hides and path in self.hidden):
                    file.write(content)
                elif path not in self.code:
                    file.truncate(len(content))

    def compile(self, path: str) -> CodeType:
        content = self.contents[path]
        with suppress(SyntaxError, UnicodeError):
            linecache.cache[path] = len(content), None, importlib.util.decode_source(content).splitlines(True), path
        tree = ast.parse(content, path)
        for rewrite in self.rewriters if path in self.scripts else ():
            rewrite(tree, content, path)
        return compile(tree, path, "exec", dont_inherit=True)

    def run(self, path: str, module: ModuleType) -> None:
        __tracebackhide__ = True
        self.read.add(path)
        if path in self.scripts:
            vars(module).update(self.globals)
        exec(self.compile(path), vars(module))  # noqa: S102 (these are the tests)

    def serve_hidden_files(self, notes_files: bool) -> None:
        """Lets `open` read the hidden files in this process, and in a trial note which files it reads."""
        real_open = builtins.open
        if notes_files:
            watch_files(self.opened)

        def open_file(file: Any, mode: str = "r", *arguments: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            is_read = isinstance(file, (str, os.PathLike)) and isinstance(mode, str) and set(mode) <= set("rbt")
            path = os.path.abspath(file) if is_read else ""
            if path in self.hidden:
                return real_open(file, mode, *arguments[:5], **{**named, "opener": lambda *_: self.in_memory(path)})
            if path not in self.files or path in self.opened:
                return real_open(file, mode, *arguments, **named)

            self.read.add(path)
            try:
                return real_open(file, mode, *arguments, **named)
            finally:
                self.opened.discard(path)

        builtins.open = io.open = open_file
        if any("filecmp" in source.words for source in self.parsed.values()):
            # It reads no files with equal signatures, and a link to a hidden file has the signature of that.
            library("filecmp")._sig = lambda status: (stat.S_IFMT(status.st_mode), status.st_size, object())
        if sys.version_info[:2] == (3, 10):
            vars(pathlib)["_normal_accessor"].open = open_file

    def in_memory(self, path: str) -> int:
        # A Python that was built for an old C library lacks `os.memfd_create`.
        descriptor = int(c_function("memfd_create")(b"test file", MFD_CLOEXEC))
        os.pwrite(descriptor, self.contents[path], 0)
        return descriptor
