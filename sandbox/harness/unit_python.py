"""What the harnesses of pytest and unittest share: their report in TAP, and the loading of test files."""

from __future__ import annotations

import ast
import builtins
import contextlib
import functools
import os
import re
import subprocess
import sys
import traceback
import unittest
from collections.abc import Iterator
from pathlib import Path
from types import FunctionType
from typing import Any

import unit_gradescope
from apart_handles import is_handle
from apart_needs import Needs
from unit_sources import Sources
from unit_timer import MIN_FREE_DESCRIPTORS

LISTS_SUBTESTS = os.path.exists("__quorun__/subtests")
TEST_FILES = {os.path.abspath(name) for name in Path("__quorun__/test_files").read_text(encoding="utf-8").splitlines()}
ROOT = os.getcwd() + os.sep
# The working directory and the sources that run there, unless all run at the top.
START_FILE = Path("__quorun__/start")
DIRECTORY, *SOURCES_HERE = START_FILE.read_text(encoding="utf-8").splitlines() if START_FILE.exists() else ["."]
START = Path(ROOT, DIRECTORY)
CONDITIONAL = {"skipif", "skipIf", "skipUnless", "xfail"}
# Names whose values do not depend on the submission.
PLATFORM = {"os", "platform", "shutil", "sys"}


class Run:
    """What unit_runner.py has decided for the tests' process."""

    sources: Sources

    def __init__(self) -> None:
        self.report: Any = None
        self.begun = 0
        """Number of the tests that have run in earlier processes."""
        self.side: Any = None
        """The connection to the program, if that is in another process."""
        self.needs: Needs | None = None
        self.marked: list[str] = []
        """The two ways to tell which tests need the program's process: their code, and their names in the yardstick."""
        self.notes_files = False
        self.has_failed = False
        self.guards: Any = None
        self.only: list[int] | None = None
        """Places of the tests to run in the program's process, unless all do."""

    def start(self, report: int, begun: int, sources: Sources) -> None:
        self.report = os.fdopen(report, "w", buffering=1, encoding="utf-8", errors="replace")
        self.begun = begun
        self.sources = sources

    def needs_program(self, test: Test) -> bool:
        # Parameters and subtests can have other names in each run.
        stem = test.name.partition("[")[0]
        if any(name == stem or name.startswith((f"{stem}[", f"{stem}/", f"{stem} (")) for name in self.marked):
            return True
        path, *_, name = stem.split("::") if "::" in stem else (stem, "")
        return bool(self.needs and self.needs.of_test(ROOT + path, test.owners, name))

    def finish(self) -> None:
        """Ends the report. In a trial, it names the test files that the tests have read, and those that others have opened."""
        if self.notes_files:
            opened = self.sources.opened.union(self.side.ask("opened"))
            for path in sorted(TEST_FILES):
                if path in opened or "" in opened:
                    self.report.write(f"# file needed: {path.removeprefix(ROOT)}\n")
                elif path in self.sources.read - self.sources.hidden | self.sources.private:
                    self.report.write(f"# file private: {path.removeprefix(ROOT)}\n")
        self.report.write("# end\n")


run = Run()


def escaped(name: str) -> str:
    return name.replace("\\", "\\\\").replace("#", "\\#").replace("\n", " ")


def describe(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(type(error), error)).strip()


def is_of_tests(path: str | None) -> bool:
    """Returns whether a module's file came with the tests. Its path can lead through `..`."""
    return path is not None and os.path.abspath(path) in TEST_FILES


def is_submitted(name: str, member: Any) -> bool:
    """Returns whether a test file has imported a class or a function from the submission. It must not count as a test."""
    if is_handle(member):
        return True
    if not isinstance(member, (type, FunctionType)) or member.__name__ != name:
        return False
    path = getattr(sys.modules.get(member.__module__), "__file__", None)
    return path is not None and os.path.abspath(path).startswith(ROOT) and not is_of_tests(path)


def report_broken(reason: str) -> None:
    """Names a mistake of the tests. It counts only in the run without a submission."""
    run.report.write(f"# quorun: broken {reason}\n")


