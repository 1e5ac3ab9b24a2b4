#!/usr/bin/env python3
"""Measures what a signature costs: 100 cases against one, and compiling against a plain program, in turns.

Usage: signature_cost.py URL
"""

import json
import statistics
import sys
import time
import urllib.request
import uuid
from typing import Any

ROUNDS = 7
SIGNATURE = {"name": "least", "parameters": [{"name": "a", "type": "int[]"}], "returns": "int"}
SOLUTIONS = {
    "python": "class Solution:\n  def least(self, a): return sorted(a)[0] #",
    "javascript": "function least(a) { return a.sort((x, y) => x - y)[0]; }",
    "cpp": "struct Solution { int least(vector<int>& a) { sort(a.begin(), a.end()); return a[0]; } };",
    "java": "class Solution { int least(int[] a) { Arrays.sort(a); return a[0]; } }",
    "rust": "impl Solution { fn least(mut a: Vec<i32>) -> i32 { a.sort_unstable(); a[0] } }",
}
PLAIN = {
    "cpp": "#include <bits/stdc++.h>\nusing namespace std;\nSOLUTION int main(int n, char**) { vector<int> a(n); cout << Solution().least(a); }",
    "java": "import java.util.*; SOLUTION class Main { public static void main(String[] a) { new Solution().least(new int[1]); } }",
    "rust": 'struct Solution; SOLUTION fn main() { print!("{}", Solution::least(vec![0; std::env::args().len()])); }',
}
"""The smallest programs that call the solutions."""


def run(language: str, source: str, **fields: Any) -> tuple[float, float]:
    """Returns the time of the whole request and the compiler's CPU time, in milliseconds."""
    # A new comment keeps the compilation from being reused.
    job = {"language": language, "source": f"{source} // {uuid.uuid4()}", **fields}
    body = json.dumps(job).encode()
    begin = time.perf_counter()
    with urllib.request.urlopen(f"{sys.argv[1]}/v1/jobs?wait=60", body, timeout=90) as response:
        done = json.load(response)
    assert done["verdict"] == "accepted", done
    return (time.perf_counter() - begin) * 1000, (done.get("compile") or {}).get("cpu_ms", 0)


def call(language: str, cases: int) -> tuple[float, float]:
    tests = [{"arguments": [[n + 2, n, n + 1]], "returns": n} for n in range(cases)]
    return run(language, SOLUTIONS[language], signature=SIGNATURE, tests=tests, share_process=True)


def measure(language: str) -> dict[str, float]:
    times = {"100 cases": call(language, 100)[0]}
    times["1 case"], compiling = call(language, 1)
    if language in PLAIN:
        times["compiling"] = compiling
        times["compiling plainly"] = run(language, PLAIN[language].replace("SOLUTION", SOLUTIONS[language]))[1]
    return times


for language in SOLUTIONS:
    rounds = [measure(language) for _ in range(ROUNDS)]
    print(language, *(f"{name}: {statistics.median(times[name] for times in rounds):.1f} ms" for name in rounds[0]), sep="; ")
