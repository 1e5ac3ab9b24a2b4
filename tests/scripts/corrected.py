#!/usr/bin/env python3
"""Fails unless the failed tests of a JUnit report are exactly those of a list: corrected.py REPORT LIST."""

import re
import sys
import tomllib
from pathlib import Path
from xml.etree import ElementTree


def failures(case: ElementTree.Element) -> set[str]:
    """Returns the name of a failed test. One that runs a suite of Node.js stands for the failed tests of that suite."""
    name = f"{case.attrib['classname'].rpartition('.')[2]}::{case.attrib['name']}"
    found = set()
    for failure in case.findall("failure") + case.findall("error"):
        parts = re.findall(r"^(?:E)?\s*not ok \d+ - (.+)$", failure.text or "", re.MULTILINE)
        found |= {f"{name}::{part}" for part in parts} or {name}
    return found


def main(report: str, listing: str) -> None:
    cases = list(ElementTree.parse(report).iter("testcase"))
    failed = {name for case in cases for name in failures(case)}
    corrected = tomllib.loads(Path(listing).read_text())

    complaints = [f"{name} fails, and {listing} names no corrected result for it" for name in sorted(failed) if not corrected.get(name)]
    complaints += [f"{name} is in {listing}, but does not fail" for name in sorted(corrected.keys() - failed)]
    if complaints:
        sys.exit("\n".join(complaints))
    for name, result in corrected.items():
        print(f"{name} expects a wrong result: {result}")
    print(f"the last release has {len(cases)} client tests; failures for corrected results: {len(failed)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
