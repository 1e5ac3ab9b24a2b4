"""State that Python code keeps in modules, and not in its variables.

A restore imports modules anew. It is exact only for a module of `PLAIN` whose attributes and classes the code has not
changed. These modules have no other state, or one that `STATES` saves. Every other module that the code has imported is
reported as changed.
"""

import importlib
import sys
import types
from collections.abc import Callable, Collection
from contextlib import suppress
from types import ModuleType
from typing import Any

PLAIN = {
    *("__future__", "abc", "argparse", "array", "ast", "base64", "binascii", "bisect", "builtins", "bz2", "calendar", "cmath"),
    *("collections", "colorsys", "contextlib", "copy", "csv", "dataclasses", "datetime", "decimal", "difflib", "dis", "enum", "errno"),
    *("fnmatch", "fractions", "functools", "glob", "graphlib", "gzip", "hashlib", "heapq", "hmac", "html", "inspect", "io", "ipaddress"),
    *("itertools", "json", "keyword", "lzma", "math", "numbers", "numpy", "operator", "os", "pathlib", "pickle", "platform", "pprint"),
    *("queue", "random", "re", "secrets", "shlex", "statistics", "stat", "string", "struct", "subprocess", "sys", "textwrap", "threading"),
    *("shutil", "time", "timeit", "tomllib", "traceback", "types", "typing", "unicodedata", "uuid", "weakref", "zipfile", "zlib"),
}
PANDAS = [f"display.{name}" for name in ("float_format", "max_columns", "max_colwidth", "max_rows", "precision", "width")]


def set_sys(_: Any, state: Any) -> None:
    folders, depth, digits = state
    for place, folder in enumerate(folders):
        if folder not in sys.path:
            sys.path.insert(place, folder)
    sys.setrecursionlimit(depth)
    if hasattr(sys, "set_int_max_str_digits"):
        sys.set_int_max_str_digits(digits)


def max_digits() -> int:
    """Returns the maximum length of an integer's text, or 0 in a Python without that limit."""
    return sys.get_int_max_str_digits() if hasattr(sys, "get_int_max_str_digits") else 0


def set_numpy(numpy: Any, state: Any) -> None:
    numpy.set_printoptions(**state[0])
    numpy.seterr(**state[1])


def set_filters(warnings: Any, filters: Any) -> None:
    others = [item for item in warnings.filters if item not in filters]
    warnings.resetwarnings()
    warnings.filters += [*filters, *others]


def changed_style(matplotlib: Any) -> dict[str, Any]:
    # Reading the item `backend` in the usual way would load one.
    first = dict(dict.items(matplotlib.rcParamsOrig))
    return {name: value for name, value in dict.items(matplotlib.rcParams) if name != "backend" and value is not first.get(name)}


STATES: dict[str, tuple[Callable[[Any], object], Callable[[Any, Any], object]]] = {
    "decimal": (lambda module: module.getcontext(), lambda module, state: module.setcontext(state)),
    "matplotlib": (changed_style, lambda module, state: module.rcParams.update(state)),
    "numpy": (lambda module: (module.get_printoptions(), module.geterr()), set_numpy),
    "numpy.random": (lambda module: module.get_state(legacy=False), lambda module, state: module.set_state(state)),
    "pandas": (
        lambda module: {name: module.get_option(name) for name in PANDAS},
        lambda module, state: [module.set_option(*option) for option in state.items()],
    ),
    "random": (lambda module: module.getstate(), lambda module, state: module.setstate(state)),
    "sys": (lambda _: (list(map(str, sys.path)), sys.getrecursionlimit(), max_digits()), set_sys),
    "warnings": (lambda module: [item for item in module.filters if item[2].__module__ == "builtins"], set_filters),
}
"""Functions that get and set the state of a module."""
PROBES: dict[str, Callable[[Any], object]] = {
    "calendar": lambda module: module.firstweekday(),
    "csv": lambda module: (module.list_dialects(), module.field_size_limit()),
    "sys": lambda _: (sys.gettrace(), sys.getprofile(), list(sys.meta_path)),
}
"""Functions that show whether a state has changed that is not saved."""
VOLATILE = {"_", "stdin", "last_exc", "last_traceback", "last_type", "last_value", "__annotations__", "__slotnames__"}
VOLATILE |= {"AsyncContextManager", "ContextManager", "Match", "Pattern"}
"""Attributes that Python or the kernel set, and those that `typing` makes at their first use."""

