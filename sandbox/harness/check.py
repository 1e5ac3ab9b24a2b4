"""Runs assertions about a Python program. `judging::calls` in the executor describes the protocol.

The tests are rewritten so that they report each check that they reach, and show the operands of their operators. Most runs need
neither check_operators.py nor check_runners.py, so these are compiled on demand.
"""

import ast
import builtins
import gc
import linecache
import operator
import os
import sys
import tokenize  # noqa: F401 (linecache would import it when a program has replaced exec)
import traceback
from collections.abc import Callable
from types import ModuleType
from typing import Any, NoReturn

# A program that replaces a built-in function must not reach this module with it.
globals()["__builtins__"] = dict(vars(builtins))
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
COMPARING = ("Equal", "Equals", "_equal", "allclose", "isclose", "assertIn", "assertLess", "assertGreater")
"""Ends of the names of functions that compare their first two arguments."""
LONG = 50
"""Number of items from which on a list in the tests counts as data."""


class Broken(BaseException):
    """The tests are at fault."""


class Exit(SystemExit):
    """The tests themselves end the script."""


def hook(name: str, at: Any, *arguments: ast.expr) -> ast.Call:
    return ast.copy_location(ast.Call(ast.copy_location(ast.Name(f"__{name}__", ast.Load()), at), list(arguments), []), at)


def notice(name: str, at: Any) -> ast.stmt:
    return ast.copy_location(ast.Expr(hook(name, at)), at)


def called(node: object) -> str:
    """Returns the name of the function or method that a node calls."""
    function = getattr(node, "func", None)
    return str(getattr(function, "attr", None) or getattr(function, "id", ""))


def fails(statement: ast.stmt) -> bool:
    """Returns whether reaching a statement is a failure."""
    if isinstance(statement, ast.Assert):
        return isinstance(statement.test, ast.Constant) and not statement.test.value
    return isinstance(statement, ast.Raise) or (isinstance(statement, ast.Expr) and called(statement.value) in ("fail", "exit", "quit"))


def has(block: list[ast.stmt], *kinds: type) -> bool:
    """Returns whether a block has a check, or a node of these kinds."""
    nodes = (node for statement in block for node in ast.walk(statement))
    return any(isinstance(node, (ast.Assert, *kinds)) or called(node).startswith(("assert", "fail", "exit")) for node in nodes)


