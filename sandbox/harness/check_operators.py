"""Part of check.py: keeps the operators that a program defines from vouching for its results.

- A comparison may use them only if both sides contain the same such classes. Against other data, they can only deny equality.
- Arithmetic and `in` may use them only if the tests name the class, which makes it a part of the task.
"""

import gc
import sys
from collections.abc import Callable
from types import FunctionType
from typing import Any

COMPARING = {f"__{name}__" for name in ("eq", "ne", "lt", "le", "gt", "ge", "array_ufunc", "array_function")}
ARITHMETIC = "add", "sub", "mul", "matmul", "truediv", "floordiv", "mod", "pow", "and", "or", "xor", "lshift", "rshift"
COMPUTING = {f"__{side}{name}__" for name in ARITHMETIC for side in ("", "r")}
HEAP_TYPE = 1 << 9


def has_equality(kind: Any) -> bool:
    return kind.__eq__ is not object.__eq__


class Operators:
    def __init__(self, tests: Any) -> None:
        self.tests = tests
        self.known: dict[type, set[str]] = {}

    def own(self, kind: type) -> set[str]:
        """Returns the operators of a class that come neither from the tests nor from a library."""
        if kind not in self.known:
            bases = [base for base in kind.__mro__ if base.__flags__ & HEAP_TYPE]
            names = {*COMPARING, *COMPUTING, "__contains__"}
            self.known[kind] = {name for base in bases for name in names & vars(base).keys() if not self.is_trusted(base, vars(base)[name])}
        return self.known[kind]

    def is_trusted(self, owner: type, method: object) -> bool:
        file = method.__code__.co_filename if isinstance(method, FunctionType) else None
        # A data class gets operators that compare its fields.
        if method is None or (file and self.tests.is_own(file)) or (file == "<string>" and "__dataclass_fields__" in vars(owner)):
            return True
        # These libraries have objects that equal anything.
        if owner.__module__ == "unittest.mock":
            return "ANY" in self.tests.used if owner.__name__ == "_ANY" else "mock" in self.tests.text
        if owner.__module__.startswith("_pytest"):
            return "approx" in self.tests.used
        module = sys.modules.get(owner.__module__)
        files = filter(None, [file, getattr(module, "__file__", None)])
        return module is not None and all(name.startswith(("/", "<frozen")) and not name.startswith(self.tests.folder) for name in files)

    def classes(self, value: object) -> set[type]:
        """Returns the classes with comparisons of their own that a comparison of this value can reach."""
        found: set[type] = set()
        items: list[Any] = [value]
        seen: set[int] = set()
        for item in items:
            kind = type(item)
            if kind in (bool, float, int, str) or id(item) in seen:
                continue
            seen.add(id(item))
            if self.own(kind) & COMPARING:
                found.add(kind)
            elif kind.__name__ == "ndarray":
                items += item.flat if item.dtype.hasobject else ()
            elif has_equality(kind):
                items += gc.get_referents(item)
        return found

    def is_named(self, kind: type) -> bool:
        named = (self.tests.names.get(name) for name in self.tests.used if name[0].isupper())
        return any(isinstance(other, type) and other is not object and other in kind.__mro__ and self.own(other) for other in named)

    def refuse(self, kinds: set[type]) -> None:
        if kinds:
            self.tests.fail(f"an object of the type {min(kind.__name__ for kind in kinds)} answers with an operator of its own")

    def require_named(self, value: object) -> None:
        if self.own(type(value)) and not self.is_named(type(value)):
            self.refuse({type(value)})

    def unlike(self, is_search: bool, left: object, right: object) -> set[type]:
        """Returns the classes whose operators would meet other data."""
        if is_search and "__contains__" in self.own(type(right)):
            self.require_named(right)
            return set() if self.is_named(type(left)) else self.classes(left)
        if is_search and (not has_equality(type(right)) or self.is_named(type(right))):
            # What an iterator will yield is not known.
            return set() if self.is_named(type(left)) else self.classes(left)
        return self.classes(left) ^ self.classes(right)

    def require_alike(self, is_search: bool, left: object, right: object) -> None:
        self.refuse(self.unlike(is_search, left, right))
        if not is_search:
            self.require_named_arithmetic(left, right)

    def require_named_arithmetic(self, *values: object) -> None:
        """Covers functions such as `assertAlmostEqual`, which subtract."""
        self.refuse({kind for kind in map(type, values) if self.own(kind) & COMPUTING and not self.is_named(kind)})

    def compare(self, kind: str, operation: Callable[[Any, Any], Any], left: object, right: object) -> object:
        if kind.endswith("In") and hasattr(type(right), "__next__"):
            return any(item is left or self.tests.compare("Eq", item, left) for item in right) == (kind == "In")  # type: ignore[attr-defined]
        unlike = self.unlike(kind.endswith("In"), left, right)
        if "Approx" in type(left).__name__ + type(right).__name__:
            self.require_named_arithmetic(left, right)
        result = operation(left, right)
        is_denial = result is kind.startswith("Not") and kind.endswith(("Eq", "In"))
        if not is_denial:
            self.refuse(unlike)
        return result
