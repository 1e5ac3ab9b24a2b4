"""Runs cells of Python as a notebook does, and returns what each has shown."""

import __future__

import ast
import base64
import builtins
import importlib.util
import inspect
import io
import json
import linecache
import os
import re
import signal
import sys
import textwrap
import traceback
from contextlib import redirect_stderr, redirect_stdout
from types import CodeType, ModuleType
from typing import Any

import __magics__ as magics
import __modules__ as modules
import __warden__ as warden

FORMS = {
    "_repr_html_": "text/html",
    "_repr_markdown_": "text/markdown",
    "_repr_svg_": "image/svg+xml",
    "_repr_png_": "image/png",
    "_repr_jpeg_": "image/jpeg",
    "_repr_latex_": "text/latex",
    "_repr_json_": "application/json",
}
MAGIC = re.compile(r"^\s*([%!?]|>>> )|=\s*[%!]|\?\s*$|\A\s*(cat|cd|cp|ls|mkdir|mv|pip|rm) ", re.MULTILINE)
"""Matches the cells that IPython may understand although Python does not."""
SETTINGS = re.compile(r"run_line_magic\('(alias\w*|autocall|automagic|bookmark|config|load_ext|macro|precision|pylab|reload_ext)'")
"""Matches the magics that change the shell itself."""
OWN_FILES = (os.path.dirname(__file__), "<frozen importlib._bootstrap", ast.__file__)
"""Beginnings of the names of the files whose frames a traceback leaves out."""
AGAIN_S = 0.3
"""Seconds after which a cell that has reached its time limit is interrupted again."""

Bundle = dict[str, str]
shown: list[Bundle] = []
caught: list[BaseException] = []
"""Errors that a magic has caught in the code that it ran."""
last_figure: list[Any] = []
"""Figure that the current cell has shown last."""
loop: Any = None
"""Event loop of the cells that wait for something."""
shell: Any = None
is_running = False


class Notebook:
    """Variables that cells share."""

    def __init__(self) -> None:
        self.main = ModuleType("__main__")
        self.count = 0
        """Number of the last cell."""
        self.sources: dict[str, list[str]] = {}
        """Lines of the cells, by their file names."""
        self.imports: set[str] = set()
        """Modules that cells have imported."""
        self.flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
        """Flags of the compiler. Imports from `__future__` add to them."""
        self.last: object = None
        """Last value of a cell. It is `_`, unless a variable has that name."""

    def enter(self) -> None:
        """Makes the variables those of the program."""
        sys.modules["__main__"] = self.main
        linecache.cache.update((name, (0, None, lines, name)) for name, lines in self.sources.items())
        vars(builtins).pop("_", None)
        if self.last is not None:
            vars(builtins)["_"] = self.last
        if shell:
            magics.enter(shell, self.main)

    def run(self, source: str) -> dict[str, Any]:
        """Runs a cell, and returns what it has shown besides its output."""
        return run(source, self)


def get_ipython() -> Any:
    """Returns IPython's shell."""
    global shell
    if shell is None:
        modules.after_import.pop("IPython", None)
        shell = magics.load(shown, show, caught)
        magics.enter(shell, sys.modules["__main__"])
    return shell


def show(forms: dict[str, Any]) -> None:
    """Adds a result. Images are in base64."""

    def text(form: object) -> str:
        return form if isinstance(form, str) else base64.b64encode(form).decode() if isinstance(form, bytes) else json.dumps(form)

    shown.append({str(kind): text(form) for kind, form in forms.items()})


def forms_of(value: object) -> dict[str, Any]:
    """Returns a value in all forms that it has."""
    forms: dict[str, Any] = {"text/plain": repr(value)}
    for method, kind in FORMS.items():
        form = getattr(value, method)() if hasattr(type(value), method) else None
        # A form can come with its metadata.
        form = form[0] if isinstance(form, tuple) else form
        if form is not None:
            forms[kind] = form
    return forms


