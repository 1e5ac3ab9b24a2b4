"""Prepares what Python's jobs share.

- Bytecode of the node's own modules, and of large libraries.
- Matplotlib's list of fonts, in $MPLCONFIGDIR.
- Copies of NumPy's compiled modules, for the template.
"""

import compileall
import contextlib
import os
import shutil
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path


def lacks_bytecode(name: str) -> bool:
    """Returns whether a library has no bytecode, as uv installs it, and could get some."""
    spec = find_spec(name.partition(".")[0])
    if not spec or not spec.origin or not spec.cached:
        return False
    return not os.path.exists(spec.cached) and os.access(os.path.dirname(spec.origin), os.W_OK)


def copy_compiled_modules(package: str, copies: str) -> None:
    """Copies them below a directory. A process can load a file only once, so the template leaves the originals to its programs."""
    spec = find_spec(package)
    if not spec or not spec.origin:
        return
    for path in Path(spec.origin).parent.rglob("*.so"):
        os.makedirs(f"{copies}{path.parent}", exist_ok=True)
        shutil.copy2(path, f"{copies}{path}")


LIBRARIES = ["numpy", "pandas", "scipy.optimize", "scipy.stats", "sympy", "networkx", "matplotlib.pyplot", "pytest"]
OWN = os.path.dirname(os.path.abspath(__file__))

compileall.compile_dir(f"{OWN}/python", quiet=1)
with contextlib.suppress(OSError):
    copy_compiled_modules("numpy", f"{OWN}/cache/copies")
for module in [*filter(lacks_bytecode, LIBRARIES), "matplotlib.font_manager"]:
    with contextlib.suppress(Exception):
        import_module(module)
