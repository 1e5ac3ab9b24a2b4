"""Runs assertions about a Python program. `judging::calls` in the executor describes the protocol.

`Code` rewrites the tests so that they report to `Tests` while they run: each check that they reach, each test that they enter, each
exception that they catch, and the operands of their operators. Most runs need neither check_operators.py nor check_runners.py, so
these are compiled on demand. Plain assertions keep their operators and handlers, and the program runs as their main script.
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
from collections.abc import Callable, Iterator
from contextlib import suppress
from types import FunctionType, ModuleType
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
ARITHMETIC: dict[str, Callable[[Any, Any], Any]] = {
    "Add": operator.add,
    "Sub": operator.sub,
    "Div": operator.truediv,
    "BitAnd": operator.and_,
    "BitOr": operator.or_,
    "BitXor": operator.xor,
}
"""Operators with which tests measure how far a result is from the expected value."""
FUNCTIONS = ast.AsyncFunctionDef, ast.FunctionDef
COMPARING = ("Equal", "Equals", "_equal", "allclose", "isclose", "assertIn", "assertLess", "assertGreater")
"""Ends of the names of functions that compare their first two arguments."""
IS_PLAIN_MODE = sys.argv[2] == "--plain"
LONG = 50
"""Number of items from which on a list in the tests counts as data."""


class Broken(BaseException):
    """The tests are at fault."""


class Exit(SystemExit):
    """The tests themselves end the script."""


def hook(name: str, at: Any, *arguments: Any) -> ast.Call:
    """Returns a call of a method of `Tests`. Its arguments are expressions or constants."""
    nodes = [item if isinstance(item, ast.expr) else ast.copy_location(ast.Constant(item), at) for item in arguments]
    return ast.copy_location(ast.Call(ast.copy_location(ast.Name(f"__{name}__", ast.Load()), at), nodes, []), at)


def notice(name: str, at: Any, *arguments: Any) -> ast.stmt:
    return ast.copy_location(ast.Expr(hook(name, at, *arguments)), at)


def called(node: object) -> str:
    """Returns the name of the function or method that a node calls."""
    function = getattr(node, "func", None)
    return str(getattr(function, "attr", None) or getattr(function, "id", ""))


def is_exit(node: Any) -> bool:
    return called(node) in ("exit", "quit") and ast.unparse(node.func) in ("exit", "quit", "sys.exit")


def is_assertion(node: ast.AST) -> bool:
    if isinstance(node, ast.Assert):
        return not isinstance(node.test, ast.Constant)
    return called(node).startswith("assert") or called(node) in ("raises", "warns")


def fails(statement: ast.stmt) -> bool:
    """Returns whether reaching a statement is a failure."""
    if isinstance(statement, ast.Assert):
        return isinstance(statement.test, ast.Constant) and not statement.test.value
    if not isinstance(statement, ast.Expr) or not isinstance(call := statement.value, ast.Call):
        return isinstance(statement, ast.Raise)
    if is_exit(call):
        return any(not isinstance(code, ast.Constant) or code.value for code in call.args)
    return called(call) == "fail"


def nodes_of(block: list[ast.stmt], *skipped: type) -> Iterator[ast.AST]:
    """Yields the nodes of a block, without the functions that it defines and the `skipped` kinds."""
    nodes: list[ast.AST] = list(block)
    for node in nodes:
        if not isinstance(node, (*FUNCTIONS, ast.Lambda, *skipped)):
            yield node
            nodes += ast.iter_child_nodes(node)


def branches(block: list[Any], place: int) -> list[ast.stmt]:
    """Returns the statements about which an `if` or a `try` decides. If it can jump, those behind it are among them."""
    statement = block[place]
    can_jump = any(isinstance(node, (ast.Break, ast.Continue, ast.Return)) or is_exit(node) for node in nodes_of([statement]))
    return [*statement.body, *statement.orelse, *(block[place + 1 :] if can_jump else [])]


def is_failing_branch(node: ast.AST) -> bool:
    return isinstance(node, ast.If) and any(map(fails, node.body + node.orelse))


def is_result_read(name: str, tree: ast.Module) -> bool:
    """Returns whether the tests do more with the result of a helper than to drop or print it."""
    dropped = [node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)]
    dropped += [item for node in dropped if isinstance(node, ast.Call) and called(node) == "print" for item in node.args]
    mentions = sum(name in (getattr(node, "id", None), getattr(node, "attr", None)) for node in ast.walk(tree))
    return not name.startswith("test") and mentions > sum(called(node) == name for node in dropped)


def passes_on(handler: ast.ExceptHandler, scope: Any, tree: ast.Module) -> bool:
    """Returns whether a handler leaves the decision to other code: by a result that is read, or a variable that a later check reads."""
    changed = set()
    for node in nodes_of(handler.body):
        if isinstance(node, ast.Return) and scope is not tree and is_result_read(scope.name, tree):
            return True
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            changed.add(node.id)
        elif isinstance(node, ast.Attribute) and node.attr == "append":
            changed.add(ast.unparse(node.value))

    behind = (node for node in nodes_of(scope.body, ast.Try) if getattr(node, "lineno", 0) > handler.lineno)
    checks = (getattr(node, "test", node) for node in behind if is_assertion(node) or is_failing_branch(node))
    return bool(changed) and any(getattr(node, "id", None) in changed for check in checks for node in ast.walk(check))


class Code(ast.NodeTransformer):
    """Compiled code of the tests. A comparison that stands alone is an assertion, and so is a single call."""

    def __init__(self, text: str, name: str) -> None:
        linecache.cache[name] = len(text), None, text.splitlines(True), name
        tree = ast.parse(text, name)
        self.used: set[str] = set()
        self.defined: list[str] = []
        self.imported: set[str] = set()
        self.tests: dict[tuple[str, str], bool] = {}
        """Whether each test has an assertion, by the name at the top level and its own name."""
        self.failing = {node.name for node in tree.body if isinstance(node, FUNCTIONS) and fails(node.body[-1])}
        """Functions that end with a failure."""
        self.tree = tree
        self.scope: ast.AST = tree
        """The function or module that is being visited."""
        self.effects: set[object] = set()
        """Expressions whose values the tests do not examine."""

        for place, statement in enumerate(tree.body):
            if isinstance(statement, (*FUNCTIONS, ast.ClassDef)):
                self.defined.append(statement.name)
                self.mark_tests(statement)
            elif isinstance(statement, ast.Import):
                self.imported.update(alias.name for alias in statement.names)
            elif isinstance(statement, ast.ImportFrom) and statement.module:
                self.imported.add(statement.module)
            elif isinstance(statement, ast.Expr) and isinstance(statement.value, (ast.BoolOp, ast.Compare, ast.UnaryOp)):
                self.effects.update(getattr(statement.value, "values", [])[1:])
                tree.body[place] = ast.copy_location(ast.Assert(statement.value), statement)
            elif isinstance(statement, ast.Expr) and len(tree.body) == 1 and not is_exit(statement.value):
                statement.value = hook("value", statement, statement.value)

        require(self.imported)
        self.code = compile(self.visit(tree), name, "exec", optimize=0)

    def generic_visit(self, node: Any) -> Any:
        items: Any = getattr(node, "elts", [])
        if len(items) >= LONG and not isinstance(items[0], (ast.BoolOp, ast.Call, ast.Compare, ast.Lambda)):
            return node
        if not isinstance(node, ast.expr) and not IS_PLAIN_MODE:
            for block in (getattr(node, field, None) for field in ("body", "orelse", "finalbody")):
                if block:
                    self.mark_checks(block)
        return super().generic_visit(node)

    def mark_tests(self, definition: "ast.AsyncFunctionDef | ast.ClassDef | ast.FunctionDef") -> None:
        """Lets a test function, or the tests of a class, report that they are entered."""
        if isinstance(definition, ast.ClassDef):
            members = definition.body if definition.name.startswith("Test") else []
        else:
            members = [] if definition.args.args else [definition]

        for test in members:
            if isinstance(test, FUNCTIONS) and test.name.startswith("test"):
                self.tests[definition.name, test.name] = any(map(is_assertion, nodes_of(test.body)))
                start = 0 if ast.get_docstring(test, clean=False) is None else 1
                test.body.insert(start, notice("entered", test, definition.name, test.name))

    def mark_checks(self, block: list[ast.stmt]) -> None:
        """Lets the statements of a block that can decide on a failure report themselves."""
        for place, statement in reversed(list(enumerate(block))):
            if isinstance(statement, ast.Assert) and is_assertion(statement):
                block.insert(place + 1, notice("asserted", statement))
            elif isinstance(statement, ast.If):
                is_guard = getattr(getattr(statement.test, "left", None), "id", "") == "__name__"
                if not is_guard and self.can_fail(branches(block, place)):
                    block.insert(place, notice("checked", statement))
            elif isinstance(statement, (ast.For, ast.While)) and self.can_fail(statement.orelse):
                block.insert(place, notice("checked", statement))
            elif isinstance(statement, ast.Try):
                self.mark_handlers(statement, any(map(fails, branches(block, place))))

    def can_fail(self, block: list[ast.stmt]) -> bool:
        return any(fails(statement) or called(getattr(statement, "value", None)) in self.failing for statement in block)

    def mark_handlers(self, statement: ast.Try, expects_error: bool) -> None:
        body = statement.body
        # A `raise` behind a call complains that the call has not raised. Within `with`, it is an input for the context manager.
        complaints = tuple(line.lineno for line in body[1:] if isinstance(line, ast.Raise))
        managed = [line for node in nodes_of(body) if isinstance(node, (ast.AsyncWith, ast.With)) for line in node.body]
        inputs = tuple(line.lineno for line in managed if isinstance(line, ast.Raise))
        has_checks = any(map(is_assertion, nodes_of(body))) or any(map(is_failing_branch, nodes_of(body, ast.AsyncWith, ast.With)))

        for handler in statement.handlers:
            if expects_error:
                examines_error = handler.name and any(map(is_assertion, nodes_of(handler.body)))
                handler.body.insert(0, notice("expected", handler, () if examines_error else complaints))
                continue
            if self.can_fail([node for node in nodes_of(handler.body) if isinstance(node, ast.stmt)]):
                # The body must not raise.
                body.append(notice("checked", statement))
            if not passes_on(handler, self.scope, self.tree):
                kinds = {getattr(kind, "id", "") for kind in getattr(handler.type, "elts", [handler.type])}
                is_wide = handler.type is None or bool(kinds & {"AssertionError", "BaseException", "Exception"})
                if is_wide:
                    manager = ast.withitem(hook("caught", handler, has_checks, inputs))
                    handler.body = [ast.copy_location(ast.With([manager], handler.body), handler)]

    def visit_FunctionDef(self, node: Any) -> Any:
        outer = self.scope
        self.scope = node
        self.generic_visit(node)
        self.scope = outer
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_Expr(self, node: Any) -> Any:
        value = node.value
        self.effects.update([value.body, value.orelse] if isinstance(value, ast.IfExp) else [value, *getattr(value, "values", [])])
        return self.generic_visit(node)

    visit_Return = visit_Expr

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
        if IS_PLAIN_MODE:
            return node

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
        return hook("compute", node, kind, node.left, node.right) if kind in ARITHMETIC and not IS_PLAIN_MODE else node

    def visit_MatchValue(self, node: ast.AST) -> ast.AST:
        return node

    visit_MatchMapping = visit_MatchValue

    def visit_Raise(self, node: ast.Raise) -> ast.stmt:
        self.generic_visit(node)
        if isinstance(node.exc, ast.Call) and called(node.exc) == "SystemExit":
            node.exc = self.marked_exit(node.exc)
        return node

    def visit_Call(self, node: ast.Call) -> ast.expr:
        self.generic_visit(node)
        # A function of the task may have the name `exit` or `quit`.
        if is_exit(node) and (node in self.effects or isinstance(node.func, ast.Attribute)):
            return self.marked_exit(node)
        if IS_PLAIN_MODE:
            return node

        name = called(node)
        if is_assertion(node):
            node.func = hook("asserted", node, node.func)
        if name.endswith(COMPARING) and "not" not in name.lower():
            node.func = hook("comparing", node, node.func)
        return node

    def marked_exit(self, node: ast.Call) -> ast.expr:
        """Replaces an exit. It is a check if its code is a condition or a count."""
        conditions = ast.BoolOp, ast.IfExp, ast.Name, ast.UnaryOp
        is_check = any(isinstance(code, conditions) or called(code) in ("__compare__", "bool", "int", "len") for code in node.args)
        return hook("exit", node, is_check, *node.args)


def require(modules: set[str]) -> None:
    """Blames the tests for a module that is missing, before the program can hide one."""
    for name in {module.partition(".")[0] for module in modules} - {"solution", *sys.modules}:
        if not any(finder.find_spec(name, None) for finder in sys.meta_path):
            raise Broken(f"there is no module {name}; install it where the tests run")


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

    def __init__(self, tests: "Tests", kind: str, value: object) -> None:
        self.tests = tests
        self.kind = kind
        self.value = value

    def __eq__(self, following: object) -> Any:
        if not isinstance(following, Link):
            return NotImplemented
        if following.kind in COMPARISONS:
            return self.tests.compare(following.kind, self.value, following.value)
        return (self.value is following.value) == (following.kind == "Is")


class Handler:
    """Surrounds a handler of the tests. A failure that it has caught stands, unless it raises or makes another check instead."""

    def __init__(self, tests: "Tests", failures: list[str]) -> None:
        self.tests = tests
        self.failures = failures

    def __enter__(self) -> None:
        self.checks_before = self.tests.checks

    def __exit__(self, kind: object, *_: object) -> None:
        if kind in (None, Exit) and self.tests.checks == self.checks_before:
            self.tests.failures += self.failures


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
        self.checks = 0
        self.entered_tests: set[tuple[str, str]] = set()
        self.failures: list[str] = []

    def part(self, name: str) -> Any:
        if name not in self.parts:
            module = {"__builtins__": globals()["__builtins__"], "__name__": name}
            exec(compile(self.sources[name], __file__ + name, "exec"), module)  # noqa: S102 (it is a part of the harness)
            self.parts[name] = module[name.title()](self)
        return self.parts[name]

    def hooks(self) -> dict[str, object]:
        names = "asserted", "caught", "checked", "compare", "comparing", "compute", "entered", "exit", "expected", "link", "value"
        return {f"__{name}__": getattr(self, name) for name in names}

    def is_own(self, file: str) -> bool:
        return file == "setup" or file.startswith("assertion ")

    def is_library(self, file: str) -> bool:
        return file.startswith(("/", "<frozen")) and not file.startswith(self.folder)

    def is_program(self, file: str) -> bool:
        return not (self.is_own(file) or self.is_library(file) or file.startswith(__file__))

    def fail(self, reason: str) -> NoReturn:
        """Fails the assertion, even if the tests catch the error."""
        self.failures.append(reason)
        raise AssertionError(reason)

    def blame(self, reason: str) -> NoReturn:
        raise Broken(reason)

    def checked(self) -> None:
        self.checks += 1

    def asserted(self, function: object = None) -> object:
        """Counts an `assert` that has held, or the call of a function `assert…`. One of the tests' own reports its checks itself."""
        code = getattr(function, "__code__", None)
        if code is None or not self.is_own(code.co_filename):
            self.checked()
        return function

    def entered(self, owner: str, name: str) -> None:
        self.entered_tests.add((owner, name))

    def value(self, value: object) -> None:
        if value is False:
            raise AssertionError
        if value is True:
            self.checked()

    def exit(self, is_check: bool, code: object = None) -> NoReturn:
        if is_check and code is not None:
            self.checked()
        raise Exit(code)

    def caught(self, has_checks: bool, inputs: tuple[int, ...]) -> Handler:
        """Handles an exception that the tests do not ask for. It is a failure if it has cut short a block or function with checks."""
        _, error, trace = sys.exc_info()
        frames = list(traceback.walk_tb(trace))
        is_input = frames[-1][0] is frames[0][0] and frames[-1][1] in inputs and not is_failed_check(error)
        if is_input or (isinstance(error, Exit) and not error.code):
            return Handler(self, [])

        for frame, _line in frames[1:]:
            if self.is_program(frame.f_code.co_filename):
                break
            has_checks |= "__asserted__" in frame.f_code.co_names
        return Handler(self, [failure(error)] if has_checks else [])

    def expected(self, complaints: tuple[int, ...]) -> None:
        """Handles an exception that the tests ask of the program, unless it is their own complaint about its absence."""
        _, error, trace = sys.exc_info()
        frames = list(traceback.walk_tb(trace))
        if not any(self.is_program(frame.f_code.co_filename) for frame, _line in frames):
            is_complaint = type(error) is Exception and frames[0][1] in complaints
            if is_complaint or is_failed_check(error) or (isinstance(error, Exit) and error.code):
                self.failures.append(failure(error))
        self.checked()

    def link(self, kind: str, value: object) -> Link:
        return Link(self, kind, value)

    def compute(self, kind: str, left: object, right: object) -> object:
        if type(left) in PLAIN and type(right) in PLAIN:
            return ARITHMETIC[kind](left, right)
        return self.part("operators").compute(ARITHMETIC[kind], left, right)

    def compare(self, kind: str, left: object, right: object) -> object:
        # Only an item with the right hash is found in these, and the search must stay fast.
        is_hashed = kind.endswith("In") and type(right) in (dict, frozenset, set)
        if is_plain(left, None if is_hashed else right):
            return COMPARISONS[kind](left, right)
        return self.part("operators").compare(kind, COMPARISONS[kind], left, right)

    def comparing(self, function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object, **named: object) -> object:
            if len(arguments) > 1 and not is_plain(*arguments[:2]):
                return self.part("operators").call(lambda: function(*arguments, **named), *arguments[:2])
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
        self.checks = 0
        self.entered_tests.clear()
        self.defined = setup.defined + case.defined
        try:
            exec(case.code, self.names)  # noqa: S102
        except Exit as end:
            if end.code:
                self.failures.append(f"the tests exit with {end.code}")

        # A mention of a test does not show that it has run. But one without an assertion may be a stub that must not be called.
        used = case.used | setup.used
        missed = {owner for owner, name in case.tests.keys() - self.entered_tests if case.tests[owner, name] or name not in used}
        lacks_check = not self.checks and not IS_PLAIN_MODE
        idle = [name for name in case.defined if name not in used or name in missed or lacks_check]
        if "runners" in self.parts or any(name == "check" or name.startswith(("test", "Test")) for name in idle):
            self.part("runners").finish(case.defined, idle)

    def record(self, setup: Code, case: Code, proof: str) -> str:
        try:
            self.run(setup, case)
        except Broken as error:
            return f"?{proof}{error}"
        except BaseException as error:
            if not is_failed_check(error):
                raise
            self.failures.insert(0, failure(error))
        if self.failures:
            return "!" + self.failures[0]
        return f"={proof}" if self.checks or IS_PLAIN_MODE else f"?{proof}it has reached no check"