def display(*values: object, **options: Any) -> None:
    """Shows values as a notebook does."""
    for value in values:
        is_special = options or hasattr(type(value), "_repr_mimebundle_") or hasattr(type(value), "_ipython_display_")
        if isinstance(value, getattr(sys.modules.get("matplotlib.figure"), "Figure", ())):
            show_figure(value)
        elif shell or (is_special and importlib.util.find_spec("IPython") and get_ipython()):
            importlib.import_module("IPython.display").display(value, **options)
        else:
            show(forms_of(value))


def show_figure(figure: Any) -> None:
    """Shows a figure of Matplotlib, and closes it."""
    if pyplot := sys.modules.get("matplotlib.pyplot"):
        pyplot.close(figure)
    last_figure[:] = [figure]
    show({"text/plain": repr(figure), "image/png": picture(figure)})


def picture(figure: Any) -> bytes:
    image = io.BytesIO()
    figure.savefig(image, format="png", bbox_inches="tight")
    return image.getvalue()


def adapt_pyplot(pyplot: Any) -> None:
    """Lets `show` show figures, with any backend that has no windows."""
    bases: Any = sys.modules["matplotlib.backend_bases"]
    bases.FigureManagerBase.show = lambda manager: show_figure(manager.canvas.figure)
    savefig = pyplot.savefig

    def save_figure(*arguments: Any, **options: Any) -> Any:
        # After `show`, Matplotlib's own function would save an empty picture.
        return (last_figure[0].savefig if last_figure and not pyplot.get_fignums() else savefig)(*arguments, **options)

    save_figure.__module__, save_figure.__qualname__, save_figure.__doc__ = savefig.__module__, savefig.__qualname__, savefig.__doc__
    pyplot.savefig = save_figure


def offer_ipython() -> None:
    """Defines `get_ipython` if IPython exists. Otherwise libraries expect a NameError from it."""
    if not hasattr(builtins, "get_ipython") and ("IPython" in sys.modules or importlib.util.find_spec("IPython")):
        vars(builtins).update(get_ipython=get_ipython)


def adopt_ipython(_: object) -> None:
    """Starts the shell after code has imported IPython."""
    offer_ipython()
    get_ipython()


def prepare() -> None:
    """Prepares this process for cells."""
    vars(builtins).update(display=display, __shell__=magics.system)
    offer_ipython()
    modules.after_import.update({"matplotlib.pyplot": adapt_pyplot, "IPython": adopt_ipython})
    modules.watch_imports()


def without_ipython(source: str, name: str) -> str:
    """Returns a cell as Python, in an image without IPython. Only `!`, `%pip` and `%matplotlib` work there."""
    lines = source.splitlines(keepends=True)
    while True:
        try:
            ast.parse("".join(lines), name)
            return "".join(lines)
        except SyntaxError as error:
            at = (error.lineno or 1) - 1
            line = "".join(lines[at : at + 1])
            if magic := re.match(r"(\s*)(?:(?:!|%(?=pip ))(.*)|%matplotlib)", line):
                lines[at] = magic[1] + (f"__shell__({magic[2]!r})\n" if magic[2] else "pass\n")
                continue
            if line.lstrip().startswith("%"):
                error.msg = "this magic needs IPython, which is not installed in the session"
            raise


def parsed(source: str, name: str, notebook: Notebook) -> tuple[ast.Module, str]:
    """Returns a cell and its text as Python."""
    for text in source, textwrap.dedent(source):
        try:
            return ast.parse(text, name), text
        except SyntaxError:
            pass
    if MAGIC.search(text):
        if shell or importlib.util.find_spec("IPython"):
            # The session can have installed it since its start.
            offer_ipython()
            text = get_ipython().transform_cell(text)
            notebook.imports.update(["IPython"] if SETTINGS.search(text) else [])
        else:
            text = without_ipython(text, name)
    return ast.parse(text, name), text