first: dict[str, tuple[object, list[tuple[Any, dict[str, Any]]]]] = {}
"""Probe of each module of `PLAIN` after its import, and the attributes that the module and its classes had then."""
after_import: dict[str, Callable[[Any], object]] = {}
"""Functions to call with a module as soon as it has been imported."""


def probe(name: str) -> object:
    return PROBES[name](sys.modules[name]) if name in PROBES else None


def is_in_session(module: object) -> bool:
    """Returns whether a module comes from the files of the session, where it can have the name of a standard one."""
    file = getattr(module, "__file__", None)
    return isinstance(file, str) and not file.startswith((f"{sys.base_prefix}/", "/usr/"))


def note_attributes() -> None:
    """Notes the attributes of the modules that are new."""
    for name in (PLAIN & sys.modules.keys()) - first.keys():
        module = sys.modules[name]
        if isinstance(module, ModuleType) and not is_in_session(module):
            # Those with this flag are immutable.
            classes = [item for item in vars(module).values() if isinstance(item, type) and not item.__flags__ & 1 << 8]
            first[name] = probe(name), [(owner, vars(owner).copy()) for owner in (module, *classes)]


def watch_imports() -> None:
    """Follows the imports of the code. A finder in `sys.meta_path` would keep a template from handing out its modules."""
    bootstrap: Any = sys.modules["_frozen_importlib"]
    load, depth = bootstrap._find_and_load, 0

    def find_and_load(name: str, import_: object) -> object:
        nonlocal depth
        depth += 1
        try:
            module = load(name, import_)
        finally:
            depth -= 1
        # `import_module` also comes here for a module that is still being imported.
        if name in after_import and not getattr(module.__spec__, "_initializing", False):
            after_import.pop(name)(module)
        if not depth:
            note_attributes()
        return module

    # Warnings skip the frames of this file when they look for the importing line.
    find_and_load.__code__ = find_and_load.__code__.replace(co_filename="<frozen importlib._bootstrap>")
    bootstrap._find_and_load = find_and_load
    note_attributes()


def is_patched(owner: object, before: dict[str, Any]) -> bool:
    """Returns whether code has changed an attribute of a module or class."""
    now = vars(owner)
    with suppress(Exception):
        if now == before:
            return False
    for name in (now.keys() | before.keys()) - VOLATILE:
        value = now.get(name, VOLATILE)
        # Modules keep their caches under private names, and packages get their modules as attributes.
        is_own = isinstance(owner, ModuleType) and (name.startswith("_") or (name not in before and isinstance(value, ModuleType)))
        # From Python 3.15 on, the first use of a lazy import replaces it.
        was_lazy = type(before.get(name)) is getattr(types, "LazyImportType", None)
        if not is_own and not was_lazy and value is not before.get(name, VOLATILE):
            return True
    return False


def inexact(imported: Collection[str]) -> list[str]:
    """Returns the packages of those imported modules that can be different after a restore."""
    names = {name.partition(".")[0] for name in imported if name != "IPython.display"} & sys.modules.keys() - {"__main__"}
    exact = {name for name in names & first.keys() if probe(name) == first[name][0] and not any(is_patched(*of) for of in first[name][1])}
    return sorted(names - exact)


def get_states(imported: Collection[str]) -> dict[str, object]:
    """Returns the states of the imported modules, as far as they can be saved."""
    packages, states = {name.partition(".")[0] for name in imported}, {}
    for name, (get, _) in STATES.items():
        if name.partition(".")[0] in packages and name in sys.modules:
            # It may be a module of the session with the same name.
            with suppress(Exception):
                states[name] = get(sys.modules[name])
    return states


def set_states(states: dict[str, object]) -> list[str]:
    """Gives modules their states. Returns the names of those for which that fails."""
    failed = []
    for name, state in states.items():
        try:
            STATES[name][1](importlib.import_module(name), state)
        except Exception:  # noqa: BLE001 (a library may fail in any way)
            failed.append(name)
    return failed
