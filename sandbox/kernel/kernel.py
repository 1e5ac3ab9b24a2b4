"""Runs the code of a session.

The kernel is a process of the session's container that stays between runs. It restores the variables of a context before its first
code, and saves them after each run. Its argument is the directory for that. Without one it runs a whole notebook as a job.

With every save the kernel notes what a restore would lose or could change. The first run of a context after a restore reports it.
"""

import functools
import io
import json
import os
import signal
import site
import sys
import threading
from contextlib import suppress
from types import ModuleType
from typing import TYPE_CHECKING, Any

import __saved__ as saved
import __warden__ as warden
from __interpreter__ import Interpreter, source

if TYPE_CHECKING:
    from __contexts__ import Context

OWN = os.path.dirname(os.path.abspath(__file__))
HOME = os.getcwd()
LIBRARY = sys.path[1:]
"""Directories of the library, in which no file of the session can take the place of a module."""
MOST_SHOWN, MOST_ERROR, CUT, MOST_LINES = 8 << 20, 4 << 20, 4000, 60
"""Maximum size in bytes of the results of a run with its error, and of the error's text. The number of characters that remain
of a text that is cut, and the number of entries that remain of a traceback."""

Report = dict[str, Any]
to_text = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode

FOR_PYTHON = {name: source(f"{name}.py") for name in ("__modules__", "__magics__", "__notebook__", "__variables__", "__contexts__")}
"""Sources of the modules that only cells of Python need, each behind those that it imports."""


@functools.cache
def for_python() -> Any:
    """Loads these modules, and returns the last. Compiling them takes longer than the rest of the kernel's start."""
    folders, sys.path = sys.path, LIBRARY.copy()
    for name, text in FOR_PYTHON.items():
        module = sys.modules[name] = ModuleType(name)
        module.__file__ = f"{OWN}/{name}.py"
        exec(compile(text, module.__file__, "exec"), vars(module))  # noqa: S102 (it is code of the kernel)
    sys.path = folders
    sys.modules["__notebook__"].prepare()
    return module


def renew_streams() -> None:
    """Undoes what earlier code has done to the standard streams."""
    for number, name in (1, "stdout"), (2, "stderr"):
        # Node makes them non-blocking for all processes, whose long output would then fail.
        with suppress(OSError):
            os.set_blocking(number, True)
        if getattr(getattr(sys, name), "closed", False):
            with suppress(OSError):
                stream = io.TextIOWrapper(io.FileIO(number, "w", closefd=False), "utf-8", "backslashreplace", write_through=True)
                vars(sys).update({name: stream, f"__{name}__": stream})
    sys.stdin = os.fdopen(0, encoding="utf-8", errors="surrogateescape", closefd=False)


def set_environment(changes: "dict[str, str | None]") -> "dict[str, str | None]":
    """Sets or removes environment variables. Returns the changes that undo this."""
    before = {name: os.environ.get(name) for name in changes}
    for name, value in changes.items():
        os.environ.pop(name, None) if value is None else os.environ.update({name: value})
    return before


