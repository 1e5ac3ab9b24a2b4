"""Takes the place of the library's turtle.py, which `quorun_turtle` runs without a display."""

import os

__path__ = [os.path.join(os.path.dirname(os.__file__), "turtle")]
__import__("quorun_turtle").load(__name__)
