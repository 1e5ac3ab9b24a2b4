#!/usr/bin/env python3
"""Checks that right, wrong, slow and sleeping programs in all standard languages get their verdicts beside busy processes.

Usage: verdicts_under_load.py URL BUSY_PROCESSES

Start it on the host of the node, once with 0 and once with 20.
"""

import json
import os
import subprocess
import sys
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

PROGRAMS = {
    # a program around @, and statements that print N, compute for ever, and sleep
    "python": ("import time\n@ # ID", "print(N)", "while True: pass", "time.sleep(600)"),
    "pypy": ("import time\n@ # ID", "print(N)", "while True: pass", "time.sleep(600)"),
    "javascript": ("@ // ID", "console.log(N)", "for (;;);", "setTimeout(() => {}, 600000)"),
    "typescript": ("@ // ID", "console.log(N)", "for (;;);", "setTimeout(() => {}, 600000)"),
    "ruby": ("@ # ID", "puts N", "loop {}", "sleep 600"),
    "perl": ("@ # ID", "print N", "1 while 1", "sleep 600"),
    "php": ("<?php @; // ID", "echo N", "for (;;)", "sleep(600)"),
    "bash": ("@ # ID", "echo N", "while :; do :; done", "sleep 600"),
    "c": ("#include <stdio.h>\n#include <unistd.h>\nint main(void) { @; } // ID", 'puts("N")', "for (;;)", "sleep(600)"),
    "cpp": ("#include <bits/stdc++.h>\nint main() { @; } // ID", "std::cout << N", "for (volatile int n;;) n = 0", "sleep(600)"),
    "java": (
        "class Main { public static void main(String[] a) throws Exception { @; } } // ID",
        "System.out.println(N)",
        "for (;;)",
        "Thread.sleep(600000)",
    ),
    "go": (
        'package main\nimport ("fmt"; "time")\nvar _, _ = fmt.Print, time.Now\nfunc main() { @ } // ID',
        "fmt.Print(N)",
        "for {}",
        "time.Sleep(time.Hour)",
    ),
    "rust": ("fn main() { @; } // ID", 'print!("N")', "loop {}", "std::thread::sleep(std::time::Duration::from_secs(600))"),
}


def difference(url: str, language: str, code: str, expected: str) -> str | None:
    # The comment keeps the program out of the cache of compilations.
    source = PROGRAMS[language][0].replace("@", code).replace("ID", uuid.uuid4().hex)
    request = {"language": language, "source": source, "tests": [{"expected": "7"}], "limits": {"cpu_ms": 500, "wall_ms": 1000}}
    job = json.load(urllib.request.urlopen(f"{url}/v1/jobs?wait=30", json.dumps(request).encode()))
    while job["state"] != "finished":
        job = json.load(urllib.request.urlopen(f"{url}/v1/jobs/{job['id']}?wait=30"))
    found = job["cause"]["reason"] if job.get("cause") else job["verdict"]
    return None if found == expected else f"{language}, {code}: {found} instead of {expected}; {job.get('message')}"


def main(url: str, count: str) -> int:
    cases = [
        (language, code, expected)
        for language, (_, prints, computes, sleeps) in PROGRAMS.items()
        for code, expected in [
            (prints.replace("N", "7"), "accepted"),
            (prints.replace("N", "8"), "wrong_answer"),
            (computes, "cpu_time"),
            (sleeps, "wall_time"),
        ]
    ]
    # Each has a session of its own, because the kernel may share the processors among sessions.
    command = ["bash", "-c", "while [[ -e /proc/$PPID ]]; do :; done"]
    busy = [subprocess.Popen(command, start_new_session=True) for _ in range(int(count))]
    try:
        with ThreadPoolExecutor(4) as pool:
            differences = list(filter(None, pool.map(lambda case: difference(url, *case), cases)))
    finally:
        for process in busy:
            process.kill()
    print(*differences, f"{len(cases) - len(differences)} of {len(cases)} as expected; load {os.getloadavg()[0]:.0f}", sep="\n")
    return bool(differences)


if __name__ == "__main__":
    sys.exit(__doc__ if len(sys.argv) != 3 else main(*sys.argv[1:]))
