"""Part of unit_runner.py: runs the test files that are its arguments with pytest."""

from __future__ import annotations

import os
import sys
import unittest
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

# Before the submission's directory can hide them.
import pytest
import unit_python
from _pytest.assertion.rewrite import rewrite_asserts
from apart_errors import without_harness
from unit_python import Test, run

# Files that can configure pytest, in its order of precedence, each with the text that shows that it does.
CONFIGURATIONS = {
    "pytest.ini": b"",
    ".pytest.ini": b"",
    "pyproject.toml": b"[tool.pytest.ini_options]",
    "tox.ini": b"[pytest]",
    "setup.cfg": b"[tool:pytest]",
}
NO_TESTS = "conftest.py", "__init__.py"
# Whatever the configuration says, all tests run, in one process and in a fixed order.
OPTIONS = ["--maxfail=0", "-p", "no:cacheprovider", "-p", "no:xdist", "-p", "no:randomly", "-Wdefault::pytest.PytestConfigWarning"]
# pytest would read the files from the disk to explain their assertions.
OPTIONS += ["--assert=plain"]


class Module(pytest.Module):
    """Test file that lists its tests even if it cannot import the submission. Each of them then fails."""

    failure = ""

    def _getobj(self) -> Any:
        try:
            return super()._getobj()  # type: ignore[no-untyped-call]
        except (Exception, SystemExit) as error:  # noqa: BLE001
            self.failure = unit_python.describe(error.__cause__ or error)
            print(error, file=sys.__stderr__)
        with unit_python.lenient_imports():
            return super()._getobj()  # type: ignore[no-untyped-call]


def is_marked(item: Any, test: Test, report: Any) -> bool:
    """Returns whether the test's own file has skipped it, or expects its failure."""
    if report.when == "setup" and item.get_closest_marker("skip"):
        return True
    if hasattr(report, "wasxfail"):
        has_mark = item.get_closest_marker("xfail")
    else:
        has_mark = report.when == "setup" and item.get_closest_marker("skipif")
    return bool(has_mark or test.has_unittest_mark) and not unit_python.has_own_conditions(item.path)


def check_fixtures(item: Any) -> None:
    """Reports a fixture that neither the tests nor a plugin define."""
    if not hasattr(item, "_fixtureinfo") or any(item.get_closest_marker(mark) for mark in ("skip", "skipif", "xfail")):
        return
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    for name in sorted({*item.fixturenames} - {"request", *item._fixtureinfo.name2fixturedefs, *parameters}):
        unit_python.report_broken(f"pytest has no fixture '{name}' for {item.nodeid}")


class Reporter:
    """Plugin that reports each test at its end, so that a later hang loses nothing."""

    running: Test

    def __init__(self) -> None:
        self.tests: dict[int, Test] = {}
        self.pending: int | None = None
        self.files: set[str] = set()

    @pytest.fixture
    def subtests(self) -> Any:
        """Stands in for the fixture of pytest 9 and of the plugin pytest-subtests."""
        return SimpleNamespace(test=self.subtest)

    def subtest(self, msg: Any = None, **values: Any) -> Any:
        return self.running.subtest(msg, values)

    def pytest_pycollect_makemodule(self, module_path: Path, parent: Any) -> Any:
        self.files.add(str(module_path))
        return Module.from_parent(parent, path=module_path)

    @pytest.hookimpl(tryfirst=True)
    def pytest_pycollect_makeitem(self, name: str, obj: Any) -> list[Any] | None:
        return [] if unit_python.is_submitted(name, obj) else None

    def pytest_collectreport(self, report: Any) -> None:
        if report.skipped:
            pytest.exit(f"{report.nodeid} is skipped, so the number of its tests is unknown")

    def pytest_collection_modifyitems(self, items: list[Any]) -> None:
        # This hook is not reached if the collection is interrupted.
        self.pending = len(items)

    def pytest_collection_finish(self, session: Any) -> None:
        # The program can have replaced a file while another was loaded.
        has_all_files = self.files.issuperset(name for name in session.config.args if not name.endswith(NO_TESTS))
        if session.testsfailed or self.pending is None or not has_all_files:
            self.pending = None
            return

        for item in session.items:
            check_fixtures(item)
            self.tests[id(item)] = Test(item.nodeid, getattr(item, "function", None), getattr(item, "cls", None))

        remaining = set(unit_python.announce(list(self.tests.values())))
        session.items[:] = [item for item in session.items if self.tests[id(item)] in remaining]
        self.pending = len(session.items)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: Any) -> Iterator[None]:
        self.running = self.tests[id(item)]
        if item.get_closest_marker("xfail"):
            self.running.lists_subtests = False

        self.running.report_begin()
        ended: Any = yield
        if not ended.excinfo:
            self.running.report_end()
            self.pending = (self.pending or 0) - 1

    def pytest_runtest_setup(self, item: Any) -> None:
        failure = getattr(item.getparent(Module), "failure", "")
        if failure and not self.running.has_unittest_mark:
            pytest.fail(failure, pytrace=False)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: Any, call: Any) -> Iterator[None]:
        if call.excinfo:
            without_harness(call.excinfo.value)
        made: Any = yield
        report = made.get_result()
        test = self.running
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            test.fail(crash.message if crash else str(report.longrepr))
            if test.is_secret():
                # This keeps it out of pytest's own output.
                report.outcome = "passed" if report.when == "call" else "skipped"
                report.longrepr = ("", 0, "")
        elif report.skipped or hasattr(report, "wasxfail"):
            test.is_left_out = is_marked(item, test, report)
            if report.skipped and not test.is_left_out:
                test.failures.append("skipped")


