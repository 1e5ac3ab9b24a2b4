"""Pickles the values of Python cells, with the functions and classes that the cells have defined.

What can be imported is saved by its name, and everything else by value. Loading a class runs neither its statement nor a hook
such as `__init_subclass__`, and loading an object of such a class does not run its `__new__` or `__init__`. Where a value
cannot come back exactly, the pickler notes its variable.

Saved states call the functions `make_*` and `fill_*`, so these keep their names and parameters.
"""

import abc
import contextlib
import copyreg
import functools
import gc
import importlib
import io
import marshal
import os
import pickle
import sys
import types
import typing
import weakref
from collections.abc import Callable, Collection
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any

import __modules__ as modules

broken: dict[int, object] = {}
"""Objects that could not be restored, by their ids."""
run_again: list[str] = []
"""Names of the classes whose statements have run again."""
is_code_readable = True
"""False while a state is loaded whose functions another version of Python has compiled."""


class Call:
    """Stands for the result of a call that is made when the pickle is loaded."""

    def __init__(self, function: Callable[..., object], *arguments: object) -> None:
        self.parts = function, arguments

    def __reduce__(self) -> Any:
        return self.parts


class Name(str):
    """Name of a variable. It shows the pickler whose value follows."""

    __slots__ = ()


def make_code(code: bytes) -> CodeType:
    if not is_code_readable:
        raise pickle.UnpicklingError
    return typing.cast(CodeType, marshal.loads(code))


def make_function(code: bytes, name: str, cells: int) -> FunctionType:
    """Makes a function of the cells, without what may refer to the function itself."""
    return make_closure(code, name, vars(sys.modules["__main__"]), tuple(CellType() for _ in range(cells)))


def make_closure(code: bytes, name: str, namespace: dict[str, Any], cells: "tuple[CellType, ...] | None") -> FunctionType:
    return FunctionType(make_code(code), namespace, name, None, cells)


def fill_function(function: FunctionType, state: dict[str, Any]) -> None:
    for cell, content in zip(function.__closure__ or (), state.pop("cells")):
        cell.cell_contents = content
    function.__globals__.update(state.pop("globals", {}))
    for name, value in state.items():
        setattr(function, name, value)


def fill_cell(cell: CellType, content: tuple[object]) -> None:
    (cell.cell_contents,) = content


