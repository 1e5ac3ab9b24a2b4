"""Fits the hidden modules of quorun_template.py to the host's Python."""

import os
import sys

import quorun_template as shared

from . import libc


class Preloaded(shared.Preloaded):
    copies = os.path.normpath(f"{__file__}/../../../cache/copies")
    """The directory that fill_python.py fills."""

    def __init__(self, known: set[str]) -> None:
        super().__init__()
        self.known = known
        self.hide()
        self.get_lock = shared.importlib._get_module_lock
        shared.importlib._get_module_lock = self.adopt_and_get_lock

    def adopt_and_get_lock(self, name: str) -> object:
        """Lets an import find a hidden module.

        importlib locks a name, and then looks into sys.modules again. A hook at the lock is in no
        traceback of an import.
        """
        if name in self.hidden:
            self.adopt(name)
        return self.get_lock(name)

    def has_copy(self, path: str) -> bool:
        """Returns whether a compiled module has a copy that can be loaded.

        The package may have been upgraded since it was made.
        """
        try:
            original = os.stat(path)
            copy = os.stat(self.copies + path)
            # The original finds its libraries relative to its own path. The copy then gets those
            # that are loaded.
            libc.ctypes.dlopen(path, sys.getdlopenflags())
        except OSError:
            return False
        return copy.st_size == original.st_size and int(copy.st_mtime) == int(original.st_mtime)

    def reset_known(self) -> None:
        """Renews the modules that every interpreter has. A .pth file can import any."""
        for name in self.known.intersection(shared.RESETS):
            shared.RESETS[name](sys.modules[name])
