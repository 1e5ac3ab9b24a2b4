"""Saves the variables of Python code, with the functions and classes that it has defined."""

import importlib
import io
import marshal
import os
import pickle
import sys
from contextlib import suppress
from types import CellType, CodeType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from __saved__ import Folder


class Context:
    """Variables that cells share."""

    def __init__(self) -> None:
        self.main = ModuleType("__main__")
        self.classes: dict[str, str] = {}
        """Source of the classes that cells have defined."""
        self.imports: set[str] = set()
        """Submodules that cells have imported. Their variable is that of the package."""

    def enter(self) -> None:
        """Makes the variables those of the program."""
        global current
        current = self
        sys.modules["__main__"] = self.main


current = Context()

HIDDEN = {"display", "_", "__shell__", "__builtins__", "__name__", "__doc__", "__package__", "__loader__", "__spec__"}
LARGE = 256 << 10
"""Size in bytes from which a buffer is saved apart."""
MOST = 50
"""Maximum number of such buffers."""
broken: dict[int, object] = {}
"""Objects that could not be restored, by their ids."""


def make_function(code: bytes, name: str, cells: int) -> FunctionType:
    """Makes a function of the session, without what may refer to the function itself."""
    body: CodeType = marshal.loads(code)
    return FunctionType(body, current.main.__dict__, name, None, tuple(CellType() for _ in range(cells)))


def fill_function(function: FunctionType, state: dict[str, Any]) -> None:
    """Completes a function."""
    for cell, content in zip(function.__closure__ or (), state.pop("cells"), strict=True):
        cell.cell_contents = content
    for name, value in state.items():
        setattr(function, name, value)


def make_class(name: str, source: str, needs: dict[str, Any]) -> object:
    """Makes a class of the session from its source, which needs some variables."""
    for need, value in needs.items():
        current.main.__dict__.setdefault(need, value)
    current.classes[name] = source
    exec(source, current.main.__dict__)  # noqa: S102 (it is code of the session)
    return current.main.__dict__[name]


def may_be_assigned(owner: Any, name: str, value: object) -> bool:
    """Returns whether an attribute of a class may have been set after its definition."""
    if isinstance(value, FunctionType):
        return value.__code__.co_filename == "<session>" and not value.__qualname__.startswith(f"{owner.__qualname__}.")
    return not name.startswith("__") and not hasattr(value, "__get__")


def fill_class(made: type, attributes: dict[str, Any]) -> None:
    """Sets the attributes of a class, which may have changed since its definition."""
    for name, value in attributes.items():
        setattr(made, name, value)


FILES = (io.TextIOWrapper, io.BufferedReader, io.BufferedWriter, io.BufferedRandom, io.FileIO)


def is_closed_file(value: Any) -> bool:
    """Returns whether a value is a file that was opened by its path and closed, as `with open(...) as file` leaves it."""
    if type(value) not in FILES or not value.closed:
        return False
    binary = getattr(value, "buffer", value)
    raw = getattr(binary, "raw", binary)
    return type(raw) is io.FileIO and not isinstance(raw.name, int)


def make_closed_file(name: str, mode: str, buffering: int, encoding: str | None) -> object:
    """Makes a closed file, without touching the file of this name."""
    with open(name, mode, buffering, encoding, opener=lambda *_: os.open(os.devnull, os.O_RDWR)) as file:
        return file


class Pickler(pickle.Pickler):
    """Saves functions and classes of the session by their content."""

    def reducer_override(self, value: Any) -> Any:
        """Returns how to make a value again."""
        if id(value) in broken:
            raise pickle.PicklingError
        name = getattr(value, "__name__", None)
        if isinstance(value, ModuleType):
            return importlib.import_module, (name,)
        if is_closed_file(value):
            return make_closed_file, (value.name, value.mode, 0 if type(value) is io.FileIO else -1, getattr(value, "encoding", None))
        if isinstance(value, FunctionType) and value.__globals__ is current.main.__dict__:
            cells = [cell.cell_contents for cell in value.__closure__ or ()]
            attributes = ["__defaults__", "__kwdefaults__", "__qualname__", "__module__", "__doc__", "__annotations__"]
            state = {name: getattr(value, name) for name in attributes}
            state.update(value.__dict__, cells=cells)
            made = (marshal.dumps(value.__code__), name, len(cells))
            return make_function, made, state, None, None, fill_function
        if isinstance(value, type) and name in current.classes and current.main.__dict__.get(name) is value:
            source = current.classes[str(name)]
            module = compile(source, "<class>", "exec")
            bodies = [module, *(part for part in module.co_consts if isinstance(part, CodeType))]
            used = {used for body in bodies for used in body.co_names} - {name}
            needs = {need: current.main.__dict__[need] for need in sorted(used) if need in current.main.__dict__}
            own = vars(value).items() if type(value) is type else ()
            data = {key: item for key, item in own if may_be_assigned(value, key, item)}
            return make_class, (name, source, needs), data, None, None, fill_class
        return NotImplemented


