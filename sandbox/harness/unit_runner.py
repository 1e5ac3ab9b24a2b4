"""Runs pytest or unittest, and prints their report in TAP as unit.sh does for the other frameworks.

Usage: unit_runner.py FRAMEWORK apart|shared LIMIT_MS BEGUN RESULTS ARGUMENT...

This process never runs the program, and alone has the report. It starts a process for the tests and one for the program, and both
again after a test that has ended them or used its time. Tests that need the program's process run last, when all other results are
final, and can report only under their own names.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NoReturn

import apart_process
import unit_python
import unit_timer
from apart_errors import without_harness
from apart_imports import Imports, machinery
from apart_needs import Needs, asked_built_ins
from apart_process import Program
from apart_side import flush
from apart_tests import STARTING_PROCESSES, TestsSide
from quorun_parts import load_part, read_parts, take
from unit_python import ROOT, START, TEST_FILES
from unit_sources import Sources

PROGRAM_HAS_ENDED = 97
"""Exit code of the tests' process that stands for that of the program."""
GRACE_S = 2
RUNNING_PROGRAMS = STARTING_PROCESSES | {"__import__", "exec", "import_module", "importorskip", "runpy", "spec_from_file_location"}
OF_SHARED_TESTS = "# | ", "# score: ", "# extra: -", "# subtest: "
"""Lines that a test can add to its result in the program's process. A bonus would make up for isolated tests."""


def fail_check(reason: str) -> NoReturn:
    raise AssertionError(reason)


def wait_briefly(program: Program) -> int:
    """Returns how the program has ended. If it has only closed its pipes, it is killed."""
    signal.signal(signal.SIGALRM, lambda *_: os.kill(program.pid, signal.SIGKILL))
    signal.alarm(GRACE_S)
    code = program.wait()
    signal.alarm(0)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    return code


