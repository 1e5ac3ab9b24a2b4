"""Programs that keep writing in a session, each with an invariant that holds after `kill -9` at any moment.

Usage: writers.py create|start|check|kill [DIRECTORY OF POSTGRESQL'S PROGRAMS]

Each writer counts its steps in its data. After a step it also puts that count into a file of its own, so at every instant the data
has this count or the next one. `check` prints the counts and the damage as JSON. While the writers run, it reads only these files.
"""

import fcntl
import json
import mmap
import os
import random
import signal
import sqlite3
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Protocol

DATA = Path("data")
# The writers end when this file is removed, so no process id has to outlive its container.
ALIVE = Path("alive")
# An orderly stop signals the processes one after another. One that still lives after this time was not stopped.
SIGNALS_S = 2


class Writer(Protocol):
    def create(self) -> None: ...

    def check(self) -> int:
        """Recovers as after a crash, checks the invariant, and returns the count of steps."""

    def write(self) -> Iterator[int]:
        """Yields the count that it finds, and then the count after each step."""


def call(*argv: str | Path) -> str:
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", close_fds=False, check=False)
    assert done.returncode == 0, f"{argv}: {done.stdout[-300:]}"
    return done.stdout


class Sqlite:
    """Transfers between accounts, whose sum stays 0."""

    ACCOUNTS = 1000

    def __init__(self, mode: str) -> None:
        self.mode = mode

    def open(self) -> closing[sqlite3.Connection]:
        db = sqlite3.connect("bank")
        db.executescript(f"pragma synchronous = off; pragma journal_mode = {self.mode}; pragma wal_autocheckpoint = 50")
        return closing(db)

    def create(self) -> None:
        with self.open() as db, db:
            db.execute("create table account(id integer primary key, balance, note)")
            db.execute("create index by_balance on account(balance)")
            db.execute("create table steps as select 0 as count")
            db.executemany("insert into account values(?, 0, zeroblob(200))", ((n,) for n in range(self.ACCOUNTS)))

    def check(self) -> int:
        with self.open() as db:
            found = db.execute("pragma integrity_check(1)").fetchone()
            assert found == ("ok",), found
            found = db.execute("select count(*), sum(balance) from account").fetchone()
            assert found == (self.ACCOUNTS, 0), f"accounts and their sum: {found}"
            return int(db.execute("select count from steps").fetchone()[0])

    def write(self) -> Iterator[int]:
        with self.open() as db:
            while True:
                yield db.execute("select count from steps").fetchone()[0]
                time.sleep(0.02)
                amount = random.randrange(1, 1000)
                with db:
                    for sign in (1, -1) * 3:
                        db.execute(
                            "update account set balance = balance + ? where id = ?", (sign * amount, random.randrange(self.ACCOUNTS))
                        )
                    db.execute("update steps set count = count + 1")


class Mapped:
    """Puts the count into each page of a mapped file, from the first to the last, without a system call."""

    PAGES = 64
    WORDS = 512

    @contextmanager
    def open(self) -> Iterator[memoryview]:
        with open("pages", "r+b") as file:
            yield memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")[:: self.WORDS]

    def create(self) -> None:
        Path("pages").write_bytes(bytes(8 * self.WORDS * self.PAGES))

    def check(self) -> int:
        with self.open() as pages:
            counts = list(pages)
        assert len(counts) == self.PAGES and counts == sorted(counts, reverse=True) and counts[0] <= counts[-1] + 1, Counter(counts)
        return counts[-1]

    def write(self) -> Iterator[int]:
        with self.open() as pages:
            while True:
                yield pages[-1]
                time.sleep(0.01)
                count = pages[-1] + 1
                for page in range(self.PAGES):
                    pages[page] = count


class Git:
    """Commits that change two files alike. `git gc` moves their objects into a new pack, and removes the old ones."""

    FILES = ("first", "second")

    def commit(self, count: int) -> None:
        for name in self.FILES:
            Path(name).write_text(f"{count} {name}")
        call("git", "add", *self.FILES)
        call("git", "commit", "--message", str(count))

    def create(self) -> None:
        call("git", "init", "--template=")
        with open(".git/config", "a") as config:
            config.write("[user]\nname = Writer\nemail = writer@localhost\n[core]\nfsync = none\n[maintenance]\nauto = false\n")
        self.commit(0)

    def count(self) -> int:
        return int(call("git", "rev-list", "--count", "HEAD")) - 1

    def check(self) -> int:
        call("git", "fsck", "--full", "--no-dangling")
        count = self.count()
        found = call("git", "show", *(f"HEAD:{name}" for name in self.FILES))
        assert found == "".join(f"{count} {name}" for name in self.FILES), f"commit {count} has {found}"
        return count

    def write(self) -> Iterator[int]:
        # After a crash, git leaves this to its user.
        for pattern in "*.lock", "*.new", "gc.pid":
            for path in Path(".git").rglob(pattern):
                path.unlink()
        count = self.count()
        while True:
            yield count
            if count % 3 == 2:
                call("git", "gc", "--prune=now")
            time.sleep(0.4)
            count += 1
            self.commit(count)


