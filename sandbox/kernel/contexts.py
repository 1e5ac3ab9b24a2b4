"""Saves and restores the variables of a Python context.

All variables are one pickle, so that what they share stays shared. Large variables come first and keep their order, and the
pickle is cut into parts behind them and at fixed offsets. A run that leaves them alone therefore stores none of them again.

A context is saved as two further pickles. The first has names, imports, `sys.path` and the variables, and is all that the first
format had. The second has the rest.
"""

import importlib.util
import io
import os
import pickle
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import __modules__ as modules
import __variables__ as variables
from __notebook__ import Notebook
from __saved__ import LARGE, Folder
from __variables__ import Call, Name, Pickler

HIDDEN = {"_dh", "_oh", "__builtins__", "__name__", "__doc__", "__package__", "__loader__", "__spec__"}
LAST, STATES, BORDER = "__last__", "__states__", "__shell__"
"""Names under which the pickle has the last value, the states of modules, and `CUT`."""
CUT = bytes(64 << 10)
"""Value behind the large variables. A pickler passes bytes of this size to its file as they are."""
MOST_BUFFERS = 50
"""Maximum number of large buffers, such as the memory of arrays, that are parts of their own."""


class Writer:
    """File of a pickler. It leaves parts in `folder`, or discards everything if there is none."""

    def __init__(self, folder: "Folder | None") -> None:
        self.folder = folder
        self.buffers: list[str] = []
        self.chunks: list[str] = []
        self.pieces: list[memoryview] = []
        """Bytes behind the last chunk."""
        self.size, self.room = 0, LARGE

    def write(self, data: Any) -> None:
        rest = pickle.PickleBuffer(data).raw()
        self.size += len(rest)
        while rest and self.folder:
            piece, rest = rest[: self.room], rest[self.room :]
            self.pieces.append(piece)
            self.room -= len(piece)
            if not self.room or (data is CUT and not rest):
                self.cut()

    def cut(self) -> None:
        if self.pieces and self.folder:
            self.chunks.append(self.folder.add(self.pieces))
        # The chunks grow, so that there are few parts.
        self.pieces, self.room = [], LARGE << len(self.chunks) // 4

    def is_inside(self, buffer: pickle.PickleBuffer) -> bool:
        raw = buffer.raw()
        if len(raw) < LARGE or len(self.buffers) == MOST_BUFFERS:
            return True
        if self.folder:
            self.buffers.append(self.folder.add([raw]))
        return False


class Reader(io.RawIOBase):
    """Chunks as one file."""

    def __init__(self, chunks: list[bytearray]) -> None:
        self.rest = [memoryview(chunk) for chunk in chunks if chunk]

    def readable(self) -> bool:
        return True

    def readinto(self, target: Any) -> int:
        if not self.rest:
            return 0
        piece, rest = self.rest[0][: len(target)], self.rest[0][len(target) :]
        target[: len(piece)], self.rest[:1] = piece, [rest] if rest else []
        return len(piece)


def can_pickle(value: object) -> bool:
    writer = Writer(None)
    try:
        Pickler(writer, writer.is_inside).dump(value)
    except Exception:  # noqa: BLE001 (objects may fail in any way)
        return False
    return True


def joined(buffers: int, chunks: int) -> bytes:
    """Returns a pickle that loads the variables from the parts of a context, for a kernel that knows only the first format.

    That kernel lacks the functions that make classes and closures. Its function `salvaged` loads everything else.
    """
    parts = [pickle.PickleBuffer(bytearray()) for _ in range(buffers + chunks)]
    salvage = Call(getattr, Call(importlib.import_module, variables.__name__), "salvaged")
    load = Call(next, Call(map, salvage, [Call(b"".join, parts[:chunks])], [parts[chunks:]]))
    return pickle.dumps(load, 5, buffer_callback=lambda _: False)


def public(names: set[str]) -> list[str]:
    return sorted({LAST: "_", STATES: "state of modules"}.get(name, name) for name in names)