class Code(ast.NodeTransformer):
    """Compiled code of the tests. A comparison that stands alone is an assertion, and so is a single call."""

    def __init__(self, text: str, name: str) -> None:
        linecache.cache[name] = len(text), None, text.splitlines(True), name
        tree = ast.parse(text, name)
        self.used: set[str] = set()
        self.defined: list[str] = []
        for place, statement in enumerate(tree.body):
            if isinstance(statement, (ast.AsyncFunctionDef, ast.ClassDef, ast.FunctionDef)):
                self.defined.append(statement.name)
            elif isinstance(statement, ast.Import):
                require([alias.name for alias in statement.names])
            elif isinstance(statement, ast.ImportFrom) and statement.module:
                require([statement.module])
            elif isinstance(statement, ast.Expr) and isinstance(statement.value, (ast.BoolOp, ast.Compare, ast.UnaryOp)):
                tree.body[place] = ast.copy_location(ast.Assert(statement.value), statement)
            elif isinstance(statement, ast.Expr) and len(tree.body) == 1:
                statement.value = hook("value", statement, statement.value)
        self.code = compile(self.visit(tree), name, "exec", optimize=0)

    def generic_visit(self, node: Any) -> Any:
        items: Any = getattr(node, "elts", [])
        if len(items) >= LONG and not isinstance(items[0], (ast.BoolOp, ast.Call, ast.Compare, ast.Lambda)):
            return node
        if not isinstance(node, ast.expr):
            for block in (getattr(node, field, None) for field in ("body", "orelse", "finalbody")):
                if block:
                    self.mark_checks(block)
        return super().generic_visit(node)

    def mark_checks(self, block: list[ast.stmt]) -> None:
        """Lets the statements of a block that can decide on a failure report themselves."""
        for place, statement in reversed(list(enumerate(block))):
            if isinstance(statement, ast.Assert):
                is_check = not isinstance(statement.test, ast.Constant)
            elif isinstance(statement, ast.If):
                is_guard = getattr(getattr(statement.test, "left", None), "id", "") == "__name__"
                is_check = not is_guard and any(map(fails, statement.body + statement.orelse + block[place + 1 : place + 2]))
            else:
                is_check = False
                if isinstance(statement, ast.Try):
                    self.mark_handlers(statement, any(map(fails, statement.body + statement.orelse + block[place + 1 : place + 2])))
            if is_check:
                block.insert(place, notice("checked", statement))

    def mark_handlers(self, statement: ast.Try, expects_error: bool) -> None:
        for handler in statement.handlers:
            is_wide = handler.type is None or getattr(handler.type, "id", "") in ("AssertionError", "BaseException", "Exception")
            if expects_error:
                handler.body.insert(0, notice("expected", handler))
            elif is_wide and has(statement.body) and not has(handler.body, ast.Raise, ast.Return):
                handler.body.insert(0, notice("swallowed", handler))
            elif has(handler.body, ast.Raise):
                # The body must not raise.
                statement.body.append(notice("checked", statement))

    def visit_Constant(self, node: ast.Constant) -> ast.expr:
        return node

    def visit_Name(self, node: ast.Name) -> ast.expr:
        self.used.add(node.id)
        return node

    def visit_Attribute(self, node: ast.Attribute) -> Any:
        self.used.add(node.attr)
        return self.generic_visit(node)

    def visit_Compare(self, node: ast.Compare) -> ast.expr:
        self.generic_visit(node)
        kind = type(node.ops[0]).__name__
        if len(node.ops) > 1:
            node.left = self.operand(node.left)
            node.comparators = list(map(self.operand, node.comparators))
        elif kind in COMPARISONS:
            return hook("compare", node, ast.copy_location(ast.Constant(kind), node), node.left, node.comparators[0])
        return node

    def visit_BinOp(self, node: ast.BinOp) -> ast.expr:
        self.generic_visit(node)
        node.left = self.operand(node.left)
        node.right = self.operand(node.right)
        return node

    def visit_MatchValue(self, node: ast.AST) -> ast.AST:
        return node

    def operand(self, node: ast.expr) -> ast.expr:
        return node if isinstance(node, (ast.BinOp, ast.Constant, ast.List)) else hook("operand", node, node)

    def visit_Raise(self, node: ast.Raise) -> Any:
        if isinstance(node.exc, ast.Call) and called(node.exc) == "SystemExit":
            node.exc = hook("exit", node, *node.exc.args)
        return self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> ast.expr:
        self.generic_visit(node)
        name = called(node)
        if name in ("exit", "quit") and (isinstance(node.func, ast.Name) or ast.unparse(node.func) == "sys.exit"):
            return hook("exit", node, *node.args)
        if name.endswith(COMPARING) and "not" not in name.lower():
            node.func = hook("comparing", node, node.func, ast.copy_location(ast.Constant(name), node))
        if name.startswith("assert") or name in ("raises", "warns"):
            node.func = hook("checked", node, node.func)
        return node


def require(modules: list[str]) -> None:
    """Blames the tests for a module that is missing, before the program can hide one."""
    for name in {module.partition(".")[0] for module in modules} - {"solution", *sys.modules}:
        if not any(finder.find_spec(name, None) for finder in sys.meta_path):
            raise Broken(f"there is no module {name}")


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


