"""Prints the syntax errors of test files in Python, and the modules that they need and Python cannot find. Runs none of them.

Usage: unit_imports.py FILE...
"""

from __future__ import annotations

import ast
import importlib.util
import sys
from collections.abc import Iterator
from pathlib import Path


def is_called(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Returns whether a framework calls a function in any case."""
    decorators = " ".join(map(ast.unparse, function.decorator_list))
    return function.name.lower().startswith(("test", "setup")) and "skip" not in decorators


def imports(node: ast.AST) -> Iterator[str]:
    """Yields the modules that code imports under no condition. A relative one begins with a dot."""
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        parent = "." * node.level + (f"{node.module}." if node.module else "")
        yield from (parent + alias.name for alias in node.names)
    elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "importorskip":
        yield from (str(name.value) for name in node.args[:1] if isinstance(name, ast.Constant))
    elif isinstance(node, ast.Attribute) and ast.unparse(node) == "pytest.mark.asyncio":
        yield "pytest_asyncio"
    elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and not is_called(node):
        return
    elif not isinstance(node, (ast.Try, ast.If, ast.With)):
        for child in ast.iter_child_nodes(node):
            yield from imports(child)


def helpers(module: str, importer: Path) -> Iterator[Path]:
    """Yields the files of the tests that an import loads."""
    for place in importer.parent, Path():
        for part in filter(None, module.split(".")):
            place /= part
            yield from filter(Path.is_file, [place / "__init__.py", place.with_suffix(".py")])


def main() -> None:
    waiting = [Path(name) for name in sys.argv[1:]]
    seen = set()
    # The tests can unpack any module from these.
    has_archive = any(path.suffix in (".bz2", ".gz", ".tar", ".tgz", ".whl", ".xz", ".zip") for path in Path().rglob("*"))

    while waiting:
        path = waiting.pop(0)
        if path in seen:
            continue
        seen.add(path)

        try:
            tree = ast.parse(path.read_bytes(), str(path))
        except (SyntaxError, ValueError) as error:
            print(f"# quorun: broken {error}")
            continue

        for module in imports(tree):
            waiting += helpers(module, path)
            package = module.partition(".")[0]
            if package and not has_archive and package not in sys.modules and not importlib.util.find_spec(package):
                print(f"# quorun: missing python {package}")


main()
