"""Finds the program in a model's answer."""

import re
import textwrap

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
    _, code = max(reversed(blocks), key=lambda block: (block[0] == family(language), not block[0]), default=("", ""))
    return textwrap.dedent(code) if code.startswith((" ", "\t")) else code
