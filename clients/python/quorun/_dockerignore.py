"""The patterns of a `.dockerignore`, with the meaning that Docker gives them."""

import posixpath
import re
from dataclasses import dataclass

_TOKEN = re.compile(r"\*\*/?|\\.|\[\^?(?:\\.|[^\]\\])+\]|.")
_WILDCARD = re.compile(r"[*?\[\]\\]")


def _translate(token: str, is_last: bool) -> str:
    if token.startswith("**"):
        return ".*" if is_last else "(?:.*/)?"
    if token in ("[", "\\"):
        raise re.error(f"nothing completes {token}")
    if token.startswith("["):
        negation = "^" if token[1] == "^" else ""
        members = re.findall(r"\\?.", token[1 + len(negation) : -1])
        return "[" + negation + "".join(member if member == "-" else re.escape(member[-1]) for member in members) + "]"
    return {"*": "[^/]*", "?": "[^/]"}.get(token) or re.escape(token[-1])


def _compile(glob: str) -> re.Pattern[str]:
    if not glob:
        raise re.error("it is empty")
    # Only here can `**` end within a name, as in `**.log`.
    if re.match(r"\*\*[^/]", glob) and not _WILDCARD.search(glob[2:]):
        return re.compile(".*" + re.escape(glob[2:]), re.DOTALL)
    return re.compile("".join(_translate(token[0], token.end() == len(glob)) for token in _TOKEN.finditer(glob)), re.DOTALL)


@dataclass
class _Pattern:
    glob: str
    expression: re.Pattern[str]
    is_exception: bool


class Patterns:
    """The last pattern that matches a path, or has matched a directory above it, decides."""

    def __init__(self, text: str, file: str) -> None:
        self.patterns: list[_Pattern] = []
        for number, line in enumerate(text.removeprefix("\ufeff").split("\n"), 1):
            if line.startswith("#") or not line.strip():
                continue
            glob = line.strip().removeprefix("!").strip()
            glob = glob and (posixpath.normpath(glob).lstrip("/") or "/")
            try:
                self.patterns.append(_Pattern(glob, _compile(glob), line.strip().startswith("!")))
            except re.error as error:
                raise ValueError(f"{file}, line {number}: {line.strip()!r} is not a valid pattern") from error

    def excludes(self, path: str, above: frozenset[int]) -> tuple[bool, frozenset[int]]:
        """Takes the patterns that have matched the path's directory, and also returns those of the path."""
        is_excluded = False
        matched = set(above)
        for index, pattern in enumerate(self.patterns):
            if index in above or (pattern.is_exception == is_excluded and pattern.expression.fullmatch(path)):
                matched.add(index)
                is_excluded = not pattern.is_exception
        return is_excluded, frozenset(matched)

    def may_keep_within(self, folder: str) -> bool:
        """Returns whether an exception can match something in an excluded directory."""
        exceptions = (pattern.glob for pattern in self.patterns if pattern.is_exception)
        return any(_WILDCARD.search(glob) or glob.startswith(f"{folder}/") for glob in exceptions)
