"""Handles: local stand-ins for the objects and classes of the other process.

Each class of the other process gets a class here, with the same bases and special methods. So `isinstance`, `callable`, `except`
and `super` work as usual. If this process has a class of the same name, its *twin*, a handle also counts as an instance of that.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def dunders(names: str, prefixes: tuple[str, ...] = ("",)) -> set[str]:
    return {f"__{prefix}{name}__" for name in names.split() for prefix in prefixes}


EQUALITY = dunders("eq ne")
ORDER = dunders("lt le gt ge")
ARITHMETIC = dunders("add sub mul matmul truediv floordiv mod divmod pow lshift rshift and or xor", ("", "r", "i"))
SPECIAL = (
    EQUALITY
    | ORDER
    | ARITHMETIC
    | dunders("repr str format bytes hash bool int float complex index round trunc floor ceil abs neg pos invert fspath")
    | dunders("len iter next reversed contains getitem setitem delitem missing call get set enter exit await aiter anext aenter aexit")
)
"""Methods that Python looks up in the class, so that the local one must have them."""
COPYING = dunders("copy deepcopy reduce reduce_ex")
OF_ERRORS = dunders("traceback cause context suppress_context notes") | {"add_note", "with_traceback"}
OF_CLASSES = COPYING | dunders("name qualname module mro bases dict class instancecheck subclasscheck") | {"mro"}
"""Attributes that a class has locally."""
WITHHELD = dunders("array_interface array_struct array_ufunc array_function array_priority") | {"_as_parameter_"}
"""Attributes with which an object would give a library an address, or take over its comparisons."""
IS_PYTHON_CLASS = 1 << 9
IS_IMMUTABLE_CLASS = 1 << 8

side: Any = None
"""The `Side` of this process."""


class Barrier:
    """Stands before the twins among the bases of a handle. Their operators could pass an expected value to one of its methods."""

    __slots__ = ()

    def __init_subclass__(cls) -> None:
        """Keeps a twin from registering the class."""


for _name in *EQUALITY, *ORDER, "__hash__":
    setattr(Barrier, _name, getattr(object, _name))


def detail(kind: type, name: str) -> Any:
    """Returns something that `make_class` has noted about a class."""
    return type.__getattribute__(kind, "__dict__")["__handle__"][name]


class ClassHandle(type):
    """Type of the classes that stand for those of the other process."""

    def __new__(cls, name: str, bases: tuple[type, ...], members: dict[str, Any], **options: Any) -> Any:
        """Creates a subclass where its base is. Its methods stay here."""
        cell = members.pop("__classcell__", None)
        members.pop("__classdictcell__", None)
        made = side.ask("subclass", name, bases, tuple(members.items()), tuple(options.items()))
        if cell is not None:
            cell.cell_contents = made
        return made

    def __init__(cls, *_: Any, **__: Any) -> None:
        """Leaves the class as `make_class` has made it."""

    def mro(cls) -> list[type]:
        return [cls, *detail(cls, "ancestors"), Barrier, *detail(cls, "twins"), object]

    def __call__(cls, /, *arguments: Any, **named: Any) -> Any:
        return side.construct(cls, arguments, named)

    def __getattribute__(cls, name: str) -> Any:
        return type.__getattribute__(cls, name) if name in OF_CLASSES else side.attribute(cls, name)

    def __setattr__(cls, name: str, value: Any) -> None:
        side.ask("setattr", cls, name, value)

    def __delattr__(cls, name: str) -> None:
        side.ask("delattr", cls, name)

    def __dir__(cls) -> Any:
        return side.ask("dir", cls)

    def __getitem__(cls, key: Any) -> Any:
        return side.ask("subscript", cls, key)

    def __eq__(cls, other: object) -> bool:
        return cls is other or (other is not None and other is detail(cls, "twin"))

    __hash__ = type.__hash__

    def __instancecheck__(cls, value: Any) -> bool:
        return type.__instancecheck__(cls, value) or isinstance(value, detail(cls, "twin") or ())

    def __repr__(cls) -> str:
        return type.__repr__(cls)


class EnumerationHandle(ClassHandle):
    """Type of the classes that have members."""

    def __iter__(cls) -> Any:
        return iter(side.ask("members", cls))

    def __reversed__(cls) -> Any:
        return reversed(side.ask("members", cls))

    def __len__(cls) -> int:
        return len(side.ask("members", cls))

    def __bool__(cls) -> bool:
        return True


def is_handle(value: object) -> bool:
    return type(type(value)) in (ClassHandle, EnumerationHandle) or type(value) in (ClassHandle, EnumerationHandle)


def defines(kind: type, name: str) -> bool:
    """Returns whether the class of a handle has a special method, other than that of a built-in base."""
    return any(is_handle(base) and name in vars(base) for base in kind.__mro__)


class Member:
    """A member of a class of the other process, for `super`."""

    def __init__(self, owner: list[type], name: str) -> None:
        self.owner = owner
        self.name = name

    def __get__(self, value: object, kind: type) -> Any:
        return side.ask("member", self.owner[0], self.name, value, kind)


def special(owner: list[type], name: str) -> Callable[..., Any]:
    def method(handle: object, /, *arguments: Any, **named: Any) -> Any:
        __tracebackhide__ = True
        return side.apply(owner[0], name, handle, arguments, named)

    return method


def get_attribute(handle: Any, name: str) -> Any:
    __tracebackhide__ = True
    kind = type(handle)
    if name == "__class__":
        return detail(kind, "twin") or kind
    if name in SPECIAL or name in COPYING or name in WITHHELD or (name in OF_ERRORS and issubclass(kind, BaseException)):
        return object.__getattribute__(handle, name)
    return side.attribute(handle, name)


def set_attribute(handle: Any, name: str, value: object) -> None:
    __tracebackhide__ = True
    if name in OF_ERRORS and issubclass(type(handle), BaseException):
        BaseException.__setattr__(handle, name, value)
    else:
        side.ask("setattr", handle, name, value)


def refuse_pickling(handle: object, *_: object) -> None:
    raise TypeError(f"an object of the type {type(handle).__name__} belongs to another process, and cannot be pickled")


COMMON: dict[str, Any] = {
    "__getattribute__": get_attribute,
    "__setattr__": set_attribute,
    "__delattr__": lambda handle, name: side.ask("delattr", handle, name),
    "__dir__": lambda handle: side.ask("dir", handle),
    "__copy__": lambda handle: side.ask("copy", handle),
    "__deepcopy__": lambda handle, _: side.ask("deepcopy", handle),
    "__reduce_ex__": refuse_pickling,
    "__del__": lambda _: None,
}


def describe(kind: type) -> list[Any]:
    """Returns the arguments of `make_class` that need no handles."""
    members = {name: member for name, member in vars(kind).items() if type(name) is str}
    names = [name for name in members if name in SPECIAL or name == "__init__" or not name.startswith("__")]
    disabled = [name for name in names if name in SPECIAL and members[name] is None]
    has_members = hasattr(type(kind), "__iter__")
    line = members.get("__firstlineno__")
    return [str(kind.__module__), kind.__qualname__, kind.__name__, line, [] if kind is object else names, disabled, has_members]


def covers(twins: list[type], ancestors: list[type]) -> dict[str, Any]:
    """Returns members that hide the special methods which only twins have. These would run here, on attributes that the other side chooses."""
    names = {name for twin in twins for name in vars(twin)}.difference(*map(vars, [*ancestors, Barrier]))
    hiding = {name: getattr(object, name) if name in vars(object) else None for name in names & SPECIAL}
    return hiding | dict.fromkeys(names & {"__getattr__"}, get_attribute)


def make_class(description: list[Any], bases: list[type], ancestors: list[type]) -> type:
    module, qualified, name, line, names, disabled, has_members = description
    owner: list[type] = []
    members: dict[str, Any] = {"__module__": str(module), "__qualname__": qualified, **COMMON}
    if type(line) is int:
        members["__firstlineno__"] = line
    for member in names:
        if member in SPECIAL:
            members[member] = None if member in disabled else special(owner, member)
        elif (member == "__init__" or not member.startswith("__")) and member not in WITHHELD | OF_ERRORS | OF_CLASSES:
            members[member] = Member(owner, member)

    twin = side.find_twin(module, qualified)
    candidates = [twin, *(detail(ancestor, "twin") for ancestor in ancestors if is_handle(ancestor))]
    twins = [own for own in candidates if own and own.__flags__ & (IS_PYTHON_CLASS | IS_IMMUTABLE_CLASS) == IS_PYTHON_CLASS]
    # Python accepts no ancestor with another layout in memory.
    twins = [own for own in twins if not any(vars(base).get("__slots__") for base in own.__mro__)]
    meta = EnumerationHandle if has_members or any(type(base) is EnumerationHandle for base in bases) else ClassHandle

    def create(twins: list[type]) -> type:
        details = {"ancestors": ancestors, "twins": twins, "twin": twin}
        return type.__new__(meta, name, tuple(bases), {**covers(twins, ancestors), **members, "__handle__": details})

    try:
        owner.append(create(twins))
    except TypeError:
        owner.append(create([]))
    return owner[0]
