"""Runs assertions about a Python program. `judging::calls` in the executor describes the protocol."""

import ast
import builtins
import linecache
import os
import sys
import tokenize  # noqa: F401 (linecache would import it when a program has replaced exec)
import traceback
from types import CodeType, ModuleType
from typing import Any

# A program that replaces a built-in function must not reach this module with it.
globals()["__builtins__"] = dict(vars(builtins))
SIMPLE = {bool, bytes, float, int, str, type(None)}
LONG = 50
"""Number of items from which on a list in the tests counts as data, and is not searched for comparisons."""


def honest(value: object) -> object:
    """Returns an operand of a comparison. Fails if it contains an object that equals different things."""
    items, seen = [value], set()
    for item in items:
        if type(item) in SIMPLE or id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, (dict, frozenset, list, set, tuple)):
            items += item.values() if isinstance(item, dict) else item
        if type(item) not in (dict, list, tuple) and sum(equals(item, other) for other in (-7e77, 7**77, "\0", "\1", [...], [[...]])) > 1:
            raise AssertionError(f"an object of the type {type(item).__name__} claims to equal different things")
    return value


def equals(one: object, other: object) -> bool:
    try:
        return bool(one == other)
    except Exception:  # noqa: BLE001 (many classes compare only with their like)
        return False


def guarded(operand: ast.expr) -> ast.expr:
    name = ast.copy_location(ast.Name("__honest__", ast.Load()), operand)
    return operand if isinstance(operand, (ast.Constant, ast.Starred)) else ast.copy_location(ast.Call(name, [operand], []), operand)


def guard(tree: ast.AST) -> None:
    """Lets comparisons, and methods such as assertEqual, check their operands."""
    nodes = [tree]
    for node in nodes:
        if isinstance(node, ast.Compare) and not isinstance(node.ops[0], (ast.Is, ast.IsNot)):
            node.left = guarded(node.left)
            # A search in a large set must stay fast.
            if not isinstance(node.ops[0], (ast.In, ast.NotIn)):
                node.comparators = list(map(guarded, node.comparators))
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "").endswith("Equal"):
            node.args = list(map(guarded, node.args))
        elif len(getattr(node, "elts", ())) < LONG:
            nodes += ast.iter_child_nodes(node)


def compiled(text: str, name: str) -> CodeType:
    """Compiles code of the tests. A comparison that stands alone is an assertion, and so is a single call."""
    linecache.cache[name] = len(text), None, text.splitlines(True), name
    tree = ast.parse(text, name)
    for place, statement in enumerate(tree.body):
        if isinstance(statement, ast.Expr) and isinstance(statement.value, (ast.BoolOp, ast.Compare, ast.UnaryOp)):
            tree.body[place] = ast.copy_location(ast.Assert(statement.value), statement)
        elif isinstance(statement, ast.Expr) and len(tree.body) == 1:
            holds = ast.Compare(statement.value, [ast.IsNot()], [ast.Constant(False)])
            tree.body[place] = ast.fix_missing_locations(ast.copy_location(ast.Assert(holds), statement))
    # With ANY of unittest.mock, the tests themselves have an object that equals everything.
    if "ANY" not in text or "mock" not in text:
        guard(tree)
    return compile(tree, name, "exec", optimize=0)


def replace_unittest_main() -> None:
    """Lets `unittest.main` assert its result, instead of ending the process."""
    import unittest

    def is_declared(test: Any) -> bool:
        """Returns whether the tests skip a test. The program could skip others, by raising SkipTest."""
        method = getattr(test, getattr(test, "_testMethodName", ""), None)
        names = getattr(getattr(method, "__code__", None), "co_names", ())
        return "skipTest" in names or any(getattr(part, "__unittest_skip__", False) for part in (test, method))

    def main(*arguments: Any, **options: Any) -> None:
        result = unittest.TestProgram(*arguments, **{**options, "exit": False}).result
        if not result.wasSuccessful() or not result.testsRun or not all(is_declared(test) for test, _ in result.skipped):
            lines = [line for _, text in result.errors + result.failures for line in text.splitlines()]
            raise AssertionError(next((line for line in lines if not line.startswith((" ", "Traceback"))), "not all tests have run"))

    vars(unittest)["main"] = main


def take(name: str) -> str:
    with open(f"__quorun__/{name}", "rb") as file:
        os.remove(file.name)
        return file.read().decode()


def failure(error: AssertionError) -> str:
    """Returns the line that has failed, and its message."""
    line = traceback.extract_tb(error.__traceback__)[-1]
    return "; ".join(filter(None, ["" if line.filename == __file__ else (line.line or "")[:300], str(error)])).replace("\n", " ")


def main() -> None:
    del sys.argv[0], sys.argv[1]
    path, proofs, texts = sys.argv[0], take("proofs").split(), [take("setup"), *sys.stdin.buffer.read().decode().split("\0")]
    setup = compiled(texts[0], "setup")
    cases: list[CodeType] = []
    for text in texts[1:]:
        try:
            cases.append(compiled(text, f"assertion {len(cases) + 1}"))
        except SyntaxError:
            # It fails when it is the first of a process.
            if cases:
                break
            raise
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    streams, end = (sys.stdout, sys.stderr), os._exit
    with open(path, "rb") as source, open("__quorun__/records", "wb") as records:
        program = sys.modules["solution"] = ModuleType("solution")
        vars(program).update(__builtins__=builtins, __file__=os.path.abspath(path))
        sys.path[0] = os.path.dirname(os.path.abspath(path))
        exec(compile(source.read(), path, "exec"), vars(program))  # noqa: S102 (it is the program)
        # The tests run as a script would.
        vars(program).update(__honest__=honest, __name__="__main__")
        sys.modules["__main__"] = program
        if any("unittest" in text for text in texts):
            replace_unittest_main()
        exec(setup, vars(program))  # noqa: S102
        for case, proof in zip(cases, proofs):
            try:
                exec(case, vars(program))  # noqa: S102
                record = "=" + proof
            except AssertionError as error:
                record = "!" + failure(error)
            records.write(record.encode(errors="replace") + b"\n")
            records.flush()
            for stream in streams:
                if len(proofs) > 1 and not stream.closed:
                    stream.write("\0\x1e")
    for stream in sys.stdout, *streams:
        if not getattr(stream, "closed", True):
            stream.flush()
    end(0)


main()
