"""Calls a function of a Python program for each test case. `judging::calls` in the executor describes the protocol."""

import builtins
import functools
import json
import os
import sys
from collections import deque
from collections.abc import Collection, ItemsView, Iterator, KeysView, Mapping, ValuesView
from itertools import islice
from types import CodeType, ModuleType
from typing import Any

ASSUMED = "string re datetime collections heapq bisect copy math random itertools functools operator io sys json typing"
"""Modules that problems assume, with all their names. Later ones take precedence."""
SLOW = {"statistics": {"mean", "median", "mode", "stdev", "variance"}, "sortedcontainers": {"SortedDict", "SortedList", "SortedSet"}}
"""Further modules, which are imported only for one of these names."""
NODES = {"ListNode": ("next",), "TreeNode": ("left", "right")}
"""Classes that problems assume, and their links."""
MAX_ITEMS = 2_000_000
MAX_DEPTH = 200
native_cache = vars(functools)["_lru_cache_wrapper"]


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


def names_in(code: CodeType) -> set[str]:
    return set(code.co_names).union(*(names_in(inner) for inner in code.co_consts if isinstance(inner, CodeType)))


def assumed(code: CodeType) -> dict[str, Any]:
    """Returns the modules, and their members, that the code may use without importing them."""
    used = names_in(code) - vars(builtins).keys()
    names = [name for name, members in SLOW.items() if name in used or members & used] + ASSUMED.split()
    found: dict[str, Any] = {name: globals()[name] for name in NODES}
    for members in (vars(__import__(name)) for name in names):
        found |= {name: members[name] for name in used & members.keys() if name[0] != "_"}
    return found | {name: sys.modules[name] for name in used.intersection(names)}


def deep_cache(function: Any, size: int | None, typed: bool, info: Any) -> Any:
    """Replaces the unbounded cache of functools, through which Python 3.13 recurses only 3,331 deep."""
    if size is not None or typed:
        return native_cache(function, size, typed, info)
    known: dict[object, object] = {}
    calls = 0

    def cached(*arguments: object, **named: object) -> object:
        nonlocal calls
        calls += 1
        key = (cached, arguments, *named.items()) if named else arguments
        if (value := known.get(key, known)) is known:
            value = known[key] = function(*arguments, **named)
        return value

    def clear() -> None:
        nonlocal calls
        calls = 0
        known.clear()

    vars(cached).update(cache_clear=clear, cache_info=lambda: info(calls - len(known), len(known), None, len(known)))
    return cached


def plain(value: Any) -> Any:
    """Converts a value that JSON lacks."""
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=None if {*map(type, value)} in ({int}, {float}, {str}) else repr)
    if isinstance(value, (range, deque, ItemsView, KeysView, ValuesView)):
        return list(value)
    if type(value).__name__ in NODES:
        return unlinked(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    if hasattr(value, "as_integer_ratio"):
        # A Decimal or a Fraction.
        numerator, denominator = value.as_integer_ratio()
        return numerator if denominator == 1 else numerator / denominator
    raise TypeError(f"an object of the type {type(value).__name__}")


def drained(value: Any) -> Any:
    """Replaces an iterator by its items. An endless one gives a list that is too long to be compared."""
    return list(islice(value, MAX_ITEMS + 1)) if isinstance(value, Iterator) and type(value).__name__ not in NODES else value


def rebuilt(value: Any, depth: int = 0) -> Any:
    """Converts all parts of a value. This is slow, but also reaches the keys of maps, and reads each iterator only once."""
    if depth > MAX_DEPTH:
        raise ValueError("it contains itself, or is nested too deeply")
    if value is None or isinstance(value, (float, int, str)):
        return value
    if isinstance(value, Mapping):
        return {key if isinstance(key, Collection) else rebuilt(key): rebuilt(item, depth + 1) for key, item in value.items()}
    if isinstance(value, (list, tuple, Iterator)):
        return [rebuilt(item, depth + 1) for item in drained(value)]
    return rebuilt(plain(value), depth + 1)


encode = json.JSONEncoder(allow_nan=False, default=plain, separators=(",", ":")).encode


def as_json(value: Any) -> str:
    try:
        return encode(value)
    except TypeError:
        return encode(rebuilt(value))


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
    if has_nodes := "Node" in str(annotations):
        parameters = __import__("inspect").signature(function).parameters
        for place, parameter in zip(range(len(arguments)), parameters):
            arguments[place] = as_annotated(arguments[place], annotations.get(parameter), defined)
    try:
        value = drained(function(*arguments))
        if has_nodes and any(name in str(annotations.get("return")) for name in NODES):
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


def main() -> None:
    del sys.argv[0]
    path, names = sys.argv[0], sys.argv.pop(1).split(",")
    cases = sys.stdin.buffer.read().split(b"\0")
    streams = sys.stdout, sys.stderr
    sys.setrecursionlimit(1_000_000)
    sys.set_int_max_str_digits(0)
    vars(functools)["_lru_cache_wrapper"] = deep_cache
    with open(path, "rb") as source, open("__quorun__/records", "wb") as records:
        code = compile(source.read(), path, "exec")
        imports = assumed(code)
        program = sys.modules["solution"] = ModuleType("solution")
        vars(program).update(imports, __file__=os.path.abspath(path))
        sys.path[0] = os.path.dirname(os.path.abspath(path))
        exec(code, vars(program))  # noqa: S102 (it is the program)
        defined = {name: value for name, value in vars(program).items() if value is not imports.get(name) or name in code.co_names}
        for case in cases:
            record = call(defined, names, json.loads(case))
            records.write(record.replace("\n", " ").encode(errors="replace") + b"\n")
            records.flush()
            for stream in streams:
                if len(cases) > 1 and not stream.closed:
                    stream.write("\0\x1e")
    for stream in sys.stdout, *streams:
        if not getattr(stream, "closed", True):
            stream.flush()
    os._exit(0)


main()
