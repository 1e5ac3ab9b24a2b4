"""Writes for ever (`writer.py KIND`), or prints whether the files are as of one instant (`writer.py KIND check`).

Each writer keeps an invariant that a power failure would not break. It creates `KIND.ready` when it has begun.
"""

import ctypes
import itertools
import mmap
import os
import random
import signal
import sqlite3
import sys
import threading
import time
from pathlib import Path

KIND = sys.argv[1]
ROWS = 10_000
PAGES = 2048
FOLDERS = 40


def ready() -> None:
    Path(f"{KIND}.ready").touch()


def transfer() -> None:
    """Moves amounts between accounts, whose sum stays 0."""
    database = sqlite3.connect(KIND)
    database.execute(f"pragma journal_mode = {KIND}")
    database.execute("create table account(id integer primary key, balance, note)")
    database.executemany("insert into account values(?, 0, ?)", ((n, "x" * 400) for n in range(ROWS)))
    database.commit()
    # A checkpoint has unflushed writes too, and without flushes there are more of them.
    database.execute("pragma synchronous = off")
    for number in itertools.count(1):
        for amount in random.sample(range(1, 1000), 20):
            for change in amount, -amount:
                database.execute("update account set balance = balance + ? where id = ?", (change, random.randrange(ROWS)))
        database.commit()
        if number == 1:
            ready()


def is_balanced() -> bool:
    database = sqlite3.connect(KIND)
    found = database.execute("select sum(balance), max(balance) > 0 from account").fetchall()
    return bool(found + database.execute("pragma integrity_check").fetchall() == [(0, 1), ("ok",)])


def sweep() -> None:
    """Writes the number of the round to one page after the other, in a thread that makes no system call."""
    with open(KIND, "w+b") as file:
        file.truncate(PAGES * 4096)
        words = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")

    def count() -> None:
        for number in itertools.count(1):
            for page in range(PAGES):
                words[page * 512] = number
            if number == 1:
                ready()

    count() if os.environ.get("ONE_THREAD") else threading.Thread(target=count).start()


def is_one_sweep() -> bool:
    numbers = memoryview(Path(KIND).read_bytes()).cast("Q")[::512].tolist()
    return numbers == sorted(numbers, reverse=True) and numbers[0] - 1 <= numbers[-1] != 0


def pass_on() -> None:
    """Moves one file from folder to folder, each time in a new process that first notes where it goes."""
    for n in range(FOLDERS):
        os.makedirs(f"{KIND}/{n}")
    Path(f"{KIND}/0/token").touch()
    # It takes a while to read, and sorts before the folders.
    Path(f"{KIND}.note").write_bytes(bytes(16 << 20))
    note = os.open(f"{KIND}.note", os.O_WRONLY)
    ready()
    for n in itertools.count():
        if os.fork() == 0:
            os.pwrite(note, bytes([(n + 1) % FOLDERS]), 0)
            os.rename(f"{KIND}/{n % FOLDERS}/token", f"{KIND}/{(n + 1) % FOLDERS}/token")
            os._exit(0)
        os.wait()


def has_one_token() -> bool:
    noted = Path(f"{KIND}.note").read_bytes()[0]
    return [int(path.parent.name) for path in Path(KIND).glob("*/token")] in ([noted], [(noted - 1) % FOLDERS])


if os.environ.get("BLOCKS_SIGNALS"):
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
if os.environ.get("TRACEME"):
    # The warden adopts it.
    while os.getppid() != 1:
        time.sleep(0.01)
    assert ctypes.CDLL(None).ptrace(0, 0, None, None) == 0
write, check = {"mmap": (sweep, is_one_sweep), "forks": (pass_on, has_one_token)}.get(KIND, (transfer, is_balanced))
if sys.argv[2:]:
    print(check())
else:
    write()