class Context(Notebook):  # type: ignore[misc]
    """Variables that cells share, and what the last save has learned about them."""

    main: Any
    flags: int
    imports: set[str]
    sources: dict[str, list[str]]

    def __init__(self) -> None:
        super().__init__()
        self.states: dict[str, object] = {}
        self.large: list[str] = []
        self.shared: set[int] = set()
        self.lost: set[str] = set()

    def resume(self) -> None:
        """Makes the variables those of the program, and gives modules the states that they had in this context."""
        modules.set_states(self.states)
        self.enter()

    def values(self) -> dict[str, Any]:
        namespace = vars(self.main)
        values = {name: value for name, value in list(namespace.items()) if isinstance(name, str) and name not in HIDDEN}
        values |= {name: Call(vars, self.main) for name, value in values.items() if value is namespace}
        return values | ({} if self.last is None else {LAST: self.last}) | ({STATES: self.states} if self.states else {})

    def dump(self, values: dict[str, Any], folder: Folder) -> Pickler:
        """Pickles the variables that can be pickled. The others are in `lost` afterwards."""
        self.lost = {name for name in self.lost & values.keys() if not can_pickle(values[name])}
        is_first = True
        while True:
            large = {name: values[name] for name in self.large if name in values}
            ordered = {**large, BORDER: CUT, **values} if large else values
            writer = Writer(folder)
            pickler = Pickler(writer, writer.is_inside, self.shared)
            try:
                pickler.dump({Name(name): value for name, value in ordered.items() if name not in self.lost})
                if writer.chunks:
                    writer.cut()
                return pickler
            except Exception:
                # Objects may fail in any way, and the directory may be full.
                folder.drop_unused()
                rest = values.keys() - self.lost - pickler.starts.keys() if is_first else set()
                failed = {pickler.name} & values.keys() - self.lost or values.keys() - self.lost
                if not failed:
                    raise
                self.lost |= failed | {name for name in rest if not can_pickle(values[name])}
                is_first = False
            finally:
                # It takes a third as much memory as the objects in it.
                pickler.memo = {}

    def learn(self, pickler: Pickler, values: dict[str, Any]) -> bool:
        """Notes which variables are large and which arrays share memory. Returns whether there is more of either than was assumed."""
        ends = [*list(pickler.starts.values())[1:], pickler.file.size]
        large = [name for (name, start), end in zip(pickler.starts.items(), ends) if end - start >= 2 * len(CUT)]
        # pandas shares memory until a frame is changed, and forgets that it does when frames are pickled.
        own = {id(value) for value in values.values()}
        is_own = (lambda users: any(id(array) in own for _, array in users)) if "pandas" in sys.modules else bool
        shared = {root for root, users in pickler.arrays.items() if len(users) > 1 and is_own(users)}
        is_new = not (shared <= self.shared and set(large) <= set(self.large))
        self.large, self.shared = large, shared
        for root, users in pickler.arrays.items():
            names = {name for name, _ in users} - {LAST}
            pickler.changed.update(names if root not in shared and len(names) > 1 else ())
            pickler.changed.update(name for name, array in users if id(memory_of(array)) in own and array.base is not None)
        return is_new

    def save(self, folder: Folder, name: str) -> tuple[list[str], list[str]]:
        """Saves the variables. Returns the names of what a restore loses, and of what it can change."""
        self.states = modules.get_states(self.imports)
        values = self.values()
        pickler = self.dump(values, folder)
        if self.learn(pickler, values):
            folder.drop_unused()
            pickler = self.dump(values, folder)
            self.learn(pickler, values)
        writer = pickler.file
        self.imports |= pickler.imports - {"types", "__main__"}
        self.sources = {file: lines for file, lines in self.sources.items() if file in pickler.sources or self.lost}
        changed = public(pickler.changed) + [f"module {module}" for module in modules.inexact(self.imports)]
        saved = joined(len(writer.buffers), len(writer.chunks)) if writer.chunks else b"".join(writer.pieces)
        names = [name for name in values if name not in self.lost | {LAST, STATES}]
        first = (names, sorted(self.imports & sys.modules.keys()), [str(folder) for folder in sys.path], saved)
        sources = {file: lines for file, lines in self.sources.items() if file in pickler.sources}
        rest = {
            "chunks": len(writer.chunks),
            "count": self.count,
            "flags": self.flags,
            "large": self.large,
            "sources": sources,
            "changed": changed,
        }
        rest |= {"magic": importlib.util.MAGIC_NUMBER, "extra": sorted({LAST, STATES} & values.keys() - self.lost), "cwd": os.getcwd()}
        folder.variables[name] = pickle.dumps(first) + pickle.dumps(rest)
        folder.buffers[name] = writer.chunks + writer.buffers
        return public(self.lost), changed

    def restore(self, folder: Folder, name: str) -> tuple[list[str], list[str]]:
        """Restores the variables. Returns the names of what cannot be made again, and of what can be different."""
        file = io.BytesIO(folder.variables[name])
        names, imports, folders, saved = pickle.load(file)
        rest = pickle.load(file) if file.tell() < len(folder.variables[name]) else {}
        parts, count = folder.read_parts(name), rest.get("chunks", 0)
        chunks, buffers = parts[:count] or [saved], parts[count:]
        self.count, self.large, self.sources = rest.get("count", 0), rest.get("large", []), rest.get("sources", {})
        self.imports, self.flags = set(imports), rest.get("flags", self.flags)
        self.enter()
        modules.set_states({"sys": (folders, sys.getrecursionlimit(), modules.max_digits())})
        variables.is_code_readable = rest.get("magic", importlib.util.MAGIC_NUMBER) == importlib.util.MAGIC_NUMBER
        variables.run_again.clear()
        # Modules may have been imported in the working directory as well as in that of the session.
        sys.path.append(rest.get("cwd", ""))
        for module in imports:
            with suppress(Exception, SystemExit):
                importlib.import_module(module)
        try:
            values = pickle.load(io.BufferedReader(Reader(chunks)), buffers=buffers)
        except (Exception, SystemExit):  # noqa: BLE001 (objects may fail in any way)
            values = dict(salvaged(chunks, buffers))
        sys.path.pop()
        vars(self.main).update((variable, values[variable]) for variable in names if variable in values and variable not in (LAST, STATES))
        lost = {variable for variable in [*names, *rest.get("extra", [])] if variable not in values}
        for variable in lost:
            vars(self.main).pop(variable, None)
        if not rest:
            # The first format has no states of modules, and nobody has looked for changes.
            self.imports |= {value.__name__ for value in values.values() if isinstance(value, type(sys))}
            return public(lost), sorted({*variables.run_again, *(f"module {module.partition('.')[0]}" for module in self.imports)})
        self.last, self.states = values.get(LAST), values.get(STATES, {})
        self.enter()
        return public(lost), rest["changed"] + [f"module {module}" for module in modules.set_states(self.states)]


