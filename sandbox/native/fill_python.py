"""Prepares what each job would prepare: bytecode of the node's modules and of large libraries, and Matplotlib's fonts in $MPLCONFIGDIR."""

import compileall
import contextlib
import os
from importlib import import_module
from importlib.util import find_spec


def lacks_bytecode(name: str) -> bool:
    """Returns whether a library has no bytecode, as uv installs it, and could get some."""
    spec = find_spec(name.partition(".")[0])
    if not spec or not spec.origin or not spec.cached:
        return False
    return not os.path.exists(spec.cached) and os.access(os.path.dirname(spec.origin), os.W_OK)


LIBRARIES = ["numpy", "pandas", "scipy.optimize", "scipy.stats", "sympy", "networkx", "matplotlib.pyplot", "pytest"]
OWN = os.path.dirname(os.path.abspath(__file__))

compileall.compile_dir(f"{OWN}/python", quiet=1)
for module in [*filter(lacks_bytecode, LIBRARIES), "matplotlib.font_manager"]:
    with contextlib.suppress(Exception):
        import_module(module)
