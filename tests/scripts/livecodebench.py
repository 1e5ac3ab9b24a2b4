#!/usr/bin/env python3
"""Compares the verdicts of `quorun eval` with those of LiveCodeBench's own grader, for programs at the edges of its rules.

Usage: livecodebench.py CHECKOUT_OF_LIVECODEBENCH PROGRAM URL

The grader needs NumPy, and runs the programs below on this machine.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

GRADE = """import json, runpy, sys
grader, (tests, code) = runpy.run_path(sys.argv[1]), json.loads(sys.argv[2])
results = grader["run_test"]({"input_output": json.dumps(tests)}, code, timeout=60)[0]
print("passed" if all(result == True for result in results) else "failed")"""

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
    ("7", "print(7); exit(1)"),
    ("7", "print(7); raise ValueError"),
    ("7", "print(7)\nreturn"),
    ("7", "if __name__ == '__main__': print(sum(map(int, input().split())))"),
    ("7", "if __name__ == '__main__': print(7)\npass"),
    ("7", "n = 6\ndef add():\n  global n\n  n += 1\nadd()\nprint(n)"),
    ("7", "print(sum(map(int, sys.stdin.buffer.read().split())))"),
    ("1 2", "print(gcd(3, 4), pow(2, 4, 7))"),
    ("9999", "def depth(n): return n and 1 + depth(n - 1)\nprint(depth(9999))"),
    ("40000000", "print(len([0] * 40_000_000))"),
]
LENIENT = ["from __future__ import annotations\nprint(7)", "print(sum(map(int, open(0).read().split())))"]
"""Right programs that only the way in which LiveCodeBench starts them fails. The manual names them."""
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
    ('{"a": 2}', "Counter('aa')"),
    ("null", "None"),
    ('"1"', "1"),
    ("1", "median_low(x)"),
    ("1", "(f := cache(abs), f(1), f(1), f.cache_info().hits)[-1]"),
    ("9007199254740993", "9007199254740992.0"),
    ("100000000000000000000000", "10 ** 23"),
]


def main(checkout: str, program: str, url: str) -> int:
    cases = [("3 4", expected, code, None) for expected, code in [*SCRIPTS, *(("7", code) for code in LENIENT)]]
    rows: list[dict[str, object]] = []
    theirs = []
    grader = str(Path(checkout) / "lcb_runner/evaluation/testing_util.py")
    methods = [("[2, 1]", expected, f"class Solution:\n  def f(self, x): return {value}", "f") for expected, value in CALLS]
    for given, expected, code, name in [*cases, *methods]:
        tests = json.dumps([{"input": given, "output": expected}])
        rows.append({"question_id": len(rows), "public_test_cases": tests, "metadata": {"func_name": name}, "solution": code})
        sample = json.dumps([{"inputs": [given], "outputs": [expected], "fn_name": name}, code])
        theirs.append(subprocess.check_output([sys.executable, "-c", GRADE, grader, sample], text=True, input="").endswith("passed\n"))
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "rows").write_text(json.dumps(rows))
        subprocess.run([program, "eval", f"{folder}/rows", "--url", url], check=True)
        ours = [json.loads(line)["passed"] for line in Path(folder, "rows.results.jsonl").read_text().splitlines()]
    different = [(row, passed) for row, passed, own in zip(rows, theirs, ours, strict=True) if passed != own]
    for row, passed in different:
        print(f"{'passes' if passed else 'fails'} only in LiveCodeBench: {row['solution']!r} for {row['public_test_cases']}")
    print(f"{len(rows) - len(different)} of {len(rows)} verdicts agree")
    return sum(row["solution"] not in LENIENT for row, _ in different)


if __name__ == "__main__":
    sys.exit(__doc__ if len(sys.argv) != 4 else main(*sys.argv[1:]))