def memory_of(array: Any) -> object:
    """Returns the object outside of NumPy whose memory an array uses, such as a `bytearray`. Otherwise returns a new object."""
    while isinstance(array, sys.modules["numpy"].ndarray):
        array = array.base
    array = array.obj if isinstance(array, memoryview) else array
    return object() if array is None or isinstance(array, bytes) else array


class Missing:
    """Stands for an object that cannot be restored, and ignores the items that are added to it."""

    def __init__(self) -> None:
        variables.broken[id(self)] = self

    def add(self, *_: object) -> None:
        """Ignores an item."""

    append = extend = __setitem__ = add


def salvaged(chunks: list[bytearray], buffers: list[bytearray]) -> Iterator[tuple[str, Any]]:
    """Returns the variables that can be restored although others cannot, for example because their module was removed."""
    # Only the implementation in Python can continue after an error.
    loader: Any = pickle._Unpickler(io.BufferedReader(Reader(chunks)), buffers=buffers)

    def tolerant(step: Any, operands: int) -> Any:
        def load(loader: Any) -> None:
            first = len(loader.stack) - operands
            subject, *others = loader.stack[first:]
            try:
                step(loader)
            except (Exception, SystemExit):  # noqa: BLE001 (objects may fail in any way)
                loader.stack[first:] = [Missing()]
                if step is pickle._Unpickler.dispatch[pickle.BUILD[0]]:
                    loader.stack[first] = variables.broken[id(subject)] = subject
                elif getattr(subject, "__name__", "").startswith("fill_"):
                    variables.broken[id(others[0][0])] = others[0][0]

        return load

    steps = {pickle.STACK_GLOBAL: 2, pickle.REDUCE: 2, pickle.NEWOBJ: 2, pickle.NEWOBJ_EX: 3, pickle.BUILD: 2}
    loader.dispatch = loader.dispatch | {code[0]: tolerant(loader.dispatch[code[0]], operands) for code, operands in steps.items()}
    with suppress(Exception):
        yield from ((name, value) for name, value in loader.load().items() if can_pickle(value))
