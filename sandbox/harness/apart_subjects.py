"""Finds the places at which tests apply an operator to an object that they have made themselves. Loaded with the first operator.

There the operator is the subject of the test, and its other operand an argument. Anywhere else that can be an expected value.
"""

from __future__ import annotations

import ast
from typing import Any

from apart_needs import FUNCTIONS, Source, is_check, path_of, walk
from apart_operators import COMPARING_METHODS

OF_ASSERTIONS = {"Equal": "equality", "In": "search", "Less": "order", "Greater": "order", "LessEqual": "order", "GreaterEqual": "order"}
"""The groups of operators behind the methods of unittest."""


def group_of(operator: ast.cmpop) -> str:
    if isinstance(operator, (ast.In, ast.NotIn)):
        return "search"
    return "equality" if isinstance(operator, (ast.Eq, ast.NotEq)) else "order"


def operations(node: Any) -> list[tuple[str, Any, Any]]:
    """Returns the operators that a node applies, each as its group and its operands."""
    if type(node) in (ast.BinOp, ast.AugAssign):
        return [("arithmetic", getattr(node, "left", None) or node.target, getattr(node, "right", None) or node.value)]
    if type(node) is ast.Compare:
        return list(zip(map(group_of, node.ops), [node.left, *node.comparators], node.comparators))
    if type(node) is ast.Call and type(node.func) is ast.Attribute and node.func.attr in COMPARING_METHODS:
        return [("method", node.func.value, None)]
    if type(node) is ast.Call and is_check(node) and len(node.args) > 1:
        group = OF_ASSERTIONS.get(path_of(node.func).rpartition(".")[2].removeprefix("assert").removeprefix("Not"))
        return [(group, node.args[0], node.args[1])] if group else []
    return []


class Subjects:
    def __init__(self, sources: dict[str, Source]) -> None:
        nodes = [node for source in sources.values() for node in source.nodes]
        self.values: dict[str, list[Any]] = {}
        """All expressions that each variable or fixture can have."""
        for node in nodes:
            self.note_values(node)

        self.classes: set[str] = set()
        """Capitalized names that the tests use as classes: they take attributes of them or of their objects, or combine these."""
        for node in nodes:
            self.note_classes(node)

        self.places: set[tuple[str, int, str]] = set()
        """Files, lines and groups of the operators."""
        for name, source in sources.items():
            for statement in (node for node in source.nodes if isinstance(node, ast.stmt)):
                self.note_places(name, getattr(statement, "test", None) if hasattr(statement, "body") else statement)

    def note_values(self, node: Any) -> None:
        pairs: list[tuple[Any, Any]] = []
        if type(node) is ast.Assign:
            pairs = [(target, node.value) for target in node.targets]
        elif type(node) in (ast.AnnAssign, ast.NamedExpr):
            pairs = [(node.target, node.value)]
        elif type(node) in (ast.For, ast.comprehension):
            pairs = [(node.target, None)]
        elif isinstance(node, FUNCTIONS) and any("fixture" in ast.dump(decorator) for decorator in node.decorator_list):
            pairs = [(ast.Name(node.name, ast.Load()), own.value) for own in walk(node) if type(own) in (ast.Return, ast.Yield)]

        for target, value in pairs:
            if isinstance(target, (ast.List, ast.Tuple)):
                pairs += zip(target.elts, value.elts if isinstance(value, ast.Tuple) else [None] * len(target.elts))
            elif path_of(target) != path_of(value):
                self.values.setdefault(path_of(target), []).append(value)

    def class_of(self, node: Any, seen: frozenset[str] = frozenset()) -> str | None:
        """Returns the name whose call has made the value of an expression, if that is certain."""
        if type(node) is ast.Call:
            name = path_of(node.func).rpartition(".")[2]
            return name if name[:1].isupper() else None
        if type(node) is ast.BinOp and type(node.op) in (ast.Add, ast.Sub):
            left = self.class_of(node.left, seen)
            return left if left == self.class_of(node.right, seen) else None

        path = path_of(node)
        if path in seen or type(node) not in (ast.Attribute, ast.Name):
            return None
        found = {self.class_of(value, seen | {path}) for value in self.values.get(path, ())}
        return None if None in found or not found else min(filter(None, found))

    def note_classes(self, node: Any) -> None:
        found = []
        if type(node) is ast.Attribute:
            found = [self.class_of(node.value), path_of(node.value).rpartition(".")[2]]
        elif type(node) is ast.Call and path_of(node.func) == "isinstance" and len(node.args) > 1:
            found = [path_of(node.args[1]).rpartition(".")[2]]
        for group, left, right in operations(node):
            is_difference = type(getattr(node, "op", None)) is ast.Sub
            if group == "search" or (group == "arithmetic" and not is_difference) or self.class_of(left) == self.class_of(right):
                found += [self.class_of(right), self.class_of(left) if group != "search" else None]
        self.classes.update(name for name in found if name and name[:1].isupper())

    def note_places(self, file: str, statement: Any) -> None:
        groups: set[str] = set()
        others: set[str] = set()
        for node in walk(statement) if statement else ():
            for group, left, right in operations(node):
                are_made = [self.class_of(operand) in self.classes for operand in ((right,) if group == "search" else (left, right))]
                (groups if any(are_made) else others).add(group)

        # A frame shows only the line, so the statement must have no such operator on anything else.
        for group in groups - others:
            self.places.update((file, line, group) for line in range(statement.lineno, statement.end_lineno + 1))
