"""Notices changes on which the result of an import may depend, for quorun_template.py.

The image's module of this name has Python report each change. Without C, modules are compared with
snapshots instead.
"""

import gc
import sys

from quorun_forks import libc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

STATE = {"stdin", "stdout", "stderr", "argv", "orig_argv", "path", "meta_path", "filters", "tempdir"}
"""Attributes of modules that programs set in their ordinary work."""

watched: "dict[int, dict[str, Any]]" = {}
"""The variables of modules, by their address."""
modules: "dict[str, object]" = {}
"""All modules of the template, hidden or not."""
snapshots: "dict[str, tuple[dict[str, Any], dict[str, Any]]]" = {}
"""The variables of each of these modules, and a copy of them."""
environment: list[int] = []
"""Addresses of the variables with which the program has started."""


def watch(variables: "dict[str, Any]") -> None:
    """Watches the variables of a module, or sys.modules."""
    if variables is sys.modules:
        modules.update((name, module) for name, module in variables.items() if name != "__main__")
    else:
        watched[id(variables)] = variables


def mark() -> None:
    """Takes the snapshots. Call it right after gc.freeze()."""
    for name, module in modules.items():
        if variables := watched.get(id(getattr(module, "__dict__", None))):
            snapshots[name] = variables, variables.copy()
    gc.freeze()


def is_state(name: str, value: object) -> bool:
    return name in STATE or (name.startswith("_") and not callable(value) and not isinstance(value, type(sys)))


def is_patched(variables: "dict[str, Any]", snapshot: "dict[str, Any]") -> bool:
    try:
        if variables == snapshot:
            return False
    except Exception:  # noqa: BLE001, S110 - not all values can be compared
        pass
    return any(variables.get(name, snapshot) is not value and not is_state(name, value) for name, value in snapshot.items())


def has_changes() -> bool:
    """Returns whether the program has changed its environment, or replaced a module or something in
    one.
    """
    if libc.list_environment() != environment:
        return True
    for name, module in sys.modules.copy().items():
        if modules.get(name, module) is not module or (name in snapshots and is_patched(*snapshots[name])):
            return True
    return False
