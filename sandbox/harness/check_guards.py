"""Guards for tests in Python that share the program's process, in assertions and in unit tests alike.

They stop the usual ways to pass without a solution: operators that agree with anything, and replaced built-in functions, library
functions and methods of the framework. A program that is written against them can still get past, because it can reach them.
"""

from __future__ import annotations

import ast
import builtins
import gc
import operator
import os
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from apart_needs import BUILT_IN, PASSED_ON, Source, asked_built_ins
from quorun_parts import BUILT_INS, is_harness, load_part

SIMPLE = {bool, bytes, complex, float, int, range, str, type(None)}
PLAIN = SIMPLE | {dict, frozenset, list, set, tuple}
COMPARISONS: dict[str, Callable[[Any, Any], Any]] = {
    "Eq": operator.eq,
    "NotEq": operator.ne,
    "Lt": operator.lt,
    "LtE": operator.le,
    "Gt": operator.gt,
    "GtE": operator.ge,
    "In": lambda item, items: item in items,
    "NotIn": lambda item, items: item not in items,
}
ARITHMETIC: dict[str, Callable[[Any, Any], Any]] = {
    "Add": operator.add,
    "Sub": operator.sub,
    "Div": operator.truediv,
    "BitAnd": operator.and_,
    "BitOr": operator.or_,
    "BitXor": operator.xor,
}
"""Operators with which tests measure how far a result is from the expected value."""
COMPARING = ("Equal", "Equals", "_equal", "allclose", "isclose", "assertIn", "assertLess", "assertGreater")
"""Ends of the names of functions that compare their first two arguments."""
LONG = 50
"""Number of items from which on a list in the tests counts as data."""
KEPT_FOR_PYTHON = {"exit", "quit", "open", "super", *PASSED_ON}
"""Built-in names that the tests look up as usual."""
FOR_COMPARING = {"cmath", "collections", "json", "math", "numpy", "operator", "pytest", "re", "unittest"}
"""Libraries that are imported before the program, if the tests use them. Others can depend on what the program sets up."""
OF_FRAMEWORKS = {
    "unittest.case": ["TestCase"],
    "_pytest.python": ["Function"],
    "_pytest.unittest": ["TestCaseFunction"],
    "_pytest.reports": ["TestReport"],
    "_pytest.runner": ["CallInfo"],
}


def hook(name: str, at: Any, *arguments: Any) -> ast.Call:
    nodes = [item if isinstance(item, ast.expr) else ast.copy_location(ast.Constant(item), at) for item in arguments]
    return ast.copy_location(ast.Call(ast.copy_location(ast.Name(f"__{name}__", ast.Load()), at), nodes, []), at)


class Rewriter(ast.NodeTransformer):
    """Lets the tests call the guards in place of operators, and of the built-in names that are theirs."""

    def __init__(self, built_ins: set[str]) -> None:
        self.built_ins = built_ins

    def generic_visit(self, node: Any) -> Any:
        items: Any = getattr(node, "elts", [])
        is_data = len(items) >= LONG and not isinstance(items[0], (ast.BoolOp, ast.Call, ast.Compare, ast.Lambda))
        return node if is_data else super().generic_visit(node)

    def visit_Name(self, node: ast.Name) -> ast.expr:
        return ast.copy_location(ast.Name(f"__own_{node.id}__", node.ctx), node) if node.id in self.built_ins else node

    def visit_Compare(self, node: ast.Compare) -> ast.expr:
        self.generic_visit(node)
        kinds = [type(operation).__name__ for operation in node.ops]
        if len(kinds) > 1:
            node.left = hook("link", node, "", node.left)
            node.comparators = [hook("link", node, kind, operand) for kind, operand in zip(kinds, node.comparators)]
            node.ops = [ast.Eq() for _ in kinds]
        elif kinds[0] in COMPARISONS:
            return hook("compare", node, kinds[0], node.left, node.comparators[0])
        return node

    def visit_BinOp(self, node: ast.BinOp) -> ast.expr:
        self.generic_visit(node)
        kind = type(node.op).__name__
        return hook("compute", node, kind, node.left, node.right) if kind in ARITHMETIC else node

    def visit_MatchValue(self, node: ast.AST) -> ast.AST:
        return node

    visit_MatchMapping = visit_MatchValue

    def visit_Call(self, node: ast.Call) -> ast.expr:
        self.generic_visit(node)
        # An assertion's harness has wrapped the function.
        function = node.func.args[0] if isinstance(node.func, ast.Call) and node.func.args else node.func
        name = str(getattr(function, "attr", None) or getattr(function, "id", ""))
        if name.endswith(COMPARING) and "not" not in name.lower():
            node.func = hook("comparing", node, node.func)
        return node


def is_plain(*values: object) -> bool:
    """Returns whether values consist of built-in data. It gives up on those that are large or deep."""
    layer: Any = values
    for _ in range(6):
        kinds = set(map(type, layer))
        if kinds <= SIMPLE:
            return True
        if not kinds <= PLAIN or len(layer) > 100_000:
            break
        layer = gc.get_referents(*layer)
    return False


class Link:
    """An operand in a chain of comparisons, with the operator before it. Python still evaluates each once, and only if needed."""

    def __init__(self, guards: Guards, kind: str, value: object) -> None:
        self.guards = guards
        self.kind = kind
        self.value = value

    def __eq__(self, following: object) -> Any:
        if not isinstance(following, Link):
            return NotImplemented
        if following.kind in COMPARISONS:
            return self.guards.compare(following.kind, self.value, following.value)
        return (self.value is following.value) == (following.kind == "Is")


