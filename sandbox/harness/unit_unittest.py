"""Part of unit_runner.py: runs the test files that are its arguments with unittest.

The tests are those that `python3 -m unittest` finds. Many files prepare them under `if __name__ == "__main__"`.
So that block runs too, and the tests take the place of the first suite that it starts.
If a loaded file has anything that only pytest runs, pytest runs all files instead.
"""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import inspect
import io
import sys
import traceback
import unittest
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import unit_python
from apart_errors import without_harness
from apart_handles import is_handle
from unit_python import Test, run

# Maximum output of a test, and the part that is shown after a failure, in bytes.
MAX_OUTPUT = 16 << 20
MAX_SHOWN = 4000
PYTEST_FIXTURES = "setup_module", "setup_class", "setup_method"


@contextlib.contextmanager
def replaced(owner: Any, name: str, value: Any) -> Iterator[None]:
    original = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, original)


class Capture(io.TextIOWrapper):
    """Output of one test. Tests can read it as with `--buffer`, but it does not displace a stream that they install."""

    def __init__(self) -> None:
        self.content = io.BytesIO()
        super().__init__(self.content, encoding="utf-8", errors="replace", write_through=True)

    def write(self, text: str) -> int:
        # A loop that prints must not use the memory of the other tests.
        if self.content.tell() > MAX_OUTPUT:
            return len(text)
        length = super().write(text)
        if self.content.tell() > MAX_OUTPUT:
            super().write(f"\nquorun: the output is cut after {MAX_OUTPUT >> 20} MiB\n")
        return length

    def getvalue(self) -> str:
        return "" if self.closed else self.content.getvalue().decode(errors="replace")

    def fileno(self) -> int:
        return 2

    def clear(self) -> None:
        if not self.closed:
            self.seek(0)
            self.truncate()


captures = Capture(), Capture()


def cases_of(suite: Any) -> Iterator[Any]:
    for member in suite:
        yield from cases_of(member) if isinstance(member, unittest.TestSuite) else [member]


def load(path: Path) -> ModuleType:
    """Imports a test file, as a part of its package if it is in one."""
    root = path.parent
    while root != unit_python.START and (root / "__init__.py").exists():
        root = root.parent
    if sys.path[0] != str(root):
        sys.path.insert(0, str(root))

    package = ".".join(path.parent.relative_to(root).parts)
    if package:
        importlib.import_module(package)
    name = package if package and path.stem == "__init__" else f"{package}.{path.stem}".lstrip(".")
    if getattr(sys.modules.get(name), "__file__", None) == str(path):
        return sys.modules[name]

    spec: Any = importlib.util.spec_from_file_location(name, path)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    try:
        # A file can call it outside a main block.
        with replaced(unittest.TestProgram, "runTests", lambda _: None):
            spec.loader.exec_module(module)
    except BaseException:
        del sys.modules[name]
        raise
    return module


