"""Checker with the rule of LiveCodeBench: outputs have the same lines, and a line of numbers is compared by their exact values."""

import sys
from decimal import Decimal


def lines(path: str) -> list[str]:
    with open(path, encoding="utf-8", errors="replace", newline="") as file:
        return [line.strip() for line in file.read().strip().split("\n")]


def agree(printed: str, expected: str) -> bool:
    try:
        return printed == expected or list(map(Decimal, printed.split())) == list(map(Decimal, expected.split()))
    except ArithmeticError:
        return False


if __name__ == "__main__":
    output, answer = map(lines, sys.argv[2:4])
    sys.exit(42 if len(output) == len(answer) and all(map(agree, output, answer)) else 43)
