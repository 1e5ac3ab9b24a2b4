"""Reference judge of `quorun bench`: compiles, runs each case between two files, and compares the bytes.

Usage: judge.py WORKERS

Each line of stdin is a JSON request that stores a problem or judges a batch. The response is one line, and any failure
ends the process. Commands run in isolate if $ISOLATE_OPTIONS is set.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

ISOLATE_OPTIONS = os.environ.get("ISOLATE_OPTIONS", "").split()


@dataclass
class Batch:
    problem: str
    cases: int
    file: str
    compile: str
    run: str
    sources: list[str]


@contextmanager
def open_box(data: Path, worker: int) -> Iterator[tuple[Path, list[str]]]:
    """Yields an empty directory for one submission, and the prefix of its commands."""
    if not ISOLATE_OPTIONS:
        with TemporaryDirectory() as directory:
            yield Path(directory), []
        return
    isolate = ["/usr/local/bin/isolate", "--cg", f"--box-id={worker}"]
    root = subprocess.check_output([*isolate, "--init"], text=True).strip()
    try:
        yield Path(root, "box"), [*isolate, *ISOLATE_OPTIONS, f"--meta={data}/{worker}.meta", "--run", "--"]
    finally:
        subprocess.check_call([*isolate, "--cleanup"])


def resolve(command: str) -> list[str]:
    """Splits a command and finds its program, because isolate does not search $PATH."""
    program, *arguments = command.split()
    return [shutil.which(program) or program, *arguments]


def judge(data: Path, batch: Batch, source: str, worker: int) -> None:
    with open_box(data, worker) as (box, prefix):
        (box / batch.file).write_text(source)
        if batch.compile:
            subprocess.check_call(prefix + resolve(batch.compile), cwd=box, stdin=subprocess.DEVNULL, stdout=sys.stderr)

        # The program inherits both files, so nothing is copied into or out of the box.
        command = prefix + resolve(batch.run)
        for index in range(batch.cases):
            case = f"{data}/{batch.problem}-{index}"
            with (
                open(f"{case}.input", "rb", buffering=0) as stdin,
                open(f"{case}.expected", "rb", buffering=0) as expected,
                open(f"{data}/{worker}.output", "w+b", buffering=0) as stdout,
            ):
                subprocess.check_call(command, cwd=box, stdin=stdin, stdout=stdout)
                stdout.seek(0)
                if stdout.read() != expected.read():
                    sys.exit(f"{batch.file}: wrong answer for case {index + 1} of {batch.problem}")


def work(data: Path, batch: Batch, worker: int) -> None:
    """Judges submissions until the batch, which all workers share, is empty."""
    while True:
        try:
            source = batch.sources.pop()
        except IndexError:
            return
        judge(data, batch, source, worker)


def store(data: Path, problem: str, cases: list[dict[str, str]]) -> None:
    for index, case in enumerate(cases):
        for kind, text in case.items():
            (data / f"{problem}-{index}.{kind}").write_text(text)


def main() -> None:
    workers = int(sys.argv[1])
    # If the image sets this, Python solutions make a system call for every line.
    os.environ.pop("PYTHONUNBUFFERED", None)
    with TemporaryDirectory() as data, ThreadPoolExecutor(workers) as pool:
        for request in map(json.loads, sys.stdin):
            if "store" in request:
                store(Path(data), **request["store"])
            else:
                list(pool.map(partial(work, Path(data), Batch(**request["judge"])), range(workers)))
            print("ok", flush=True)


if __name__ == "__main__":
    main()
