#!/usr/bin/env python3
"""Prints the failed tests of nextest's JUnit report with their messages, without the logs around them, and the counts.

Usage: tests/scripts/test_report.py target/nextest/default/junit.xml TITLE NUMBER_OF_SKIPPED_TESTS
"""

import re
import sys
from xml.etree import ElementTree

# Limits of one message. The whole output of a test is further up in the log.
LINES = 25
COLUMNS = 400

PANIC = re.compile(r"^thread '.*' .*panicked at ", re.MULTILINE)


def message(case: ElementTree.Element, failure: ElementTree.Element) -> list[str]:
    """Returns the test's panics without backtraces, or the end of its output if it has not panicked."""
    output = case.findtext("system-out", "") + case.findtext("system-err", "")
    starts = [match.start() for match in PANIC.finditer(output)]
    if not starts:
        return [failure.get("type", "failure"), *output.splitlines()[-LINES:]]
    # The first panic is usually the cause, and the last one has ended the test.
    lines: list[str] = []
    for start in sorted({starts[0], starts[-1]}):
        panic = re.split(r"\n(?:stack backtrace:|note: run with|--- log of node|thread ')", output[start:])[0]
        lines += panic.splitlines()[:LINES]
    return lines


def main() -> None:
    cases = [case for case in ElementTree.parse(sys.argv[1]).iter("testcase") if case.find("skipped") is None]
    failed = 0
    for case in cases:
        name = f"{case.get('name')} in {case.get('classname')}"
        failures = case.findall("failure") + case.findall("error")
        if failures:
            failed += 1
            print(f"\nFAILED: {name}")
            for line in message(case, failures[0]):
                print(f"    {line[:COLUMNS]}")
        elif case.find("flakyFailure") is not None:
            print(f"\npassed at the second attempt: {name}")
    print(f"\n{sys.argv[2]}: {len(cases) - failed} passed, {failed} failed, {sys.argv[3]} skipped")


if __name__ == "__main__":
    main()