class Postgres:
    """pgbench, whose transactions add one amount to an account, a teller, a branch and the history."""

    STEP = 20

    def __init__(self, programs: str) -> None:
        self.programs = Path(programs)
        # The server refuses root, and only the node's user can reach the session's directory. So root takes another number.
        self.prefix = ["unshare", "--map-user=1", "--map-group=1"] if os.getuid() == 0 else []
        # An abstract socket needs no port, and no short path.
        os.environ.update(PGHOST=f"@quorun-chaos-{random.getrandbits(64)}", PGDATABASE="postgres", PGDATA="base")

    def call(self, program: str, *arguments: str) -> str:
        return call(*self.prefix, self.programs / program, *arguments)

    def ask(self, query: str) -> str:
        return self.call("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", query).strip()

    @contextmanager
    def serving(self) -> Iterator[None]:
        # It names a process of another container.
        Path("base/postmaster.pid").unlink(missing_ok=True)
        options = ["--listen_addresses=", "--fsync=off", "--shared_buffers=1MB", "--dynamic_shared_memory_type=mmap"]
        with open("log", "w") as log:
            argv: list[str | Path] = [*self.prefix, self.programs / "postgres", "-k", os.environ["PGHOST"], *options]
            server = subprocess.Popen(argv, stdout=log, stderr=log, close_fds=False)
        try:
            while subprocess.run([self.programs / "pg_isready", "--quiet"], check=False).returncode:
                assert server.poll() is None, Path("log").read_text()[-300:]
                time.sleep(0.1)
            yield
        finally:
            server.send_signal(signal.SIGINT)
            server.wait()

    def create(self) -> None:
        self.call("initdb", "--no-sync", "--no-locale", "--auth=peer", "--wal-segsize=1", "--data-checksums")
        with self.serving():
            self.call("pgbench", "--initialize")
            self.ask("create extension amcheck")

    def count(self) -> int:
        return int(self.ask("select count(*) from pgbench_history")) // self.STEP

    def check(self) -> int:
        with self.serving():
            self.call("pg_amcheck", "--heapallindexed", "--schema=public")
            columns = {"accounts": "abalance", "tellers": "tbalance", "branches": "bbalance", "history": "delta"}
            sums = self.ask("select " + ", ".join(f"(select coalesce(sum({name}), 0) from pgbench_{of})" for of, name in columns.items()))
            assert len(set(sums.split("|"))) == 1, f"sums of {', '.join(columns)}: {sums}"
            return self.count()

    def write(self) -> Iterator[int]:
        with self.serving():
            while True:
                yield self.count()
                self.call("pgbench", "--no-vacuum", "--rate=100", f"--transactions={self.STEP}")
                if random.randrange(4) == 0:
                    self.ask("checkpoint")


def create(writers: dict[str, Writer]) -> None:
    if DATA.exists():
        return
    # An earlier attempt may have left one.
    new = Path(f"new-{random.getrandbits(64)}").absolute()
    for name, writer in writers.items():
        (new / name).mkdir(parents=True)
        os.chdir(new / name)
        writer.create()
        Path("count").write_text("0")
    os.chdir(new.parent)
    new.rename(DATA)


def write(name: str, writer: Writer) -> None:
    os.chdir(DATA / name)
    try:
        for count in writer.write():
            Path("count.new").write_text(str(count))
            Path("count.new").rename("count")
    except Exception:  # noqa: BLE001
        time.sleep(SIGNALS_S)
        Path("failure").write_text(traceback.format_exc()[-400:])


def start(writers: dict[str, Writer]) -> None:
    ALIVE.touch()
    if os.fork():
        return
    os.setsid()
    for stream in 0, 1, 2:
        os.dup2(os.open(os.devnull, os.O_RDWR), stream)
    for name, writer in writers.items():
        if os.fork() == 0:
            write(name, writer)
            os._exit(1)
    while ALIVE.exists() and os.waitpid(-1, os.WNOHANG) == (0, 0):
        time.sleep(0.1)
    os.killpg(0, signal.SIGKILL)


def check(writers: dict[str, Writer], running: bool) -> None:
    counts: dict[str, int] = {}
    damage: dict[str, str] = {}
    data = DATA.absolute()
    for name, writer in writers.items():
        try:
            os.chdir(data / name)
            assert not Path("failure").exists(), "the writer has failed: " + Path("failure").read_text()
            noted = counts[name] = int(Path("count").read_text())
            found = noted if running else writer.check()
            assert noted <= found <= noted + 1, f"the data has {found} steps, and the file beside it {noted}"
        except Exception as error:  # noqa: BLE001
            damage[name] = repr(error)[:500]
    if damage:
        time.sleep(SIGNALS_S)
    print(json.dumps({"running": running, "counts": counts, "damage": damage}))


def main(action: str, postgres: str = "") -> None:
    os.environ.update(GIT_CONFIG_GLOBAL=os.devnull, GIT_CONFIG_NOSYSTEM="1")
    writers: dict[str, Writer] = {"sqlite-journal": Sqlite("delete"), "sqlite-wal": Sqlite("wal"), "mmap": Mapped(), "git": Git()}
    if postgres:
        writers["postgres"] = Postgres(postgres)
    # The writers inherit the lock, and hold it until the last of them has ended.
    lock = os.open("lock", os.O_CREAT | os.O_RDWR)
    os.set_inheritable(lock, True)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        running = False
    except BlockingIOError:
        running = True
    if action == "create":
        create(writers)
    elif action == "start" and not running:
        start(writers)
    elif action == "kill" and running:
        ALIVE.unlink(missing_ok=True)
        fcntl.flock(lock, fcntl.LOCK_EX)
        print("killed")
    elif action == "check":
        check(writers, running)


if __name__ == "__main__":
    main(*sys.argv[1:])
