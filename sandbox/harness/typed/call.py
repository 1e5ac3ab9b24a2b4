"""Calls a Python program by a signature. `signature` and `signature::interpreted` in the crate `languages` describe the protocol."""

import json
from collections.abc import Callable, Iterable, Mapping, Sized
from functools import cache
from itertools import islice
from types import SimpleNamespace
from typing import Any

from quorun_program import MAX_ITEMS, as_json, drained, load, run_cases

with open("__quorun__/signature.json", "rb") as description:
    SIGNATURE = json.load(description)
TABLES = SIGNATURE["tables"]
METHODS = SIGNATURE["methods"]
CLASS = SIGNATURE["class"]


class CaseError(Exception):
    """Ends a case. Its text is the record."""


def misplaced(value: object, place: str) -> CaseError:
    found = "None" if value is None else f"an object of the type {type(value).__name__}"
    return CaseError(f"!{found} in the place of {place}")


@cache
def standard_class(name: str) -> Any:
    scope = {"__name__": "solution"}
    exec(compile(SIGNATURE["definitions"][name], "__quorun__/nodes", "exec"), scope)  # noqa: S102 (the node has written it)
    return scope[name]


def node_class(table: dict[str, Any], defined: dict[str, Any]) -> Any:
    """Returns the program's class for the nodes of a table, unless it is missing or has another purpose."""
    try:
        node = defined[table["class"]](0)
        for field in "val", *table["links"]:
            setattr(node, field, getattr(node, field))
    except Exception:  # noqa: BLE001 (it is the program's constructor)
        return standard_class(table["class"])
    return type(node)


def build_nodes(table: dict[str, Any], kind: Any, rows: list[Any]) -> list[Any]:
    """Returns the nodes of a table. The last item is None, which thus has the index -1."""
    nodes = [kind(row[0]) for row in rows] + [None]
    for column, link in enumerate(table["links"], 1):
        for node, row in zip(nodes, rows):
            setattr(node, link, [nodes[index] for index in row[column]] if table["has_list"] else nodes[row[column]])
    return nodes


class Snapshot:
    """Writes values, and the nodes that they reach."""

    def __init__(self, origins: list[dict[int, int]]) -> None:
        self.origins = origins
        self.nodes: list[list[Any]] = [[] for _ in TABLES]
        self.indices: list[dict[int, int]] = [{id(None): -1} for _ in TABLES]
        self.items = 0

    def count(self, items: int) -> None:
        self.items += items
        if self.items > MAX_ITEMS:
            raise CaseError(f"!it has more than {MAX_ITEMS:,} items")

    def index(self, node: object, table: int) -> int:
        nodes = self.nodes[table]
        index = self.indices[table].setdefault(id(node), len(nodes))
        if index == len(nodes):
            self.count(1)
            nodes.append(node)
        return index

    def value(self, value: Any, kind: Any) -> Any:
        if kind is None:
            return value
        if "table" in kind:
            return self.index(value, kind["table"])
        if isinstance(value, Sized):
            self.count(len(value))

        if kind["item"] is None or isinstance(value, str) or not isinstance(value, Iterable):
            return value
        if isinstance(value, Mapping):
            return {key: self.value(item, kind["item"]) for key, item in value.items()}
        return [self.value(item, kind["item"]) for item in islice(value, MAX_ITEMS + 1)]

    def rows(self, number: int) -> list[Any]:
        table = TABLES[number]
        rows = []
        # The list grows during the loop.
        for node in self.nodes[number]:
            try:
                row = [self.origins[number].get(id(node), -1), node.val]
                for link in table["links"]:
                    target = getattr(node, link)
                    row.append(self.value(target or [], {"item": {"table": number}}) if table["has_list"] else self.index(target, number))
            except AttributeError:
                raise misplaced(node, f"a {table['class']}") from None
            rows.append(row)
        return rows


def invoke(function: Callable[..., Any], method: dict[str, Any], arguments: list[Any]) -> Any:
    try:
        return function(*[arguments[index] for index in method["passed"]])
    except TypeError as error:
        if error.__traceback__ and error.__traceback__.tb_next:
            raise
        raise CaseError(f"?{error}; expected `{method['declaration']}`") from None


