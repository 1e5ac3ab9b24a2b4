"""Checker of the contest runtimes: compare.py INPUT OUTPUT EXPECTED METHOD."""

import re
import subprocess
import sys
from pathlib import Path


def words(text: bytes) -> list[bytes]:
    """Returns the words of a text. Only "yes" and "no" may have any case."""
    return re.sub(rb"(?i)\b(?:yes|no)\b", lambda word: word[0].lower(), text).split()


def lines(text: bytes) -> list[bytes]:
    """Returns the lines of a text, as `diff -b` sees them."""
    return [re.sub(rb"\s+", b" ", line.rstrip()) for line in text.removesuffix(b"\n").split(b"\n")]


def ask_checker(input_file: str, output: bytes, expected: bytes) -> bool:
    """Returns the decision of the problem's checker, which gets both texts without empty lines."""
    files = {"correct_output.txt": expected, "solution_output.txt": output}
    for name, text in files.items():
        Path(name).write_bytes(re.sub(rb"(?m)^\n", b"", text))
    score = subprocess.check_output([sys.executable, "checker.py", input_file, *files])
    return score.strip() in (b"1", b"100")


def is_right(input_file: str, output_file: str, expected_file: str, method: str) -> bool:
    output = Path(output_file).read_bytes()
    expected = Path(expected_file).read_bytes().rstrip(b"\n") + b"\n"
    if method == "checker":
        return ask_checker(input_file, output, expected)
    split = words if method == "words" else lines
    return split(output) == split(expected)


sys.exit(42 if is_right(*sys.argv[1:]) else 43)