class Guards:
    """Create it before the program is loaded."""

    def __init__(self, sources: dict[str, Source], fail: Callable[[str], NoReturn], find_library: Callable[[str], Any]) -> None:
        self.sources = sources
        self.find_library = find_library
        self.fail = fail
        self.directory = os.getcwd() + os.sep
        self.used: set[str] = set().union(*(source.words for source in sources.values()))
        self.operators: Any = None

        nodes = [node for source in sources.values() for node in source.nodes]
        texts = [own.value for node in nodes if isinstance(node, ast.Call) for own in node.args[:2] if isinstance(own, ast.Constant)]
        self.replaced = {text.rpartition(".")[2] for text in texts if isinstance(text, str)} | PASSED_ON
        """Names that the tests may replace themselves."""
        self.replaced.update(node.attr for node in nodes if isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load))

        bound: set[str] = set().union(*(source.bound for source in sources.values()))
        self.built_ins = (
            (BUILT_IN & self.used) - bound - self.replaced - KEPT_FOR_PYTHON - asked_built_ins([*sources.values()], find_library)
        )
        self.originals: list[tuple[Any, dict[str, Any]]] = []

    def rewrite(self, tree: ast.Module) -> Any:
        return Rewriter(self.built_ins).visit(tree)

    def hooks(self) -> dict[str, object]:
        """Returns the global names that rewritten tests need."""
        hooks = {f"__{name}__": getattr(self, name) for name in ("compare", "comparing", "compute", "link")}
        return hooks | {f"__own_{name}__": BUILT_INS[name] for name in self.built_ins}

    def keep_originals(self) -> None:
        """Notes the functions that the tests use of libraries, and all of their framework."""
        imported = {name for source in self.sources.values() for name in [*source.modules, *source.members]}
        for name in sorted(imported):
            is_hidden = os.path.exists(f"{name}.py") or os.path.isdir(name)
            if name in sys.modules or (name in FOR_COMPARING and not is_hidden and self.find_library(name)):
                module = sys.modules.get(name) or __import__(name)
                self.keep(module, self.used if self.is_library(getattr(module, "__file__", None) or "/") else set())
        self.keep(builtins, BUILT_IN)
        for name, classes in OF_FRAMEWORKS.items():
            if name in sys.modules:
                for owner in sys.modules[name], *(getattr(sys.modules[name], own) for own in classes):
                    self.keep(owner, set(vars(owner)))

    def keep(self, owner: Any, names: set[str]) -> None:
        members = vars(owner)
        kept = {name: members[name] for name in (names & members.keys()) - self.replaced}
        self.originals.append((owner, {name: own for name, own in kept.items() if callable(own) or isinstance(own, classmethod)}))

    def restore_originals(self) -> str | None:
        """Undoes what the program has replaced of these. Returns a sentence about it."""
        reason = None
        for owner, kept in self.originals:
            for name in [name for name, original in kept.items() if vars(owner).get(name) is not original]:
                if self.is_of_tests(vars(owner).get(name)):
                    continue
                setattr(owner, name, kept[name])
                reason = f"the program has replaced {owner.__name__}.{name}"
        return reason

    def is_of_tests(self, replacement: Any) -> bool:
        """Returns whether the tests, or a library with which they fake time or files, have made a replacement."""
        module = str(getattr(replacement, "__module__", None))
        file = getattr(getattr(replacement, "__code__", None), "co_filename", None) or getattr(sys.modules.get(module), "__file__", "")
        package = module.partition(".")[0]
        return (
            self.is_own(str(file))
            or is_harness(str(file))
            or package in self.used & {"freezegun", "pyfakefs"}
            or (module.endswith("mock") and "mock" in self.used)
        )

    def is_own(self, file: str) -> bool:
        return file in self.sources

    def is_library(self, file: str) -> bool:
        return file.startswith(("/", "<frozen")) and not file.startswith(self.directory)

    def classes_named(self, name: str) -> list[object]:
        """Returns what the program and the tests have under a global name."""
        modules = [module for module in list(sys.modules.values()) if isinstance(getattr(module, "__file__", None), str)]
        return [vars(own).get(name) for own in modules if not self.is_library(str(own.__file__)) and not is_harness(str(own.__file__))]

    def of_program(self) -> Any:
        if self.operators is None:
            self.operators = load_part("check_operators").Operators(self)
        return self.operators

    def link(self, kind: str, value: object) -> Link:
        return Link(self, kind, value)

    def compute(self, kind: str, left: object, right: object) -> object:
        __tracebackhide__ = True
        if type(left) in PLAIN and type(right) in PLAIN:
            return ARITHMETIC[kind](left, right)
        return self.of_program().compute(ARITHMETIC[kind], left, right)

    def compare(self, kind: str, left: object, right: object) -> object:
        __tracebackhide__ = True
        # Only an item with the right hash is found in these, and the search must stay fast.
        is_hashed = kind.endswith("In") and type(right) in (dict, frozenset, set)
        if is_plain(left, None if is_hashed else right):
            return COMPARISONS[kind](left, right)
        return self.of_program().compare(kind, COMPARISONS[kind], left, right)

    def comparing(self, function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object, **named: object) -> object:
            __tracebackhide__ = True
            if len(arguments) > 1 and not is_plain(*arguments[:2]):
                return self.of_program().call(lambda: function(*arguments, **named), *arguments[:2])
            return function(*arguments, **named)

        return call
