"""Runs assertions about a Python program. `judging::calls` in the executor describes the protocol.

check_code.py rewrites the tests so that they report to `Tests` while they run. The program runs in another process (apart_link.py),
unless the tests need its own (check_guards.py). With plain assertions, it runs as their main script.
"""

from __future__ import annotations

import ast
import os
import sys
import tokenize  # noqa: F401 (linecache would import it when a program has replaced exec)
import traceback
from types import ModuleType
from typing import Any, NoReturn

import apart_process
from apart_errors import without_harness
from apart_imports import Imports
from apart_needs import BUILT_IN, DEFINITIONS, Needs, asked_built_ins
from apart_program import compile_solution, load_solution
from apart_side import flush
from apart_tests import FRAMEWORKS, TestsSide, is_failed_check
from check_code import IS_PLAIN_MODE, Code
from quorun_parts import BUILT_INS, DIRECTORY, is_harness, load_part, read_parts, take

globals()["__builtins__"] = BUILT_INS
EXIT = os._exit
MUST_ISOLATE = sys.argv[2] == "--apart"


class Broken(BaseException):
    """The tests are at fault."""


class Exit(SystemExit):
    """The tests themselves end the script."""


def require(modules: set[str], directory: str) -> None:
    """Blames the tests for a module that is missing, before the program can hide one."""
    for name in {module.partition(".")[0] for module in modules} - {"solution", *sys.modules}:
        if not any(finder.find_spec(name, None) or finder.find_spec(name, [directory]) for finder in sys.meta_path):
            raise Broken(f"there is no module {name}; install it where the tests run")


class Handler:
    """Surrounds a handler of the tests. A failure that it has caught stands, unless it raises or makes another check instead."""

    def __init__(self, tests: Tests, failures: list[str]) -> None:
        self.tests = tests
        self.failures = failures

    def __enter__(self) -> None:
        self.checks_before = self.tests.checks

    def __exit__(self, kind: object, *_: object) -> None:
        if kind in (None, Exit) and self.tests.checks == self.checks_before:
            self.tests.failures += self.failures


class Tests:
    """The tests of a process, and what the current assertion has found."""

    def __init__(self, text: str, codes: list[Code]) -> None:
        self.text = text
        self.names: dict[str, Any] = {}
        self.directory = os.getcwd() + os.sep
        self.used: set[str] = set().union(*(code.used for code in codes))
        self.is_apart = False
        self.guards: Any = None
        self.runners: Any = None
        self.defined: list[str] = []
        self.checks: int = 0
        self.entered_tests: set[tuple[str, str]] = set()
        self.failures: list[str] = []
        self.notes: list[str] = []
        """Reasons for which an operator of the program has had no say."""

    def hooks(self) -> dict[str, object]:
        names = "asserted", "caught", "checked", "entered", "exit", "expected", "value"
        return {f"__{name}__": getattr(self, name) for name in names} | (self.guards.hooks() if self.guards else {})

    def load_runners(self) -> Any:
        if self.runners is None:
            self.runners = load_part("check_runners").Runners(self)
        return self.runners

    def is_own(self, file: str) -> bool:
        return file == "setup" or file.startswith("assertion ")

    def is_library(self, file: str) -> bool:
        return file.startswith(("/", "<frozen")) and not file.startswith(self.directory)

    def is_program(self, file: str) -> bool:
        return not (self.is_own(file) or self.is_library(file) or is_harness(file))

    def fail(self, reason: str) -> NoReturn:
        """Fails the assertion, even if the tests catch the error."""
        self.failures.append(reason)
        raise AssertionError(reason)

    def blame(self, reason: str) -> NoReturn:
        raise Broken(reason)

    def checked(self) -> None:
        self.checks += 1

    def asserted(self, function: object = None) -> object:
        """Counts an `assert` that has held, or the call of a function `assert…`. One of the tests' own reports its checks itself."""
        code = getattr(function, "__code__", None)
        if code is None or not self.is_own(code.co_filename):
            self.checked()
        return function

    def entered(self, owner: str, name: str) -> None:
        self.entered_tests.add((owner, name))

    def value(self, value: object) -> None:
        if value is False:
            raise AssertionError
        if value is True:
            self.checked()

    def exit(self, is_check: bool, code: object = None) -> NoReturn:
        if is_check and code is not None:
            self.checked()
        raise Exit(code)

    def caught(self, has_checks: bool, inputs: tuple[int, ...]) -> Handler:
        """Handles an exception that the tests do not ask for. It is a failure if it has cut short a block or function with checks."""
        _, error, trace = sys.exc_info()
        frames = list(traceback.walk_tb(trace))
        is_input = frames[-1][0] is frames[0][0] and frames[-1][1] in inputs and not is_failed_check(error)
        if is_input or (isinstance(error, Exit) and not error.code):
            return Handler(self, [])

        for frame, _line in frames[1:]:
            if self.is_program(frame.f_code.co_filename):
                break
            has_checks |= "__asserted__" in frame.f_code.co_names
        return Handler(self, [failure(error)] if has_checks else [])

    def expected(self, complaints: tuple[int, ...]) -> None:
        """Handles an exception that the tests ask of the program, unless it is their own complaint about its absence."""
        _, error, trace = sys.exc_info()
        frames = list(traceback.walk_tb(trace))
        if not any(self.is_program(frame.f_code.co_filename) for frame, _line in frames):
            is_complaint = type(error) is Exception and frames[0][1] in complaints
            if is_complaint or is_failed_check(error) or (isinstance(error, Exit) and error.code):
                self.failures.append(failure(error))
        self.checked()

    def start(self, setup: Code) -> None:
        self.names.update(self.hooks())
        if "unittest" in self.text or "pytest" in self.text:
            self.load_runners().watch()
        self.defined = setup.defined
        exec(setup.code, self.names)  # noqa: S102 (these are the tests)

    def run(self, setup: Code, case: Code) -> None:
        """Runs an assertion, and the tests that it only defines."""
        self.checks = 0
        self.entered_tests.clear()
        self.defined = setup.defined + case.defined
        try:
            exec(case.code, self.names)  # noqa: S102
        except Exit as end:
            if end.code:
                self.failures.append(f"the tests exit with {end.code}")

        # A mention of a test does not show that it has run. But one without an assertion may be a stub that must not be called.
        used = case.used | setup.used
        missed = {owner for owner, name in case.tests.keys() - self.entered_tests if case.tests[owner, name] or name not in used}
        lacks_check = not self.checks and not IS_PLAIN_MODE
        idle = [name for name in case.defined if name not in used or name in missed or lacks_check]
        if self.runners or any(name == "check" or name.startswith(("test", "Test")) for name in idle):
            self.load_runners().finish(case.defined, idle)

    def record(self, setup: Code, case: Code, proof: str) -> str:
        try:
            self.run(setup, case)
        except Broken as error:
            return f"?{proof}{error}"
        except BaseException as error:
            if not is_failed_check(error) and not (self.notes and self.is_own(last_place(error).filename)):
                raise
            self.failures.insert(0, failure(error))

        if self.guards and (replacement := self.guards.restore_originals()):
            self.failures.append(replacement)
        if self.failures:
            return "!" + "; ".join([self.failures[0], *(note for note in self.notes if note not in self.failures[0])])
        if self.checks or IS_PLAIN_MODE:
            return f"={proof[:16]}"  # its first half
        return "!it has reached no check" if case.can_check(setup) else f"?{proof}it has reached no check"