def member(owner: object, method: dict[str, Any]) -> Any:
    for name in method["names"]:
        if callable(function := getattr(owner, name, None)):
            return function
    return None


def call(owner: object, method: dict[str, Any], arguments: list[Any]) -> Any:
    function = member(owner, method)
    if function is None:
        if member(type(owner), method):
            raise CaseError(f"?an attribute of the object hides its method {method['names'][0]}; rename the attribute")
        raise CaseError(f"?the program has no method {method['names'][0]}; expected `{method['declaration']}` in `class {CLASS}`")
    return invoke(function, method, arguments)


class Case:
    """The nodes and calls of one test case."""

    def __init__(self, defined: dict[str, Any], classes: list[Any], tables: list[Any]) -> None:
        self.defined = defined
        self.nodes = list(map(build_nodes, TABLES, classes, tables))
        self.origins = [{id(node): row for row, node in enumerate(nodes)} for nodes in self.nodes]

    def argument(self, value: Any, kind: Any) -> Any:
        if kind is None or value is None or kind.get("is_plain"):
            return value
        if "table" in kind:
            return self.nodes[kind["table"]][value]
        if kind["key"]:
            return {int(key) if kind["key"] == "int" else key: self.argument(item, kind["item"]) for key, item in value.items()}
        return [self.argument(item, kind["item"]) for item in value]

    def arguments(self, method: dict[str, Any], values: list[Any]) -> list[Any]:
        return list(map(self.argument, values, method["parameters"]))

    def snapshot(self, owner: object, method: dict[str, Any], values: list[Any]) -> str:
        """Makes a call, and returns its snapshot."""
        arguments = self.arguments(method, values)
        returned = call(owner, method, arguments)
        observed = method["observed"]
        # A class can have very many calls, and most are like these.
        if not TABLES and observed is None:
            if method["is_void"]:
                return "[null]"
            if type(returned) in (bool, int):
                return f"[{returned}]".lower()

        snapshot = Snapshot(self.origins)
        parts = [None if method["is_void"] else snapshot.value(returned if TABLES else drained(returned), method["returns"])]
        if observed is not None:
            parts.append(snapshot.value(arguments[observed], method["parameters"][observed]))
        parts += map(snapshot.rows, range(len(TABLES)))
        try:
            return as_json(parts)
        except (OverflowError, TypeError, ValueError, RecursionError) as error:
            raise CaseError(f"!{error}") from None

    def owner(self) -> object:
        """Returns a new object with the signature's functions, or else the program's top level."""
        for name in CLASS, "Solution":
            if member(self.defined.get(name), METHODS[0]):
                return invoke(self.defined[name], SIGNATURE["constructor"], [])
        return SimpleNamespace(**self.defined)

    def snapshots(self, values: list[Any]) -> list[str]:
        if SIGNATURE["shape"] == "function":
            return [self.snapshot(self.owner(), METHODS[0], values)]

        if SIGNATURE["shape"] == "round_trip":
            encode, decode = METHODS
            owner = self.owner()
            text = call(owner, encode, self.arguments(encode, values))
            if not isinstance(text, str):
                raise misplaced(text, f"the string that {encode['names'][0]} returns")
            # A subclass of str could carry the argument along.
            return [self.snapshot(owner, decode, [str.__str__(text)])]

        constructor = SIGNATURE["constructor"]
        if not callable(self.defined.get(CLASS)):
            raise CaseError(f"?the program has no class {CLASS}; expected `class {CLASS}` with `{constructor['declaration']}`")
        owner = invoke(self.defined[CLASS], constructor, self.arguments(constructor, values))
        return [self.snapshot(owner, METHODS[index], arguments) for index, *arguments in values[-1]]


def start(path: str) -> Callable[[Any], str]:
    defined = load(path, lambda used: {name: standard_class(name) for name in used & SIGNATURE["definitions"].keys()})
    classes = [node_class(table, defined) for table in TABLES]

    def record(case: list[Any]) -> str:
        try:
            return f"=[{','.join(Case(defined, classes, case).snapshots(case[len(TABLES) :]))}]"
        except CaseError as error:
            return str(error)

    return record


# Endless recursion reaches this limit before it fills the default memory.
run_cases(start, max_recursion=500_000)
