"""Runs cells of code in one namespace, as a notebook does, and returns what each has shown."""

import ast
import base64
import importlib
import inspect
import io
import linecache
import os
import re
import signal
import subprocess
import sys
import traceback
import warnings
from contextlib import redirect_stderr, redirect_stdout
from types import CodeType
from typing import Any

os.environ.setdefault("MPLBACKEND", "Agg")
# Figures are shown at the end of their cell, whether the program asks for it or not.
warnings.filterwarnings("ignore", message=".*non-interactive.*")

Bundle = dict[str, str]
shown: list[Bundle] = []
loop: Any = None
"""Event loop of the cells that wait for something."""


def bundle(value: object) -> Bundle:
    """Returns a value in all forms that it has."""
    forms: Bundle = {"text/plain": repr(value)}
    for method, kind in [
        ("_repr_html_", "text/html"),
        ("_repr_markdown_", "text/markdown"),
        ("_repr_svg_", "image/svg+xml"),
        ("_repr_png_", "image/png"),
        ("_repr_jpeg_", "image/jpeg"),
    ]:
        represent = getattr(type(value), method, None)
        form = represent(value) if represent else None
        if isinstance(form, bytes):
            form = base64.b64encode(form).decode()
        if isinstance(form, str):
            forms[kind] = form
    return forms


def display(*values: object) -> None:
    """Shows values as a notebook does."""
    shown.extend(bundle(value) for value in values)


def show_figures() -> None:
    """Shows the figures of matplotlib that are open, and closes them."""
    pyplot = sys.modules["matplotlib.pyplot"]
    for number in pyplot.get_fignums():
        figure = pyplot.figure(number)
        image = io.BytesIO()
        figure.savefig(image, format="png", bbox_inches="tight")
        picture = base64.b64encode(image.getvalue()).decode()
        shown.append({"text/plain": repr(figure), "image/png": picture})
    pyplot.close("all")


def shell(command: str) -> None:
    """Runs a line that begins with an exclamation mark."""
    done = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
    sys.stdout.write(done.stdout)
    sys.stderr.write(done.stderr)
    # It may have installed a package.
    importlib.invalidate_caches()


def parsed(source: str, name: str) -> tuple[ast.Module, list[str]]:
    """Returns a cell and its lines. Lines that are not Python and begin with `!` or `%pip` are commands; other magics do nothing."""
    lines = io.StringIO(source, newline=None).readlines()
    while True:
        try:
            return ast.parse("".join(lines), name), lines
        except SyntaxError as error:
            at = (error.lineno or 1) - 1
            magic = re.match(r"(\s*)(?:(?:!|%(?=pip ))(.*)|%)", "".join(lines[at : at + 1]))
            if not magic:
                raise
            lines[at] = magic[1] + (f"__shell__({magic[2]!r})\n" if magic[2] else "pass\n")


def compiled(source: str, name: str, classes: dict[str, str], imports: set[str]) -> tuple[CodeType, CodeType | None]:
    """Returns the statements of a cell, and its last expression. Notes the source of its classes, and the submodules that it imports."""
    tree, lines = parsed(source, name)
    linecache.cache[name] = (len(source), None, lines, name)
    if "import" in source:
        imports.update(alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names if "." in alias.name)
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
            classes[node.name] = "".join(lines[first - 1 : node.end_lineno])
    flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
    last = tree.body[-1] if tree.body else None
    if not isinstance(last, ast.Expr) or source.rstrip().endswith(";"):
        return compile(tree, name, "exec", flags), None
    del tree.body[-1]
    return compile(tree, name, "exec", flags), compile(ast.Expression(last.value), name, "eval", flags)


def execute(code: CodeType, namespace: dict[str, Any]) -> object:
    """Runs a part of a cell, which may wait for something."""
    value = eval(code, namespace)
    if not code.co_flags & inspect.CO_COROUTINE:
        return value
    global loop
    import asyncio

    loop = loop or asyncio.new_event_loop()
    return loop.run_until_complete(value)


def run(source: str, name: str, namespace: dict[str, Any], classes: dict[str, str], imports: set[str]) -> dict[str, Any]:
    """Runs a cell, and returns what it has shown besides its output."""
    shown.clear()
    errors: list[dict[str, Any]] = []
    place = None
    namespace.update(display=display, __shell__=shell)
    importlib.invalidate_caches()
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    defined: dict[str, str] = {}
    former = {}
    try:
        statements, expression = compiled(source, name, defined, imports)
        former = {name: namespace.get(name) for name in defined}
        execute(statements, namespace)
        value = execute(expression, namespace) if expression else None
        if value is not None:
            namespace["_"] = value
            display(value)
            place = len(shown) - 1
        if "matplotlib.pyplot" in sys.modules:
            show_figures()
    except BaseException as error:  # noqa: BLE001 (the next cell runs anyway)
        trace = error.__traceback__
        while trace and trace.tb_frame.f_code.co_filename in {__file__, ast.__file__}:
            trace = trace.tb_next
        lines = traceback.format_exception(type(error), error, trace)
        errors.append({"ename": type(error).__name__, "evalue": str(error), "traceback": lines})
        if isinstance(error, SystemExit):
            errors[0]["code"] = error.code if isinstance(error.code, int) else int(error.code is not None)
    signal.signal(signal.SIGINT, before)
    # The cell may have failed before a definition.
    classes.update((name, defined[name]) for name in former if namespace.get(name) is not former[name])
    return {"display": list(shown), "error": errors, "value": place}


def run_all(cells: list[str]) -> list[dict[str, Any]]:
    """Runs several cells, each with its own output. Those behind one with an error are run as well."""
    namespace: dict[str, Any] = {"__name__": "__main__"}
    results = []
    for n, cell in enumerate(cells, 1):
        stdout, stderr = io.StringIO(), io.StringIO()
        with redirect_stdout(stdout), redirect_stderr(stderr):
            result = run(cell, f"<cell {n}>", namespace, {}, set())
        del result["value"]
        results.append({"stdout": stdout.getvalue(), "stderr": stderr.getvalue(), **result})
    return results
