"""Prints the bytecode of a harness, for start.py.

Usage: bytecode.py HARNESS IMPORTED_MODULE... -- PART...
"""

import marshal
import sys
from types import CodeType


def compiled(path: str) -> CodeType:
    with open(path, "rb") as source:
        return compile(source.read(), path, "exec")


end = sys.argv.index("--")
codes = [compiled(path) for path in sys.argv[1:end]]
# A run reads only the parts that it loads.
parts = {path: marshal.dumps(compiled(path)) for path in sys.argv[end + 1 :]}
sys.stdout.buffer.write(sys.modules["_frozen_importlib_external"].MAGIC_NUMBER + marshal.dumps([parts, *codes]))
