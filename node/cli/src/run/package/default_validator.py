"""Compares words, with the arguments of the default validator of problem packages."""

import re
import sys
from pathlib import Path

WORD = re.compile(rb"\S+")
NUMBER = re.compile(rb"[+-]?(\d*\.\d+|\d+\.?)([Ee][+-]?\d+)?")


def main() -> bool:
    args = sys.argv[4:]

    def tolerance(kind: str) -> "float | None":
        names = [name for name in (f"float_{kind}_tolerance", "float_tolerance") if name in args]
        return float(args[args.index(names[0]) + 1]) if names else None

    absolute, relative = tolerance("absolute"), tolerance("relative")
    printed, answer = sys.stdin.buffer.read(), Path(sys.argv[2]).read_bytes()
    if "case_sensitive" not in args:
        printed, answer = printed.lower(), answer.lower()
    if "space_change_sensitive" in args and WORD.split(printed) != WORD.split(answer):
        return False
    words, expected = printed.split(), answer.split()

    def same(word: bytes, right: bytes) -> bool:
        if (absolute is None and relative is None) or not NUMBER.fullmatch(right):
            return word == right
        if not NUMBER.fullmatch(word):
            return False
        difference, number = abs(float(word) - float(right)), abs(float(right))
        return difference <= (absolute or 0) or difference <= (relative or 0) * number

    return len(words) == len(expected) and all(map(same, words, expected))


sys.exit(42 if main() else 43)