def pickled(values: dict[str, Any]) -> tuple[bytes, list[memoryview]] | None:
    """Returns values as they are saved, with their large buffers apart, or None if that is not possible."""
    buffers: list[memoryview] = []

    def is_inside(buffer: pickle.PickleBuffer) -> bool:
        raw = buffer.raw()
        if raw.nbytes < LARGE or len(buffers) == MOST:
            return True
        buffers.append(raw)
        return False

    file = io.BytesIO()
    try:
        Pickler(file, protocol=5, buffer_callback=is_inside).dump(values)
    except Exception:  # noqa: BLE001 (objects may fail in any way)
        return None
    return file.getvalue(), buffers


def save(folder: "Folder", name: str) -> list[str]:
    """Saves the variables of the current context under a name. Returns the names of those that cannot be saved."""
    values = {name: value for name, value in current.main.__dict__.items() if name not in HIDDEN}
    lost: list[str] = []
    whole = pickled(values)
    if whole is None:
        lost = sorted(name for name, value in values.items() if pickled({name: value}) is None)
        whole = pickled({name: value for name, value in values.items() if name not in lost})
    if whole is None:
        lost, whole = sorted(values), (pickle.dumps({}), [])
    saved, buffers = whole
    folders = [str(folder) for folder in sys.path]
    folder.variables[name] = pickle.dumps((sorted(values.keys() - lost), sorted(current.imports), folders, saved))
    folder.buffers[name] = [*buffers]
    return lost


class Missing:
    """Stands for an object that cannot be restored, and ignores the items that are added to it."""

    def __init__(self) -> None:
        broken[id(self)] = self

    def add(self, *_: object) -> None:
        """Ignores an item."""

    append = extend = __setitem__ = add


def salvaged(saved: bytes, buffers: list[bytearray]) -> dict[str, Any]:
    """Returns the variables that can be restored although others cannot, for example because their module was removed."""
    # Only the implementation in Python can continue after an error.
    loader: Any = pickle._Unpickler(io.BytesIO(saved), buffers=buffers)

    def tolerant(step: Any, operands: int) -> Any:
        def load(loader: Any) -> None:
            first = len(loader.stack) - operands
            subject = loader.stack[first]
            try:
                step(loader)
            except Exception:  # noqa: BLE001 (objects may fail in any way)
                loader.stack[first:] = [Missing()]
                if step is pickle._Unpickler.dispatch[pickle.BUILD[0]]:
                    broken[id(subject)] = subject

        return load

    steps = {pickle.STACK_GLOBAL: 2, pickle.REDUCE: 2, pickle.NEWOBJ: 2, pickle.NEWOBJ_EX: 3, pickle.BUILD: 2}
    loader.dispatch = loader.dispatch | {code[0]: tolerant(loader.dispatch[code[0]], operands) for code, operands in steps.items()}
    with suppress(Exception):
        return {name: value for name, value in loader.load().items() if pickled({name: value})}
    return {}


def restored(folder: "Folder", name: str) -> tuple[Context, list[str]]:
    """Returns a context with the variables that were saved under its name, and the names of those that cannot be made again."""
    context = Context()
    context.enter()
    names, imports, folders, saved = pickle.loads(folder.variables[name])
    for place, added in enumerate(folders):
        if added not in sys.path:
            sys.path.insert(place, added)
    for module in imports:
        with suppress(Exception):
            importlib.import_module(module)
            context.imports.add(module)
    try:
        values = pickle.loads(saved, buffers=folder.read_buffers(name))
    except Exception:  # noqa: BLE001 (objects may fail in any way)
        values = salvaged(saved, folder.read_buffers(name))
    context.main.__dict__.update(values)
    lost = [name for name in names if name not in values]
    for variable in lost:
        context.main.__dict__.pop(variable, None)
    return context, lost
