"""Operators between a handle and a value of the tests, which can be the expected one.

The program never gets that value. Instead, the handle gives one value of its own, and the tests apply the operator to that: its
built-in value, its conversion to a number, a text or a list, or else its first field. The exceptions are the places at which the
operator itself is tested (apart_subjects.py).
"""

from __future__ import annotations

import functools
import itertools
import operator
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from apart_handles import ARITHMETIC, EQUALITY, ORDER, EnumerationHandle, defines, dunders, is_handle
from apart_kinds import CONTAINERS, VALUES, library
from apart_needs import Source
from apart_values import COMMON_KEYS, base_of
from quorun_parts import load_part

BINARY = EQUALITY | ORDER | ARITHMETIC | {"__contains__"}
DIFFERENCES = dunders("sub", ("", "r", "i"))
MEASURING = dunders("add sub truediv floordiv mod and or xor", ("", "r", "i"))
"""Operators with which tests measure how far a result is from the expected value."""
COMPARING_METHODS: dict[str, Any] = {
    **dict.fromkeys(("startswith", "endswith"), str),
    **dict.fromkeys(("difference", "intersection", "isdisjoint", "issubset", "issuperset", "symmetric_difference"), set),
    "equals": None,
}
"""Methods to which tests pass an expected value, with the type of the results that have them."""
VIEWS: Any = type({}.keys()), type({}.items())
"""The views of a dictionary that compare as sets."""
BROADCASTING = {
    "numpy": {"allclose"},
    "numpy.testing": {"assert_allclose", "assert_almost_equal", "assert_array_almost_equal", "assert_array_equal", "assert_equal"},
}
"""Checks that an empty array can pass, because NumPy stretches the expected value to no element."""


def guard_broadcasting(words: set[str]) -> None:
    """Makes the checks among the tests' words fail for an empty array in the place of a value."""
    # The tests' own import reports a missing library.
    with suppress(ImportError):
        if {"approx", "pytest"} <= words:
            guard_approx(type(library("pytest").approx(0)))
        for module, names in BROADCASTING.items() if "numpy" in words else ():
            for name in names & words:
                setattr(library(module), name, guard_check(getattr(library(module), name)))


def as_array(value: Any) -> Any:
    """Converts a handle that poses as an array, so that it gives one value to both the guard and the check."""
    return library("numpy").asarray(value) if is_handle(value) and hasattr(value, "__array__") else value


def has_no_element(value: Any) -> bool:
    # Rows of different lengths are no array.
    with suppress(ValueError):
        return bool(library("numpy").size(value) == 0)
    return False


def guard_approx(scalar: Any) -> None:
    equals = scalar.__eq__

    def guarded(self: Any, actual: Any) -> Any:
        actual = as_array(actual)
        return not (hasattr(actual, "__array__") and has_no_element(actual)) and equals(self, actual)

    scalar.__eq__ = guarded


