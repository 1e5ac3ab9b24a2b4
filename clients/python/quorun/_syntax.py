"""Finds the lines of code that define or import something, by the patterns in programs/syntax.json, a copy of the node's table."""

import json
import re
from pathlib import Path
from typing import Any, NamedTuple

SYNTAX: dict[str, dict[str, Any]] = json.loads((Path(__file__).parent / "programs" / "syntax.json").read_text())
MAX_LINE = 300
"""Number of characters of a line that are looked at."""


class Definition(NamedTuple):
    name: str
    start: int
    """Offset of its line."""
    indentation: int


def facts(family: str) -> dict[str, Any]:
    """Returns the entry of a family of languages. node/languages/src/answers/syntax.rs explains the fields."""
    return SYNTAX.get(family, {})


def _match(family: str, kind: str, line: str) -> re.Match[str] | None:
    pattern = facts(family).get(kind)
    return re.match(pattern, line[:MAX_LINE], re.ASCII) if pattern else None


def imports(code: str, family: str) -> list[str]:
    return [line.rstrip() for line in code.split("\n") if _match(family, "import", line)]


def definitions(code: str, family: str) -> list[Definition]:
    found = []
    start = 0
    for line in code.split("\n"):
        match = _match(family, "definition", line.strip())
        if match and not _match(family, "import", line):
            found.append(Definition(next(filter(None, match.groups())), start, len(line) - len(line.lstrip())))
        start += len(line) + 1
    return found


def defined_names(code: str, family: str) -> set[str]:
    return {definition.name for definition in definitions(code, family)}


def imported_names(line: str) -> set[str]:
    """Returns the names that an import of JavaScript or Rust binds."""
    return set(re.findall(r"\b(\w+) *(?:[,};=]| from\b)", line, re.ASCII)) - {"self"}


def words(code: str) -> set[str]:
    return set(re.findall(r"\w+", code, re.ASCII))


def prepended(before: str, code: str) -> str:
    """Puts code before a program, but behind the lines with which that must begin."""
    first = list(
        re.finditer(r"^(?:from __future__ import [^(\n]*|package [\w.]+;\s*|#define _\w+_SOURCE.*)\n|\A#!.*\n", code, re.MULTILINE)
    )
    place = first[-1].end() if first else 0
    return code[:place] + before + code[place:]
