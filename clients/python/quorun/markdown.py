"""Finds the program in a model's answer."""

import re
import textwrap
from collections.abc import Callable

from ._syntax import defined_names, words

FENCE = "```"
_ALIASES = {
    "py": "python",
    "pypy": "python",
    "python-data": "python",
    "c++": "cpp",
    "js": "javascript",
    "ts": "typescript",
    "golang": "go",
    "go_test.go": "go",
    "rs": "rust",
    "rb": "ruby",
    "pl": "perl",
    "sh": "bash",
    "shell": "bash",
}


def family(language: str) -> str:
    """Returns the usual name of a language, without a version."""
    name = language.lower().rstrip("0123456789")
    return _ALIASES.get(name, name)


def extract_code(answer: str, language: str) -> str:
    """Returns the last Markdown block in this language, or else the last without a language, or else the last, or else nothing."""
    return dedented(best_block(answer, language, str))


def dedented(code: str) -> str:
    return textwrap.dedent(code) if code.startswith((" ", "\t")) else code


def best_block(answer: str, language: str, tests: Callable[[], str]) -> str:
    """Like `extract_code`, but prefers the block that defines most of the names that `tests` use to an example behind it."""
    blocks = _blocks(answer)
    language = family(language)
    test_code = tests() if len(blocks) > 1 else ""
    tested = words(test_code) - defined_names(test_code, language) - {"main"}

    def rank(block: tuple[str, str]) -> tuple[int, bool, bool]:
        tag, code = block
        count = len(defined_names(code, language) & tested) if tested and tag in (language, "") else 0
        return count, tag == language, not tag

    return max(reversed(blocks), key=rank, default=("", ""))[1]


def _blocks(answer: str) -> list[tuple[str, str]]:
    """Returns the language and the code of each closed block."""
    blocks: list[tuple[str, str]] = []
    tag: str | None = None
    code = ""
    for line in answer.rpartition("</think>")[2].split("\n"):
        before, _, behind = line.rstrip().rpartition(FENCE)
        has_fence = line.count(FENCE) % 2 == 1
        if tag is None:
            if has_fence and re.fullmatch(r"[ \t]*[\w+#-]*", behind):
                tag = family(behind.strip())
                code = ""
        elif line.lstrip().startswith(FENCE):
            blocks.append((tag, code))
            tag = None
        elif has_fence and not behind:
            blocks.append((tag, f"{code}{before}\n"))
            tag = None
        else:
            code += line + "\n"
    return blocks