def guard_check(check: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(check)
    def guarded(*arguments: Any, **named: Any) -> Any:
        __tracebackhide__ = True
        sides = [as_array(side) for side in arguments[:2]]
        # Tests also compare a selection, which can be empty, with 0.
        if not (any(map(has_no_element, sides)) and any(map(library("numpy").any, sides))):
            return check(*sides, *arguments[2:], **named)
        if check.__name__.startswith("assert"):
            raise AssertionError("an empty array is not the expected value")
        return False

    return guarded


def built_in_value(handle: Any) -> Any:
    """Returns the value that a handle has as an instance of a built-in class, or the handle if it has none."""
    base = base_of(type(handle))
    key = COMMON_KEYS.get(base)
    if key in VALUES:
        return VALUES[key].make(base, *VALUES[key].parts(handle))
    if key is None:
        return handle
    copy = base()
    CONTAINERS[key].fill(copy, CONTAINERS[key].items(handle))
    return copy


def is_number(value: object) -> bool:
    return hasattr(type(value), "__abs__") and not is_handle(value)


def applied(name: str, left: Any, right: Any) -> Any:
    """Applies the operator of a special method of `left`."""
    core = name.strip("_")
    if f"__{core[1:]}__" in MEASURING | ARITHMETIC and core[0] in "ri":
        core = core[1:]
        if name.startswith("__r"):
            left, right = right, left
    return (divmod if core == "divmod" else getattr(operator, f"__{core}__"))(left, right)


class Operators:
    def __init__(self, ask: Callable[..., Any], refuse: Callable[[str], None], sources: dict[str, Source]) -> None:
        self.ask = ask
        self.refuse = refuse
        """Notes why an operator has had no say."""
        self.sources = sources
        self.examined: set[int] = set()
        self.ordered: tuple[Any, Any] | None = None
        """The handle that was last compared by order, and its value, until the next request."""

    @functools.cached_property
    def subjects(self) -> Any:
        return load_part("apart_subjects").Subjects(self.sources)

    def is_tested(self, name: str) -> bool:
        """Returns whether the running line of the tests applies this operator to an object that they have made."""
        frame: Any = sys._getframe()
        while frame and frame.f_code.co_filename not in self.sources:
            frame = frame.f_back
        group = "equality" if name in EQUALITY else "order" if name in ORDER else "arithmetic" if name in ARITHMETIC else "search"
        if name in COMPARING_METHODS:
            group = "method"
        return bool(frame) and (frame.f_code.co_filename, frame.f_lineno, group) in self.subjects.places

    def guard_method(self, handle: Any, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        """Returns a method of `COMPARING_METHODS` that gets no text, set or table of the tests."""
        kind = COMPARING_METHODS[name]

        def guarded(*arguments: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            if self.is_tested(name):
                return method(*arguments, **named)
            expected = type(arguments[0]) if len(arguments) == 1 and not is_handle(arguments[0]) else object
            if kind is None and expected.__module__.startswith("pandas"):
                raise AssertionError(self.explain(handle))
            if expected in {str: (str, tuple), set: (frozenset, set)}.get(kind, ()):
                return getattr(kind(handle), name)(*arguments)
            return method(*arguments, **named)

        return guarded

    def own_value(self, handle: Any, other: Any) -> Any:
        """Returns the one value that stands for a handle beside a value of this kind, or the handle if it has none."""
        kind = type(handle)
        value = built_in_value(handle)
        if value is not handle:
            return value

        if type(kind) is EnumerationHandle:
            return handle.value
        if is_number(other):
            for name, convert in ("__index__", operator.index), ("__float__", float), ("__int__", int), ("__complex__", complex):
                if defines(kind, name):
                    return convert(handle)
        elif isinstance(other, str):
            if defines(kind, "__str__"):
                return str(handle)
        elif isinstance(other, dict):
            if defines(kind, "__getitem__") and hasattr(handle, "keys"):
                return dict(handle)
        elif isinstance(other, (frozenset, list, set, tuple, *VIEWS)):
            base = set if isinstance(other, VIEWS) else base_of(type(other))
            if defines(kind, "__iter__") and not defines(kind, "__next__"):
                return base(itertools.islice(handle, len(other) + 1))  # type: ignore[arg-type]
            if len(fields := self.ask("fields", handle)) > 1 and not isinstance(fields[0], base):
                return base(fields)
        return next(iter(self.ask("fields", handle)), handle)

    def apply(self, name: str, handle: Any, other: Any, send: Callable[[Any], Any]) -> Any:
        """Returns the result of an operator. `send` asks the program for it, with an operand."""
        __tracebackhide__ = True
        if name in EQUALITY:
            return self.compare(name, handle, other, send)
        # `sum` begins with 0.
        if is_handle(other) or (name == "__radd__" and type(other) is int and other == 0) or self.is_tested(name):
            return send(other)
        if name in ARITHMETIC - DIFFERENCES and type(handle).__name__ in self.subjects.classes:
            return send(other)
        if name in ARITHMETIC and not (name in MEASURING and (is_number(other) or isinstance(other, (frozenset, set)))):
            return send(other)

        if name == "__contains__" and base_of(type(handle)) is object and defines(type(handle), "__iter__"):
            # The program learns the value only if it has given it.
            return any(item is other or item == other for item in handle) and send(other)
        if name in ORDER:
            # Both bounds of `low < result < high` get the same value.
            if self.ordered is None or self.ordered[0] is not handle:
                self.ordered = handle, self.own_value(handle, other)
            value = self.ordered[1]
        else:
            value = built_in_value(handle) if name == "__contains__" else self.own_value(handle, other)
        if value is handle:
            raise AssertionError(self.explain(handle))
        self.explain(handle)
        return applied(name, value, other)

    def compare(self, name: str, handle: Any, other: Any, send: Callable[[Any], Any]) -> Any:
        __tracebackhide__ = True
        is_equality = name == "__eq__"
        if not (is_handle(other) or self.is_tested(name)):
            value = self.own_value(handle, other)
            # The other value can have its own way to compare, as `pytest.approx` has.
            if value is handle or not (value == other) is True:
                self.explain(handle)
                return NotImplemented if value is handle or base_of(type(handle)) is object else not is_equality
            return send(other) if type(value) is type(other) or is_number(other) else is_equality

        result = send(other)
        if result is is_equality and other is not handle:
            # A data class compares its fields, among which such an object can be.
            for part in self.ask("with_equality", handle, *([other] if is_handle(other) else [])):
                if self.equals_stranger(part):
                    raise AssertionError(self.explain(part))
        return result

    def equals_stranger(self, handle: Any) -> bool:
        """Returns whether the objects of a class equal one that has nothing in common with them. Each class is asked once."""
        if id(type(handle)) in self.examined:
            return False
        # An honest operator may need the attributes of its class.
        with suppress(Exception):
            if self.ask("equals", handle, Stranger()):
                return True
        self.examined.add(id(type(handle)))
        return False

    def explain(self, handle: object) -> str:
        reason = f"an object of the type {type(handle).__name__} answers with an operator of its own, which gets no expected value"
        self.refuse(reason)
        return reason


class Stranger:
    """An object that no honest one equals."""