class Tests:
    """The tests of a process, and what the current assertion has found."""

    def __init__(self, text: str, names: dict[str, Any]) -> None:
        self.text = text
        self.names = names
        self.folder = os.getcwd() + os.sep
        self.used: set[str] = set()
        self.sources = {name: take(f"check_{name}.py") for name in ("operators", "runners")}
        self.parts: dict[str, Any] = {}
        self.defined: list[str] = []
        self.has_checked = False
        self.failures: list[str] = []

    def part(self, name: str) -> Any:
        if name not in self.parts:
            module = {"__builtins__": globals()["__builtins__"], "__name__": name}
            exec(compile(self.sources[name], __file__ + name, "exec"), module)  # noqa: S102 (it is a part of the harness)
            self.parts[name] = module[name.title()](self)
        return self.parts[name]

    def hooks(self) -> dict[str, object]:
        names = "checked", "compare", "comparing", "exit", "expected", "operand", "swallowed", "value"
        return {f"__{name}__": getattr(self, name) for name in names}

    def is_own(self, file: str) -> bool:
        return file == "setup" or file.startswith("assertion ")

    def fail(self, reason: str) -> NoReturn:
        """Fails the assertion, even if the tests catch the error."""
        self.failures.append(reason)
        raise AssertionError(reason)

    def blame(self, reason: str) -> NoReturn:
        raise Broken(reason)

    def checked(self, function: object = None) -> object:
        self.has_checked = True
        return function

    def value(self, value: object) -> None:
        self.has_checked |= value is True
        if value is False:
            raise AssertionError

    def exit(self, code: object = None) -> NoReturn:
        raise Exit(code)

    def swallowed(self) -> None:
        self.failures.append(failure(sys.exc_info()[1]))

    def expected(self) -> None:
        """Handles an exception that the tests ask of the program, unless it is their own complaint about its absence."""
        error = sys.exc_info()[1]
        frame, _ = list(traceback.walk_tb(sys.exc_info()[2]))[-1]
        is_own = self.is_own(frame.f_code.co_filename) or "__unittest" in frame.f_globals
        if is_own and type(error) in (AssertionError, Exception):
            self.swallowed()
        self.has_checked = True

    def operand(self, value: object) -> object:
        if type(value) not in PLAIN:
            self.part("operators").require_named(value)
        return value

    def compare(self, kind: str, left: object, right: object) -> object:
        # Only an item with the right hash is found in these, and the search must stay fast.
        is_hashed = kind.endswith("In") and type(right) in (dict, frozenset, set)
        if is_plain(left, None if is_hashed else right):
            return COMPARISONS[kind](left, right)
        return self.part("operators").compare(kind, COMPARISONS[kind], left, right)

    def comparing(self, function: Callable[..., object], name: str) -> Callable[..., object]:
        def call(*arguments: object, **named: object) -> object:
            if len(arguments) > 1 and not is_plain(*arguments[:2]):
                self.part("operators").require_alike(name == "assertIn", *arguments[:2])
            return function(*arguments, **named)

        return call

    def start(self, setup: Code) -> None:
        self.names.update(self.hooks())
        if "unittest" in self.text or "pytest" in self.text:
            self.part("runners").watch()
        self.defined = setup.defined
        exec(setup.code, self.names)  # noqa: S102 (these are the tests)

    def run(self, setup: Code, case: Code) -> None:
        """Runs an assertion, and the tests that it only defines."""
        self.has_checked = False
        self.defined = setup.defined + case.defined
        try:
            exec(case.code, self.names)  # noqa: S102
        except Exit as end:
            if end.code:
                self.failures.append(f"the tests exit with {end.code}")
        idle = [name for name in case.defined if name not in case.used | setup.used or not self.has_checked]
        if "runners" in self.parts or any(name == "check" or name.startswith(("test", "Test")) for name in idle):
            self.part("runners").finish(case.defined, idle)

    def record(self, setup: Code, case: Code, proof: str) -> str:
        try:
            self.run(setup, case)
        except Broken as error:
            return f"?{proof}{error}"
        except BaseException as error:
            # The second is of pytest.
            if not isinstance(error, AssertionError) and type(error).__name__ != "Failed":
                raise
            self.failures.insert(0, failure(error))
        if self.failures:
            return "!" + self.failures[0]
        return f"={proof}" if self.has_checked else f"?{proof}it has reached no check"


def take(name: str) -> str:
    with open(f"__quorun__/{name}", "rb") as file:
        os.remove(file.name)
        return file.read().decode()


def failure(error: Any) -> str:
    """Returns the line that has failed, and its message."""
    lines = [line.line or "" for line in traceback.extract_tb(error.__traceback__) if not line.filename.startswith(__file__)]
    return "; ".join(filter(None, ["".join(lines[-1:])[:300], str(error)]))


def main() -> None:
    del sys.argv[0], sys.argv[1]
    path = sys.argv[0]
    proofs = take("proofs").split()
    texts = [take("setup"), *sys.stdin.buffer.read().decode(errors="replace").split("\0")]
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    sys.path[0] = os.path.dirname(os.path.abspath(path))
    streams = sys.stdout, sys.stderr
    end = os._exit
    with open(path, "rb") as source, open("__quorun__/records", "wb", buffering=0) as records:

        def write(record: str) -> None:
            records.write(record.replace("\n", " ").encode(errors="replace") + b"\n")

        codes: list[Code] = []
        try:
            for text in texts:
                codes.append(Code(text, f"assertion {len(codes)}" if codes else "setup"))
        except (Broken, RecursionError, SyntaxError, ValueError) as error:
            # A later assertion is reported when it is the first of a process.
            if len(codes) < 2:
                write(f"#{proofs[0]}{error}")
                return
        program = ModuleType("solution")
        tests = Tests("\n".join(texts), vars(program))
        tests.used.update(*(code.used for code in codes))
        sys.modules["solution"] = program
        vars(program).update(__builtins__=builtins, __file__=os.path.abspath(path))
        exec(compile(source.read(), path, "exec"), vars(program))  # noqa: S102 (it is the program)
        # The tests run as a script would.
        vars(program).update(__name__="__main__")
        sys.modules["__main__"] = program
        tests.start(codes[0])
        for case, proof in zip(codes[1:], proofs):
            write(tests.record(codes[0], case, proof))
            tests.failures.clear()
            for stream in streams:
                if len(proofs) > 1 and not stream.closed:
                    stream.write("\0\x1e")
    for stream in sys.stdout, *streams:
        if not getattr(stream, "closed", True):
            stream.flush()
    end(0)


main()
