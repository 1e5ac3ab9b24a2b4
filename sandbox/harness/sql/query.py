"""Runs an SQL program on the tables of each test case. `tables` in the crate `languages` describes the protocol."""

import json
import re
import sqlite3
import sys
from collections.abc import Iterator
from typing import Any

import mysql_functions

MAX_ITEMS = 2_000_000
TOKEN = re.compile(r"""(?P<comment>(?:--|\#)[^\n]*|/\*.*?(?:\*/|\Z))|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^]]*]?|\w+|\S""", re.DOTALL)
READS = {sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_RECURSIVE}
CHANGES = {sqlite3.SQLITE_INSERT, sqlite3.SQLITE_UPDATE, sqlite3.SQLITE_DELETE}

encode = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode


class ResultError(Exception):
    """The rows cannot be written as a record."""


class StatementError(Exception):
    """A statement has failed. The arguments are the reason and its position in the program."""


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def split(source: str) -> Iterator[tuple[int, str]]:
    """Yields each statement with its position. Comments become spaces, so that MySQL's # works too."""
    code = TOKEN.sub(lambda token: " " * len(token[0]) if token["comment"] else token[0], source)
    start = None
    for token in TOKEN.finditer(code):
        if start is None:
            start = token.start()
        # A trigger has semicolons within it.
        if token[0] == ";" and sqlite3.complete_statement(code[start : token.end()].replace("\0", " ")):
            yield start, code[start : token.end()]
            start = None
    if start is not None:
        yield start, code[start:]


class Database(sqlite3.Connection):
    """The tables of a problem, in memory."""

    def __init__(self, tables: list[Any]) -> None:
        super().__init__(":memory:", isolation_level=None)
        self.tables = tables
        self.actions: set[int] = set()
        """What the statements do that SQLite has compiled since the tables were filled."""
        for table, columns in tables:
            definitions = ", ".join(f"{quoted(name)} {storage}" for name, storage in columns)
            self.execute(f"CREATE TABLE {quoted(table)} ({definitions})")
        mysql_functions.define(self)
        self.set_authorizer(self.note)

    def note(self, action: int, *_: object) -> int:
        self.actions.add(action)
        return sqlite3.SQLITE_OK

    def fill(self, case: list[Any]) -> None:
        # The comment keeps a program's equal statement from being found in the cache, without its action.
        self.execute("BEGIN -- fill")
        for (table, columns), rows in zip(self.tables, case):
            self.execute(f"DELETE FROM {quoted(table)} -- fill")
            self.executemany(f"INSERT INTO {quoted(table)} VALUES ({','.join('?' * len(columns))})", rows)
        self.commit()
        self.actions.clear()


def fetch(cursor: sqlite3.Cursor) -> tuple[str, str]:
    """Returns the names of the columns and the rows, as JSON. As objects, the rows of an endless query would fill the memory."""
    names = [column[0] for column in cursor.description]
    most = MAX_ITEMS // (len(names) + 1)
    count = 0
    parts = []
    while rows := cursor.fetchmany(1000):
        count += len(rows)
        if count > most:
            raise ResultError(f"it has more than {most} rows")
        try:
            parts.append(encode(rows)[1:-1])
        except (TypeError, ValueError):
            raise ResultError("it has a blob or an infinite number") from None
    return encode(names), f"[{','.join(parts)}]"


def error_offset(database: sqlite3.Connection, statement: str) -> int:
    """Returns the position in the statement that SQLite blames for its last error, or 0. Python's module does not pass it on."""
    try:
        import ctypes

        function = ctypes.CDLL(getattr(sys.modules["_sqlite3"], "__file__", None)).sqlite3_error_offset
    except (AttributeError, ImportError, KeyError, OSError):
        return 0
    # The handle is the first field of CPython's object.
    offset = function(ctypes.c_void_p.from_address(id(database) + object.__basicsize__))
    return len(statement.encode()[: max(offset, 0)].decode(errors="ignore"))


def run(database: Database, statements: list[tuple[int, str]], changed: "str | None") -> "tuple[str, str] | None":
    """Returns the result, if there is one. The rows of all other queries are printed."""
    result = None
    for start, statement in statements:
        try:
            cursor = database.execute(statement)
            if cursor.description:
                if result:
                    print(*result, sep="\n")
                result = fetch(cursor)
        except (sqlite3.Error, ValueError) as error:
            reason = mysql_functions.failures.pop() if mysql_functions.failures else str(error)
            raise StatementError(reason, start + error_offset(database, statement)) from None

    if changed is None:
        return result
    if result:
        print(*result, sep="\n")
    if not database.actions & CHANGES:
        return None
    try:
        return fetch(database.execute(f"SELECT * FROM main.{quoted(changed)} NOT INDEXED"))
    except sqlite3.Error as error:
        raise ResultError(str(error)) from None


def report(path: str, source: str, reason: str, position: int) -> str:
    """Prints an error with its line, and returns its record."""
    before = source[:position].split("\n")
    number = len(before)
    line = source.split("\n")[number - 1]
    print(f"{path}:{number}: {reason}", line, re.sub(r"\S", " ", before[-1]) + "^", sep="\n", file=sys.stderr)
    return f"^SQL error in line {number}: {reason}"


def main() -> None:
    path = sys.argv[1]
    with open(path, encoding="utf-8-sig", errors="replace") as program, open("__quorun__/sql/schema.json", "rb") as definitions:
        source = program.read()
        schema = json.load(definitions)
    statements = list(split(source))
    cases = sys.stdin.buffer.read().split(b"\0")
    database = Database(schema["tables"])

    with open("__quorun__/records", "w", encoding="utf-8") as records:
        for case in cases:
            # To create a database takes longer than most queries, so one that was only read is used again.
            if database.actions - READS:
                database.close()
                database = Database(schema["tables"])
            database.fill(json.loads(case))

            try:
                result = run(database, statements, schema["changed"])
                record = f"=[{','.join(result)}]" if result else "=null"
            except ResultError as error:
                record = f"!{error}"
            except StatementError as error:
                record = report(path, source, *error.args)

            print(record.replace("\n", " "), file=records, flush=True)
            if record.startswith("^"):
                sys.exit(1)
            if len(cases) > 1:
                for stream in sys.stdout, sys.stderr:
                    print(end="\0\x1e", file=stream, flush=True)


main()