class Session:
    """A session, as far as it is in this process."""

    def __init__(self, path: str) -> None:
        """Restores all but the variables."""
        self.folder = saved.Folder(path)
        self.is_interrupted = False
        """True if the run was interrupted before its code began."""
        about = self.folder.about
        self.run: int | None = about.get("run")
        """Number of the last run that was saved."""
        self.contexts: dict[str, Context | Interpreter] = {}
        self.current: Context | None = None
        self.lost: dict[str, list[str]] = about.get("lost", {})
        """Names of the variables that cannot be saved, by context."""
        self.changed: dict[str, list[str]] = about.get("changed", {})
        """Names of what can be different after a restore, by context."""
        self.folders: dict[str, str] = about.get("folders", {})
        """Working directories of the contexts of Python."""
        self.restored: dict[str, int] = dict.fromkeys(self.folder.variables, about.get("run", 0))
        """Number of the run from whose state a context was restored, until code runs in it."""
        self.env, self.encoded = dict(os.environ), dict(vars(os.environ)["_data"])
        """Environment of the session, without the changes that cells have made."""
        set_environment(about.get("environ", {}))
        os.umask(about["umask"]) if "umask" in about else None

    def python(self, name: str) -> "Context":
        """Returns a context of Python, whose variables are those of the program then."""
        context = self.contexts.get(name)
        if context is None or isinstance(context, Interpreter):
            warden.begin_upkeep()
            context = self.contexts[name] = for_python().Context()
            if name in self.folder.variables:
                lost, changed = context.restore(self.folder, name)
                self.lost[name] = sorted({*self.lost.get(name, []), *lost})
                self.changed[name] = sorted({*self.changed.get(name, []), *changed})
        if context is not self.current:
            context.resume()
        self.current = context
        return context

    def interpreter(self, request: Report) -> Interpreter:
        """Returns the interpreter for the code of a request. One that has its input from an earlier run is replaced."""
        name = request["context"]
        context = self.contexts.get(name)
        if isinstance(context, Interpreter):
            if not request["stdin"] and not context.has_ended():
                return context
            context.close()
            del self.contexts[name]
            self.restored[name] = self.run or 0
        warden.begin_upkeep()
        cwd = os.getcwd() if is_initial(request) else HOME
        context = self.contexts[name] = Interpreter(request["language"], self.folder.variables.get(name, b""), self.env, cwd)
        return context

    def enter_folder(self, request: Report) -> None:
        """Changes into the directory in which a run begins."""
        remembered = self.folders.get(request["context"]) if is_initial(request) else None
        if remembered:
            try:
                return os.chdir(remembered)
            except OSError as error:
                print(f"the working directory is gone: {error}", file=sys.stderr)
        os.chdir(request["cwd"])

    def execute(self, request: Report) -> Report:
        """Runs the code of a request."""
        code, name = request["code"], request["context"]
        context = self.python(name) if request["language"] == "python" else None
        try:
            self.enter_folder(request)
        except OSError as error:
            print(f"cwd: {error}", file=sys.stderr)
            return {"code": 1}
        try:
            runner = context or self.interpreter(request)
        except OSError as error:
            print(f"{request['language']} cannot start: {error}", file=sys.stderr)
            return {"code": 127, "unstarted": True}
        warden.end_upkeep()
        if self.is_interrupted:
            return {"code": 128 + signal.SIGINT}
        if isinstance(runner, Interpreter):
            return {**runner.run(code, dict(request["env"]), None if is_initial(request) else os.getcwd()), "has_run": True}
        before = set_environment(dict(request["env"]))
        try:
            return {**runner.run(code), "has_run": True}
        finally:
            set_environment(before)
            if is_initial(request):
                # The code may have removed its directory.
                with suppress(OSError):
                    cwd = os.getcwd()
                    self.folders[name] = os.path.relpath(cwd, HOME) if f"{cwd}/".startswith(f"{HOME}/") else cwd

    def news(self, name: str, unrestored: list[str]) -> "Report | None":
        """Returns what a context has got back, if it was restored."""
        if name not in self.restored:
            return None
        lost, changed = sorted([*self.lost.get(name, []), *unrestored]), self.changed.get(name, [])
        return {
            "from_run": self.restored[name],
            "files": True,
            "state": "partial" if lost or changed else "full",
            "lost": lost,
            "changed": changed,
        }

    def save_context(self, name: str, report: Report) -> None:
        """Saves the variables of the context in which code has run."""
        context = self.contexts[name]
        if not isinstance(context, Interpreter):
            self.lost[name], self.changed[name] = context.save(self.folder, name)
            # Idle workers of a pool count too: the pool is lost with them.
            self.lost[name] += [f"thread {thread.name}" for thread in threading.enumerate()[1:] if not is_helper(thread)]
        elif "lost" in report:
            self.folder.variables[name], self.lost[name], self.changed[name] = context.read("state"), report["lost"], report["changed"]
        else:
            self.folder.variables.setdefault(name, b"")
            self.changed[name] = ["variables that the last run has set"]

    def serve(self, request: Report) -> Report:
        """Carries out a request, and returns its report."""
        name = request["context"]
        renew_streams()
        # A command may have replaced the directory.
        with suppress(OSError):
            os.chdir(HOME)
        if request["reset"]:
            if isinstance(context := self.contexts.pop(name, None), Interpreter):
                context.close()
            self.folder.forget(name)
            for part in (self.lost, self.changed, self.folders, self.restored):
                part.pop(name, None)
        result = {} if request["code"] is None else self.execute(request)
        for stream in sys.stdout, sys.stderr:
            # The code may have closed or replaced it.
            with suppress(Exception):
                stream.flush()
        with suppress(OSError):
            os.chdir(HOME)
        warden.begin_upkeep()
        report: Report = {"display": [], "error": [], "value": None}
        report |= {key: result[key] for key in ("display", "error", "value", "code", "unstarted") if result.get(key) is not None}
        report["restored"] = self.news(name, result.get("unrestored", []))
        self.run = request["run"]
        try:
            if result.get("has_run"):
                self.restored.pop(name, None)
                self.save_context(name, result)
            self.folder.save(self.about())
        except OSError as error:
            report["not_saved"] = f"the files are saved, but not the variables: {error}"
        report["unsaved"] = "not_saved" in report or any([*self.lost.values(), *self.changed.values()])
        report["code"] = report.get("code", report["error"][0].get("code", 1) if report["error"] else 0) & 255
        return report

    def about(self) -> Report:
        """Returns what is saved beside the variables."""
        environ = {}
        if vars(os.environ)["_data"] != self.encoded:
            environ = {
                name: os.environ.get(name) for name in self.env.keys() | os.environ.keys() if os.environ.get(name) != self.env.get(name)
            }
        os.umask(umask := os.umask(0o22))
        return {"run": self.run, "lost": self.lost, "changed": self.changed, "folders": self.folders, "environ": environ, "umask": umask}


