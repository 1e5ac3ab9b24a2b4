"""Runs the tests of Go as `go test -parallel 1` does, and prints TAP: those of a package share a process until one ends it.

Usage: unit_go.py REPORTED [PROGRAM TEST]...

The file REPORTED has the results of earlier runs. Parallel tests end in another order than they are listed, so no count can stand for it.
$QUORUN_MARKED names the tests that their own files skip.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

MARKED = os.environ["QUORUN_MARKED"].split()
LISTS_SUBTESTS = "QUORUN_SUBTESTS" in os.environ
# A test's output can stand before a line of the framework.
EVENT = re.compile(r"(?:===|---) (RUN|CONT|NAME|PASS|FAIL|SKIP):? +(\w+)(/\S*)?(?: \(\d+\.\d+s\))?$")
NOISE = re.compile(r"^\s*$|^=== |--- PASS|^FAIL$")
# With `test2json`, ^V stands before each line of the framework, and ^O before each error.
MARKS = re.compile("[\x0e\x0f\x16]")
MAX_LINES = 2000
MAX_LINE = 1 << 14
MAX_EVENT = 1 << 10


def subtests_of(output: str) -> list[tuple[str, str | None]]:
    """Returns the name of each subtest, with its message if it has failed. A test that has failed by itself has none."""
    texts: dict[str, str] = {}
    ends: dict[str, str] = {}
    for part in output.split("\x16"):
        found = re.match(r"(?:===|---) (\w+):? +[^/\s]*/?(\S*).*\n", part)
        event, name = found.groups() if found else ("", "")
        text = part[found.end() :] if found else ""
        if not name:
            if "\x0f" in text:
                return []
            continue
        # A name can have slashes of its own.
        outer = next((own for own in texts if own not in ends and name.startswith(f"{own}/")), name)
        texts[outer] = texts.get(outer, "") + MARKS.sub("", text)
        if event in ("PASS", "FAIL", "SKIP") and outer == name:
            ends[name] = event
    messages = {"PASS": None, "SKIP": "skipped"}
    return [(name, messages.get(ends.get(name, ""), text)) for name, text in texts.items()]


class Process:
    """One start of a package's program. It removes the tests that it reports from `pending`."""

    def __init__(self, program: Path, pending: list[str]) -> None:
        self.pending = pending
        # Output of each test that has started, and under no name what comes before the first.
        self.output: dict[str, list[str]] = {"": []}
        self.ends: dict[str, str] = {}
        self.running = ""
        self.printing = ""
        self.is_finished = False
        self.has_failure = False

        verbose = "-test.v=test2json" if LISTS_SUBTESTS else "-test.v"
        command = [f"./{program.name}", verbose, "-test.parallel=1", f"-test.run=^({'|'.join(pending)})$"]
        self.child = subprocess.Popen(command, cwd=program.parent, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def follow(self) -> int:
        """Reports at least one test. Returns the program's exit code, unless a failed test explains it."""
        assert self.child.stdout
        held = b""
        while line := held + self.child.stdout.readline(MAX_LINE):
            # An event can follow output that has no line end, and must stay whole.
            cut = len(line) if len(line) < MAX_LINE or line.endswith(b"\n") else -MAX_EVENT
            held = line[cut:]
            self.read(line[:cut].decode(errors="replace"))
        code = self.child.wait()

        if not self.running:
            for name in list(self.pending):
                self.report_crash(name, self.output[""], code)
        elif not self.is_finished:
            # A test that panics is reported as failed first.
            name = self.printing if self.ends.get(self.printing) == "FAIL" else self.running
            self.report_ended(but=name)
            self.report_crash(name, self.output[name], code)
        else:
            self.ends.setdefault(self.running, "SKIP")
            self.report_ended()
        return 0 if self.has_failure else code

    def read(self, line: str) -> None:
        found = EVENT.search(line)
        event, name, subtest = found.groups() if found and found[2] in self.pending else ("", "", "")
        if event in ("RUN", "CONT"):
            self.output.setdefault(name, [])
            if name != self.running or self.ends.keys() - {name}:
                self.report_ended(but=name)
                print(f"# begin: {name}", flush=True)
            self.running = name
        if name and name in self.output:
            self.printing = name
            self.is_finished = False
            if event in ("PASS", "FAIL", "SKIP") and not subtest:
                self.ends[name] = event
        elif MARKS.sub("", line) in ("PASS\n", "FAIL\n") and self.running in self.ends:
            self.is_finished = True
            return

        lines = self.output[self.printing]
        if len(lines) < MAX_LINES or MARKS.search(line):
            lines.append(line)

    def report_ended(self, but: str = "") -> None:
        """Reports the tests that have ended. The last word about a test counts, because the submission can print one too."""
        for name in [name for name in self.ends if name != but]:
            end = self.ends.pop(name)
            lines = self.output.pop(name)
            if end == "PASS":
                self.report(name, f"ok - {name}")
            elif end == "SKIP" and name in MARKED:
                self.report(name, f"ok - {name} # TODO")
            else:
                self.report_failure(name, ["skipped, or ended early"] if end == "SKIP" else [], lines)

            for title, message in subtests_of("".join(lines)) if LISTS_SUBTESTS else []:
                escaped = re.sub(r"[\\#]", r"\\\g<0>", title)
                print(f"# subtest: {'' if message is None else 'not '}ok - {escaped}")
                for line in (message or "")[:500].splitlines():
                    print(f"# | {line.strip()}")

    def report_crash(self, name: str, lines: list[str], code: int) -> None:
        causes = ["skipped, or ended early"] if code == 0 else [f"ended by signal {-code}"] if code < 0 else []
        self.report_failure(name, causes, lines)

    def report_failure(self, name: str, causes: list[str], lines: list[str]) -> None:
        self.has_failure = True
        printed = [line[:1000] for line in MARKS.sub("", "".join(lines)).splitlines() if not NOISE.search(line)]
        self.report(name, "\n# | ".join([f"not ok - {name}", *causes, *printed[:30]]))

    def report(self, name: str, text: str) -> None:
        self.pending.remove(name)
        print(text)


def main(reported: str, *listed: str) -> int:
    earlier = Counter(re.findall(r"^(?:not )?ok - (\w+)", Path(reported).read_text(encoding="utf-8"), re.MULTILINE))
    packages = defaultdict(list)
    for program, name in zip(listed[::2], listed[1::2]):
        earlier[name] -= 1
        if earlier[name] < 0:
            packages[Path(program)].append(name)

    has_failed = False
    for path, pending in packages.items():
        while pending:
            has_failed |= Process(path, pending).follow() != 0
            sys.stdout.flush()
    print("# end")
    return int(has_failed)


sys.exit(main(*sys.argv[1:]))