class Configuration:
    """Plugin that applies the configuration among the test files, and to these files alone."""

    def __init__(self, scripts: list[Path]) -> None:
        self.scripts = scripts

    def find(self) -> str:
        """Searches as pytest does: from the directory that has all tests upwards, and then from each test."""
        tests = [path for path in self.scripts if path.name != "conftest.py" and unit_python.runs_here(path)]
        common = Path(os.path.commonpath(tests or [Path.cwd()]))
        for directory in [common, *(parent for path in [common, *tests] for parent in path.parents)]:
            for name, sign in CONFIGURATIONS.items():
                if str(directory / name) in unit_python.TEST_FILES and sign in (directory / name).read_bytes():
                    return str(directory / name)
        return os.devnull

    def has_only_helpers(self) -> bool:
        """Returns whether pytest would take no file of this run for a test. Its conftest.py may not even load there."""
        is_named_otherwise = b"python_files" in Path(self.find()).read_bytes()
        sources = [Path(name) for name in unit_python.TEST_FILES if name.endswith(".py")] if is_named_otherwise else self.scripts
        return all(path.name in NO_TESTS for path in sources if unit_python.runs_here(path))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_cmdline_parse(self) -> Iterator[None]:
        parsed: Any = yield
        # A filter of warnings can name a class of the submission.
        if parsed.excinfo and parsed.excinfo[0] is pytest.UsageError and "warning configuration" not in str(parsed.excinfo[1]):
            unit_python.report_broken(" ".join(str(parsed.excinfo[1]).split()))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_load_initial_conftests(self, early_config: Any, parser: Any, args: list[str]) -> Iterator[None]:
        """Removes the options of plugins that are not there. Tests seldom need them, as with `--cov`."""
        # pytest has taken the values of such options for the paths whose conftest.py it loads.
        early_config.known_args_namespace.file_or_dir = [str(path) for path in self.scripts if unit_python.runs_here(path)]
        yield
        early_config.known_args_namespace.strict_config = False
        for word in parser.parse_known_and_unknown_args(args)[1]:
            if word.startswith("-") and word in args:
                unit_python.note(f"pytest runs without {word}, whose plugin is turned off or not installed")
                args.remove(word)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self, session: Any) -> None:
        """Chooses the files. pytest would run each one that is named, and find submitted ones in a directory."""
        config = session.config
        patterns = config.getini("python_files") if "python_files" in config.inicfg else []
        sources = [Path(name) for name in sorted(unit_python.TEST_FILES) if name.endswith(".py")]
        matching = [path for path in sources if any(map(path.match, patterns))]

        def is_ignored(path: Path) -> bool:
            places = (place for place in (path, *path.parents) if config.rootpath in place.parents)
            return any(config.hook.pytest_ignore_collect(collection_path=place, config=config) for place in places)

        selected = [path for path in matching or self.scripts if not is_ignored(path)] or self.scripts
        config.args = [str(path) for path in selected if unit_python.runs_here(path)]
        for path in filter(unit_python.runs_here, self.scripts):
            if path not in selected and path.name not in NO_TESTS:
                unit_python.note(f"by the configuration, {path} has no tests")


def main() -> int:
    reporter = Reporter()
    if unit_python.LISTS_SUBTESTS:
        unittest.TestCase.subTest = staticmethod(reporter.subtest)  # type: ignore[assignment]
    run.sources.rewriters.insert(0, rewrite_asserts)

    configuration = Configuration(unit_python.prepare())
    if unit_python.SOURCES_HERE and configuration.has_only_helpers():
        run.finish()
        return 0

    top = os.path.relpath(unit_python.ROOT)
    options = ["-qc", configuration.find(), f"--rootdir={top}", f"--confcutdir={top}", "--tb=short", *OPTIONS]
    code = pytest.main([*options, *sys.argv[1:]], [reporter, configuration])
    if reporter.pending == 0:
        run.finish()
    # All tests can be left to another process.
    return 0 if code == pytest.ExitCode.NO_TESTS_COLLECTED and reporter.tests else int(code)
