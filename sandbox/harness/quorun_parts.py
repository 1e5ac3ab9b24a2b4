"""Modules of a harness that most runs do not need. They are read before the program can change them, and compiled on demand."""

from __future__ import annotations

import builtins
import marshal
import os
import sys
from typing import Any

DIRECTORY = "__quorun__/"
BUILT_INS = dict(vars(builtins))
"""A program that replaces a built-in function must not reach a harness with it."""
sources: dict[str, bytes] = {}
bytecode: dict[str, bytes] = {}
"""The parts that start.py has found compiled, by their paths."""
loaded: dict[str, Any] = {}


def read_parts(*names: str) -> None:
    for name in names:
        with open(f"{DIRECTORY}{name}.py", "rb") as file:
            sources[name] = file.read()


def load_part(name: str) -> Any:
    if name not in loaded:
        module = type(sys)(name)
        vars(module)["__builtins__"] = BUILT_INS
        # Classes of `typing` look their module up while they are made.
        sys.modules[name] = module
        path = f"{DIRECTORY}{name}.py"
        code = marshal.loads(bytecode[path]) if path in bytecode else BUILT_INS["compile"](sources[name], path, "exec")
        BUILT_INS["exec"](code, vars(module))
        loaded[name] = module
    return loaded[name]


def take(name: str) -> bytes:
    """Returns the content of a file that the program must not see, and removes the file."""
    with open(DIRECTORY + name, "rb") as file:
        os.remove(file.name)
        return file.read()


def is_harness(file: str) -> bool:
    return DIRECTORY in file
