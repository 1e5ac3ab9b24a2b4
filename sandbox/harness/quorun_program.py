"""Loads a Python program, and runs its test cases. `judging::calls` in the executor describes the protocol."""

import builtins
import functools
import gc
import json
import os
import sys
from collections import deque
from collections.abc import Callable, Collection, ItemsView, Iterator, KeysView, Mapping, ValuesView
from itertools import islice
from time import process_time
from types import CodeType, ModuleType, TracebackType
from typing import Any

ASSUMED = "string re datetime collections heapq bisect copy math random itertools functools operator io sys json typing"
"""Modules that problems assume, with all their names. Later ones take precedence."""
SLOW = {"statistics": {"mean", "median", "mode", "stdev", "variance"}, "sortedcontainers": {"SortedDict", "SortedList", "SortedSet"}}
"""Further modules, which are imported only for one of these names."""
MAX_ITEMS = 2_000_000
MAX_DEPTH = 200
MAX_FRAMES = 1000
MAX_SUMMARY = 1000
CACHE_STACK_BYTES = 128 << 20
"""Stack for about 250,000 calls through the cache of functools."""
GVISOR = "#1 SMP Sun Jan 10 15:06:54 PST 2016"
"""The version that gVisor reports. There, the stack of a running program cannot grow."""
native_cache = vars(functools)["_lru_cache_wrapper"]
cases: list[bytes] = []
"""The cases of this process. They are read just before the program runs."""
laps = [0.0]
"""CPU time of this process when it began to load the program, or wrote its last record, in seconds."""
conversions: dict[str, Callable[[Any], Any]] = {}
"""Functions that convert further classes to JSON, by the name of the class."""


def names_in(code: CodeType) -> set[str]:
    return set(code.co_names).union(*(names_in(inner) for inner in code.co_consts if isinstance(inner, CodeType)))


def assumed(used: set[str]) -> dict[str, Any]:
    """Returns the modules, and their members, that a program with these names need not import."""
    names = [name for name, members in SLOW.items() if name in used or members & used] + ASSUMED.split()
    found: dict[str, Any] = {}
    for members in (vars(__import__(name)) for name in names):
        found |= {name: members[name] for name in used & members.keys() if name[0] != "_"}
    return found | {name: sys.modules[name] for name in used.intersection(names)}


def deep_cache(function: Any, size: "int | None", typed: bool, info: Any) -> Any:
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


def use_native_cache() -> None:
    """Goes back to the cache of functools, which is faster, if the image lets it recurse as deep as the stack allows."""
    if not getattr(sys.modules.get("sitecustomize"), "__file__", "").endswith(".so"):
        return
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_STACK)
    if hard == resource.RLIM_INFINITY and os.uname().version != GVISOR:
        resource.setrlimit(resource.RLIMIT_STACK, (max(soft, CACHE_STACK_BYTES), hard))
        vars(functools)["_lru_cache_wrapper"] = native_cache


def plain(value: Any) -> Any:
    """Converts a value that JSON lacks."""
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=None if {*map(type, value)} in ({int}, {float}, {str}) else repr)
    if isinstance(value, (range, deque, ItemsView, KeysView, ValuesView)):
        return list(value)
    if convert := conversions.get(type(value).__name__):
        return convert(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    if hasattr(value, "as_integer_ratio"):
        # A Decimal or a Fraction.
        numerator, denominator = value.as_integer_ratio()
        return numerator if denominator == 1 else numerator / denominator
    raise TypeError(f"an object of the type {type(value).__name__} in the place of a plain value")


def drained(value: Any) -> Any:
    """Replaces an iterator by its items. An endless one gives a list that is too long to be compared."""
    return list(islice(value, MAX_ITEMS + 1)) if isinstance(value, Iterator) and type(value).__name__ not in conversions else value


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


def fork_for_each_case() -> None:
    """Returns in a new child for each case of a series. If a child fails, the parent ends as it did. See `judging::calls::reuse`."""
    ended = os.open("__quorun__/ended", os.O_WRONLY)
    resume = os.open("__quorun__/resume", os.O_RDONLY)
    if hasattr(gc, "freeze"):
        # A collection would make each child copy the memory of the parent's objects.
        gc.freeze()

    try:
        while child := os.fork():
            _, status, usage = os.wait4(child, 0)
            if status:
                end_like_child(status)
            os.write(ended, b"%d" % usage.ru_maxrss)
            os.read(resume, 1)
    except BlockingIOError:
        # Without room for a child, the parent runs the case itself.
        return


def end_like_child(status: int) -> None:
    if os.WIFSIGNALED(status):
        number = os.WTERMSIG(status)
        signal = sys.modules["_signal"]
        if number != signal.SIGKILL:
            signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)
    os._exit(os.WEXITSTATUS(status))


