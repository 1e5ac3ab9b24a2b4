"""Calls a function of a Python program that has no signature."""

import os
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from quorun_program import MAX_ITEMS, as_json, conversions, drained, load, run_cases

RESULT_ARGUMENT = os.environ.get("QUORUN_RESULT_ARGUMENT")
NODES = {"ListNode": ("next",), "TreeNode": ("left", "right")}
"""Classes that problems assume, and their links."""


class ListNode:
    def __init__(self, val: Any = 0, next: Any = None) -> None:
        self.val = val
        self.next = next


class TreeNode:
    def __init__(self, val: Any = 0, left: Any = None, right: Any = None) -> None:
        self.val = val
        self.left = left
        self.right = right


def linked(kind: Any, values: list[Any]) -> Any:
    """Builds a list from its values, or a tree from its levels, in which null is a missing child."""
    nodes = [None if value is None else kind(value) for value in values]
    children = iter(nodes[1:])
    for node in nodes:
        for link in NODES[kind.__name__] if node is not None else ():
            setattr(node, link, next(children, None))
    return nodes[0] if nodes else None


def unlinked(root: Any) -> list[Any]:
    """Does the reverse of `linked`."""
    nodes = [root]
    for node in nodes:
        if node is not None:
            if len(nodes) > MAX_ITEMS:
                raise ValueError("its nodes form a cycle, or are too many")
            nodes += [getattr(node, link) for link in NODES[type(root).__name__]]
    while nodes[-1] is None:
        nodes.pop()
    return [None if node is None else node.val for node in nodes]


def as_annotated(value: Any, annotation: object, defined: dict[str, Any]) -> Any:
    """Converts an argument whose parameter is annotated with a node, or with a list of them."""
    text = str(annotation)
    name = next((name for name in NODES if name in text), None)
    if not name or not isinstance(value, list):
        return value
    kind = defined.get(name, globals()[name])
    return [linked(kind, item) for item in value] if "list[" in text.lower() else linked(kind, value)


def call(defined: dict[str, Any], names: list[str], arguments: list[Any]) -> str:
    """Calls the first of these functions that exists, and returns the record."""
    for path in names:
        owner, _, name = path.rpartition(".")
        if callable(getattr(defined.get(owner), name, None) if owner else defined.get(name)):
            break
    else:
        return f"?the program has no function {names[0]}"
    function = getattr(defined[owner](), name) if owner else defined[name]
    annotations = getattr(function, "__annotations__", {})
    result_annotation = annotations.get("return")
    if has_nodes := "Node" in str(annotations):
        parameters = __import__("inspect").signature(function).parameters
        for place, parameter in zip(range(len(arguments)), parameters):
            arguments[place] = as_annotated(arguments[place], annotations.get(parameter), defined)
            if str(place) == RESULT_ARGUMENT:
                result_annotation = annotations.get(parameter)
    try:
        value = drained(function(*arguments))
        if RESULT_ARGUMENT:
            value = arguments[int(RESULT_ARGUMENT)]
        if has_nodes and any(name in str(result_annotation) for name in NODES):
            # A list or a tree without nodes.
            value = [[] if item is None else item for item in value] if isinstance(value, list) else [] if value is None else value
    except TypeError as error:
        if error.__traceback__ and error.__traceback__.tb_next:
            raise
        return f"?{error}"
    try:
        return "=" + as_json(value)
    except (OverflowError, TypeError, ValueError, RecursionError) as error:
        return f"!{error}"


def start(path: str) -> Callable[[Any], str]:
    names = sys.argv.pop(1).split(",")
    conversions.update(dict.fromkeys(NODES, unlinked))
    return partial(call, load(path, lambda _used: {name: globals()[name] for name in NODES}), names)


run_cases(start, max_recursion=1_000_000)