def note(text: str) -> None:
    """Says once how the run differs from what the test files ask for."""
    if not run.begun and run.only is None:
        print(f"quorun: {text}", file=sys.__stderr__, flush=True)


def lacks_descriptors() -> bool:
    with contextlib.ExitStack() as opened:
        try:
            for _ in range(MIN_FREE_DESCRIPTORS):
                opened.callback(os.close, os.dup(2))
        except OSError:
            return True
    return False


class Test:
    """A test, and what has become of it so far."""

    def __init__(self, name: str, function: Any, owner: Any) -> None:
        self.name = escaped(name)
        self.owners = [base.__name__ for base in getattr(owner, "__mro__", ())]
        self.gradescope: dict[str, Any] = getattr(function, "gradescope", {})
        marks = "__unittest_skip__", "__unittest_expecting_failure__"
        self.has_unittest_mark = any(getattr(marked, mark, False) for marked in (function, owner) for mark in marks)
        self.lists_subtests = LISTS_SUBTESTS and not self.has_unittest_mark and not self.gradescope.get("partial")
        self.failures: list[str] = []
        self.is_left_out = False
        # The name of each subtest so far, with its message if it has failed.
        self.subtests: list[tuple[str, str | None]] = []

    def is_secret(self) -> bool:
        return bool(self.gradescope.get("hidden") or self.gradescope.get("message"))

    def fail(self, message: str) -> None:
        self.failures.append(self.gradescope.get("message") or message)

    @contextlib.contextmanager
    def subtest(self, title: Any, values: dict[str, Any]) -> Iterator[None]:
        """Records the result of a subtest, or lets its failure end the test that counts as a whole."""
        __tracebackhide__ = True
        if not self.lists_subtests:
            yield
            return

        words = [*([] if title is None else [str(title)]), *(f"{key}={value!r}" for key, value in values.items())]
        # An address would give the subtest another name in each run.
        name = re.sub(r" at 0x[0-9a-f]+", "", ", ".join(words))[:200] or str(len(self.subtests) + 1)

        # Only the first level is listed.
        self.lists_subtests = False
        try:
            yield
        except unittest.SkipTest:
            self.subtests.append((name, "skipped"))
        except (SystemExit, KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:  # noqa: BLE001
            self.subtests.append((name, self.gradescope.get("message") or describe(error)))
        else:
            self.subtests.append((name, None))
        finally:
            self.lists_subtests = True

    def report_begin(self) -> None:
        if run.has_failed and lacks_descriptors():
            # The runner cannot count those of this process.
            run.report.write("# spent\n")
            os._exit(1)
        if run.guards:
            run.guards.restore_originals()
        if run.side:
            run.side.notes.clear()
        run.report.write(f"# begin: {self.name}\n")

    def report_end(self) -> None:
        if run.guards and (replacement := run.guards.restore_originals()):
            self.failures.append(replacement)
        if run.side and self.failures and not self.is_secret():
            self.failures += [note for note in run.side.notes if note not in self.failures[0]]

        run.has_failed = bool(self.failures)
        weight = self.gradescope.get("weight", 0)
        points = self.gradescope.get("set_score")
        share = points / weight if points is not None and weight > 0 else None
        if points is None:
            points = 0 if self.failures or self.is_left_out else weight
        elif points < weight:
            self.failures.append(f"{points} of {weight} points")

        directive = " # TODO" if self.is_left_out and not self.failures else ""
        lines = [f"{'not ' if self.failures else ''}ok - {self.name}{directive}"]
        if share is not None:
            lines.append(f"# score: {min(max(share, 0), 1)}")
        # Gradescope adds up all points, also a penalty or a bonus.
        if extra := points - max(min(points, weight), 0):
            lines.append(f"# extra: {extra}")
        lines += [f"# | {line}" for line in "\n".join(self.failures)[:2000].splitlines()]

        if share is None and not self.failures:
            for name, message in self.subtests:
                lines.append(f"# subtest: {'' if message is None else 'not '}ok - {escaped(name)}")
                lines += [f"# | {line}" for line in (message or "")[:500].splitlines()]
        run.report.write("\n".join(lines) + "\n")


def announce(tests: list[Test]) -> list[Test]:
    """Lists the tests in the report. Returns those that this process is still to run."""
    tests = [test for test in tests if not test.gradescope.get("leaderboard")]
    if run.only is not None:
        return [tests[place] for place in run.only if place < len(tests)]

    has_weights = any("weight" in test.gradescope for test in tests)
    for test in tests if not run.begun else ():
        run.report.write(f"# test: {test.name}\n")
        if has_weights:
            run.report.write(f"# weight: {test.gradescope.get('weight', 0)}\n")
        if test.gradescope.get("hidden"):
            run.report.write("# hidden\n")

    shared = {place: test for place, test in enumerate(tests) if run.side and run.needs_program(test)}
    own = [test for place, test in enumerate(tests) if place not in shared]
    for place, test in list(shared.items())[max(run.begun - len(own), 0) :]:
        run.report.write(f"# shared: {place} {test.name}\n")
    return own[run.begun :]


@contextlib.contextmanager
def lenient_imports() -> Iterator[None]:
    """Gives test files a mock for what they cannot import, so that their tests can be listed."""
    from unittest import mock

    real = builtins.__import__

    def lenient(name: str, scope: Any = None, local: Any = None, names: Any = (), level: int = 0, **options: Any) -> Any:
        if options or not is_of_tests((scope or {}).get("__file__")):
            return real(name, options.get("globals", scope), local, options.get("fromlist", names), level)
        try:
            module = real(name, scope, local, names, level)
        except (Exception, SystemExit):  # noqa: BLE001
            return mock.MagicMock()
        return module if all(wanted == "*" or hasattr(module, wanted) for wanted in names or ()) else mock.MagicMock()

    loaded = set(sys.modules)
    try:
        with mock.patch("builtins.__import__", lenient):
            yield
    finally:
        # Another test file must not pass with the mocks of a helper.
        for name in set(sys.modules) - loaded:
            if is_of_tests(getattr(sys.modules[name], "__file__", None)):
                del sys.modules[name]


@functools.cache
def has_own_conditions(path: Path) -> bool:
    """Returns whether a file skips a test under a condition that could ask the submission."""
    calls = (node for node in ast.walk(ast.parse(run.sources.contents.get(str(path), b""))) if isinstance(node, ast.Call))
    for call in calls:
        if getattr(call.func, "attr", getattr(call.func, "id", "")) in CONDITIONAL:
            conditions = call.args[:1] + [keyword.value for keyword in call.keywords if keyword.arg == "condition"]
            nodes = (node for condition in conditions for node in ast.walk(condition))
            if any(isinstance(node, ast.Name) and node.id not in PLATFORM for node in nodes):
                return True
    return False


def build_programs(tests: bytes) -> None:
    """Makes each program `./NAME` that tests name, if there is a source `NAME.c` or one in C++."""
    for name in sorted({found.decode() for found in re.findall(rb"""["']\./(\w[\w-]*)["' ]""", tests)}):
        if not Path(name).exists() and any(Path(f"{name}.{end}").exists() for end in ("c", "cc", "cpp")):
            subprocess.run(["make", "-s", name, "LDLIBS=-lm"], check=False)


def runs_here(path: Path) -> bool:
    return not SOURCES_HERE or str(path.relative_to(ROOT)) in SOURCES_HERE


def prepare() -> list[Path]:
    """Provides what tests expect. Returns the absolute paths of the test files among the arguments."""
    paths = [Path(ROOT, name) for name in sys.argv[1:] if name.endswith(".py")]
    os.chdir(START)
    for path in filter(runs_here, paths):
        build_programs(run.sources.contents.get(str(path), b""))

    unit_gradescope.install()
    # Tests from the time of Python 2 import it under this name.
    sys.modules["subprocess32"] = subprocess
    if DIRECTORY == ".":
        sys.path += [os.getcwd(), os.path.abspath("src")]
    else:
        sys.path.insert(0, os.getcwd())
    if run.guards:
        run.guards.keep_originals()
    return paths