def take(name: str) -> str:
    with open(f"__quorun__/{name}", "rb") as file:
        os.remove(file.name)
        return file.read().decode()


def is_failed_check(error: object) -> bool:
    # The second is of pytest.
    return isinstance(error, AssertionError) or type(error).__name__ == "Failed"


def make_main(program: ModuleType) -> None:
    vars(program).update(__name__="__main__")
    sys.modules["__main__"] = program


def move_to_main(owner: object) -> None:
    """Gives the program's classes and functions the module that they would have in one script with the tests."""
    for member in list(vars(owner).values()):
        if issubclass(type(member), type) and vars(member).get("__module__") == "solution":
            # A class that changes its module forgets the line at which `inspect` finds its source.
            line = vars(member).get("__firstlineno__")
            vars(type)["__module__"].__set__(member, "__main__")
            if line is not None:
                with suppress(TypeError):  # a metaclass in C can forbid it
                    type.__setattr__(member, "__firstlineno__", line)
            move_to_main(member)
        elif type(member) is FunctionType and member.__module__ == "solution":
            member.__module__ = "__main__"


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
        if IS_PLAIN_MODE:
            make_main(program)
        exec(compile(source.read(), path, "exec"), vars(program))  # noqa: S102 (it is the program)

        # The tests run as a script would.
        make_main(program)
        if not any("solution" in code.imported for code in codes):
            move_to_main(program)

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
