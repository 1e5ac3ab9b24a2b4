"""Fails if a file among its arguments has a syntax error. Runs none of them."""

import sys

for name in sys.argv[1:]:
    with open(name, "rb") as source:
        compile(source.read(), name, "exec")