def lap() -> int:
    """Returns the microseconds of CPU time since the previous call."""
    start, laps[0] = laps[0], process_time()
    return int((laps[0] - start) * 1e6)


def load(path: str, classes: Callable[[set[str]], dict[str, Any]]) -> dict[str, Any]:
    """Runs the program, and returns what it defines. `classes` supplies the classes of nodes for the names that it uses.

    In a series, this returns once for each case, in a process of its own.
    """
    with open(path, "rb") as source:
        code = compile(source.read(), path, "exec")
    used = names_in(code) - vars(builtins).keys()
    imports = classes(used) | assumed(used)

    program = sys.modules["solution"] = ModuleType("solution")
    vars(program).update(imports, __file__=os.path.abspath(path))
    sys.path[0] = os.path.dirname(os.path.abspath(path))
    if os.path.exists("__quorun__/ended"):
        if used & {"cache", "lru_cache"}:
            use_native_cache()
        fork_for_each_case()
    cases.extend(sys.stdin.buffer.read().split(b"\0"))
    lap()
    exec(code, vars(program))  # noqa: S102 (it is the program)
    return {name: value for name, value in vars(program).items() if value is not imports.get(name) or name in code.co_names}


def hide_harness(error: "BaseException | None", seen: set[int]) -> None:
    """Removes the frames of the harness from an exception, and from those that led to it."""
    if error is None or id(error) in seen:
        return
    seen.add(id(error))

    entries: deque[TracebackType] = deque(maxlen=MAX_FRAMES)
    entry, error.__traceback__ = error.__traceback__, None
    while entry:
        if "__quorun__/" not in entry.tb_frame.f_code.co_filename:
            entries.append(entry)
        entry = entry.tb_next
    for entry in reversed(entries):
        error.__traceback__ = TracebackType(error.__traceback__, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)

    hide_harness(error.__cause__, seen)
    hide_harness(error.__context__, seen)


def summary(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}".removesuffix(": ")[:MAX_SUMMARY]
    except Exception:  # noqa: BLE001 (the program's own __str__ has failed)
        return type(error).__name__


def recursion_limit(max_recursion: int) -> int:
    if sys.implementation.name != "pypy":
        return max_recursion
    import resource

    # PyPy allows about 790 bytes of stack for each unit of the limit, and crashes if the stack is smaller.
    stack_bytes, _ = resource.getrlimit(resource.RLIMIT_STACK)
    return stack_bytes // 820 if stack_bytes > 0 else max_recursion


def run_cases(start: Callable[[str], Callable[[Any], str]], max_recursion: int) -> None:
    """Runs all cases, and ends the process. `start` loads the program at a path, and returns a function from a case to its record."""
    del sys.argv[0]
    streams = sys.stdout, sys.stderr
    sys.setrecursionlimit(recursion_limit(max_recursion))
    if hasattr(sys, "set_int_max_str_digits"):
        sys.set_int_max_str_digits(0)
    vars(functools)["_lru_cache_wrapper"] = deep_cache

    def write(record: str) -> None:
        records.write(record.replace("\n", " ").encode(errors="replace") + b"\n")
        records.flush()

    status = 0
    with open("__quorun__/records", "ab") as records:
        try:
            call = start(sys.argv[0])
            for case in cases:
                record = call(json.loads(case))
                records.write(b"@%d\n" % lap())
                write(record)
                for stream in streams:
                    if len(cases) > 1 and not stream.closed:
                        stream.write("\0\x1e")
        except SystemExit:
            raise
        except BaseException as error:  # noqa: BLE001 (it is reported as Python would)
            write("^" + summary(error))
            hide_harness(error, set())
            sys.excepthook(type(error), error, error.__traceback__)
            status = 1

    for stream in sys.stdout, *streams:
        if not getattr(stream, "closed", True):
            stream.flush()
    os._exit(status)