def compiled(source: str, notebook: Notebook) -> "tuple[CodeType, CodeType | None]":
    """Returns the statements of a cell, and its last expression. Notes its lines and its imports."""
    notebook.count += 1
    name = f"<cell {notebook.count}>"
    tree, text = parsed(io.StringIO(source, newline=None).read(), name, notebook)
    notebook.sources[name] = io.StringIO(text.rstrip("\n") + "\n").readlines()
    linecache.cache[name] = (0, None, notebook.sources[name], name)
    for node in ast.walk(tree) if "import" in text else ():
        if isinstance(node, ast.Import):
            notebook.imports.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            notebook.imports.add(node.module)
            if node.module == "__future__" and any(alias.name == "annotations" for alias in node.names):
                notebook.flags |= __future__.annotations.compiler_flag
    flags = notebook.flags
    last = tree.body[-1] if tree.body else None
    if not isinstance(last, ast.Expr) or text.rstrip().endswith(";"):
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
    task = loop.create_task(value)
    try:
        return loop.run_until_complete(task)
    finally:
        # After an interrupt it would go on in the next cell that waits.
        task.cancel()


def described(error: BaseException) -> dict[str, Any]:
    """Returns an error as a report has it, without the frames of the kernel and of IPython."""
    trace = traceback.TracebackException.from_exception(error)
    own = (*OWN_FILES, *getattr(sys.modules.get("IPython"), "__path__", ()))
    trace.stack[:] = [frame for frame in trace.stack if not frame.filename.startswith(own)]
    report = {"ename": type(error).__name__, "evalue": str(trace), "traceback": list(trace.format())}
    if isinstance(error, SystemExit):
        return {**report, "code": error.code if isinstance(error.code, int) else int(error.code is not None)}
    return report


def end_at_time_limit(*_: object) -> None:
    warden.on_time_limit()
    if is_running:
        # Code may wait again while it cleans up, for example for the threads of a pool.
        signal.signal(signal.SIGALRM, end_at_time_limit)
        signal.setitimer(signal.ITIMER_REAL, AGAIN_S)
        raise warden.TimeLimit


def run_cell(source: str, notebook: Notebook) -> "int | None":
    """Runs a cell. Returns the place of its value among the results."""
    statements, expression = compiled(source, notebook)
    execute(statements, vars(notebook.main))
    value = execute(expression, vars(notebook.main)) if expression else None
    if value is None:
        return None
    notebook.last = vars(builtins)["_"] = value
    before = len(shown)
    display(value)
    return len(shown) - 1 if len(shown) > before else None


def run(source: str, notebook: Notebook) -> dict[str, Any]:
    """Runs a cell until it ends, is interrupted, or reaches its time limit."""
    global is_running
    for left in shown, caught, last_figure:
        left.clear()
    place, pid, before = None, os.getpid(), signal.getsignal(signal.SIGINT)
    importlib.invalidate_caches()
    try:
        try:
            signal.signal(signal.SIGINT, signal.default_int_handler)
            signal.signal(signal.SIGXCPU, end_at_time_limit)
            is_running = True
            if not warden.is_late:
                try:
                    place = run_cell(source, notebook)
                except Exception as error:  # noqa: BLE001 (its figures are shown anyway)
                    caught.append(error)
                pyplot = sys.modules.get("matplotlib.pyplot")
                for number in pyplot.get_fignums() if pyplot else ():
                    show_figure(sys.modules["matplotlib.pyplot"].figure(number))
        finally:
            is_running = False
            signal.signal(signal.SIGINT, before)
    except BaseException as error:  # noqa: BLE001 (the next cell runs anyway)
        caught.append(error)
    is_running = False
    signal.signal(signal.SIGINT, before)
    if warden.is_late:
        signal.setitimer(signal.ITIMER_REAL, 0)
    errors = [described(error) for error in caught[:1] if not isinstance(error, warden.TimeLimit)]
    caught.clear()
    if os.getpid() != pid:
        # The code has forked, and only one process can be the kernel.
        os._exit(errors[0].get("code", 1) & 255 if errors else 0)
    return {"display": list(shown), "error": errors, "value": place}


def run_all(cells: list[str]) -> list[dict[str, Any]]:
    """Runs several cells, each with its own output. Those behind one with an error are run as well."""
    notebook, results = Notebook(), []
    notebook.enter()
    for cell in cells:
        stdout, stderr = io.StringIO(), io.StringIO()
        with redirect_stdout(stdout), redirect_stderr(stderr):
            result = run(cell, notebook)
        del result["value"]
        results.append({"stdout": stdout.getvalue(), "stderr": stderr.getvalue(), **result})
    return results
