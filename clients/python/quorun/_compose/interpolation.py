"""Variables in the values of a compose file: `$NAME`, `${NAME}`, and the forms with `-`, `+` and `?`."""

import re
from collections.abc import Mapping
from typing import Any

from .._transport import log

_REFERENCE = re.compile(r"\$(\$|\{|[A-Za-z_]\w*)", re.ASCII)
_EXPRESSION = re.compile(r"([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)


def interpolate(value: Any, variables: Mapping[str, str]) -> Any:
    if isinstance(value, dict):
        return {key: interpolate(item, variables) for key, item in value.items()}
    if isinstance(value, list):
        return [interpolate(item, variables) for item in value]
    return _expand(value, variables) if isinstance(value, str) else value


def _expand(text: str, variables: Mapping[str, str]) -> str:
    expanded = ""
    while found := _REFERENCE.search(text):
        expanded += text[: found.start()]
        text = text[found.end() :]
        if found[1] == "$":
            expanded += "$"
        elif found[1] == "{":
            end = _closing_brace(text)
            expanded += _evaluate(text[:end], variables)
            text = text[end + 1 :]
        else:
            expanded += _evaluate(found[1], variables)
    return expanded + text


def _closing_brace(text: str) -> int:
    depth = 1
    for brace in re.finditer("[{}]", text):
        depth += 1 if brace[0] == "{" else -1
        if depth == 0:
            return brace.start()
    raise ValueError(f"${{{text} has no closing brace")


def _evaluate(expression: str, variables: Mapping[str, str]) -> str:
    parts = _EXPRESSION.fullmatch(expression)
    if not parts:
        raise ValueError(f"${{{expression}}} is not a variable; write $$ for a dollar sign")
    name, colon, operator, operand = parts.groups()
    is_set = bool(variables.get(name)) if colon else name in variables

    if operator == "+":
        return _expand(operand, variables) if is_set else ""
    if is_set:
        return variables[name]
    if operator == "-":
        return _expand(operand, variables)
    if operator == "?":
        raise ValueError(f"the variable {name} is required: {_expand(operand, variables)}")
    log.warning("the variable %s is not set, and counts as empty", name)
    return ""
