"""Functions of MySQL that solutions to practice problems use, and that SQLite lacks."""

import re
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import partial
from sqlite3 import Connection
from typing import Any

Function = Callable[..., Any]

FORMATS = {f"%{same}": f"%{same}" for same in "%abdHIjmpSTwYy"} | {
    "%c": "%-m",
    "%e": "%-d",
    "%h": "%I",
    "%i": "%M",
    "%k": "%-H",
    "%l": "%-I",
    "%M": "%B",
    "%s": "%S",
    "%v": "%V",
    "%W": "%A",
    "%x": "%G",
}
"""Specifiers of DATE_FORMAT, and those of strftime for them."""


def or_null(function: Function) -> Function:
    """Lets a function return null if an argument is null or an invalid date."""

    def call(*arguments: object) -> object:
        try:
            return None if None in arguments else function(*arguments)
        except ValueError:
            return None

    return call


def time(value: object) -> datetime:
    return datetime.fromisoformat(str(value))


def add_days(value: object, days: int) -> str:
    later = time(value) + timedelta(days)
    return str(later if ":" in str(value) else later.date())


def date_format(value: object, pattern: str) -> str:
    return time(value).strftime(re.sub("%.", lambda specifier: FORMATS[specifier[0]], pattern))


FUNCTIONS: list[tuple[str, int, Function]] = [
    ("IF", 3, lambda condition, then, otherwise: then if condition else otherwise),
    ("LEAST", -1, or_null(lambda *values: min(values))),
    ("GREATEST", -1, or_null(lambda *values: max(values))),
    ("CHAR_LENGTH", 1, or_null(lambda text: len(str(text)))),
    ("LEFT", 2, or_null(lambda text, count: str(text)[: max(count, 0)])),
    ("RIGHT", 2, or_null(lambda text, count: str(text)[-count:] if count > 0 else "")),
    ("REGEXP", 2, or_null(lambda pattern, text: bool(re.search(pattern, str(text))))),
    ("YEAR", 1, or_null(lambda value: time(value).year)),
    ("MONTH", 1, or_null(lambda value: time(value).month)),
    ("DAY", 1, or_null(lambda value: time(value).day)),
    ("DATEDIFF", 2, or_null(lambda end, start: time(end).toordinal() - time(start).toordinal())),
    ("ADDDATE", 2, or_null(add_days)),
    ("SUBDATE", 2, or_null(lambda value, days: add_days(value, -days))),
    ("DATE_FORMAT", 2, or_null(date_format)),
]
"""Name, number of arguments or -1 for any, and function."""

failures: list[str] = []
"""Calls that have failed. SQLite's own error does not name the function."""


def checked(name: str, function: Function, *arguments: object) -> Any:
    try:
        return function(*arguments)
    except Exception:
        failures.append(f"{name} cannot take the arguments {list(arguments)}")
        raise


def define(database: Connection) -> None:
    for name, count, function in FUNCTIONS:
        database.create_function(name, count, partial(checked, name, function), deterministic=True)
