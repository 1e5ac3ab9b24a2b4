#!/usr/bin/env python3
"""Measures exchanges between a program and an interactor, in turns with the same two programs over plain pipes."""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
import urllib.request

EXCHANGES = 50_000
PROGRAM = '#include <stdio.h>\nint main(void) { for (int n; scanf("%d", &n) == 1 && n; fflush(stdout)) printf("%d\\n", n); }'
INTERACTOR = f"""#include <stdio.h>
int main(void) {{
    for (int n = {EXCHANGES}, heard; printf("%d\\n", n), fflush(stdout), n; n--)
        if (scanf("%d", &heard) != 1 || heard != n) return 43;
    return 42;
}}"""


def over_pipes(folder: str) -> None:
    questions, replies = os.pipe(), os.pipe()
    with subprocess.Popen(f"{folder}/interactor", stdin=questions[0], stdout=replies[1]):
        subprocess.run(f"{folder}/program", stdin=replies[0], stdout=questions[1], check=True)
    for end in questions + replies:
        os.close(end)


def in_cluster(url: str, hidden: bool) -> None:
    limits = {"cpu_ms": 20_000, "wall_ms": 60_000}
    interactor = {"language": "c", "source": INTERACTOR, "limits": limits}
    job = {"language": "c", "source": PROGRAM, "tests": [{"hidden": hidden}], "interactor": interactor, "limits": limits}
    with urllib.request.urlopen(f"{url}/v1/jobs?wait=60", json.dumps(job).encode(), timeout=90) as answer:
        done = json.load(answer)
    assert done["verdict"] == "accepted", done


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    times: dict[str, list[float]] = {"pipes": [], "hidden": [], "visible": []}
    with tempfile.TemporaryDirectory() as folder:
        for name, source in ("program", PROGRAM), ("interactor", INTERACTOR):
            subprocess.run(["cc", "-O2", "-xc", "-", "-o", f"{folder}/{name}"], input=source.encode(), check=True)
        for way in list(times) * options.rounds:
            began = time.monotonic()
            if way == "pipes":
                over_pipes(folder)
            else:
                in_cluster(options.url, way == "hidden")
            times[way].append(time.monotonic() - began)
    for way, seconds in times.items():
        ratio = statistics.median(own / plain for own, plain in zip(seconds, times["pipes"], strict=True))
        print(f"{way}: {statistics.median(seconds) * 1000:.0f} ms, {ratio:.2f} of pipes")


if __name__ == "__main__":
    main()