class Runner:
    def __init__(self) -> None:
        self.framework, mode, limit_ms, begun, results, *self.arguments = sys.argv[1:]
        self.limit_ms = int(limit_ms)
        self.begun = int(begun)
        self.results = int(results)
        self.report = os.fdopen(os.dup(1), "w", encoding="utf-8", errors="replace")
        os.dup2(2, 1)

        # No secret is in this process before the fork.
        self.program = apart_process.start_program(2, is_memory_clean=True) if mode == "apart" else None
        with suppress(apart_process.Unprotected):
            apart_process.adopt_orphans()
        if self.framework == "pytest":
            # A waiting interpreter has it ready only until a module changes.
            with suppress(ImportError):
                __import__("pytest")

        self.plan = json.loads(take("plan"))
        scripts = [os.path.abspath(name) for name in self.arguments if os.path.abspath(name) in TEST_FILES]
        self.sources = Sources(TEST_FILES, scripts, [os.path.abspath(name) for name in self.plan["private_files"]])
        self.imports = Imports(ROOT, self.sources.code, self.sources.run)
        self.imports.asked_modules = self.asked_modules()
        self.needs = Needs(self.sources.parsed, self.imports.find_library)

        self.is_apart = False
        self.shared: list[tuple[int, str]] | None = None
        """Places and names of the shared tests that have not begun, once the others have run."""
        self.listed: list[tuple[int, str]] = []
        self.running: str | None = None
        self.takes_details = False
        self.marks: set[str] = set()
        """The lines of the current process that say how it has ended."""

    def asked_modules(self) -> set[str]:
        """Returns the modules that are the program's even if a library has their name."""
        paths = self.plan["submitted_files"]
        if paths:
            return {part.removesuffix(".py") for path in paths if path.endswith(".py") for part in path.split("/")[-2:]}

        # Tests that import only libraries would test nothing, unless they run the program in another way.
        if any(source.words & RUNNING_PROGRAMS for source in self.sources.parsed.values()):
            return set()
        own = {os.path.basename(path).removesuffix(".py") for path in self.sources.code} | {"gradescope_utils", "subprocess32"}
        names = {name.partition(".")[0] for source in self.sources.parsed.values() for name in source.modules} - own - {""}
        if any(name not in sys.builtin_module_names and not self.imports.find_library(name) for name in names):
            return set()
        return {name for name in names if name not in ("pytest", "unittest") and os.path.exists(f"{START}/{name}.py")}

    def write(self, *lines: str) -> None:
        self.report.write("".join(f"{line}\n" for line in lines))

    def begin(self, name: str) -> None:
        self.begun += self.running is None
        self.running = name
        self.takes_details = False
        self.write(f"# begin: {self.begun} {name}")

    def finish(self, line: str) -> None:
        self.results += 1
        self.running = None
        self.takes_details = True
        self.write(line)

    def receive(self, data: bytes) -> None:
        line = data.decode(errors="replace").replace("\r", " ")
        is_result = line.startswith(("ok ", "not ok "))
        if line in ("# late", "# spent", "# end", "# pytest"):
            self.marks.add(line)
        elif self.shared is not None:
            self.receive_shared(self.shared, line, is_result)
        elif line.startswith("# begin: "):
            self.begin(line.removeprefix("# begin: "))
        elif is_result:
            self.finish(line)
        elif self.is_apart and line.startswith("# shared: "):
            place, _, name = line.removeprefix("# shared: ").partition(" ")
            self.listed.append((int(place), name))
        elif self.is_apart or not line.startswith(("# isolated", "# file ")):
            self.write(line)
        self.report.flush()

    def receive_shared(self, waiting: list[tuple[int, str]], line: str, is_result: bool) -> None:
        if line.startswith("# begin: ") and waiting and self.running is None:
            self.begin(waiting.pop(0)[1])
        elif is_result and self.running is not None:
            self.finish(f"{'not ' * line.startswith('not')}ok - {self.running}{' # TODO' * line.endswith(' # TODO')}")
        elif line.startswith("not ok - "):
            # A fixture has failed after its tests.
            self.finish(line.partition("#")[0])
        elif self.takes_details and line.startswith(OF_SHARED_TESTS):
            self.write(line)

    def in_tests_process(self, report: int) -> NoReturn:
        def end(reason: str | None) -> NoReturn:
            flush(sys.__stdout__, sys.__stderr__)
            if reason:
                print(f"quorun: {reason}", file=sys.__stderr__, flush=True)
            os._exit(1 if reason else PROGRAM_HAS_ENDED)

        code: Any = 1
        try:
            os.close(self.report.fileno())
            sys.argv[1:] = self.arguments
            run = unit_python.run
            run.start(report, self.begun, self.sources)
            if self.program:
                self.connect(self.program, end)
            else:
                run.only = None if self.shared is None else [place for place, _ in self.shared]
                self.guard()
            code = load_part(f"unit_{self.framework}").main()
        except SystemExit as stop:
            code = stop.code if isinstance(stop.code, int) else stop.code is not None
        except BaseException as error:  # noqa: BLE001 (this process must not return into the runner)
            traceback.print_exception(type(error), error, without_harness(error), file=sys.__stderr__)
        finally:
            flush(sys.__stdout__, sys.__stderr__, unit_python.run.report)
            os._exit(code)

    def connect(self, program: Program, end: Callable[[str | None], NoReturn]) -> None:
        run = unit_python.run
        parsed = self.sources.parsed
        self.imports.asked_names = asked_built_ins([*parsed.values()], self.imports.find_library)
        run.side = TestsSide(program, self.imports, parsed, end)
        run.needs = self.needs if self.plan["may_share"] else None
        run.marked = self.plan["shared_tests"]
        run.notes_files = self.plan["is_trial"]
        self.sources.serve_hidden_files(run.notes_files)
        if run.notes_files:
            run.side.ask("watch_files")

    def guard(self) -> None:
        with suppress(apart_process.Unprotected):
            apart_process.leave_tests()
        scripts = {path: source for path, source in self.sources.parsed.items() if path in self.sources.scripts}
        guards = unit_python.run.guards = load_part("check_guards").Guards(scripts, fail_check, self.imports.find_library)
        self.sources.rewriters.append(lambda tree, *_: guards.rewrite(tree))
        self.sources.globals = guards.hooks()

        execute = machinery.SourceFileLoader.exec_module

        def exec_module(loader: Any, module: Any) -> None:
            __tracebackhide__ = True
            path = os.path.abspath(loader.path)
            if path in self.sources.scripts:
                self.sources.run(path, module)
            else:
                execute(loader, module)

        machinery.SourceFileLoader.exec_module = exec_module

    def run_process(self) -> int:
        """Runs tests until their process ends. Returns its exit code, or the negative number of a signal."""
        self.marks.clear()
        self.listed.clear()
        self.takes_details = False
        self.write(f"# isolated: {'yes' if self.is_apart else 'no'}")
        self.report.flush()
        self.sources.write(hides=self.is_apart)
        if self.is_apart and not self.program:
            self.program = apart_process.start_program(2, is_memory_clean=False)

        reading, writing = os.pipe()
        pid = os.fork()
        if pid == 0:
            os.close(reading)
            self.in_tests_process(writing)
        os.close(writing)

        status: int | None = None

        def has_ended() -> bool:
            nonlocal status
            if status is None:
                ended, found = os.waitpid(pid, os.WNOHANG)
                status = found if ended else None
            return status is not None

        user = self.program.pid if self.program else pid
        unit_timer.follow(reading, self.limit_ms, unit_timer.Processes(os.getpid(), user, has_ended), self.receive)
        os.close(reading)

        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1] if status is None else status)
        if self.program:
            self.program.close()
            if code == PROGRAM_HAS_ENDED:
                code = wait_briefly(self.program)
            self.program = None
        return code

    def end_processes(self) -> None:
        """Ends all that a run has left, so that nothing changes the files of the next."""
        while (tree := unit_timer.Tree(os.getpid())).pids:
            tree.kill()
            with suppress(ChildProcessError):
                os.wait()

    def run_processes(self) -> int:
        """Runs tests until all have run, or a new process would get no further."""
        while True:
            code = self.run_process()
            if "# pytest" in self.marks and self.framework == "unittest" and self.shared is None:
                self.framework = "pytest"
            elif self.running is None:
                return code
            else:
                self.finish(f"not ok - {self.running}")
                if "# late" in self.marks:
                    self.write("# timeout", f"# | it took more than {self.limit_ms} ms")
                else:
                    self.write("# crash", f"# | ended by signal {-code}" if code < 0 else f"# | the program exited with code {code}")
                if "# spent" in self.marks:
                    return code
            self.end_processes()

    def main(self) -> int:
        if not self.plan["may_share"] and (need := self.needs.anywhere()):
            self.write(f"# quorun: broken isolate_tests is true, but {need} needs the program's process")
            return 1
        if self.program and self.needs.of_files():
            self.program.discard()
            self.program = None

        self.is_apart = self.program is not None
        code = self.run_processes()
        if self.listed and "# end" in self.marks:
            self.shared = self.listed[:]
            self.is_apart = False
            self.end_processes()
            code = self.run_processes() or code
            for _, name in self.shared if "# spent" not in self.marks else ():
                self.begin(name)
                self.finish(f"not ok - {name}")
                self.write("# | it has not run")
                self.marks.add("# end")

        if "# spent" in self.marks:
            self.write("# spent")
        elif "# end" in self.marks:
            self.write(f"1..{self.results}")
        return code if code >= 0 else 128 - code


def main() -> NoReturn:
    del sys.path[0]
    read_parts("apart_arrays", "apart_subjects", "check_guards", "check_operators", "unit_pytest", "unit_unittest")
    report = os.dup(1)
    try:
        runner = Runner()
    except apart_process.Unprotected as error:
        os.write(report, f"# quorun: broken {error}, so they cannot run apart from the program; send isolate_tests: false\n".encode())
        os._exit(1)

    os.close(report)
    code = runner.main()
    runner.report.flush()
    os._exit(code)


main()