def make_empty_class(kind: type[type], name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> type:
    """Makes a class without attributes. Neither its metaclass nor its bases notice."""
    hooks = [(base, vars(base).get("__init_subclass__")) for base in bases if is_mutable(base)]
    for base, _ in hooks:
        type.__setattr__(base, "__init_subclass__", classmethod(lambda _: None))
    try:
        made = type.__new__(kind, name, bases, namespace)
    finally:
        for base, hook in hooks:
            type.__setattr__(base, "__init_subclass__", hook) if hook else type.__delattr__(base, "__init_subclass__")
    if isinstance(made, abc.ABCMeta):
        vars(abc)["_abc_init"](made)
    return made


def fill_nothing(*_: object) -> None:
    """Takes a state that consists of calls, which have been made by then."""


def fill_instance(value: Any, state: tuple[Any, Any, Any]) -> None:
    """Completes an object, without any method of its class."""
    attributes, slots, items = state
    if attributes is not None:
        object.__setattr__(value, "__dict__", attributes)
    for name, item in (slots or {}).items():
        object.__setattr__(value, name, item)
    for base, (_, fill) in CONTAINERS.items():
        if items is not None and isinstance(value, base):
            fill(value, items)


def make_cached(function: Callable[..., object], parameters: dict[str, Any]) -> object:
    return functools.lru_cache(**parameters)(function)


def make_closed_file(name: str, mode: str, buffering: int, encoding: "str | None") -> object:
    """Makes a closed file, without touching the file of this name."""
    with open(name, mode, buffering, encoding, opener=lambda *_: os.open(os.devnull, os.O_RDWR)) as file:
        return file


def make_class(name: str, source: str, needs: dict[str, Any]) -> object:
    """Makes a class of a state in the first format, which has only its statement."""
    namespace = vars(sys.modules["__main__"])
    for need, value in needs.items():
        namespace.setdefault(need, value)
    run_again.append(name)
    exec(source, namespace)  # noqa: S102 (it is code of the session)
    return namespace[name]


def fill_class(made: type, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        setattr(made, name, value)


CONTAINERS: dict[type, tuple[Callable[[Any], object], Callable[[Any, Any], object]]] = {
    list: (list.copy, list.extend),
    dict: (lambda value: list(dict.items(value)), dict.update),
    set: (lambda value: list(set.__iter__(value)), set.update),
    BaseException: (lambda error: error.args, vars(BaseException)["args"].__set__),
}
"""Functions that get and set the items of an object whose class derives from a built-in one."""
IMMUTABLE = (int, float, complex, str, bytes, tuple)
HOOKS = ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__")
MIXINS = {"abc", "collections.abc", "contextlib", "enum", "numbers", "typing"}
"""Modules whose classes keep everything in ordinary attributes."""
FILES = (io.TextIOWrapper, io.BufferedReader, io.BufferedWriter, io.BufferedRandom, io.FileIO)
TYPES = {id(kind): name for name, kind in vars(types).items() if isinstance(kind, type)}
EMPTY: Any = {}
VIEWS = {type(getattr(EMPTY, name)()): vars(dict)[name] for name in ("keys", "values", "items")}
COPIED = {type(iterator) for view in VIEWS.values() for iterator in (iter(view(EMPTY)), reversed(view(EMPTY)))} | {type(iter(set(EMPTY)))}
"""Iterators that come back as those of a list with their remaining items."""


def is_mutable(kind: type) -> bool:
    """Returns whether attributes of a class can be set. It then has the flag of heap types, and not that of immutable ones."""
    return kind.__flags__ & (3 << 8) == 1 << 9


def is_importable(value: Any) -> bool:
    """Returns whether a module has a value under the value's own name."""
    module = getattr(value, "__module__", None)
    found = None if module == "__main__" else sys.modules.get(module or "")
    for name in getattr(value, "__qualname__", getattr(value, "__name__", "")).split("."):
        found = getattr(found, name, None)
    return found is value


def is_by_value(kind: type) -> bool:
    """Returns whether a class is written in Python, and cannot be imported."""
    if not is_mutable(kind) or is_importable(kind):
        return False
    is_made = kind.__module__ in {"__main__", "abc", "types"} or "<locals>" in kind.__qualname__
    return is_made or any(type(item) is FunctionType for item in vars(kind).values())


def registered(base: object) -> list[type]:
    """Returns the classes that have been registered with an abstract one."""
    references = vars(abc)["_get_dump"](base)[0] if isinstance(base, abc.ABCMeta) else ()
    return [kind for reference in references if (kind := reference())]


def slots_of(value: object) -> "dict[str, Any] | None":
    """Returns the slots of an object that are set, without any method of its class."""
    slots = {}
    for name in vars(copyreg)["_slotnames"](type(value)):
        with contextlib.suppress(AttributeError):
            slots[name] = object.__getattribute__(value, name)
    return slots or None


def of_cell(cell: CellType) -> Any:
    try:
        return CellType, (), (cell.cell_contents,), None, None, fill_cell
    except ValueError:
        return CellType, ()


def of_file(file: Any) -> Any:
    """Saves a file that was opened by its path and closed, as `with open(...) as file` leaves it."""
    for name in "stdin", "stdout", "stderr":
        if file is getattr(sys, f"__{name}__"):
            return getattr, (sys, f"__{name}__")
    binary = getattr(file, "buffer", file)
    raw = getattr(binary, "raw", binary)
    if not file.closed or type(raw) is not io.FileIO or isinstance(raw.name, int):
        return NotImplemented
    return make_closed_file, (file.name, file.mode, 0 if type(file) is io.FileIO else -1, getattr(file, "encoding", None))


TYPE_VARIABLES = {"TypeVar": ("bound", "covariant", "contravariant"), "ParamSpec": ("bound",), "TypeVarTuple": ()}
"""Classes of `typing` with the attributes that make an object. Python 3.9 has only the first."""


def of_type_variable(value: Any) -> Any:
    if is_importable(value):
        return NotImplemented
    names = TYPE_VARIABLES[type(value).__name__]
    kind: Any = type(value)
    make = functools.partial(kind, **{name: getattr(value, f"__{name}__") for name in names})
    return make, (value.__name__, *getattr(value, "__constraints__", ()))


REDUCERS: dict[type, Callable[[Any], Any]] = {
    CellType: of_cell,
    classmethod: lambda method: (classmethod, (method.__func__,)),
    staticmethod: lambda method: (staticmethod, (method.__func__,)),
    property: lambda value: (property, (value.fget, value.fset, value.fdel, value.__doc__)),
    functools.cached_property: lambda value: (type(value), (value.func,), {"attrname": value.attrname}),
    types.MappingProxyType: lambda proxy: (types.MappingProxyType, tuple(gc.get_referents(proxy))),
    types.MethodType: lambda method: (types.MethodType, (method.__func__, method.__self__)),
    typing.NewType: lambda value: NotImplemented if is_importable(value) else (type(value), (value.__name__, value.__supertype__)),
    weakref.WeakKeyDictionary: lambda value: (type(value), (dict(value),)),
    weakref.WeakValueDictionary: lambda value: (type(value), (dict(value),)),
    weakref.WeakSet: lambda value: (type(value), (list(value),)),
    **dict.fromkeys([getattr(typing, name) for name in TYPE_VARIABLES if hasattr(typing, name)], of_type_variable),
    **dict.fromkeys(VIEWS, lambda view: (VIEWS[type(view)], tuple(gc.get_referents(view)))),
    **dict.fromkeys(FILES, of_file),
}


class Pickler(pickle.Pickler):
    """Pickles a dictionary of variables, whose keys are of the type `Name`."""

    def __init__(self, file: Any, on_buffer: Callable[[pickle.PickleBuffer], bool], shared: Collection[int] = ()) -> None:
        """Arrays stay views of those whose ids are in `shared`."""
        super().__init__(file, protocol=5, buffer_callback=on_buffer)
        self.file, self.shared = file, shared
        self.name = ""
        """Variable whose value is being pickled."""
        self.starts: dict[str, int] = {}
        """Number of bytes before each variable, without the last frame."""
        self.changed: set[str] = set()
        self.imports: set[str] = set()
        self.sources: set[str] = set()
        """Files of the functions that are saved by value."""
        self.arrays: dict[int, list[tuple[str, Any]]] = {}
        """Arrays with their variables, by the id of the array that has their memory."""
        self.reducers: dict[int, Callable[[Any], Any]] = {}
        self.namespaces: dict[int, dict[str, Any]] = {}

    def reducer_override(self, value: Any) -> Any:
        """Returns how to make a value again. Numbers, strings and built-in containers do not come here."""
        if id(value) in broken:
            raise pickle.PicklingError
        kind = type(value)
        if id(kind) not in self.reducers:
            self.reducers[id(kind)] = self.reducer_of(kind)
        return self.reducers[id(kind)](value)

    def reducer_of(self, kind: type) -> Callable[[Any], Any]:
        """Returns the function that reduces the objects of a class."""
        numpy = sys.modules.get("numpy")
        reducers: list[tuple[Any, Callable[[Any], Any]]] = [
            (Name, self.of_name),
            (type, self.of_class),
            (FunctionType, self.of_function),
            (CodeType, lambda code: (make_code, (self.marshalled(code),))),
            (ModuleType, self.of_module),
            (vars(functools)["_lru_cache_wrapper"], self.of_cached),
            (getattr(numpy, "ndarray", ()), self.of_array),
        ]
        for base, reducer in reducers:
            if issubclass(kind, base):
                return reducer
        if issubclass(kind, BaseException):
            reduce = self.reducer_of_instances(kind) if is_by_value(kind) else lambda _: NotImplemented
            return lambda error: self.of_error(error, reduce)
        if is_by_value(kind):
            return self.reducer_of_instances(kind)
        if kind is getattr(numpy, "void", None):
            # It can be a view of a row.
            return self.inexact
        if kind in COPIED:
            return self.inexact
        if kind in REDUCERS:
            return REDUCERS[kind]
        # An object that a library has made for itself, such as a sentinel or the generator of `random`, stays that object.
        module = sys.modules.get(kind.__module__)
        is_library = isinstance(module, ModuleType) and kind.__module__ != "builtins" and not modules.is_in_session(module)
        own = {id(item): name for name, item in list(vars(module).items()) if type(item) is kind} if is_library else {}
        return lambda value: (
            (getattr, (Call(importlib.import_module, kind.__module__), own[id(value)])) if id(value) in own else NotImplemented
        )

    def inexact(self, _: object) -> Any:
        self.changed.add(self.name)
        return NotImplemented

    def of_error(self, error: BaseException, reduce: Callable[[Any], Any]) -> Any:
        if error.__traceback__ or error.__cause__ or error.__context__:
            self.inexact(error)
        return reduce(error)

    def of_name(self, name: Name) -> Any:
        self.name = str.__str__(name)
        self.starts[self.name] = self.file.size
        return sys.intern, (self.name,)

    def of_module(self, module: ModuleType) -> Any:
        if sys.modules.get(module.__name__) is not module:
            raise pickle.PicklingError
        self.imports.add(module.__name__)
        return importlib.import_module, (module.__name__,)

    def marshalled(self, code: CodeType) -> bytes:
        self.sources.add(code.co_filename)
        # Later versions of the format depend on the numbers of references, so equal code would give different bytes.
        return marshal.dumps(code, 2)

    def of_function(self, function: FunctionType) -> Any:
        if is_importable(function):
            return NotImplemented
        attributes = ["__defaults__", "__kwdefaults__", "__qualname__", "__module__", "__doc__", "__annotations__", "__dict__"]
        attributes += ["__type_params__"] if getattr(function, "__type_params__", ()) else []
        state: dict[str, Any] = {"cells": [], **{name: getattr(function, name) for name in attributes}}
        code, namespace = self.marshalled(function.__code__), function.__globals__
        module = sys.modules.get(namespace.get("__name__", ""))
        if namespace is vars(sys.modules["__main__"]) and not function.__closure__:
            return make_function, (code, function.__name__, 0), state, None, None, fill_function
        own: object
        if namespace is getattr(module, "__dict__", None):
            own = Call(vars, Call(importlib.import_module, namespace["__name__"]))
        else:
            # It comes from `exec`, like the methods of a named tuple, or from `%run`. Its namespace gets what functions use.
            own = self.namespaces.setdefault(id(namespace), {})
            codes = [function.__code__]
            for part in codes:
                codes += [inner for inner in part.co_consts if isinstance(inner, CodeType)]
            state["globals"] = {name: namespace[name] for part in codes for name in part.co_names if name in namespace}
        return make_closure, (code, function.__name__, own, function.__closure__), state, None, None, fill_function

    def of_cached(self, function: Any) -> Any:
        if is_importable(function):
            return NotImplemented
        if function.cache_info().currsize:
            self.inexact(function)
        return make_cached, (function.__wrapped__, function.cache_parameters())

    @functools.cached_property
    def registries(self) -> list[tuple[type, list[type]]]:
        """Abstract classes of the library, with the classes that are registered with them."""
        bases = [item for name in ("collections.abc", "numbers", "os") for item in vars(sys.modules.get(name, abc)).values()]
        return [(base, registered(base)) for base in bases]

    def of_class(self, kind: type) -> Any:
        if id(kind) in TYPES and not is_importable(kind):
            return getattr, (Call(importlib.import_module, "types"), TYPES[id(kind)])
        if not is_by_value(kind):
            return NotImplemented
        own = dict(vars(kind))
        empty: dict[str, Any] = {
            "__qualname__": kind.__qualname__,
            **{name: own.pop(name) for name in ("__module__", "__slots__") if name in own},
        }
        made = (types.GetSetDescriptorType, types.MemberDescriptorType)
        # Newer versions of Python share these two descriptors among all classes.
        items = [
            (name, item)
            for name, item in own.items()
            if not (isinstance(item, made) and (item.__objclass__ is kind or name in ("__dict__", "__weakref__")))
        ]
        # Methods come first, because an attribute may have objects of the class in a set.
        ordered = sorted(items, key=lambda item: not isinstance(item[1], FunctionType))
        steps = [Call(type.__setattr__, kind, name, item) for name, item in ordered if name not in ("_abc_impl", "__slotnames__")]
        # The order of the attributes is that of their first assignment.
        empty |= dict.fromkeys(name for name, _ in items if not name.startswith("_"))
        steps += [Call(abc.ABCMeta.register, kind, other) for other in registered(kind)]
        steps += [Call(abc.ABCMeta.register, base, kind) for base, others in self.registries if kind in others]
        return make_empty_class, (type(kind), kind.__name__, kind.__bases__, empty), steps, None, None, fill_nothing

    def reducer_of_instances(self, kind: Any) -> Callable[[Any], Any]:
        """Returns the function that reduces the objects of a class that is saved by value."""
        base = next(base for base in kind.__mro__ if not is_by_value(base) and base.__module__ not in MIXINS)
        is_error = base.__module__ == "builtins" and issubclass(base, BaseException) and base.__basicsize__ == BaseException.__basicsize__
        others = [other for other in kind.__mro__ if other not in base.__mro__]
        hooks = [vars(other)[name] for other in others for name in HOOKS if name in vars(other)]
        if (
            not (is_error or base in (object, frozenset, *IMMUTABLE, *CONTAINERS))
            or any(not is_by_value(other) and other.__module__ not in MIXINS for other in others)
            or any(getattr(hook, "__module__", None) not in ("dataclasses", "enum") for hook in hooks)
        ):
            # The class or a library decides what is saved.
            return self.inexact
        special = ("__new__", "__getattr__", "__getattribute__", *HOOKS)
        if base is object and not any(vars(other).get(name) for other in others for name in (*special, "__slots__")):
            return lambda _: NotImplemented
        container = CONTAINERS.get(BaseException if is_error else base)

        def reduce(value: Any) -> Any:
            arguments = base.__getnewargs__(value) if base in IMMUTABLE else (list(base.__iter__(value)),) if base is frozenset else ()
            attributes = object.__getattribute__(value, "__dict__") if kind.__dictoffset__ else None
            parts = attributes, slots_of(value), container[0](value) if container else None
            return base.__new__, (kind, *arguments), parts, None, None, fill_instance

        return reduce

    def of_array(self, array: Any) -> Any:
        numpy, root = sys.modules["numpy"], array
        while isinstance(root.base, numpy.ndarray):
            root = root.base
        self.arrays.setdefault(id(root), []).append((self.name, array))
        if isinstance(root, numpy.memmap) or is_by_value(type(array)):
            return self.inexact(array)
        if root is array or id(root) not in self.shared:
            return NotImplemented
        if not (type(array) is type(root) is numpy.ndarray and root.flags.forc and not root.dtype.hasobject):
            return self.inexact(array)
        offset = array.__array_interface__["data"][0] - root.__array_interface__["data"][0]
        view = (array.shape, array.dtype, root, offset, array.strides)
        return numpy.ndarray, view, bool(array.flags.writeable and root.flags.writeable), None, None, numpy.ndarray.setflags