def last_place(error: BaseException) -> traceback.FrameSummary:
    places = [place for place in traceback.extract_tb(error.__traceback__) if not is_harness(place.filename)]
    return places[-1] if places else traceback.FrameSummary("", 0, "", lookup_line=False)


def failure(error: Any) -> str:
    """Returns the line that has failed, and its message."""
    return "; ".join(filter(None, [(last_place(error).line or "")[:300], str(error)]))


def offered_names(codes: list[Code], mentioned: set[str]) -> set[str]:
    """Returns the names of the tests that a program may use: imports, classes that hold data, and functions that only it can call."""
    used = mentioned.union(*(code.used for code in codes))
    # It could return `mock.ANY` as the tests' own.
    imports = (entry for code in codes for entry in code.source.origins.items())
    names = {name for name, origin in imports if origin.partition(".")[0] not in FRAMEWORKS}
    for node in (node for code in codes for node in code.statements if isinstance(node, DEFINITIONS)):
        is_data = isinstance(node, ast.ClassDef) and all(getattr(member, "name", "__").startswith("__") for member in node.body)
        if (is_data or node.name not in used) and not node.name.lower().startswith(("check", "test")):
            names.add(node.name)
    return names


def start_apart(tests: Tests, codes: list[Code], side: TestsSide, mentioned: set[str]) -> None:
    """Lets the other process load the program, and gives the tests those of its names that they use and lack."""
    sources = [code.source for code in codes]
    script = sys.modules["__main__"] = ModuleType("__main__")
    tests.names = side.names = vars(script)
    tests.names["__file__"] = os.path.abspath(sys.argv[0])
    tests.notes = side.notes
    tests.is_apart = True

    own = {name for code in codes for name in [*code.defined, *code.source.origins]}
    wanted = set().union(*(source.read for source in sources)) - own - (BUILT_IN - side.imports.asked_names)
    wanted = {name for name in wanted if not name.startswith("__")}
    watched = wanted.difference(*(source.assigned for source in sources))
    lists_names = not tests.used.isdisjoint({"dir", "globals", "locals", "vars"})
    is_imported = any("solution" in code.imported for code in codes)

    module, found, lacking = side.ask("solution", sys.argv[0], is_imported, None if lists_names else tuple(wanted), tuple(watched))
    for name, value in found:
        if name in wanted or (lists_names and name not in BUILT_IN and not name.startswith(("__", "test", "Test"))):
            tests.names[name] = side.adopt_global(name, value)
    side.watched = {name: tests.names.get(name) for name in watched}
    side.offered = offered_names(codes, mentioned).intersection(lacking)
    solution = sys.modules["solution"] = ModuleType("solution")
    solution.__file__ = tests.names["__file__"]
    side.imports.bind(solution, module, None)


