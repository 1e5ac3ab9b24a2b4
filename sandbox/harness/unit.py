"""Runs the test files that are its arguments with pytest, and prints TAP. All other output goes to stderr."""

import os
import sys
from typing import Any

# Before the submission's folder can hide it.
import pytest


class Reporter:
    """Plugin that reports each test at its end, so that a later hang loses nothing."""

    def __init__(self) -> None:
        self.out = os.fdopen(os.dup(1), "w", buffering=1, encoding="utf-8", errors="replace")
        self.failures: list[str] = []

    def pytest_collectreport(self, report: Any) -> None:
        if report.skipped:
            pytest.exit(f"{report.nodeid} is skipped, so the number of its tests is unknown")

    def pytest_collection_finish(self, session: Any) -> None:
        if not session.testsfailed:
            self.out.writelines(f"# test: {escaped(item.nodeid)}\n" for item in session.items)

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            self.failures.append(crash.message if crash else str(report.longrepr))
        elif report.skipped:
            self.failures.append("skipped")

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        lines = "".join(f"# | {line}\n" for line in "\n".join(self.failures)[:2000].splitlines())
        self.out.write(f"{'not ' if self.failures else ''}ok - {escaped(nodeid)}\n{lines}")
        self.failures.clear()


def escaped(name: str) -> str:
    return name.replace("\\", "\\\\").replace("#", "\\#")


reporter = Reporter()
os.dup2(2, 1)
options = ["-qc", os.devnull, "--rootdir=.", "--confcutdir=.", "--tb=short", "-p", "no:cacheprovider"]
sys.path += [os.getcwd(), os.path.abspath("src")]
sys.exit(pytest.main([*options, *sys.argv[1:]], [reporter]))