def is_initial(request: Report) -> bool:
    """Returns whether the directory of a request is the one in which its context begins. Otherwise it applies only to this run."""
    return bool(request.get("initial_cwd") or request["cwd"] == ".")


def is_helper(thread: threading.Thread) -> bool:
    """Returns whether a thread only serves a library, which starts another one when it needs it."""
    return thread.name.startswith("asyncio_") or type(thread).__module__.startswith("tqdm")


def cut(text: str) -> str:
    return text if len(text) <= CUT else f"{text[:CUT]}… [{len(text) - CUT} characters left out]\n"


def shortened(report: Report) -> Report:
    """Returns a report whose results and error are not too large for the node. It says what it leaves out."""
    for error in report["error"]:
        lines = error["traceback"]
        if len(lines) > MOST_LINES:
            lines = [lines[0], f"… [{len(lines) - MOST_LINES} entries left out]\n", *lines[1 - MOST_LINES :]]
        error["traceback"] = [cut(line) for line in lines]
        if len(saved.to_json(error["evalue"])) > MOST_ERROR:
            error["evalue"] = cut(error["evalue"])
    room = MOST_SHOWN - len(saved.to_json(report["error"]))
    for place, forms in enumerate(report["display"]):
        room -= len(saved.to_json(forms))
        if room < 0:
            more = len(report["display"]) - place - 1
            text = f"{forms.get('text/plain', '')[:CUT]}… [too large to show]" + (f" [{more} further results left out]" if more else "")
            report["display"][place:] = [{"text/plain": text}]
            report["value"] = report["value"] and min(report["value"], place)
    return report


def encoded(report: object) -> bytes:
    """Returns a report as JSON. Halves of characters, which Python allows in texts, become question marks."""
    return to_text(report).encode(errors="replace")


def run_notebook() -> None:
    """Runs the cells that a job has brought, and leaves their results."""
    with open(f"{OWN}/request.json", "rb") as request:
        cells = json.load(request)["cells"]
    for_python()
    results = sys.modules["__notebook__"].run_all(cells)
    with open(f"{OWN}/result.json", "wb") as file:
        file.write(encoded(results))


def start() -> None:
    """Carries out requests until the sandbox ends the process."""
    # Programs import their own modules from their working directory.
    sys.path[0] = ""
    os.environ.setdefault("MPLBACKEND", "Agg")
    if len(sys.argv) < 2:
        return run_notebook()
    # Python looks only into the directories for packages that were there at its start.
    sys.path.insert(1, site.getusersitepackages())
    sys.path += [folder for folder in site.getsitepackages()[:1] if folder not in sys.path]
    session = Session(sys.argv.pop())
    signal.signal(signal.SIGXCPU, warden.on_time_limit)
    signal.signal(signal.SIGINT, lambda *_: setattr(session, "is_interrupted", True))
    for request in warden.requests():
        session.is_interrupted = False
        warden.send(encoded(shortened(session.serve(request))))


if __name__ == "__main__":
    start()