def start_shared(tests: Tests, codes: list[Code]) -> None:
    """Loads the program into this process. The tests run in its module, as a script would."""
    code = compile_solution(sys.argv[0])
    if tests.guards:
        tests.guards.keep_originals()

    is_imported = any("solution" in code.imported for code in codes)
    tests.names = vars(load_solution(code, IS_PLAIN_MODE, is_imported))
    if tests.guards:
        tests.guards.restore_originals()


def read_codes(texts: list[str], directory: str) -> list[Code]:
    """Returns the setup and the assertions. A later one that is broken is reported when it is the first of a process."""
    codes: list[Code] = []
    try:
        for text in texts:
            code = Code(text, f"assertion {len(codes)}", codes[0]) if codes else Code(text, "setup", None)
            require(code.imported, directory)
            code.compile(None)
            codes.append(code)
    except (Broken, RecursionError, SyntaxError, ValueError) as error:
        if len(codes) < 2:
            raise Broken(error) from None
    return codes


class Run:
    """The assertions of this process, and their records."""

    def __init__(self) -> None:
        self.directory = os.path.dirname(os.path.abspath(sys.argv[0]))
        self.records = os.open(f"{DIRECTORY}records", os.O_WRONLY | os.O_CREAT, 0o644)
        self.program: apart_process.Program | None = None
        self.has_finished = False

    def write(self, record: str) -> None:
        with open(self.records, "wb", closefd=False) as file:
            file.write(record.replace("\n", " ").encode(errors="replace") + b"\n")

    def end(self, reason: str | None) -> NoReturn:
        """Ends with the program's process, or with a failure."""
        flush(sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
        if reason:
            self.write(f"!{reason}")
        elif self.program and not self.has_finished:
            apart_process.end_like(self.program)
        EXIT(0)

    def start_program(self) -> str | None:
        """Starts the program's process, unless the node asks for a shared one. Returns why that is not possible."""
        try:
            if os.path.getsize(f"{DIRECTORY}seal"):
                self.program = apart_process.start_program(1, is_memory_clean=True)
        except apart_process.Unprotected as error:
            return f"{error}, so they cannot run apart from the program; send isolate_tests: false"
        return None

    def main(self) -> None:
        # No secret is in this process before the fork, and none is in a file after this paragraph.
        obstacle = self.start_program()
        proofs = take("proofs").decode().split()
        texts = [take("setup").decode(), *take("assertions").decode(errors="replace").split("\0")]
        mentioned = set(take("mentioned").decode().split())

        try:
            if obstacle:
                raise Broken(obstacle)
            codes = read_codes(texts, self.directory)
            sources = {code.name: code.source for code in codes}
            imports = Imports(os.getcwd() + os.sep, set(sources))
            need = self.program and Needs(sources, imports.find_library).anywhere()
            if need and MUST_ISOLATE:
                raise Broken(f"isolate_tests is true, but {need} needs the program's process")
        except Broken as error:
            self.has_finished = True
            return self.write(f"#{proofs[0]}{error}")

        tests = Tests("\n".join(texts), codes)
        if self.program and not need:
            self.write(f"%{take('seal').decode()}")
            imports.asked_names = asked_built_ins([*sources.values()], imports.find_library)
            side = TestsSide(self.program, imports, sources, self.end)
            sys.path.insert(0, self.directory)
            start_apart(tests, codes, side, mentioned)
        else:
            self.share(tests, codes, imports)

        tests.start(codes[0])
        streams = sys.__stdout__, sys.__stderr__
        for case, proof in zip(codes[1:], proofs):
            self.write(tests.record(codes[0], case, proof))
            tests.failures.clear()
            tests.notes.clear()
            for stream in streams:
                if len(proofs) > 1 and stream and not stream.closed:
                    stream.write("\0\x1e")
        self.has_finished = True

    def share(self, tests: Tests, codes: list[Code], imports: Imports) -> None:
        os.remove(f"{DIRECTORY}seal")
        if self.program:
            self.program.discard()
            self.program = None
            apart_process.open_process()
        if not IS_PLAIN_MODE:
            tests.guards = load_part("check_guards").Guards({code.name: code.source for code in codes}, tests.fail, imports.find_library)
            for code in codes:
                code.compile(tests.guards)
        sys.path.insert(0, self.directory)
        start_shared(tests, codes)


def main() -> None:
    del sys.argv[0], sys.argv[1], sys.path[0]
    read_parts("apart_arrays", "apart_subjects", "check_guards", "check_operators", "check_runners")
    run = Run()
    try:
        run.main()
    except SystemExit:
        raise
    except BaseException as error:  # noqa: BLE001 (Python would show the frames of the harness)
        flush(sys.stdout)
        traceback.print_exception(type(error), error, without_harness(error), file=sys.__stderr__)
        flush(sys.__stderr__)
        EXIT(1)

    flush(sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
    if run.program:
        run.program.discard()
    EXIT(0)


main()
