"""Part of check.py: runs the tests that an assertion only defines, and counts the results of the runners that it starts."""

import os
import sys
import traceback
from types import CoroutineType, FunctionType, ModuleType
from typing import Any

PYTEST_WORDS = "fixture", "mark.", "skip", "xfail", "setup_", "teardown_"
"""Signs of test functions that cannot simply be called. The import of pytest takes longer than most tests."""


class Runners:
    def __init__(self, tests: Any) -> None:
        self.tests = tests
        self.results: list[Any] = []
        self.has_run_pytest = False
        self.pytest_main: Any = None

    def watch(self) -> None:
        """Replaces the entry points of the frameworks that the tests use."""
        if "unittest" in self.tests.text:
            import unittest

            def initialize(result: Any, *arguments: Any, original: Any = unittest.TestResult.__init__, **options: Any) -> None:
                original(result, *arguments, **options)
                self.results.append(result)

            def main(*arguments: Any, **options: Any) -> Any:
                program = unittest.TestProgram(*arguments, **{**options, "exit": False})
                self.require_success(program.result)
                return program

            unittest.TestResult.__init__ = initialize  # type: ignore[method-assign, assignment]
            vars(unittest)["main"] = main
        if "pytest.main" in self.tests.text:
            import pytest

            self.pytest_main = pytest.main
            vars(pytest)["main"] = self.start_pytest

    def require_success(self, result: Any) -> None:
        def is_declared(test: Any) -> bool:
            """Returns whether the tests skip a test. The program could skip others, by raising SkipTest."""
            method = getattr(test, getattr(test, "_testMethodName", ""), None)
            names = getattr(getattr(method, "__code__", None), "co_names", ())
            return "skipTest" in names or any(getattr(part, "__unittest_skip__", False) for part in (test, method))

        if not result.wasSuccessful() or result.shouldStop or not all(is_declared(test) for test, _ in result.skipped):
            lines = [line for _, text in result.errors + result.failures for line in text.splitlines()]
            self.tests.fail(next((line for line in lines if not line.startswith((" ", "Traceback"))), "not all tests have run"))

    def start_pytest(self, args: Any = None, plugins: Any = None) -> int:
        """Stands for `pytest.main`. Unless it is given other files, it runs the tests of the assertion."""
        words = [str(word) for word in args or ()]
        own = self.tests.names.get("__file__")
        # Tests that name a file share the process. If they are apart, the program has made it.
        if not self.tests.is_apart and any(os.path.isfile(word.partition("::")[0]) and os.path.abspath(word) != own for word in words):
            self.tests.checks += self.run_pytest(words, plugins or [])
        else:
            self.run(self.tests.defined, self.tests.defined)
        self.has_run_pytest = True
        return 0

    def finish(self, defined: list[str], idle: list[str]) -> None:
        """Ends an assertion that has defined these names, and has not used the `idle` ones."""
        try:
            if not self.has_run_pytest:
                self.run([] if self.results else defined, idle)
            for result in self.results:
                self.require_success(result)
        finally:
            self.results.clear()
            self.has_run_pytest = False

    def run(self, classes: list[str], others: list[str]) -> None:
        names = self.tests.names
        unittest = sys.modules.get("unittest")
        cases = [name for name in self.tests.defined if unittest and unittest.TestCase in getattr(names.get(name), "__mro__", ())]
        if unittest and (chosen := [names[name] for name in dict.fromkeys(cases) if name in classes]):
            result = unittest.TestResult()
            unittest.TestSuite(map(unittest.defaultTestLoader.loadTestsFromTestCase, chosen)).run(result)
            self.require_success(result)

        # The tests of a mixin have run in the classes of unittest that inherit them.
        covered = {*cases, *(base.__name__ for name in cases for base in names[name].__mro__)}
        found = {name: names[name] for name in others if name.startswith(("test", "Test")) and name in names and name not in covered}
        if "check" in others and isinstance(names.get("check"), FunctionType):
            if not names["check"].__code__.co_argcount:
                names["check"]()
            elif "check" not in self.tests.used:
                self.tests.blame("it defines check, but does not call it with the function to test")

        is_simple = all(isinstance(test, FunctionType) and not test.__code__.co_argcount for test in found.values())
        if is_simple and not any(word in self.tests.text for word in PYTEST_WORDS):
            for test in found.values():
                if isinstance(running := test(), CoroutineType):
                    __import__("asyncio").run(running)
        elif found:
            self.collect(found)

    def collect(self, found: dict[str, Any]) -> None:
        """Runs tests with pytest, from a module that has nothing of the program."""
        helpers = [name for name in [*self.tests.defined, *{"pytestmark"} & self.tests.used] if not name.startswith(("test", "Test"))]
        fixtures = {name: value for name in self.tests.defined if "ixture" in repr(value := self.tests.names.get(name))}
        module = sys.modules["quorun_assertion"] = ModuleType("quorun_assertion")
        path = os.path.abspath("quorun_assertion.py")
        vars(module).update({name: self.tests.names.get(name) for name in helpers}, **fixtures | found, __file__=path)
        with open(path, "w"):
            pass

        # The program can make pytest find something else at that path, for example with an `__init__.py`.
        search = Search()
        self.run_pytest(["-qc", os.devnull, "--rootdir=.", "--noconftest", "-pno:doctest", "--assert=plain", "--tb=short", path], [search])
        if id(module) not in search.owners:
            self.tests.fail("not all tests have run")

    def run_pytest(self, words: list[str], plugins: list[object]) -> int:
        """Returns the number of tests that have passed, and fails if one has not."""
        try:
            import pytest
        except ImportError:
            self.tests.blame("its tests need pytest, which is not installed")
        reports = Reports(self.tests)
        code = (self.pytest_main or pytest.main)(
            [*words, "-p", "no:cacheprovider", *(["--assert=plain"] if self.tests.is_apart else [])], [*plugins, reports]
        )
        if reports.broken:
            self.tests.blame(reports.broken)
        if reports.failures or reports.unfinished or code not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            self.tests.fail(next(iter(reports.failures), "not all tests have run"))
        return reports.passed


class Search:
    """Plugin for pytest that notes the modules and classes in which it looks for tests."""

    def __init__(self) -> None:
        self.owners: set[int] = set()

    def pytest_pycollect_makeitem(self, collector: Any) -> None:
        self.owners.add(id(collector.obj))


class Reports:
    """Plugin for pytest."""

    def __init__(self, tests: Any) -> None:
        self.tests = tests
        self.failures: list[str] = []
        self.broken = ""
        self.passed = 0
        self.unfinished = 0

    def pytest_collection_finish(self, session: Any) -> None:
        self.unfinished = len(session.items)

    def pytest_runtest_makereport(self, item: Any, call: Any) -> None:
        kind = call.excinfo.typename if call.excinfo else ""
        if call.excinfo and call.excinfo.type is sys.modules["pytest"].FixtureLookupError:
            self.broken = f"{item.name} has a parameter that is no fixture"
        elif kind in ("SkipTest", "Skipped", "XFailed"):
            files = {frame.f_code.co_filename for frame, _ in traceback.walk_tb(call.excinfo.tb)}
            if sys.argv[0] in files or self.tests.names.get("__file__") in files:
                self.failures.append(f"the program has skipped {item.name}")

    def pytest_runtest_logreport(self, report: Any) -> None:
        self.passed += report.passed and report.when == "call"
        self.unfinished -= report.when == "teardown"
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            self.failures.append(f"{report.head_line}: {crash.message if crash else report.longrepr}")
