#!/usr/bin/env python3
"""Compares the verdicts of `quorun eval --lenient` with those of the benchmarks' own graders, for programs at the edges of their rules.

Usage: graders.py PROGRAM URL NAME=CHECKOUT...

A NAME is livecodebench, apps or taco. The graders need NumPy, and run the programs below on this host.
"""

import json
import os
import runpy
import subprocess
import sys
import tempfile
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

Tests = dict[str, Any]
Grader = Callable[[Tests, str], list[Any]]

SCRIPTS = [
    # expected output, and a program that is given "3 4"
    ("0.500000000000", "print(0.5)"),
    ("3", "print(3.0)"),
    ("1000", "print('1e3')"),
    ("0", "print(-0.0)"),
    ("7", "print('+007')"),
    ("0.333333333333", "print(0.3333333)"),
    ("50000000000000000", "print(50000000000000001)"),
    ("1\n2\n3", "print(1, 2, 3)"),
    ("1 2 3", "print('1\\n2\\n3')"),
    ("1\n2", "print('1\\n\\n2')"),
    ("1\n2", "print('\\n 1 \\r\\n2\\n\\n')"),
    ("1 2", "print('1   2')"),
    ("a b", "print('a  b')"),
    ("a 1", "print('a 1.0')"),
    ("Yes", "print('YES')"),
    ("NaN", "print('nan')"),
    ("", "pass"),
    ("1 2", "print(2, 1)"),
    ("a\na\nb", "print('b\\na')"),
    ("10\n20", "print('10 \\n20 ')"),
    ("1 2", "print(12)"),
    ("5.0", "print(5, end='')"),
    ("0.1234 1", "print(0.1231, 1)"),
    ("100000.5", "print(100001)"),
    ("100000.5", "print(100002)"),
    ("a\n \nb", "print('a\\n\\nb')"),
    ("inf", "print(1e300)"),
    ("7", "pass"),
    ("7", "print(7); sys.exit(1)"),
    ("7", "n = 6\ndef add():\n  nonlocal n\n  n += 1\nadd()\nprint(n)"),
    ("7", "print(np.int64(7) * fractions.Fraction(1))"),
    ("7", "print(reduce(max, [7]))"),
    ("7", "print(7); raise ValueError"),
    ("7", "print(7)\nreturn"),
    ("1 2", "print(gcd(3, 4), pow(2, 4, 7))"),
    ("9999", "def depth(n): return n and 1 + depth(n - 1)\nprint(depth(9999))"),
    ("40000000", "print(len([0] * 40_000_000))"),
]
LENIENT = [
    "from __future__ import annotations\nprint(7)",
    "print(sum(map(int, open(0).read().split())))",
    "print(sum(map(int, sys.stdin.buffer.read().split())))",
    "print(7); exit()",
    "if __name__ == '__main__': print(sum(map(int, input().split())))",
    "if __name__ == '__main__': print(7)\npass",
    "n = 6\ndef add():\n  global n\n  n += 1\nadd()\nprint(n)",
]
"""Right programs that a grader may fail by the way in which it starts them. The manual names them."""
CALLS = [
    # expected value, and what a method returns for x = [2, 1]
    ("true", "1"),
    ("1", "True"),
    ("[false]", "[0.0]"),
    ("2", "2.0"),
    ("0.5", "__import__('decimal').Decimal('0.5')"),
    ("0.1", "__import__('decimal').Decimal('0.1')"),
    ("2", "__import__('fractions').Fraction(4, 2)"),
    ("0.3", "0.1 + 0.2"),
    ("[1, 2]", "set(x)"),
    ("[2, 1]", "deque(x)"),
    ("[0, 1]", "range(2)"),
    ("[2, 1]", "tuple(x)"),
    ("[[2, 1]]", "[tuple(x)]"),
    ('{"1": 2}', "{1: 2}"),
    ('{"1": 2}', "{'1': 2}"),
    ("[2, 1]", "2"),
    ('{"a": 2}', "Counter('aa')"),
    ("null", "None"),
    ('"1"', "1"),
    ("1", "median_low(x)"),
    ("1", "(f := cache(abs), f(1), f(1), f.cache_info().hits)[-1]"),
    ("9007199254740993", "9007199254740992.0"),
    ("100000000000000000000000", "10 ** 23"),
]


