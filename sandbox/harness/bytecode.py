"""Prints the bytecode of a harness, for start.py."""

import marshal
import sys

with open(sys.argv[1], "rb") as source:
    code = compile(source.read(), sys.argv[1], "exec")
sys.stdout.buffer.write(sys.modules["_frozen_importlib_external"].MAGIC_NUMBER + marshal.dumps(code))
