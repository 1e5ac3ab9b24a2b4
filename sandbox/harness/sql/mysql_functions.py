"""Functions of MySQL that solutions to practice problems use, and that SQLite lacks."""

import re
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import partial
from sqlite3 import Connection
from typing import Any

Function = Callable[..., Any]

TIME = re.compile(r"(\d{4})\W?(\d\d|\d\b)\W?(\d\d?)(?:[ T](\d\d?):(\d\d?)(?::(\d\d?))?)?")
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


def substring_index(text: object, separator: str, count: int) -> str:
    parts = str(text).split(separator) if separator else []
    return separator.join(parts[count:] if count < 0 else parts[:count])


def time(value: object) -> datetime:
    """Reads a date or a time. MySQL also takes 2024-1-5, 2024/01/05 and 20240105."""
    found = TIME.match(str(value))
    if not found:
        raise ValueError(value)
    year, month, day, hour, minute, second = map(int, found.groups("0"))
    return datetime(year, month, day, hour, minute, second)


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
    ("SUBSTRING_INDEX", 3, or_null(substring_index)),
    ("REGEXP", 2, or_null(lambda pattern, text: bool(re.search(pattern, str(text))))),
    ("YEAR", 1, or_null(lambda value: time(value).year)),
    ("MONTH", 1, or_null(lambda value: time(value).month)),
    ("DAY", 1, or_null(lambda value: time(value).day)),
    ("HOUR", 1, or_null(lambda value: time(value).hour)),
    ("DAYOFMONTH", 1, or_null(lambda value: time(value).day)),
    ("DAYOFWEEK", 1, or_null(lambda value: time(value).isoweekday() % 7 + 1)),
    ("DAYOFYEAR", 1, or_null(lambda value: time(value).timetuple().tm_yday)),
    ("WEEKDAY", 1, or_null(lambda value: time(value).weekday())),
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