def from_string(name: str, _: str, code: str) -> ModuleType:
    """Replaces the one function that APPS and TACO take from pyext, which needs Python before 3.11."""
    module = ModuleType(name)
    exec(code, vars(module))  # noqa: S102 (it is a program from above)
    return module


def load(name: str, checkout: Path) -> Grader:
    """Returns a grader, with a time limit that a busy host does not reach."""
    pyext: Any = SimpleNamespace(RuntimeModule=SimpleNamespace(from_string=from_string))
    sys.modules.update({"pyext": pyext, "metrics.pyext2": pyext})
    if name == "livecodebench":
        run = runpy.run_path(str(checkout / "lcb_runner/evaluation/testing_util.py"))["run_test"]
        return lambda tests, code: run({"input_output": json.dumps(tests)}, code, timeout=60)[0]
    sys.path.insert(0, str(checkout))
    module = import_module("eval.testing_util" if name == "apps" else "metrics.testing_util")
    vars(module).update(timeout=60, TIMEOUT=60)
    return lambda tests, code: module.run_test({"input_output": tests if name == "apps" else json.dumps(tests)}, test=code)


def passes(grader: Grader, tests: Tests, code: str, directory: str) -> bool:
    """Grades in a process of its own, because a grader removes functions of Python."""
    if (child := os.fork()) == 0:
        has_passed = False
        try:
            os.chdir(directory)
            tempfile.tempdir = directory
            for stream in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), stream)
            has_passed = all(result > 0 for result in grader(tests, code))
        finally:
            os._exit(0 if has_passed else 1)
    return os.waitpid(child, 0)[1] == 0


def problems(name: str) -> list[tuple[Tests, str]]:
    scripts = [*SCRIPTS, *(("7", code) for code in LENIENT)]
    found: list[tuple[Tests, str]] = [({"inputs": ["3 4"], "outputs": [expected]}, code) for expected, code in scripts]
    for expected, value in CALLS:
        code = f"class Solution:\n  def f(self, x): return {value}"
        if name == "livecodebench":
            found.append(({"fn_name": "f", "inputs": ["[2, 1]"], "outputs": [expected]}, code))
        else:
            outputs = json.loads(expected), [json.loads(expected)]
            found += [({"fn_name": "f", "inputs": [[[2, 1]]], "outputs": [output]}, code) for output in outputs]
    return found


def row(name: str, tests: Tests) -> dict[str, object]:
    if name == "livecodebench":
        cases = [{"input": tests["inputs"][0], "output": tests["outputs"][0]}]
        return {"public_test_cases": json.dumps(cases), "metadata": {"func_name": tests.get("fn_name")}}
    return {"input_output": json.dumps(tests), "skill_types": "[]" if name == "taco" else None}


def compare(name: str, checkout: str, program: str, url: str) -> int:
    """Returns the number of the differences that the manual does not name."""
    grader = load(name, Path(checkout).resolve())
    cases = problems(name)
    with tempfile.TemporaryDirectory() as directory:
        theirs = [passes(grader, tests, code, directory) for tests, code in cases]
        rows = [{"id": n, "solution": code, **row(name, tests)} for n, (tests, code) in enumerate(cases)]
        Path(directory, "rows").write_text(json.dumps(rows))
        subprocess.run([program, "eval", "--lenient", f"{directory}/rows", "--url", url], check=True, stdout=subprocess.DEVNULL)
        ours = [json.loads(line)["passed"] for line in Path(directory, "rows.results.jsonl").read_text().splitlines()]
    different = [(case, passed) for case, passed, own in zip(cases, theirs, ours, strict=True) if passed != own]
    for (tests, code), passed in different:
        print(f"{'passes' if passed else 'fails'} only in {name}: {code!r} for {tests['outputs'][0]!r}")
    print(f"{name}: {len(cases) - len(different)} of {len(cases)} verdicts agree, and its grader accepts {sum(theirs)}")
    return sum(passed or code not in LENIENT for (_, code), passed in different)


def main(program: str, url: str, *checkouts: str) -> int:
    return sum(compare(name, path, program, url) for name, _, path in (pair.partition("=") for pair in checkouts))


if __name__ == "__main__":
    sys.exit(__doc__ if len(sys.argv) < 4 else main(*sys.argv[1:]))
