"""Prints the bytecode of a harness and of the modules that it imports, for start.py."""

import marshal
import sys

codes = []
for path in sys.argv[1:]:
    with open(path, "rb") as source:
        codes.append(compile(source.read(), path, "exec"))
sys.stdout.buffer.write(sys.modules["_frozen_importlib_external"].MAGIC_NUMBER + marshal.dumps(codes))
