"""Finds the program in a model's answer."""

import re
from collections.abc import Callable

from ._syntax import SYNTAX, defined_names, words

FENCE = "```"


def family(language: str) -> str:
    """Returns the usual name of a language, without a version."""
    name = language.lower().rstrip("0123456789")
    return next((usual for usual, known in SYNTAX.items() if name in known.get("aliases", ())), name)


def extract_code(answer: str, language: str) -> str:
    """Returns the last Markdown block in this language, or else the last without a language, or else the last, or else nothing."""
    return dedented(best_block(answer, language, str))


def dedented(code: str) -> str:
    """Removes the indentation that all lines have."""
    common = min((len(line) - len(line.lstrip(" \t")) for line in code.split("\n") if line.strip()), default=0)
    return re.sub(rf"(?m)^[ \t]{{0,{common}}}", "", code)


def bare_code(answer: str) -> str:
    """Returns the text of an answer if that may be code itself.

    Code has a fence only within a string or a comment, or behind its end if the prompt has opened the block.
    """
    fences = list(re.finditer(f"(?m)^{FENCE}.*", answer))
    if not fences:
        return answer
    return answer[: fences[0].start()] if fences[0][0].rstrip() == FENCE and len(fences) % 2 == 1 else ""


def with_helpers(block: str, answer: str, language: str) -> str:
    """Returns a block behind the other blocks that define what it uses, or nothing if there are none."""
    language = family(language)
    missing = words(block) - defined_names(block, language)
    helpers = ""
    for tag, code in reversed(_blocks(answer)):
        defined = defined_names(code, language)
        if tag in (language, "") and defined & missing:
            missing |= words(code)
            missing -= defined
            helpers = dedented(code) + helpers
    return helpers and helpers + dedented(block)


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
            # At the start of a line, a title may follow the language.
            info = re.fullmatch(r"[ \t]*[\w+#-]*", behind) or (not before.strip() and re.match(r"[\w+#-]+", behind))
            if has_fence and info:
                tag = family(info[0].strip())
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
