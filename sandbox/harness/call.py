"""Calls a function of a Python program for each test case. `judging::calls` in the executor describes the protocol."""

import builtins
import functools
import json
import os
import sys
from collections import deque
from collections.abc import ItemsView, KeysView, ValuesView
from types import CodeType, ModuleType
from typing import Any

ASSUMED = "string re datetime collections heapq bisect copy math random itertools functools operator io sys json typing"
"""Modules that problems assume, with all their names. Later ones take precedence."""
SLOW = {"statistics": {"mean", "median", "mode", "stdev", "variance"}, "sortedcontainers": {"SortedDict", "SortedList", "SortedSet"}}
"""Further modules, which are imported only for one of these names."""
native_cache = vars(functools)["_lru_cache_wrapper"]


def names_in(code: CodeType) -> set[str]:
    return set(code.co_names).union(*(names_in(inner) for inner in code.co_consts if isinstance(inner, CodeType)))


def assumed(code: CodeType) -> dict[str, Any]:
    """Returns the modules, and their members, that the code may use without importing them."""
    used = names_in(code) - vars(builtins).keys()
    names = [name for name, members in SLOW.items() if name in used or members & used] + ASSUMED.split()
    found: dict[str, Any] = {}
    for members in (vars(__import__(name)) for name in names):
        found |= {name: members[name] for name in used & members.keys() if name[0] != "_"}
    return found | {name: sys.modules[name] for name in used.intersection(names)}


def deep_cache(function: Any, size: int | None, typed: bool, info: Any) -> Any:
    """Replaces the unbounded cache of functools, through which Python 3.13 recurses only 3,331 deep."""
    if size is not None or typed:
        return native_cache(function, size, typed, info)
    known: dict[object, object] = {}

    def cached(*arguments: object, **named: object) -> object:
        key = (cached, arguments, *named.items()) if named else arguments
        if (value := known.get(key, known)) is known:
            value = known[key] = function(*arguments, **named)
        return value

    # Hits are not counted.
    vars(cached).update(cache_clear=known.clear, cache_info=lambda: info(0, len(known), None, len(known)))
    return cached


def plain(value: Any) -> Any:
    """Converts a value that JSON lacks."""
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=None if {*map(type, value)} in ({int}, {float}, {str}) else repr)
    if isinstance(value, (range, deque, ItemsView, KeysView, ValuesView)):
        return list(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    raise TypeError(f"an object of the type {type(value).__name__}")


encode = json.JSONEncoder(allow_nan=False, default=plain, separators=(",", ":")).encode


def call(defined: dict[str, Any], names: list[str], arguments: list[Any]) -> str:
    """Calls the first of these functions that exists, and returns the record."""
    for path in names:
        owner, _, name = path.rpartition(".")
        if callable(getattr(defined.get(owner), name, None) if owner else defined.get(name)):
            break
    else:
        return f"?the program has no function {names[0]}"
    function = getattr(defined[owner](), name) if owner else defined[name]
    try:
        value = function(*arguments)
    except TypeError as error:
        if error.__traceback__ and error.__traceback__.tb_next:
            raise
        return f"?{error}"
    try:
        return "=" + encode(value)
    except (TypeError, ValueError, RecursionError) as error:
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
