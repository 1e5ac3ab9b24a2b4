"""Completes a chat model's answer with the imports and helpers of the prompt, which the harness of a benchmark keeps.

`quorun eval` does the same in node/languages/src/answers/prompt.rs.
"""

import json
import re
from itertools import pairwise

from ._syntax import defined_names, definitions, facts, imported_names, imports, prepended, words
from .markdown import FENCE


class Prompt:
    """What a prompt has before the function that it asks for."""

    def __init__(self, text: str, entry_point: str, family: str) -> None:
        self.family = family
        self.function = entry_point if entry_point.isidentifier() and entry_point != "none" else ""
        self.head = ""
        self.helpers: list[tuple[str, str]] = []
        """Name and code of each helper."""
        if any(line.startswith(FENCE) for line in text.split("\n")):
            return
        if entry_point == "none":
            # NumpyEval asks for the rest of the last line.
            self.head = text[: text.rfind("\n") + 1]
            return

        has_braces = facts(family).get("has_braces")
        if has_braces:
            text = re.sub(r"(?s)/\*.*?\*/", "", text)
        found = [item for item in definitions(text, family) if family != "python" or item.indentation == 0]
        if not found:
            # A prompt in C may have only imports and a prototype.
            if has_braces:
                self.head = text
            return
        wanted = max(found, key=lambda item: (item.name == entry_point, item.start))
        # Only tests in Python are called with the entry point. Other rows often misspell it.
        if family != "python" or not self.function:
            self.function = wanted.name
        self.head = re.sub(r"(?:\n@.*)+\n\Z", "\n", text[: wanted.start])

        if has_braces:
            siblings = [item for item in found if item.start <= wanted.start and item.indentation == wanted.indentation]
            self.helpers = [(item.name, text[item.start : behind.start]) for item, behind in pairwise(siblings) if item.name != "main"]

    def imports(self) -> list[str]:
        return imports(self.head, self.family)

    def joined(self, answer: str) -> str:
        """Adds to a whole answer what it has left out."""
        if not self.head.strip():
            return answer
        if self.family == "python":
            # The interpreter says whether the prompt is code.
            head = json.dumps(self.head, ensure_ascii=False)
            return prepended(
                f"try: __prompt__ = compile({head}, 'prompt', 'exec')\nexcept SyntaxError: pass\nelse: exec(__prompt__)\n", answer
            )

        defined = defined_names(answer, self.family)
        helpers = "".join(code for name, code in self.helpers if name not in defined)
        if self.family == "java":
            program = self._in_class(answer, helpers)
        elif self.family == "go":
            program = f"{answer}\n{helpers}"
        else:
            program = prepended(helpers, answer)

        lines = self.imports()
        if facts(self.family).get("binds_once"):
            # A name cannot be bound twice, and an unused module may be missing.
            bound = defined.union(*map(imported_names, imports(program, self.family)))
            lines = [line for line in lines if imported_names(line) & words(program) and not imported_names(line) & bound]
        return prepended("".join(f"{line}\n" for line in lines), program)

    def _in_class(self, answer: str, helpers: str) -> str:
        """Puts the helpers beside the method of an answer in Java, and both into the prompt's class if the answer has none."""
        method = next((item for item in definitions(answer, self.family) if item.name == self.function), None)
        if method is None:
            return answer
        program = answer[: method.start] + helpers + answer[method.start :]

        header = re.search(r"(?m)^(?:public )?class \w+", self.head)
        if header is None or "class" in words(answer[: method.start]):
            return program
        imported = imports(program, self.family)
        members = [line for line in program.split("\n") if line.rstrip() not in imported]
        return "\n".join([*imported, header[0], "{", *members, "}"])