class TestFile:
    """A test file. It lists its tests even if it cannot import the submission, and each of them then fails."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.failure = ""
        sys.argv[:] = [str(path.relative_to(unit_python.START))]
        try:
            self.module = load(path)
        except (Exception, SystemExit) as error:  # noqa: BLE001
            self.failure = unit_python.describe(error)
            traceback.print_exception(type(error), error, without_harness(error), limit=-2, file=sys.__stderr__)
            with unit_python.lenient_imports():
                self.module = load(path)

        searched = ModuleType(self.module.__name__)
        vars(searched).update(member for member in vars(self.module).items() if not unit_python.is_submitted(*member))

        self.cases: dict[Test, Any] = {}
        for case in cases_of(unittest.TestLoader().loadTestsFromModule(searched)):
            owner = type(case)
            is_wrapper = owner.__module__ in ("doctest", "unittest.case")
            name = case.id() if is_wrapper else f"{owner.__name__}::{case._testMethodName}"
            self.cases[Test(f"{path.relative_to(unit_python.ROOT)}::{name}", getattr(case, case._testMethodName), owner)] = case

    def is_only_for_pytest(self, name: str, member: Any) -> bool:
        """Returns whether a member of the module is or has a test or a fixture that unittest passes over."""
        if is_handle(member) or not (inspect.isclass(member) or inspect.isfunction(member)):
            return False
        origin = self.module if member.__module__ == self.module.__name__ else sys.modules.get(member.__module__)
        if member.__name__ == name and not unit_python.is_of_tests(getattr(origin, "__file__", None)):
            return False
        if not getattr(member, "__test__", True):
            return False

        if not inspect.isclass(member):
            return name in PYTEST_FIXTURES or (name.startswith("test") and not self.is_helper(name, member))
        if issubclass(member, unittest.TestCase):
            return any(hasattr(member, fixture) for fixture in PYTEST_FIXTURES)

        is_mixin = any(issubclass(heir, unittest.TestCase) for heir in type.__subclasses__(member))
        is_collected = (name.startswith("Test") or hasattr(member, "__test__")) and member.__init__ is object.__init__
        return is_collected and not is_mixin and any(own.startswith(("test", "Test")) for own in dir(member))

    def is_helper(self, name: str, function: Any) -> bool:
        """Returns whether a function builds the suite, or gets its arguments from the file itself."""
        is_used = any(isinstance(node, ast.Name) and node.id == name for node in ast.walk(ast.parse(run.sources.contents[str(self.path)])))
        return name == "test_suite" or (is_used and bool(inspect.signature(function).parameters))

    def is_marked(self, test: Test) -> bool:
        return test.has_unittest_mark and not unit_python.has_own_conditions(self.path)

    def run_main_block(self) -> None:
        conditions = "__name__ == '__main__'", "'__main__' == __name__"
        sys.modules["__main__"] = self.module
        sys.argv[:] = [str(self.path)]
        for statement in ast.parse(run.sources.contents[str(self.path)]).body:
            if isinstance(statement, ast.If) and ast.unparse(statement.test) in conditions:
                exec(compile(ast.Module(statement.body, []), self.path, "exec"), vars(self.module))  # noqa: S102


class Finished(BaseException):
    """Leaves a main block after the tests, since the rest would only show their results."""


class Result(unittest.TestResult):
    """Reports each test of a file at its end. The fixtures before a test count as a part of it."""

    def __init__(self, file: TestFile, tests: list[Test]) -> None:
        super().__init__()
        self._stdout_buffer, self._stderr_buffer = captures
        self.file = file
        self.pending = tests
        # Latest failure of a fixture, after which unittest passes over tests.
        self.cause = file.failure or "it has not run"
        # Failures of fixtures after their tests.
        self.late: list[Test] = []
        # The exception that was being handled when the current test began.
        self.handled: BaseException | None = None

    def run(self) -> None:
        self.pending[0].report_begin()
        if not self.file.failure:
            self.run_suite()
        self.reach(None)

    def run_suite(self) -> None:
        suite = unittest.TestSuite(self.file.cases[test] for test in self.pending)
        real_run = unittest.TestSuite.run
        has_started = False

        def run_instead(_: Any, result: Any) -> None:
            nonlocal has_started
            has_started = True
            self.buffer = getattr(result, "buffer", False)
            with replaced(unittest.TestSuite, "run", real_run):
                suite.run(self)
            raise Finished

        try:
            with contextlib.suppress(Finished), replaced(unittest.TestSuite, "run", run_instead):
                self.file.run_main_block()
        except (Exception, SystemExit):
            if has_started and self.pending:
                raise
            # The tests may not need the block.
            traceback.print_exc(limit=-1, file=sys.__stderr__)
        if not has_started:
            suite.run(self)

    def finish_first(self) -> None:
        self.pending.pop(0).report_end()
        if self.pending:
            self.pending[0].report_begin()

    def reach(self, case: Any) -> None:
        """Reports the tests before this one, which have not run."""
        while self.pending and self.file.cases[self.pending[0]] is not case:
            test = self.pending[0]
            test.is_left_out = self.file.is_marked(test)
            if not test.is_left_out:
                test.fail(self.cause)
            self.finish_first()

    def startTest(self, test: Any) -> None:
        self.reach(test)
        running = self.pending[0]
        if running.lists_subtests:
            test.subTest = lambda msg=None, **values: running.subtest(msg, values)
        for capture in captures:
            capture.clear()
        self.handled = sys.exc_info()[1]
        super().startTest(test)

    def stopTest(self, test: Any) -> None:
        super().stopTest(test)
        # unittest also gets here if an interrupt, or an error in describing an error, leaves the test without a result.
        if sys.exc_info()[1] is not self.handled:
            return
        self.finish_first()

    def addError(self, test: Any, err: Any) -> None:
        message = unit_python.describe(err[1])
        if isinstance(test, unittest.TestCase):
            self.pending[0].fail(message)
            if self.pending[0].is_secret():
                return
        elif str(test).startswith("setUp"):
            self.cause = message
        else:
            self.late.append(Test(str(test), None, None))
            self.late[-1].fail(message)

        details = self._exc_info_to_string((*err[:2], without_harness(err[1])), test)  # type: ignore[attr-defined]
        if not self.buffer:
            details += "".join(capture.getvalue() for capture in captures)
        print(f"FAIL: {test}\n{details[:MAX_SHOWN]}", file=sys.__stderr__)

    addFailure = addError

    def addSubTest(self, test: Any, subtest: Any, err: Any) -> None:
        if err:
            self.addError(subtest, err)

    def addSkip(self, test: Any, reason: str) -> None:
        if not isinstance(test, unittest.TestCase):
            self.cause = "skipped"
        elif self.file.is_marked(self.pending[0]):
            self.pending[0].is_left_out = True
        else:
            self.pending[0].fail("skipped")

    def addExpectedFailure(self, test: Any, err: Any) -> None:
        self.pending[0].is_left_out = True

    def addUnexpectedSuccess(self, test: Any) -> None:
        self.pending[0].fail("unexpected success")


def run_files() -> None:
    # Python 3.13 has removed it, and older main blocks call it.
    vars(unittest).setdefault("makeSuite", unittest.defaultTestLoader.loadTestsFromTestCase)
    files = [TestFile(path) for path in unit_python.prepare() if unit_python.runs_here(path)]
    for file in files:
        for name, member in list(vars(file.module).items()):
            if file.is_only_for_pytest(name, member):
                unit_python.note(f"pytest runs the tests, because unittest would pass over {name} of {file.path.name}")
                # It must load the files itself to explain their assertions.
                run.report.write("# pytest\n")
                return

    remaining = unit_python.announce([test for file in files for test in file.cases])

    late = []
    for file in files:
        tests = [test for test in remaining if test in file.cases]
        if tests:
            result = Result(file, tests)
            result.run()
            late += result.late

    for test in late:
        test.report_end()
    run.finish()


def main() -> int:
    with contextlib.redirect_stdout(captures[0]), contextlib.redirect_stderr(captures[1]):
        run_files()
    return 0
